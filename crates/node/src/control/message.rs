//! Messages to the control thread.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use broker::routing::routes::Destination;
use cluster::bus::handshake::Peer;
use cluster::{Cause, ClusterId, Command, DialId, Digest, IncomingRequest, LinkId, NodeId, NodeName, Outcome};
pub use control::{CatchUpProgress, PeerHandoffStatus, RouteOwner};
use mqtt::Message;
use net::wire::Wire;
use platform::inbox::Sender;
use serde_json::Value;
use tokio::sync::oneshot;

use crate::alarms::{Alarm, AlarmName};
use crate::records::{RecordSnapshot, RecordWrite};
use crate::shard::lanes::LaneBacklog;
use crate::shard::message::{BufferPoolPolicy, OutgoingLaneConnection, Reply, ShardNotification};
use crate::status::{ClusterEvent, ClusterStatus, Link};

/// A message to the control thread.
pub enum ControlMessage {
    /// Notifications from a shard to the control thread, in the order in which they were made.
    Notes { shard: usize, notes: Vec<ShardNotification> },
    /// A control connection has completed its handshake. `own` is the id that this node had during the handshake.
    LinkUp { dial: Option<DialId>, own: NodeId, peer: Box<Peer>, wire: Box<Wire>, rest: Vec<u8> },
    /// An attempt to connect to another node has failed.
    DialFailed { dial: DialId, cause: Cause },
    /// Bytes received on a control connection.
    LinkBytes { link: LinkId, bytes: Vec<u8> },
    /// A control connection is closed.
    LinkDown { link: LinkId },
    /// A connection for a peer's data lane.
    LaneIn { own: NodeId, peer: Box<Peer>, lane: u16, wire: Box<Wire>, rest: Vec<u8> },
    /// A connection for this node's data lane to a peer. `made` is `None` if the connection attempt has failed.
    LaneOut { node: NodeId, shard: usize, made: Option<Box<OutgoingLaneConnection>> },
    /// Result of an attempt to open a data lane for a peer that cannot connect itself. `made` carries the new connection.
    PeerLaneDialled { node: NodeId, lane: u16, made: Option<Box<ControlMessage>> },
    /// The disk thread has synced the records.
    RecordsSynced,
    /// Tells the control thread, and then the shards, to free the spare memory left by a load peak.
    Shrink(BufferPoolPolicy),
    /// A command of another thread or task of this node.
    Command(ControlCommand),
}

