//! One STOMP connection: its stream, the readiness of its socket, and its state machine.

use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;

use mqtt::{Now, Reason};
use net::stream::Stream;
use net::tls::identity::Credential;
use node::listeners::GatewayListener;
use platform::Clock;
use protocols::session::{Login, SessionId, Sessions};
use protocols::stomp::{Connection, Effects};

use crate::pipes::Pipes;

/// Milliseconds that a closing client has to read its last frames. It then has `LINGER_MS` to close its socket.
const FLUSH_MS: u64 = 30_000;
const LINGER_MS: u64 = 2_000;

pub struct Client {
    pub origin: ConnectionOrigin,
    pub machine: Connection,
    /// The stream; `None` while the TLS handshake thread has it.
    stream: Option<Stream>,
    phase: Phase,
    input: ReadState,
    is_writable: bool,
    /// The memory of the connection in bytes, as it was last added to the driver's total.
    pub counted_bytes: usize,
    /// The client is in the driver's queue.
    pub is_queued: bool,
    /// True if the client is in the table of unauthenticated connections.
    pub is_unverified: bool,
    /// True if a warning about the client's missing acknowledgements has been logged.
    pub is_reported: bool,
}

pub struct ConnectionOrigin {
    pub peer: SocketAddr,
    /// The address for the login. It differs from `peer` if a proxy or a web page has connected for the client.
    pub client: SocketAddr,
    /// The serial number of the connection. Unlike a slab key, it is never reused.
    pub serial: u64,
    pub listener: Arc<GatewayListener>,
}

/// The phase of a connection. All phases except `Open` have a deadline.
#[derive(Clone, Copy)]
enum Phase {
    Handshake(Now),
    Open,
    /// The STOMP connection has closed, and its remaining output is being written.
    Flushing(Now),
    /// Input is discarded. A close with unread input would reset the connection, and the client might lose its last frame.
    Lingering(Now),
}

/// The read state of the socket. A socket event can only change it to a later variant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReadState {
    Drained,
    Readable,
    /// The peer has closed its side. Reading must continue until end of file, because no further event will come.
    Closing,
    Ended,
}

impl Client {
    pub fn new(origin: ConnectionOrigin, mut stream: Stream, machine: Connection, handshake_ends_at: Now) -> Client {
        Client {
            origin,
            machine,
            phase: if stream.is_handshaking() { Phase::Handshake(handshake_ends_at) } else { Phase::Open },
            stream: Some(stream),
            input: ReadState::Readable,
            is_writable: true,
            counted_bytes: 0,
            is_queued: false,
            is_unverified: false,
            is_reported: false,
        }
    }

    pub fn update_readiness(&mut self, event: &mio::event::Event) {
        self.is_writable |= event.is_writable() || event.is_write_closed() || event.is_error();
        if event.is_read_closed() || event.is_error() {
            self.input = self.input.max(ReadState::Closing);
        } else if event.is_readable() || self.is_handshaking() {
            self.input = self.input.max(ReadState::Readable);
        }
    }

    pub fn is_handshaking(&self) -> bool {
        matches!(self.phase, Phase::Handshake(_))
    }

    /// Takes the stream for the TLS handshake thread, if the handshake can make progress.
    pub fn take_stream_for_handshake(&mut self) -> Option<Stream> {
        let stream =
            self.stream.take_if(|_| matches!(self.phase, Phase::Handshake(_)) && self.input != ReadState::Drained)?;
        if self.input == ReadState::Readable {
            self.input = ReadState::Drained;
        }
        Some(stream)
    }

    pub fn return_stream(&mut self, mut stream: Stream) {
        if !stream.is_handshaking() {
            // The last record of the handshake may have come together with frames.
            (self.phase, self.input) = (Phase::Open, self.input.max(ReadState::Readable));
            for kind in self
                .origin
                .listener
                .current_rules()
                .weak_tls
                .take_due_warnings(stream.tls_weaknesses(), Clock::epoch().0)
            {
                tracing::warn!(peer = %self.origin.peer, kind, "a client's TLS is out of date");
            }
        }
        self.stream = Some(stream);
    }

    fn can_read(&self) -> bool {
        matches!(self.input, ReadState::Readable | ReadState::Closing)
            && match self.phase {
                Phase::Handshake(_) => false,
                Phase::Open => self.machine.wants_input(),
                Phase::Flushing(_) | Phase::Lingering(_) => true,
            }
    }

