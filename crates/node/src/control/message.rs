//! Messages to the control thread.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use auth::{Kind, Snapshot};
use broker::routes::Destination;
use cluster::bus::handshake::Peer;
use cluster::{
    Cause, ClusterId, Command, DialId, Digest, IncomingRequest, LinkId, NodeId, NodeName, Outcome,
};
use mqtt::Message;
use net::wire::Wire;
use platform::inbox::Sender;
use serde_json::Value;
use tokio::sync::oneshot;

use crate::alarms::Alarm;
use crate::availability::Stance;
use crate::shard::lanes::LaneBacklog;
use crate::shard::message::{LaneOut, Note, Pools, Reply};
use crate::status::{ClusterEvent, ClusterStatus, Link};

/// A message to the control thread.
pub enum ControlMessage {
    /// Notes of a shard, in their order.
    Notes { shard: usize, notes: Vec<Note> },
    /// A control connection has passed its handshake, in which this node was `own`.
    LinkUp { dial: Option<DialId>, own: NodeId, peer: Box<Peer>, wire: Box<Wire>, rest: Vec<u8> },
    /// A dial has failed.
    DialFailed { dial: DialId, cause: Cause },
    /// Bytes of a control connection.
    LinkBytes { link: LinkId, bytes: Vec<u8> },
    /// A control connection is closed.
    LinkDown { link: LinkId },
    /// A connection for a peer's data lane.
    LaneIn { own: NodeId, peer: Box<Peer>, lane: u16, wire: Box<Wire>, rest: Vec<u8> },
    /// A connection for this node's data lane to a peer; `None` if none could be made.
    LaneOut { node: NodeId, shard: usize, made: Option<Box<LaneOut>> },
    /// An attempt to connect a data lane of a peer, which cannot connect itself, has ended. `made` hands the connection over.
    PeerLaneDialled { node: NodeId, lane: u16, made: Option<Box<ControlMessage>> },
    /// This thread and then the shards give up the capacity of a peak.
    Shrink(Pools),
    /// A command of another thread or task of this node.
    Command(ControlCommand),
}

/// A route, and the node that has it; `None` for this node.
pub type RouteOwner = (Arc<str>, Option<Arc<NodeName>>);

/// A command to the control thread: a request about the cluster, or a change.
pub enum ControlCommand {
    /// Time since the process started.
    Uptime(Reply<Duration>),
    /// Running and stopped members, with the digests of their tables.
    Status(Reply<ClusterStatus>),
    /// The cluster of this node.
    ClusterId(Reply<ClusterId>),
    /// Members of a former cluster that do not know yet that this node has left it.
    PendingLeaveNotices {
        cluster: ClusterId,
        reply: Reply<Vec<NodeName>>,
    },
    /// Joins, leaves, heals and others. The answer comes when the command has ended.
    Cluster(Command, Reply<Outcome>),
    /// The state that discovery needs to begin a round.
    DiscoveryState(Reply<discovery::NodeState>),
    /// The switch of automatic discovery.
    DiscoverySwitch(Reply<cluster::Discovery>),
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
    /// Asks all members that may run whether they take sessions.
    Stances(Reply<Vec<PeerStance>>),
    /// `true` if handoff messages wait for capacity on a link.
    HasQueuedHandoffs(Reply<bool>),
    /// The progress of a starting node in learning the tables of its peers.
    CatchUp(Reply<CatchUp>),
    /// Running members to which this node has no data lane.
    UnreachedNodes(Reply<Vec<String>>),
    /// Milliseconds for which messages of each shard have waited for each peer.
    LaneLags(Vec<(Destination, u64)>),
    /// The connections to the other members. `backlogs` has the messages of all shards that wait for them.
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
    /// The shared groups that have members on any running node. A group may be there several times.
    SharedGroups(Reply<Vec<Arc<str>>>),
    /// The directory for copies of data that a change of the cluster deletes.
    BackupDir(Reply<PathBuf>),
    /// Copies all data to the backup directory and deletes it. The inner receiver is signalled when the deletion is on disk.
    MoveDataAside(cluster::Wipe, Reply<io::Result<oneshot::Receiver<()>>>),
    /// Restarts the cluster machine as that of an empty node, after [`ControlCommand::MoveDataAside`].
    StartAnew,
    /// The time at which the rules of a joined cluster have arrived, if clients wait for them.
    AwaitedRules(Reply<Option<mqtt::Now>>),
    /// The rules of that time run, so clients are admitted.
    RulesRun(mqtt::Now, Reply<()>),
    Records(RecordCommand),
    Alarms(AlarmCommand),
}

