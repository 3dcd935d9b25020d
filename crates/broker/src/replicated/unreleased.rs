//! The QoS 2 messages that a client has published and not released yet.
//!
//! A node that goes on alone cannot tell whether the other one is dead. If it lives, the client may release a packet identifier there and
//! use it for a new message. So the identifier becomes *doubtful*: it hides only a message with the DUP flag and the same fingerprint
//! (ADR 0064).

use consensus::Blob;
use mqtt::session::Published;
use serde::{Deserialize, Serialize};

use super::lazy::List;

/// Identifies a PUBLISH of one client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    pub id: u16,
    /// The checksum of the topic and the payload.
    pub sum: u32,
}

impl Fingerprint {
    pub fn new(id: u16, published: &Published<'_>) -> Fingerprint {
        let [topic, payload] = [published.topic.as_bytes(), published.payload].map(|it| Blob::new(0, it).sum);
        Fingerprint { id, sum: ((topic >> 32) ^ payload) as u32 }
    }
}

/// It has the encoding of its identifiers. An image has the fingerprints in records of their own.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Unreleased {
    /// Any message with one of these identifiers is a repetition.
    pub ids: Vec<u16>,
    /// Only with rules 3. A fingerprint whose identifier is not among `ids` is doubtful.
    #[serde(skip)]
    pub fingerprints: Vec<Fingerprint>,
}

impl Unreleased {
    pub fn insert(&mut self, id: u16) {
        if !self.ids.contains(&id) {
            self.release(id);
            self.ids.push(id);
        }
    }

    /// Has no effect if the message was withdrawn.
    pub fn set_fingerprint(&mut self, new: Fingerprint) {
        if self.ids.contains(&new.id) {
            self.fingerprints.retain(|old| old.id != new.id);
            self.fingerprints.push(new);
        }
    }

    pub fn release(&mut self, id: u16) {
        self.ids.retain(|other| *other != id);
        self.fingerprints.retain(|other| other.id != id);
    }

    pub fn doubtful(&self) -> Box<[Fingerprint]> {
        self.fingerprints.iter().filter(|it| !self.ids.contains(&it.id)).copied().collect()
    }
}

impl List for Unreleased {
    const EMPTY: &'static Self = &Unreleased { ids: Vec::new(), fingerprints: Vec::new() };

    fn shrink(&mut self) -> bool {
        self.ids.shrink() | self.fingerprints.shrink()
    }
}
