//! A small epmd server for hosts without one. A name stays registered as long as its connection is open.
//!
//! Only nodes of the same host may register, and no request can stop the server. The server ends with its node; then another
//! node of the host starts a new server.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{ALIVE2, ALIVE2_ANSWER, ALIVE2_LONG_ANSWER, NAMES, PORT_PLEASE2, PORT2};
use crate::datagram::split_length_prefixed;

/// Maximum number of simultaneous connections.
const CONNECTIONS_MAX: usize = 512;
/// Maximum size of a request, in bytes. A node name has at most 255 bytes.
const REQUEST_BYTES_MAX: usize = 1024;
/// Time limit for receiving a request.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);

/// A registered node: the fields of its ALIVE2_REQ.
struct RegisteredNode {
    port: u16,
    /// Node type, protocol, highest and lowest version.
    kind: [u8; 6],
    extra: Vec<u8>,
    /// The serial number of this registration.
    serial: u64,
}

#[derive(Default)]
struct Registry {
    entries: BTreeMap<Vec<u8>, RegisteredNode>,
    /// Number of the last registration.
    serial: u64,
}

/// Starts the server on all addresses of this host. It runs as a local task of this thread.
///
/// # Errors
/// The port cannot be opened.
pub async fn start(port: u16, ipv6: bool) -> io::Result<()> {
    let any: SocketAddr =
        if ipv6 { (Ipv6Addr::UNSPECIFIED, port).into() } else { (Ipv4Addr::UNSPECIFIED, port).into() };
    let listener = TcpListener::bind(any).await?;
    platform::task::spawn_local(async move {
        let registry = Rc::new(RefCell::new(Registry::default()));
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let Ok(permit) = permits.clone().acquire_owned().await else { return };
            let Ok((stream, from)) = listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(200)).await;
                continue;
            };
            let registry = registry.clone();
            platform::task::spawn_local(async move {
                let _permit = permit;
                // Ignore errors: they concern only this connection.
                let _ = serve(stream, from, port, &registry).await;
            });
        }
    });
    Ok(())
}

async fn serve(mut stream: TcpStream, from: SocketAddr, port: u16, registry: &RefCell<Registry>) -> io::Result<()> {
    let malformed = || io::Error::from(io::ErrorKind::InvalidData);
    let request = timeout(REQUEST_LIMIT, async {
        let length = usize::from(stream.read_u16().await?);
        if length == 0 || length > REQUEST_BYTES_MAX {
            return Err(malformed());
        }
        let mut request = vec![0; length];
        stream.read_exact(&mut request).await?;
        Ok(request)
    });
    let request = request.await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    match request[0] {
        PORT_PLEASE2 => {
            let answer = encode_port_response(&registry.borrow(), &request[1..]);
            stream.write_all(&answer).await
        }
        NAMES => {
            let mut answer = u32::from(port).to_be_bytes().to_vec();
            for (name, entry) in &registry.borrow().entries {
                let name = String::from_utf8_lossy(name);
                answer.extend_from_slice(format!("name {name} at port {}\n", entry.port).as_bytes());
            }
            stream.write_all(&answer).await
        }
        ALIVE2 if from.ip().to_canonical().is_loopback() => {
            let (name, entry) = parse_alive_request(&request[1..]).ok_or_else(malformed)?;
            let long = u16::from_be_bytes([entry.kind[2], entry.kind[3]]) >= 6;
            let serial = register_name(&mut registry.borrow_mut(), name.clone(), entry);
            let result = u8::from(serial.is_none());
            let creation = serial.unwrap_or_default() as u32;
            let answer = if long {
                [&[ALIVE2_LONG_ANSWER, result][..], &creation.to_be_bytes()].concat()
            } else {
                [&[ALIVE2_ANSWER, result][..], &(creation as u16).to_be_bytes()].concat()
            };
            let written = stream.write_all(&answer).await;
            let Some(serial) = serial else { return written };
            if written.is_ok() {
                // The name stays registered until the connection ends.
                let mut byte = [0];
                while matches!(stream.read(&mut byte).await, Ok(count) if count > 0) {}
            }
            let mut registry = registry.borrow_mut();
            if registry.entries.get(&name).is_some_and(|entry| entry.serial == serial) {
                registry.entries.remove(&name);
            }
            written
        }
        _ => Err(malformed()),
    }
}

