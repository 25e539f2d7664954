//! Guest systems.

use std::{net::SocketAddr, slice::from_ref, time::Duration};

use skep_guest::{Command, Guest, GuestError};
use skep_machine::{MachineError, MachineId, Reach};
use skep_model::{Mount, Port, Size};
use skep_tests::ssh_offer::Offer;
use tokio::{io::AsyncReadExt, net::TcpStream};

use crate::bench::Bench;

/// Time limit for a port to respond once a process listens.
const ANSWER: Duration = Duration::from_secs(20);

/// Sends `hello` to each client on a port, until the machine stops.
const HELLO: &str = r#"my $s = IO::Socket::INET->new(LocalPort => shift, Listen => 5, ReuseAddr => 1) or die;
exit if fork; setsid(); open STDIN, "</dev/null"; open STDOUT, ">/dev/null"; open STDERR, ">/dev/null";
while (my $c = $s->accept) { print $c "hello"; close $c }"#;

/// What a provisioning script sets for every boot, where Debian reads it.
const SET: &str = r#"
echo "192.0.2.9 registry.example" >>/etc/hosts
echo "nameserver 192.0.2.53" >>/etc/resolv.conf
echo "net.ipv4.ip_local_port_range = 20000 30000" >/etc/sysctl.d/99-ports.conf
"#;

/// That is so now; and what services take from a Debian host by its path is there.
const IS_SET: &str = r#"
grep -qx "192.0.2.9 registry.example" /etc/hosts
grep -qx "nameserver 192.0.2.53" /etc/resolv.conf
grep -q "^20000[[:space:]]30000$" /proc/sys/net/ipv4/ip_local_port_range
grep -qx "$(uname -n)" /etc/hostname
grep -qx Etc/UTC /etc/timezone
for path in /dev/disk /dev/fuse /dev/kmsg /dev/net/tun /etc/localtime /etc/mtab /lib/modules; do
    [ -e "$path" ] || { echo "$path is missing" >&2; exit 1; }
done
"#;

pub(crate) async fn it_answers_with_its_pinned_key(bench: &Bench) {
    let network = bench.prepare().await;
    let (plan, access) = bench.plan(network, "m1", 0);
    let (_, stranger) = bench.plan(network, "m1", 0);
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(&access).await;
    let name = guest.run(&Command::new("hostname"), &bench.cancel).await.unwrap();
    assert_eq!(name.text(), "m1");
    // It has the planned address in the cluster's network.
    let addresses = guest.run(&Command::new("hostname").arg("-I"), &bench.cancel).await.unwrap();
    let planned = plan.address.to_string();
    assert!(addresses.text().split_whitespace().any(|one| one == planned), "{addresses:?}");
    // A client that expects another machine notices the wrong key.
    let answer = Guest::connect(&stranger, &bench.cancel).await;
    assert!(matches!(answer, Err(GuestError::Unreachable { .. })), "{answer:?}");
    // Only algorithms that are considered secure are offered.
    let offer = Offer::ask(access.address()).await.unwrap();
    assert_eq!(offer.weak(), [""; 0], "{offer:?}");
    assert!(offer.exchanges.iter().any(|name| name == "curve25519-sha256"), "OpenSSH 8.4");
    Guest::close_master(&access, &bench.cancel).await.unwrap();
}

/// Also checks mounted directories, if the driver supports them.
pub(crate) async fn it_keeps_its_address_and_key_over_a_restart(bench: &Bench) {
    let network = bench.prepare().await;
    let (mut plan, access) = bench.plan(network, "m1", 3);
    let shared = bench.files().join("shared, with a comma");
    fs_err::create_dir(&shared).unwrap();
    let mount: Mount = format!("{}:/srv/shared", shared.display()).parse().unwrap();
    let read_only = Mount { machine: "/srv/seen".into(), read_only: true, ..mount.clone() };
    if bench.has_directories(&mount).await {
        plan.mounts = vec![mount, read_only];
    }
    bench.driver.create(&plan, bench.work()).await.unwrap();
    for round in ["first", "second"] {
        bench.driver.start(&plan.id, bench.context()).await.unwrap();
        let guest = bench.logged_in(&access).await;
        if !plan.mounts.is_empty() {
            fs_err::write(shared.join("question"), round).unwrap();
            let answer = "cat /srv/seen/question /srv/seen/question >/srv/shared/answer
                ! touch /srv/seen/answer";
            let answer = Command::script("answering", answer).as_root();
            guest.run(&answer, &bench.cancel).await.unwrap();
            let answer = fs_err::read_to_string(shared.join("answer")).unwrap();
            assert_eq!(answer, round.repeat(2));
            if bench.suspends() {
                // This data is only in the page cache.
                let refused = bench.driver.suspend(from_ref(&plan.id), bench.context()).await;
                assert!(matches!(refused, Err(MachineError::Driver { .. })), "{refused:?}");
            }
        }
        Guest::close_master(&access, &bench.cancel).await.unwrap();
        bench.driver.stop(&plan.id, bench.context()).await.unwrap();
    }
}

