//! Frames between the nodes. Raft messages use our own encoding, so that `protobuf` parses nothing from the network.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use serde::{Deserialize, Serialize};

use crate::codec::{self, Raw};
use crate::id::{GroupId, Rack, ReplicaId};
use crate::journal::SnapshotHead;
use crate::ledger::Proposal;
use crate::lineage::{LogEnd, LogPrefix, Usage};
use crate::log::Replicas;

#[derive(Serialize, Deserialize)]
pub(crate) enum Frame<'a> {
    Status(Status, StatusTail),
    Raft(GroupId, #[serde(borrow)] RaftMessage<'a>),
    /// A proposal that a node sends to the leader.
    Propose(GroupId, Proposal<Raw<'a>>),
    /// A part of the snapshot with the entry `index`. Parts are numbered from 0.
    Snapshot {
        index: u64,
        number: u64,
        part: SnapshotPart<'a>,
    },
    /// The receiver of a snapshot confirms that it has this number of parts.
    Received {
        index: u64,
        parts: u64,
    },
    Wanted(BlobRequest),
    /// The answer to `Wanted`, with the requested blobs that the sender has.
    Found {
        ticket: u64,
        blobs: Vec<Raw<'a>>,
    },
    /// The status in a placed group, with the replicas as of the sender's last applied entry.
    PlacedStatus(Status, PlacedStatus, Replicas, StatusTail),
    Dismiss(Dismissal),
    /// The undivided log has ended with this committed entry.
    Ended(LogEnd),
    /// Precedes each status to the receiver of a snapshot. The answer is `Received` or `Lost`.
    Sent(SentParts),
    /// The receiver lacks a part of this attempt, or has dropped it.
    Lost {
        attempt: u64,
    },
}

/// The progress of the sender of a snapshot. Frames keep their order, so a part that has not arrived before this is lost.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SentParts {
    pub attempt: u64,
    pub index: u64,
    pub parts: u64,
}

/// True for the frame with which a snapshot begins. Two groups of a node must not get such frames at the same time, or both
/// would accept them. See [`crate::Group::set_node_transfers`].
pub fn begins_snapshot(frame: &[u8]) -> bool {
    // The second byte is the number of the variant. It spares most frames the decoding.
    frame.get(1) == Some(&3) && matches!(codec::decode(frame), Some(Frame::Snapshot { number: 0, .. }))
}

/// The leader of a placed group tells a node to clear its journal, because the committed membership lacks its replica.
#[derive(Serialize, Deserialize)]
pub(crate) struct Dismissal {
    pub replica: ReplicaId,
    /// The leader's history and last applied entry. That entry has the leader's term.
    pub applied: LogPrefix,
    pub ancestors: Vec<LogPrefix>,
}

/// The part of a status that only placed groups have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlacedStatus {
    /// True if another replica feeds the node. `follows` is then the history that the node has got last.
    pub is_served: bool,
    pub follows: Option<GroupId>,
    /// The term in which the node is the leader, or 0.
    pub leads: u64,
    pub is_leaving: bool,
    /// [`crate::Setup::voters`] of the node.
    pub copies: u8,
    /// True while the node receives a snapshot of another group, and for a while after it had no room for one of this group.
    pub is_occupied: bool,
    /// [`crate::StateSize::memory`] and [`crate::StateSize::backlog`] of the leader, and 0 on other nodes.
    pub size: (u64, u64),
    /// Bytes received of an incoming snapshot, and its total size.
    pub received: Option<(u64, u64)>,
    /// True while the node's history is not on its disk. A crash may then end that history without a trace.
    pub is_tentative: bool,
    /// True if the node asks for [`Frame::Ended`].
    pub lacks_origin: bool,
    /// True between two guests, which send statuses less often.
    pub is_sparse: bool,
    /// True if the node had no disk space or memory for the last snapshot of this group.
    pub lacks_room: bool,
}

