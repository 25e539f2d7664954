//! The automatic health check. It runs in a task's container, and uses no file of the image.

mod sockets;

use std::{
    io::{self, BufRead, BufReader, Read as _, Write as _},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    time::Duration,
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
const BODY_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_RESPONSE: u64 = 256 << 10;
const MAX_LINE: u64 = 8 << 10;

/// An address for documentation (RFC 5737), which only the default route leads to.
const OUTSIDE: (Ipv4Addr, u16) = (Ipv4Addr::new(192, 0, 2, 1), 9);

/// The request that the proxy would send to the task.
#[derive(Debug)]
pub struct Check<'a> {
    pub host: &'a str,
    pub port: u16,
    pub path: &'a str,
    /// Whether only a status of 2xx passes, instead of any below 500.
    pub needs_success: bool,
}

/// Why the task does not answer.
#[derive(Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub text: String,
}

/// The exit codes of the check, which `skep_service::readiness` reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FindingKind {
    Starting = 10,
    Suspect = 11,
    Unreachable = 12,
}

impl FindingKind {
    fn with(self, text: String) -> Finding {
        Finding { kind: self, text }
    }
}

impl Check<'_> {
    /// # Errors
    /// Why the task does not answer.
    pub fn run(&self) -> Result<(), Finding> {
        sockets::judge_listeners(sockets::read_listeners(), self.port)?;
        let address = SocketAddr::new(find_own_address(), self.port);
        let stream = TcpStream::connect_timeout(&address, RESPONSE_TIMEOUT).map_err(|_| {
            FindingKind::Suspect.with(format!("it accepts no connection on {address}"))
        })?;
        self.judge_response(self.send_request(&stream).unwrap_or(Response::Missing))
    }

    fn send_request(&self, mut stream: &TcpStream) -> io::Result<Response> {
        let Self { host, path, .. } = self;
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {host}\r\nX-Forwarded-Host: {host}\r\nX-Forwarded-Proto: https\r\n\
             User-Agent: skep-health\r\nAccept: */*\r\nConnection: close\r\n\r\n"
        );
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        let mut reader = BufReader::new(stream.take(MAX_RESPONSE));
        let response = read_response(&mut reader);
        // Servers log an error if a client leaves before the end of the response. A stream may never end.
        let end = std::time::Instant::now() + BODY_TIMEOUT;
        stream.set_read_timeout(Some(BODY_TIMEOUT))?;
        let mut piece = [0; 8192];
        while std::time::Instant::now() < end && reader.read(&mut piece).is_ok_and(|size| size > 0)
        {
        }
        Ok(response)
    }

    fn judge_response(&self, response: Response) -> Result<(), Finding> {
        use FindingKind::{Starting, Suspect};
        let Self { port, path, .. } = self;
        let describe = |status| format!("it answers {status} to GET {path}");
        Err(match response {
            Response::Status(200..300) => return Ok(()),
            Response::Status(300..500) if !self.needs_success => return Ok(()),
            Response::Status(status @ 502..=504) => Starting.with(describe(status)),
            Response::Status(status @ 300..600) => Suspect.with(describe(status)),
            Response::Missing => Starting.with(format!("it sends no response to GET {path}")),
            _ => Suspect.with(format!("it does not speak HTTP on port {port}")),
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Response {
    Status(u16),
    Missing,
    Foreign,
}

/// Reads up to the status line of the final response. Interim responses, such as 103, precede it.
fn read_response(mut reader: impl BufRead) -> Response {
    let mut is_interim = false;
    loop {
        let mut line = Vec::new();
        if !(&mut reader).take(MAX_LINE).read_until(b'\n', &mut line).is_ok_and(|size| size > 0) {
            return Response::Missing;
        }
        let line = String::from_utf8_lossy(&line);
        let status = line.strip_prefix("HTTP/").and_then(|rest| rest.split_whitespace().nth(1));
        match status.and_then(|status| status.parse().ok()) {
            Some(100..200) => is_interim = true,
            Some(status) => return Response::Status(status),
            None if is_interim => {}
            None => return Response::Foreign,
        }
    }
}

/// Returns the task's address in the network of its default gateway. Another one may be in the network `ingress`, where
/// the engine drops each connection that a task opens (moby, `addRedirectRules`). Connecting with UDP sends nothing.
fn find_own_address() -> IpAddr {
    let find = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect(OUTSIDE)?;
        socket.local_addr()
    };
    find().map_or(Ipv4Addr::LOCALHOST.into(), |address| address.ip())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_are_a_response_or_not(bytes in r"(?s)(HTTP/1.1 [0-9]{1,6}|.{0,9}|\r?\n){0,8}".prop_map(String::into_bytes)) {
            if let Response::Status(status) = read_response(&bytes[..]) {
                prop_assert!(bytes.starts_with(b"HTTP/") && !(100..200).contains(&status));
            }
        }
    }
}
