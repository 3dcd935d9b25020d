//! Messages to a shard thread, and its notes to the control thread.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use auth::{AclAnswer, ClientProfile, Kind, SlowAnswer};
use broker::access::Grant;
use broker::registry::Absence;
use broker::routes::Destination;
use broker::stats::{Gauges, Stats};
use broker::{ClientInfo, Extent, Revision, Stamp, StoredSession, Ticket, Zone};
use cluster::{Incarnation, NodeId};
use config::Rate;
use foldhash::fast::FixedState;
use mqtt::{Message, QoS, Reason};
use net::listen::ListenSocket;
use net::pipe::{ClientEnd, pipe};
use net::socket::SocketTraffic;
use net::stream::Stream;
use net::tls::identity::Names;
use net::wire::Wire;
use platform::histogram::Histogram;
use platform::inbox::Sender;
use tokio::sync::oneshot;

use super::frame_batch::FrameBatch;
use super::history::PastEvent;
use super::lanes::{LaneBacklog, LaneMetrics};
use super::observers::ObserverTask;
use super::pending::{GatewayLogin, Login};
use super::rate_limit::RateLimits;
use super::reviews::ReviewId;
use super::traffic::Traffic;
use super::view::ShardView;
use crate::listener::Listener;
use crate::replica::message::{ReplicaMessage, Routes};
use crate::status::{Denials, ReplicaStatus, StoredSessions};

/// Returns the home shard of a client id.
pub fn home(client: &str, shards: usize) -> usize {
    use std::hash::BuildHasher;
    (FixedState::with_seed(0).hash_one(client) % shards as u64) as usize
}

/// The sender for the answer to a command. Dropping it tells the caller that the thread is stopping.
pub type Reply<T> = oneshot::Sender<T>;

/// Answers a command. The receiver is gone if the caller timed out.
pub fn answer<T>(reply: Reply<T>, value: T) {
    let _ = reply.send(value);
}

