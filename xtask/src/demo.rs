//! `cargo xtask demo`: runs the walkthrough on a new cluster, shows each command, and leaves the
//! cluster running.
//!
//! A local TLS [`server`] stands in for an intercepting proxy: its certificate is issued by a root
//! that machines do not trust until skep has installed it.

mod server;
mod services;

use std::{
    ffi::OsString,
    fs,
    net::{IpAddr, Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use skep_process::Program;

use self::server::PrivateRoot;
use crate::{
    run::{Work, human},
    setup,
    skep::{self, Profile},
};

/// Options of the demo.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Skip the check for what this machine needs
    #[arg(long)]
    no_setup: bool,
    /// The driver that creates the machines; `skep up` chooses if this is not given
    #[arg(long)]
    driver: Option<String>,
}

/// Time limit for one command. The first one builds the guest system.
const STEP_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Folder of the root certificate.
const FOLDER: &str = "target/demo";

/// The chapters, in their order.
#[derive(Clone, Copy)]
enum Chapter {
    Preparation,
    Machines,
    Certificate,
    Swarm,
    Images,
    Scaling,
    Mesh,
    Update,
}

impl Chapter {
    fn begin(self) {
        let title = match self {
            Self::Preparation => "Requirements, and skep itself",
            Self::Machines => "Four machines, one swarm",
            Self::Certificate => "A root certificate that only this network knows",
            Self::Swarm => "The swarm, from skep, from inside a machine, and from the docker CLI",
            Self::Images => "Images without a registry",
            Self::Scaling => "Scale a service from one task to ten, and drain a node",
            Self::Mesh => "A web server on three of four machines, probed on all four",
            Self::Update => "A rolling update, with requests meanwhile",
        };
        println!("\n== {} of {}. {title}", self as u8 + 1, Self::Update as u8 + 1);
    }
}

/// Runs the walkthrough.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    let (binary, images) = set_up(work, options).await?;
    let show = Presenter { work, path: path_with(&binary)? };

    Chapter::Machines.begin();
    let driver = options.driver.as_ref().map(|name| format!(" --driver {name}"));
    let driver = driver.unwrap_or_default();
    let up = format!("skep up{driver} --publish {}", services::PORT);
    show.step(&up).await?;
    show.step("skep machine ls").await?;
    show.step("skep machine ip manager1").await?;

    Chapter::Certificate.begin();
    intercepted_network(&show).await?;

    Chapter::Swarm.begin();
    show.step("skep node ls").await?;
    show.step("skep machine ssh manager1 docker info 2>&1 | sed -n '/Swarm:/,/Managers:/p'")
        .await?;
    if crate::run::find_program("docker").is_some() {
        show.step("eval \"$(skep env --shell bash manager1)\"; docker node ls").await?;
    }

    Chapter::Images.begin();
    services::show(&show, &images).await?;
    println!(
        "\nThe cluster is up and stays so. skep is {}; to type it as below:\n\n  \
         export PATH=\"{}:$PATH\"\n\n  \
         skep node ls                 what the swarm's nodes do\n  \
         skep service ls              running services\n  \
         skep service probe nginx     response times by machine\n  \
         skep machine ssh manager1    open a shell on a machine\n  \
         skep down                    remove the cluster",
        binary.display(),
        binary.parent().unwrap_or(&binary).display()
    );
    Ok(())
}

/// Installs missing requirements and builds the images while skep compiles, with the tests' profile, which
/// compiles in half the time of a release build.
async fn set_up(work: &Work, options: &Options) -> Result<(PathBuf, Vec<String>)> {
    let started = Instant::now();
    Chapter::Preparation.begin();
    println!("   cargo: compiling skep, which takes 3 to 7 minutes the first time");
    let building = async {
        let mut output = Vec::new();
        let built = skep::build_with(work, Profile::Dev, |line| output.push(line.to_owned())).await;
        built.inspect_err(|_| println!("{}", output.join("\n")))
    };
    let installing = async {
        if !options.no_setup {
            let needs = setup::Options { only_to_run: true, ..Default::default() };
            setup::perform(work, &needs).await?;
        }

        services::build_images(work).await
    };
    let (images, binary) = tokio::try_join!(installing, building)?;
    println!("   ({})", human(started.elapsed()));
    Ok((binary, images))
}

