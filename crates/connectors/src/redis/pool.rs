//! Connections that carry one request at a time. A request is never repeated here, as its commands may have been executed.

use std::collections::HashMap;

use config::ServerAddress;
use futures_util::FutureExt;
use net::dial::AsyncStream;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::errors::safe_error_text;
use super::wire::{Replies, Request, Token};
use crate::server::Server;

const READ_BYTES: usize = 4 << 10;
const REPLY_BYTES_MAX: usize = 64 << 20;

type Stream = Box<dyn AsyncStream>;

pub(super) struct Pool {
    /// The TLS and the time limits for all addresses.
    template: Server,
    /// The commands that are sent first on each new connection, such as authentication.
    login: Request,
    idle: Mutex<HashMap<ServerAddress, Vec<Stream>>>,
}

impl Pool {
    pub fn new(template: Server, login: Request) -> Pool {
        Pool { template, login, idle: Mutex::default() }
    }

    /// Sends a request and returns one reply for each command. The connection is closed unless all replies arrive.
    pub async fn send_request(&self, address: &ServerAddress, request: &Request) -> Result<Vec<u8>, String> {
        let asking = async {
            let mut stream = match self.take_idle(address) {
                Some(idle) => idle,
                // The box keeps the large state of a TLS handshake out of the future of each batch.
                None => Box::pin(self.open(address)).await?,
            };
            let ReceivedReplies { replies, has_surplus } = exchange(&mut stream, request).await?;
            if !has_surplus {
                self.idle.lock().entry(address.clone()).or_default().push(stream);
            }
            Ok(replies)
        };
        self.template.limits.with_answer_timeout(asking).await.flatten().inspect_err(|_| self.forget(address))
    }

    /// Closes the idle connections to a server, whose name may have another address by now.
    pub fn forget(&self, address: &ServerAddress) {
        self.idle.lock().remove(address);
    }

    /// Frees the connections that their servers have closed.
    pub fn remove_closed(&self) {
        self.idle.lock().retain(|_, streams| {
            streams.retain_mut(is_open);
            !streams.is_empty()
        });
    }

    fn take_idle(&self, address: &ServerAddress) -> Option<Stream> {
        let mut idle = self.idle.lock();
        let streams = idle.get_mut(address)?;
        std::iter::from_fn(|| streams.pop()).find_map(|mut stream| is_open(&mut stream).then_some(stream))
    }

    async fn open(&self, address: &ServerAddress) -> Result<Stream, String> {
        let server = Server { address: address.clone(), ..self.template.clone() };
        let mut stream = server.upgrade_to_tls(server.connect().await?).await?;
        for token in Replies(&exchange(&mut stream, &self.login).await?.replies) {
            if let Token::Error(error) = token {
                return Err(safe_error_text(error));
            }
        }
        Ok(stream)
    }
}

fn is_open(stream: &mut Stream) -> bool {
    stream.read_u8().now_or_never().is_none()
}

pub(super) struct ReceivedReplies {
    /// The bytes of exactly one reply for each command.
    pub replies: Vec<u8>,
    /// True if the server has sent extra bytes. Their remainder would be mistaken for the replies to the next request.
    has_surplus: bool,
}

pub(super) async fn exchange(stream: &mut Stream, request: &Request) -> Result<ReceivedReplies, String> {
    stream.write_all(&request.bytes).await.map_err(|why| why.to_string())?;
    stream.flush().await.map_err(|why| why.to_string())?;
    let (mut bytes, mut passed, mut missing) = (Vec::new(), 0, request.commands);
    let mut has_line = false;
    while missing > 0 {
        if bytes.len() > REPLY_BYTES_MAX {
            return Err(format!("the replies have more than {REPLY_BYTES_MAX} bytes"));
        }
        bytes.reserve(READ_BYTES);
        let (seen, read) = (bytes.len(), stream.read_buf(&mut bytes).await);
        if !matches!(read, Ok(1..)) {
            return Err(match (Replies(&bytes).last(), read) {
                (Some(Token::Error(farewell)), _) => safe_error_text(farewell),
                (_, Err(why)) => why.to_string(),
                _ => "the server has closed the connection".into(),
            });
        }
        // Each token begins with a line. This check avoids scanning a long line again after each read.
        if !has_line && !bytes[seen..].contains(&b'\n') {
            continue;
        }
        let mut replies = Replies(&bytes[passed..]);
        missing = replies.skip_replies(missing).ok_or("the server does not speak the protocol of Redis")?;
        (passed, has_line) = (bytes.len() - replies.0.len(), replies.0.contains(&b'\n'));
    }
    let has_surplus = passed < bytes.len();
    bytes.truncate(passed);
    Ok(ReceivedReplies { replies: bytes, has_surplus })
}
