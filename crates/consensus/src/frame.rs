//! Frames between the nodes. The messages of Raft have an encoding of ours, so that `protobuf` parses nothing from the network.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use serde::{Deserialize, Serialize};

use crate::codec::{self, Raw};
use crate::id::{GroupId, Rack, ReplicaId};
use crate::journal::Head;
use crate::ledger::Proposal;
use crate::lineage::{Prefix, Usage};

#[derive(Serialize, Deserialize)]
pub(crate) enum Frame<'a> {
    Status(Status),
    Raft(GroupId, #[serde(borrow)] RaftMessage<'a>),
    /// To the leader.
    Propose(GroupId, Proposal<Raw<'a>>),
    /// A part of the snapshot with the entry `index`. Parts are numbered from 0.
    Snapshot {
        index: u64,
        number: u64,
        part: Part<'a>,
    },
    /// The receiver of a snapshot has so many parts.
    Received {
        index: u64,
        parts: u64,
    },
    Wanted(Wanted),
    /// The answer, with the blobs that the sender has.
    Found {
        ticket: u64,
        blobs: Vec<Raw<'a>>,
    },
}

/// A request for blobs that are damaged at its sender.
#[derive(Serialize, Deserialize)]
pub(crate) struct Wanted {
    pub ticket: u64,
    /// A replica does not answer before it has applied this entry.
    pub applied: Option<(GroupId, u64)>,
    /// See [`crate::Machine::locate`].
    pub hint: Option<u32>,
    pub sums: BTreeSet<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Part<'a> {
    BeginFormat1(Head),
    Piece(#[serde(borrow)] Raw<'a>),
    End {
        leader: ReplicaId,
        term: u64,
    },
    Begin {
        head: Head,
        ancestors: Vec<Prefix>,
        bytes: u64,
    },
    /// Bytes of the sender's journal, with their addresses there.
    Extents(Vec<(u64, Raw<'a>)>),
}

/// The state of a node, which it tells all others regularly and when it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    /// `None`: the node has no state yet.
    pub group: Option<GroupId>,
    pub replica: ReplicaId,
    /// Its settings ask for a group.
    pub is_wanted: bool,
    pub has_leader: bool,
    pub is_stopping: bool,
    /// Its disk does not take the journal.
    pub is_stuck: bool,
    pub marks: Marks,
    /// Term and index of its last entry.
    pub last: (u64, u64),
    /// The same of the last one that it has applied. Earlier versions end their status before this field or the next.
    #[serde(deserialize_with = "codec::or_default")]
    pub applied: (u64, u64),
    /// See [`crate::Setup::rules`].
    #[serde(deserialize_with = "codec::or_default")]
    pub rules: u8,
    /// See [`crate::Shortage`].
    #[serde(deserialize_with = "codec::or_default")]
    pub lacks_disk: bool,
    #[serde(deserialize_with = "codec::or_default")]
    pub lacks_memory: bool,
    #[serde(deserialize_with = "codec::or_default")]
    pub regard: Option<Regard>,
    /// The longest of its last syncs.
    #[serde(deserialize_with = "codec::or_default")]
    pub sync_ms: Option<u64>,
    #[serde(deserialize_with = "codec::or_default")]
    pub rack: Option<Rack>,
    /// [`crate::Capacity::memory_free`] without the reserve.
    #[serde(deserialize_with = "codec::or_default")]
    pub memory_free: Option<u64>,
    /// It can take some more although it lacks disk or memory.
    #[serde(deserialize_with = "codec::or_default")]
    pub has_reserve: bool,
    /// See [`crate::Group::excess`].
    #[serde(deserialize_with = "codec::or_default")]
    pub has_too_many_blobs: bool,
    #[serde(deserialize_with = "codec::or_default")]
    pub usage: Usage,
    /// For a history that has served nobody: the log that it continues, and the last entry that was committed there.
    #[serde(deserialize_with = "codec::or_default")]
    pub parent: Option<(GroupId, u64)>,
    /// Its disk is stuck with errors, and not only slow.
    #[serde(deserialize_with = "codec::or_default")]
    pub is_failing: bool,
    /// All that it has proposed before this time is applied, in milliseconds since 1970. 0: it has not begun.
    #[serde(deserialize_with = "codec::or_default")]
    pub settled: Option<u64>,
}

/// The part of a status that is about its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Regard {
    /// The replica that the sender has heard there, and the highest entry of the sender's group that it has applied.
    pub replica: ReplicaId,
    pub applied: u64,
    pub consent: Consent,
}

/// The answer to the stop of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Consent {
    None,
    /// The sender knows of the stop.
    Heard,
    /// The sender leads, and has a quorum without the node.
    Granted,
}

/// Two indices by which the user of a group finds out when an entry is in force on all nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    /// The last such entry that a node has applied.
    pub applied: u64,
    /// The last one that is in force there.
    pub in_force: u64,
}

