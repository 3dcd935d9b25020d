//! Socket options that no safe library offers. They only save time, so errors are ignored.

use std::os::fd::{AsFd, AsRawFd};

/// Lets `connect` choose the port of a socket that is bound to an address. `connect` can share ports between destinations, so it
/// finds one at once, while `bind` searches for a port that is free for all destinations.
pub fn choose_port_late(socket: &impl AsFd) {
    set(socket, libc::IPPROTO_IP, libc::IP_BIND_ADDRESS_NO_PORT, 1);
}

/// Lets a listening socket accept clients only once their first bytes have arrived.
pub fn await_first_bytes(socket: &impl AsFd) {
    set(socket, libc::IPPROTO_TCP, libc::TCP_DEFER_ACCEPT, 1);
}

#[allow(unsafe_code, reason = "a system call")]
fn set(socket: &impl AsFd, level: libc::c_int, name: libc::c_int, value: libc::c_int) {
    let size = size_of_val(&value) as libc::socklen_t;
    // SAFETY: the socket is open, and the pointer is valid for `size` bytes.
    unsafe { libc::setsockopt(socket.as_fd().as_raw_fd(), level, name, (&raw const value).cast(), size) };
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use socket2::{Domain, Socket, Type};

    use super::*;

    #[test]
    fn a_socket_gets_no_port_from_bind() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        choose_port_late(&socket);
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        assert_eq!(socket.local_addr().unwrap().as_socket().unwrap().port(), 0);
    }
}
