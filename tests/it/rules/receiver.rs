//! A web service that records its requests.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::json;

pub struct Receiver {
    pub url: String,
    status: AtomicU16,
    /// Each request with the status of its answer in front.
    requests: Mutex<Vec<String>>,
}

impl Receiver {
    pub fn start() -> Arc<Receiver> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let receiver = Arc::new(Receiver { url, status: 200.into(), requests: Mutex::default() });
        let shared = receiver.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let shared = shared.clone();
                thread::spawn(move || shared.serve(BufReader::new(stream)));
            }
        });
        receiver
    }

    /// A request with the word `welcome` always gets 200.
    pub fn answer_with(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    /// The bodies of the requests that it has answered with 200.
    pub fn accepted(&self) -> Vec<String> {
        let all = self.requests.lock().unwrap();
        all.iter()
            .filter_map(|request| Some(request.strip_prefix("200 ")?.split_once("\r\n\r\n")?.1.to_owned()))
            .collect()
    }

    /// Waits for a request that has all these texts.
    #[track_caller]
    pub fn gets(&self, parts: &[&str]) {
        super::becomes(json!(parts), || {
            let all = self.requests.lock().unwrap();
            let is_there = all.iter().any(|request| parts.iter().all(|part| request.contains(part)));
            if is_there { json!(parts) } else { json!(*all) }
        });
    }

    fn serve(&self, mut stream: BufReader<TcpStream>) -> io::Result<()> {
        loop {
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                if stream.read_line(&mut request)? == 0 {
                    return Ok(());
                }
            }
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut request)?;
            let status = if request.contains("welcome") { 200 } else { self.status.load(Ordering::SeqCst) };
            self.requests.lock().unwrap().push(format!("{status} {request}"));
            // With this answer it passes for a ClickHouse server.
            let body = if request.ends_with("SELECT 1") { "1" } else { "" };
            let pause = if request.contains("ask for a pause") { "retry-after: 3000\r\n" } else { "" };
            write!(stream.get_mut(), "HTTP/1.1 {status} X\r\n{pause}content-length: {}\r\n\r\n{body}", body.len())?;
        }
    }
}