/// A message to a shard thread.
pub enum ShardMessage {
    /// A connection that another thread has accepted.
    Adopt(Box<Adopted>),
    /// A connection that moves to the home shard of its client id.
    Move(Box<Adopted>, Box<Login>),
    /// The pipe of this connection can be read or written.
    PipeReady(u32),
    /// A connection is back from the thread for handshakes, with the outcome of [`Stream::shake_hands`] or `TimedOut`.
    HandshakeEnded(Box<Adopted>, std::io::Result<bool>),
    /// Frames of a sibling shard. The sibling has read their messages at `read_at`.
    Forwards {
        from: Destination,
        frames: FrameBatch,
        read_at: Instant,
    },
    /// The connection of this shard's data lane to a peer.
    LaneOut {
        peer: Destination,
        made: Box<LaneOut>,
    },
    /// The connection of a peer's data lane to this shard.
    LaneIn(Box<LaneIn>),
    /// Asks for [`Note::LanesFlushed`] with this number once peers have received all frames sent so far.
    AwaitFlush(u64),
    /// Asks for [`Note::Alive`] if a peer whose link is quiet answers on the data lane.
    AskAlive {
        peer: Destination,
    },
    /// A change of the client ids that a peer owns, or of the peer's state.
    Peer(PeerChange),
    /// A handoff message of a peer for a client id whose home is this shard.
    Handoff {
        from: Destination,
        bytes: Vec<u8>,
    },
    /// The answer to [`Note::Routes`].
    RoutesIn(Ticket),
    /// The answer to [`Note::AskExclusive`].
    Exclusive {
        ticket: Ticket,
        granted: Vec<bool>,
    },
    /// A client has lost an exclusive filter.
    ExclusiveEnded {
        ticket: Ticket,
        filter: Arc<str>,
    },
    /// Ends a hold on a ticket of this shard, see [`broker::Shard::release`].
    Release(Ticket, Reason),
    /// Ends the holds of retained messages that are committed.
    Retained(Vec<Ticket>),
    /// Asks for [`ShardMessage::Release`] once the effects of all earlier frames on sessions are on disk.
    AwaitStoring {
        from: usize,
        ticket: Ticket,
    },
    /// So many awaited changes of this shard's sessions are on disk.
    ChangesStored(u64),
    /// For the replica of the sessions, which shard 0 drives.
    Replica(ReplicaMessage),
    /// That replica has taken a turn on its own thread.
    ReplicaTurnEnded,
    /// From that replica.
    Notices(broker::replicated::Notices),
    /// The answer of a login check that took time.
    LoginChecked {
        connection: u32,
        check: u64,
        answer: SlowAnswer,
    },
    /// The answers of back ends about permissions.
    AclAnswered(Box<AclAnswers>),
    /// A command of another thread of this node.
    Command(ShardCommand),
    Client(ClientCommand),
    Query(Box<dyn FnOnce(ShardView<'_>) + Send>),
    /// Adds, removes, changes or queries an observer.
    Observers(ObserverTask),
    /// Ends the thread.
    Stop,
}

/// The answers of back ends to a shard's request.
pub struct AclAnswers {
    pub connection: u32,
    pub query: u64,
    pub answers: Vec<AclAnswer>,
}

/// Clients with the bytes that are kept for them, the largest first, and the bytes of all clients.
pub type LargestClients = (Vec<(Arc<str>, usize)>, usize);

/// A client that reads more slowly than it gets messages.
pub struct CongestedClient {
    pub client: ClientInfo,
    /// Bytes that wait for the client.
    pub bytes: usize,
    /// Time without congestion after which its alarm ends.
    pub sustained: std::time::Duration,
}

/// The treatment of a feature's messages by a full queue that refuses publishers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The queue refuses them. Their source still has them.
    New,
    /// The queue takes them, as no source would repeat them.
    Accepted,
}

/// A [`ShardCommand::PublishAll`] during the review of its messages.
pub struct Batch {
    pub(super) unreviewed: std::vec::IntoIter<Message>,
    pub(super) reviewed: Vec<Message>,
    pub(super) admission: Admission,
    pub(super) reply: Reply<Option<oneshot::Receiver<()>>>,
}

/// Limits that an operator sets for one client, until it connects again.
pub enum NewLimits {
    /// Limits on its input; `None`: those of its listener.
    Rate(Option<RateLimits>),
    /// Limit on the messages that it may publish; `None`: that of its listener.
    Quota(Option<Rate>),
    /// Seconds.
    KeepAlive(u16),
}

/// Facts that came with a client's login, and the client as ACL back ends see it.
type KnownLogin = (Option<Arc<Grant>>, Option<Arc<ClientProfile>>);

/// A command about some clients of a shard.
pub enum ClientCommand {
    /// Facts about those clients that are here, the traffic of their sockets, and their denials.
    Clients { ids: Arc<[Arc<str>]>, reply: Reply<Vec<(ClientInfo, SocketTraffic, Option<Denials>)>> },
    /// The login of a client: facts that came with it, and the client as ACL back ends see it.
    Login { client: String, reply: Reply<KnownLogin> },
    /// The latest events of a client id, the oldest first.
    History { client: String, reply: Reply<Vec<PastEvent>> },
    /// Ends a connection and its session; `false` if there is none.
    Kick { client: String, reply: Reply<bool> },
    /// Ends those of these sessions that are here and have no connection. The answer has their ids.
    EndAbsent { ids: Vec<Arc<str>>, reply: Reply<Vec<Arc<str>>> },
    /// Subscribes on behalf of a client; `false` if it is not here.
    Subscribe { client: String, filter: String, qos: QoS, reply: Reply<bool> },
    /// Removes a subscription of a client; `false` if there is none.
    Unsubscribe { client: String, filter: String, reply: Reply<bool> },
    /// Changes the limits of a connected client; `false` if it is not here.
    Limit { client: String, limits: NewLimits, reply: Reply<bool> },
    /// Clears the ACL cache of one client or of all; `false` if that client is not here.
    ClearAclCache { client: Option<String>, reply: Reply<bool> },
    /// Ends the sessions that a new ban matches.
    Ban { kind: Kind, who: String },
    /// Ends a client and its session, because memory is short.
    Evict { client: Arc<str>, reply: Reply<()> },
    /// See [`broker::Shard::evict_clients`].
    SendAway { count: usize, eviction: broker::Eviction, reply: Reply<usize> },
    /// See [`broker::Shard::begin_push`].
    BeginPush { count: usize, recipients: Vec<Destination> },
    /// See [`broker::Shard::continue_push`].
    ContinuePush { batch: usize, reply: Reply<Option<broker::Moves>> },
    /// See [`broker::Shard::pass_on_wills`].
    PassOnWills(Vec<Destination>),
    /// The clients for which most memory is used.
    LargestClients { count: usize, reply: Reply<LargestClients> },
    /// Clients whose output the kernel does not take, in zones with `conn_congestion.alarm`.
    Congested(Reply<Vec<CongestedClient>>),
}

/// Whether a shard keeps its empty buffers for the next messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pools {
    Keep,
    Free,
}