/// Starts a server with its own root. Machines refuse it until the root is installed. The root is useless after this
/// process, because its key is never stored.
async fn intercepted_network(show: &Presenter<'_>) -> Result<()> {
    let folder = show.work.root.join(FOLDER);
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let root = PrivateRoot::new()?;
    let certificate = folder.join("root.crt");
    fs::write(&certificate, root.pem())
        .with_context(|| format!("cannot write {}", certificate.display()))?;
    let address = own_address(show).await?;
    let server = root.serve(address, listening_address(address)).await?;
    println!(
        "   a TLS server whose certificate ends in {FOLDER}/root.crt: {address}:{}",
        server.port
    );
    let verify = format!(
        "skep cert verify --machine manager1 --server {address}:{} {FOLDER}/root.crt",
        server.port
    );
    show.refused(&verify).await?;
    show.step(&format!("skep cert install {FOLDER}/root.crt")).await?;
    show.step(&verify).await
}

/// The address at which the machines reach this host: their default gateway.
async fn own_address(show: &Presenter<'_>) -> Result<IpAddr> {
    let asked = show.ask(&["machine", "ssh", "manager1", "ip route show default"]).await?;
    let route = asked.context("cannot read the routes of manager1")?;
    parse_gateway(&route).with_context(|| format!("manager1 has no default route: `{route}`"))
}

/// The address in `default via ADDRESS dev …`.
fn parse_gateway(route: &str) -> Option<IpAddr> {
    route.split_whitespace().skip_while(|word| *word != "via").nth(1)?.parse().ok()
}

/// The address to listen at for connections from the machines: the gateway, if it belongs to this
/// host. Otherwise it is QEMU's, which forwards to the host's loopback.
fn listening_address(address: IpAddr) -> IpAddr {
    match TcpListener::bind((address, 0)) {
        Ok(_) => address,
        Err(_) => Ipv4Addr::LOCALHOST.into(),
    }
}

/// Runs commands with the new skep first on the PATH, and shows them.
struct Presenter<'a> {
    work: &'a Work,
    path: OsString,
}

impl Presenter<'_> {
    /// Runs a command and shows its duration. Fails if the command does.
    async fn step(&self, command: &str) -> Result<()> {
        if self.run(command).await? {
            return Ok(());
        }
        bail!("`{command}` failed; `skep up` continues from here, `skep down` removes it all")
    }

    /// Shows a command that is expected to fail.
    async fn refused(&self, command: &str) -> Result<()> {
        if !self.run(command).await? {
            println!("   (refused, as expected: the root is not installed yet)");
            return Ok(());
        }
        bail!("`{command}` succeeded before the root was installed")
    }

    /// Runs skep without showing it; `None` if it fails.
    async fn ask(&self, args: &[&str]) -> Result<Option<String>> {
        let program = Program::new("skep").args(args).env("PATH", &self.path);
        let (status, output) = self.work.ask(program).await?;
        Ok(status.success().then(|| output.text()))
    }

    async fn run(&self, command: &str) -> Result<bool> {
        println!("\n$ {command}");
        let started = Instant::now();
        let mut path = OsString::from("PATH=");
        path.push(&self.path);
        let words = [path, "bash".into(), "-c".into(), command.into()];
        let status = self.work.watched("env", words, STEP_TIMEOUT).await?;
        println!("   ({})", human(started.elapsed()));
        Ok(status.success())
    }
}

fn path_with(binary: &Path) -> Result<OsString> {
    let own = binary.parent().into_iter().map(Path::to_path_buf);
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::join_paths(own.chain(std::env::split_paths(&path)))
        .context("the PATH cannot be extended")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_built_skep_comes_first_on_the_path() {
        let path = path_with(Path::new("/b/release/skep")).unwrap();
        assert_eq!(std::env::split_paths(&path).next().unwrap(), Path::new("/b/release"));
    }

    #[test]
    fn the_way_out_leads_through_this_host() {
        let route = "default via 198.51.100.2 dev eth0 proto static \n";
        assert_eq!(parse_gateway(route), Some(IpAddr::from([198, 51, 100, 2])));
        assert_eq!(parse_gateway("default dev eth0 scope link"), None);
        assert_eq!(parse_gateway(""), None);
        let own = IpAddr::from([127, 0, 0, 9]);
        assert_eq!(listening_address(own), own);
        // An address from a documentation range belongs to no host.
        assert_eq!(listening_address([198, 51, 100, 2].into()), IpAddr::from([127, 0, 0, 1]));
    }

    #[tokio::test]
    async fn a_refusal_that_does_not_come_is_a_failure() {
        let work = Work::new().unwrap();
        let show = Presenter { work: &work, path: std::env::var_os("PATH").unwrap() };
        show.refused("false").await.unwrap();
        assert!(show.refused("true").await.unwrap_err().to_string().contains("succeeded before"));
        assert!(show.step("false").await.unwrap_err().to_string().contains("skep down"));
    }
}
