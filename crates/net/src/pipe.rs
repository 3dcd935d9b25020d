//! A byte stream in memory between a task and a thread that polls. It needs no file descriptor, and no buffer while it is idle.
//! Each direction has a limit, which provides back-pressure.

use std::io::{self, IoSlice};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Most bytes that wait for the thread, and for the task.
const INPUT_BYTES_MAX: usize = 16 << 10;
const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// The end of the task, which acts as the client. Dropping it closes the stream.
pub struct ClientEnd(Arc<Pipe>);

/// The end of the thread. It behaves like a non-blocking socket. Dropping it closes the stream.
pub struct ServerEnd(Arc<Pipe>);

/// The server has closed the stream.
#[derive(Debug, PartialEq, Eq)]
pub struct Closed;

pub fn pipe() -> (ClientEnd, ServerEnd) {
    let pipe = Arc::new(Pipe::default());
    (ClientEnd(pipe.clone()), ServerEnd(pipe))
}

#[derive(Default)]
struct Pipe {
    state: Mutex<State>,
    /// Wakes the client.
    changed: Notify,
}

#[derive(Default)]
struct State {
    input: Vec<u8>,
    output: Vec<u8>,
    has_input_ended: bool,
    has_output_ended: bool,
    /// One end was dropped.
    is_closed: bool,
    on_ready: Option<Box<dyn Fn() + Send>>,
    /// `on_ready` was called, and the server has not reacted yet.
    is_signalled: bool,
}

impl State {
    fn signal(&mut self) {
        if let Some(on_ready) = self.on_ready.as_ref().filter(|_| !self.is_signalled) {
            self.is_signalled = true;
            on_ready();
        }
    }
}

impl ClientEnd {
    /// Sends all bytes. Waits while the server does not read.
    pub async fn send(&self, mut bytes: &[u8]) -> Result<(), Closed> {
        self.until(|state| {
            if state.is_closed {
                return Some(Err(Closed));
            }
            if let count @ 1.. = append(&mut state.input, bytes, INPUT_BYTES_MAX) {
                bytes = &bytes[count..];
                state.signal();
            }
            bytes.is_empty().then_some(Ok(()))
        })
        .await
    }

    /// Waits for output of the server, and takes all of it. Fails after the last bytes.
    pub async fn receive(&self) -> Result<Vec<u8>, Closed> {
        self.until(|state| {
            if state.output.is_empty() {
                return state.has_output_ended.then_some(Err(Closed));
            }
            if state.output.len() == OUTPUT_BYTES_MAX {
                state.signal();
            }
            Some(Ok(std::mem::take(&mut state.output)))
        })
        .await
    }

    /// Ends the input of the server, which can still write.
    pub fn finish(&self) {
        let mut state = self.0.state.lock();
        state.has_input_ended = true;
        state.signal();
    }

    /// Waits until the server has closed the stream, also if output is left.
    pub async fn closed(&self) {
        self.until(|state| state.is_closed.then_some(())).await;
    }

    async fn until<T>(&self, mut attempt: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            // This future gets every `notify_waiters` from its creation on.
            let changed = self.0.changed.notified();
            if let Some(outcome) = attempt(&mut self.0.state.lock()) {
                return outcome;
            }
            changed.await;
        }
    }
}

impl Drop for ClientEnd {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.finish();
    }
}

impl ServerEnd {
    /// Has `on_ready` called now, and whenever a read or write may get further. After a call, [`Self::rearm`] allows the next one.
    pub fn watch(&self, on_ready: impl Fn() + Send + 'static) {
        let mut state = self.0.state.lock();
        state.on_ready = Some(Box::new(on_ready));
        state.is_signalled = false;
        state.signal();
    }

    /// Returns true if the client has ended the input.
    pub fn rearm(&self) -> bool {
        let mut state = self.0.state.lock();
        state.is_signalled = false;
        state.has_input_ended
    }

    /// Ends the output. The client can still send.
    pub(crate) fn finish(&self) {
        self.0.state.lock().has_output_ended = true;
        self.0.changed.notify_waiters();
    }

    #[inline(never)]
    pub(crate) fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.0.state.lock();
        if state.input.is_empty() && !state.has_input_ended {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if state.input.len() == INPUT_BYTES_MAX {
            self.0.changed.notify_waiters();
        }
        let count = buffer.len().min(state.input.len());
        buffer[..count].copy_from_slice(&state.input[..count]);
        state.input = state.input[count..].to_vec();
        Ok(count)
    }

    #[inline(never)]
    pub(crate) fn write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut state = self.0.state.lock();
        if state.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if state.output.len() == OUTPUT_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = pieces.iter().map(|piece| append(&mut state.output, piece, OUTPUT_BYTES_MAX)).sum();
        drop(state);
        self.0.changed.notify_waiters();
        Ok(count)
    }
}

impl Drop for ServerEnd {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        (state.is_closed, state.on_ready) = (true, None);
        drop(state);
        self.finish();
    }
}

/// Appends as many bytes as fit, and returns their number.
fn append(buffer: &mut Vec<u8>, bytes: &[u8], bytes_max: usize) -> usize {
    let count = bytes.len().min(bytes_max - buffer.len());
    buffer.extend_from_slice(&bytes[..count]);
    count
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
        assert!(server.rearm());
        server.finish();
        assert_eq!(poll(pin!(client.receive())), Poll::Ready(Err(Closed)));
        assert_eq!([server.read(&mut buffer).ok(), server.read(&mut buffer).ok()], [Some(3), Some(0)]);
    }

    #[test]
    fn a_blocked_server_is_signalled_once_and_its_output_outlives_it() {
        let ((client, server), (ready, signals)) = (pipe(), mpsc::channel());
        server.watch(move || ready.send(()).expect("the test listens"));
        assert_eq!((signals.try_iter().count(), server.rearm()), (1, false));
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
}
