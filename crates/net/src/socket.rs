//! The socket of a connection: TCP or Unix.

use std::io::{self, IoSlice, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};

use mio::event::Source;
use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token};

/// A connected, non-blocking socket.
#[derive(Debug)]
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// Counts of bytes and data segments of a TCP connection, including the overhead of TLS and WebSocket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketTraffic {
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub segments_in: u32,
    pub segments_out: u32,
}

/// Makes the same call on either kind of socket.
macro_rules! either {
    ($socket:expr, $inner:ident => $call:expr) => {
        match $socket {
            Socket::Tcp($inner) => $call,
            Socket::Unix($inner) => $call,
        }
    };
}

impl Socket {
    /// Returns the kernel's state of a TCP connection.
    #[allow(unsafe_code, reason = "no safe library has this option")]
    fn tcp_info(&self) -> Option<libc::tcp_info> {
        // SAFETY: the structure consists of integers, so all zeros is a valid value.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let mut length = size_of_val(&info) as libc::socklen_t;
        // SAFETY: the socket is open. The kernel writes at most `length` bytes; older kernels write less.
        let failed = unsafe {
            let info = (&raw mut info).cast();
            libc::getsockopt(self.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, info, &raw mut length)
        };
        (failed == 0).then_some(info)
    }

    /// Returns the milliseconds since the kernel has last received data; 0 for a Unix socket.
    pub fn silence_ms(&self) -> u64 {
        self.tcp_info().map_or(0, |info| info.tcpi_last_data_recv.into())
    }

    /// Returns the bytes in the kernel that the peer has not taken yet.
    #[allow(unsafe_code, reason = "no safe library has this request")]
    pub fn untaken_bytes(&self) -> usize {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the socket is open, and this request writes one integer. After a failure that stays 0.
        unsafe { libc::ioctl(self.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
        usize::try_from(bytes).unwrap_or(0)
    }

    /// Returns the kernel's traffic counters for a TCP connection; zeros for a Unix socket.
    pub fn traffic(&self) -> SocketTraffic {
        let Some(info) = self.tcp_info() else { return SocketTraffic::default() };
        SocketTraffic {
            bytes_in: info.tcpi_bytes_received,
            bytes_out: (info.tcpi_bytes_sent + u64::from(info.tcpi_notsent_bytes))
                .saturating_sub(info.tcpi_bytes_retrans),
            segments_in: info.tcpi_data_segs_in,
            segments_out: info.tcpi_data_segs_out,
        }
    }

    /// Closes one or both directions of the connection.
    pub fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        either!(self, socket => socket.shutdown(how))
    }
}

impl From<TcpStream> for Socket {
    fn from(tcp: TcpStream) -> Socket {
        Socket::Tcp(tcp)
    }
}

impl From<UnixStream> for Socket {
    fn from(unix: UnixStream) -> Socket {
        Socket::Unix(unix)
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        either!(self, socket => socket.read(buffer))
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        either!(self, socket => socket.write(bytes))
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match pieces {
            // The kernel handles a `send` faster than a `writev`.
            [one] => self.write(one),
            _ => either!(self, socket => socket.write_vectored(pieces)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        either!(self, socket => socket.flush())
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        either!(self, socket => socket.as_fd())
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> RawFd {
        either!(self, socket => socket.as_raw_fd())
    }
}

impl Source for Socket {
    fn register(&mut self, registry: &Registry, token: Token, interests: Interest) -> io::Result<()> {
        either!(self, socket => socket.register(registry, token, interests))
    }

    fn reregister(&mut self, registry: &Registry, token: Token, interests: Interest) -> io::Result<()> {
        either!(self, socket => socket.reregister(registry, token, interests))
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        either!(self, socket => socket.deregister(registry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_counts_the_bytes_of_tcp_only() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut server = Socket::from(TcpStream::from_std(listener.accept().unwrap().0));
        client.write_all(b"hello").unwrap();
        server.read_exact(&mut [0; 5]).unwrap();
        server.write_all(b"hi").unwrap();
        client.read_exact(&mut [0; 2]).unwrap();
        let traffic = server.traffic();
        assert_eq!((traffic.bytes_in, traffic.bytes_out), (5, 2));
        assert!(traffic.segments_in > 0 && traffic.segments_out > 0, "{traffic:?}");
        assert_eq!(Socket::from(UnixStream::pair().unwrap().0).traffic(), SocketTraffic::default());
    }
}
