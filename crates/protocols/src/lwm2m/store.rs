//! The contract between the LwM2M machine and the store of registrations, which all nodes share (decisions/gateways.md#lwm2m-registrations).

use std::hash::Hasher;
use std::net::SocketAddr;

use siphasher::sip::SipHasher13;

/// The number of hexadecimal digits of the tag (hash of the endpoint name) at the start of a key.
const TAG_DIGITS: usize = 8;

/// The store of LwM2M registrations, with one record for each endpoint name.
pub trait Store: Send {
    /// The hash of this node's name, as it is stored in [`Record::home`].
    fn home(&self) -> u64;

    /// Returns the records that have not expired. This gateway's own writes are visible as soon as they begin.
    fn find(&self, query: Query<'_>) -> Vec<Record>;

    /// Begins to replace or remove a record. If the store is full, it removes the record instead, and raises an alarm.
    fn write(&mut self, key: String, record: Option<Record>);

    /// False if the store is too full for the waiting commands in this record, or if they make it too large.
    fn has_room_for_commands(&self, record: &Record) -> bool;

    /// Returns true once for each finished write, in the order of the writes.
    fn poll_written(&mut self) -> bool;

    /// Back-pressure: true if too many writes are unfinished.
    fn is_busy(&self) -> bool;

    /// Raises the alarm about a device whose endpoint name differs from the name in its DTLS credential.
    fn report_identity_mismatch(&mut self, endpoint: &str, identity: &str);
}

/// A selection of records.
#[derive(Clone, Copy, Debug)]
pub enum Query<'a> {
    /// The record with this key.
    Key(&'a str),
    /// The records whose keys begin with this text.
    Prefix(&'a str),
    /// The records with this [`Record::address`].
    Address(u32),
}

/// A stored registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The tag of the endpoint name in hexadecimal, and the name. That of a tenant's device is qualified.
    pub key: String,
    /// The remaining lifetime in milliseconds.
    pub left_ms: u64,
    /// The home node, which the device has contacted last, as the [`stable_hash`] of the node's name.
    pub home: u64,
    /// A hash of the address of a device without DTLS; 0 if it has none.
    pub address: u32,
    /// The version of the record, set by the store. A later write has a higher number.
    pub written: u64,
    /// The registration, its observations and its waiting commands.
    pub body: Vec<u8>,
}

/// Returns the endpoint name in a key.
pub fn name_from_key(key: &str) -> &str {
    key.get(TAG_DIGITS..).unwrap_or_default()
}

/// A hash that is the same in all nodes and releases.
pub fn stable_hash(bytes: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(bytes);
    hasher.finish()
}

/// The tag of an endpoint name: a 32-bit hash. Each token contains the tag, so any node can find the token's device.
/// The prefix of a tenant does not count, as a request does not have it.
pub(super) fn name_tag(name: &str) -> u32 {
    stable_hash(mqtt::tenant::device_name(name).as_bytes()) as u32
}

pub(super) fn record_key(name: &str) -> String {
    key_prefix(name_tag(name)) + name
}

pub(super) fn key_prefix(tag: u32) -> String {
    format!("{tag:0TAG_DIGITS$x}")
}

pub(super) fn address_hash(address: SocketAddr) -> u32 {
    (stable_hash(address.to_string().as_bytes()) as u32).max(1)
}
