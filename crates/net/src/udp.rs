//! UDP in batches: one system call reads or writes many datagrams. Each datagram has its local address, because a host with
//! several addresses must answer from the address that the device has used.
#![allow(unsafe_code, reason = "the standard library has neither batches nor control messages")]

use std::collections::VecDeque;
use std::io;
use std::mem::zeroed;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::os::fd::AsRawFd;

use socket2::{SockAddr, SockRef};

/// Maximum number of datagrams in one system call.
pub const BATCH_MAX: usize = 32;
/// Size of a receive slot: larger than any datagram, so none is truncated. Only touched pages take memory. It is not a power
/// of two, because the slots would then compete for the same CPU cache lines.
const SLOT_BYTES: usize = (64 << 10) + 128;
/// Default size of the kernel's socket buffers, which all devices share. `net.core.rmem_max` and `wmem_max` cap it.
const BUFFER_BYTES: usize = 4 << 20;
/// Maximum number of bytes that are queued for sending on one socket.
const UNSENT_BYTES_MAX: usize = 8 << 20;
/// An outbox that grows to this size sends without waiting for [`Outbox::flush`].
const FLUSH_BYTES: usize = 1 << 20;
/// An empty outbox keeps a buffer up to this size.
const UNSENT_BYTES_KEPT: usize = 256 << 10;

/// Aligned space for the control messages with the local address.
type ControlMessageBuffer = [u64; 10];

/// The remote and local address of a datagram. IPv4 addresses are never mapped to IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UdpPath {
    pub remote: SocketAddr,
    /// The local IP address; with `None` the kernel chooses it.
    pub local: Option<IpAddr>,
}

/// Binds a non-blocking socket with these sizes of the kernel's buffers.
pub fn bind(address: SocketAddr, recbuf: Option<usize>, sndbuf: Option<usize>) -> io::Result<UdpSocket> {
    let socket = crate::listen::bind_udp(address)?;
    SockRef::from(&socket).set_recv_buffer_size(recbuf.unwrap_or(BUFFER_BYTES))?;
    SockRef::from(&socket).set_send_buffer_size(sndbuf.unwrap_or(BUFFER_BYTES))?;
    if address.ip().is_unspecified() {
        enable_socket_option(&socket, libc::IPPROTO_IP, libc::IP_PKTINFO)?;
        if address.is_ipv6() {
            enable_socket_option(&socket, libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO)?;
        }
    }
    Ok(socket)
}

fn enable_socket_option(socket: &UdpSocket, level: i32, option: i32) -> io::Result<()> {
    let on = 1_i32;
    // SAFETY: the kernel reads the 4 bytes of `on` during the call.
    check_syscall_result(unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const on).cast(), 4) })
        .map(drop)
}

fn check_syscall_result(result: i32) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

/// The datagrams of one read.
pub struct ReceiveBatch {
    slots: Vec<u8>,
    received: Vec<(UdpPath, usize)>,
}

impl Default for ReceiveBatch {
    fn default() -> ReceiveBatch {
        ReceiveBatch { slots: vec![0; BATCH_MAX * SLOT_BYTES], received: Vec::new() }
    }
}

impl ReceiveBatch {
    /// Receives a new batch of datagrams and returns their number. Fewer than [`BATCH_MAX`] means that the socket is
    /// drained.
    pub fn receive(&mut self, socket: &UdpSocket) -> io::Result<usize> {
        self.received.clear();
        // SAFETY: these structures consist of integers and raw pointers.
        let mut parts: [(libc::sockaddr_in6, libc::iovec, ControlMessageBuffer); BATCH_MAX] = unsafe { zeroed() };
        let mut headers: [libc::mmsghdr; BATCH_MAX] = unsafe { zeroed() };
        let (slots, _) = self.slots.as_chunks_mut::<SLOT_BYTES>();
        for ((header, (name, piece, control)), slot) in headers.iter_mut().zip(&mut parts).zip(slots) {
            *piece = libc::iovec { iov_base: slot.as_mut_ptr().cast(), iov_len: slot.len() };
            let header = &mut header.msg_hdr;
            (header.msg_namelen, header.msg_name) = (size_of_val(name) as _, std::ptr::from_mut(name).cast());
            (header.msg_iovlen, header.msg_iov) = (1, piece);
            (header.msg_controllen, header.msg_control) =
                (size_of::<ControlMessageBuffer>() as _, control.as_mut_ptr().cast());
        }
        // SAFETY: each header points to buffers of the stated lengths, which outlive the call.
        let count = check_syscall_result(unsafe {
            libc::recvmmsg(socket.as_raw_fd(), headers.as_mut_ptr(), BATCH_MAX as _, 0, std::ptr::null_mut())
        })?;
        for header in &headers[..count] {
            // SAFETY: the kernel has filled this header, and its buffers still exist.
            let (remote, local) = unsafe { (remote_address(&header.msg_hdr), local_address(&header.msg_hdr)) };
            self.received.push((UdpPath { remote, local }, header.msg_len as usize));
        }
        Ok(count)
    }

