//! An in-memory byte stream between a client (a task or a thread) and a server thread that polls. It needs no file
//! descriptor, and no buffer while it is idle. Each direction has a limit, which provides back-pressure.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Read};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use platform::inbox::Sender;
use tokio::sync::Notify;

/// Maximum number of buffered bytes in each direction: to the server (input), and to the client (output).
const INPUT_BYTES_MAX: usize = 16 << 10;
const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// Maximum number of full output buffers that one pipe may take from a [`BufferReserve`] (4 MB, like a socket), and that all
/// pipes may take together.
const BACKLOG_BUFFERS_MAX: usize = 64;
const RESERVE_BUFFERS: usize = 1024;

/// Memory that pipes share for bursts of output. Each buffer in use holds a clone of the inner `Arc`, which counts them.
#[derive(Default)]
pub struct BufferReserve(Arc<()>);

/// Full buffers that precede the current output of a pipe, the oldest first.
struct Backlog {
    reserve: Arc<BufferReserve>,
    buffers: VecDeque<(Vec<u8>, Arc<()>)>,
}

/// The client's end of a pipe, used by an async task. Dropping it closes the stream.
pub struct ClientEnd(Arc<Mutex<PipeState>>, Arc<Notify>);

/// The non-blocking client end of a pipe, whose owner must limit its own sending. The server can still read the sent bytes
/// after this end is dropped.
pub struct NonBlockingClientEnd(Arc<Mutex<PipeState>>);

/// The server thread's end of a pipe. It behaves like a non-blocking socket. Dropping it closes the stream.
pub struct ServerEnd(Arc<Mutex<PipeState>>);

/// The server has closed the stream.
#[derive(Debug, PartialEq, Eq)]
pub struct Closed;

pub fn pipe() -> (ClientEnd, ServerEnd) {
    let changed = Arc::new(Notify::new());
    let state = Arc::new(Mutex::new(PipeState { client: ClientWaker::Task(changed.clone()), ..PipeState::default() }));
    (ClientEnd(state.clone(), changed), ServerEnd(state))
}

/// The means by which the server wakes the client end.
#[derive(Clone, Default)]
enum ClientWaker {
    Task(Arc<Notify>),
    /// The inbox of a [`NonBlockingClientEnd`], and its key.
    Polled(Sender<u32>, u32),
    /// The [`NonBlockingClientEnd`] was dropped, and output is discarded.
    #[default]
    Gone,
}

#[derive(Default)]
struct PipeState {
    input: VecDeque<u8>,
    output: Vec<u8>,
    backlog: Option<Box<Backlog>>,
    /// The certificates of a client whose TLS ends before the pipe.
    peer_chain: Box<[Vec<u8>]>,
    has_input_ended: bool,
    has_output_ended: bool,
    /// One end was dropped.
    is_closed: bool,
    on_ready: Option<Box<dyn Fn() + Send>>,
    /// `on_ready` was called, and the server has not reacted yet.
    is_signalled: bool,
    client: ClientWaker,
    /// True if the [`NonBlockingClientEnd`] must be notified when the server has read all input.
    awaits_capacity: bool,
}

fn wake_client(state: MutexGuard<'_, PipeState>) {
    let client = state.client.clone();
    // The client may run at once, and needs the lock.
    drop(state);
    match client {
        ClientWaker::Task(changed) => changed.notify_waiters(),
        ClientWaker::Polled(inbox, key) => inbox.send(key),
        ClientWaker::Gone => {}
    }
}

impl PipeState {
    fn take_output(&mut self) -> Vec<u8> {
        if self.output.len() == OUTPUT_BYTES_MAX {
            self.wake_server();
        }
        match self.backlog.as_mut().and_then(|backlog| backlog.buffers.pop_front()) {
            Some((oldest, _)) => oldest,
            None => std::mem::take(&mut self.output),
        }
    }

