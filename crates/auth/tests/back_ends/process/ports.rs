//! Ports for the servers and nodes of tests.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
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

/// Ten consecutive free ports. They are below the range of the kernel, so that no outgoing connection uses one. A locked file
/// reserves them against other test processes.
pub struct Ports {
    pub base: u16,
    _lock: File,
}

impl Ports {
    pub fn take() -> Self {
        let folder = std::env::temp_dir().join("flockmq-test-ports");
        fs::create_dir_all(&folder).expect("the temporary directory can be written");
        let start = std::process::id() % 2000;
        for i in 0..2000 {
            let base = 10_000 + ((start + i) % 2000) as u16 * 10;
            let lock = File::create(folder.join(base.to_string())).expect("a lock file can be made");
            if lock.try_lock().is_err() {
                continue;
            }
            let free = |p| TcpListener::bind((Ipv4Addr::UNSPECIFIED, p)).is_ok();
            if (base..base + 10).all(free) {
                return Self { base, _lock: lock };
            }
        }
        panic!("no ten free ports in a row");
    }
}
