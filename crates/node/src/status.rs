//! Status reports of a node. The REST API returns them unchanged, and nodes exchange them as JSON.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The members of a cluster. Names are sorted by bytes.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    pub running_nodes: Vec<String>,
    pub stopped_nodes: Vec<String>,
    /// The nodes that autoclean has removed and that may return, each with the time of that in milliseconds since 1970.
    #[serde(skip)]
    pub autocleaned_nodes: Vec<(String, u64)>,
    /// Digests by owner node and table. Once replication has caught up they are equal on all nodes.
    pub digests: BTreeMap<String, BTreeMap<String, String>>,
}

/// The connection of a node to another member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Link {
    /// The other member.
    pub node: String,
    pub state: LinkWord,
    /// Time of a query to the other node and its answer; `None` if there was no answer within a second.
    pub round_trip_ms: Option<f64>,
    /// Bytes and frames that the other node has not acknowledged.
    pub waiting_bytes: u64,
    pub waiting_frames: u64,
    /// Messages for its persistent sessions, while it is unreachable.
    #[serde(skip)]
    pub waiting_messages: u64,
    /// Beginning of the state, in milliseconds since 1970; `None` if it is older than the process.
    pub since: Option<u64>,
    /// A sentence about the fault.
    pub error: Option<String>,
}

/// The state of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LinkWord {
    Connected,
    /// Nothing arrives, but the other node may still run.
    Silent,
    Down,
}

/// An event of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterEvent {
    /// Milliseconds since 1970.
    pub at: u64,
    /// The node that the event is about.
    pub node: String,
    /// `joined`, `left`, `autocleaned`, `renamed`, `serves`, `stopped`, `silent`, `split` or `healed`.
    pub event: String,
    /// A sentence for people.
    pub text: String,
}

/// The effect of a problem, the mildest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Impact {
    /// The node serves, but a member or a copy of the data is missing.
    AtRisk,
    /// The node serves, but has dropped or refused some messages or logins.
    Loss,
    /// The node lacks capacity for messages. It is ready unless another member does better.
    RefusesMessages,
    /// The node refuses new clients. It is ready unless another member does better.
    RefusesClients,
    /// The node lacks its cluster or a quorum, and is not ready.
    Unavailable,
}

/// The publishes and subscriptions that the ACL has denied to a client since it connected.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Denials {
    pub publish: u64,
    pub subscribe: u64,
    pub last_action: DeniedAction,
    /// The first 256 characters of the topic or filter.
    pub last_topic: String,
    pub last_qos: u8,
    pub last_retain: bool,
    /// Milliseconds since 1970.
    pub last_at: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DeniedAction {
    #[default]
    Publish,
    Subscribe,
}

/// Sessions on disk, and clients whose requests are acknowledged when they are there too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredSessions {
    /// Some zone of the node stores its sessions: `mqtt.session_durability`.
    pub enabled: bool,
    /// Sessions that are on the disk of this node only: those of `local` on 0.6, and until their migration.
    pub sessions: u64,
    /// Size of their log; 0 after release 0.6.
    pub log_bytes: u64,
    /// Clients that wait for the disk.
    pub waiting: u64,
    /// The longest wait, in milliseconds.
    pub waiting_ms: u64,
    /// Its copy of the sessions on a quorum of disks, if the cluster has those.
    pub replica: Option<ReplicaStatus>,
}

