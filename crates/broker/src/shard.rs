//! The state machine of one data thread. The files of `shard/` are MQTT: packets, the dispatch of messages, and their delivery to
//! connections. They do not know how a session is kept, and leave that to the calls of [`crate::sessions`].
//!
//! A step that needs only some parts of the state is a method of one of them, and gets the others as arguments. Four views
//! borrow several parts at once: see [`Shard`].
//!
//! | part of the state | contents | changed by |
//! |---|---|---|
//! | [`Directory`] | clients by slot, client id and connection, and their timers | all |
//! | [`Subscriptions`] | the index of filters, shared groups, exclusive subscriptions | `subscribe`, `exclusive` |
//! | [`ShardTargetCache`] | targets that several publishers share | `dispatch`, `forward`, `burst` |
//! | [`GroupBacklog`] | messages of shared groups that wait for a member | `regroup` |
//! | [`Permissions`] | access rules | `access`, `read_check` |
//! | [`PendingAnswers`] | open requests to the driver, and SUBACKs that wait | `subscribe`, `exclusive` |
//! | [`Tickets`] | the holds that acknowledgements wait for | `publish`, `acknowledge` |
//! | [`PublicationMarks`] | how far the publications of each shard have come | `dispatch`, `forward`, `burst` |
//! | [`GatewayClients`] | the ids as which gateway clients act, and their route caches | `connect`, `publish` |
//! | [`ShardSessions`] | the state of `quorum` and the handoff | [`crate::sessions`] only |

pub(crate) mod access;
mod acknowledge;
mod admin;
mod after_review;
mod answers;
mod burst;
mod changed_rules;
mod connect;
pub(crate) mod deliver;
mod dispatch;
mod ending;
pub(crate) mod events;
mod exclusive;
mod fan_out;
mod features;
mod forward;
mod gateway;
mod history;
mod in_place;
mod late_input;
mod observe;
mod pass_over;
mod publish;
mod read_check;
pub(crate) mod received_acks;
mod refuse;
mod regroup;
mod replay;
mod resume_check;
pub(crate) mod retained_wills;
mod review;
mod rewrite;
mod send_frames;
mod subscribe;
#[cfg(test)]
mod tests;
mod unsubscribe;
mod waiting_pings;
mod zones;

use std::collections::BTreeMap;

use cluster::earlier;
use model::access::Access;
use model::collections::shrink::Shrink;
use model::routing::groups::Rng;
use model::routing::subscription::Target;
use model::{ConnId, Destination, Drops, Gauges, Settings, Stats};
use mqtt::packet::{Connect, Packet};
use mqtt::session::{EncodeCache, Request};
use mqtt::{Message, Now, QoS};

use crate::clients::client::State;
use crate::clients::gateway_clients::GatewayClients;
use crate::clients::pending::PendingAnswers;
use crate::clients::pending_conn::validate_connect;
use crate::permissions::Permissions;
use crate::routing::group_backlog::GroupBacklog;
use crate::routing::lookup::ShardTargetCache;
use crate::routing::publication_marks::PublicationMarks;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::shard::events::Reporter;
use crate::{ConnInfo, Directory, Effects, EventKind, Tickets};

pub use subscribe::check_filter;

/// Maximum number of clients whose search for retained messages continues in one turn of the event loop.
const SEARCHES_A_TURN: usize = 8;

/// The configuration of a shard.
pub struct ShardConfig {
    /// The shard's own destination.
    pub destination: Destination,
    /// A non-zero key that identifies this node in the whole cluster. It decides the order of the members of shared groups.
    pub node_key: u64,
    /// The random seed, which must differ for each shard and each start.
    pub seed: u64,
    pub settings: Settings,
    pub access: Box<dyn Access>,
}

