//! Keeps the registrations of the LwM2M gateway in the records of the cluster (decisions/gateways.md#lwm2m-registrations).

pub mod restorer;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use node::registrations::RegistrationRecord;
use node::{AlarmKind, Node};
use platform::Clock;
use protocols::lwm2m::store::{Query, Record, Store, name_from_key, stable_hash};
use serde_json::json;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// Maximum size of a record. The limit is needed because each change writes the whole record to all nodes.
const RECORD_BYTES_MAX: usize = 256 << 10;
/// At this size of unfinished writes, registrations and updates have to wait. Each write counts as its body plus
/// `WRITE_BYTES`.
const UNWRITTEN_BYTES_MAX: usize = 8 << 20;
const WRITE_BYTES: usize = 512;
/// No registrations are stored while more than this many bytes wait for the disk.
const DISK_BACKLOG_MAX: usize = 64 << 20;
/// Maximum time that a device waits for a disk that hangs. The other nodes have the device's record anyway.
const DISK_WAIT: Duration = Duration::from_secs(5);
/// The store-full alarm ends with the next new record, if no record has been refused for this time.
const FULL_ALARM_MIN: Duration = Duration::from_secs(60);
const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// The [`Store`] of a running LwM2M gateway, kept in the replicated records of the cluster.
pub struct ClusterRegistrationStore {
    node: Arc<Node>,
    bytes_max: usize,
    writes: VecDeque<QueuedWrite>,
    /// The latest version of each record that is being written, and the number of its unfinished writes.
    unwritten: HashMap<String, (Option<Record>, usize)>,
    unwritten_bytes: usize,
    /// The earliest time for the next alarm or warning about a record that could not be stored.
    report_at: Instant,
    /// The last time at which the store was full, while its alarm is active.
    full_at: Option<Instant>,
}

/// An entry in the queue of unfinished writes; `None` if there was nothing to write.
type QueuedWrite = Option<UnfinishedWrite>;

struct UnfinishedWrite {
    key: String,
    bytes: usize,
    done: oneshot::Receiver<bool>,
    deadline: Instant,
}

impl ClusterRegistrationStore {
    pub fn new(node: Arc<Node>, bytes_max: usize) -> ClusterRegistrationStore {
        ClusterRegistrationStore {
            node,
            bytes_max,
            writes: VecDeque::new(),
            unwritten: HashMap::new(),
            unwritten_bytes: 0,
            report_at: Instant::now(),
            full_at: None,
        }
    }

    /// Returns the length of the current record body for a key, including unfinished writes.
    fn stored_bytes(&self, key: &str) -> Option<usize> {
        match self.unwritten.get(key) {
            Some((record, _)) => record.as_ref().map(|record| record.body.len()),
            None => self.node.registrations().find(key).map(|(.., entry)| entry.body.len()),
        }
    }

    /// Returns whether a record fits the size limits. If not, raises an alarm or logs a warning.
    fn check_size_limits(&mut self, record: &Record, old_bytes: Option<usize>) -> bool {
        let bytes = record.body.len();
        let total = self.node.registrations().memory_bytes() + self.unwritten_bytes + bytes;
        let fits = match old_bytes {
            Some(old) => bytes <= old || total <= self.bytes_max + old,
            // New records may fill only 7/8 of the store. The last eighth is reserved for existing records that grow.
            None => total + WRITE_BYTES <= self.bytes_max - self.bytes_max / 8,
        };
        let is_full = !fits || self.node.disk_bytes_waiting() > DISK_BACKLOG_MAX;
        if is_full {
            self.full_at = Some(Instant::now());
        } else if old_bytes.is_none() && self.full_at.take_if(|at| at.elapsed() >= FULL_ALARM_MIN).is_some() {
            self.node.alarms().deactivate(AlarmKind::Lwm2mStoreFull);
        }
        if !is_full && bytes <= RECORD_BYTES_MAX {
            return true;
        }
        if self.report_at <= Instant::now() {
            self.report_at = Instant::now() + REPORT_PAUSE;
            if is_full {
                let message =
                    "LwM2M registrations are not stored, as lwm2m.max_stored_bytes is reached or the disk is behind";
                let details = json!({ "limit": self.bytes_max });
                self.node.alarms().activate(AlarmKind::Lwm2mStoreFull, details, message.into());
            } else {
                tracing::warn!(
                    endpoint = name_from_key(&record.key),
                    bytes,
                    "an LwM2M registration is too large to be stored"
                );
            }
        }
        false
    }
}