    /// Returns whether the output buffer has space; a full buffer is first moved to the backlog. After `true` the caller
    /// must write at least one byte.
    fn make_output_room(&mut self) -> bool {
        if self.output.len() == OUTPUT_BYTES_MAX
            && let Some(Backlog { reserve, buffers }) = self.backlog.as_deref_mut()
            && buffers.len() < BACKLOG_BUFFERS_MAX
            && Arc::strong_count(&reserve.0) <= RESERVE_BUFFERS
        {
            self.output.shrink_to_fit();
            buffers.push_back((std::mem::take(&mut self.output), reserve.0.clone()));
        }
        self.output.len() < OUTPUT_BYTES_MAX
    }

    fn end_input(&mut self) {
        self.has_input_ended = true;
        self.wake_server();
    }

    fn wake_server(&mut self) {
        if let Some(on_ready) = self.on_ready.as_ref().filter(|_| !self.is_signalled) {
            self.is_signalled = true;
            on_ready();
        }
    }
}

impl ClientEnd {
    pub fn set_peer_chain(&self, chain: Box<[Vec<u8>]>) {
        self.0.lock().peer_chain = chain;
    }

    /// Sends all bytes. Waits while the server does not read.
    pub async fn send(&self, mut bytes: &[u8]) -> Result<(), Closed> {
        self.wait_until(|state| {
            if state.is_closed {
                return Some(Err(Closed));
            }
            if let count @ 1.. = bytes.len().min(INPUT_BYTES_MAX - state.input.len()) {
                state.input.extend(&bytes[..count]);
                bytes = &bytes[count..];
                state.wake_server();
            }
            bytes.is_empty().then_some(Ok(()))
        })
        .await
    }

    /// Waits for output of the server, and takes all of it. Fails once the output has ended and is empty.
    pub async fn receive(&self) -> Result<Vec<u8>, Closed> {
        self.wait_until(|state| {
            if state.output.is_empty() {
                return state.has_output_ended.then_some(Err(Closed));
            }
            Some(Ok(state.take_output()))
        })
        .await
    }

    /// Half-closes the stream: the server reads end of input, but can still write.
    pub fn finish(&self) {
        self.0.lock().end_input();
    }

    /// Converts this end into a [`NonBlockingClientEnd`], which is woken by sending `key` to `inbox`.
    pub fn into_polled(self, inbox: Sender<u32>, key: u32) -> NonBlockingClientEnd {
        let mut state = self.0.lock();
        state.client = ClientWaker::Polled(inbox, key);
        if state.has_output_ended || !state.output.is_empty() {
            wake_client(state);
        }
        NonBlockingClientEnd(self.0.clone())
    }

    /// Waits until the server has closed the stream, even if unread output remains.
    pub async fn closed(&self) {
        self.wait_until(|state| state.is_closed.then_some(())).await;
    }

    async fn wait_until<T>(&self, mut attempt: impl FnMut(&mut PipeState) -> Option<T>) -> T {
        loop {
            // Create the future before the check, so that it receives every later `notify_waiters` and no wake-up is lost.
            let changed = self.1.notified();
            if let Some(outcome) = attempt(&mut self.0.lock()) {
                return outcome;
            }
            changed.await;
        }
    }
}

impl Drop for ClientEnd {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        if let ClientWaker::Task(_) = state.client {
            state.is_closed = true;
            state.end_input();
        }
    }
}

impl NonBlockingClientEnd {
    /// Appends bytes to the server's input, unless the input has ended. Returns the number of bytes that are still unread.
    pub fn send(&self, bytes: &[u8]) -> usize {
        let mut state = self.0.lock();
        if !state.has_input_ended {
            state.input.extend(bytes);
            state.wake_server();
        }
        state.input.len()
    }

    /// Returns whether the server has read all input. If not, this end is notified when it has.
    pub fn is_drained(&self) -> bool {
        let mut state = self.0.lock();
        state.awaits_capacity = !state.input.is_empty();
        !state.awaits_capacity
    }

    /// Lets the server buffer extra output in `reserve`, so that a burst need not wait for the client's thread.
    pub fn use_reserve(&self, reserve: Arc<BufferReserve>) {
        self.0.lock().backlog.get_or_insert_with(|| Box::new(Backlog { reserve, buffers: VecDeque::new() }));
    }