/// One node's copy of the replicated sessions, and their group as that node sees it. With twelve session groups, numbers are
/// sums over the groups, and leader, voters and copies are those of the group in the worst state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaStatus {
    pub role: Role,
    /// Clients of this node can use all sessions.
    pub has_quorum: bool,
    pub leader: Option<String>,
    pub voters: Vec<String>,
    /// Voters that answer, whose disks work, and that are at most a second behind.
    pub copies: Vec<String>,
    /// `mqtt.session_replicas`, or the number of members if that is less.
    pub copies_wanted: u64,
    /// Persistent sessions of this node wait for a leader or for a copy.
    pub is_waiting: bool,
    /// Nodes that do not answer.
    pub unheard: Vec<String>,
    /// Grows when nodes go on after the loss of a quorum. 0: the node has no copy yet.
    pub generation: u32,
    /// Grows with each election.
    pub term: u64,
    /// The last entry of the log that the node has applied, and the number of later ones.
    pub applied: u64,
    pub lag: u64,
    /// Bytes that have come of a new copy, while one is under way.
    pub snapshot_bytes: Option<u64>,
    pub journal_bytes: u64,
    pub is_disk_stuck: bool,
    pub sessions: u64,
    /// Messages that wait in the sessions or are not acknowledged.
    pub queued: u64,
    /// Messages that the full queues of absent clients have dropped while this process was the leader.
    pub dropped: u64,
    /// Size of the queued messages. A message counts for each queue that has it.
    pub queued_bytes: u64,
    /// Up to ten queues with most bytes, the largest first. With many sessions the list is some seconds old.
    pub largest_queues: Vec<QueueStatus>,
    /// The queue with the oldest message.
    pub oldest_queue: Option<QueueStatus>,
    /// Queues that have reached 75 % of `max_mqueue_bytes`, or refuse publishers.
    pub queues_high: u64,
    /// Free space on the disk of the journal, if it is known.
    pub disk_free_bytes: Option<u64>,
    /// Size of the new copy that is under way, if it is known.
    pub snapshot_total_bytes: Option<u64>,
    /// Size of a new copy for which the disk or the memory has no space.
    pub unfit_snapshot_bytes: Option<u64>,
    /// The node adds the sessions that it had before a join or during a split.
    pub import: Option<ImportProgress>,
    /// This node goes on without the other one of two: `mqtt.session_alone_after`.
    pub is_alone: bool,
    /// Always false. An answer of the API keeps each field that a release has given.
    #[serde(default)]
    pub has_old_rules: bool,
    /// The voters of one `node.rack`, if the others are no quorum without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vital_rack: Vec<String>,
    /// The twelve session groups of a divided cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupStatus>,
    /// While this node divides its sessions: `requested`, `closing`, `writing` or `opening`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub division: Option<String>,
}

/// One of twelve session groups, as a node sees it. The fields mean the same as those of its replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupStatus {
    /// 1 to 12.
    pub group: u8,
    pub role: Role,
    pub has_quorum: bool,
    pub is_waiting: bool,
    pub leader: Option<String>,
    pub voters: Vec<String>,
    /// Nodes that get a replica, and have no vote yet.
    pub learners: Vec<String>,
    /// The nodes on which the replicas belong. They are the voters unless replicas move.
    pub wanted: Vec<String>,
    pub moves: Vec<MoveStatus>,
    pub copies: Vec<String>,
    pub copies_wanted: u64,
    pub unheard: Vec<String>,
    pub vital_rack: Vec<String>,
    /// The node whose replica serves the clients of this node, if that is another one.
    pub server: Option<String>,
    pub generation: u32,
    pub term: u64,
    pub applied: u64,
    pub lag: u64,
    pub sessions: u64,
    pub queued: u64,
    pub queued_bytes: u64,
    pub journal_bytes: u64,
}

impl GroupStatus {
    /// True if the node has a replica of this group.
    pub fn is_local(&self) -> bool {
        self.role != Role::Guest
    }
}

/// A replica that moves to another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveStatus {
    /// `None` if the group gets an additional replica.
    pub from: Option<String>,
    pub to: String,
    pub stage: MoveStage,
    /// Bytes that have been copied, and their total, if it is known.
    pub bytes: u64,
    pub total_bytes: u64,
}

/// A move waits while one of its nodes sends or receives another copy, or while its receiver lacks disk space or memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MoveStage {
    Waiting,
    NoRoom,
    Copying,
    CatchingUp,
}

/// The queue of a replicated session or of a shared group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueueStatus {
    /// A client id, or the filter of a shared group.
    pub name: String,
    pub messages: u64,
    pub bytes: u64,
    /// `max_mqueue_bytes`; 0 is no limit.
    pub bytes_max: u64,
    /// When it is full, it refuses publishers and does not drop its oldest message: `mqueue_overflow`.
    pub refuses: bool,
    /// Age of its first message, in milliseconds.
    pub age_ms: u64,
}

/// The progress of an import, in messages. Both numbers are 0 while the node reads its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImportProgress {
    pub done: u64,
    pub total: u64,
}

/// A learner has a copy but no vote. A guest uses the copy of another node. A waiting node has no access yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "ReplicaRole")]
pub enum Role {
    Leader,
    Voter,
    Learner,
    Guest,
    #[default]
    Waiting,
}
