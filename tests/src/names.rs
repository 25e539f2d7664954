//! A DNS server with a few names. Format: RFC 1035.

use std::{
    net::{Ipv4Addr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

/// A DNS server on a port of 127.0.0.1, stopped when dropped.
#[derive(Debug)]
pub struct Names {
    port: u16,
    ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Names {
    /// Responds with `address` for `names`, and with "no such name" for others.
    ///
    /// # Panics
    /// If no port is available.
    pub fn serve(names: &'static [&'static str], address: Ipv4Addr) -> Self {
        let socket = UdpSocket::bind(("127.0.0.1", 0)).expect("there is a port");
        // Wakes up regularly to check for the end.
        socket.set_read_timeout(Some(Duration::from_millis(200))).expect("a limit can be set");
        let port = socket.local_addr().expect("it has an address").port();
        let ended = Arc::new(AtomicBool::new(false));
        let end = ended.clone();
        let thread = std::thread::spawn(move || {
            let mut question = [0; 512];
            while !end.load(Ordering::Relaxed) {
                let Ok((length, from)) = socket.recv_from(&mut question) else { continue };
                if let Some(answer) = build_response(&question[..length], names, address) {
                    // Clients repeat lost requests.
                    let _ = socket.send_to(&answer, from);
                }
            }
        });
        Self { port, ended, thread: Some(thread) }
    }

    /// Its port.
    pub fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for Names {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The response to a request for one name; `None` for invalid requests.
fn build_response(question: &[u8], names: &[&str], address: Ipv4Addr) -> Option<Vec<u8>> {
    const HEADER: usize = 12;
    const A: [u8; 2] = [0, 1];
    let (mut at, mut labels) = (HEADER, Vec::new());
    while let length @ 1.. = *question.get(at)? as usize {
        let label = question.get(at + 1..at + 1 + length)?;
        labels.push(String::from_utf8_lossy(label).to_lowercase());
        at += 1 + length;
    }
    let kind = question.get(at + 1..at + 3)?;
    let asked = question.get(HEADER..at + 5)?;
    let is_known = names.contains(&labels.join(".").as_str());
    let has_answer = is_known && kind == A;
    let mut answer = question.get(..2)?.to_vec();
    // A response, recursion available; 3 means "no such name". One question, and up to one answer.
    answer.extend([
        0x81,
        if is_known { 0x80 } else { 0x83 },
        0,
        1,
        0,
        has_answer.into(),
        0,
        0,
        0,
        0,
    ]);
    answer.extend(asked);
    if has_answer {
        // The name in the question, valid for ten seconds.
        answer.extend([0xc0, HEADER as u8, 0, 1, 0, 1, 0, 0, 0, 10, 0, 4]);
        answer.extend(address.octets());
    }
    Some(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_names_have_an_address_and_others_are_none() {
        let question = |name: &str, kind: u8| {
            let mut question = vec![7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
            for label in name.split('.') {
                question.push(label.len() as u8);
                question.extend(label.as_bytes());
            }
            question.extend([0, 0, kind, 0, 1]);
            build_response(&question, &["bees.example"], Ipv4Addr::new(10, 0, 0, 1)).unwrap()
        };
        let found = question("Bees.example", 1);
        assert_eq!((found[3], &found[found.len() - 4..]), (0x80, &[10, 0, 0, 1][..]));
        assert_eq!((question("bees.example", 28)[3], question("bees.example", 28)[7]), (0x80, 0));
        assert_eq!(question("wasps.example", 1)[3], 0x83);
        assert_eq!(build_response(&[1, 2, 3], &[], Ipv4Addr::LOCALHOST), None);
    }
}
