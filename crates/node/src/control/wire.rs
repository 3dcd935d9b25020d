//! The socket of a connection between nodes, wrapped for tokio. A shard polls a [`Wire`] directly, so the wrapper can be
//! removed when the connection moves to a shard.

use std::io::{self, IoSlice, Read, Write};

use net::wire::Wire;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A [`Wire`] that can be awaited.
pub struct AsyncWire(AsyncFd<Wire>);

impl AsyncWire {
    /// Registers the wire with this thread's runtime.
    #[allow(unsafe_code, reason = "the only way to register a socket that tokio did not make")]
    pub fn new(wire: Wire) -> io::Result<AsyncWire> {
        // SAFETY: a `Wire` owns its socket and returns the same descriptor as long as it lives. It closes the socket only when
        // it is dropped; `AsyncFd` deregisters it before that.
        unsafe { AsyncFd::register(wire) }.map(AsyncWire).map_err(io::Error::from)
    }

    /// Deregisters the wire and returns it.
    pub fn into_wire(self) -> Wire {
        self.0.into_inner()
    }

    /// Waits until the wire may be readable, or writable if `want_write`. The caller must then read (and write) until
    /// `WouldBlock` before it waits again.
    pub async fn ready(&self, want_write: bool) -> io::Result<()> {
        let interest = if want_write { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        self.0.ready(interest).await?.clear_ready();
        Ok(())
    }

    /// Reads the available bytes. A result of 0 means that the other side has closed the connection.
    pub fn try_read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.get_mut().read(buffer)
    }

    /// Writes as many bytes as the socket accepts without blocking.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(&[IoSlice::new(bytes)])
    }

    /// See [`Wire::keying_material`].
    pub fn keying_material(&self) -> Option<[u8; 32]> {
        self.0.get_ref().keying_material()
    }

    /// Writes these bytes, and all that TLS has buffered.
    pub async fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.try_write(bytes) {
                Ok(count) => bytes = &bytes[count..],
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.ready(true).await?,
                Err(e) => return Err(e),
            }
        }
        while !self.try_flush()? {
            self.ready(true).await?;
        }
        Ok(())
    }

    /// Writes the bytes that are still in the TLS buffer. Returns `true` if none are left.
    pub fn try_flush(&mut self) -> io::Result<bool> {
        self.0.get_mut().flush_unsent()
    }
}

#[cfg(test)]
mod tests {
    use mio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn a_wire_that_was_taken_back_is_open_and_can_be_registered_again() {
        let (near, mut far) = UnixStream::pair().unwrap();
        let mut wire = Wire::plain(near);
        for byte in [1, 2] {
            let (mut awaited, mut buffer) = (AsyncWire::new(wire).unwrap(), [0; 2]);
            far.write_all(&[byte]).unwrap();
            awaited.ready(false).await.unwrap();
            assert_eq!((awaited.try_read(&mut buffer).unwrap(), buffer[0]), (1, byte));
            wire = awaited.into_wire();
        }
    }
}