    /// Takes one buffer of output, and tells whether it is the last. If more output remains, this end is notified again.
    pub fn receive(&self) -> (Vec<u8>, bool) {
        let mut state = self.0.lock();
        let bytes = state.take_output();
        if state.output.is_empty() {
            return (bytes, state.has_output_ended);
        }
        wake_client(state);
        (bytes, false)
    }

    /// Returns whether the server has ended its output, even if unread output remains.
    pub fn has_ended(&self) -> bool {
        self.0.lock().has_output_ended
    }

    /// Half-closes the stream: the server reads end of input, but can still write.
    pub fn finish(&self) {
        self.0.lock().end_input();
    }
}

impl Drop for NonBlockingClientEnd {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        (state.client, state.output, state.backlog) = (ClientWaker::Gone, Vec::new(), None);
        state.end_input();
    }
}

impl ServerEnd {
    pub fn peer_chain(&self) -> Vec<Vec<u8>> {
        self.0.lock().peer_chain.to_vec()
    }

    /// Calls `on_ready` now, and whenever a read or write may make progress. After each call, [`Self::rearm_ready_callback`]
    /// must enable the next call.
    pub fn set_ready_callback(&self, on_ready: impl Fn() + Send + 'static) {
        let mut state = self.0.lock();
        state.on_ready = Some(Box::new(on_ready));
        state.is_signalled = false;
        state.wake_server();
    }

    /// Enables the next call of the ready callback. Returns true if the client has ended the input.
    pub fn rearm_ready_callback(&self) -> bool {
        let mut state = self.0.lock();
        state.is_signalled = false;
        state.has_input_ended
    }

    /// Ends the output. The client can still send.
    pub(crate) fn finish(&self) {
        let mut state = self.0.lock();
        state.has_output_ended = true;
        wake_client(state);
    }

    #[inline(never)]
    pub(crate) fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.0.lock();
        if state.input.is_empty() && !state.has_input_ended {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut has_news = state.input.len() == INPUT_BYTES_MAX;
        let count = buffer.len().min(state.input.len());
        state.input.read_exact(&mut buffer[..count])?;
        if state.input.is_empty() {
            state.input = VecDeque::new();
            has_news |= std::mem::take(&mut state.awaits_capacity);
        }
        if has_news {
            wake_client(state);
        }
        Ok(count)
    }

    #[inline(never)]
    pub(crate) fn write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut state = self.0.lock();
        if state.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if let ClientWaker::Gone = state.client {
            return Ok(pieces.iter().map(|piece| piece.len()).sum());
        }
        let (before, mut count) = (state.output.len(), 0);
        'pieces: for piece in pieces {
            let mut rest = &piece[..];
            while !rest.is_empty() {
                if !state.make_output_room() {
                    break 'pieces;
                }
                let taken = rest.len().min(OUTPUT_BYTES_MAX - state.output.len());
                state.output.extend_from_slice(&rest[..taken]);
                (rest, count) = (&rest[taken..], count + taken);
            }
        }
        if count == 0 && before == OUTPUT_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if before == 0 {
            wake_client(state);
        }
        Ok(count)
    }
}

impl Drop for ServerEnd {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        (state.is_closed, state.on_ready) = (true, None);
        drop(state);
        self.finish();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::sync::mpsc;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_sender_waits_at_the_limit_and_the_end_follows_its_last_bytes() {
        let (client, server) = pipe();
        let (bytes, mut buffer) = ([7; INPUT_BYTES_MAX + 3], [0; 2 * INPUT_BYTES_MAX]);
        let mut sending = pin!(client.send(&bytes));
        assert_eq!(poll(sending.as_mut()), Poll::Pending);
        assert_eq!(server.read(&mut buffer).ok(), Some(INPUT_BYTES_MAX));
        assert_eq!(server.read(&mut buffer).map_err(|e| e.kind()), Err(io::ErrorKind::WouldBlock));
        assert_eq!(poll(sending), Poll::Ready(Ok(())));
        client.finish();
        assert!(server.rearm_ready_callback());
        server.finish();
        assert_eq!(poll(pin!(client.receive())), Poll::Ready(Err(Closed)));
        assert_eq!([server.read(&mut buffer).ok(), server.read(&mut buffer).ok()], [Some(3), Some(0)]);
    }

