//! A web service that keeps the requests it gets, and answers as a test wants it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// Reaction to a request.
pub enum Reaction {
    /// Status line without the version, and body.
    Answer(&'static str, String),
    /// The answer `200 OK` comes after this time.
    Late(Duration),
    /// The request gets no answer.
    Hang,
    /// The connection is closed.
    Cut,
}

#[derive(Default)]
pub struct Service {
    pub port: u16,
    /// Requests as they came.
    pub requests: Mutex<Vec<String>>,
    /// All connections, and those that are still open.
    pub connections: AtomicUsize,
    pub open: AtomicUsize,
}

impl Service {
    /// Starts a service on a free port. `react` gets the path and the number of the request.
    pub async fn start(react: impl Fn(&str, usize) -> Reaction + Send + Sync + 'static) -> Arc<Service> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let service = Arc::new(Service { port: listener.local_addr().unwrap().port(), ..Service::default() });
        let (running, react) = (service.clone(), Arc::new(react));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                running.connections.fetch_add(1, Ordering::Relaxed);
                running.open.fetch_add(1, Ordering::Relaxed);
                let (service, react) = (running.clone(), react.clone());
                tokio::spawn(async move {
                    service.serve(stream, &*react).await;
                    service.open.fetch_sub(1, Ordering::Relaxed);
                });
            }
        });
        service
    }

    async fn serve(&self, stream: TcpStream, react: &(dyn Fn(&str, usize) -> Reaction + Send + Sync)) {
        let mut stream = BufReader::new(stream);
        while let Some(request) = read(&mut stream).await {
            let path = request.split(' ').nth(1).unwrap().to_owned();
            let number = {
                let mut requests = self.requests.lock();
                requests.push(request);
                requests.len()
            };
            let (status, body) = match react(&path, number) {
                Reaction::Answer(status, body) => (status, body),
                Reaction::Late(time) => {
                    tokio::time::sleep(time).await;
                    ("200 OK", String::new())
                }
                // This is the end of the connection.
                Reaction::Hang => return assert!(read(&mut stream).await.is_none()),
                Reaction::Cut => return,
            };
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            if stream.write_all(answer.as_bytes()).await.is_err() {
                return;
            }
        }
    }
}

/// Reads a request, or `None` at the end of the connection.
async fn read(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let (mut head, mut length) = (String::new(), 0);
    while !head.ends_with("\r\n\r\n") {
        let start = head.len();
        if stream.read_line(&mut head).await.ok()? == 0 {
            return None;
        }
        if let Some(value) = head[start..].strip_prefix("content-length: ") {
            length = value.trim().parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.ok()?;
    Some(head + &String::from_utf8(body).unwrap())
}
