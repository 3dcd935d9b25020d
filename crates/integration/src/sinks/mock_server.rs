//! A local HTTP server with prepared responses, and the helper functions that the tests of HTTP-based sinks share.

use std::sync::Arc;

use mqtt::Epoch;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::component::{Encoder, ResultOrigin};
use crate::delivery::Record;
use crate::form::{Field, Params};
use crate::record_id::RecordId;

pub(super) struct MockServer {
    pub port: u16,
    /// The status and the body of every response. A request that ends with `hangs` gets no response.
    pub answer: Mutex<(u16, String)>,
    /// The received requests, including their bodies.
    pub requests: Mutex<Vec<String>>,
}

impl MockServer {
    pub async fn start(status: u16) -> Arc<MockServer> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = Arc::new(MockServer { port, answer: (status, String::new()).into(), requests: Mutex::default() });
        let accepting = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(accepting.clone().serve(BufReader::new(stream)));
            }
        });
        server
    }

    async fn serve(self: Arc<Self>, mut stream: BufReader<TcpStream>) -> Option<()> {
        loop {
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                stream.read_line(&mut request).await.ok().filter(|length| *length > 0)?;
            }
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            (&mut stream).take(length.unwrap_or(0)).read_to_string(&mut request).await.ok()?;
            if request.trim_end().ends_with("hangs") {
                std::future::pending::<()>().await;
            }
            self.requests.lock().push(request);
            let (status, body) = self.answer.lock().clone();
            let answer = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.ok()?;
        }
    }
}

/// Builds parameters from the `usual` values, overridden by `changes`, and fills in the defaults.
pub(super) fn params(fields: &[Field], usual: serde_json::Value, changes: serde_json::Value) -> Params {
    let pairs = [usual, changes].into_iter().flat_map(|it| serde_json::from_value::<Params>(it).unwrap().0);
    Params(pairs.collect()).complete(fields).unwrap()
}

/// The record for a result whose `topic` and `payload` are this text.
pub(super) fn record(encoder: &impl Encoder, text: &str) -> Result<Record, String> {
    let result = rules::Value::object([("topic", text.into()), ("payload", text.into()), ("timestamp", 7_i64.into())]);
    let (origin, mut data) =
        (ResultOrigin { record_id: RecordId::next(Epoch(0)), ..ResultOrigin::default() }, Vec::new());
    encoder.encode(&result, &origin, &mut data).map(|()| Record::new(0, Epoch(0), &data))
}
