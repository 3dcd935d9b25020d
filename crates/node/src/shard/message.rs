//! Messages to a shard thread.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use auth::{AclAnswer, ClientProfile, Kind, SlowAnswer};
use broker::access::{Grant, WillQuery};
use broker::routing::routes::Destination;
use broker::stats::{Gauges, Stats};
use broker::streams::catalog::Catalog;
use broker::streams::readers::{Batch, Demand};
use broker::{ClientInfo, ReviewResult, StoredSession, Ticket, Zone};
use cluster::{Incarnation, NodeId};
use config::Rate;
use control::replica::{ReplicaMessage, Routes};
pub use control::{ShardInput, ShardNotification, home_shard_index};
use mqtt::{Message, Reason};
use net::listen::ListenSocket;
use net::pipe::{ClientEnd, pipe};
use net::socket::SocketTraffic;
use net::stream::Stream;
use net::tls::identity::CertNames;
use net::wire::Wire;
use platform::histogram::Histogram;
use platform::inbox::Sender;
use tokio::sync::mpsc::UnboundedSender;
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
use crate::replica::OpenedSubgroups;
use crate::status::{Denials, ReplicaStatus, StoredSessions};

/// The sender for the answer to a command. Dropping it tells the caller that the thread is stopping.
pub type Reply<T> = oneshot::Sender<T>;

/// Answers a command. The receiver is gone if the caller timed out.
pub fn send_reply<T>(reply: Reply<T>, value: T) {
    let _ = reply.send(value);
}

/// A message to a shard thread.
pub enum ShardMessage {
    /// A connection that another thread has accepted.
    Adopt(Box<TransferredConnection>),
    /// A connection that moves to the home shard of its client id.
    Move(Box<TransferredConnection>, Box<Login>),
    /// The in-memory pipe of this connection can be read or written.
    PipeReady(u32),
    /// A connection returns from the TLS handshake thread, with the outcome of [`Stream::advance_handshake`] or `TimedOut`.
    HandshakeEnded(Box<TransferredConnection>, std::io::Result<bool>),
    /// Frames forwarded by a sibling shard. `read_at` is the time at which that shard read the messages from their
    /// publishers.
    Forwards {
        from: Destination,
        frames: FrameBatch,
        read_at: Instant,
    },
    /// The connection of this shard's data lane to a peer.
    LaneOut {
        peer: Destination,
        made: Box<OutgoingLaneConnection>,
    },
    /// The connection of a peer's data lane to this shard.
    LaneIn(Box<IncomingLaneConnection>),
    /// A message of the control machine.
    Control(ShardInput),
    /// Ends one of the waits that delay the acknowledgement with this ticket. See [`broker::Shard::release`].
    Release(Ticket, Reason),
    /// A message for the session replica, which shard 0 drives.
    Replica(ReplicaMessage),
    /// For shard 0: requests of a sibling that are to wait for the next commit round.
    EarlyBatch(broker::replica::RequestBatch),
    /// The journals that a division has made, and the number of wipes before it began.
    JournalsDivided(Box<OpenedSubgroups>, u64),
    /// The session replica has finished a processing step on its own thread, and can return to shard 0.
    ReplicaTurnEnded,
    /// Notifications from the session replica to this shard.
    Notices(broker::replica::Notices),
    /// The result of a slow authentication check that ran on another thread.
    LoginChecked {
        connection: u32,
        check: u64,
        answer: SlowAnswer,
    },
    /// The answers of back ends to an ACL request.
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

/// The answers of back ends to a shard's ACL request.
pub struct AclAnswers {
    pub connection: u32,
    pub query: u64,
    pub answers: Vec<AclAnswer>,
}

/// The clients that use the most memory, with their bytes, largest first; and the total bytes of all clients.
pub type LargestClients = (Vec<(Arc<str>, usize)>, usize);

/// The facts about a client that only its connection has.
#[derive(Debug, Default)]
pub struct TransportDetails {
    pub traffic: SocketTraffic,
    /// The host name of the TLS handshake (SNI).
    pub server_name: Option<String>,
}

/// A client that reads more slowly than it gets messages.
pub struct CongestedClient {
    pub client: ClientInfo,
    /// Bytes of output that are queued for the client.
    pub bytes: usize,
    /// Time without congestion after which the client's congestion alarm ends.
    pub sustained: std::time::Duration,
}

/// Says whether a full queue that refuses publishers also refuses the messages that a feature publishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FullQueuePolicy {
    /// A full queue refuses the messages. Their sender still has them and can retry.
    New,
    /// A full queue accepts the messages anyway, because no sender would retry them.
    Accepted,
}