/// A command to the control thread: a request about the cluster, or a change.
pub enum ControlCommand {
    /// Time since the process started.
    Uptime(Reply<Duration>),
    /// Running and stopped members, with the digests of their tables.
    Status(Reply<ClusterStatus>),
    /// Returns the id of this node's cluster.
    ClusterId(Reply<ClusterId>),
    /// Members of a former cluster that do not know yet that this node has left it.
    PendingLeaveNotices {
        cluster: ClusterId,
        reply: Reply<Vec<NodeName>>,
    },
    /// Runs a membership command such as join, leave or heal. The reply is sent when the command has finished.
    Cluster(Command, Reply<Outcome>),
    /// Decides about a peer that has proved nothing. See [`cluster::Circumstances::is_near`].
    Admission {
        peer: Box<Peer>,
        is_near: bool,
        reply: Reply<cluster::Admission>,
    },
    /// The state that discovery needs to begin a round.
    DiscoveryState(Reply<discovery::NodeState>),
    /// Returns whether automatic discovery is switched on or off.
    DiscoverySwitch(Reply<cluster::DiscoveryMode>),
    /// Connects to a member that discovery has found under a new name.
    DialDiscovered(NodeName),
    /// Sends a request to the API layer of a member. The answer is [`Cause::NodeNotInCluster`] if there is no such member.
    AskMember {
        name: NodeName,
        body: Vec<u8>,
        limit: Duration,
        reply: Reply<Result<Vec<u8>, Cause>>,
    },
    /// Answers a request of another node.
    Respond {
        request: IncomingRequest,
        body: Vec<u8>,
    },
    /// Returns the nodes of this list that run as two processes.
    DuplicateNodes {
        nodes: Vec<String>,
        reply: Reply<Vec<String>>,
    },
    /// Asks all members that may be running for their handoff status, that is, whether they accept sessions.
    HandoffStatuses(Reply<Vec<PeerHandoffStatus>>),
    /// `true` if handoff messages wait for capacity on a link.
    HasQueuedHandoffs(Reply<bool>),
    /// The progress of a starting node in learning the tables of its peers.
    CatchUp(Reply<CatchUpProgress>),
    /// Running members to which this node has no data lane.
    UnreachedNodes(Reply<Vec<String>>),
    /// Reports, for each shard and peer, how many milliseconds outgoing messages have been waiting.
    LaneLags(Vec<(Destination, u64)>),
    /// Returns the status of the connections to the other members. `backlogs` has the queued data of all shards for them.
    Links {
        backlogs: Vec<LaneBacklog>,
        reply: Reply<Vec<Link>>,
    },
    /// The latest events of the cluster, the latest first.
    Events(Reply<Vec<ClusterEvent>>),
    /// Metrics of the cluster.
    Metrics(Reply<ClusterMetrics>),
    /// All routes of all running nodes.
    Routes(Reply<Vec<RouteOwner>>),
    /// Returns the shared subscription groups with members on any running node. The list may contain duplicates.
    SharedGroups(Reply<Vec<Arc<str>>>),
    /// Returns the directory where data is backed up before it is deleted on joining or leaving a cluster.
    BackupDir(Reply<PathBuf>),
    /// Copies all data to the backup directory and deletes it. The inner receiver is signalled when the deletion is on disk.
    MoveDataAside(cluster::WipeReason, Reply<io::Result<oneshot::Receiver<()>>>),
    /// Restarts the cluster state machine as an empty node, after [`ControlCommand::MoveDataAside`].
    StartAnew,
    /// Returns when the rule engine's rules arrived after a join; `None` unless clients still wait for these rules to run.
    AwaitedRules(Reply<Option<mqtt::Now>>),
    /// Reports that the rule engine now runs the rules that arrived at the given time, so clients can be admitted.
    RulesRun(mqtt::Now, Reply<()>),
    Records(RecordCommand),
    Alarms(AlarmCommand),
}

/// The cluster as this node sees it, in numbers.
#[derive(Debug, Default)]
pub struct ClusterMetrics {
    /// Routes of all running nodes.
    pub routes: u64,
    pub nodes_running: u64,
    pub nodes_stopped: u64,
    /// Digests of the records that all nodes have: retained messages, users with ACL rules and bans, members.
    pub retained: Digest,
    pub access: Digest,
    pub members: Digest,
    /// Active alarms of this node.
    pub alarms: u64,
    /// Time since the process started.
    pub uptime: Duration,
}

pub type MapReader = Box<dyn FnOnce(&dyn cluster::Records) + Send>;

