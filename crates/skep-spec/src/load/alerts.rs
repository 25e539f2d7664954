//! Reads the table `[alerts]` and its files.

use std::path::PathBuf;

use skep_access::ClusterError;
use skep_deploy::{
    alerts::{ALERTS_STACK, build_project},
    deployment::Deployment,
};
use skep_model::ClusterName;
use skep_node::alerts::settings::{DEFAULT_DELAY, Format, Receivers, SecretUrl, Settings};
use skep_read::limit;
use skep_service::stack::Workflow;

use super::ClusterFile;
use crate::{file::WrittenFormat, user::UserEnvironment};

const TABLE: &str = "alerts";

impl ClusterFile {
    /// Returns the stack that sends the alerts of the cluster `name`, if the file has the table.
    pub(super) fn read_alerts_stack(
        &self,
        name: &ClusterName,
        user: UserEnvironment<'_>,
    ) -> Result<Option<Deployment>, ClusterError> {
        let Some(table) = &self.document.alerts else { return Ok(None) };
        if self.document.stack.contains_key(ALERTS_STACK) {
            return Err(ClusterError::refusal(
                format!("the stack of the alerts is called {ALERTS_STACK}"),
                "rename yours",
            ));
        }
        let alerts = self.read_url("url", table.url.as_ref(), table.url_file.as_ref(), user)?;
        let receivers = Receivers {
            alerts: alerts
                .ok_or_else(|| self.refuse_table(TABLE, "the table needs `url` or `url-file`"))?,
            heartbeat: self.read_url(
                "heartbeat",
                table.heartbeat.as_ref(),
                table.heartbeat_file.as_ref(),
                user,
            )?,
        };
        let delay = table
            .delay
            .as_deref()
            .map_or(Ok(DEFAULT_DELAY.unsigned_abs()), humantime::parse_duration);
        let delay = delay
            .ok()
            .filter(|delay| (30..=3600).contains(&delay.as_secs()))
            .and_then(|delay| delay.try_into().ok());
        let settings = Settings {
            cluster: name.to_string(),
            delay: delay
                .ok_or_else(|| self.refuse_table(TABLE, "`delay` must be a time from 30s to 1h"))?,
            format: match table.format {
                Some(WrittenFormat::Text) => Format::Text,
                Some(WrittenFormat::Json) => Format::Json,
                None => receivers.alerts.guess_format(),
            },
        };
        Ok(Some(Deployment::new(build_project(&settings, &receivers)?, Workflow::default())))
    }

    /// Reads the URL of `key` or of `key-file`. No error quotes it.
    fn read_url(
        &self,
        key: &str,
        text: Option<&String>,
        file: Option<&PathBuf>,
        user: UserEnvironment<'_>,
    ) -> Result<Option<SecretUrl>, ClusterError> {
        let (text, source) = match (text, file) {
            (None, None) => return Ok(None),
            (Some(text), None) => (text.trim().to_owned(), format!("`{key}`")),
            (None, Some(path)) => (
                self.read_login_file(TABLE, path, limit::KEY, user)?,
                format!("the text of {}", path.display()),
            ),
            (Some(_), Some(_)) => {
                return Err(self.refuse_table(TABLE, format!("use either `{key}` or `{key}-file`")));
            }
        };
        text.try_into()
            .map(Some)
            .map_err(|problem| self.refuse_table(TABLE, format!("{source} {problem}")))
    }
}
