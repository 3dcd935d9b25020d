//! MQTT over QUIC: one connection with one stream of the client, ALPN `mqtt` (decisions/speed.md#quic).
//!
//! QUIC runs on threads of its own. A pipe in memory connects each client's stream to a shard, which serves it like any other client.
//! The limits of the pipe and the flow control of QUIC provide back-pressure in both directions.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use net::pipe::ClientEnd;
use net::tls::listener::ServerTls;
use parking_lot::Mutex;
use platform::Clock;
use quinn::crypto::rustls::QuicServerConfig;
use quinn::{Connecting, Connection, Endpoint, EndpointConfig, RecvStream, SendStream, TransportConfig, VarInt};
use rustls::pki_types::CertificateDer;
use socket2::SockRef;
use tokio::runtime::Runtime;
use tokio::time::{Instant, timeout, timeout_at};

use crate::listener::Listener;
use crate::shard::message::ShardHandle;

/// Maximum bytes of datagrams that are buffered for a connection before its handshake begins.
const INITIAL_BYTES: u64 = 16 << 10;
/// QUIC receive window for a client until the node has sent its first response. `WINDOW_BYTES` applies afterwards.
const WINDOW_BYTES_UNANSWERED: u32 = 4 << 10;
const WINDOW_BYTES: u32 = 256 << 10;
/// Maximum unacknowledged bytes sent to a client. Each chunk of output needs about 64 more bytes of memory.
const SEND_BYTES: u64 = 128 << 10;
/// Maximum bytes that are relayed at once.
const CHUNK_BYTES: usize = 16 << 10;
/// Number of unfinished handshakes at which new clients must validate their address (QUIC Retry).
const RETRY_FROM: usize = 64;
/// Maximum number of unfinished handshakes. Further clients get no answer and try again.
const HANDSHAKES_MAX: usize = 1024;
/// Time after which a silent client is disconnected. A live client answers the QUIC keep-alive packets that are sent every
/// `KEEP_ALIVE`, whatever its MQTT keep-alive is. These packets also keep NAT mappings open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Time that a client has to acknowledge the last bytes before the connection is closed.
const LINGER: Duration = Duration::from_secs(2);
/// Time for closing an endpoint when the node stops.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The thread pool of all QUIC listeners. It starts when the first QUIC listener opens.
#[derive(Default)]
pub struct QuicRuntime(OnceLock<Runtime>);

impl QuicRuntime {
    fn runtime(&self, count: usize) -> Result<&Runtime, String> {
        if let Some(runtime) = self.0.get() {
            return Ok(runtime);
        }
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let built = builder.worker_threads(count).thread_name("quic").enable_all().build();
        let runtime = built.map_err(|why| format!("the threads of QUIC cannot start: {why}"))?;
        Ok(self.0.get_or_init(|| runtime))
    }
}