/// A command about the records that all nodes replicate: retained messages, users, ACL rules and bans.
pub enum RecordCommand {
    /// Runs a function on a replicated map.
    Read(cluster::MapId, MapReader),
    /// Deletes retained messages in the whole cluster. Replies with the number of messages that existed.
    DeleteRetained { topics: Vec<String>, reply: Reply<u64> },
    /// Deletes some of the retained messages that have expired; `true` if there are more.
    ExpireRetained(Reply<bool>),
    /// Removes bans that have ended.
    ExpireBans,
    /// Writes records of `auth` or of features in the whole cluster; a record without a value is removed. Replies `true` once the
    /// records are on disk, or `false` immediately if the disk is stuck.
    Write { records: Vec<RecordWrite>, syncs: bool, reply: Reply<bool> },
    /// See [`crate::Node::await_majority`].
    AwaitMajority(Reply<Vec<NodeName>>),
    /// Writes or removes the registration of a device in the whole cluster. Answers like [`RecordCommand::Write`].
    WriteRegistration { key: Vec<u8>, value: Option<Vec<u8>>, reply: Reply<bool> },
    /// Removes a batch of expired registrations after the key `after`. Replies with the key to continue from, if any.
    ExpireRegistrations { after: Option<Vec<u8>>, reply: Reply<Option<Vec<u8>>> },
    /// Returns a snapshot of the records of operators.
    Snapshot(Reply<RecordSnapshot>),
    /// Writes retained messages in the whole cluster. Once the accepted messages are on disk, replies with the topics of the
    /// messages that the retainer has refused.
    WriteRetained { messages: Vec<Message>, reply: Reply<Vec<String>> },
    /// Writes or removes records so that any write of an operator wins, also one that has not arrived yet.
    WriteLowPriority { records: Vec<RecordWrite>, reply: Reply<()> },
    /// Like [`RecordCommand::WriteLowPriority`], but skips the records that exist. Replies with the number of the others.
    Create { records: Vec<(Vec<u8>, Vec<u8>)>, reply: Reply<usize> },
}

/// A command about the alarms of this node.
pub enum AlarmCommand {
    /// The active alarms, by name.
    Active(Reply<Vec<Alarm>>),
    /// The past alarms, the latest first.
    Past(Reply<Vec<Alarm>>),
    /// Deletes the past alarms.
    ClearPast,
    /// Activates an alarm unless it is active.
    Activate { name: AlarmName, details: Value, message: String },
    /// Activates an alarm, or updates its details and message if it is already active.
    Update { name: AlarmName, details: Value, message: String },
    /// Clears an alarm; `false` if it is not active.
    Deactivate { name: String, reply: Reply<bool> },
    /// Replaces the `alarm.*` settings.
    Configure(config::Alarms),
    /// Sets the alarm about closed listeners. Each pair is a listener id and its fault.
    ListenerFaults(Vec<(String, String)>),
    /// Sets the alarm about memory: bytes used and limit; `None` clears it.
    MemoryShortage(Option<(u64, u64)>),
}

impl From<RecordCommand> for ControlCommand {
    fn from(command: RecordCommand) -> ControlCommand {
        ControlCommand::Records(command)
    }
}

impl From<AlarmCommand> for ControlCommand {
    fn from(command: AlarmCommand) -> ControlCommand {
        ControlCommand::Alarms(command)
    }
}

/// Handle through which other threads and tasks send commands to the control thread.
#[derive(Clone)]
pub struct ControlHandle {
    pub sender: Sender<ControlMessage>,
}

impl ControlHandle {
    /// Sends a command. The receiver gets the answer, or an error if the node is stopping.
    pub fn ask<T, C: Into<ControlCommand>>(&self, command: impl FnOnce(Reply<T>) -> C) -> oneshot::Receiver<T> {
        let (reply, answer) = oneshot::channel();
        self.tell(command(reply));
        answer
    }

    /// Activates an alarm unless it is active.
    pub fn activate_alarm(&self, name: impl Into<AlarmName>, details: Value, message: String) {
        self.tell(AlarmCommand::Activate { name: name.into(), details, message });
    }

    /// Activates an alarm, or updates its details and message if it is already active.
    pub fn update_alarm(&self, name: impl Into<AlarmName>, details: Value, message: String) {
        self.tell(AlarmCommand::Update { name: name.into(), details, message });
    }

    /// Deactivates an alarm if it is active.
    pub fn deactivate_alarm(&self, name: impl Into<AlarmName>) {
        let name = name.into().as_str().to_owned();
        drop(self.ask(|reply| AlarmCommand::Deactivate { name, reply }));
    }

    /// Sends a command that has no answer.
    pub fn tell(&self, command: impl Into<ControlCommand>) {
        self.sender.send(ControlMessage::Command(command.into()));
    }
}