    #[test]
    fn a_blocked_server_is_signalled_once_and_its_output_outlives_it() {
        let ((client, server), (ready, signals)) = (pipe(), mpsc::channel());
        server.set_ready_callback(move || ready.send(()).expect("the test listens"));
        assert_eq!((signals.try_iter().count(), server.rearm_ready_callback()), (1, false));
        let write = |bytes: &[u8]| server.write(&[IoSlice::new(bytes)]).map_err(|e| e.kind());
        assert_eq!(write(&[1; OUTPUT_BYTES_MAX + 1]), Ok(OUTPUT_BYTES_MAX));
        assert_eq!(write(b"end"), Err(io::ErrorKind::WouldBlock));
        assert_eq!(poll(pin!(client.receive())), Poll::Ready(Ok(vec![1; OUTPUT_BYTES_MAX])));
        assert_eq!(signals.try_iter().count(), 1);
        assert_eq!(poll(pin!(client.send(b"more"))), Poll::Ready(Ok(())));
        assert_eq!(signals.try_iter().count(), 0, "the server has not reacted to the last one");
        assert_eq!(write(b"end"), Ok(3));
        drop(server);
        assert_eq!(poll(pin!(client.send(b"late"))), Poll::Ready(Err(Closed)));
        assert_eq!(poll(pin!(client.receive())), Poll::Ready(Ok(b"end".to_vec())));
        assert_eq!(poll(pin!(client.receive())), Poll::Ready(Err(Closed)));
    }

    #[test]
    fn a_burst_waits_in_the_reserve_and_arrives_in_order() {
        let (reserve, (sender, inbox)) =
            (Arc::new(BufferReserve::default()), platform::inbox::inbox(Box::new(Notify::new())));
        let burst: Vec<u8> = (0..251).cycle().take((BACKLOG_BUFFERS_MAX + 1) * OUTPUT_BYTES_MAX).collect();
        let filled = |expected: usize| {
            let (client, server) = pipe();
            let client = client.into_polled(sender.clone(), 7);
            client.use_reserve(reserve.clone());
            assert_eq!(server.write(&[IoSlice::new(&burst), IoSlice::new(b"more")]).ok(), Some(expected));
            client
        };
        let others: Vec<_> = (0..RESERVE_BUFFERS / BACKLOG_BUFFERS_MAX).map(|_| filled(burst.len())).collect();
        drop((filled(OUTPUT_BYTES_MAX), others));
        let client = filled(burst.len());
        for (index, expected) in burst.chunks(OUTPUT_BYTES_MAX).enumerate() {
            let mut news = Vec::new();
            inbox.take(&mut news);
            assert!(news.contains(&7));
            assert_eq!(client.receive(), (expected.to_vec(), index == BACKLOG_BUFFERS_MAX));
        }
    }

    #[test]
    fn a_polled_client_gets_news_and_its_input_outlives_it() {
        let ((client, server), (sender, inbox)) = (pipe(), platform::inbox::inbox(Box::new(Notify::new())));
        let (client, mut buffer) = (client.into_polled(sender, 7), [0; 4]);
        let news = || {
            let mut keys = Vec::new();
            inbox.take(&mut keys);
            keys
        };
        let write = |bytes: &[u8]| server.write(&[IoSlice::new(bytes)]).ok();
        assert_eq!((client.send(b"123456"), client.is_drained()), (6, false));
        assert_eq!((server.read(&mut buffer).ok(), news()), (Some(4), vec![]));
        assert_eq!((server.read(&mut buffer).ok(), news(), client.is_drained()), (Some(2), vec![7], true));
        assert_eq!((write(b"a"), write(b"b"), news()), (Some(1), Some(1), vec![7]));
        assert_eq!(client.receive(), (b"ab".to_vec(), false));
        client.send(b"bye");
        drop(client);
        assert_eq!((write(b"late"), news()), (Some(4), vec![]));
        assert_eq!([server.read(&mut buffer).ok(), server.read(&mut buffer).ok()], [Some(3), Some(0)]);
    }
}
