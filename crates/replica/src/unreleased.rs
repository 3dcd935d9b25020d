//! The QoS 2 messages that a client has published and not released yet.
//!
//! A node that continues alone cannot tell whether the other node is dead. If that node is alive, the client may release a
//! packet identifier there and reuse it for a new message. So the identifier becomes *doubtful*: only a message with the DUP
//! flag and the same fingerprint counts as a duplicate (decisions/replication.md#a-replaced-history-is-imported).

use consensus::Blob;
use mqtt::session::AcceptedPublish;
use serde::{Deserialize, Serialize};

use crate::lazy_list::ShrinkableList;

/// The packet id and checksum of a QoS 2 PUBLISH, by which a retransmission is told from a new message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    pub id: u16,
    /// The checksum of the topic and the payload.
    pub sum: u32,
}

impl Fingerprint {
    pub fn new(id: u16, published: &AcceptedPublish<'_>) -> Fingerprint {
        let [topic, payload] = [published.topic.as_bytes(), published.payload].map(|it| Blob::new(0, it).sum);
        Fingerprint { id, sum: ((topic >> 32) ^ payload) as u32 }
    }
}

/// A client's QoS 2 messages that await PUBREL. Only the identifiers are serialized; snapshots store the fingerprints
/// separately.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct AwaitingRel {
    /// Any message with one of these packet identifiers is a duplicate.
    pub ids: Vec<u16>,
    /// Message fingerprints (state machine version 3). The client may have released those whose id is not in `ids`.
    #[serde(skip)]
    pub fingerprints: Vec<Fingerprint>,
}

impl AwaitingRel {
    pub fn insert(&mut self, id: u16) {
        if !self.ids.contains(&id) {
            self.release(id);
            self.ids.push(id);
        }
    }

    /// Stores the fingerprint of a message. This has no effect if the message was withdrawn.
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

    pub fn doubtful_fingerprints(&self) -> Box<[Fingerprint]> {
        self.fingerprints.iter().filter(|it| !self.ids.contains(&it.id)).copied().collect()
    }
}

impl ShrinkableList for AwaitingRel {
    const EMPTY: &'static Self = &AwaitingRel { ids: Vec::new(), fingerprints: Vec::new() };

    fn shrink(&mut self) -> bool {
        self.ids.shrink() | self.fingerprints.shrink()
    }
}
