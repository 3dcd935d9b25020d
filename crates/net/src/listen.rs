//! Listening sockets. Each shard has a socket of its own for each listener, all on one address (SO_REUSEPORT), so that a client
//! need not be passed on after its accept. A plain bind before that shows whether another program has the port. Unix sockets have
//! no SO_REUSEPORT: there all shards share one socket.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use mio::event::Source;
use mio::{Interest, Registry, Token};
use platform::host::check_client_descriptor;
use socket2::{Domain, Protocol, SockAddr, Socket, Type};

/// Mode of a Unix socket: the user of the node and its group may connect.
const UNIX_MODE: u32 = 0o660;
/// Maximum length of a Unix socket's path. It leaves space for the suffix of the temporary name.
const UNIX_PATH_BYTES_MAX: usize = 103;

/// Seconds after which `TCP_DEFER_ACCEPT` lets a silent connection be accepted anyway. This is the kernel's minimum.
const DEFER_SECONDS: libc::c_int = 1;

/// A socket that clients connect to.
#[derive(Debug)]
pub enum ListenSocket {
    Tcp(mio::net::TcpListener),
    Unix(mio::net::UnixListener),
}

impl ListenSocket {
    /// Accepts a client and returns its address. A client of a Unix socket has no address, and gets that of localhost.
    pub fn accept(&self) -> io::Result<(crate::socket::Socket, SocketAddr)> {
        match self {
            ListenSocket::Tcp(socket) => {
                let (tcp, peer) = socket.accept()?;
                Ok((check_client_descriptor(tcp)?.into(), peer))
            }
            ListenSocket::Unix(socket) => {
                let (unix, _) = socket.accept()?;
                Ok((check_client_descriptor(unix)?.into(), SocketAddr::from((Ipv4Addr::LOCALHOST, 0))))
            }
        }
    }
}

impl AsFd for ListenSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            ListenSocket::Tcp(socket) => socket.as_fd(),
            ListenSocket::Unix(socket) => socket.as_fd(),
        }
    }
}

impl Source for ListenSocket {
    fn register(&mut self, registry: &Registry, token: Token, interests: Interest) -> io::Result<()> {
        match self {
            ListenSocket::Tcp(socket) => socket.register(registry, token, interests),
            ListenSocket::Unix(socket) => socket.register(registry, token, interests),
        }
    }

    fn reregister(&mut self, registry: &Registry, token: Token, interests: Interest) -> io::Result<()> {
        match self {
            ListenSocket::Tcp(socket) => socket.reregister(registry, token, interests),
            ListenSocket::Unix(socket) => socket.reregister(registry, token, interests),
        }
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        match self {
            ListenSocket::Tcp(socket) => socket.deregister(registry),
            ListenSocket::Unix(socket) => socket.deregister(registry),
        }
    }
}

