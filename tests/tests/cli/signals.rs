//! Signals end a command in order. The simulation tests what follows at each step.

use std::{io::Read as _, os::unix::net::UnixListener, thread};

use rustix::process::{Pid, Signal, kill_process};
use skep_process::platform::IS_LINUX;
use skep_tests::{Lab, Run, run};

#[test]
fn each_signal_cancels_a_request_that_waits() {
    // Under `nohup`, skep ignores a hangup. Only on Linux does it know that before its first request.
    let hangs_up =
        IS_LINUX && Run::program("sh").args(["-c", "kill -HUP $$"]).ends().code.is_none();
    for signal in [Signal::INT, Signal::TERM].into_iter().chain(hangs_up.then_some(Signal::HUP)) {
        let lab = Lab::without_machines();
        let socket = lab.runtime().join("silent.sock");
        let engine = UnixListener::bind(&socket).unwrap();
        let file = lab.files().join("pid");
        let script = r#"echo $$ >"$1"; exec "$0" node ls --engine "unix://$2""#;
        let skep = Run::program("sh").args(["-c", script]).args([&run::skep(), &file, &socket]);
        let sender = thread::spawn(move || {
            let (mut connection, _) = engine.accept().unwrap();
            connection.read_exact(&mut [0]).unwrap();
            let pid = fs_err::read_to_string(file).unwrap().trim().parse().unwrap();
            kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
            connection
        });
        let skep = lab.select_in(skep);
        skep.exits(130).prints_nothing();
        sender.join().unwrap();
    }
}
