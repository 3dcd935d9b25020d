//! The passwords that have matched a slow hash, as keyed digests (decisions/access.md#password-hashes-and-keyed-digests). Without them a mass
//! reconnect would take minutes.
//!
//! Each node caches the digests of its own logins. With a login key, it also hands them to the cluster.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::lists::{Lists, StoredDigest};
use crate::login_key::{LoginKey, hash_id};
use crate::passwords::{PASSWORD_BYTES_MAX, is_fast, verify};
use crate::worker_pool::network_of;

/// Maximum number of entries in each of the two cache generations. When the newer one is full, the older one is dropped.
const GENERATION_MAX: usize = 400_000;
/// Maximum number of digests that wait for their write. A later login offers a dropped one again.
const UNWRITTEN_MAX: usize = 10_000;
/// Longest record key of a digest. A user with a longer name has only the cache.
const RECORD_KEY_BYTES_MAX: usize = 4_096;
/// Time after a wrong password in which a right one may be a guess.
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);
/// Number of recorded failures at which all are forgotten. That gives a guesser one quick answer for each user.
const FAILURES_MAX: usize = 50_000;

/// The key and the value of a record.
type Record = (Vec<u8>, Vec<u8>);

/// The digests of one node.
pub struct VerifiedPasswords {
    key: LoginKey,
    /// `Ok(true)` if `key` is that of `node.login_key_file`. Otherwise it is random, and its digests stay in this process.
    has_login_key: Result<bool, String>,
    /// The digests by the id of their hash, the newer generation first.
    generations: Mutex<[HashMap<u128, u128>; 2]>,
    unwritten: Mutex<BTreeMap<Vec<u8>, StoredDigest>>,
    has_unwritten: Notify,
    slow_hashes: AtomicU64,
    /// The time of the last wrong password, by a hash of the network and the user. Empty with a login key.
    failures: Mutex<HashMap<u64, Instant>>,
}

impl Default for VerifiedPasswords {
    fn default() -> VerifiedPasswords {
        VerifiedPasswords::new(Ok(None))
    }
}

impl VerifiedPasswords {
    pub(crate) fn new(key: Result<Option<LoginKey>, String>) -> VerifiedPasswords {
        VerifiedPasswords {
            has_login_key: key.as_ref().map(Option::is_some).map_err(String::clone),
            key: key.ok().flatten().unwrap_or_else(|| LoginKey::new(&platform::random::bytes::<32>())),
            generations: Mutex::default(),
            unwritten: Mutex::default(),
            has_unwritten: Notify::new(),
            slow_hashes: AtomicU64::new(0),
            failures: Mutex::default(),
        }
    }

    /// Returns the public fingerprint of the login key, if the settings name one.
    ///
    /// # Errors
    /// The reason why the file is not used.
    pub fn key_id(&self) -> Result<Option<u64>, String> {
        Ok(self.has_login_key.clone()?.then_some(self.key.id))
    }

    /// Returns the number of slow hashes that logins have needed.
    pub fn slow_hashes(&self) -> u64 {
        self.slow_hashes.load(Ordering::Relaxed)
    }

    /// Returns the digest to write beside a user whose `hash` was just made from `password`, if it needs one.
    pub fn record_for(&self, record: Vec<u8>, hash: &str, password: &str) -> Option<Record> {
        (self.is_shared(&record) && !is_fast(hash)).then(|| (record, self.digest(hash, password.as_bytes()).encode()))
    }

    /// Waits until a login has made a digest that the cluster lacks.
    pub async fn learned(&self) {
        self.has_unwritten.notified().await;
    }

    /// Takes the digests that logins have made, for the cluster.
    pub fn take_learned(&self) -> Vec<Record> {
        let learned = std::mem::take(&mut *self.unwritten.lock());
        learned.into_iter().map(|(record, digest)| (record, digest.encode())).collect()
    }

    /// Returns whether a password matches a slow hash, or `None` if no digest tells. This takes microseconds.
    pub fn look_up(&self, lists: &Lists, record: &[u8], hash: &str, password: &[u8]) -> Option<bool> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Some(false);
        }
        let given = self.digest(hash, password);
        let stored = lists.digest(record).filter(|stored| stored.hash_id == given.hash_id);
        if let Some(stored) = stored.filter(|stored| stored.key_id == given.key_id) {
            return Some(stored == given);
        }
        let is_right = self.look_up_in_cache(given)?;
        // Only a slow hash replaces the digest of another key. Otherwise two nodes would do that in turn at each login.
        if is_right && stored.is_none() {
            self.offer(record, given);
        }
        Some(is_right)
    }

    /// Computes the slow hash, unless another login has done so meanwhile, and remembers a right password.
    pub fn verify(&self, record: &[u8], hash: &str, password: &[u8]) -> bool {
        let given = self.digest(hash, password);
        if let Some(is_right) = self.look_up_in_cache(given) {
            return is_right;
        }
        self.slow_hashes.fetch_add(1, Ordering::Relaxed);
        let is_right = verify(hash, password);
        if is_right {
            remember(&mut self.generations.lock(), given);
            self.offer(record, given);
        }
        is_right
    }

    /// Records that a digest has shown a password to be wrong.
    pub(crate) fn record_failure(&self, address: IpAddr, record: &[u8]) {
        if self.has_login_key == Ok(true) {
            return;
        }
        let mut failures = self.failures.lock();
        if failures.len() >= FAILURES_MAX {
            failures.clear();
        }
        let pair = failures.hasher().hash_one((network_of(address), record));
        failures.insert(pair, Instant::now());
    }

    /// Returns whether a right password must wait like a wrong one. Otherwise a short silence would answer each guess.
    pub(crate) fn may_be_guess(&self, address: IpAddr, record: &[u8]) -> bool {
        if self.has_login_key == Ok(true) {
            return false;
        }
        let failures = self.failures.lock();
        let pair = failures.hasher().hash_one((network_of(address), record));
        failures.get(&pair).is_some_and(|at| at.elapsed() < FAILURE_LIFETIME)
    }

    fn look_up_in_cache(&self, given: StoredDigest) -> Option<bool> {
        let mut generations = self.generations.lock();
        let is_right = *generations.iter().find_map(|it| it.get(&given.hash_id))? == given.digest;
        if is_right {
            remember(&mut generations, given);
        }
        Some(is_right)
    }

    fn offer(&self, record: &[u8], digest: StoredDigest) {
        if !self.is_shared(record) {
            return;
        }
        let mut unwritten = self.unwritten.lock();
        if unwritten.len() < UNWRITTEN_MAX {
            unwritten.insert(record.to_vec(), digest);
            self.has_unwritten.notify_one();
        }
    }

    /// A password with an empty record has only the cache.
    fn is_shared(&self, record: &[u8]) -> bool {
        self.has_login_key == Ok(true) && (1..=RECORD_KEY_BYTES_MAX).contains(&record.len())
    }

    fn digest(&self, hash: &str, password: &[u8]) -> StoredDigest {
        StoredDigest { key_id: self.key.id, hash_id: hash_id(hash), digest: self.key.digest(hash, password) }
    }
}

fn remember([newer, older]: &mut [HashMap<u128, u128>; 2], right: StoredDigest) {
    if newer.len() >= GENERATION_MAX {
        *older = std::mem::take(newer);
    }
    newer.insert(right.hash_id, right.digest);
}
