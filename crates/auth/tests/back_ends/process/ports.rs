//! Ports for the servers and nodes of tests.

use std::net::{Ipv4Addr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;

/// Returns a port that no other test uses. It is reserved until this process ends, also while its server is stopped.
pub fn free_port() -> u16 {
    static TAKEN: Mutex<(Vec<Ports>, u16)> = Mutex::new((Vec::new(), 0));
    let mut taken = TAKEN.lock().expect("no test has failed here");
    let (all, used) = &mut *taken;
    if all.is_empty() || *used == 10 {
        all.push(Ports::take());
        *used = 0;
    }
    *used += 1;
    all[all.len() - 1].base + *used - 1
}

/// Ten consecutive free ports. They are below the range of the kernel, so that no outgoing connection uses one. An abstract
/// Unix socket reserves them against other test processes, also those of other users.
pub struct Ports {
    pub base: u16,
    _lock: UnixDatagram,
}

impl Ports {
    /// Tests replace these ports of dashboards in the files that they write, so none of them may stand for itself.
    const REPLACED: std::ops::Range<u16> = 18_080..18_100;

    pub fn take() -> Self {
        let start = std::process::id() % 2000;
        for i in 0..2000 {
            let base = 10_000 + ((start + i) % 2000) as u16 * 10;
            let name = SocketAddr::from_abstract_name(format!("flockmq-test-ports-{base}")).expect("the name is short");
            let Ok(lock) = UnixDatagram::bind_addr(&name) else { continue };
            let free = |p| !Self::REPLACED.contains(&p) && TcpListener::bind((Ipv4Addr::UNSPECIFIED, p)).is_ok();
            if (base..base + 10).all(free) {
                return Self { base, _lock: lock };
            }
        }
        panic!("no ten free ports in a row");
    }
}