    /// Reads at most once, and returns the number of bytes. A short read has drained the socket, which saves a second call.
    pub fn read(&mut self, buffer: &mut [u8], pipes: &mut Pipes, now: Now) -> usize {
        let (true, Some(stream)) = (self.can_read(), &mut self.stream) else { return 0 };
        match stream.read(buffer) {
            Ok(count @ 1..) => {
                if self.input == ReadState::Readable && count < buffer.len() && !stream.may_have_buffered_input() {
                    self.input = ReadState::Drained;
                }
                if let Some(relay) = stream.take_relay()
                    && let Some(rules) = &self.origin.listener.current_rules().web
                {
                    self.origin.client = relay.client_address(self.origin.peer, &rules.proxies);
                }
                self.machine.receive(&buffer[..count], now, &mut TcpEffects { pipes, origin: &self.origin, stream });
                return count;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.input = ReadState::Drained,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => {
                self.input = ReadState::Ended;
                self.machine.end_input();
            }
        }
        0
    }

    /// Runs the machine and writes. Returns false if the connection is over.
    pub fn advance(&mut self, session: SessionId, pipes: &mut Pipes, now: Now) -> bool {
        if let (Phase::Open, Some(stream)) = (self.phase, &mut self.stream) {
            self.machine.advance(now, &mut TcpEffects { pipes, origin: &self.origin, stream });
            if self.machine.is_open() {
                stream.mark_authenticated();
            } else if self.machine.is_closed() {
                self.phase = Phase::Flushing(now.plus(FLUSH_MS));
            }
        }
        if matches!(self.phase, Phase::Open | Phase::Flushing(_)) {
            self.write(now);
        }
        if self.machine.is_congested() {
            pipes.pause(session)
        } else {
            pipes.resume(session)
        }
        match self.phase {
            Phase::Open => true,
            Phase::Handshake(deadline) | Phase::Flushing(deadline) => now < deadline,
            Phase::Lingering(deadline) => now < deadline && self.input != ReadState::Ended,
        }
    }

    fn write(&mut self, now: Now) {
        let Some(stream) = &mut self.stream else { return };
        // Clients in browsers expect one frame in each WebSocket message.
        let is_web = matches!(stream, Stream::Web(_));
        while self.is_writable
            && let output @ [_, ..] = if is_web { self.machine.first_frame() } else { self.machine.output() }
        {
            match stream.write(&[IoSlice::new(output)]) {
                Ok(count @ 1..) => self.machine.consume_output(count, now),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_writable = false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // The client is gone, but its last frames may still be in the socket. Reading them then leads to the end of
                // file.
                Ok(0) | Err(_) => {
                    self.machine.consume_output(output.len(), now);
                    let _ = stream.socket().map(|socket| socket.shutdown(Shutdown::Both));
                }
            }
        }
        if self.is_writable && stream.has_unsent() {
            self.is_writable = stream.flush().unwrap_or(true);
        }
        if self.is_writable && matches!(self.phase, Phase::Flushing(_)) {
            stream.finish();
            self.phase = Phase::Lingering(now.plus(LINGER_MS));
        }
    }

    /// The time at which the client must be run again even without a socket event. The time may have passed already.
    pub fn wake_at(&self) -> Option<Now> {
        match self.phase {
            _ if self.can_read() => Some(Now(0)),
            Phase::Open => self.machine.wake_at(),
            Phase::Handshake(deadline) | Phase::Flushing(deadline) | Phase::Lingering(deadline) => Some(deadline),
        }
    }
}

struct TcpEffects<'a> {
    pipes: &'a mut Pipes,
    origin: &'a ConnectionOrigin,
    stream: &'a mut Stream,
}

impl Effects for TcpEffects<'_> {
    fn sessions(&mut self) -> &mut dyn Sessions {
        self.pipes
    }

    fn open(&mut self, session: SessionId, login: &Login<'_>) -> Result<(), Reason> {
        let ConnectionOrigin { client, listener, .. } = self.origin;
        self.pipes.open(
            session,
            &listener.current_rules(),
            *client,
            self.stream.peer_certificate().map(Credential::Certificate).as_ref(),
            login,
        )?;
        self.pipes.enable_reserve_buffer(session);
        Ok(())
    }
}
