//! The queries about streams and queues that a replica answers. A guest passes them to its upstream, so they are a format on the wire.
//! A [`Change`] is also one in the Raft log.

use consensus::Bytes;
use consensus::codec::{self, Raw};
use model::{SessionGroup, SessionGroups};
use mqtt::{Epoch, Now};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::declaration::{Declaration, Pacing, StreamTerms};

/// The driver of the procedures of this crate.
#[allow(async_fn_in_trait, reason = "the simulation has futures that cannot be sent")]
pub trait Log {
    /// Asks the replica of this node. Returns `None` if it cannot answer now, or has not answered within some seconds.
    async fn ask(&self, group: SessionGroup, query: Query) -> Option<Answer>;

    fn is_divided(&self) -> bool;

    fn now(&self) -> Now;

    fn epoch(&self) -> Epoch;

    async fn sleep(&self, ms: u64);

    fn groups(&self) -> SessionGroups {
        SessionGroups::all(self.is_divided())
    }

    /// Returns the streams and queues of a group.
    async fn survey(&self, group: SessionGroup, audience: Audience) -> Option<Survey> {
        if let Answer::Survey(survey) = self.ask(group, Query::Survey(audience)).await? { Some(survey) } else { None }
    }

    /// Returns `Some(None)` if the group has no such stream or queue.
    async fn read(&self, group: SessionGroup, id: &str, wanted: Wanted) -> Option<Option<Excerpt>> {
        let answer = self.ask(group, Query::Read(id.to_owned(), wanted)).await?;
        if let Answer::Excerpt(excerpt) = answer { Some(excerpt) } else { None }
    }

    /// Returns once the change is applied, and all running nodes have its routes.
    async fn change(&self, group: SessionGroup, change: Change<'_>) -> Option<()> {
        self.change_if(group, change, Condition::default()).await
    }

