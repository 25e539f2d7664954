//! The exchange of reports on the stack's own overlay network. A watcher sends its report to each connection, and reads
//! nothing from it.

use std::{
    cell::RefCell,
    io,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use futures_util::future::join_all;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, lookup_host},
    time::timeout,
};

use crate::alerts::{WATCHER_SERVICE, watcher::Report};

/// The port is not published.
const PORT: u16 = 7390;

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);

const MAX_REPORT: u64 = 4 << 20;

/// Serves the `published` report until the listener fails.
pub(super) async fn answer_peers(published: &RefCell<Report>) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    loop {
        let mut connection = listener.accept().await?.0;
        let report = serde_json::to_vec(&*published.borrow())?;
        tokio::spawn(timeout(EXCHANGE_TIMEOUT, async move { connection.write_all(&report).await }));
    }
}

/// Returns the reports of the other nodes that answer. The engines keep the names by gossip, which needs no leader.
pub(super) async fn ask_peers(own: &str) -> Vec<Report> {
    let found =
        timeout(EXCHANGE_TIMEOUT, lookup_host(format!("tasks.{WATCHER_SERVICE}.:{PORT}"))).await;
    // A watcher that reaches no other one acts alone, because a duplicate is better than silence.
    let Ok(Ok(addresses)) = found else { return Vec::new() };
    let answers = join_all(addresses.map(read_report)).await.into_iter().flatten();
    let reports = answers.flat_map(|bytes| serde_json::from_slice::<Report>(&bytes));
    reports.filter(|report| report.node != own).collect()
}

/// Returns the report of the watcher in this container, as JSON.
///
/// # Errors
/// If the watcher does not answer.
pub async fn read_own_report() -> io::Result<Vec<u8>> {
    read_report((Ipv4Addr::LOCALHOST, PORT).into()).await
}

async fn read_report(address: SocketAddr) -> io::Result<Vec<u8>> {
    let read = async {
        let mut bytes = Vec::new();
        TcpStream::connect(address).await?.take(MAX_REPORT).read_to_end(&mut bytes).await?;
        Ok(bytes)
    };
    timeout(EXCHANGE_TIMEOUT, read).await?
}
