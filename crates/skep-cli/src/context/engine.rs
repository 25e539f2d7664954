//! Connects to the engine of `--engine`.

use skep_engine::Engine;
use skep_environment::ConnectError;

use crate::{
    context::Context,
    failure::{Exit, Failure},
};

/// Connects to an engine by URL or docker context.
///
/// # Errors
/// A [`Failure`] if the text is neither, or the engine cannot be reached.
pub(crate) async fn connect(context: &Context, named: &str) -> Result<Engine, Failure> {
    let connected = context.cancel.run_until_cancelled(skep_environment::connect(named)).await;
    let connected = connected.ok_or_else(|| Failure::new(Exit::Interrupted, "interrupted"))?;
    connected.map_err(|error| match error {
        ConnectError::Address(error) => Failure::usage(format!("--engine {named}: {error}")),
        ConnectError::WithoutCertificates(error) => Failure::of(Exit::Failed, &error).with_fix(
            "if it speaks TLS, set DOCKER_TLS_VERIFY=1, and DOCKER_CERT_PATH to the directory of its \
             ca.pem, your cert.pem and key.pem",
        ),
        ConnectError::Ssh { host, source } => Failure::from(source).with_fix(format!(
            "`ssh {host}` must log in without a question: with a key, and a host that is known"
        )),
        error => Failure::of(Exit::Failed, &error),
    })
}
