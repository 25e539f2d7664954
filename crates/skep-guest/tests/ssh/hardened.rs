//! Hosts whose sshd allows little, and whose keys are revoked.

use skep_guest::{
    Access, Command, Guest, KeyPair, KnownHosts, known_hosts_line,
    transfer::{Copying, End, scp_through_masters},
};
use skep_process::Program;

use crate::sshd::{SOON, Sshd};

async fn name_connection(guest: &Guest, sshd: &Sshd) -> String {
    guest.run(&Command::new("printenv").arg("SSH_CONNECTION"), &sshd.cancel).await.unwrap().text()
}

#[tokio::test]
async fn a_command_runs_while_another_holds_the_only_session() {
    let (sshd, guest) = Sshd::hardened("MaxSessions 1").await;
    let pipe = sshd.path("pipe").display().to_string();
    let script = |text| Command::script("meeting", text).arg(&pipe).deadline(SOON);
    let hold = script(r#"mkfifo "$1"; echo holding; cat "$1""#);
    let holding = tokio::sync::Notify::new();
    let release = async {
        holding.notified().await;
        let second = Guest::connect(&sshd.access, &sshd.cancel).await?;
        second.run(&script(r#"echo released >"$1""#), &sshd.cancel).await
    };
    let held = guest.run_with(&hold, &sshd.cancel, |_| holding.notify_one());
    assert_eq!(tokio::try_join!(held, release).unwrap().0.text(), "holding\nreleased");
    assert!(sshd.path("ctl+a").exists());
    Guest::close_master(&sshd.access, &sshd.cancel).await.unwrap();
    assert!(!sshd.path("ctl+a").exists());
}

#[tokio::test]
async fn a_file_is_copied_to_a_host_without_sftp() {
    let (target, guest) = Sshd::hardened("DisableForwarding yes").await;
    let (mut source, first) = Sshd::connected().await;
    assert!(first.has_sftp().await && !guest.has_sftp().await);
    first.log_out().await.unwrap();
    source.access.control = target.path("other");
    source.wait(SOON).await.unwrap();
    let [from, to] = [&source, &target].map(|sshd| sshd.path("file").display().to_string());
    std::fs::write(&from, "honey").unwrap();
    let ends = [(&source, &from), (&target, &to)].map(|(sshd, path)| End::There {
        access: &sshd.access,
        user: None,
        path,
    });
    let argv = scp_through_masters(ends, Copying::default(), false).unwrap();
    Program::new(&argv[0]).args(&argv[1..]).run(&target.cancel).await.unwrap();
    assert_eq!(std::fs::read_to_string(to).unwrap(), "honey");
}

#[tokio::test]
async fn visits_and_their_machine_share_one_connection() {
    let (sshd, _) = Sshd::connected().await;
    let Sshd { access, cancel, .. } = &sshd;
    let pin = std::fs::read_to_string(&access.known_hosts).unwrap();
    let first = name_connection(&Guest::visit(access, &pin, cancel).await.unwrap(), &sshd).await;
    Guest::visit(access, &pin, cancel).await.unwrap();
    Guest::take_over_visit(&Access { port: 1, ..access.clone() }, cancel).await.unwrap();
    assert!(!Guest::is_connected(access, SOON).await, "another host has got the visit");
    Guest::take_over_visit(access, cancel).await.unwrap();
    assert_eq!(name_connection(&Guest::connect(access, cancel).await.unwrap(), &sshd).await, first);
}

#[tokio::test]
async fn an_open_visit_does_not_vouch_for_another_pin() {
    let (sshd, _) = Sshd::connected().await;
    let Sshd { access, cancel, .. } = &sshd;
    let pin = std::fs::read_to_string(&access.known_hosts).unwrap();
    let other = known_hosts_line(access.host, access.port, &KeyPair::generate("").unwrap().public);
    let revoked = KnownHosts::parse(format!("@revoked {pin}")).mark_revoked(&pin);
    for (lines, cause) in [(other, "host key differs"), (revoked, "host key is revoked")] {
        Guest::visit(access, &pin, cancel).await.unwrap();
        let error = Guest::visit(access, &lines, cancel).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