/// The clients whose home is one data thread, and every decision about who gets their messages.
///
/// A shard does no I/O. Its results leave in order through the [`Effects`] of its driver. No input fails: bad input ends a connection or
/// is counted. The public methods are of five kinds:
///
/// | kind | name | meaning |
/// |---|---|---|
/// | input | `handle_…`, and [`Shard::expire`] for the timers | something has happened: a packet, a frame, a notice, a change of a peer |
/// | answer | `on_…` | the driver has finished what an effect has asked for |
/// | command | an imperative | the node or an operator wants something, as [`Shard::kick`] does |
/// | output | `take_…` | work that the driver collects, such as the batches for the Raft log |
/// | query | a noun or a question | changes at most a cache. Most are methods of [`Shard::directory`], [`Shard::subscriptions`] and [`Shard::raft_log`] |
///
/// A step that needs only some parts of the shard is a method of a view, which borrows them:
///
/// | view | steps |
/// |---|---|
/// | [`Shard::handoff`] | claims of peers, offers and requests for sessions in memory, and the wills of evicted clients |
/// | [`Shard::quorum`] | batches, relays and work queues of replicated sessions, and the pauses that keep their order |
/// | [`Shard::acl`] | the rights of clients, and the answers of back ends |
/// | [`Shard::reporter`] | counts and reports of packets and drops |
///
/// In each turn the driver
///
/// 1. passes the inputs, answers and commands, in the order of their arrival,
/// 2. calls [`Shard::expire`] if the time of [`Shard::wake_at`] has come,
/// 3. calls [`Shard::publish_follow_ups`] if its observers have any,
/// 4. calls [`Shard::take_batch`] until it returns `None`; before that it may postpone small batches, or release them,
/// 5. writes the output of the connections, and sleeps at most until [`Shard::wake_at`].
///
/// Queries are allowed between any two calls. [`Shard::tickets`] lets the driver add its own holds to an acknowledgement.
pub struct Shard {
    pub(crate) settings: Settings,
    pub(crate) permissions: Permissions,
    pub(crate) rng: Rng,
    pub(crate) clients: Directory,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) targets: ShardTargetCache,
    pub(crate) group_backlog: GroupBacklog,
    /// True while the node is stopping, so that shared groups prefer members on other nodes.
    pub(crate) is_stopping: bool,
    /// The features that subscribe without a session, by slot.
    features: BTreeMap<u32, features::FeatureSubscriber>,
    pub(crate) gateways: GatewayClients,
    pub(crate) sessions: ShardSessions,
    pub(crate) publications: PublicationMarks,
    pub(crate) pending: PendingAnswers,
    pub(crate) tickets: Tickets,
    /// Slots of the clients whose search for retained messages continues in the next turn.
    searching: Vec<u32>,
    pub(crate) stats: Stats,
    pub(crate) drops: Drops,
    window_stalls: u64,
    pub(crate) buffers: Buffers,
    pub(crate) source: events::PublishSource,
}

/// Buffers that are reused, so that a message costs no allocation.
#[derive(Default)]
pub(crate) struct Buffers {
    pub(crate) frame: Vec<u8>,
    pub(crate) topic: String,
    pub(crate) encode_cache: Option<Box<EncodeCache>>,
    /// The subscribers that must get the messages of a burst one by one, and not as a single block.
    pub(crate) single: Vec<Target>,
    pub(crate) retained: Vec<Message>,
}

/// Bytes from a client: one packet, and the following bytes that have already arrived.
#[derive(Clone, Copy, Debug, Default)]
pub struct PacketInput<'a> {
    pub bytes: &'a [u8],
    /// The length of the packet.
    pub packet: usize,
}

impl Shard {
    /// A shard without clients.
    pub fn new(config: ShardConfig) -> Shard {
        let ShardConfig { destination, node_key, seed, settings, access } = config;
        let mut rng = Rng::new(seed);
        Shard {
            permissions: Permissions::new(access, &settings),
            clients: Directory::new(rng.next_u64()),
            subscriptions: Subscriptions::new(destination, node_key, rng.next_u64(), seed, (&settings).into()),
            targets: ShardTargetCache::new(),
            group_backlog: GroupBacklog::default(),
            is_stopping: false,
            features: BTreeMap::new(),
            gateways: GatewayClients::default(),
            sessions: ShardSessions::new(destination, rng.next_u64()),
            publications: PublicationMarks::new(rng.next_u64()),
            pending: PendingAnswers::new(),
            tickets: Tickets::default(),
            searching: Vec::new(),
            stats: Stats::default(),
            drops: Drops::default(),
            window_stalls: 0,
            buffers: Buffers::default(),
            source: events::PublishSource::default(),

            settings,
            rng,
        }
    }

