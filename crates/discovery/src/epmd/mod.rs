//! Client for epmd, the port mapper of Erlang on TCP port 4369. In epmd mode a node registers its cluster port there, and asks
//! the epmd of other hosts for the ports of their nodes. If a host has no epmd, [`daemon`] replaces it.
//!
//! The Erlang manual describes the protocol in the chapter "Distribution Protocol".

pub mod daemon;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const ALIVE2: u8 = 120;
const ALIVE2_ANSWER: u8 = 121;
const ALIVE2_LONG_ANSWER: u8 = 118;
const PORT_PLEASE2: u8 = 122;
const PORT2: u8 = 119;
const NAMES: u8 = 110;

/// Node type, protocol and versions of a registration: a normal Erlang node, TCP over IPv4, distribution versions 5 and 6.
const NODE: [u8; 6] = [77, 0, 0, 6, 0, 5];

/// Time limit for an answer of epmd.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// Pause between attempts to register again after epmd has stopped.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Reason why a name was not registered.
#[derive(Debug)]
pub enum RegisterError {
    /// No epmd runs on this host, or it does not answer.
    NoEpmd(io::Error),
    /// Another node of this host uses the name.
    NameTaken,
}

/// Asks the epmd of a host for the port of a node, by its short name. Returns `None` if no such node is registered.
///
/// # Errors
/// No epmd answers within a second, or the answer is malformed.
pub async fn lookup(host: IpAddr, epmd: u16, name: &str) -> io::Result<Option<u16>> {
    let query = async {
        let mut stream = TcpStream::connect((host, epmd)).await?;
        stream.write_all(&encode_request(PORT_PLEASE2, &[name.as_bytes()])?).await?;
        let mut head = [0; 2];
        stream.read_exact(&mut head).await?;
        match head {
            [PORT2, 0] => Ok(Some(stream.read_u16().await?)),
            [PORT2, _] => Ok(None),
            _ => Err(io::Error::from(io::ErrorKind::InvalidData)),
        }
    };
    timeout(ANSWER_LIMIT, query).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// The registration of this node with the epmd of its host. It ends when this value is dropped.
pub struct Registration {
    name: String,
    port: u16,
    epmd: u16,
    ipv6: bool,
    stream: TcpStream,
}

impl Registration {
    /// Registers a name and a port. If no epmd runs, [`daemon`] is started in this process.
    ///
    /// # Errors
    /// See [`RegisterError`].
    pub async fn new(name: &str, port: u16, epmd: u16, ipv6: bool) -> Result<Registration, RegisterError> {
        let stream = register_or_start_epmd(name, port, epmd, ipv6).await?;
        Ok(Registration { name: name.into(), port, epmd, ipv6, stream })
    }

    /// Registers the name again whenever epmd has stopped. Never returns.
    pub async fn keep_registered(mut self) {
        loop {
            // epmd sends nothing after the registration, so a read returns only when epmd stops.
            let mut byte = [0];
            while matches!(self.stream.read(&mut byte).await, Ok(count) if count > 0) {}
            tracing::warn!(port = self.epmd, "epmd has stopped; this node registers again");
            let mut is_logged = false;
            loop {
                match register_or_start_epmd(&self.name, self.port, self.epmd, self.ipv6).await {
                    Ok(stream) => {
                        self.stream = stream;
                        tracing::warn!(name = %self.name, port = self.port, "the name is registered with epmd again");
                        break;
                    }
                    Err(why) => {
                        if !std::mem::replace(&mut is_logged, true) {
                            let reason = match why {
                                RegisterError::NoEpmd(error) => error.to_string(),
                                RegisterError::NameTaken => "another node has taken it".to_owned(),
                            };
                            tracing::error!(name = %self.name, reason, "the name cannot be registered with epmd: peers do not find this node");
                        }
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
        }
    }
}

async fn register_or_start_epmd(name: &str, port: u16, epmd: u16, ipv6: bool) -> Result<TcpStream, RegisterError> {
    match register(name, port, epmd, ipv6).await {
        Err(RegisterError::NoEpmd(why)) if why.kind() == io::ErrorKind::ConnectionRefused => {
            match daemon::start(epmd, ipv6).await {
                Ok(()) => {
                    tracing::info!(port = epmd, "no epmd runs on this host: this node stands in for it")
                }
                // Another node has started an epmd server meanwhile.
                Err(e) if e.kind() == io::ErrorKind::AddrInUse => {}
                Err(e) => return Err(RegisterError::NoEpmd(e)),
            }
            register(name, port, epmd, ipv6).await
        }
        other => other,
    }
}

async fn register(name: &str, port: u16, epmd: u16, ipv6: bool) -> Result<TcpStream, RegisterError> {
    let host: IpAddr = if ipv6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() };
    let query = async {
        let mut stream = TcpStream::connect((host, epmd)).await?;
        let length = u16::try_from(name.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
        let parts = [&port.to_be_bytes()[..], &NODE, &length.to_be_bytes(), name.as_bytes(), &[0, 0]];
        stream.write_all(&encode_request(ALIVE2, &parts)?).await?;
        let mut head = [0; 2];
        stream.read_exact(&mut head).await?;
        let creation_bytes = match head[0] {
            ALIVE2_ANSWER => 2,
            ALIVE2_LONG_ANSWER => 4,
            _ => return Err(io::Error::from(io::ErrorKind::InvalidData)),
        };
        stream.read_exact(&mut [0; 4][..creation_bytes]).await?;
        Ok((head[1] == 0).then_some(stream))
    };
    match timeout(ANSWER_LIMIT, query).await {
        Ok(Ok(Some(stream))) => Ok(stream),
        Ok(Ok(None)) => Err(RegisterError::NameTaken),
        Ok(Err(why)) => Err(RegisterError::NoEpmd(why)),
        Err(_) => Err(RegisterError::NoEpmd(io::ErrorKind::TimedOut.into())),
    }
}

fn encode_request(kind: u8, parts: &[&[u8]]) -> io::Result<Vec<u8>> {
    let body = parts.concat();
    let length = u16::try_from(body.len() + 1).map_err(|_| io::ErrorKind::InvalidInput)?;
    Ok([&length.to_be_bytes()[..], &[kind], &body].concat())
}