/// The file of a Unix socket. Dropping it removes the file, unless another one has replaced it.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    inode: (u64, u64),
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let there = fs::symlink_metadata(&self.path);
        if there.is_ok_and(|there| (there.dev(), there.ino()) == self.inode) {
            // If the socket file cannot be removed, the next start replaces it.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Listens on a path that no other process uses. The file of a dead process is replaced.
pub fn bind_unix(path: &Path, backlog: u32, shards: usize) -> io::Result<(SocketFile, Vec<ListenSocket>)> {
    let refused = |kind, why: &str| Err(io::Error::new(kind, format!("{} {why}", path.display())));
    match fs::symlink_metadata(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(e),
        Ok(there) if !there.file_type().is_socket() => {
            return refused(io::ErrorKind::AlreadyExists, "is there and is no socket; move it away");
        }
        Ok(_) => match probe_unix_listener(path) {
            // No process listens: the file is a leftover.
            Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => {}
            Ok(()) => return refused(io::ErrorKind::AddrInUse, "is in use by another process"),
            Err(e) => return refused(e.kind(), &format!("cannot be looked at: {e}")),
        },
    }
    bind_unix_replacing(path, backlog, shards)
}

/// Listens on a path, even if another process does. From then on clients reach the new socket.
pub fn bind_unix_replacing(path: &Path, backlog: u32, shards: usize) -> io::Result<(SocketFile, Vec<ListenSocket>)> {
    if path.as_os_str().len() > UNIX_PATH_BYTES_MAX {
        let why = format!("{} is too long: a path may have {UNIX_PATH_BYTES_MAX} bytes", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    // The socket is created under a temporary name, so that clients never see it with wrong permissions or before it listens.
    let mut staging = OsString::from(path);
    staging.push(".new");
    let staging = Path::new(&staging);
    match fs::remove_file(staging) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SockAddr::unix(staging)?).map_err(|e| {
        io::Error::new(e.kind(), format!("{} cannot be made: {e}; see to its directory", path.display()))
    })?;
    let placed = listen_and_rename(&socket, staging, path, backlog);
    if placed.is_err() {
        let _ = fs::remove_file(staging);
    }
    let file = placed?;
    let handles = (0..shards).map(|_| {
        let handle = std::os::unix::net::UnixListener::from(std::os::fd::OwnedFd::from(socket.try_clone()?));
        Ok(ListenSocket::Unix(mio::net::UnixListener::from_std(handle)))
    });
    Ok((file, handles.collect::<io::Result<_>>()?))
}

fn listen_and_rename(socket: &Socket, staging: &Path, path: &Path, backlog: u32) -> io::Result<SocketFile> {
    fs::set_permissions(staging, fs::Permissions::from_mode(UNIX_MODE))?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    let made = fs::symlink_metadata(staging)?;
    fs::rename(staging, path)?;
    Ok(SocketFile { path: path.to_owned(), inode: (made.dev(), made.ino()) })
}

/// Succeeds if a process listens on the path.
fn probe_unix_listener(path: &Path) -> io::Result<()> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    match socket.connect(&SockAddr::unix(path)?) {
        // A process listens, but its backlog is full.
        Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(()),
        outcome => outcome,
    }
}

/// Binds one socket for each shard to an address. Fails with `AddrInUse` if any other process has it, also another node.
pub fn bind(address: SocketAddr, backlog: u32, shards: usize) -> io::Result<Vec<ListenSocket>> {
    // Without SO_REUSEPORT the bind fails if any socket has the port, even one with SO_REUSEPORT.
    let probe = bind_tcp_socket(address, false)?;
    let address = probe.local_addr()?.as_socket().unwrap_or(address);
    probe.listen(1)?;
    drop(probe);
    bind_with_reuse_port(address, backlog, shards)
}

/// Binds one socket for each shard to an address that sockets of this node may have already.
pub fn bind_with_reuse_port(address: SocketAddr, backlog: u32, shards: usize) -> io::Result<Vec<ListenSocket>> {
    (0..shards)
        .map(|_| {
            let socket = bind_tcp_socket(address, true)?;
            defer_accept(&socket);
            socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
            Ok(ListenSocket::Tcp(mio::net::TcpListener::from_std(socket.into())))
        })
        .collect()
}

/// Checks that [`bind_with_reuse_port`] will succeed. The test socket does not listen, so it takes no clients from other
/// sockets.
pub fn check_reuse_port_bind(address: SocketAddr) -> io::Result<()> {
    bind_tcp_socket(address, true).map(drop)
}

/// Returns true if the two addresses conflict, so that independent sockets cannot bind both.
pub fn addresses_conflict(a: SocketAddr, b: SocketAddr) -> bool {
    // The IPv6 wildcard address also accepts IPv4 clients.
    let covers = |a: SocketAddr, b: SocketAddr| a.ip().is_unspecified() && (a.is_ipv6() || b.is_ipv4());
    a.port() == b.port() && a.port() != 0 && (a.ip() == b.ip() || covers(a, b) || covers(b, a))
}

/// Sets `TCP_DEFER_ACCEPT`: the kernel holds a connection back until its first bytes arrive, as the client always speaks
/// first. So a shard wakes once for a new client, not twice. After [`DEFER_SECONDS`] the connection is accepted without
/// data, and its timeouts begin. An error is ignored, as it only costs speed.
#[allow(unsafe_code, reason = "no safe library has this option")]
fn defer_accept(socket: &Socket) {
    let seconds: libc::c_int = DEFER_SECONDS;
    // SAFETY: the socket is open, and the option is an integer of the size that is given.
    unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_DEFER_ACCEPT,
            (&raw const seconds).cast(),
            size_of_val(&seconds) as libc::socklen_t,
        );
    }
}