impl Store for ClusterRegistrationStore {
    fn home(&self) -> u64 {
        stable_hash(self.node.name().as_bytes())
    }

    fn find(&self, query: Query<'_>) -> Vec<Record> {
        let (all, now) = (self.node.registrations(), Clock::epoch().0);
        let record = |(key, written, entry): (&str, u64, RegistrationRecord<'_>)| {
            if let Some((latest, _)) = self.unwritten.get(key) {
                return latest.clone();
            }
            let RegistrationRecord { expires_at, home, address, body } = entry;
            let left_ms = expires_at.checked_sub(now)?;
            Some(Record { key: key.into(), left_ms, home, address, written, body: body.into() })
        };
        match query {
            _ if self.bytes_max == 0 => Vec::new(),
            Query::Key(key) => match self.unwritten.get(key) {
                Some((latest, _)) => Vec::from_iter(latest.clone()),
                None => Vec::from_iter(all.find(key).and_then(record)),
            },
            Query::Prefix(prefix) => all.with_prefix(prefix.as_bytes()).filter_map(record).collect(),
            Query::Address(address) => all.with_address_hash(address).filter_map(record).collect(),
        }
    }

    fn write(&mut self, key: String, record: Option<Record>) {
        let old_bytes = self.stored_bytes(&key);
        let record = record.filter(|record| self.bytes_max > 0 && self.check_size_limits(record, old_bytes));
        if record.is_none() && old_bytes.is_none() {
            return self.writes.push_back(None);
        }
        let value = record.as_ref().map(|&Record { left_ms, home, address, ref body, .. }| {
            RegistrationRecord { expires_at: Clock::epoch().0.saturating_add(left_ms), home, address, body }.encode()
        });
        let bytes = WRITE_BYTES + value.as_ref().map_or(0, Vec::len);
        let done = self.node.write_registration(key.clone().into(), value);
        let (latest, count) = self.unwritten.entry(key.clone()).or_default();
        (*latest, *count) = (record.map(|record| Record { written: u64::MAX, ..record }), *count + 1);
        self.unwritten_bytes += bytes;
        self.writes.push_back(Some(UnfinishedWrite { key, bytes, done, deadline: Instant::now() + DISK_WAIT }));
    }

    fn has_room_for_commands(&self, record: &Record) -> bool {
        let (bytes, old) = (record.body.len(), self.stored_bytes(&record.key).unwrap_or(0));
        let total = self.node.registrations().memory_bytes() + self.unwritten_bytes + bytes;
        // Commands take only the first half of the store, so that they keep no registration out.
        let fits = bytes <= old || total <= self.bytes_max / 2;
        fits && bytes <= RECORD_BYTES_MAX && self.node.disk_bytes_waiting() <= DISK_BACKLOG_MAX
    }

    fn poll_written(&mut self) -> bool {
        let has_ended = |write: &mut QueuedWrite| {
            write
                .as_mut()
                .is_none_or(|it| it.done.try_recv() != Err(TryRecvError::Empty) || it.deadline <= Instant::now())
        };
        let Some(write) = self.writes.pop_front_if(has_ended) else { return false };
        if let Some(UnfinishedWrite { key, bytes, .. }) = write {
            self.unwritten_bytes -= bytes;
            if let Some((latest, count @ 2..)) = self.unwritten.remove(&key) {
                self.unwritten.insert(key, (latest, count - 1));
            }
        }
        true
    }

    fn is_busy(&self) -> bool {
        self.unwritten_bytes >= UNWRITTEN_BYTES_MAX
    }

    fn report_identity_mismatch(&mut self, endpoint: &str, identity: &str) {
        let identity = format!("{:.255}", identity.escape_debug().to_string());
        let message = format!(
            "The LwM2M device {endpoint} has registered with the DTLS identity {identity}. Set lwm2m.check_identity to on or off"
        );
        let details = json!({ "endpoint": endpoint, "identity": identity });
        self.node.alarms().activate(AlarmKind::Lwm2mIdentityMismatch, details, message);
    }
}

impl Drop for ClusterRegistrationStore {
    /// Clears the alarms. A restarted gateway may have other settings, and raises them again if needed.
    fn drop(&mut self) {
        for alarm in [AlarmKind::Lwm2mStoreFull, AlarmKind::Lwm2mIdentityMismatch] {
            self.node.alarms().deactivate(alarm);
        }
    }
}
