//! The steps of a shard that wait until a batch of its outbox is on a quorum of disks.

use std::sync::Arc;

use mqtt::Now;
use mqtt::packet::AckKind;
use mqtt::session::AckTicket;

use crate::client::SessionRequest;
use crate::effects::Ticket;

/// Something that a connection waits for.
pub(crate) struct Wait {
    pub batch: u64,
    pub slot: u32,
    /// Of the connection, or of the [`super::request::Address`] before it is accepted.
    pub serial: u64,
    pub since: Now,
    pub until: Now,
    /// [`super::patience::Patience`] may let it last longer.
    pub is_patient: bool,
    pub then: Then,
}

pub(crate) enum Then {
    /// Release the hold on the ticket of a PUBLISH.
    Publish {
        ack: AckTicket,
        ticket: Ticket,
    },
    /// Take a PUBREC or a PUBREL.
    Ack {
        kind: AckKind,
        id: u16,
    },
    Suback {
        id: u16,
        codes: Vec<u8>,
    },
    Unsuback {
        id: u16,
        codes: Vec<u8>,
    },
    /// Go on with retained messages.
    Retained,
    /// The answer must have come.
    Attach,
    /// Release the client id of a session that was given back.
    Release(Arc<str>),
    /// The same after a will, when all nodes have applied it.
    ReleaseApplied(Arc<str>),
    /// Read from the connection with this serial number again, when all nodes have applied the batch.
    Read(u64),
    /// Go on with the move of a session into the Raft log.
    Adopt,
}

impl Then {
    /// True if it waits for all nodes.
    pub fn is_routed(&self) -> bool {
        matches!(self, Then::Suback { .. } | Then::Adopt | Then::ReleaseApplied(_) | Then::Read(_))
    }
}

/// A client id that stays claimed for an unconfirmed batch.
#[derive(Default)]
pub(crate) struct Release {
    /// Of the wait.
    pub serial: u64,
    /// The batch leaves a session or a will in the Raft log, which the next connection has to find.
    pub asks_log: bool,
    /// The nodes that have asked for the client id.
    pub requests: Vec<SessionRequest>,
}

/// The PINGREQ packets of a gateway's client that wait for its next message.
#[derive(Clone, Copy)]
pub(crate) struct Pings {
    pub slot: u32,
    /// The last batch before the latest of them.
    pub batch: u64,
    pub until: Now,
    pub count: usize,
}
