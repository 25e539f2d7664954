//! The host-only network of a cluster.

use skep_model::{Advice, Verdict};
use tokio_util::sync::CancellationToken;

use super::{Bench, Options, cluster, driver, request};
use crate::{
    MachineError,
    roles::{Discovery as _, Lifecycle as _, PowerControl as _},
};

#[tokio::test]
async fn a_network_that_is_not_allowed_is_refused_with_the_line_to_add() {
    let bench = Bench::new();
    bench.write("etc/vbox/networks.conf", "* 10.0.0.0/8\n");
    let wanted = Some("192.168.99.0/24".parse().unwrap());
    let answer = bench.driver.prepare(&cluster(), wanted, bench.work()).await;
    let error = answer.unwrap_err().to_string();
    assert!(error.contains("add the line `* 192.168.99.0/24` to "), "{error}");
    assert_eq!(bench.journal.outstanding().unwrap(), []);
    let checks = bench.driver.preflight(&request(Options::default()), bench.context()).await;
    let check = checks.iter().find(|check| check.what == "host-only network").unwrap();
    assert_eq!(check.verdict, Verdict::Fail);
    let Advice::Set(fix, _) = &check.fix else { panic!("{:?}", check.fix) };
    assert!(fix.starts_with("add the line `* 192.168.99.0/24` to "), "{fix}");
    assert!(!bench.asked().contains("create"), "nothing was changed");
}

#[tokio::test]
async fn without_a_wish_a_network_is_chosen_that_is_allowed() {
    let bench = Bench::new();
    fs_err::remove_file(bench.path("etc/vbox/networks.conf")).unwrap();
    let chosen = bench.driver.prepare(&cluster(), None, bench.work()).await.unwrap();
    assert_eq!(chosen, Some("192.168.63.0/24".parse().unwrap()));
}

#[tokio::test]
async fn an_interface_is_removed_with_its_cluster_unless_it_is_in_use() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    bench.driver.remove(&plan.id, bench.work()).await.unwrap();
    bench.write(
        "vms/1",
        "name=guest settings=/elsewhere/g.vbox state=running adapter=vboxnet0 card=1\n",
    );
    let record = bench.path("store/clusters/skep/virtualbox.json");
    let before = fs_err::read(&record).unwrap();
    let [network] = &bench.driver.resources(&cluster()).await.unwrap()[..] else { panic!() };
    bench.driver.remove_resource(&cluster(), network, bench.work()).await.unwrap();
    assert!(bench.path("interfaces").exists(), "another machine is on it");
    fs_err::write(&record, before).unwrap();
    fs_err::remove_file(bench.path("vms/1")).unwrap();
    bench.driver.remove_resource(&cluster(), network, bench.work()).await.unwrap();
    assert!(!bench.path("interfaces").exists());
}

#[tokio::test]
async fn what_one_skep_does_with_interfaces_another_waits_for() {
    let bench = Bench::new();
    let other = driver(bench.home.path()).with_program(bench.path("VBoxManage"));
    let held = other.vbox.lock(&bench.cancel).await.unwrap();
    let prepared = bench.prepare();
    tokio::pin!(prepared);
    let first = futures_util::poll!(&mut prepared);
    assert!(first.is_pending() && bench.asked().is_empty(), "nothing is asked meanwhile");
    drop(held);
    prepared.await;
    assert!(bench.asked().contains("hostonlyif create"));
}

#[tokio::test]
async fn an_interface_that_is_there_is_used_and_stays() {
    let bench = Bench::new();
    let interface = "Name: vboxnet7\nIPAddress: 192.168.99.1\nNetworkMask: 255.255.255.0\n";
    bench.write("interfaces", interface);
    bench.prepare().await;
    assert!(!bench.asked().contains("hostonlyif create"));
    let [network] = &bench.driver.resources(&cluster()).await.unwrap()[..] else { panic!() };
    bench.driver.remove_resource(&cluster(), network, bench.work()).await.unwrap();
    assert_eq!(fs_err::read_to_string(bench.path("interfaces")).unwrap(), interface);
}

