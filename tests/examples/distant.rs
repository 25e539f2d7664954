//! A `ProxyCommand` that puts a host far away: `distant HOST PORT MILLISECONDS [MEGABITS]`.
//!
//! `MILLISECONDS` is the round trip, and `MEGABITS` the rate per second from this computer to the host.

use std::{
    error::Error,
    fs::File,
    io::{self, Read, Write},
    net::TcpStream,
    os::fd::AsFd as _,
    sync::mpsc::channel,
    thread,
    time::{Duration, Instant},
};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [host, port, milliseconds, rest @ ..] = &arguments[..] else {
        return Err("usage: distant HOST PORT MILLISECONDS [MEGABITS]".into());
    };
    let round_trip = Duration::from_millis(milliseconds.parse()?);
    let megabits = rest.first().map_or(Ok(f64::INFINITY), |text| text.parse())?;
    // The handshake of TCP takes a round trip.
    wait_until(Instant::now() + round_trip);
    let sending = TcpStream::connect((host.as_str(), port.parse()?))?;
    sending.set_nodelay(true)?;
    let receiving = sending.try_clone()?;
    // The standard streams of Rust have buffers, which would hold data back.
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let (end, ended) = channel();
    let other_end = end.clone();
    thread::spawn(move || end.send(relay(input, sending, round_trip / 2, megabits)));
    thread::spawn(move || other_end.send(relay(receiving, output, round_trip / 2, f64::INFINITY)));
    Ok(ended.recv()??)
}

/// Passes on each piece after `delay`, and reads no faster than `megabits` allow.
fn relay(
    mut from: impl Read + Send + 'static,
    mut to: impl Write,
    delay: Duration,
    megabits: f64,
) -> io::Result<()> {
    let (pieces, arrivals) = channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let left = Instant::now() + Duration::from_secs_f64(length as f64 * 8e-6 / megabits);
            if pieces.send((left + delay, buffer[..length].to_vec())).is_err() {
                return;
            }
            wait_until(left);
        }
    });
    arrivals.into_iter().try_for_each(|(arrival, piece)| {
        wait_until(arrival);
        to.write_all(&piece)
    })
}

#[expect(clippy::disallowed_methods, reason = "the delay is the purpose")]
fn wait_until(time: Instant) {
    thread::sleep(time.saturating_duration_since(Instant::now()));
}
