//! Reads the requests that the entrances have logged.
//!
//! Each read fetches the end of the log's files, compressed, and fetches more only if that is not enough. Following polls
//! in the same way, because the engine cannot end a command such as `tail -F` when its client has gone.

mod filter;
mod request;
mod traffic;

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use jiff::Timestamp;
use serde_json::json;
use skep_access::{ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_context::scaled;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub use self::{
    filter::{Filter, Statuses, Target},
    request::Request,
    traffic::Traffic,
};
use super::{caddy::Caddy, config::LOG_DIRECTORY, entrances::Entrances, table::RouteTable};
use crate::gzip::decompress;

/// Prints the time, and the last `$1` bytes of the files. Their names sort by age, the current one last.
const PRINT_END: &str =
    r#"(date +%s; tail -q -c "$1" "$2"/requests*.log 2>/dev/null | tail -c "$1") | gzip -1"#;

/// The sizes of the reads that are tried in turn, each with its time limit. The last one exceeds all files together.
const READS: [(u64, Duration); 3] = [
    (32 << 10, Duration::from_secs(10)),
    (1 << 20, Duration::from_secs(10)),
    (40 << 20, Duration::from_secs(120)),
];

/// The logs of a swarm's entrances.
pub struct RequestLog {
    logging: Vec<Caddy>,
    routes: RouteTable,
    /// For each entrance that cannot be asked, a sentence that says so.
    absent: Vec<String>,
}

/// What the entrances have answered.
#[derive(Debug, Default)]
pub struct Found<T> {
    pub items: Vec<T>,
    /// For each entrance whose requests are missing, a sentence that says why.
    pub gaps: Vec<String>,
}

/// The last request that was read at each entrance, by its node. It is `None` for an empty log.
#[derive(Debug, Default)]
pub struct Position(BTreeMap<String, Option<Request>>);

/// The end of one entrance's log.
struct Tail {
    /// Oldest first.
    requests: Vec<Request>,
    /// The entrance's own time.
    now: Timestamp,
    is_whole: bool,
}

impl RequestLog {
    /// Finds the entrances. Returns `None` for a swarm without a proxy.
    ///
    /// # Errors
    /// [`ClusterError::Service`]; [`ClusterError::Guarded`] if no entrance is reached.
    pub async fn open(
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, ClusterError> {
        let entrances = Entrances::find(access, cancel).await?;
        if entrances.list_all().is_empty() {
            return Ok(None);
        }
        let routes = entrances.find_config().map(super::config::Config::list_routes);
        let absent =
            entrances.absent.iter().map(|one| describe_gap(one.name_node(), &one.describe()));
        Ok(Some(Self {
            routes: routes.unwrap_or_default(),
            absent: absent.collect(),
            logging: entrances.running.into_iter().filter(Caddy::logs_requests).collect(),
        }))
    }

    /// Returns whether the proxy is known to log nothing.
    pub fn is_off(&self) -> bool {
        self.logging.is_empty() && !self.routes.upstreams.is_empty()
    }

    /// Returns the last `count` requests that match, or all, oldest first. It moves `position` to the end of the logs.
    pub async fn search(
        &self,
        filter: &Filter,
        count: Option<usize>,
        position: &mut Position,
        cancel: &CancellationToken,
    ) -> Found<Request> {
        let is_enough = |_: &str, tail: &Tail| {
            let matching = tail.requests.iter().filter(|one| filter.matches(one)).count();
            count.is_some_and(|count| matching >= count)
                || tail.requests.first().is_some_and(|first| filter.is_too_old(first))
        };
        let Found { items: tails, gaps } = self.read_all(&READS, is_enough, cancel).await;
        let mut items = Vec::new();
        for (node, tail) in tails {
            position.0.insert(node.into(), tail.requests.last().cloned());
            items.extend(tail.requests.into_iter().filter(|one| filter.matches(one)));
        }
        items.sort_by_key(|request| request.time);
        items.drain(..items.len().saturating_sub(count.unwrap_or(usize::MAX)));
        Found { items, gaps }
    }

    /// Returns the matching requests after `position`, and moves it. An entrance that it lacks is followed from now on.
    pub async fn read_new(
        &self,
        filter: &Filter,
        position: &mut Position,
        cancel: &CancellationToken,
    ) -> Found<Request> {
        let is_enough = |node: &str, tail: &Tail| position.find_new(node, tail).is_some();
        let Found { items: tails, gaps } = self.read_all(&READS, is_enough, cancel).await;
        let mut items = Vec::new();
        for (node, tail) in tails {
            // The log of a new task has only new requests.
            let new = position.find_new(node, &tail).unwrap_or(&tail.requests);
            items.extend(new.iter().filter(|one| filter.matches(one)).cloned());
            position.0.insert(node.into(), tail.requests.last().cloned());
        }
        items.sort_by_key(|request| request.time);
        Found { items, gaps }
    }

    /// Returns the recent traffic of each route. It is empty if no entrance answers.
    pub async fn measure_traffic(&self, cancel: &CancellationToken) -> Found<Traffic> {
        let Found { items: tails, gaps } = self.read_all(&READS[1..2], |_, _| true, cancel).await;
        let tails = Vec::from_iter(tails.into_iter().map(|(_, tail)| tail));
        let items =
            if tails.is_empty() { Vec::new() } else { traffic::measure(&self.routes, &tails) };
        Found { items, gaps }
    }

    /// Reads more of each log until it `is_enough`, or whole.
    async fn read_all(
        &self,
        reads: &[(u64, Duration)],
        is_enough: impl Fn(&str, &Tail) -> bool,
        cancel: &CancellationToken,
    ) -> Found<(&str, Tail)> {
        let is_enough = &is_enough;
        let each = self.logging.iter().map(|caddy| async move {
            let mut tail = self.read_tail(caddy, reads[0], cancel).await?;
            for read in &reads[1..] {
                if !tail.is_whole && !is_enough(caddy.node(), &tail) {
                    tail = self.read_tail(caddy, *read, cancel).await?;
                }
            }
            Ok::<_, String>(tail)
        });
        let mut found = Found { items: Vec::new(), gaps: self.absent.clone() };
        for (caddy, result) in self.logging.iter().zip(join_all(Vec::from_iter(each)).await) {
            match result {
                Ok(tail) => found.items.push((caddy.node(), tail)),
                Err(reason) => found.gaps.push(describe_gap(caddy.node(), &reason)),
            }
        }
        found
    }

    async fn read_tail(
        &self,
        caddy: &Caddy,
        (size, limit): (u64, Duration),
        cancel: &CancellationToken,
    ) -> Result<Tail, String> {
        let command =
            json!({"Cmd": ["sh", "-c", PRINT_END, "sh", size.to_string(), LOG_DIRECTORY]});
        let exited = timeout(scaled(limit), caddy.container.run_command(command, cancel)).await;
        let exited =
            exited.map_err(|_| "it does not respond")?.map_err(|error| with_causes(&error))?;
        if exited.code != 0 {
            return Err(exited.output);
        }
        let content = decompress(&exited.stdout, 2 * size).map_err(|error| error.to_string())?;
        let mut tail = Tail::parse(&content, size).ok_or("its `date` has printed no time")?;
        for request in &mut tail.requests {
            request.entrance = caddy.node().into();
            request.assign_route(&self.routes);
        }
        Ok(tail)
    }
}

impl Tail {
    /// Parses the output of [`PRINT_END`]. The first and the last line can be incomplete, and are then skipped.
    fn parse(content: &[u8], size: u64) -> Option<Self> {
        // Caddy can continue an emptied file at its old position, which leaves zeros before the first line.
        let mut lines =
            content.split(|byte| matches!(byte, b'\n' | 0)).filter(|line| !line.is_empty());
        let seconds: i64 = std::str::from_utf8(lines.next()?).ok()?.parse().ok()?;
        Some(Self {
            requests: lines.filter_map(Request::parse).collect(),
            now: Timestamp::from_second(seconds).ok()?,
            is_whole: u64::try_from(content.len()).is_ok_and(|length| length < size),
        })
    }
}

impl Position {
    /// Returns the requests after the known one, or `None` if `tail` does not reach back to it.
    fn find_new<'a>(&self, node: &str, tail: &'a Tail) -> Option<&'a [Request]> {
        let Some(known) = self.0.get(node) else { return Some(&[]) };
        let known = known.as_ref()?;
        let is_known = |one: &Request| one.time == known.time && one.duration == known.duration;
        Some(&tail.requests[tail.requests.iter().rposition(is_known)? + 1..])
    }
}

