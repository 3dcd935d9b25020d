//! The thread that performs the TLS handshakes of one shard. A signature takes as long as dozens of messages, or hundreds
//! with RSA. So this thread runs at lower priority than the shard, and returns each connection to the shard with the result.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker::collections::shrink::Shrink;
use mio::{Events, Interest, Poll, Token, Waker};
use mqtt::Now;
use platform::allocator::{RELEASE_EVERY, release_free_memory};
use platform::inbox::{Inbox, Sender, inbox};
use platform::{Clock, background};
use slab::Slab;

use super::message::{ShardMessage, TransferredConnection};

const WAKE: Token = Token(usize::MAX);
/// Milliseconds between two checks of the handshake deadlines, and of awaited revocation lists.
const SWEEP_MS: u64 = 250;

/// A connection whose handshake has to end before a deadline.
pub struct PendingHandshake {
    pub conn: Box<TransferredConnection>,
    pub deadline: Now,
}

/// Starts the TLS handshake thread. Its inbox is bounded by the connection limits of the listeners.
pub fn spawn_handshake_thread(
    number: usize,
    shard: Sender<ShardMessage>,
    clock: Arc<Clock>,
) -> io::Result<Sender<PendingHandshake>> {
    let poll = Poll::new()?;
    let (sender, inbox) = inbox(Box::new(Waker::new(poll.registry(), WAKE)?));
    let thread = HandshakeThread { poll, inbox, under_way: Slab::new(), shard, clock };
    std::thread::Builder::new().name(format!("handshakes-{number}")).spawn(|| thread.run())?;
    Ok(sender)
}

struct HandshakeThread {
    poll: Poll,
    inbox: Inbox<PendingHandshake>,
    under_way: Slab<PendingHandshake>,
    shard: Sender<ShardMessage>,
    clock: Arc<Clock>,
}

impl HandshakeThread {
    fn run(mut self) {
        let _whole = platform::abort_on_panic::AbortOnPanic;
        background::lower_thread_priority();
        let (mut events, mut arrived, mut swept_at) = (Events::with_capacity(256), Vec::new(), Now(0));
        loop {
            let is_idle = self.under_way.is_empty();
            let wait = if is_idle { RELEASE_EVERY } else { Duration::from_millis(SWEEP_MS) };
            if let Err(error) = self.poll.poll(&mut events, Some(wait)) {
                assert!(error.kind() == io::ErrorKind::Interrupted, "the poll is valid: {error}");
            }
            background::record_wake_up();
            if is_idle && events.is_empty() {
                self.under_way.shrink();
                release_free_memory();
            }
            events.iter().for_each(|event| self.continue_handshake(event.token().0));
            self.inbox.take(&mut arrived);
            arrived.drain(..).for_each(|handshake| self.begin_handshake(handshake));
            let now = self.clock.now();
            if now.since(swept_at) >= SWEEP_MS {
                swept_at = now;
                let waiting = self
                    .under_way
                    .iter_mut()
                    .filter_map(|(at, it)| it.conn.stream.awaits_revocation_list().then_some(at));
                for at in waiting.collect::<Vec<_>>() {
                    self.continue_handshake(at);
                }
                let overdue = self.under_way.iter().filter(|(_, handshake)| now >= handshake.deadline);
                for at in overdue.map(|(at, _)| at).collect::<Vec<_>>() {
                    self.finish_handshake(at, Err(io::ErrorKind::TimedOut.into()));
                }
            }
        }
    }

    /// Registers a new handshake with the poll. A new socket is writable, so an event follows and starts the handshake.
    fn begin_handshake(&mut self, handshake: PendingHandshake) {
        background::yield_if_busy();
        let at = self.under_way.insert(handshake);
        let both = Interest::READABLE | Interest::WRITABLE;
        let socket = self.under_way[at].conn.stream.socket();
        if let Some(Err(error)) = socket.map(|socket| self.poll.registry().register(socket, Token(at), both)) {
            self.finish_handshake(at, Err(error));
        }
    }

    fn continue_handshake(&mut self, at: usize) {
        background::yield_if_busy();
        match self.under_way.get_mut(at).map(|handshake| handshake.conn.stream.advance_handshake()) {
            Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {}
            Some(outcome) => self.finish_handshake(at, outcome),
            None => {}
        }
    }

    fn finish_handshake(&mut self, at: usize, outcome: io::Result<bool>) {
        let mut conn = self.under_way.remove(at).conn;
        if let Some(socket) = conn.stream.socket() {
            // Deregistering fails only if the socket could not be registered.
            let _ = self.poll.registry().deregister(socket);
        }
        self.shard.send(ShardMessage::HandshakeEnded(conn, outcome));
    }
}