    pub fn datagrams(&self) -> impl Iterator<Item = (&UdpPath, &[u8])> {
        let (slots, _) = self.slots.as_chunks::<SLOT_BYTES>();
        self.received.iter().zip(slots).map(|((path, length), slot)| (path, &slot[..*length]))
    }
}

/// # Safety
/// The name of the header is a `sockaddr_in6`, in which the kernel has written an address of IPv4 or IPv6.
unsafe fn remote_address(header: &libc::msghdr) -> SocketAddr {
    let (v4, v6) =
        unsafe { (*header.msg_name.cast::<libc::sockaddr_in>(), *header.msg_name.cast::<libc::sockaddr_in6>()) };
    let (ip, port) = (Ipv6Addr::from(v6.sin6_addr.s6_addr), u16::from_be(v6.sin6_port));
    match ip.to_ipv4_mapped() {
        _ if i32::from(v4.sin_family) == libc::AF_INET => (ipv4(v4.sin_addr), port).into(),
        Some(mapped) => (mapped, port).into(),
        None => SocketAddrV6::new(ip, port, 0, v6.sin6_scope_id).into(),
    }
}

fn ipv4(address: libc::in_addr) -> Ipv4Addr {
    address.s_addr.to_ne_bytes().into()
}

/// # Safety
/// The kernel has written the control messages of the header.
unsafe fn local_address(header: &libc::msghdr) -> Option<IpAddr> {
    unsafe {
        let mut message = libc::CMSG_FIRSTHDR(header);
        while !message.is_null() {
            let data = libc::CMSG_DATA(message);
            match ((*message).cmsg_level, (*message).cmsg_type) {
                (libc::IPPROTO_IP, libc::IP_PKTINFO) => {
                    return Some(ipv4(data.cast::<libc::in_pktinfo>().read_unaligned().ipi_spec_dst).into());
                }
                (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                    let ip = Ipv6Addr::from(data.cast::<libc::in6_pktinfo>().read_unaligned().ipi6_addr.s6_addr);
                    if !ip.is_multicast() && ip.to_ipv4_mapped().is_none() {
                        return Some(ip.into());
                    }
                }
                _ => {}
            }
            message = libc::CMSG_NXTHDR(header, message);
        }
        None
    }
}

/// Datagrams that wait for their socket.
#[derive(Default)]
pub struct Outbox {
    bytes: Vec<u8>,
    datagrams: VecDeque<(SockAddr, Option<IpAddr>, usize)>,
    lost: u64,
}

impl Outbox {
    /// Queues a datagram. The datagram is dropped if the outbox is full.
    pub fn push(&mut self, socket: &UdpSocket, path: &UdpPath, datagram: &[u8]) {
        let before = self.size();
        if before > UNSENT_BYTES_MAX {
            self.lost += 1;
            return;
        }
        self.bytes.extend_from_slice(datagram);
        self.datagrams.push_back((path.remote.into(), path.local, datagram.len()));
        // Flush only when crossing the threshold, so that a full socket is not retried for each datagram.
        if before < FLUSH_BYTES && self.size() >= FLUSH_BYTES {
            self.flush(socket);
        }
    }

    fn size(&self) -> usize {
        self.bytes.len() + self.datagrams.len() * size_of::<SockAddr>()
    }

