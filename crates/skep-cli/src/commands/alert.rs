//! `skep alert …`: the messages that a cluster sends.

use skep_cluster::alerts::{WATCHER_SERVICE, Watchers};

use crate::{args::alert::Alert, context::Context, failure::Failure};

pub(super) async fn run(context: &Context, Alert::Test: Alert) -> Result<(), Failure> {
    let access = context.reach_nodes().await?;
    if access
        .services()
        .list(&context.cancel)
        .await?
        .iter()
        .all(|one| one.spec.name != WATCHER_SERVICE)
    {
        let option = context.session().selecting_options();
        let fix =
            format!("run `skep up{option}` with a cluster file whose table [alerts] has a `url`");
        return Err(Failure::failed("the cluster has no alerts").with_fix(fix));
    }
    let node = Watchers::ask(&access, &context.cancel).await?.send_test(&context.cancel).await?;
    context.say(&format!("{node} has sent a test message, and the receiver has accepted it"));
    Ok(())
}
