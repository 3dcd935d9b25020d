//! A reference-counted buffer that is filled once, from front to back. A socket is read straight into it, and its pages are not
//! touched before their bytes arrive (decisions/speed.md#large-payloads-are-read-in-place).

#![allow(unsafe_code, reason = "no safe function reads into an `Arc` without clearing it first")]

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::Arc;

/// A buffer of a fixed length that becomes an `Arc<[u8]>` when it is full.
pub struct FillBuffer {
    /// The storage. No other reference to this `Arc` exists.
    bytes: Arc<[MaybeUninit<u8>]>,
    filled: usize,
    /// Offset up to which the buffer has been zeroed. All bytes before this offset or before `filled` are initialised.
    cleared: usize,
}

impl FillBuffer {
    pub fn new(length: usize) -> FillBuffer {
        FillBuffer { bytes: Arc::new_uninit_slice(length), filled: 0, cleared: 0 }
    }

    /// Returns the number of bytes until the buffer is full.
    pub fn remaining_len(&self) -> usize {
        self.bytes.len() - self.filled
    }

    /// Appends as many bytes as fit, and returns their number.
    pub fn extend(&mut self, bytes: &[u8]) -> usize {
        let (from, count) = (self.filled, bytes.len().min(self.remaining_len()));
        self.storage_mut()[from..from + count].write_copy_of_slice(&bytes[..count]);
        self.filled += count;
        count
    }

    /// Replaces the first bytes, which must exist.
    pub fn overwrite_front(&mut self, bytes: &[u8]) {
        self.storage_mut()[..bytes.len()].write_copy_of_slice(bytes);
    }

    /// Receives up to `most` bytes in one system call. If they fill the buffer, the same call continues into `behind`.
    /// Returns the total number of bytes received.
    pub fn receive(&mut self, socket: BorrowedFd<'_>, most: usize, behind: &mut [u8]) -> io::Result<usize> {
        let (from, length) = (self.filled, most.min(self.remaining_len()));
        let length_behind = if length == self.remaining_len() { behind.len() } else { 0 };
        let pieces = [
            libc::iovec { iov_base: self.storage_mut()[from..].as_mut_ptr().cast(), iov_len: length },
            libc::iovec { iov_base: behind.as_mut_ptr().cast(), iov_len: length_behind },
        ];
        // SAFETY: both pieces lie within slices that this call borrows exclusively.
        let count = unsafe { libc::readv(socket.as_raw_fd(), pieces.as_ptr(), 2) };
        let count = usize::try_from(count).map_err(|_| io::Error::last_os_error())?;
        self.filled += count.min(length);
        Ok(count)
    }

    /// Lets `read` fill up to `most` bytes. The bytes are zeroed first, but each byte at most once.
    pub fn read_with(&mut self, most: usize, read: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<usize> {
        let (from, to) = (self.filled, self.filled + most.min(self.remaining_len()));
        let cleared = self.cleared.clamp(from, to);
        self.storage_mut()[cleared..to].fill(MaybeUninit::new(0));
        self.cleared = self.cleared.max(to);
        // SAFETY: the range ends at or before `self.cleared`, so its bytes are initialised.
        let count = read(unsafe { self.storage_mut()[from..to].assume_init_mut() })?.min(to - from);
        self.filled += count;
        Ok(count)
    }

    /// Returns the bytes; `None` if the buffer is not full.
    pub fn finish(self) -> Option<Arc<[u8]>> {
        // SAFETY: the buffer is full, so all bytes are before `filled` and are initialised.
        (self.remaining_len() == 0).then(|| unsafe { self.bytes.assume_init() })
    }

    fn storage_mut(&mut self) -> &mut [MaybeUninit<u8>] {
        Arc::get_mut(&mut self.bytes).expect("the buffer has no other reference")
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn each_way_to_fill_it_goes_on_where_the_last_one_ended() {
        let (mut writer, reader) = UnixStream::pair().unwrap();
        writer.write_all(b"fghijNEXT").unwrap();
        let (mut buffer, mut behind) = (FillBuffer::new(10), [0; 8]);
        assert_eq!(buffer.extend(b"abc"), 3);
        assert_eq!(buffer.read_with(4, |space| (&b"de"[..]).read(space)).unwrap(), 2);
        assert_eq!(buffer.receive(reader.as_fd(), 2, &mut behind).unwrap(), 2);
        assert_eq!(buffer.receive(reader.as_fd(), 100, &mut behind).unwrap(), 7);
        assert_eq!((buffer.extend(b"late"), &behind[..5]), (0, &b"NEXT\0"[..]));
        buffer.overwrite_front(b"AB");
        assert_eq!(*buffer.finish().unwrap(), *b"ABcdefghij");
    }

    #[test]
    fn bytes_that_were_never_written_cannot_be_read() {
        let mut buffer = FillBuffer::new(10);
        let exaggerate = |space: &mut [u8]| {
            assert_eq!(space, [0; 4]);
            Ok(10)
        };
        assert_eq!(buffer.read_with(4, exaggerate).unwrap(), 4);
        assert!(buffer.finish().is_none());
    }
}
