//! The state machine of one STOMP connection, from its first byte to its last frame.

use std::sync::Arc;

use config::gateways::Stomp;
use mqtt::Now;

use super::decoder::Decoder;
use super::fault::Fault;
use super::frame::Frame;
use super::login::{self, ConnectParameters, Effects};
use super::output::Output;
use super::session::Session;
use crate::session::{EndReason, Event, SessionId, Sessions};

/// Milliseconds within which a new client must send a complete CONNECT.
const GREETING_MS: u64 = 20_000;
/// Maximum number of input bytes buffered for an unauthenticated client, however high the limits of frames are.
const GREETING_BYTES_MAX: usize = 32 << 10;

/// A STOMP connection. The driver passes in bytes and events, then calls [`Connection::advance`], and then writes the output.
pub struct Connection {
    id: SessionId,
    settings: Arc<Stomp>,
    state: State,
    decoder: Decoder,
    /// Buffered input: an incomplete frame, or frames that wait for the broker.
    input: Vec<u8>,
    wants_input: bool,
    has_input_ended: bool,
    output: Output,
}

enum State {
    Greeting { give_up_at: Now },
    LoggingIn(ConnectParameters),
    Open(Box<Session>),
    Closed,
}

impl Connection {
    /// A connection that was accepted now. Its session will have the number `id`.
    pub fn new(id: SessionId, settings: Arc<Stomp>, now: Now) -> Connection {
        let state = State::Greeting { give_up_at: now.plus(GREETING_MS) };
        let (decoder, input, output) = Default::default();
        Connection { id, settings, state, decoder, input, wants_input: true, has_input_ended: false, output }
    }

    /// Back-pressure towards the client: the driver reads only while this is true.
    pub fn wants_input(&self) -> bool {
        self.wants_input
    }

    /// Handles bytes of the client. Complete frames are not copied.
    pub fn receive(&mut self, mut bytes: &[u8], now: Now, fx: &mut dyn Effects) {
        if let State::Open(session) = &mut self.state {
            session.beats.heard_at = now;
        }
        if self.input.is_empty() {
            self.read_frames(&mut bytes, now, fx);
        }
        if !self.is_closed() {
            self.input.extend_from_slice(bytes);
        }
    }

    /// Records that the client has closed its sending side. The complete frames received so far are still handled.
    pub fn end_input(&mut self) {
        self.has_input_ended = true;
    }

    /// Handles an event from the broker.
    pub fn handle(&mut self, event: Event<'_>, now: Now, fx: &mut dyn Sessions) {
        match (&mut self.state, event) {
            (State::LoggingIn(terms), Event::Connected { assigned_id, session_present, .. }) => {
                let version = self.output.version.name();
                let mut frame = self.output.begin_frame("CONNECTED");
                frame.header("server", "emqx-stomp/1.2").header("version", version);
                if terms.is_persistent {
                    frame.header("session-present", if session_present { "true" } else { "false" });
                }
                frame.header("heart-beat", &terms.beats.header_for_connected_frame()).finish_with_body(&[]);
                self.state = State::Open(Box::new(Session::new(self.id, assigned_id, terms)));
            }
            (State::LoggingIn(_), Event::Ended(reason)) => self.refuse(login::refusal_fault(reason), None, now),
            (State::Open(session), Event::Ended(reason)) => {
                session.drop_parked(fx);
                session.handle_broker_end(reason, &mut self.output, now);
                self.enter_closed();
            }
            (State::Open(session), event) => session.handle(event, &mut self.output, now, fx),
            _ => {}
        }
    }

    /// Handles the frames that have waited, writes the answers that are due, and runs the timers.
    pub fn advance(&mut self, now: Now, fx: &mut dyn Effects) {
        if let State::Open(session) = &mut self.state {
            if !self.wants_input {
                // Under back-pressure the client's heart-beats wait unread in its socket, so the client must not time out.
                session.beats.heard_at = now;
            }
            if let Some(end) = session.write_receipts(&mut self.output) {
                return self.close(end, fx);
            }
        }
        self.read_buffered_frames(now, fx);
        let end = match &mut self.state {
            State::Greeting { give_up_at } => (now >= *give_up_at).then_some(EndReason::TimedOut),
            State::Open(session) => session.expire(&mut self.output, now, fx.sessions()),
            State::LoggingIn(_) | State::Closed => None,
        };
        if let Some(end) = end {
            self.close(end, fx);
        }
    }