/// A [`ShardCommand::PublishAll`] whose messages are being checked by an external hook (review).
pub struct BatchUnderReview {
    pub(super) unreviewed: std::vec::IntoIter<Message>,
    pub(super) reviewed: Vec<Message>,
    pub(super) admission: FullQueuePolicy,
    pub(super) reply: Reply<Option<oneshot::Receiver<()>>>,
}

/// Limits that an operator sets for one client, until it connects again.
pub enum ClientLimitOverride {
    /// Rate limits on the client's input; `None` restores the limits of its listener.
    Rate(Option<RateLimits>),
    /// Quota of messages that the client may publish; `None` restores the quota of its listener.
    Quota(Option<Rate>),
    /// A new keep-alive in seconds.
    KeepAlive(u16),
}

/// The permissions that a client got at its login, and its profile for ACL back ends.
type LoginPermissions = (Option<Arc<Grant>>, Option<Arc<ClientProfile>>);

/// A client id, and the certificates that its client has sent, as DER.
type ClientChain = (Arc<str>, Vec<Vec<u8>>);

/// A command about some clients of a shard.
pub enum ClientCommand {
    /// Returns details, socket traffic and ACL denials of the listed clients that are on this shard.
    Clients { ids: Arc<[Arc<str>]>, reply: Reply<Vec<(ClientInfo, TransportDetails, Option<Denials>)>> },
    /// Returns the permissions that a client got at its login, and its profile for ACL back ends.
    Login { client: String, reply: Reply<LoginPermissions> },
    /// The latest events of a client id, the oldest first.
    History { client: String, reply: Reply<Vec<PastEvent>> },
    /// Ends a connection and its session; `false` if there is none.
    Kick { client: String, reply: Reply<bool> },
    /// Ends the connections of the listed clients. Their persistent sessions stay.
    Disconnect { ids: Vec<Arc<str>>, reply: Reply<()> },
    /// Returns the certificates of the next connected clients of a listener, and the cursor for the rest.
    Certificates { listener: String, from: u32, reply: Reply<(Vec<ClientChain>, Option<u32>)> },
    /// Ends the listed sessions that are on this shard and have no connection. Replies with their client ids.
    EndAbsent { ids: Vec<Arc<str>>, reply: Reply<Vec<Arc<str>>> },
    /// Subscribes on behalf of a client. Replies `false` if the client is not on this shard.
    Subscribe { client: String, filter: String, options: mqtt::packet::SubscriptionOptions, reply: Reply<bool> },
    /// Removes a subscription of a client; `false` if there is none.
    Unsubscribe { client: String, filter: String, reply: Reply<bool> },
    /// Gives up a message in flight; `false` if there is none.
    RemoveInflight { client: String, sum: u64, reply: Reply<bool> },
    /// Changes the limits of a connected client. Replies `false` if the client is not on this shard.
    Limit { client: String, limits: ClientLimitOverride, reply: Reply<bool> },
    /// Clears the ACL cache of one client or of all. Replies `false` if the given client is not on this shard.
    ClearAclCache { client: Option<String>, reply: Reply<bool> },
    /// Ends the connections that a new ban matches, and their sessions unless it keeps those.
    Ban { kind: Kind, who: String, keeps_sessions: bool },
    /// Ends a client and its session, because memory is short.
    Evict { client: Arc<str>, reply: Reply<()> },
    /// Returns the clients that use the most memory.
    LargestClients { count: usize, reply: Reply<LargestClients> },
    /// Returns the clients whose socket send buffer is full, in zones with `conn_congestion.alarm`.
    Congested(Reply<Vec<CongestedClient>>),
    /// The latest refused clients.
    Refused(Reply<Vec<(String, crate::PastEvent)>>),
}

