//! The watcher's task: it observes, exchanges reports, and sends.

mod entrance;
mod http;
mod kills;
mod managers;
mod peers;
mod tls;

use std::cell::RefCell;

use anyhow::{Context as _, Result, anyhow};
use futures_util::FutureExt as _;
use jiff::Timestamp;
use skep_engine::Engine;
use tokio::time::{MissedTickBehavior, interval};

pub use self::peers::read_own_report;
use self::{entrance::Entrance, kills::Kills, managers::Contact};
use super::{
    finding::Finding,
    message::Message,
    settings::{Receivers, Settings},
    watcher::{Observation, Watcher},
};

/// The container's own files are on the file system of the images, and this file is on that of the volumes.
const DISK_PATHS: [&str; 2] = ["/", "/etc/hostname"];

/// All that a watcher's task is given.
#[derive(Debug)]
pub struct Task {
    pub node: String,
    pub settings: Settings,
    pub receivers: Receivers,
}

impl Task {
    /// Watches until `is_replaced` says that the node has a new program.
    ///
    /// # Errors
    /// If it cannot listen for the other watchers.
    pub async fn watch(
        &self,
        engine: &Engine,
        clock: fn() -> Timestamp,
        is_replaced: impl Fn() -> bool,
        log: impl Fn(&str),
    ) -> Result<()> {
        let is_mute = self.receivers.alerts.is_https() && tls::check_processor().is_err();
        let mut watcher = Watcher::new(self.settings.clone(), &self.node, is_mute, clock());
        let published = RefCell::new(watcher.report().clone());
        let kills = Kills::default();
        let rounds = async {
            let mut entrance = Entrance::new(engine, &self.node)?;
            let mut disk = None;
            let mut ticks = interval(self.settings.measure_interval().unsigned_abs());
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while !is_replaced() {
                ticks.tick().await;
                let peers = peers::ask_peers(&self.node).await;
                let sites =
                    watcher.report().layout.as_ref().map_or(&[][..], |layout| &layout.sites);
                let contact = async {
                    match watcher.should_view_swarm(&peers) {
                        true => managers::observe(engine, clock()).await,
                        false => Contact::Unknown,
                    }
                };
                let (contact, mut local) = tokio::join!(
                    contact.boxed_local(),
                    entrance.check(sites, clock()).boxed_local()
                );
                if let Some((percent, free)) = measure_disk() {
                    disk = Finding::of_disk(&self.node, percent, free, disk.is_some());
                }
                local.extend(disk.clone());
                local.extend(kills.list_recent(&self.node, self.settings.delay));
                let is_lost = matches!(contact, Contact::Lost);
                let (layout, swarm) = match contact {
                    Contact::Viewed(layout, findings) => (Some(layout), Some(findings)),
                    _ => (None, None),
                };
                watcher.decide(Observation { is_lost, local, swarm }, layout, &peers, clock());
                published.replace(watcher.report().clone());
                self.send_due(&mut watcher, clock(), &log).await;
                published.replace(watcher.report().clone());
            }
            Ok(())
        };
        tokio::select! {
            ended = Box::pin(rounds) => ended,
            failed = peers::answer_peers(&published) => failed.context("cannot listen for the other watchers"),
            never = kills.follow(engine) => match never {},
        }
    }

    async fn send_due(&self, watcher: &mut Watcher, now: Timestamp, log: &impl Fn(&str)) {
        let send = async |message: &Message| {
            let sent = http::post_message(&self.receivers.alerts, message, &self.settings).await;
            let outcome = sent.as_ref().map_or_else(
                |refusal| format!("not sent ({})", refusal.reason),
                |()| "sent".into(),
            );
            log(&format!("{outcome}: {}", message.text.replace('\n', "; ")));
            sent
        };
        watcher.deliver(now, send).await;
        if let Some(url) = &self.receivers.heartbeat {
            watcher.beat(now, async || http::call(url).await).await;
        }
    }

    /// Sends a test message, and calls the heartbeat URL.
    ///
    /// # Errors
    /// With the reason why one of the servers has not accepted its request.
    pub async fn send_test(&self) -> Result<()> {
        let sent = http::post_message(
            &self.receivers.alerts,
            &Message::of_test(&self.node),
            &self.settings,
        )
        .await;
        sent.map_err(|refusal| {
            anyhow!("{} cannot send the message: {}", self.node, refusal.reason)
        })?;
        let Some(url) = &self.receivers.heartbeat else { return Ok(()) };
        let called = http::call(url).await;
        called.map_err(|refusal| {
            anyhow!(
                "{} has sent the message, but cannot call the heartbeat URL: {}",
                self.node,
                refusal.reason
            )
        })
    }
}

/// Returns the percentage of `df` and the free bytes, for the fuller one of the engine's file systems.
fn measure_disk() -> Option<(u64, u64)> {
    let measured = DISK_PATHS.iter().flat_map(|path| rustix::fs::statvfs(*path)).map(|disk| {
        let used = disk.f_blocks.saturating_sub(disk.f_bfree);
        ((used * 100).div_ceil((used + disk.f_bavail).max(1)), disk.f_bavail * disk.f_frsize)
    });
    measured.max()
}