fn describe_gap(node: &str, reason: &str) -> String {
    format!("the requests at {node} are unknown: {reason}")
}

#[cfg(test)]
mod tests {
    use super::{request::tests::write_line, *};

    pub(super) fn create_tail(seconds: impl IntoIterator<Item = i64>, size: u64) -> Tail {
        let lines = seconds.into_iter().map(|second| write_line(second, "a", "/", 200, 0.01));
        let text = format!("1000\n\"status\":200}}\n{}{{\"ts\":", String::from_iter(lines));
        Tail::parse(text.as_bytes(), size).unwrap()
    }

    #[test]
    fn a_request_after_the_zeros_of_an_emptied_file_is_read() {
        let text = format!("1000\n\0\0\0{}", write_line(1, "a", "/", 200, 0.01));
        assert_eq!(Tail::parse(text.as_bytes(), 1 << 20).unwrap().requests.len(), 1);
    }

    #[test]
    fn following_continues_after_the_known_request() {
        let tail = create_tail([1, 3, 2, 4], 1 << 20);
        assert!(tail.is_whole && !create_tail([1, 3, 2, 4], 100).is_whole);
        let find_new = |known: Option<i64>| {
            let known = known.map(|second| create_tail([second], 0).requests.remove(0));
            let new = Position([("web1".into(), known)].into()).find_new("web1", &tail)?;
            Some(Vec::from_iter(new.iter().map(|one| one.time.as_second())))
        };
        assert_eq!(find_new(Some(3)), Some(vec![2, 4]), "lines are not quite in order");
        assert_eq!(find_new(Some(4)), Some(vec![]));
        assert_eq!([find_new(Some(0)), find_new(None)], [None, None]);
        assert_eq!(Position::default().find_new("web1", &tail), Some(&[][..]));
    }
}