    fn read_buffered_frames(&mut self, now: Now, fx: &mut dyn Effects) {
        let input = std::mem::take(&mut self.input);
        let mut rest = &input[..];
        self.read_frames(&mut rest, now, fx);
        if !self.is_closed() {
            self.input = if rest.len() == input.len() { input } else { rest.to_vec() };
        }
        match &mut self.state {
            State::Greeting { .. } if self.has_input_ended => self.enter_closed(),
            State::Greeting { .. } if self.input.len() > GREETING_BYTES_MAX => {
                self.refuse(Fault::Rule("The first frame exceeds 32 kB"), None, now);
            }
            State::Open(session) if self.has_input_ended && self.wants_input => session.end(EndReason::Lost, now),
            _ => {}
        }
    }

    fn read_frames(&mut self, input: &mut &[u8], now: Now, fx: &mut dyn Effects) {
        loop {
            self.wants_input = match &mut self.state {
                State::Greeting { .. } => true,
                State::Open(session) => session.run_pending_steps(fx.sessions()),
                State::LoggingIn(_) | State::Closed => false,
            };
            if !self.wants_input || input.is_empty() {
                return;
            }
            match self.decoder.decode(input, &self.settings) {
                Ok(None) => return,
                Ok(Some(frame)) => {
                    if let Err(fault) = self.read_frame(&frame, now, fx) {
                        self.refuse(fault, Some(frame), now);
                    }
                }
                Err(fault) => self.refuse(fault, self.decoder.partial_frame(input), now),
            }
        }
    }

    fn read_frame(&mut self, frame: &Frame<'_>, now: Now, fx: &mut dyn Effects) -> Result<(), Fault> {
        if let State::Open(session) = &mut self.state {
            return session.receive(frame, self.output.version, now, fx.sessions());
        }
        let (version, terms) = login::begin(self.id, frame, &self.settings, now, fx)?;
        (self.output.version, self.state) = (version, State::LoggingIn(terms));
        Ok(())
    }

    fn refuse(&mut self, fault: Fault, frame: Option<Frame<'_>>, now: Now) {
        let receipt = frame.and_then(|frame| self.output.version.unescape(frame.header_values(["receipt"])[0]?).ok());
        if let State::Open(session) = &mut self.state {
            return session.refuse(receipt.map(Into::into), fault, now);
        }
        self.output.write_error(&fault, receipt.as_deref());
        self.enter_closed();
    }

    fn close(&mut self, end: EndReason, fx: &mut dyn Effects) {
        if let State::Open(session) = &mut self.state {
            session.drop_parked(fx.sessions());
        }
        fx.sessions().close(self.id, end);
        self.enter_closed();
    }

    fn enter_closed(&mut self) {
        self.output.release_messages();
        (self.state, self.input, self.wants_input) = (State::Closed, Vec::new(), false);
    }

    /// The time for the next call of [`Connection::advance`], which may have passed already.
    pub fn wake_at(&self) -> Option<Now> {
        match &self.state {
            State::Greeting { give_up_at } => Some(*give_up_at),
            State::Open(session) if session.can_write_receipts(&self.output) => Some(Now(0)),
            State::Open(session) => session.wake_at(),
            State::LoggingIn(_) | State::Closed => None,
        }
    }

    /// The bytes for the client.
    pub fn output(&self) -> &[u8] {
        self.output.unwritten()
    }

    /// The first frame or heart-beat of the output, for a transport that sends each as a message of its own.
    pub fn first_frame(&self) -> &[u8] {
        self.output.first_frame()
    }

    /// Removes `count` bytes from the start of the output, after the driver has written them.
    pub fn consume_output(&mut self, count: usize, now: Now) {
        self.output.consume(count);
        if let State::Open(session) = &mut self.state {
            session.beats.sent_at = now;
        }
    }

    /// Back-pressure towards the broker: the driver holds events back while this is true.
    pub fn is_congested(&self) -> bool {
        self.output.is_congested() || matches!(&self.state, State::Open(session) if session.parked.is_full())
    }

    /// Returns whether the client has logged in.
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_))
    }

    /// Returns whether the client has a session in the broker, or its login is pending there.
    pub fn has_session(&self) -> bool {
        matches!(self.state, State::LoggingIn(_) | State::Open(_))
    }

    /// Returns whether the connection ends after its output.
    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    /// Returns the client id if the gateway has had to acknowledge messages on behalf of the client.
    pub fn client_id_if_auto_acked(&self) -> Option<&str> {
        let State::Open(session) = &self.state else { return None };
        session.unacknowledged.has_waived.then_some(&session.client_id)
    }

    /// The memory of buffers, subscriptions and transactions. The broker accounts for the messages in flight.
    pub fn bytes(&self) -> usize {
        let session = if let State::Open(session) = &self.state { session.bytes() } else { 0 };
        self.input.len() + self.output.bytes() + session
    }
}