    /// Frees the memory that lists and tables have kept from a peak. The indexes of filters and client ids shrink by
    /// themselves.
    pub fn shrink(&mut self) {
        self.clients.shrink();
        self.subscriptions.shrink();
        self.pending.shrink();
        self.tickets.shrink();
        self.searching.shrink();
        self.sessions.shrink();
    }

    /// Applies new settings from now on.
    pub fn set_settings(&mut self, settings: Settings) {
        self.subscriptions.set_rules((&settings).into());
        self.permissions.set_settings(&settings, &mut self.clients);
        self.settings = settings;
    }

    /// Handles the CONNECT of a client that has passed authentication. It has reached the host at `arrived_at`.
    pub fn handle_connect(
        &mut self,
        conn: ConnId,
        connect: &Connect<'_>,
        info: ConnInfo,
        arrived_at: Now,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.reporter().count_connect();
        if let Err(reason) = validate_connect(connect, &info) {
            return self.reporter().refuse_connect(conn, connect, &info, reason, fx);
        }
        self.gateways.add_login(&info);
        self.find_session(conn, connect, info, arrived_at, now, fx);
    }

    /// Takes a packet of a connection that [`Shard::handle_connect`] has accepted. Not to be called between [`crate::ConnectionEffects::pause`] and
    /// [`crate::ConnectionEffects::resume`], nor after the shard has closed the connection.
    pub fn handle_packet(&mut self, conn: ConnId, packet: Packet<'_>, now: Now, fx: &mut impl Effects) {
        self.handle_packets(conn, packet, PacketInput::default(), now, fx);
    }

    /// Handles a packet together with similar packets that follow it in `input`: PUBLISH packets that differ only in their
    /// payloads, or acknowledgements of the same kind. Returns the number of bytes that it has consumed after the first
    /// packet.
    pub fn handle_packets(
        &mut self,
        conn: ConnId,
        packet: Packet<'_>,
        mut input: PacketInput<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        let Some(slot) = self.clients.slot_of_conn(conn) else { return 0 };
        if self.subscriptions.wants_event(EventKind::Acknowledged) {
            let unwatched =
                self.clients.report_ack(slot, &packet, &input.bytes[input.packet..], &self.subscriptions, fx);
            input.bytes = &input.bytes[..input.packet + unwatched];
        }
        self.stats.packets_received += 1;
        let client = &mut self.clients[slot];
        client.info.counts.packets_in += 1;
        let State::Connected { session, .. } = &mut client.state else { return 0 };
        let mut used = 0;
        match packet {
            Packet::Publish(publish) => {
                self.stats.packets_publish_received += 1;
                if let Some(published) = session.receive_publish(&publish, now, fx.out(conn)) {
                    // The session forgets a QoS 2 message whose PUBREL does not arrive in time. Only the oldest such message
                    // needs a timer, because it expires first.
                    let is_first = published.qos == QoS::ExactlyOnce && session.awaiting_rel_count() == 1;
                    (self.source.is_dup, self.source.qos) = (published.dup, publish.qos);
                    used = self.publish_from_client(slot, conn, &published, input, now, fx);
                    if is_first {
                        self.clients.arm_timer(slot);
                    }
                } else {
                    self.reporter().record_rejected_publish(slot, conn, publish, fx);
                }
            }
            Packet::Ack(ack) => used = self.session_acknowledged(slot, ack, &input.bytes[input.packet..], now, fx),
            packet => self.handle_control_packet(slot, conn, packet, now, fx),
        }
        self.end_if_closing(slot, conn, now, fx);
        used
    }

    /// Handles a packet that is neither a message nor an acknowledgement.
    #[inline(always)]
    fn handle_control_packet(&mut self, slot: u32, conn: ConnId, packet: Packet<'_>, now: Now, fx: &mut impl Effects) {
        self.reporter().count_received(slot, &packet);
        if matches!(packet, Packet::Pingreq) && self.sessions.hold_pingresp(slot, now, &mut self.clients, fx) {
            return;
        }
        let State::Connected { session, .. } = &mut self.clients[slot].state else { return };
        match session.receive(packet, now, fx.out(conn)) {
            Some(Request::Subscribe(subscribe)) => self.handle_subscribe(slot, conn, &subscribe, now, fx),
            Some(Request::Unsubscribe(packet)) => self.handle_unsubscribe(slot, conn, &packet, now, fx),
            Some(Request::Disconnect { will, session_expiry }) => {
                self.prepare_disconnect(slot, will, session_expiry, fx);
                self.end_by_client(slot, conn, packet, now, fx);
            }
            Some(Request::Publish(_) | Request::Acked | Request::Missed) | None => {}
        }
    }

