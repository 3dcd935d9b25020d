//! The keyed digests of the users' passwords (decisions/access.md#password-hashes-and-keyed-digests).
//!
//! A digest has a record of its own, so a login never writes the record of a user.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Kind, Lists, User, record_key};
use crate::login_key::hash_id;

/// The first word of a record's key, with the number of the format. The other words are those of the user's record.
pub(super) const DIGEST: &str = "user_digest1";

/// The value of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredDigest {
    pub key_id: u64,
    pub hash_id: u128,
    pub digest: u128,
}

impl StoredDigest {
    pub fn encode(self) -> Vec<u8> {
        format!("{:016x} {:032x} {:032x}", self.key_id, self.hash_id, self.digest).into_bytes()
    }

    fn decode(value: &[u8]) -> Option<StoredDigest> {
        let mut numbers = str::from_utf8(value).ok()?.split(' ').map(|word| u128::from_str_radix(word, 16).ok());
        let key_id = numbers.next()??.try_into().ok()?;
        Some(StoredDigest { key_id, hash_id: numbers.next()??, digest: numbers.next()?? })
    }
}

#[derive(Default)]
pub(super) struct Digests {
    by_record: BTreeMap<Arc<[u8]>, StoredDigest>,
    /// The records whose user is missing, or has another hash.
    stale: BTreeSet<Vec<u8>>,
    /// The number of records for each key id.
    counts: BTreeMap<u64, usize>,
}

impl User {
    /// Returns the record key of a user's digest.
    pub fn digest_key(group: &str, kind: Kind, name: &str) -> Vec<u8> {
        let key = record_key(DIGEST, kind, name);
        if group.is_empty() { key } else { [&key[..], group.as_bytes()].join(&0u8) }
    }
}

impl Lists {
    /// True for the record key of a digest. Such a record is in no export or backup.
    pub fn is_digest_key(key: &[u8]) -> bool {
        key.starts_with(DIGEST.as_bytes())
    }

    pub fn has_digest(&self, record: &[u8]) -> bool {
        self.digest(record).is_some()
    }

    pub(crate) fn digest(&self, record: &[u8]) -> Option<StoredDigest> {
        self.digests.by_record.get(record).copied()
    }

    /// Returns the record keys of the digests whose user is missing, or has another hash.
    pub fn stale_digests(&self) -> &BTreeSet<Vec<u8>> {
        &self.digests.stale
    }

    /// Returns the number of digests for the id of each login key.
    pub fn digest_counts(&self) -> &BTreeMap<u64, usize> {
        &self.digests.counts
    }

    /// Returns the record keys of the digests that none of these login keys has made.
    pub fn digests_of_other_keys(&self, ids: &[u64]) -> impl Iterator<Item = &[u8]> {
        self.digests.by_record.iter().filter(|(_, it)| !ids.contains(&it.key_id)).map(|(record, _)| &**record)
    }

    pub(super) fn set_digest(&mut self, record: &Arc<[u8]>, value: Option<&[u8]>) {
        let Digests { by_record, stale, counts } = &mut self.digests;
        if let Some(old) = by_record.remove(record) {
            counts.entry(old.key_id).and_modify(|count| *count -= 1);
            counts.retain(|_, count| *count > 0);
            stale.remove(&**record);
        }
        if let Some(new) = value.and_then(StoredDigest::decode) {
            *counts.entry(new.key_id).or_default() += 1;
            by_record.insert(record.clone(), new);
        }
    }

    /// Notes whether a digest fits its user. The two records may arrive in any order.
    pub(super) fn review_digest(&mut self, group: &str, kind: Kind, name: &str) {
        if self.digests.by_record.is_empty() {
            return;
        }
        let record = User::digest_key(group, kind, name);
        let Some(stored) = self.digest(&record) else { return };
        if self.user_in(group, kind, name).is_some_and(|user| hash_id(&user.hash) == stored.hash_id) {
            self.digests.stale.remove(&record);
        } else {
            self.digests.stale.insert(record);
        }
    }
}
