//! An HTTP server for the files of a directory, on loopback, that can interrupt downloads. It also
//! works as a proxy, because it only looks at the last part of a path.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

/// Time limit for reading a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Faults of a [`FileServer`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Faults {
    /// Close the connection after this many bytes of a body.
    pub cut_after: Option<usize>,
    /// Ignore `Range`, and send files from their beginning.
    pub no_ranges: bool,
}

/// A running server, stopped when dropped.
#[derive(Debug)]
pub struct FileServer {
    address: SocketAddr,
    seen: Arc<Mutex<Vec<String>>>,
    end: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl FileServer {
    /// Serves the files of `directory` on a free port.
    ///
    /// # Panics
    /// If no port is free.
    pub fn start(directory: &Path, faults: Faults) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port is free");
        let address = listener.local_addr().expect("a listener has an address");
        let seen = Arc::new(Mutex::new(Vec::new()));
        let end = Arc::new(AtomicBool::new(false));
        let (requests, ended) = (Arc::clone(&seen), Arc::clone(&end));
        let directory = directory.to_owned();
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if ended.load(Ordering::Relaxed) {
                    return;
                }
                // An error means that the client has closed the connection.
                if let Ok(Some(request)) = handle_request(&stream, &directory, faults) {
                    requests.lock().expect("no thread panics with the lock").push(request);
                }
            }
        });
        Self { address, seen, end, thread: Some(thread) }
    }

    /// Its URL, without a slash at the end.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The requests until now, such as `GET /a 100-`: the first line without the protocol, and the
    /// range.
    ///
    /// # Panics
    /// If the server has panicked.
    pub fn requests(&self) -> Vec<String> {
        self.seen.lock().expect("no thread panics with the lock").clone()
    }
}

impl Drop for FileServer {
    fn drop(&mut self) {
        self.end.store(true, Ordering::Relaxed);
        // Ends the wait for a connection.
        let _ = TcpStream::connect(self.address);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Answers one request, and returns it.
fn handle_request(
    mut stream: &TcpStream,
    directory: &Path,
    faults: Faults,
) -> std::io::Result<Option<String>> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let lines = BufReader::new(stream).lines();
    let head: Vec<_> = lines.map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(first) = head.first() else { return Ok(None) };
    let request = first.rsplit_once(' ').map_or(first.as_str(), |(request, _)| request);
    let range = head.iter().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("range").then(|| value.trim().trim_start_matches("bytes="))
    });
    let name = request.rsplit('/').next().unwrap_or_default();
    let close = "Connection: close\r\n";
    let Ok(content) = fs_err::read(PathBuf::from(directory).join(name)) else {
        write!(stream, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n{close}\r\n")?;
        return Ok(Some(request.to_owned()));
    };
    let from = range.and_then(|range| range.trim_end_matches('-').parse::<usize>().ok());
    let from = from.filter(|_| !faults.no_ranges).unwrap_or_default();
    let all = content.len();
    if from > 0 && from >= all {
        let range = format!("Content-Range: bytes */{all}\r\nContent-Length: 0\r\n");
        write!(stream, "HTTP/1.1 416 Range Not Satisfiable\r\n{range}{close}\r\n")?;
    } else {
        let status = if from > 0 { "206 Partial Content" } else { "200 OK" };
        let range = format!("Content-Range: bytes {from}-{}/{all}\r\n", all - 1);
        let range = if from > 0 { range.as_str() } else { "" };
        let length = all - from;
        write!(stream, "HTTP/1.1 {status}\r\nContent-Length: {length}\r\n{range}{close}\r\n")?;
        let end = faults.cut_after.map_or(all, |most| all.min(from + most));
        stream.write_all(&content[from..end])?;
    }
    Ok(Some(format!("{request} {}", range.unwrap_or_default()).trim_end().to_owned()))
}