/// A request for blobs that are damaged at its sender.
#[derive(Serialize, Deserialize)]
pub(crate) struct BlobRequest {
    pub ticket: u64,
    /// A replica does not answer before it has applied this entry.
    pub applied: Option<(GroupId, u64)>,
    /// Helps to find the blobs, see [`crate::Machine::locate_blobs`].
    pub hint: Option<u32>,
    pub sums: BTreeSet<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum SnapshotPart<'a> {
    /// Never sent. The variant keeps the numbers of the others.
    Reserved,
    Piece(#[serde(borrow)] Raw<'a>),
    End {
        leader: ReplicaId,
        term: u64,
    },
    Begin {
        head: SnapshotHead,
        ancestors: Vec<LogPrefix>,
        bytes: u64,
    },
    /// Bytes of the sender's journal, with their addresses there.
    Extents(Vec<(u64, Raw<'a>)>),
}

/// The state of a node, which it sends to all other nodes regularly and after each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    /// The Raft history of the node, or `None` if it has no state yet.
    pub group: Option<GroupId>,
    pub replica: ReplicaId,
    /// True if the settings of the node ask for a Raft group.
    pub is_wanted: bool,
    pub has_leader: bool,
    pub is_stopping: bool,
    /// True if the disk of the node does not complete journal writes.
    pub is_stuck: bool,
    pub marks: MarkedEntryProgress,
    /// Term and index of the node's last log entry.
    pub last: (u64, u64),
    /// Term and index of the node's last applied entry.
    pub applied: (u64, u64),
    /// The latest state machine version that the node supports, see [`crate::Setup::machine_version`].
    pub machine_version: u8,
    /// True if the node is short of disk space, see [`crate::Shortage`].
    pub lacks_disk: bool,
    /// True if the node asks the leader to free memory, see [`crate::Group::overflow`].
    pub overflows_memory: bool,
    pub regard: Option<ReceiverInfo>,
    /// The longest duration of the node's recent disk syncs.
    pub sync_ms: Option<u64>,
    pub rack: Option<Rack>,
    /// [`crate::Capacity::memory_free`] without the reserve.
    pub memory_free: Option<u64>,
    /// True if the node can still take some data although it is short of disk or memory.
    pub has_reserve: bool,
    /// True if the node asks the leader to free disk space.
    pub overflows_disk: bool,
    pub usage: Usage,
    /// Set if no client has used this node's Raft history: the history that it continues, with its commit index.
    pub parent: Option<(GroupId, u64)>,
    /// True if the disk of the node is stuck with errors, and not only slow.
    pub is_failing: bool,
    /// All proposals that the node made before this time are applied. The time is in milliseconds since 1970, and is 0 until
    /// the node's first proposal is applied. It is never `None`, but release 0.6 decodes an option.
    pub settled: Option<u64>,
    /// [`Frame::PlacedStatus`] has this field beside the status, so that the status of an undivided log does not.
    #[serde(skip)]
    pub placed: PlacedStatus,
    #[serde(skip)]
    pub tail: StatusTail,
}

/// The fields of a status that end its frame. A new field goes last, where the previous release overlooks it, and needs [`codec::or_default`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatusTail {
    pub lacks_memory: bool,
    pub room: RoomStatus,
    pub is_replicant: bool,
    /// The bytes that the node can store before its disk is short; `None` from a guest.
    pub disk_above_reserve: Option<u64>,
    /// [`crate::Capacity::disk_size`]; `None` from release 0.6.
    #[serde(deserialize_with = "codec::or_default")]
    pub disk_size: Option<u64>,
}

/// The facts for the [`crate::ReplicaBudget`] of the receiver, and the verdict of the sender's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoomStatus {
    pub is_disk_nearly_full: bool,
    /// True if the node expects to give up its replica, or is a guest without room for one.
    pub is_unfit: bool,
    /// From the leader of a placed group: the last entry that a quorum without the receiver has applied.
    pub applied_by_others: Option<(u64, u64)>,
}

impl Status {
    pub fn is_reliable(&self) -> bool {
        !self.is_stuck && !self.is_stopping
    }

    pub fn lacks_memory(&self) -> bool {
        self.tail.lacks_memory || self.overflows_memory
    }

    /// The history to which the node's marks and proposals belong.
    pub fn followed_history(&self) -> Option<GroupId> {
        if self.placed.is_served { self.placed.follows } else { self.group }
    }

    /// True if the statuses differ only in figures that need not be told at once.
    pub fn is_like(&self, other: &Status) -> bool {
        let Status { last, applied, sync_ms, memory_free, settled, regard, .. } = *other;
        let PlacedStatus { received, is_sparse, size, .. } = other.placed;
        let placed = PlacedStatus { received, is_sparse, size, ..self.placed };
        let room = RoomStatus { applied_by_others: other.tail.room.applied_by_others, ..self.tail.room };
        let StatusTail { disk_above_reserve, disk_size, .. } = other.tail;
        let tail = StatusTail { room, disk_above_reserve, disk_size, ..self.tail };
        Status { last, applied, sync_ms, memory_free, settled, regard, placed, tail, ..*self } == *other
    }
}

