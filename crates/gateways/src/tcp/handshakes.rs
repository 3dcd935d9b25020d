//! The thread that computes TLS handshakes. It has a lower priority than the threads that serve connected clients.
//!
//! The thread holds a stream for one step only. The driver waits for input, so it can evict a silent unauthenticated client
//! at any time.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};

use net::stream::Stream;
use platform::background;

/// At this number of queued handshake steps, new connections are left in the backlog of the listening socket.
const WAITING_MAX: usize = 128;

/// A client's stream, as it is passed to and from the handshake thread.
pub struct HandshakeJob {
    pub key: usize,
    pub serial: u64,
    pub stream: Stream,
}

/// The handle of the TLS handshake thread. The thread ends when the handle is dropped.
pub struct HandshakeThread {
    steps: Sender<HandshakeJob>,
    outcomes: Receiver<(HandshakeJob, io::Result<bool>)>,
    waiting: usize,
}

impl HandshakeThread {
    /// Starts the thread. It calls `wake` after each handshake step.
    pub fn start(wake: impl Fn() + Send + 'static) -> io::Result<HandshakeThread> {
        let ((steps, received), (done, outcomes)) = (channel::<HandshakeJob>(), channel());
        std::thread::Builder::new().name("stomp-tls".into()).spawn(move || {
            let _whole = platform::abort_on_panic::AbortOnPanic;
            background::lower_thread_priority();
            while let Ok(mut handshake) =
                received.try_recv().or_else(|_| received.recv().inspect(|_| background::record_wake_up()))
            {
                background::yield_if_busy();
                let outcome = handshake.stream.advance_handshake();
                if done.send((handshake, outcome)).is_err() {
                    return;
                }
                wake();
            }
        })?;
        Ok(HandshakeThread { steps, outcomes, waiting: 0 })
    }

    pub fn send(&mut self, handshake: HandshakeJob) {
        self.waiting += usize::from(self.steps.send(handshake).is_ok());
    }

    /// Returns a stream with the result of [`Stream::advance_handshake`].
    pub fn receive(&mut self) -> Option<(HandshakeJob, io::Result<bool>)> {
        self.outcomes.try_recv().ok().inspect(|_| self.waiting -= 1)
    }

    pub fn is_full(&self) -> bool {
        self.waiting >= WAITING_MAX
    }
}