/// Whether a shard keeps its empty buffers for the next messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BufferPoolPolicy {
    Keep,
    Free,
}

/// A command to a shard as a whole.
pub enum ShardCommand {
    /// Returns and resets the counts of dropped and refused messages.
    TakeDrops(Reply<broker::Drops>),
    /// Replaces the filters of an observer. `routed` is dropped when all nodes know them.
    Subscribe {
        id: u64,
        filters: Vec<String>,
        routed: Reply<()>,
    },
    /// Replaces the streams and declared queues, and the place to which their readers turn.
    SetCatalog(Arc<Catalog>, UnboundedSender<Demand>),
    StreamRead(Box<Batch>),
    /// Checks the permissions of all clients again.
    RecheckAcl,
    /// Switches to the current sources of authentication and authorization.
    RenewSources(Reply<()>),
    /// The answers of the ACL sources about a will.
    WillAnswered(WillQuery, Vec<AclAnswer>),
    /// Replaces the settings of the shard's state machine.
    Configure {
        settings: Box<broker::Settings>,
        reply: Reply<()>,
    },
    /// Replaces the rules of all listeners. New connections get them at once, existing ones by [`ShardCommand::RenewSome`].
    Renew(Arc<ListenerGeneration>),
    /// Applies the latest listener settings to some of the clients. Replies true while more clients are left.
    RenewSome(Reply<bool>),
    /// Applies the queue limits of tenants to the clients in these slots. Replies true if higher slots remain.
    RenewQueueLimits(std::ops::Range<u32>, Reply<bool>),
    /// Milliseconds for which messages have waited for each peer.
    LaneLags(Reply<Vec<(Destination, u64)>>),
    /// Messages that each peer has not acknowledged.
    LaneBacklogs(Reply<Vec<LaneBacklog>>),
    /// Returns the number of sessions on disk, and of connections that wait for the disk.
    DurableSessions(Reply<StoredSessions>),
    /// A step of a procedure.
    Task(control::shard_task::ShardTask),
    /// The node stops, so messages that still wait for other nodes count as dropped.
    Abandon,
    /// Publishes a message of the node itself.
    Publish(Message),
    /// The result of the check of a client's message by an external hook (review).
    Reviewed(Box<(ReviewId, ReviewResult)>),
    /// Like `Reviewed`, for one message of a [`ShardCommand::PublishAll`] batch.
    BatchReviewed(Box<(BatchUnderReview, Message, ReviewResult)>),
    /// Publishes all messages or none. See [`crate::Publisher::publish`].
    PublishAll {
        messages: Vec<Message>,
        admission: FullQueuePolicy,
        reply: Reply<Option<oneshot::Receiver<()>>>,
    },
    /// Tells for each message whether its topic has subscribers.
    HaveSubscribers(Vec<Message>, Reply<Vec<bool>>),
    /// Returns the routes that only the replicated sessions have. Must be sent to shard 0.
    ReplicatedRoutes(broker::replica::FilterTest, Reply<Option<Routes>>),
    /// The metrics of the shard.
    Metrics(Reply<Box<ShardMetrics>>),
    /// Closes the listening sockets of a listener. Its clients stay connected.
    Unlisten {
        listener: Arc<String>,
        reply: Reply<()>,
    },
    /// Accepts clients on this socket, which replaces any earlier socket of the listener.
    Listen(Arc<Listener>, ListenSocket),
    /// Closes all listeners. Their clients stay connected.
    UnlistenAll(Reply<()>),
    /// Closes all listeners and tells all clients that the node stops.
    Drain(Reply<()>),
    /// Number of connections with output that the kernel has not taken yet.
    Unflushed(Reply<usize>),
    /// Restores sessions that were read from disk, each with its zone.
    Restore {
        sessions: Vec<(StoredSession, Arc<Zone>)>,
        reply: Reply<()>,
    },
    /// See [`broker::Quorum::take_migration_progress`].
    MigrationProgress(Reply<broker::MigrationProgress>),
    /// Disconnects all clients, as a stop does, but keeps the listeners open.
    DisconnectAll,
    /// Ends all clients and sessions.
    Wipe(Reply<()>),
    /// Replies once the shard has handled all earlier messages and has sent their effects to the other threads.
    Barrier(Reply<()>),
    /// See [`broker::Reporter::count_gateway_drops`].
    CountGatewayDrops(usize),
    /// Returns freed memory to the operating system.
    ReleaseMemory,
    /// See [`broker::Victim::Abandoned`].
    EndAbandoned(u64),
    /// Frees the shard's spare capacity after a load peak, and returns the freed memory to the operating system.
    Shrink(BufferPoolPolicy),
    /// Appends sink records that were made outside the shards to the Raft log, without a confirmation.
    LogRecords(broker::replica::Records),
    /// Appends sink records to the Raft log, with a confirmation. See [`crate::Publisher::append_records`].
    LogAllRecords(broker::replica::Records, Reply<Option<oneshot::Receiver<()>>>),
}