/// An entry of Raft's log.
#[derive(Serialize, Deserialize)]
pub(crate) struct RaftEntry<'a> {
    pub index: u64,
    pub term: u64,
    /// The data is a [`crate::plan::Change`]. Raft keeps it in the context of the entry.
    pub is_change: bool,
    #[serde(borrow)]
    pub data: Raw<'a>,
}

impl<'a> From<&'a Entry> for RaftEntry<'a> {
    fn from(entry: &'a Entry) -> RaftEntry<'a> {
        let is_change = entry.entry_type != EntryType::EntryNormal;
        let data = Raw(if is_change { &entry.context } else { &entry.data });
        RaftEntry { index: entry.index, term: entry.term, is_change, data }
    }
}

impl From<&RaftEntry<'_>> for Entry {
    fn from(entry: &RaftEntry<'_>) -> Entry {
        entry.with_data(Bytes::copy_from_slice(entry.data.0))
    }
}

impl RaftEntry<'_> {
    fn with_data(&self, data: Bytes) -> Entry {
        let bare = Entry { index: self.index, term: self.term, ..Entry::default() };
        if self.is_change {
            Entry { entry_type: EntryType::EntryConfChange, context: data, ..bare }
        } else {
            Entry { data, ..bare }
        }
    }
}

/// The kinds of messages that travel, by their numbers on the wire.
const KINDS: [MessageType; 9] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgTimeoutNow,
];

#[derive(Serialize, Deserialize)]
pub(crate) struct RaftMessage<'a> {
    kind: usize,
    numbers: [u64; 8],
    reject: bool,
    #[serde(borrow)]
    context: Raw<'a>,
    entries: Vec<RaftEntry<'a>>,
}

impl<'a> RaftMessage<'a> {
    /// `None`: messages of this kind do not travel.
    pub fn new(m: &'a Message) -> Option<RaftMessage<'a>> {
        Some(RaftMessage {
            kind: KINDS.iter().position(|kind| *kind == m.msg_type)?,
            numbers: [m.from, m.to, m.term, m.log_term, m.index, m.commit, m.commit_term, m.reject_hint],
            reject: m.reject,
            context: Raw(&m.context),
            entries: m.entries.iter().map(RaftEntry::from).collect(),
        })
    }

    /// `None`: no replica sends such a message, and Raft might panic. It was decoded from `frame`.
    pub fn to_message(&self, frame: &Bytes) -> Option<Message> {
        let [from, to, term, log_term, index, commit, commit_term, reject_hint] = self.numbers;
        let is_in_range = term > 0 && self.numbers[2..].iter().all(|number| *number < u64::MAX / 2);
        if !is_in_range || !self.entries.iter().zip(index + 1..).all(|(entry, index)| entry.index == index) {
            return None;
        }
        Some(Message {
            msg_type: *KINDS.get(self.kind)?,
            from,
            to,
            term,
            log_term,
            index,
            commit,
            commit_term,
            reject_hint,
            reject: self.reject,
            context: Bytes::copy_from_slice(self.context.0),
            entries: self.entries.iter().map(|entry| entry.with_data(entry.data.keep(frame))).collect(),
            ..Message::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_of_an_earlier_version_has_applied_nothing() {
        let Some(Frame::Status(status)) = codec::decode(&[crate::FORMAT, 0, 0, 7, 1, 0, 0, 0, 0, 0, 2, 9])
        else {
            panic!("a status")
        };
        assert_eq!((status.replica, status.last, status.applied), (ReplicaId(7), (2, 9), (0, 0)));
        assert_eq!((status.rules, status.regard), (0, None));
    }
}
