//! The walkthrough's chapters about services: a service that pings, scaled and moved off a drained
//! manager; and nginx, probed on every machine during an update.
//!
//! The images are built from Debian packages, so that no registry is needed.

use anyhow::{Context as _, Result, bail};

use super::{Chapter, Presenter};
use crate::{images, run::Work};

/// nginx's published port; [`super::perform`] forwards it.
pub(super) const PORT: u16 = 8080;

/// Builds the images, and returns the paths of their archives in the project.
pub(super) async fn build_images(work: &Work) -> Result<Vec<String>> {
    let mut archives = Vec::new();
    for archive in images::demo_archives(work).await? {
        let path = archive.strip_prefix(&work.root).unwrap_or(&archive);
        archives.push(path.to_str().context("path is not UTF-8")?.to_owned());
    }
    Ok(archives)
}

/// Shows services on the cluster, which may have some of an earlier demo.
pub(super) async fn show(show: &Presenter<'_>, archives: &[String]) -> Result<()> {
    println!("   images were built from Debian packages while skep compiled");
    show.step(&format!("skep image load {}", archives.join(" "))).await?;
    show.step("skep image ls").await?;
    for earlier in ["helloping", "nginx"] {
        if show.ask(&["service", "inspect", earlier]).await?.is_some() {
            show.step(&format!("skep service rm {earlier}")).await?;
        }
    }
    show_helloping(show).await?;
    show_nginx(show).await
}

/// Whether the machines' kernel supports the routing mesh. The kernel of virtual machines does.
async fn has_ipvs(show: &Presenter<'_>) -> Result<bool> {
    let asked = show.ask(&["machine", "ssh", "manager1", "test -e /proc/net/ip_vs"]).await?;
    Ok(asked.is_some())
}

async fn show_helloping(show: &Presenter<'_>) -> Result<()> {
    Chapter::Scaling.begin();
    // The task pings itself, not docker.com: machines need no outbound network.
    show.step(
        "skep service create --detach --replicas 1 --name helloping --host docker.com:127.0.0.1 \
         --stop-grace-period 1s --update-monitor 1s --restart-delay 1s localhost/ping:1 ping docker.com",
    )
    .await?;
    show.step("skep service ls").await?;
    show.step("skep service inspect --pretty helloping").await?;
    show.step("skep service scale helloping=10").await?;
    show.step("skep service ps helloping").await?;
    show.step("skep node drain --wait manager1").await?;
    show.step("skep service ps helloping").await?;
    show.step("skep service rm helloping").await
}

async fn show_nginx(show: &Presenter<'_>) -> Result<()> {
    Chapter::Mesh.begin();
    show.step(&format!(
        "skep service create --replicas 3 --name nginx --update-delay 1s --update-monitor 1s \
         --update-order start-first --publish {PORT}:80 localhost/nginx:1.22"
    ))
    .await?;
    show.step("skep service ps nginx").await?;
    let has_ipvs = has_ipvs(show).await?;
    let answers = show.run("skep service probe nginx --requests 20").await?;
    match (has_ipvs, answers) {
        (true, true) => {
            println!("   (the manager has no task and still responds, through the routing mesh)");
        }
        (true, false) => bail!("nginx does not respond on every machine"),
        (false, _) => println!(
            "   (expected: there is no routing mesh, because this host's kernel has no IPVS.\n   \
             Virtual machines have it: skep down && cargo xtask demo --driver qemu)"
        ),
    }
    show.step("skep service logs --tail 2 nginx").await?;

    Chapter::Update.begin();
    let update = "skep service update --image localhost/nginx:1.26 nginx";
    if has_ipvs {
        let both = format!("skep service probe nginx --watch --rate 2 & {update} && wait $!");
        show.step(&both).await?;
    } else {
        show.step(update).await?;
    }
    show.step("skep service inspect --pretty nginx").await?;
    show.step("skep service ps nginx").await?;
    show.step("skep node activate manager1").await
}