/// A command to a shard as a whole.
pub enum ShardCommand {
    /// The messages that were dropped or refused since the last such command.
    TakeDrops(Reply<broker::Drops>),
    /// Replaces the filters of an observer. `routed` is dropped when all nodes know them.
    Subscribe { id: u64, filters: Vec<String>, routed: Reply<()> },
    /// Checks the permissions of all clients again.
    RecheckAcl,
    /// Takes the sources of authentication and authorization that are in force now.
    RenewSources(Reply<()>),
    /// The answers of new sources about the will of a connected client.
    WillAnswered { connection: u32, round: u32, client: Arc<ClientProfile>, answers: Vec<AclAnswer> },
    /// Replaces the settings of the machine.
    Configure { settings: Box<broker::Settings>, reply: Reply<()> },
    /// Replaces the rules of all listeners, for new connections at once. [`ShardCommand::RenewSome`] does the rest.
    Renew(Arc<Generation>),
    /// Brings some clients to the last generation. The answer is true while others are left.
    RenewSome(Reply<bool>),
    /// Milliseconds for which messages have waited for each peer.
    LaneLags(Reply<Vec<(Destination, u64)>>),
    /// Messages that each peer has not acknowledged.
    LaneBacklogs(Reply<Vec<LaneBacklog>>),
    /// Sessions on disk, and connections that wait for it.
    DurableSessions(Reply<StoredSessions>),
    /// See [`broker::Shard::adopt_all`].
    AdoptAll(Reply<usize>),
    /// The node stops, so messages that still wait for other nodes count as dropped.
    Abandon,
    /// Publishes a message of the node itself.
    Publish(Message),
    /// The result of the review of a client's message.
    Reviewed(Box<(ReviewId, Revision)>),
    /// The same for a message of a batch.
    BatchReviewed(Box<(Batch, Message, Revision)>),
    /// See [`crate::Publisher::publish`].
    PublishAll { messages: Vec<Message>, admission: Admission, reply: Reply<Option<oneshot::Receiver<()>>> },
    /// Returns the messages that the replicated sessions refuse now, and the others. `is_behind`: earlier ones were refused, so all
    /// for these sessions are.
    SortOutRefused { messages: Vec<Message>, is_behind: bool, reply: Reply<(Vec<Message>, Vec<Message>)> },
    /// The routes that only the replicated sessions know. For shard 0.
    ReplicatedRoutes(Reply<Option<Routes>>),
    /// The metrics of the shard.
    Metrics(Reply<Box<ShardMetrics>>),
    /// Closes the sockets of a listener. Its clients stay.
    Unlisten { listener: Arc<String>, reply: Reply<()> },
    /// Accepts clients on this socket, in place of an earlier one of the listener.
    Listen(Arc<Listener>, ListenSocket),
    /// Closes all listeners. Their clients stay.
    UnlistenAll(Reply<()>),
    /// Closes all listeners and tells all clients that the node stops.
    Drain(Reply<()>),
    /// Number of connections with output that the kernel has not taken yet.
    Unflushed(Reply<usize>),
    /// Takes back sessions that were stored, with their zones.
    Restore { sessions: Vec<(StoredSession, Arc<Zone>)>, reply: Reply<()> },
    /// Disconnects all clients, as a stop does, but keeps the listeners open.
    DisconnectAll,
    /// Ends all clients and sessions.
    Wipe(Reply<()>),
    /// Answers once the effects of all earlier messages have been handed over.
    Barrier(Reply<()>),
    /// Returns freed memory to the operating system.
    ReleaseMemory,
    /// The same after the shard has given up the capacity of a peak.
    Shrink(Pools),
    /// Records that were made outside the shards.
    LogRecords(broker::replicated::Records),
    /// See [`crate::Publisher::record`].
    LogAllRecords(broker::replicated::Records, Reply<Option<oneshot::Receiver<()>>>),
}

/// The listeners after a change of the settings.
#[derive(Default)]
pub struct Generation {
    /// See [`Listener::generation`].
    pub number: u64,
    pub listeners: Vec<Arc<Listener>>,
}

/// The counters of a shard since its start, and its present numbers.
pub struct ShardMetrics {
    pub stats: Stats,
    pub traffic: Traffic,
    pub gauges: Gauges,
    pub lanes: LaneMetrics,
    pub latency: Histogram,
    pub replica: Option<ReplicaStatus>,
}

/// A connection in transit to another thread.
pub struct Adopted {
    pub stream: Stream,
    pub listener: Arc<Listener>,
    pub peer: SocketAddr,
    /// Client id and user name from the client's certificate.
    pub names: Option<Arc<Names>>,
    pub gateway: Option<GatewayLogin>,
    /// Input that was read and is not decoded yet.
    pub bytes: Vec<u8>,
}

/// A connection for this node's data lane to a peer.
pub struct LaneOut {
    /// The process of the peer that answered.
    pub incarnation: Incarnation,
    pub wire: Wire,
    pub rest: Vec<u8>,
}