/// The listeners after a change of the settings.
#[derive(Default)]
pub struct ListenerGeneration {
    /// See [`Listener::generation`].
    pub number: u64,
    pub listeners: Vec<Arc<Listener>>,
}

/// The counters of a shard since its start, and its current gauges.
#[derive(Default)]
pub struct ShardMetrics {
    pub stats: Stats,
    pub traffic: Traffic,
    pub gauges: Gauges,
    pub lanes: LaneMetrics,
    pub latency: Histogram,
    pub replica: Option<ReplicaStatus>,
}

/// A connection in transit to another thread.
pub struct TransferredConnection {
    pub stream: Stream,
    pub listener: Arc<Listener>,
    pub peer: SocketAddr,
    pub hidden_peer: Option<SocketAddr>,
    /// Client id and user name from the client's certificate.
    pub names: Option<Arc<CertNames>>,
    pub gateway: Option<GatewayLogin>,
    /// Input that was read and is not decoded yet.
    pub bytes: Vec<u8>,
}

/// A connection for this node's data lane to a peer.
pub struct OutgoingLaneConnection {
    /// The incarnation (process) of the peer that answered.
    pub incarnation: Incarnation,
    pub wire: Wire,
    pub rest: Vec<u8>,
}

/// A connection for a peer's data lane to this node.
pub struct IncomingLaneConnection {
    pub peer: Destination,
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub lane: u16,
    pub wire: Wire,
    pub rest: Vec<u8>,
}

impl From<ReplicaMessage> for ShardMessage {
    fn from(message: ReplicaMessage) -> ShardMessage {
        ShardMessage::Replica(message)
    }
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

/// Handle through which other threads send messages to a shard.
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
        self.ask(|reply| ShardMessage::Query(Box::new(|view| send_reply(reply, query(view)))))
    }

    /// Connects an admitted client through an in-memory pipe. The shard updates the listener's counters when the client
    /// leaves.
    pub(crate) fn connect_via_pipe(
        &self,
        listener: Arc<Listener>,
        peer: SocketAddr,
        names: Option<Arc<CertNames>>,
        gateway: Option<GatewayLogin>,
    ) -> ClientEnd {
        let (client, server) = pipe();
        let adopted = TransferredConnection {
            stream: Stream::Pipe(server),
            listener,
            peer,
            hidden_peer: None,
            names,
            gateway,
            bytes: Vec::new(),
        };
        self.sender.send(ShardMessage::Adopt(Box::new(adopted)));
        client
    }

    /// Sends a command that has no answer.
    pub fn tell(&self, command: impl Into<ShardMessage>) {
        self.sender.send(command.into());
    }
}

/// Sends a message to every shard.
pub fn send_to_all_shards(shards: &[ShardHandle], mut message: impl FnMut() -> ShardMessage) {
    for shard in shards {
        shard.sender.send(message());
    }
}
