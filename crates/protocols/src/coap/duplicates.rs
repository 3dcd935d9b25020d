//! Recognises repeated messages (RFC 7252 §4.5), also after their session has ended or their sender's port has changed.
//!
//! An entry has 16 bytes: a keyed hash of the sender and the whole datagram, and the response code. A different message with a
//! reused id is therefore new, and the caller builds a response again from the repeated request.

use std::hash::{Hash, Hasher};

use hashbrown::HashTable;
use mqtt::Now;
use siphasher::sip128::{Hasher128, SipHasher13};

use super::retransmission::{EXCHANGE_LIFETIME_MS, TRANSMIT_SPAN_MS};
use crate::datagram::Peer;
use crate::seed::Seed;

/// The number of hash tables. Many small tables keep the pause short when a table is rebuilt.
const TABLES: usize = 256;
/// Maximum number of entries in a table: the capacity of 16,384 buckets. All tables together take 68 MiB.
/// A full table drops its oldest quarter, which leaves 55 seconds at 50,000 messages a second.
const TABLE_ENTRIES_MAX: usize = 14_336;
const SWEEP_INTERVAL_MS: u64 = 1_000;
/// A sender may reuse the id of a non-confirmable (NON) message after this time (§4.8.2).
const NON_LIFETIME_MS: u64 = 145_000;
/// A device's messages are counted in rounds of this size, a quarter of all message ids, to detect wrapped ids.
const ROUND_MESSAGES: u32 = 1 << 14;

/// The recent messages of all devices of a gateway.
pub struct Duplicates {
    seed: Seed,
    tables: Vec<HashTable<SeenMessage>>,
    /// The index of the table whose expired entries are removed next.
    sweep_next: usize,
    sweep_at: Option<Now>,
}

impl Duplicates {
    /// Creates an empty cache of recent messages.
    pub fn new(seed: Seed) -> Duplicates {
        Duplicates { seed, tables: vec![HashTable::new(); TABLES], sweep_next: 0, sweep_at: None }
    }

    /// Identifies a datagram and its sender.
    pub fn key(&self, from: &Peer, datagram: &[u8]) -> Key {
        let mut hasher = SipHasher13::new_with_key(&self.seed.0);
        (from.credential.ok_or(from.ip), from.association.is_some()).hash(&mut hasher);
        hasher.write(datagram);
        let (hash, table) = hasher.finish128().as_u64();
        let is_non = matches!(datagram, [0x50..=0x5F, ..]);
        Key { hash, table: table as u8, port: from.port, round: 0, is_non }
    }

    /// Returns the remembered code if the message is a duplicate.
    pub fn find(&self, key: Key, now: Now) -> Option<u8> {
        let entry = self.tables[usize::from(key.table)].find(key.hash, |entry| entry.hash == key.hash)?;
        // A device that restarts for each reading may send the same bytes from a new port, so the lifetime is shorter then.
        let lifetime = if entry.port != key.port {
            TRANSMIT_SPAN_MS
        } else if key.is_non {
            NON_LIFETIME_MS
        } else {
            EXCHANGE_LIFETIME_MS
        };
        let has_wrapped = key.round >= 2 && (key.round as u8).wrapping_sub(entry.round) >= 2;
        (entry.age_ms(now) <= lifetime && !has_wrapped).then_some(entry.code)
    }

    /// Stores or replaces a message's response code. Called only after a login, so unauthenticated clients evict no entries.
    pub fn remember(&mut self, key: Key, code: u8, now: Now) {
        let table = &mut self.tables[usize::from(key.table)];
        if table.len() == table.capacity() && table.len() >= TABLE_ENTRIES_MAX / 2 {
            evict_oldest_entries(table, now);
        }
        let entry =
            SeenMessage { hash: key.hash, tick: wrapping_millis(now), port: key.port, round: key.round as u8, code };
        table.entry(key.hash, |entry| entry.hash == key.hash, |entry| entry.hash).insert(entry);
        self.sweep_at.get_or_insert_with(|| now.plus(EXCHANGE_LIFETIME_MS));
    }

    /// Returns a message count, for [`Key::with_message_count`], that is high enough that this message and its neighbours no
    /// longer count as duplicates. Returns 0 if the message is not in the table.
    pub fn count_past_duplicates(&self, key: Key) -> u32 {
        let entry = self.tables[usize::from(key.table)].find(key.hash, |entry| entry.hash == key.hash);
        entry.map_or(0, |entry| (u32::from(entry.round) + 2) * ROUND_MESSAGES)
    }

    /// Makes the next copy of a message count as new.
    pub fn forget(&mut self, key: Key) {
        if let Ok(entry) = self.tables[usize::from(key.table)].find_entry(key.hash, |entry| entry.hash == key.hash) {
            entry.remove();
        }
    }

