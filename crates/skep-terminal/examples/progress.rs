//! Shows the progress of four simulated machines:
//! `cargo run -p skep-terminal --example progress -- [auto|plain|json|none] [machines]`.

use std::{
    io::{IsTerminal, stderr},
    time::{Duration, Instant},
};

use skep_model::Events;
use skep_terminal::progress::{Display, Look, Progress, show, terminal_size};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let progress: Progress = arguments.next().unwrap_or_else(|| "auto".into()).parse()?;
    let machines: u64 = arguments.next().map_or(Ok(4), |count| count.parse())?;
    let terminal = stderr().is_terminal();
    let look = Look { colors: terminal, size: || terminal_size(stderr()) };
    let shown = show(Display::new(progress.mode(terminal), look, stderr(), Instant::now()))?;
    let events = shown.events();
    let build = events.step("", "building the guest OS");
    for package in 1..=20 {
        build.progress_of("unpacking docker.io", package, 20);
        simulate_work(40);
    }
    build.done();
    let create = events.step("", "creating the cluster skep");
    std::thread::scope(|scope| {
        for machine in 1..=machines {
            let events = events.clone();
            scope.spawn(move || simulate_machine(&events, machine));
        }
    });
    create.done();
    shown.finish();
    Ok(())
}

fn simulate_machine(events: &Events, machine: u64) {
    let name = if machine == 1 { "manager1".into() } else { format!("worker{}", machine - 1) };
    let start = events.step(&name, "starting");
    simulate_work(200 + 50 * machine);
    start.done();
    let wait = events.step(&name, "waiting for the engine");
    for reason in ["connection refused", "no SSH banner yet", "the engine does not answer yet"] {
        wait.progress(reason);
        simulate_work(300 + 40 * machine);
    }
    if machine == 2 {
        events.warn(&name, "its clock is 3 s ahead of the host's");
    }
    if machine == 4 {
        wait.failed("the engine did not answer within 20 s");
    } else {
        wait.done();
        let join = events.step(&name, "joining the swarm");
        simulate_work(500);
        join.done();
    }
}

fn simulate_work(millis: u64) {
    std::thread::park_timeout(Duration::from_millis(millis));
}