/// Binds a listening socket that no other process can share, for the port between nodes.
pub fn bind_exclusive(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = bind_tcp_socket(address, false)?;
    socket.listen(1024)?;
    Ok(socket.into())
}

/// Binds a UDP socket that no other process can share.
pub fn bind_udp(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}

fn bind_tcp_socket(address: SocketAddr, shared: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    // Connections of the previous process in TIME_WAIT must not keep a node from starting.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    if shared {
        socket.set_reuse_port(true)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::time::{Duration, Instant};

    use super::*;

    fn loopback(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn a_port_in_use_is_refused_even_if_its_socket_allows_sharing() {
        let owner = bind(loopback(0), 16, 2).expect("a free port");
        let ListenSocket::Tcp(first) = &owner[0] else { panic!("it is TCP") };
        let port = first.local_addr().expect("bound").port();
        let error = bind(loopback(port), 16, 2).expect_err("taken");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        drop(owner);
        bind(loopback(port), 16, 1).expect("free again");
    }

    fn accepted(listening: &ListenSocket) -> crate::socket::Socket {
        let start = Instant::now();
        loop {
            match listening.accept() {
                Ok((socket, _)) => return socket,
                Err(e) => assert_eq!(e.kind(), io::ErrorKind::WouldBlock),
            }
            assert!(start.elapsed() < Duration::from_secs(10), "a client is kept waiting");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_client_is_accepted_with_its_first_bytes_or_a_moment_later_without() {
        let own = bind(loopback(0), 16, 1).expect("a free port");
        let ListenSocket::Tcp(tcp) = &own[0] else { panic!("it is TCP") };
        socket2::SockRef::from(tcp).set_tcp_nodelay(true).expect("an option that there is");
        let address = tcp.local_addr().expect("bound");
        let silent = std::net::TcpStream::connect(address).expect("it listens");
        assert_eq!(own[0].accept().expect_err("has said nothing").kind(), io::ErrorKind::WouldBlock);
        let mut hasty = std::net::TcpStream::connect(address).expect("it listens");
        hasty.write_all(b"x").expect("it is connected");
        let mut first = accepted(&own[0]);
        assert_eq!(first.read(&mut [0; 2]).expect("they are there"), 1);
        assert!(socket2::SockRef::from(&first).tcp_nodelay().expect("TCP"), "as the listening socket has it");
        accepted(&own[0]);
        drop(silent);
    }

    #[test]
    fn a_socket_file_is_replaced_only_if_no_process_listens() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("mqtt.sock");
        let mode = |path: &Path| fs::symlink_metadata(path).expect("a file").mode() & 0o777;
        let first = bind_unix(&path, 16, 2).expect("a fresh path");
        assert_eq!(mode(&path), UNIX_MODE);
        assert_eq!(bind_unix(&path, 16, 1).expect_err("in use").kind(), io::ErrorKind::AddrInUse);
        // As after a crash: the sockets are closed and the file stays.
        let (file, sockets) = first;
        drop(sockets);
        let second = bind_unix(&path, 16, 1).expect("no process listens any more");
        drop(file);
        assert!(path.exists(), "it is the second one's by now");
        let third = bind_unix_replacing(&path, 16, 1).expect("it replaces any socket");
        drop(second);
        assert!(path.exists());
        drop(third);
        assert!(!path.exists());
        fs::write(&path, "notes").expect("room");
        assert_eq!(bind_unix(&path, 16, 1).expect_err("no socket").kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).expect("untouched"), b"notes");
        let long = folder.path().join("x".repeat(100));
        assert_eq!(bind_unix(&long, 16, 1).expect_err("too long").kind(), io::ErrorKind::InvalidInput);
    }
}