    /// Like [`Log::change`]. A later survey tells whether the condition has held.
    async fn change_if(&self, group: SessionGroup, change: Change<'_>, condition: Condition) -> Option<()> {
        let mut bytes = Vec::new();
        let pacing = if let Change::Declare(new) = &change { new.pacing() } else { Pacing::default() };
        codec::put(&mut bytes, &(change, condition, pacing));
        self.ask(group, Query::Change(bytes)).await.map(drop)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Query {
    Survey(Audience),
    /// Reads the items of the session with this id. A queue has its dead letters there.
    Read(String, Wanted),
    /// An encoded [`Change`] with its [`Condition`] and [`Pacing`].
    Change(Vec<u8>),
    /// A survey for an operator that needs only the sessions with these ids. A guest asks its upstream for all.
    SurveyOf(Vec<String>),
    /// Counts the messages that the stream with this id would drop for other terms. Release 0.6 does not answer.
    Excess(String, StreamTerms),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Audience {
    /// Only the leader of the group answers.
    Keeper,
    Operator,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Wanted {
    /// The blocks and messages from a position on, until they have this many messages. A replica limits their bytes.
    From(u64, usize),
    /// The same, but without such items the answer waits for one, at most a second.
    Next(u64, usize),
    /// The index that covers the position. Without one, like `From`.
    IndexOr(u64, usize),
    /// The first of the blocks with these positions.
    Blocks(Vec<u64>),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    Survey(Survey),
    Excerpt(Option<Excerpt>),
    Applied,
    Count(u64),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Survey {
    /// Always true. Release 0.6 decodes this field.
    pub takes_declarations: bool,
    pub all: Vec<Status>,
    /// True if the replica hears no leader, so that other nodes may have a later state.
    #[serde(deserialize_with = "codec::or_default")]
    pub is_stale: bool,
    /// The pacing of each of `all`, which the wire omits there. `None` before machine version 6.
    #[serde(deserialize_with = "codec::or_default")]
    pub pacings: Option<Vec<Pacing>>,
}

/// The state of a stream or queue in one session group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    pub declaration: Declaration,
    pub extent: Extent,
    /// The items that are not sealed: the head of a stream, or the dead letters of a queue.
    pub head: Amount,
    /// The times of the first of those, and of the first block, in microseconds since 1970.
    pub first_in_head: Option<u64>,
    pub first_block: Option<u64>,
    pub is_full: bool,
    /// The jobs that wait for a worker or pause, and the time of the next.
    pub waiting: Amount,
    pub waiting_since: Option<u64>,
    /// The jobs that workers have, and the connected workers.
    pub working: u64,
    pub workers: u32,
}

impl Status {
    /// The number of its messages, or of its jobs and dead letters.
    pub fn count(&self) -> u64 {
        self.extent.messages + self.head.count + self.waiting.count + self.working
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub count: u64,
    pub bytes: u64,
}

/// The part of a stream that is in blocks. Each bound is the first position after its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    pub trimmed_until: u64,
    pub indexed_until: u64,
    pub sealed_until: u64,
    /// The blocks and indexes.
    pub items: Amount,
    pub messages: u64,
    pub unindexed_blocks: u64,
}

/// Items of one state.
#[derive(Debug, Serialize, Deserialize)]
pub struct Excerpt {
    pub horizon: Horizon,
    pub items: Vec<Item>,
    /// True if further items are wanted than these.
    pub has_more: bool,
    /// Milliseconds since 1970 by the clock of the leader, which dates the messages. Release 0.6 does not tell it.
    #[serde(deserialize_with = "codec::or_default")]
    pub now: Option<u64>,
}

/// The range of the positions of a stream, and the history in which they count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon {
    pub trimmed_until: u64,
    /// No later message gets a lower position.
    pub end: u64,
    pub history: History,
    /// True while another node may go on with another history.
    pub is_forked: bool,
}

/// A stream gets another history when one of two nodes goes on alone. A position may mean other messages on the other node then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub id: u32,
    /// The latest histories that this one continues, each with the end that the stream had when it left that.
    pub former: [(u32, u64); 4],
}

impl History {
    pub fn fork(&mut self, id: u32, end: u64) {
        self.former.rotate_right(1);
        self.former[0] = (std::mem::replace(&mut self.id, id), end);
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Item {
    pub id: ItemId,
    pub form: Form,
    /// `None` if no disk has an intact copy.
    pub bytes: Option<Contents>,
}

/// The position of an item, and the checksum that tells it from one of another Raft history. A block has the position of its last
/// message, and an index that of its last block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemId {
    pub position: u64,
    pub sum: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
    Message,
    /// The number of its messages.
    Block(u16),
    Index,
    /// The cause, and the number of failed deliveries.
    DeadLetter(Failure, u8),
}

/// The way in which the delivery of a job has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    Disconnected,
    TimedOut,
    /// The reason code of a PUBACK or PUBREC.
    Refused(u8),
    TooLarge,
    NotAuthorized,
    /// A job with QoS 2 may have reached a worker whose session has ended.
    InDoubt,
    /// The expiry interval that its publisher has given is over.
    Expired,
}

impl Failure {
    pub fn text(self) -> &'static str {
        match self {
            Failure::Disconnected => "its worker disconnected",
            Failure::TimedOut => "its worker did not acknowledge it in time",
            Failure::Refused(_) => "its worker refused it",
            Failure::TooLarge => "it exceeds the maximum packet size of its worker",
            Failure::NotAuthorized => "the ACL denies it to all workers",
            Failure::InDoubt => "it has QoS 2, and the session of its worker ended",
            Failure::Expired => "it has expired",
        }
    }

    /// True for a refusal that finds no fault with the job: an unspecified error, one of the implementation, or a quota.
    pub fn may_pass(self) -> bool {
        matches!(self, Failure::Refused(0x80 | 0x83 | 0x97))
    }
}

#[derive(Debug)]
pub struct Contents(pub Bytes);

impl Serialize for Contents {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Contents {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Contents, D::Error> {
        <&[u8]>::deserialize(deserializer).map(|bytes| Contents(Bytes::copy_from_slice(bytes)))
    }
}

/// Each may be repeated or come late. The texts are ids of sessions.
#[derive(Debug, Serialize, Deserialize)]
pub enum Change<'a> {
    /// Creates a stream or queue, or replaces an older declaration of it.
    Declare(Declaration),
    /// Deletes it, if it was created up to this time.
    Delete(&'a str, u64),
    /// Replaces the messages from `first` to `last` by blocks, if the head begins with them. A block has its position and count.
    Seal { id: &'a str, first: ItemId, last: ItemId, blocks: Vec<(u64, u16, Raw<'a>)> },
    /// Adds the index of the blocks up to `last`, if [`Extent::indexed_until`] is still `from`.
    Index { id: &'a str, from: u64, last: ItemId, index: Raw<'a> },
    /// Drops the blocks that are too old.
    Trim(&'a str),
    /// Removes the dead letters with these ids, which ascend. They become jobs again if `resends` is set.
    Letters { id: &'a str, letters: Vec<ItemId>, resends: bool },
}

/// The Raft log skips a [`Change::Declare`] or a [`Change::Delete`] unless this holds (decisions/streams.md#declarations-and-their-conditions).
/// Machine version 5 ignores it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Condition {
    pub expects: Expected,
    /// The change may delete no message, job or dead letter.
    pub keeps_data: bool,
}

/// The declaration that a change is to find.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub enum Expected {
    #[default]
    Any,
    /// No declaration has its name, and no other queue has its shared group.
    Absent,
    ChangedAt(u64),
}
