//! Tools for the fuzz tests of code that reads from a peer: a stream in memory, and a measure of the heap.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Runtime};

use crate::harness::Random;

/// The lengths of the pieces in which bytes arrive. They repeat.
#[derive(Clone, Copy, Debug)]
pub struct Cuts(pub [usize; 3]);

impl Cuts {
    pub const NONE: Cuts = Cuts([usize::MAX; 3]);

    pub fn random(random: &mut Random) -> Cuts {
        Cuts([(); 3].map(|()| random.choose(&[1, 1, 2, 3, 4, 5, 7, 13, 33, 100, 1000])))
    }

    /// Takes the next piece.
    pub fn take<'a>(&mut self, bytes: &mut &'a [u8]) -> &'a [u8] {
        self.0.rotate_left(1);
        bytes.split_off(..self.0[0].min(bytes.len())).unwrap()
    }
}

/// A server that sends these bytes whatever it gets, and then closes the connection. The reader has to wait for each piece.
pub struct Script {
    bytes: Vec<u8>,
    sent: usize,
    cuts: Cuts,
    has_waited: bool,
    reads_at_end: usize,
    /// Tells whether these bytes end an answer. No piece then reaches into the next one, which has not been asked for yet.
    pub ends_answer: Option<fn(&[u8]) -> bool>,
}

impl Script {
    pub fn new(bytes: &[u8], cuts: Cuts) -> Box<Script> {
        Box::new(Script { bytes: bytes.into(), sent: 0, cuts, has_waited: false, reads_at_end: 0, ends_answer: None })
    }
}

impl AsyncRead for Script {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let script = self.get_mut();
        script.has_waited ^= true;
        if script.has_waited {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let piece = script.cuts.take(&mut &script.bytes[script.sent..]);
        let end =
            script.ends_answer.and_then(|ends| (1..piece.len()).find(|end| ends(&script.bytes[..script.sent + end])));
        let piece = &piece[..end.unwrap_or(piece.len()).min(to.remaining())];
        script.reads_at_end += usize::from(piece.is_empty());
        assert!(script.reads_at_end < 20, "the reader spins without getting a byte");
        to.put_slice(piece);
        script.sent += piece.len();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Script {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Gives readers their timers.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());

/// Runs a reader of a [`Script`]. A loop polls it, as a turn of the runtime for each piece would take most of the time.
pub fn finish<T>(reader: impl Future<Output = T>) -> T {
    let (_timers, mut reader) = (RUNTIME.enter(), std::pin::pin!(reader));
    loop {
        if let Poll::Ready(outcome) = reader.as_mut().poll(&mut Context::from_waker(std::task::Waker::noop())) {
            return outcome;
        }
    }
}

/// Lets a reader take the bytes at once and in pieces. Both times it must have the same outcome, and stay within the memory.
pub fn read_both_ways<T: PartialEq + Debug>(
    bytes: &[u8],
    cuts: Cuts,
    heap_bytes_max: usize,
    reader: impl AsyncFn(Box<Script>) -> T,
) -> T {
    LazyLock::force(&RUNTIME);
    let [whole, cut] = [Cuts::NONE, cuts].map(|cuts| {
        let script = Script::new(bytes, cuts);
        let (outcome, peak) = heap_peak(|| finish(reader(script)));
        assert!(peak <= heap_bytes_max, "{peak} bytes of memory for {}", bytes.escape_ascii());
        outcome
    });
    assert_eq!(whole, cut, "{cuts:?} of {}", bytes.escape_ascii());
    whole
}

thread_local! {
    /// The bytes that this thread has allocated and not freed, and their maximum.
    static HEAP: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

/// Returns the result of `work`, and the most bytes by which it has grown the heap.
pub fn heap_peak<T>(work: impl FnOnce() -> T) -> (T, usize) {
    HEAP.set((0, 0));
    (work(), HEAP.get().1 as usize)
}

struct Measuring;

#[global_allocator]
static ALLOCATOR: Measuring = Measuring;

fn grow(bytes: isize) {
    let (now, peak) = HEAP.get();
    HEAP.set((now + bytes, peak.max(now + bytes)));
}

#[allow(unsafe_code, reason = "a measuring allocator has to implement an unsafe trait")]
// SAFETY: every call is passed on unchanged to the system's allocator.
unsafe impl GlobalAlloc for Measuring {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        grow(layout.size() as isize);
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        grow(layout.size() as isize);
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        grow(-(layout.size() as isize));
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        grow(bytes as isize - layout.size() as isize);
        unsafe { System.realloc(block, layout, bytes) }
    }
}
