//! Messages to the service manager that started this process, as in `sd_notify(3)`: systemd waits for them if a unit has
//! `Type=notify`.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Extra time for the process to exit after its stop timeout has passed.
const EXIT_TIME: Duration = Duration::from_secs(10);

/// Reports that the node serves.
pub fn notify_ready() {
    notify("READY=1\nSTATUS=serving clients");
}

/// Reports that the node has begun to stop, and may take as long as `limit`.
pub fn notify_stopping(limit: Duration) {
    notify(&format!("STOPPING=1\nSTATUS=stopping\nEXTEND_TIMEOUT_USEC={}", (limit + EXIT_TIME).as_micros()));
}

/// Sends a state to the service manager. Errors are ignored, because the node can run without a service manager.
fn notify(state: &str) {
    if let Some(address) = std::env::var_os("NOTIFY_SOCKET")
        && let Ok(address) = parse_socket_address(&address)
        && let Ok(socket) = UnixDatagram::unbound()
    {
        let _ = socket.send_to_addr(state.as_bytes(), &address);
    }
}

/// Parses a Unix socket address. An address that begins with `@` is in the abstract namespace.
fn parse_socket_address(address: &OsStr) -> std::io::Result<SocketAddr> {
    match address.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(address),
    }
}