/// A member, and whether it takes sessions.
#[derive(Clone, Debug)]
pub struct PeerStance {
    pub name: String,
    pub destination: Destination,
    pub stance: Stance,
}

/// The steps in which a node that has started learns the routes and the client ids of its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// A member has neither answered nor refused a connection yet.
    Connecting,
    /// The tables of a running member are in transit.
    Copying,
    Done,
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

/// A command about the records that all nodes replicate: retained messages, users, ACL rules and bans.
pub enum RecordCommand {
    /// Deletes retained messages in the whole cluster; the number of those that existed.
    DeleteRetained { topics: Vec<String>, reply: Reply<u64> },
    /// Deletes some of the retained messages that have expired; `true` if there are more.
    ExpireRetained(Reply<bool>),
    /// Removes bans that have ended.
    ExpireBans,
    /// Writes records about access, or removes those without a value, in the whole cluster. Answers `true` once they are on disk,
    /// and `false` at once if the disk takes nothing.
    WriteAccess { records: Vec<AccessRecord>, reply: Reply<bool> },
    /// Writes or removes an LwM2M registration in the whole cluster. Answers like [`RecordCommand::WriteAccess`].
    WriteRegistration { key: Vec<u8>, value: Option<Vec<u8>>, reply: Reply<bool> },
    /// Removes some expired registrations after a key. Answers the key for the next step, if there is one.
    ExpireRegistrations { after: Option<Vec<u8>>, reply: Reply<Option<Vec<u8>>> },
    /// All records about access as they are now.
    AccessSnapshot(Reply<Snapshot>),
    /// Writes retained messages in the whole cluster. Answers the topics of those that the retainer does not take, once the others
    /// are on disk.
    WriteRetained { messages: Vec<Message>, reply: Reply<Vec<String>> },
    /// Creates a user of the configuration unless the cluster has one of that name; `true` if it was created.
    CreateUser { kind: Kind, name: String, record: Vec<u8>, reply: Reply<bool> },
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
    Activate { name: String, details: Value, message: String },
    /// Activates an alarm, or replaces the facts of the active one.
    Update { name: String, details: Value, message: String },
    /// Clears an alarm; `false` if it is not active.
    Deactivate { name: String, reply: Reply<bool> },
    /// Replaces `alarm.*`.
    Configure(config::Alarms),
    /// Sets the alarm about closed listeners: each with its fault.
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

/// The key of a record about access, and its value; `None` removes the record.
pub type AccessRecord = (Vec<u8>, Option<Vec<u8>>);

/// The control thread, for all other threads and tasks.
#[derive(Clone)]
pub struct ControlHandle {
    pub sender: Sender<ControlMessage>,
}

impl ControlHandle {
    /// Sends a command. The receiver gets the answer, or an error if the node is stopping.
    pub fn ask<T, C: Into<ControlCommand>>(
        &self,
        command: impl FnOnce(Reply<T>) -> C,
    ) -> oneshot::Receiver<T> {
        let (reply, answer) = oneshot::channel();
        self.tell(command(reply));
        answer
    }

    /// Activates an alarm unless it is active.
    pub fn activate(&self, name: &str, details: Value, message: String) {
        self.tell(AlarmCommand::Activate { name: name.to_owned(), details, message });
    }

    /// Activates an alarm, or replaces the facts of the active one.
    pub fn update_alarm(&self, name: &str, details: Value, message: String) {
        self.tell(AlarmCommand::Update { name: name.to_owned(), details, message });
    }

    /// Deactivates an alarm if it is active.
    pub fn deactivate(&self, name: &str) {
        drop(self.ask(|reply| AlarmCommand::Deactivate { name: name.to_owned(), reply }));
    }

    /// Sends a command that has no answer.
    pub fn tell(&self, command: impl Into<ControlCommand>) {
        self.sender.send(ControlMessage::Command(command.into()));
    }
}