    /// Sends queued messages when the output buffer of a connection has capacity again.
    pub fn handle_writable(&mut self, conn: ConnId, fx: &mut impl Effects) {
        if let Some(slot) = self.clients.slot_of_conn(conn) {
            self.send_queued(slot, fx);
        }
    }

    /// Runs all timers and periodic work that are due.
    pub fn expire(&mut self, now: Now, fx: &mut impl Effects) {
        self.expire_session_waits(now, fx);
        if self.group_backlog.wake_at().is_some_and(|at| at <= now) {
            self.serve_group_backlog(now, fx);
        }
        let some = self.searching.len().min(SEARCHES_A_TURN);
        for slot in self.searching.drain(..some).collect::<Vec<_>>() {
            if self.clients.contains(slot) {
                self.start_retained_replay(slot, fx);
            }
        }
        while let Some(slot) = self.clients.pop_due_client(now) {
            self.expire_session(slot, now, fx);
            self.clients.arm_timer(slot);
        }
    }

    /// The time at which [`Shard::expire`] has to be called.
    pub fn wake_at(&self) -> Option<Now> {
        if self.searching.is_empty() {
            earlier(earlier(self.clients.wake_at(), self.sessions.wake_at()), self.group_backlog.wake_at())
        } else {
            Some(Now(0))
        }
    }

    /// The queries about clients.
    pub fn directory(&self) -> &Directory {
        &self.clients
    }

    /// The inputs and commands that only concern the timers of one client.
    pub fn directory_mut(&mut self) -> &mut Directory {
        &mut self.clients
    }

    /// The queries about subscriptions.
    pub fn subscriptions(&self) -> &Subscriptions {
        &self.subscriptions
    }

    /// The counters of this shard.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The settings for new connections and messages.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The number of times that a client freed space in its inflight window, but not enough for all queued messages.
    pub fn window_stalls(&self) -> u64 {
        self.window_stalls
    }

    /// Current numbers of connections, sessions and subscriptions.
    pub fn gauges(&self) -> Gauges {
        Gauges {
            connections: self.clients.connected,
            sessions: self.clients.len() as u64,
            subscriptions: self.subscriptions.counts.total() as u64,
            subscriptions_shared: self.subscriptions.shared_count,
            filters: self.subscriptions.index.len() as u64,
            sessions_stored: self.sessions.stored_count() as u64,
            ..Gauges::default()
        }
    }
}

impl Directory {
    /// Restarts the keep-alive timer when part of a packet has arrived, so that a slow client does not time out.
    pub fn handle_partial_packet(&mut self, conn: ConnId, now: Now) {
        if let Some(slot) = self.slot_of_conn(conn)
            && let State::Connected { session, .. } = &mut self[slot].state
        {
            session.restart_keep_alive(now);
        }
    }
}

impl Reporter<'_> {
    /// Counts a packet that is neither a message nor an acknowledgement.
    fn count_received(&mut self, slot: u32, packet: &Packet<'_>) {
        let stats = &mut *self.stats;
        *match packet {
            Packet::Subscribe(_) => &mut stats.packets_subscribe_received,
            Packet::Unsubscribe(_) => &mut stats.packets_unsubscribe_received,
            Packet::Pingreq => {
                stats.packets_pingresp_sent += 1;
                stats.packets_sent += 1;
                self.clients[slot].count_control_packet();
                &mut stats.packets_pingreq_received
            }
            Packet::Disconnect(_) => &mut stats.packets_disconnect_received,
            Packet::Auth(_) => &mut stats.packets_auth_received,
            _ => return,
        } += 1;
    }

    /// Counts an AUTH packet from a client, and the AUTH packet that has answered it.
    pub fn count_auth(&mut self) {
        let stats = &mut *self.stats;
        stats.packets_received += 1;
        stats.packets_auth_received += 1;
        stats.packets_sent += 1;
        stats.packets_auth_sent += 1;
    }
}

/// Makes a client id for a client without one; `random` makes it unique.
pub fn assigned_client_id(random: u128) -> String {
    format!("auto-{random:032x}")
}