    pub fn is_empty(&self) -> bool {
        self.datagrams.is_empty()
    }

    /// Returns and resets the number of datagrams that were dropped because the outbox was full or the kernel refused them.
    pub fn take_lost(&mut self) -> u64 {
        std::mem::take(&mut self.lost)
    }

    /// Sends as many datagrams as the socket takes.
    pub fn flush(&mut self, socket: &UdpSocket) {
        let mut sent_bytes = 0;
        while !self.is_empty() {
            let count = match self.send_batch(socket, &self.bytes[sent_bytes..]) {
                Ok(count) => count,
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                    break;
                }
                // The error concerns only the first datagram of the batch, for example because its address has no route.
                Err(error) => {
                    tracing::debug!(%error, "a datagram cannot be sent");
                    self.lost += 1;
                    1
                }
            };
            sent_bytes += self.datagrams.drain(..count).map(|(.., length)| length).sum::<usize>();
        }
        self.bytes.drain(..sent_bytes);
        if self.is_empty() {
            self.bytes.shrink_to(UNSENT_BYTES_KEPT);
            self.datagrams.shrink_to(UNSENT_BYTES_KEPT / size_of::<SockAddr>());
        }
    }

    fn send_batch(&self, socket: &UdpSocket, mut bytes: &[u8]) -> io::Result<usize> {
        // SAFETY: these structures consist of integers and raw pointers.
        let mut parts: [(libc::iovec, ControlMessageBuffer); BATCH_MAX] = unsafe { zeroed() };
        let mut headers: [libc::mmsghdr; BATCH_MAX] = unsafe { zeroed() };
        for ((header, (piece, control)), (remote, local, length)) in
            headers.iter_mut().zip(&mut parts).zip(&self.datagrams)
        {
            *piece = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: *length };
            bytes = &bytes[*length..];
            let header = &mut header.msg_hdr;
            (header.msg_namelen, header.msg_name) = (remote.len(), remote.as_ptr().cast_mut().cast());
            (header.msg_iovlen, header.msg_iov) = (1, piece);
            match local {
                None => {}
                Some(IpAddr::V4(ip)) => {
                    let address = libc::in_addr { s_addr: u32::from_ne_bytes(ip.octets()) };
                    let info = libc::in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: address, ipi_addr: address };
                    set_control_message(header, control, (libc::IPPROTO_IP, libc::IP_PKTINFO), info);
                }
                Some(IpAddr::V6(ip)) => {
                    let info =
                        libc::in6_pktinfo { ipi6_addr: libc::in6_addr { s6_addr: ip.octets() }, ipi6_ifindex: 0 };
                    set_control_message(header, control, (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO), info);
                }
            }
        }
        let count = self.datagrams.len().min(BATCH_MAX);
        // SAFETY: the first `count` headers point to buffers of the stated lengths, which the kernel only reads.
        check_syscall_result(unsafe { libc::sendmmsg(socket.as_raw_fd(), headers.as_mut_ptr(), count as _, 0) })
    }
}

/// Adds one control message (`cmsg`) with the given level and type to a message header.
fn set_control_message<T>(header: &mut libc::msghdr, control: &mut ControlMessageBuffer, kind: (i32, i32), data: T) {
    const { assert!(2 * size_of::<libc::cmsghdr>() + size_of::<T>() <= size_of::<ControlMessageBuffer>()) };
    let message = control.as_mut_ptr().cast::<libc::cmsghdr>();
    // SAFETY: `control` is aligned for the message, and large enough.
    unsafe {
        ((*message).cmsg_level, (*message).cmsg_type) = kind;
        (*message).cmsg_len = libc::CMSG_LEN(size_of::<T>() as _) as _;
        libc::CMSG_DATA(message).cast::<T>().write_unaligned(data);
        (header.msg_controllen, header.msg_control) = (libc::CMSG_SPACE(size_of::<T>() as _) as _, message.cast());
    }
}

