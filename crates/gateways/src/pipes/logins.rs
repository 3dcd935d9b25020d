//! Limits the memory of pending logins. A datagram costs its sender nothing, but each pending login holds memory.

use std::collections::HashMap;
use std::net::IpAddr;

use protocols::session::SessionId;

/// The overhead that is added to the CONNECT of each login when memory is counted.
const LOGIN_BYTES: usize = 1 << 10;
const BYTES_MAX: usize = 32 << 20;
/// The limit for one IP address. It is high, because many devices may be behind one NAT.
const ADDRESS_BYTES_MAX: usize = 8 << 20;

/// The memory used by pending logins, in total and for each IP address.
#[derive(Default)]
pub struct PendingLogins {
    sessions: HashMap<SessionId, (IpAddr, usize)>,
    address_bytes: HashMap<IpAddr, usize>,
    bytes: usize,
}

impl PendingLogins {
    pub fn has_capacity(&self, from: IpAddr) -> bool {
        self.bytes < BYTES_MAX && self.address_bytes.get(&from).is_none_or(|bytes| *bytes < ADDRESS_BYTES_MAX)
    }

    pub fn begin(&mut self, session: SessionId, from: IpAddr, connect_bytes: usize) {
        let bytes = LOGIN_BYTES + connect_bytes;
        self.sessions.insert(session, (from, bytes));
        *self.address_bytes.entry(from).or_default() += bytes;
        self.bytes += bytes;
    }

    pub fn end(&mut self, session: SessionId) {
        let Some((from, bytes)) = self.sessions.remove(&session) else { return };
        self.bytes -= bytes;
        if let Some(before) = self.address_bytes.remove(&from).filter(|before| *before > bytes) {
            self.address_bytes.insert(from, before - bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_capacity_for_the_others() {
        let (mut logins, [flood, other]) = (PendingLogins::default(), [[10, 0, 0, 1], [10, 0, 0, 2]].map(IpAddr::from));
        (0..4096).for_each(|number| logins.begin(SessionId(number), flood, 1024));
        assert!(!logins.has_capacity(flood) && logins.has_capacity(other));
        (0..5000).for_each(|number| logins.end(SessionId(number)));
        assert!(logins.has_capacity(flood) && logins.address_bytes.is_empty() && logins.bytes == 0);
    }
}
