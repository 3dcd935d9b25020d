//! Chooses the sessions that a shortage ends first: those that clients with random ids have left behind (decisions/memory.md#abandoned-sessions-end-first).

use std::cmp::Reverse;
use std::net::IpAddr;

use mqtt::Version;

use crate::ending::NEVER;
use crate::routing::groups::stable_hash;
use crate::{DropReason, Drops};

/// The latest sessions of each user stay. So do therefore those of a back end, and of a device with its own login.
pub const SPARED: usize = 10;
/// The sessions may grow by this fraction (1/N) of the reserve before any is ended. That carries ordinary traffic.
const GROWTH_SHARE: u64 = 8;
/// Sessions stay if together they take less than this fraction (1/N) of the reserve, as their end would not help.
const HARMLESS_SHARE: u64 = 2;

/// True if the client of a session could not choose an expiry, and its zone has none. `level` is that of MQTT, or `None` for a gateway.
pub fn is_unlimited(expiry: u32, level: Option<u8>) -> bool {
    expiry == NEVER && level != Some(Version::V5.level())
}

/// Counts the messages of an ended session for its user. A session without any counts as one, so that the alarm tells of it.
pub fn count_end(drops: &mut Drops, username: Option<&str>, messages: u64) {
    drops.add(username.filter(|name| !name.is_empty()).unwrap_or("(none)"), DropReason::Abandoned, messages.max(1));
}

/// An absent session that [`is_unlimited`], and that no connection has resumed.
pub struct Candidate<K> {
    user: [u64; 2],
    /// Its address and the first word of its id. The sessions of a client with random ids have these in common.
    origin: (IpAddr, u64),
    /// The number of later sessions of its user and origin, less the spared ones.
    surplus: usize,
    absent_since: u64,
    bytes: u64,
    key: K,
}

impl<K> Candidate<K> {
    /// `bytes` is the session's use of the scarce resource. All clients of a tenant without a user name are one user.
    pub fn new(
        key: K,
        id: &str,
        (username, address): (Option<&str>, IpAddr),
        absent_since: u64,
        bytes: u64,
    ) -> Candidate<K> {
        let is_word = |word: &&str| word.bytes().all(|it| it.is_ascii_alphabetic());
        let word =
            mqtt::tenant::device_name(id).split_once(['-', '_', '/', ':', '.']).map(|(first, _)| first).filter(is_word);
        let [tenant, user, word] =
            [mqtt::tenant::of(id), username, word].map(|it| stable_hash(it.unwrap_or_default().as_bytes()));
        Candidate { user: [tenant, user], origin: (address, word), surplus: 0, absent_since, bytes, key }
    }
}

/// The size of all sessions when a resource came near its shortage. Only growth beyond it ends sessions, and no measurement
/// (decisions/memory.md#only-new-messages-displace-old-ones).
#[derive(Clone, Copy, Default)]
pub struct SizeCap(Option<u64>);

impl SizeCap {
    /// Takes the present size. Returns the sessions to end, which free the growth and one `reserve`.
    pub fn enforce<K: Copy>(&mut self, size: u64, reserve: u64, list: impl FnOnce() -> Vec<Candidate<K>>) -> Vec<K> {
        let growth = size.saturating_sub(*self.0.get_or_insert(size));
        if growth <= reserve / GROWTH_SHARE {
            return Vec::new();
        }
        let chosen = choose(list(), growth + reserve, reserve / HARMLESS_SHARE);
        // The next search waits for further growth.
        self.0.take_if(|_| chosen.is_empty());
        chosen
    }
}

/// Takes a session of the user that has most, again and again, until they have `wanted` bytes: the oldest of its most frequent origin.
fn choose<K: Copy>(mut all: Vec<Candidate<K>>, mut wanted: u64, harmless: u64) -> Vec<K> {
    all.sort_unstable_by_key(|it| (it.user, it.origin, Reverse(it.absent_since)));
    for alike in all.chunk_by_mut(|a, b| (a.user, a.origin) == (b.user, b.origin)) {
        alike.iter_mut().skip(SPARED).zip(1..).for_each(|(it, surplus)| it.surplus = surplus);
    }
    all.sort_unstable_by_key(|it| (it.user, it.surplus, Reverse(it.absent_since)));
    let users = all.chunk_by(|a, b| a.user == b.user);
    let mut ranked = Vec::from_iter(users.flat_map(|own| own.iter().enumerate().skip(SPARED)));
    if ranked.iter().map(|(_, it)| it.bytes).sum::<u64>() <= harmless {
        return Vec::new();
    }
    ranked.sort_unstable_by_key(|(newer, it)| (Reverse(*newer), it.absent_since));
    let take = |(_, it): (usize, &Candidate<K>)| {
        (wanted > 0).then(|| {
            wanted = wanted.saturating_sub(it.bytes);
            it.key
        })
    };
    ranked.into_iter().map_while(take).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each user has sessions of 10 bytes, which are numbered from the oldest.
    fn sessions(users: &[(&'static str, u64)]) -> Vec<Candidate<(&'static str, u64)>> {
        let of = |&(user, count)| {
            (0..count).map(move |n| Candidate::new((user, n), "id", (Some(user), [0; 4].into()), n, 10))
        };
        users.iter().flat_map(of).collect()
    }

    #[test]
    fn the_user_with_most_sessions_loses_its_oldest_until_another_has_more() {
        let users = [("fleet", 30), ("app", 32), ("back end", 3)];
        assert_eq!(choose(sessions(&users), 20, 0), [("app", 0), ("app", 1)]);
        assert_eq!(choose(sessions(&users), 40, 0)[2..], [("fleet", 0), ("app", 2)]);
        assert_eq!(choose(sessions(&users), u64::MAX, 0).len(), 30 + 32 - 2 * SPARED);
    }

    #[test]
    fn older_devices_of_the_same_user_stay_if_their_address_or_the_first_word_of_their_ids_is_another() {
        let session = |id: String, host, n| Candidate::new(n, &id, (Some("all"), [10, 0, 0, host].into()), n, 10);
        let chosen = |device: fn(u64) -> (String, u8)| {
            let devices = (0..20).map(|n| session(device(n).0, device(n).1, n));
            choose(devices.chain((20..100).map(|n| session(format!("app-{n:x}"), 200, n))).collect(), 500, 0)
        };
        assert_eq!(chosen(|n| (format!("app-{n}"), n as u8)), Vec::from_iter(20..70));
        assert_eq!(chosen(|n| (format!("meter-{n}"), 200)), Vec::from_iter(20..70));
        assert_eq!(chosen(|n| (format!("app-{n}"), 200)), Vec::from_iter(0..50), "nothing tells them apart");
    }

    #[test]
    fn only_growth_ends_sessions_and_only_if_that_helps() {
        let (mut cap, many) = (SizeCap::default(), || sessions(&[("app", 100)]));
        assert_eq!([5_000, 5_010, 5_020].map(|size| cap.enforce(size, 80, many).len()), [0, 0, 10]);
        assert!(cap.enforce(9_000, 80, || sessions(&[("app", 14)])).is_empty());
        assert!(cap.enforce(9_000, 80, many).is_empty());
    }
}