/// Sends a datagram to the socket's own port in each IPv4 network that the socket is bound to.
pub fn broadcast(socket: &UdpSocket, datagram: &[u8]) -> io::Result<()> {
    let bound = socket.local_addr()?;
    let networks =
        broadcast_networks()?.into_iter().filter(|(own, _)| bound.ip().is_unspecified() || bound.ip() == *own);
    // Allow broadcasts only for these datagrams, so that an answer to a forged address is never broadcast.
    socket.set_broadcast(true)?;
    let errors: Vec<_> = networks.filter_map(|(_, all)| socket.send_to(datagram, (all, bound.port())).err()).collect();
    socket.set_broadcast(false)?;
    errors.into_iter().next().map_or(Ok(()), Err)
}

/// Returns each IPv4 address of the host that has a broadcast address, together with that broadcast address.
fn broadcast_networks() -> io::Result<Vec<(Ipv4Addr, Ipv4Addr)>> {
    // Compute the broadcast address from the netmask, because an address that was added without `brd` does not name it.
    let broadcast = |network: crate::interfaces::Network| match (network.address, network.mask) {
        (IpAddr::V4(own), IpAddr::V4(mask)) if network.has_broadcast && mask.to_bits().count_zeros() > 1 => {
            Some((own, own | !mask))
        }
        _ => None,
    };
    Ok(crate::interfaces::networks()?.into_iter().filter_map(broadcast).collect())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn a_burst_above_the_limit_of_the_outbox_reaches_the_socket() {
        // A blocking socket takes every datagram.
        let (socket, mut outbox) = (UdpSocket::bind("127.0.0.1:0").unwrap(), Outbox::default());
        let path = UdpPath { remote: socket.local_addr().unwrap(), local: None };
        (0..2 * UNSENT_BYTES_MAX / 8192).for_each(|_| outbox.push(&socket, &path, &[0; 8192]));
        assert_eq!(outbox.take_lost(), 0);
    }

    #[test]
    fn whole_datagrams_are_answered_from_the_address_that_they_went_to() {
        let has_ipv6 = UdpSocket::bind("[::1]:0").is_ok();
        let cases =
            [("0.0.0.0:0", "127.0.0.1", "127.0.0.9"), ("[::]:0", "127.0.0.1", "127.0.0.9"), ("[::]:0", "::1", "::1")];
        for (bound, from, to) in cases.into_iter().take(if has_ipv6 { 3 } else { 1 }) {
            let server = bind(bound.parse().unwrap(), None, None).unwrap();
            let device = UdpSocket::bind((from, 0)).unwrap();
            // A connected socket takes datagrams only from that address.
            device.connect((to, server.local_addr().unwrap().port())).unwrap();
            device.set_read_timeout(Some(PATIENCE)).unwrap();
            let sent: Vec<_> = (0..40).chain([65_507]).map(|length| vec![length as u8; length]).collect();
            for datagram in &sent {
                device.send(datagram).unwrap();
            }
            let (mut batch, mut outbox, mut count, began) =
                (ReceiveBatch::default(), Outbox::default(), 0, Instant::now());
            outbox.push(&server, &UdpPath { remote: "127.0.0.1:0".parse().unwrap(), local: None }, b"refused");
            while count < sent.len() && began.elapsed() < PATIENCE {
                count += batch.receive(&server).unwrap_or(0);
                for (path, datagram) in batch.datagrams() {
                    assert_eq!(*path, UdpPath { remote: device.local_addr().unwrap(), local: to.parse().ok() });
                    outbox.push(&server, path, datagram);
                }
            }
            outbox.flush(&server);
            assert_eq!((outbox.is_empty(), outbox.take_lost()), (true, 1));
            let mut buffer = vec![0; SLOT_BYTES];
            let mut echoed: Vec<_> = sent
                .iter()
                .map(|_| device.recv(&mut buffer).map(|length| buffer[..length].to_vec()).unwrap())
                .collect();
            echoed.sort_by_key(Vec::len);
            assert!(echoed == sent);
        }
    }

    #[test]
    fn each_network_has_its_broadcast_address_and_loopback_has_none() {
        for (own, all) in broadcast_networks().unwrap() {
            assert!(!own.is_loopback() && own & all == own && all.to_bits().trailing_ones() >= 2, "{own} {all}");
        }
    }
}