#[tokio::test]
async fn interfaces_in_the_way_are_named() {
    let bench = Bench::new();
    let refused = async |interfaces: &str| {
        bench.write("interfaces", interfaces);
        let wanted = Some("192.168.99.0/24".parse().unwrap());
        let answer = bench.driver.prepare(&cluster(), wanted, bench.work()).await;
        answer.unwrap_err().to_string()
    };
    let one = |name: &str, address: &str, mask: &str| {
        format!("Name: {name}\nIPAddress: {address}\nNetworkMask: {mask}\n")
    };
    let wide = refused(&one("vboxnet0", "192.168.98.1", "255.255.254.0")).await;
    assert!(
        wide.contains("it overlaps 192.168.98.0/23, the host-only interface vboxnet0"),
        "{wide}"
    );
    let node = refused(&one("vboxnet0", "192.168.99.100", "255.255.255.0")).await;
    assert!(node.contains("the host uses 192.168.99.100"), "{node}");
    let usual = |name| one(name, "192.168.99.1", "255.255.255.0");
    let two = refused(&(usual("vboxnet0") + &usual("vboxnet1"))).await;
    assert!(two.contains("both vboxnet0 and vboxnet1 have it"), "{two}");
}

#[tokio::test]
async fn a_start_repairs_a_network_that_lost_its_address() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    bench.write("interfaces", "Name: vboxnet0\nIPAddress: \nNetworkMask: \n");
    bench.asked();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let ip = "hostonlyif ipconfig vboxnet0 --ip 192.168.99.1 --netmask 255.255.255.0";
    assert!(bench.asked().contains(ip));
    // If another interface has the network now, the machine is connected to that.
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    let other = "Name: vboxnet3\nIPAddress: 192.168.99.1\nNetworkMask: 255.255.255.0\n";
    bench.write("interfaces", other);
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    assert!(bench.asked().contains("--host-only-adapter2 vboxnet3"));
}

#[tokio::test]
async fn a_start_leaves_an_interface_with_another_address_alone() {
    let bench = Bench::new();
    let plan = bench.running("web1").await;
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    // The host has restarted, and another program was the first to create an interface.
    let other = "Name: vboxnet0\nIPAddress: 192.168.7.1\nNetworkMask: 255.255.255.0\n";
    bench.write("interfaces", other);
    bench.asked();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    assert!(fs_err::read_to_string(bench.path("interfaces")).unwrap().starts_with(other));
    assert!(bench.asked().contains("--host-only-adapter2 vboxnet1"));
}

/// Cancels as soon as VirtualBox is asked for an interface.
async fn cancel_creation(bench: &Bench) {
    let asked = || fs_err::read_to_string(bench.path("asked")).unwrap_or_default();
    while !asked().contains("hostonlyif create") {
        tokio::task::yield_now().await;
    }
    bench.cancel.cancel();
}

#[tokio::test]
async fn no_interface_is_left_after_a_cancelled_command() {
    let bench = Bench::new();
    let cluster = cluster();
    let prepared = bench.driver.prepare(&cluster, None, bench.work());
    let (prepared, ()) = tokio::join!(prepared, cancel_creation(&bench));
    assert!(matches!(prepared, Err(MachineError::Cancelled)), "{prepared:?}");
    assert!(!bench.path("interfaces").exists());

    let mut bench = Bench::new();
    let plan = bench.running("web1").await;
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    fs_err::remove_file(bench.path("interfaces")).unwrap();
    bench.asked();
    let started = bench.driver.start(&plan.id, bench.context());
    let (started, ()) = tokio::join!(started, cancel_creation(&bench));
    assert!(matches!(started, Err(MachineError::Cancelled)), "{started:?}");
    assert!(!bench.path("interfaces").exists());
    bench.cancel = CancellationToken::new();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
}
