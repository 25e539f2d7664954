//! The listening sockets of a container, from `/proc/net/tcp` and `tcp6`.

use std::{
    io::{BufRead, BufReader},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use super::{Finding, FindingKind};

/// The engine's name server, which listens in each container.
const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// `TCP_LISTEN` in the kernel's tables.
const LISTENING: &str = "0A";

pub(super) fn read_listeners() -> impl Iterator<Item = SocketAddr> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(skep_read::open);
    tables.flat_map(|table| parse_table(BufReader::new(table)))
}

/// The listening sockets follow the heading, and precede all connections.
fn parse_table(table: impl BufRead) -> impl Iterator<Item = SocketAddr> {
    table.lines().skip(1).map_while(|line| {
        let line = line.ok()?;
        let [_, socket, _, LISTENING, ..] = Vec::from_iter(line.split_whitespace())[..] else {
            return None;
        };
        parse_socket(socket)
    })
}

/// The address is in words of 32 bits, which are little-endian on both supported processors.
fn parse_socket(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let number = u128::from_str_radix(address, 16).ok()?;
    let mut bytes = number.to_be_bytes();
    bytes.chunks_mut(4).for_each(<[u8]>::reverse);
    let address = match address.len() {
        8 => IpAddr::from(*bytes.last_chunk::<4>()?),
        _ => Ipv6Addr::from(bytes).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

/// A task has an address in each of its networks, and only a socket for all of them is sure to get the proxy's requests.
pub(super) fn judge_listeners(
    listeners: impl Iterator<Item = SocketAddr>,
    port: u16,
) -> Result<(), Finding> {
    let mut bound = None;
    let mut others = Vec::new();
    for socket in listeners.filter(|socket| socket.ip() != NAME_SERVER) {
        match (socket.ip().is_unspecified(), socket.port() == port) {
            (true, true) => return Ok(()),
            (false, true) => bound = bound.or(Some(socket)),
            (true, false) if others.contains(&socket.port().to_string()) => {}
            (true, false) => others.push(socket.port().to_string()),
            (false, false) => others.push(socket.to_string()),
        }
    }
    Err(match (bound, others.join(", ")) {
        (Some(socket), _) => FindingKind::Unreachable
            .with(format!("it listens on {socket} instead of 0.0.0.0:{port}")),
        (None, others) if others.is_empty() => {
            FindingKind::Starting.with(format!("it does not listen on port {port}"))
        }
        (None, others) => {
            FindingKind::Suspect.with(format!("it listens on {others} instead of port {port}"))
        }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_socket_for_all_addresses_passes() {
        let any = "00000000000000000000000000000000";
        for (sockets, expected) in [
            ("0100007F:0050 00000000:0050".to_owned(), ""),
            (format!("{any}:0050"), ""),
            ("0B00007F:9C41".into(), "it does not listen on port 80"),
            (
                "0000000000000000FFFF00000100007F:0050".into(),
                "it listens on 127.0.0.1:80 instead of 0.0.0.0:80",
            ),
            (
                "00000000000000000000000001000000:0050".into(),
                "it listens on [::1]:80 instead of 0.0.0.0:80",
            ),
            (
                format!("00000000:1F40 {any}:1F40 0100007F:0016"),
                "it listens on 8000, 127.0.0.1:22 instead of port 80",
            ),
        ] {
            let lines =
                String::from_iter(sockets.split(' ').map(|one| format!("0: {one} 0:0 0A 0\n")));
            let table =
                format!("sl local_address rem_address st\n{lines}1: 00000000:0050 0:0 01 0\n");
            let finding = judge_listeners(parse_table(table.as_bytes()), 80).err();
            assert_eq!(finding.map(|one| one.text).unwrap_or_default(), expected);
        }
    }

    proptest! {
        #[test]
        fn any_address_is_read_as_the_kernel_writes_it(address: Ipv4Addr, port: u16, noise in r"\PC{0,40}") {
            let text = format!("{:08X}:{port:04X}", u32::from_le_bytes(address.octets()));
            prop_assert_eq!(parse_socket(&text), Some((address, port).into()));
            prop_assert!(parse_socket(&noise).is_none() || noise.contains(':'));
        }
    }
}