    /// Frees the expired entries of one table.
    pub fn expire(&mut self, now: Now) {
        if self.sweep_at.is_none_or(|at| now < at) {
            return;
        }
        let table = &mut self.tables[self.sweep_next];
        table.retain(|entry| entry.age_ms(now) <= EXCHANGE_LIFETIME_MS);
        table.shrink_to_fit(|entry| entry.hash);
        let next =
            (1..=TABLES).map(|step| (self.sweep_next + step) % TABLES).find(|&index| self.tables[index].capacity() > 0);
        (self.sweep_next, self.sweep_at) = (next.unwrap_or(0), next.map(|_| now.plus(SWEEP_INTERVAL_MS)));
    }

    /// The time for the next call of [`Duplicates::expire`].
    pub fn wake_at(&self) -> Option<Now> {
        self.sweep_at
    }
}

/// Rebuilds a table at its largest size with its newest entries. Removal in place would leave tombstones, which make it grow.
fn evict_oldest_entries(table: &mut HashTable<SeenMessage>, now: Now) {
    let mut entries: Vec<SeenMessage> = table.drain().collect();
    let kept = TABLE_ENTRIES_MAX / 4 * 3;
    if entries.len() > kept {
        entries.select_nth_unstable_by_key(kept, |entry| wrapping_millis(now).wrapping_sub(entry.tick));
        entries.truncate(kept);
    }
    table.reserve(TABLE_ENTRIES_MAX, |entry| entry.hash);
    for entry in entries {
        table.insert_unique(entry.hash, entry, |entry| entry.hash);
    }
}

/// The identity of a message. Equal messages have equal keys, even if they come from different ports.
#[derive(Clone, Copy, Debug, Eq)]
pub struct Key {
    hash: u64,
    table: u8,
    port: u16,
    round: u32,
    is_non: bool,
}

impl Key {
    /// Includes the port in the key, so that the same bytes from another port are not a duplicate.
    pub fn bound_to_port(self) -> Key {
        Key { hash: self.hash ^ u64::from(self.port), ..self }
    }

    /// Adds the device's message count to the key: after its message ids wrap, identical datagrams are no duplicates.
    pub fn with_message_count(self, messages: u32) -> Key {
        Key { round: messages / ROUND_MESSAGES, ..self }
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        (self.hash, self.table) == (other.hash, other.table)
    }
}

#[derive(Clone, Copy)]
struct SeenMessage {
    hash: u64,
    tick: u32,
    port: u16,
    round: u8,
    code: u8,
}

impl SeenMessage {
    fn age_ms(&self, now: Now) -> u64 {
        wrapping_millis(now).wrapping_sub(self.tick).into()
    }
}

/// The time in milliseconds as 32 bits. The value wraps after 49 days, long after the sweep has removed an entry.
fn wrapping_millis(now: Now) -> u32 {
    now.0 as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_has_the_same_bytes_and_host_and_comes_in_time() {
        let mut memory = Duplicates::new(Seed([1; 16]));
        let key = |address: &str, datagram| memory.key(&Peer::plain(address.parse().unwrap(), 0), datagram);
        let [first, moved, unverified, other] =
            [key("10.0.0.1:1", b"a"), key("10.0.0.1:2", b"a"), key("10.0.0.2:1", b"a"), key("10.0.0.1:1", b"b")];
        memory.remember(first, 7, Now(0));
        assert_eq!(
            [first, moved, unverified, other].map(|key| memory.find(key, Now(45_000))),
            [Some(7), Some(7), None, None]
        );
        assert_eq!([first, moved].map(|key| memory.find(key, Now(247_000))), [Some(7), None]);
        assert_eq!([20_000, 65_535].map(|count| memory.find(first.with_message_count(count), Now(9))), [Some(7), None]);
        while let Some(at) = memory.wake_at() {
            memory.expire(at);
        }
        assert!(memory.tables.iter().all(|table| table.capacity() == 0));
    }

    #[test]
    fn a_table_holds_its_share_of_50_000_messages_a_second_within_its_size() {
        let mut memory = Duplicates::new(Seed([1; 16]));
        let key = |number: u64| Key {
            hash: number.wrapping_mul(0x9E37_79B9_7F4A_7C15),
            table: 0,
            port: 1,
            round: 0,
            is_non: false,
        };
        let each_second = 50_000 / TABLES as u64 + 1;
        for number in 0..150 * each_second {
            let now = Now(number * 1000 / each_second);
            memory.remember(key(number), 7, now);
            assert_eq!(memory.find(key(number.saturating_sub(54 * each_second)), now), Some(7));
            assert!(memory.tables[0].capacity() <= TABLE_ENTRIES_MAX);
        }
    }
}
