//! The running proxy: its files and its command line.

use std::{ops::ControlFlow, time::Duration};

use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_context::{Context, Polled, poll_for};
use skep_service::routes::Entrance;

use super::config::{Config, KEEPS_STREAMS, LOG_DIRECTORY};
use crate::tasks::TaskContainer;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Caddy writes it once it has accepted a configuration, and starts with it.
pub(super) const RUNNING_CONFIG: &str = "/data/caddy/autosave.json";

/// Outside of the volume, so that a rejected one is not kept.
const NEXT_CONFIG: &str = "/next-config.json";

/// Caddy keeps the current file open even without a log, and continues it later. So that file is emptied, not removed.
const ERASE_LOG: &str = r#"rm -f "$1"/requests-*.log && mkdir -p "$1" && : >"$1"/requests.log"#;

/// A file that a configuration needs: its path, and its content.
pub(super) type NeededFile = (String, Vec<u8>);

/// The running task of an entrance.
pub(super) struct Caddy {
    pub(super) entrance: Entrance,
    pub(super) image: String,
    pub(super) container: TaskContainer,
    /// `None` before the first one.
    pub(super) config: Option<Config>,
}

impl Caddy {
    pub(super) fn node(&self) -> &str {
        &self.container.node.name
    }

    pub(super) fn has_routes(&self) -> bool {
        self.config.as_ref().is_some_and(Config::has_routes)
    }

    pub(super) fn logs_requests(&self) -> bool {
        self.config.as_ref().is_some_and(Config::logs_requests)
    }

    /// Returns whether it serves the same as `config`.
    pub(super) fn runs(&self, config: &Config) -> bool {
        self.config.as_ref().is_some_and(|running| running.is_same(config))
    }

    /// Loads a configuration, also an unchanged one, which repeats failed orders. `ca` is that of the ACME server.
    pub(super) async fn load(
        &self,
        config: &Config,
        ca: Option<&NeededFile>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let mut refusal = self.try_load(config, ca, context).await?;
        if refusal.as_ref().is_some_and(|reason| reason.contains(KEEPS_STREAMS)) {
            context.events.warn("", "the proxy is older than Caddy 2.7, so a change of its routes closes all WebSockets");
            refusal = self.try_load(&config.clone().closing_streams(), ca, context).await?;
        }
        let Some(reason) = refusal else {
            if self.logs_requests() && !config.logs_requests() {
                self.erase_log(context).await?;
            }
            return Ok(());
        };
        let problem =
            "the proxy has rejected its new configuration, and keeps the previous one".into();
        Err(ClusterError::Proxy { problem, reasons: vec![reason] })
    }

    async fn erase_log(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let command = json!({"Cmd": ["sh", "-c", ERASE_LOG, "sh", LOG_DIRECTORY]});
        let erasing = self.container.run_command(command, context.cancel);
        let reason = match tokio::time::timeout_at(context.deadline(), erasing).await {
            Ok(exited) => match exited? {
                exited if exited.code == 0 => return Ok(()),
                exited => exited.output,
            },
            Err(_) => "it has not answered".into(),
        };
        let problem = format!("cannot delete the request log of the proxy on {}", self.node());
        Err(ClusterError::Proxy { problem, reasons: vec![reason] })
    }

    /// Returns Caddy's reason if it refuses.
    async fn try_load(
        &self,
        config: &Config,
        ca: Option<&NeededFile>,
        context: Context<'_>,
    ) -> Result<Option<String>, ClusterError> {
        let cancel = context.cancel;
        let files = ca.cloned().into_iter().chain([(NEXT_CONFIG.into(), config.to_bytes())]);
        self.container.write_private(files.collect(), cancel).await?;
        let reload = json!({"Cmd": ["caddy", "reload", "--force", "--config", NEXT_CONFIG]});
        let polled = poll_for(
            "the reload of the proxy",
            cancel,
            POLL_INTERVAL,
            context.deadline(),
            async || {
                let exited = tokio::time::timeout_at(
                    context.deadline(),
                    self.container.run_command(reload.clone(), cancel),
                )
                .await;
                let Ok(exited) = exited else {
                    return Ok(ControlFlow::Continue("it has not answered".to_owned()));
                };
                let exited = exited?;
                Ok::<_, ClusterError>(match find_reason(&exited.output) {
                    _ if exited.code == 0 => ControlFlow::Break(None),
                    // A new task does not listen yet.
                    reason if reason.contains("performing request") => {
                        ControlFlow::Continue(reason)
                    }
                    reason => ControlFlow::Break(Some(reason)),
                })
            },
        );
        match polled.await? {
            Polled::Met(refusal) => Ok(refusal),
            Polled::Late(reason) => Ok(Some(reason)),
            Polled::Cancelled(_) => Err(ClusterError::Cancelled),
        }
    }
}

/// Returns the innermost message in the output of `caddy reload`.
pub(super) fn find_reason(output: &str) -> String {
    let last = output.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
    let inner = |text: &str, key: &str| {
        let value: Value = serde_json::Deserializer::from_str(&text[text.find('{')?..])
            .into_iter()
            .next()?
            .ok()?;
        Some(value[key].as_str()?.to_owned())
    };
    let message = inner(last, "msg").unwrap_or_else(|| last.to_owned());
    inner(&message, "error").unwrap_or(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_a_refusal_is_unwrapped() {
        let output = "{\"level\":\"info\",\"msg\":\"using provided configuration\"}\n\
            Error: sending configuration to instance: caddy responded with error: HTTP 400: {\"error\":\"no key\"}\n\n";
        assert_eq!(find_reason(output), "no key");
        assert_eq!(find_reason("caddy: not found"), "caddy: not found");
    }
}