/// Data that was written a moment before the stop, and not yet to disk, must survive: the guest
/// shuts down cleanly.
pub(crate) async fn stopping_loses_no_data(bench: &Bench) {
    let network = bench.prepare().await;
    let (plan, access) = bench.plan(network, "m1", 0);
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(&access).await;
    let write = Command::new("sh").args(["-c", "echo kept > note"]);
    guest.run(&write, &bench.cancel).await.unwrap();
    guest.run(&Command::script("setting", SET).as_root(), &bench.cancel).await.unwrap();
    // A guest that does not power off by itself is reported in a warning.
    let events = skep_model::Events::new(|event| {
        assert!(!matches!(event, skep_model::Event::Warning { .. }), "{event:?}");
    });
    bench
        .driver
        .stop(&plan.id, skep_context::Context { events: &events, ..bench.context() })
        .await
        .unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(&access).await;
    let note = guest.run(&Command::new("cat").arg("note"), &bench.cancel).await.unwrap();
    assert_eq!(note.text(), "kept");
    guest.run(&Command::script("looking", IS_SET).as_root(), &bench.cancel).await.unwrap();
    Guest::close_master(&access, &bench.cancel).await.unwrap();
}

/// Disk and key must survive.
pub(crate) async fn a_kill_keeps_synced_data(bench: &Bench) {
    let network = bench.prepare().await;
    let (plan, access) = bench.plan(network, "m1", 0);
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(&access).await;
    let write = Command::new("sh").args(["-c", "echo kept > note && sync"]);
    guest.run(&write, &bench.cancel).await.unwrap();
    Guest::close_master(&access, &bench.cancel).await.unwrap();
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(&access).await;
    let note = guest.run(&Command::new("cat").arg("note"), &bench.cancel).await.unwrap();
    assert_eq!(note.text(), "kept");
    Guest::close_master(&access, &bench.cancel).await.unwrap();
}

/// One port is configured before the machine's creation, the other while it runs. After the next
/// start both respond.
pub(crate) async fn a_published_port_answers_now_and_after_a_start(bench: &Bench) {
    let ports: [Port; 2] = ["8080", "8081"].map(|port| port.parse().unwrap());
    let network = bench.prepare().await;
    let (mut plan, access) = bench.plan(network, "m1", 0);
    plan.publish = vec![ports[0]];
    bench.driver.create(&plan, bench.work()).await.unwrap();
    let reach = bench.driver.reach(&plan.id, plan.address, &plan.options).unwrap();
    // The port must also be free at this host's own address.
    let free = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap().local_addr().unwrap();
    let local: Port = free.port().to_string().parse().unwrap();
    let (mut leads, mut grows) = (false, false);
    for round in 0..2 {
        bench.driver.start(&plan.id, bench.context()).await.unwrap();
        let guest = bench.logged_in(&access).await;
        for port in ports.into_iter().chain([local]) {
            let perl = ["-MIO::Socket::INET", "-MPOSIX=setsid", "-e", HELLO];
            let listen = Command::new("perl").args(perl).arg(port.machine.to_string());
            guest.run(&listen, &bench.cancel).await.unwrap();
        }
        if round == 0 {
            let led =
                bench.driver.forward_localhost(&plan.id, Some(local.host), bench.work()).await;
            leads = is_done(led).is_some();
            let larger = Size { memory: Some(LARGER), ..Size::default() };
            let resized = bench.driver.resize(&plan.id, larger, bench.context()).await;
            grows = is_done(resized).unwrap_or_default();
        }
        if leads {
            let here = Reach { host: free.ip(), ..reach };
            assert_eq!(hello(here, local).await, "hello", "round {round}");
        }
        if grows && round == 1 {
            let total = "awk '/^MemTotal/ { print $2 * 1024 }' /proc/meminfo";
            let total =
                guest.run(&Command::script("measuring", total), &bench.cancel).await.unwrap();
            let total: f64 = total.text().parse().unwrap();
            assert!(total > LARGER as f64 * 0.9, "{total} bytes of memory");
        }
        if round == 0 {
            // Publishing is idempotent.
            for _ in 0..2 {
                bench.driver.publish(&plan.id, &ports, bench.context()).await.unwrap();
            }
        }
        if round == 1 {
            a_closed_port_of_localhost_is_listed(bench, &plan.id).await;
        }
        for port in ports {
            assert_eq!(hello(reach, port).await, "hello", "{port}, round {round}");
        }
        Guest::close_master(&access, &bench.cancel).await.unwrap();
        bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    }
}

async fn a_closed_port_of_localhost_is_listed(bench: &Bench, id: &MachineId) {
    let other_program = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let free = other_program.local_addr().unwrap();
    let ports: [Port; 1] = [format!("{}:8080", free.port()).parse().unwrap()];
    // Without a step in the plan, the user would get no warning that it is taken.
    let taken = bench.driver.list_unpublished(id, &ports).await.unwrap();
    drop(other_program);
    let closed = bench.driver.list_unpublished(id, &ports).await.unwrap();
    assert_eq!(taken, closed);
    bench.driver.publish(id, &ports, bench.context()).await.unwrap();
    bench.driver.publish_at_localhost(id, &ports, bench.context()).await.unwrap();
    if std::net::TcpStream::connect(free).is_ok() {
        assert_eq!(closed, ports);
    }
    assert_eq!(bench.driver.list_unpublished(id, &ports).await.unwrap(), []);
}

/// More memory than a machine has by default, in bytes.
const LARGER: u64 = 1536 << 20;

/// The result of an operation that drivers may not support; `None` if it is unsupported.
fn is_done<T>(answer: Result<T, MachineError>) -> Option<T> {
    match answer {
        Ok(done) => Some(done),
        Err(MachineError::Driver { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

/// Reads the greeting from a machine's host address.
async fn hello(reach: Reach, port: Port) -> String {
    let heard = async {
        let mut stream = TcpStream::connect(SocketAddr::new(reach.host, port.host)).await?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        Ok::<_, std::io::Error>(text)
    };
    tokio::time::timeout(ANSWER, heard).await.unwrap().unwrap()
}
