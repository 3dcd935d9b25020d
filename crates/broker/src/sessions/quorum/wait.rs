//! Actions of a shard that wait until a batch of its requests is committed on a quorum of disks.

use std::sync::Arc;

use mqtt::Now;
use mqtt::packet::AckKind;
use mqtt::session::AckTicket;
use replica::{LogPosition, SessionGroup};
use smallvec::SmallVec;

use crate::Ticket;
use crate::observers::review::UnroutedPublish;
use crate::sessions::quorum::missed::KeptKey;
use crate::sessions::transit::SessionRequest;

/// An action for a connection that waits until a batch is committed to the Raft log.
pub(crate) struct CommitWait {
    pub batch: u64,
    pub slot: u32,
    /// The serial number of the connection, or of its [`replica::request::ConnAddress`] before the connection is accepted.
    pub serial: u64,
    pub since: Now,
    pub until: Now,
    /// True if [`replica::quorum_timeout::QuorumWaitPolicy`] may extend the deadline.
    pub is_patient: bool,
    pub then: AfterCommit,
}

pub(crate) enum AfterCommit {
    /// Release the hold that this Raft commit has on the PUBACK or PUBREC of a PUBLISH.
    Publish {
        ack: AckTicket,
        ticket: Ticket,
    },
    /// Do nothing, as another session group has made the PUBLISH fail. A timeout still withdraws the message.
    Refused,
    /// Process a PUBREC or a PUBREL.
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
    /// Continue to deliver retained messages.
    Retained,
    /// Check that the answer to an attach request has arrived.
    Attach,
    /// Release the claim of a client id whose session was handed back to the Raft log.
    Release(Arc<str>),
    /// Release the claim of a client id that has left a will, once all nodes have applied that will.
    ReleaseApplied(Arc<str>),
    /// Let a client announce itself again if it has connected to another node, once all nodes have applied its late will.
    LateWill(Arc<str>),
    /// Read from the connection with this serial number again, when all nodes have applied the batch.
    Read(u64),
    /// Give a message to the shared groups that it has missed, when all nodes have applied the batch.
    MissedGroups(KeptKey),
    /// Continue with a PUBLISH, when this node has the routes of all earlier subscriptions, or its weight may fit.
    Dispatch(Box<UnroutedPublish>),
    /// Continue with the stand-in in this slot, when all nodes have applied the batch.
    StandIn,
    /// Let a resumed connection get its QoS 0 messages directly.
    DirectQos0,
    /// Let the connections in these slots get their direct messages again.
    HeldQos0(Vec<u32>),
    /// Continue to move a session into the Raft log.
    Adopt,
}

impl AfterCommit {
    /// True if the action waits until all nodes have applied the batch, and not only for the commit.
    pub fn waits_for_all_nodes(&self, group: SessionGroup) -> bool {
        match self {
            AfterCommit::Suback { .. }
            | AfterCommit::Adopt
            | AfterCommit::StandIn
            | AfterCommit::ReleaseApplied(_)
            | AfterCommit::LateWill(_)
            | AfterCommit::Read(_)
            | AfterCommit::Dispatch(_)
            | AfterCommit::MissedGroups(_) => true,
            // In a subgroup the UNSUBACK waits too. A node that has not seen the end of the subscription still relays messages to
            // it.
            AfterCommit::Unsuback { .. } => group.is_subgroup(),
            _ => false,
        }
    }
}

/// A client id that stays claimed until a batch is committed.
#[derive(Default)]
pub(crate) struct PendingClaimRelease {
    /// The serial number of the last [`CommitWait`] in each group that holds the claim.
    awaited: SmallVec<(SessionGroup, u64), 1>,
    /// True if the batch leaves a session or a will in the Raft log, so that the client's next CONNECT must consult the log.
    pub asks_log: bool,
    /// True if the batch has a will of the client, which its next connection should wait for.
    pub has_will: bool,
    /// The nodes that have asked for the client id.
    pub(in crate::sessions) requests: Vec<SessionRequest>,
}

impl PendingClaimRelease {
    /// Keeps the claim until the wait with this serial number has ended. It replaces an earlier wait in the same group.
    pub fn await_in(&mut self, group: SessionGroup, serial: u64) {
        self.awaited.retain(|(other, _)| *other != group);
        self.awaited.push((group, serial));
    }

    /// Records the end of a wait. Returns false if another group still holds the claim.
    pub fn end_wait(&mut self, group: SessionGroup, serial: u64) -> bool {
        self.awaited.retain(|wait| *wait != (group, serial));
        self.awaited.iter().all(|(other, _)| *other == group)
    }

    pub fn groups(&self) -> impl Iterator<Item = SessionGroup> {
        self.awaited.iter().map(|(group, _)| *group)
    }

    pub fn is_over(&self) -> bool {
        self.awaited.is_empty()
    }
}

/// PINGREQ packets of a gateway's client whose answers are delayed until the client's next queued message has arrived.
#[derive(Clone, Copy)]
pub(crate) struct DeferredPings {
    pub slot: u32,
    /// The requests before the latest PINGREQ.
    pub position: LogPosition,
    pub until: Now,
    pub count: usize,
}