impl Drop for QuicRuntime {
    fn drop(&mut self) {
        // Shut down in the background: a plain drop would block, possibly on the control thread.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// A UDP port for QUIC. It stays bound after its listener stops or moves, because connected clients still use it.
pub struct QuicPort {
    pub address: SocketAddr,
    /// The socket, with the sizes that the system has chosen for its receive and send buffers.
    socket: OnceLock<(UdpSocket, [usize; 2])>,
    endpoint: Mutex<Option<Endpoint>>,
    /// The listener whose rules apply to new clients. While this is `None`, new clients are refused.
    listener: Arc<Mutex<Option<Arc<Listener>>>>,
}

impl QuicPort {
    /// Returns a port that is not bound yet.
    pub fn new(address: SocketAddr) -> QuicPort {
        QuicPort { address, socket: OnceLock::new(), endpoint: Mutex::default(), listener: Arc::default() }
    }

    pub fn is_bound(&self) -> bool {
        self.socket.get().is_some()
    }

    /// Binds the port unless it is bound. Fails with `AddrInUse` if another process has it.
    pub fn bind(&self) -> io::Result<()> {
        if !self.is_bound() {
            let socket = net::listen::bind_udp(self.address)?;
            let options = SockRef::from(&socket);
            // Linux doubles the sizes that it is given.
            let sizes = [options.recv_buffer_size()? / 2, options.send_buffer_size()? / 2];
            self.socket.get_or_init(|| (socket, sizes));
        }
        Ok(())
    }

    /// Accepts clients by the rules of this listener from now on.
    pub fn open(&self, threads: &QuicRuntime, listener: &Arc<Listener>, shards: &[ShardHandle]) -> Result<(), String> {
        let (socket, [recv_bytes, send_bytes]) = self.socket.get().ok_or("the port is not bound")?;
        let config = quic_server_config(listener, None)?;
        // Ignore errors: clients can be served without these socket options.
        let _ = SockRef::from(socket).set_recv_buffer_size(listener.recv_buffer_bytes.unwrap_or(*recv_bytes));
        let _ = SockRef::from(socket).set_send_buffer_size(listener.send_buffer_bytes.unwrap_or(*send_bytes));
        *self.listener.lock() = Some(listener.clone());
        let mut endpoint = self.endpoint.lock();
        if endpoint.is_some() {
            return Ok(());
        }
        let runtime = threads.runtime(shards.len())?;
        let _context = runtime.enter();
        let transport = Arc::new(quinn::TokioRuntime);
        let made = socket
            .try_clone()
            .and_then(|socket| Endpoint::new(EndpointConfig::default(), Some(config.clone()), socket, transport))
            .map_err(|why| why.to_string())?;
        *endpoint = Some(made.clone());
        let acceptor = Acceptor {
            base: config,
            listener: self.listener.clone(),
            shards: shards.to_vec(),
            handshakes: Arc::default(),
        };
        runtime.spawn(acceptor.accept(made));
        Ok(())
    }

    /// Stops accepting clients, unless a newer version of the listener has replaced `listener` on this port.
    pub fn close(&self, listener: &Arc<Listener>) {
        self.listener.lock().take_if(|current| Arc::ptr_eq(current, listener));
    }

    pub fn has_clients(&self) -> bool {
        self.endpoint.lock().as_ref().is_some_and(|endpoint| endpoint.open_connections() > 0)
    }

    /// Gives the connections time to end by themselves, then closes them.
    pub async fn close_connections(&self) {
        let Some(endpoint) = self.endpoint.lock().take() else { return };
        let ending = async {
            while endpoint.open_connections() > 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let _ = timeout(LINGER, ending).await;
        endpoint.close(VarInt::from_u32(0), b"");
        let _ = timeout(CLOSE_TIMEOUT, endpoint.wait_idle()).await;
    }
}

impl Drop for QuicPort {
    fn drop(&mut self) {
        // Closing the endpoint ends the acceptor task, which also holds the socket.
        if let Some(endpoint) = self.endpoint.get_mut() {
            endpoint.close(VarInt::from_u32(0), b"");
        }
    }
}

/// Returns the configuration for new connections. `base` supplies the existing key, so that issued tokens stay valid.
fn quic_server_config(listener: &Listener, base: Option<&quinn::ServerConfig>) -> Result<quinn::ServerConfig, String> {
    let tls = listener.tls.as_ref().and_then(|tls| tls.load_full());
    let Some(ServerTls::Quic(tls)) = tls.as_deref() else {
        return Err("the listener has no certificates".into());
    };
    // Initial packets always use this cipher suite [RFC 9001 §5.2].
    let initial = rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256;
    let initial = initial.tls13().and_then(|suite| suite.quic_suite()).ok_or("TLS has no suite for QUIC")?;
    let crypto = Arc::new(QuicServerConfig::with_initial(tls.clone(), initial).map_err(|why| why.to_string())?);
    if let Some(base) = base {
        let mut config = base.clone();
        config.crypto = crypto;
        return Ok(config);
    }
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(1))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(WINDOW_BYTES))
        .receive_window(VarInt::from_u32(WINDOW_BYTES_UNANSWERED))
        .send_window(SEND_BYTES)
        .max_idle_timeout(IDLE_TIMEOUT.try_into().ok())
        .keep_alive_interval(Some(KEEP_ALIVE));
    let mut config = quinn::ServerConfig::with_crypto(crypto);
    config
        .transport_config(Arc::new(transport))
        .max_incoming(HANDSHAKES_MAX)
        .incoming_buffer_size(INITIAL_BYTES)
        .incoming_buffer_size_total(INITIAL_BYTES * HANDSHAKES_MAX as u64);
    Ok(config)
}

/// Accepts the clients of a listener.
struct Acceptor {
    base: quinn::ServerConfig,
    listener: Arc<Mutex<Option<Arc<Listener>>>>,
    shards: Vec<ShardHandle>,
    handshakes: Arc<AtomicUsize>,
}

/// Guard that counts one unfinished handshake until it is dropped.
struct HandshakeGuard(Arc<AtomicUsize>);

impl HandshakeGuard {
    fn begin(count: &Arc<AtomicUsize>) -> HandshakeGuard {
        count.fetch_add(1, Ordering::Relaxed);
        HandshakeGuard(count.clone())
    }
}

impl Drop for HandshakeGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Acceptor {
    async fn accept(self, endpoint: Endpoint) {
        let mut shards = self.shards.iter().cycle();
        while let Some(incoming) = endpoint.accept().await {
            let (peer, second) = (incoming.remote_address(), Clock::epoch().0 / 1000);
            let handshakes = self.handshakes.load(Ordering::Relaxed);
            let Some(listener) = self.listener.lock().clone() else {
                incoming.refuse();
                continue;
            };
            if handshakes >= RETRY_FROM && incoming.may_retry() {
                // `retry` fails only if the client has already validated its address.
                let _ = incoming.retry();
                continue;
            }
            // Ignore the attempt: a client without an answer tries again, so this works like a TCP backlog.
            if handshakes >= HANDSHAKES_MAX || !listener.may_accept(second) {
                incoming.ignore();
                continue;
            }
            if let Err(cause) = listener.admit_connection(peer.ip(), second) {
                tracing::debug!(listener = %listener.id, %peer, cause, "a client was turned away");
                incoming.refuse();
                continue;
            }
            let begun = quic_server_config(&listener, Some(&self.base))
                .and_then(|config| incoming.accept_with(Arc::new(config)).map_err(|why| why.to_string()));
            match (begun, shards.next()) {
                (Ok(connecting), Some(shard)) => {
                    let handshake = HandshakeGuard::begin(&self.handshakes);
                    let client = QuicClient { listener, shard: shard.clone(), peer };
                    platform::task::spawn(client.serve(connecting, handshake));
                }
                (Err(error), _) => {
                    tracing::debug!(listener = %listener.id, %peer, error, "a client was refused");
                    listener.release_connection("ssl_error");
                }
                (Ok(_), None) => listener.release_connection("closed"),
            }
        }
    }
}

/// One client of a QUIC listener, for the lifetime of its connection.
struct QuicClient {
    listener: Arc<Listener>,
    /// The shard that reads the CONNECT.
    shard: ShardHandle,
    peer: SocketAddr,
}

impl QuicClient {
    async fn serve(self, connecting: Connecting, handshake: HandshakeGuard) {
        match self.connect(connecting, handshake).await {
            Ok((connection, send, recv, pipe)) => {
                relay(&connection, send, recv, &pipe).await;
                connection.close(VarInt::from_u32(0), b"");
            }
            Err(cause) => self.listener.release_connection(cause),
        }
    }