/// The part of a status that says what the sender knows about the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReceiverInfo {
    /// The receiver's replica id as the sender last heard it. `applied` is the highest entry that the sender knows the
    /// receiver to have applied.
    pub replica: ReplicaId,
    pub applied: u64,
    pub consent: StopConsent,
}

/// The answer of a node to the announced stop of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum StopConsent {
    None,
    /// The sender knows of the stop.
    Heard,
    /// The sender is the leader, and has a quorum without the stopping node.
    Granted,
}

/// Two Raft log indices from which the caller learns when a marked entry, such as a subscription, is in effect on all nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkedEntryProgress {
    /// The index of the last marked entry that the node has applied.
    pub applied: u64,
    /// The index of the last marked entry that has taken effect on the node.
    pub in_force: u64,
}

/// An entry of Raft's log.
#[derive(Serialize, Deserialize)]
pub(crate) struct RaftEntry<'a> {
    pub index: u64,
    pub term: u64,
    /// True if the data is a membership [`crate::plan::Change`]. Raft keeps that in the context of the entry.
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

/// The Raft message types that are sent between nodes. The index in this array is the number on the wire.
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
    /// Returns `None` for a message type that is not sent between nodes.
    pub fn new(m: &'a Message) -> Option<RaftMessage<'a>> {
        Some(RaftMessage {
            kind: KINDS.iter().position(|kind| *kind == m.msg_type)?,
            numbers: [m.from, m.to, m.term, m.log_term, m.index, m.commit, m.commit_term, m.reject_hint],
            reject: m.reject,
            context: Raw(&m.context),
            entries: m.entries.iter().map(RaftEntry::from).collect(),
        })
    }

    /// Converts a message that was decoded from `frame`. Returns `None` for an invalid message, on which Raft might panic.
    pub fn to_message(&self, frame: &Bytes) -> Option<Message> {
        let [from, to, term, log_term, index, commit, commit_term, reject_hint] = self.numbers;
        let is_in_range = term > 0 && self.numbers[2..].iter().all(|number| *number < u64::MAX / 2);
        let msg_type = *KINDS.get(self.kind)?;
        // Raft gives a missing entry the term 0, so that term would match beyond the end of the log.
        let lacks_term = msg_type == MessageType::MsgAppend && log_term == 0 && index > 0;
        let follows = |(entry, index): (&RaftEntry<'_>, u64)| entry.index == index && entry.term > 0;
        if !is_in_range || lacks_term || !self.entries.iter().zip(index + 1..).all(follows) {
            return None;
        }
        Some(Message {
            msg_type,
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
            entries: self.entries.iter().map(|entry| entry.with_data(entry.data.into_owned(frame))).collect(),
            ..Message::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_part_begins_a_snapshot() {
        let part = |number| codec::encode(&Frame::Snapshot { index: 300, number, part: SnapshotPart::Reserved });
        assert!(begins_snapshot(&part(0)) && !begins_snapshot(&part(1)) && !begins_snapshot(&[]));
    }

    #[test]
    fn the_status_of_release_0_5_keeps_its_encoding() {
        let head = [crate::FORMAT, 0, 0, 7, 1, 0, 0, 0, 0, 0, 2, 9, 2, 8, 4, 0, 1, 1, 5, 6, 1];
        let (from_sync_ms, tail) = ([1, 3, 0, 0, 0, 0, 0, 0, 0, 1, 50], [0, 0, 0, 0, 1, 0]);
        let bytes = [&head[..], &from_sync_ms, &tail].concat();
        let Some(Frame::Status(status, tail)) = codec::decode(&bytes) else { panic!("a status") };
        assert_eq!((status.replica, status.last, status.applied), (ReplicaId(7), (2, 9), (2, 8)));
        let regard = ReceiverInfo { replica: ReplicaId(5), applied: 6, consent: StopConsent::Heard };
        assert_eq!((status.machine_version, status.lacks_memory(), status.regard), (4, true, Some(regard)));
        assert_eq!((status.sync_ms, status.settled, tail.is_replicant), (Some(3), Some(50), true));
        // The size of the disk follows, where earlier releases overlook it.
        assert_eq!(tail.disk_size, None);
        assert_eq!(codec::encode(&Frame::Status(status, tail)), [&bytes[..], &[0]].concat());
    }
}
