//! Opens a connection to Redis, logs in, and reads replies.

use config::{RedisServers, Secret, ServerAddress};
use net::dial::AsyncStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::errors::safe_error_text;
use super::wire::{Replies, Request, Token};
use crate::server::Server;

const READ_BYTES: usize = 4 << 10;
const REPLY_BYTES_MAX: usize = 64 << 20;
pub(super) const CLOSED: &str = "the server has closed the connection";

pub(super) type Stream = Box<dyn AsyncStream>;

/// The account of the node, and its database.
#[derive(Clone, Default)]
pub struct Login {
    pub username: Option<String>,
    pub password: Option<Secret>,
    pub database: u64,
}

impl Login {
    /// Adapts the login to a kind of installation. Redis Cluster has only database 0.
    pub(super) fn for_servers(self, kind: &RedisServers) -> Login {
        Login { database: if *kind == RedisServers::Cluster { 0 } else { self.database }, ..self }
    }

    /// Connects to `address` with the TLS settings of `template`, and logs in.
    pub(super) async fn connect(&self, template: &Server, address: &ServerAddress) -> Result<Stream, String> {
        let server = Server { address: address.clone(), ..template.clone() };
        let mut stream = server.upgrade_to_tls(server.connect().await?).await?;
        match self.send(&mut stream, self.username.as_deref()).await {
            // Redis has no user names before version 6.
            Err(why) if why.contains("wrong number of arguments for 'auth'") => self.send(&mut stream, None).await?,
            result => result?,
        }
        Ok(stream)
    }

    async fn send(&self, stream: &mut Stream, username: Option<&str>) -> Result<(), String> {
        let mut request = match (username, self.password.as_ref().map(Secret::reveal)) {
            (Some(username), password) => Request::from_command(&["AUTH", username, password.unwrap_or_default()]),
            (None, Some(password)) => Request::from_command(&["AUTH", password]),
            (None, None) => Request::default(),
        };
        if self.database != 0 {
            request.add(&["SELECT", &self.database.to_string()]);
        }
        let replies = exchange(stream, &request, &mut Vec::new()).await?;
        Replies(&replies).first_error().map_or(Ok(()), |error| Err(safe_error_text(error)))
    }
}

/// Sends a request, and returns one reply for each of its commands. Further bytes from the server stay in `received`.
pub(super) async fn exchange(
    stream: &mut Stream,
    request: &Request,
    received: &mut Vec<u8>,
) -> Result<Vec<u8>, String> {
    send_bytes(stream, &request.bytes).await?;
    read_replies(stream, request.commands, received).await
}

pub(super) async fn send_bytes(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), String> {
    stream.write_all(bytes).await.map_err(|why| why.to_string())?;
    stream.flush().await.map_err(|why| why.to_string())
}

/// Reads until `received` begins with `count` replies, and takes those replies out of it.
pub(super) async fn read_replies(
    stream: &mut (impl AsyncRead + Unpin),
    count: usize,
    received: &mut Vec<u8>,
) -> Result<Vec<u8>, String> {
    let (mut passed, mut seen, mut missing, mut has_line) = (0, 0, count, false);
    loop {
        // Wait for a line end, as each RESP token begins with a line. This avoids scanning a long line again after each
        // read.
        if has_line || received[seen..].contains(&b'\n') {
            let mut replies = Replies(&received[passed..]);
            missing = replies.skip_replies(missing).ok_or("the server does not speak the protocol of Redis")?;
            (passed, has_line) = (received.len() - replies.0.len(), replies.0.contains(&b'\n'));
        }
        if missing == 0 {
            let rest = received.split_off(passed);
            return Ok(std::mem::replace(received, rest));
        }
        if received.len() > REPLY_BYTES_MAX {
            return Err(format!("the replies have more than {REPLY_BYTES_MAX} bytes"));
        }
        received.reserve(READ_BYTES);
        seen = received.len();
        let read = stream.read_buf(received).await;
        if !matches!(read, Ok(1..)) {
            return Err(match (Replies(received).last(), read) {
                (Some(Token::Error(farewell)), _) => safe_error_text(farewell),
                (_, Err(why)) => why.to_string(),
                _ => CLOSED.into(),
            });
        }
    }
}
