//! Delays new connections to the proxy while it loads a configuration.
//!
//! A reload closes the connections that have not sent their first request yet (Go issue 75591). So the proxy's network
//! namespace drops SYN packets from shortly before until after it. Clients repeat those after a second, and open
//! connections are not affected.

use skep_access::{ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_context::Context;
use skep_guest::Command;
use tokio::io::{AsyncReadExt as _, DuplexStream, duplex};
use tokio_util::sync::CancellationToken;

use crate::tasks::TaskContainer;

/// Runs the script `$2` in the network namespace of the process `$1`.
const ENTER: &str = r#"PATH=$PATH:/usr/sbin:/sbin exec nsenter -t "$1" -n sh -euc "$2""#;

/// Prints a line once recent connections have had time for their request. Opens the gate when its input ends, as it does with
/// a killed client, or after 10 s. `iptables` exits with 4 while another program has its lock, and the rule must not remain.
const CLOSE: &str = r#"
rule() { iptables -w 5 "$1" INPUT ! -i lo -p tcp --syn -j DROP; }
busy=
trap 'while rule -D 2>/dev/null || [ $? = "$busy" ]; do :; done' EXIT
trap 'exit 1' HUP INT PIPE TERM
rule -I
busy=4
sleep 0.5
echo closed
timeout 10 cat || { echo "the reload has taken more than 10 s" >&2; exit 1; }
"#;

/// Runs `reload` behind the closed gate. If that cannot be closed, it warns and runs it anyway.
pub(super) async fn delay_connections<T>(
    access: &SwarmAccess,
    proxy: &TaskContainer,
    reload: impl Future<Output = T>,
    context: Context<'_>,
) -> T {
    let (keeps_closed, input) = duplex(1);
    let (output, mut printed) = duplex(64);
    let behind_gate = async {
        // It ends without a byte if the script has failed.
        let _ = printed.read_u8().await;
        let result = reload.await;
        drop(keeps_closed);
        result
    };
    let gate = Box::pin(run_gate(access, proxy, input, output, context.cancel));
    let (closed, result) = tokio::join!(gate, behind_gate);
    if let Some(error) = closed.err().filter(|_| !context.cancel.is_cancelled()) {
        let text = "the proxy may have lost connections that were opened during this change";
        context.events.warn("", format!("{text}: {}", with_causes(&error)));
    }
    result
}

async fn run_gate(
    access: &SwarmAccess,
    TaskContainer { node, id }: &TaskContainer,
    input: DuplexStream,
    output: DuplexStream,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let guest = access.log_in(node, cancel).await?;
    let container: serde_json::Value =
        node.engine.get_json(&format!("/containers/{id}/json"), &[], cancel).await?;
    let process = container["State"]["Pid"].to_string();
    let close = Command::script("delaying new connections", ENTER).arg(process).arg(CLOSE);
    Ok(guest.run_piped(&close.as_root(), input, output, cancel).await?)
}

#[cfg(test)]
mod tests {
    use skep_process::Program;

    use super::*;

    /// A stand-in for `iptables` records its calls, and has the rule as a file.
    #[tokio::test]
    async fn the_gate_opens_however_the_script_ends() {
        let iptables = r#"cd "$1"; iptables() { echo "$3" >>calls; if [ "$3" = -I ]; then : >rule; else rm rule; fi; }"#;
        for ending in
            ["", "sleep() { kill $$; }", "sleep() { kill -PIPE $$; }", "sleep() { false; }"]
        {
            let directory = tempfile::tempdir().unwrap();
            let script = format!("{iptables}\n{ending}{CLOSE}");
            let sh = Program::new("sh").args(["-euc", &script, "sh"]).arg(directory.path());
            let ended = sh.run(&CancellationToken::new()).await;
            assert_eq!(ended.is_ok(), ending.is_empty(), "{ending}");
            let calls = std::fs::read(directory.path().join("calls")).unwrap();
            assert_eq!(calls, b"-I\n-D\n-D\n", "{ending}");
        }
    }

    #[tokio::test]
    async fn the_gate_opens_once_iptables_is_free_again() {
        let iptables = r#"cd "$1"; iptables() {
            if [ "$3" = -I ]; then touch rule lock; elif rm lock; then return 4; else rm rule; fi
        }"#;
        let directory = tempfile::tempdir().unwrap();
        let script = format!("{iptables}{CLOSE}");
        let sh = Program::new("sh").args(["-euc", &script, "sh"]).arg(directory.path());
        sh.run(&CancellationToken::new()).await.unwrap();
        assert!(!directory.path().join("rule").exists());
    }
}
