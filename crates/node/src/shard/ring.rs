//! Reads from, or writes to, many sockets in one system call, by io_uring (decisions/speed.md#fewer-wake-ups-and-system-calls).
//!
//! No operation waits, so the kernel has finished with sockets and buffers when the call returns. epoll still tells which
//! sockets are ready. A failed operation counts as 0 bytes, and the caller repeats it with a plain system call. The kernel
//! reports a socket error only once, so that call may only find that the connection has ended. That is enough: as in EMQ X
//! 4.4, a reset and a close of a connected client are both `tcp_closed`.
#![allow(unsafe_code, reason = "the kernel gets pointers; each block says how long they are good")]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use io_uring::types::Fd;
use io_uring::{IoUring, opcode, squeue};

/// Maximum number of operations in one io_uring system call.
pub const BATCH_MAX: usize = 32;
/// Minimum size of an io_uring batch. Fewer operations are cheaper as single system calls.
pub const BATCH_MIN: usize = 3;

/// The number of bytes that each operation of a batch has transferred, in order.
pub type BatchByteCounts = [usize; BATCH_MAX];

/// The io_uring instance of one thread; `None` if the system does not allow io_uring.
#[derive(Default)]
pub struct Ring(Option<IoUring>);

impl Ring {
    /// Opens a ring for the calling thread. Fails before Linux 6.1, and in most containers.
    pub fn open() -> io::Result<Ring> {
        let ring =
            IoUring::builder().setup_single_issuer().setup_defer_taskrun().setup_submit_all().build(BATCH_MAX as u32);
        Ok(Ring(Some(ring?)))
    }

    pub fn is_open(&self) -> bool {
        self.0.is_some()
    }

    /// Reads from each socket into its buffer.
    pub fn receive<'a>(&mut self, reads: impl Iterator<Item = (BorrowedFd<'a>, &'a mut [u8])>) -> BatchByteCounts {
        let operations = reads.map(|(socket, buffer)| {
            let read = opcode::Recv::new(Fd(socket.as_raw_fd()), buffer.as_mut_ptr(), buffer.len() as u32);
            read.flags(libc::MSG_DONTWAIT).build()
        });
        // SAFETY: sockets and buffers are borrowed until this function returns.
        unsafe { self.run_operations(operations) }
    }

    /// Writes as many bytes to each socket as it accepts without blocking.
    pub fn send<'a>(&mut self, writes: impl Iterator<Item = (BorrowedFd<'a>, &'a [u8])>) -> BatchByteCounts {
        let operations = writes.map(|(socket, bytes)| {
            let write = opcode::Send::new(Fd(socket.as_raw_fd()), bytes.as_ptr(), bytes.len() as u32);
            write.flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL).build()
        });
        // SAFETY: sockets and buffers are borrowed until this function returns.
        unsafe { self.run_operations(operations) }
    }

    /// Runs the first [`BATCH_MAX`] operations.
    ///
    /// # Safety
    /// The operations must not wait, and their sockets and buffers must stay valid until this function returns.
    unsafe fn run_operations(&mut self, operations: impl Iterator<Item = squeue::Entry>) -> BatchByteCounts {
        let mut counts = [0; BATCH_MAX];
        let Some(ring) = &mut self.0 else { return counts };
        let mut queue = ring.submission();
        for (number, operation) in (0..).zip(operations.take(BATCH_MAX)) {
            // SAFETY: each operation completes in the loop below, or the ring is closed before the operation has begun.
            unsafe { queue.push(&operation.user_data(number)) }.expect("the ring is empty between batches");
        }
        let mut open = queue.len();
        drop(queue);
        while open > 0 {
            let outcome = ring.submit_and_wait(open);
            for done in ring.completion() {
                counts[done.user_data() as usize] = usize::try_from(done.result()).unwrap_or(0);
                open -= 1;
            }
            if let Err(error) = outcome
                && error.kind() != io::ErrorKind::Interrupted
            {
                tracing::warn!(%error, "io_uring has failed, and this thread goes on without it");
                self.0 = None;
                break;
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    /// Blocking sockets, so that an operation that waits would hang the test.
    fn pairs() -> [(UnixStream, UnixStream); 3] {
        [(); 3].map(|()| UnixStream::pair().expect("two sockets"))
    }

    #[test]
    fn silent_and_closed_sockets_count_as_no_bytes_and_hold_up_no_other() {
        let mut ring = Ring::open().unwrap_or_default();
        let [(silent, _far), (closed, _), (busy, mut far)] = pairs();
        far.write_all(b"hello").expect("room");
        let mut buffer = [0; 12];
        let sockets = [&silent, &closed, &busy].map(AsFd::as_fd);
        let counts = ring.receive(sockets.into_iter().zip(buffer.chunks_mut(4)));
        let expected = if ring.is_open() { (4, &b"hell"[..]) } else { (0, &[0; 4][..]) };
        assert_eq!((&counts[..2], (counts[2], &buffer[8..])), (&[0, 0][..], expected));
    }

    #[test]
    fn a_full_socket_takes_a_part_and_then_nothing() {
        let Ok(mut ring) = Ring::open() else { return };
        let [(full, _far), (other, mut far), _] = pairs();
        let large = vec![7; 16 << 20];
        let counts = ring.send([(full.as_fd(), &large[..]), (full.as_fd(), b"x"), (other.as_fd(), b"hi")].into_iter());
        assert!((1..large.len()).contains(&counts[0]) && counts[1..3] == [0, 2], "{counts:?}");
        let mut got = [0; 2];
        far.read_exact(&mut got).expect("they were sent");
        assert_eq!(&got, b"hi");
    }
}