/// A connection for a peer's data lane to this node.
pub struct LaneIn {
    pub peer: Destination,
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub lane: u16,
    pub wire: Wire,
    pub rest: Vec<u8>,
}

/// A change of a peer, or of a client id that it owns.
#[derive(Clone, Debug)]
pub enum PeerChange {
    /// The peer has claimed a client id.
    Claim { peer: Destination, client: Arc<str>, stamp: Stamp },
    /// The peer has released a client id.
    Release { peer: Destination, client: Arc<str> },
    /// The peer does not serve any more.
    Masked(Destination, Absence),
    /// Messages to the peer may be lost, as it had counted this node as down.
    Interrupted(Destination),
    /// The peer serves, in this process.
    Unmasked(Destination, Incarnation),
    /// The peer has this name.
    Named(Destination, String),
    /// The peer has left the cluster.
    Forgotten(Destination),
}

/// A message of a shard to the control thread. Control takes the notes of a shard in their order.
pub enum Note {
    /// The first session of this shard has subscribed a filter, or the last one has unsubscribed it.
    Route { filter: Arc<str>, on: bool },
    /// Number of members that a shared group has in this shard.
    Members { key: Arc<str>, count: broker::routes::GroupCount },
    /// Persistent sessions of this shard have subscribed a filter, or none has any more.
    Lasting { key: Arc<str>, on: bool },
    /// A change of the persistent sessions behind the routes.
    Holders(broker::holders::HolderChange),
    /// This node claims a client id, or releases it.
    Claim { client: Arc<str>, stamp: Option<Stamp> },
    /// A handoff message for the home shard of a client id at a peer.
    Handoff { peer: Destination, bytes: broker::Parcel },
    /// Asks for [`ShardMessage::RoutesIn`] once all earlier notes are in force.
    Routes { extent: Extent, ticket: Ticket },
    /// Changes of the routes to the replicated sessions. Asks for [`ShardMessage::RoutesIn`] once all shards see them.
    LogRoutes { changes: Vec<broker::routes::Change>, ticket: Ticket },
    /// Asks for exclusive filters for a client.
    AskExclusive { client: Arc<str>, filters: Vec<Arc<str>>, ticket: Ticket },
    /// Releases an exclusive filter.
    GiveBack { filter: Box<str>, ticket: Ticket },
    /// A retained message was written.
    Retained { topic: Box<str>, stamp: Stamp },
    /// The answer to [`ShardMessage::AskAlive`].
    Alive { peer: Destination },
    /// This shard's data lane to a peer has lost its connection.
    LaneLost { peer: Destination },
    /// The answer to [`ShardMessage::AwaitFlush`].
    LanesFlushed(u64),
}

impl From<ShardCommand> for ShardMessage {
    fn from(command: ShardCommand) -> ShardMessage {
        ShardMessage::Command(command)
    }
}

impl From<ClientCommand> for ShardMessage {
    fn from(command: ClientCommand) -> ShardMessage {
        ShardMessage::Client(command)
    }
}

/// A shard, for all other threads.
#[derive(Clone)]
pub struct ShardHandle {
    pub sender: Sender<ShardMessage>,
}

impl ShardHandle {
    /// Sends a command. The receiver gets the answer, or an error if the thread is stopping.
    pub fn ask<T, C: Into<ShardMessage>>(&self, command: impl FnOnce(Reply<T>) -> C) -> oneshot::Receiver<T> {
        let (reply, answer) = oneshot::channel();
        self.tell(command(reply));
        answer
    }

    /// Runs a query on the thread of the shard.
    pub fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(ShardView<'_>) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        self.ask(|reply| ShardMessage::Query(Box::new(|view| answer(reply, query(view)))))
    }

    /// Connects a client that the listener has admitted. From now on the shard counts its end.
    pub(crate) fn connect(
        &self,
        listener: Arc<Listener>,
        peer: SocketAddr,
        names: Option<Arc<Names>>,
        gateway: Option<GatewayLogin>,
    ) -> ClientEnd {
        let (client, server) = pipe();
        let adopted =
            Adopted { stream: Stream::Pipe(server), listener, peer, names, gateway, bytes: Vec::new() };
        self.sender.send(ShardMessage::Adopt(Box::new(adopted)));
        client
    }

    /// Sends a command that has no answer.
    pub fn tell(&self, command: impl Into<ShardMessage>) {
        self.sender.send(command.into());
    }
}

/// Sends a message to every shard.
pub fn to_all(shards: &[ShardHandle], mut message: impl FnMut() -> ShardMessage) {
    for shard in shards {
        shard.sender.send(message());
    }
}