    /// Performs the handshake and passes the client to a shard. The shard then updates the listener's counters when the
    /// client leaves.
    async fn connect(
        &self,
        connecting: Connecting,
        handshake: HandshakeGuard,
    ) -> Result<(Connection, SendStream, RecvStream, ClientEnd), &'static str> {
        let handshake_failed = |error: quinn::ConnectionError| {
            tracing::debug!(listener = %self.listener.id, peer = %self.peer, %error, "a client was refused");
            "ssl_error"
        };
        let connection = timeout(self.listener.handshake_timeout, connecting)
            .await
            .map_err(|_| "ssl_upgrade_timeout")?
            .map_err(handshake_failed)?;
        drop(handshake);
        let give_up_at = Instant::now() + self.listener.connect_timeout;
        let (send, recv) = timeout_at(give_up_at, connection.accept_bi())
            .await
            .map_err(|_| "idle_timeout")?
            .map_err(|_| "tcp_closed")?;
        let chain = connection
            .peer_identity()
            .and_then(|it| it.downcast::<Vec<CertificateDer<'static>>>().ok())
            .unwrap_or_default();
        let names = chain.first().map(|der| Arc::new(self.listener.identity.names_from_certificate(der)));
        let pipe = self.shard.connect_via_pipe(self.listener.clone(), self.peer, names, None);
        pipe.set_peer_chain(chain.iter().map(|der| der.to_vec()).collect());
        Ok((connection, send, recv, pipe))
    }
}

/// Relays bytes in both directions until the shard has closed the connection and the client has received all output or is
/// gone.
async fn relay(connection: &Connection, mut send: SendStream, mut recv: RecvStream, pipe: &ClientEnd) {
    let input = async {
        while let Ok(Some(chunk)) = recv.read_chunk(CHUNK_BYTES, true).await {
            if pipe.send(&chunk.bytes).await.is_err() {
                break;
            }
        }
        // Signal the end of input to the shard, which then closes its side of the pipe.
        pipe.finish();
        std::future::pending::<()>().await;
    };
    let output = async {
        let _ = relay_output(connection, &mut send, pipe).await;
        if send.finish().is_ok() {
            let _ = timeout(LINGER, send.stopped()).await;
        }
    };
    tokio::select! {
        () = input => {}
        () = output => {}
    }
}

async fn relay_output(connection: &Connection, send: &mut SendStream, pipe: &ClientEnd) -> io::Result<()> {
    let mut is_answered = false;
    while let Ok(bytes) = pipe.receive().await {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            // Limit the wait after the shard closes: a client that stops reading could otherwise keep the connection open
            // forever.
            let overdue = async {
                pipe.closed().await;
                tokio::time::sleep(LINGER).await;
            };
            tokio::select! {
                biased;
                written = send.write_all(chunk) => written?,
                () = overdue => return Err(io::ErrorKind::TimedOut.into()),
            }
        }
        if !std::mem::replace(&mut is_answered, true) {
            connection.set_receive_window(VarInt::from_u32(WINDOW_BYTES));
        }
    }
    Ok(())
}