/// Registers a name. Returns the serial number of the registration, or `None` if the name is taken.
fn register_name(registry: &mut Registry, name: Vec<u8>, mut entry: RegisteredNode) -> Option<u64> {
    if registry.entries.contains_key(&name) {
        return None;
    }
    registry.serial += 1;
    entry.serial = registry.serial;
    registry.entries.insert(name, entry);
    Some(registry.serial)
}

fn encode_port_response(registry: &Registry, name: &[u8]) -> Vec<u8> {
    let Some(entry) = registry.entries.get(name) else { return vec![PORT2, 1] };
    let length = |bytes: &[u8]| (bytes.len() as u16).to_be_bytes();
    [&[PORT2, 0][..], &entry.port.to_be_bytes(), &entry.kind, &length(name), name, &length(&entry.extra), &entry.extra]
        .concat()
}

/// Parses an ALIVE2_REQ without its first byte.
fn parse_alive_request(bytes: &[u8]) -> Option<(Vec<u8>, RegisteredNode)> {
    let (port, bytes) = bytes.split_first_chunk::<2>()?;
    let (kind, bytes) = bytes.split_first_chunk::<6>()?;
    let (name, bytes) = split_length_prefixed(bytes)?;
    let (extra, _) = split_length_prefixed(bytes)?;
    let is_name = (1..=255).contains(&name.len()) && name.iter().all(|b| b.is_ascii_graphic());
    let entry = RegisteredNode { port: u16::from_be_bytes(*port), kind: *kind, extra: extra.to_vec(), serial: 0 };
    is_name.then(|| (name.to_vec(), entry))
}

#[cfg(test)]
#[path = "../../../auth/tests/back_ends/process/ports.rs"]
mod ports;

#[cfg(test)]
mod tests {
    use super::super::{RegisterError, Registration, lookup};
    use super::ports::free_port;
    use super::*;

    async fn wait_until(mut done: impl AsyncFnMut() -> bool) {
        for _ in 0..500 {
            if done().await {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("the condition did not become true in time");
    }

    fn run(test: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        tokio::task::LocalSet::new().block_on(&runtime, test);
    }

    #[test]
    fn a_name_is_registered_once_and_until_its_node_disconnects() {
        run(async {
            let port = free_port();
            let home = Ipv4Addr::LOCALHOST.into();
            let first = Registration::new("a", 6369, port, false).await.expect("registered");
            assert_eq!(lookup(home, port, "a").await.ok(), Some(Some(6369)));
            assert_eq!(lookup(home, port, "b").await.ok(), Some(None));
            assert!(matches!(Registration::new("a", 6370, port, false).await, Err(RegisterError::NameTaken)));
            let _second = Registration::new("b", 6370, port, false).await.expect("registered");
            drop(first);
            wait_until(async || lookup(home, port, "a").await.ok() == Some(None)).await;
            assert_eq!(lookup(home, port, "b").await.ok(), Some(Some(6370)));
        });
    }

    #[test]
    fn truncated_requests_are_closed_without_an_answer() {
        run(async {
            let port = free_port();
            start(port, false).await.expect("listens");
            let registered = [0, 14, ALIVE2, 24, 225, 77, 0, 0, 6, 0, 5, 0, 1, b'x'];
            for length in 0..registered.len() {
                let mut stream = TcpStream::connect(("127.0.0.1", port)).await.expect("connects");
                stream.write_all(&registered[..length]).await.expect("written");
                stream.shutdown().await.expect("ended");
                let mut answer = Vec::new();
                let _ = stream.read_to_end(&mut answer).await;
                assert!(answer.is_empty(), "{length} bytes: {answer:?}");
            }
            let names = [0, 1, NAMES];
            let mut stream = TcpStream::connect(("127.0.0.1", port)).await.expect("connects");
            stream.write_all(&names).await.expect("written");
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).await.expect("read");
            assert_eq!(answer, u32::from(port).to_be_bytes());
        });
    }
}
