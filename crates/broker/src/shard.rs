//! The machine of one data thread: the clients whose home it is, and every decision about who gets a message. Inputs are
//! methods; their results leave through [`Effects`] in order. No input fails: bad input ends a connection or is counted.
//!
//! The state is in parts that do not know the shard. The files below `shard/` are the inputs, by theme; each uses few parts.
//!
//! | part | contents | changed by |
//! |---|---|---|
//! | [`Directory`] | clients by slot, client id and connection, and their timers | all |
//! | [`Subscriptions`] | the index of filters, shared groups, exclusive subscriptions | `subscribe`, `exclusive` |
//! | [`SharedTargets`] | targets that several publishers share | `dispatch`, `forward`, `burst` |
//! | [`GroupBacklog`] | messages of shared groups that wait for a member | `regroup` |
//! | [`Permissions`] | access rules | `access` |
//! | [`PendingAnswers`] | open requests to the driver, and SUBACKs that wait | `subscribe`, `handoff` |
//! | [`Tickets`] | the holds that acknowledgements wait for | `publish`, `replicate`, `acknowledge` |
//! | [`Registry`] | client ids that other nodes claim | `peers` |
//! | [`PublicationMarks`] | how far the publications of each shard have come | `dispatch`, `forward`, `burst` |
//! | [`SessionLog`] | what the session log on disk says about sessions | `storing` |
//! | [`Outbox`] | requests to the replicated sessions, and what waits for them | `attach`, `replicate`, `adopt` |
//! | [`MigrationDedup`] | publications that a session has received on another node | `handoff`, `give`, `merge`, `deliver` |
//! | [`Pushes`] | sessions that this node offers to others | `push` |
//! | [`OwnerChecks`] | connections that wait to learn who owns their client id | `ownership` |
//! | [`HeldWills`] | wills of evicted clients that may come back, if the Raft log does not keep them | `wills` |

mod absent;
mod access;
mod acknowledge;
mod admin;
mod adopt;
mod attach;
mod burst;
mod connect;
mod delayed_copies;
mod deliver;
mod dispatch;
mod ending;
mod events;
mod evict;
mod exclusive;
mod features;
mod fetch;
mod forward;
mod gateway;
mod give;
mod handoff;
mod in_place;
mod merge;
mod order;
mod ownership;
mod peers;
mod publish;
mod push;
mod records;
mod regroup;
mod replay;
mod replicate;
mod review;
mod rewrite;
mod snapshot;
mod storing;
mod subscribe;
mod switch_back;
#[cfg(test)]
mod tests;
mod wills;
mod work_queues;
mod zones;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use cluster::Stamp;
use mqtt::packet::{Ack, AckKind, Packet};
use mqtt::session::{Close, EncodeCache, Request};
use mqtt::{Message, Now, QoS, Reason};

use crate::access::Access;
use crate::client::{ConnId, State, earlier};
use crate::directory::Directory;
use crate::drops::{DropReason, Drops};
use crate::effects::{Effects, Extent, Ticket, Wait};
use crate::event::{Cause, EventKind};
use crate::group_backlog::GroupBacklog;
use crate::groups::Rng;
use crate::held_wills::HeldWills;
use crate::lookup::SharedTargets;
use crate::owner_checks::OwnerChecks;
use crate::pending::{Pending, PendingAnswers};
use crate::permissions::Permissions;
use crate::publication_marks::{MigrationDedup, PublicationMarks};
use crate::pushes::Pushes;
use crate::registry::Registry;
use crate::replicated::outbox::Outbox;
use crate::routes::Destination;
use crate::session_log::SessionLog;
use crate::settings::Settings;
use crate::shrink::Shrink;
use crate::stats::{Gauges, Stats};
use crate::subscription::Target;
use crate::subscriptions::Subscriptions;
use crate::tickets::Tickets;

pub use evict::{Eviction, Occupancy};
pub use subscribe::check_filter;

/// Clients whose search for retained messages goes on in one turn.
const SEARCHES_A_TURN: usize = 8;

/// The configuration of a shard.
pub struct ShardConfig {
    /// The shard's own destination.
    pub destination: Destination,
    /// Identifies the node on every node, for the order of group members; not 0.
    pub node_key: u64,
    /// Different for each shard and each start.
    pub seed: u64,
    pub settings: Settings,
    pub access: Box<dyn Access>,
}

/// The clients of one data thread.
pub struct Shard {
    settings: Settings,
    permissions: Permissions,
    rng: Rng,
    clients: Directory,
    subscriptions: Subscriptions,
    targets: SharedTargets,
    group_backlog: GroupBacklog,
    /// Bytes that wait for each silent peer and that [`crate::holders`] does not know yet.
    unreported_bytes: BTreeMap<Destination, usize>,
    /// The node stops, so messages of groups prefer members on other nodes.
    is_stopping: bool,
    /// By slot, see [`Shard::spares_consumer`].
    spared: BTreeMap<u32, publish::Spared>,
    /// By slot.
    features: BTreeMap<u32, features::Feature>,
    /// The values of [`crate::access::Grant::acts_as`] so far. Gateways choose them, and clients do not.
    acting_ids: BTreeSet<Arc<str>>,
    /// The slots of the gateways' clients that have got a cache of routes last, the oldest first.
    gateway_publishers: VecDeque<u32>,
    registry: Registry,
    publications: PublicationMarks,
    dedup: MigrationDedup,
    pushes: Pushes,
    held_wills: HeldWills,
    owner_checks: OwnerChecks,
    /// Serial numbers and slots of the connections, the newest last. Empty unless clients are being evicted.
    eviction_order: Vec<(u64, u32)>,
    pending: PendingAnswers,
    tickets: Tickets,
    /// Clients whose search for retained messages goes on in the next turn.
    searching: Vec<u32>,
    session_log: SessionLog,
    outbox: Outbox,
    stats: Stats,
    drops: Drops,
    window_stalls: u64,
    buffers: Buffers,
    source: events::Source,
    recording: crate::replicated::records::Recording,
}

/// Buffers that are reused, so that a message costs no allocation.
#[derive(Default)]
struct Buffers {
    frame: Vec<u8>,
    topic: String,
    encode_cache: Option<Box<EncodeCache>>,
    /// Targets that get the messages of a burst one by one.
    single: Vec<Target>,
    retained: Vec<Message>,
}

/// Bytes from a client: a packet, and the bytes behind it that have come already.
#[derive(Clone, Copy, Debug, Default)]
pub struct Input<'a> {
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
            permissions: Permissions::new(access, settings.acl_cache),
            clients: Directory::new(rng.next()),
            subscriptions: Subscriptions::new(destination, node_key, rng.next(), seed, (&settings).into()),
            targets: SharedTargets::new(),
            group_backlog: GroupBacklog::default(),
            unreported_bytes: BTreeMap::new(),
            is_stopping: false,
            spared: BTreeMap::new(),
            features: BTreeMap::new(),
            acting_ids: BTreeSet::new(),
            gateway_publishers: VecDeque::new(),
            registry: Registry::new(rng.next()),
            publications: PublicationMarks::new(rng.next()),
            dedup: MigrationDedup::default(),
            pushes: Pushes::default(),
            held_wills: HeldWills::default(),
            owner_checks: Default::default(),
            eviction_order: Vec::new(),
            pending: PendingAnswers::new(),
            tickets: Tickets::default(),
            searching: Vec::new(),
            session_log: SessionLog::default(),
            outbox: Outbox::default(),
            stats: Stats::default(),
            drops: Drops::default(),
            window_stalls: 0,
            buffers: Buffers::default(),
            source: events::Source::default(),
            recording: Default::default(),
            settings,
            rng,
        }
    }

    /// Gives up the capacity that lists and tables have kept from a peak. The indexes of filters and client ids shrink by themselves.
    pub fn shrink(&mut self) {
        self.clients.shrink();
        self.subscriptions.shrink();
        self.dedup.shrink();
        self.pending.shrink();
        self.tickets.shrink();
        self.searching.shrink();
        self.session_log.shrink();
        self.outbox.shrink();
    }

    /// Applies new settings from now on.
    pub fn set_settings(&mut self, settings: Settings) {
        self.subscriptions.set_rules((&settings).into());
        self.permissions.set_cache(settings.acl_cache);
        self.settings = settings;
    }

    /// Takes a packet of a connection that [`Shard::connect`] has accepted. Not to be called between [`Effects::pause`] and
    /// [`Effects::resume`], nor after the shard has closed the connection.
    pub fn packet(&mut self, conn: ConnId, packet: Packet<'_>, now: Now, fx: &mut impl Effects) {
        self.packets(conn, packet, Input::default(), now, fx);
    }

    /// Takes a packet together with similar ones behind it: PUBLISH packets that differ only in their payloads, and
    /// acknowledgements of the same kind. Returns the length of those behind it.
    pub fn packets(
        &mut self,
        conn: ConnId,
        packet: Packet<'_>,
        mut input: Input<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        let Some(slot) = self.clients.at(conn) else { return 0 };
        if self.wants(EventKind::Acknowledged) {
            let unwatched = self.report_ack(slot, &packet, &input.bytes[input.packet..], fx);
            input.bytes = &input.bytes[..input.packet + unwatched];
        }
        self.stats.packets_received += 1;
        let client = &mut self.clients[slot];
        client.info.counts.packets_in += 1;
        let State::Connected { session, .. } = &mut client.state else { return 0 };
        let out = fx.out(conn);
        let mut used = 0;
        match packet {
            Packet::Publish(publish) => {
                self.stats.packets_publish_received += 1;
                if let Some(published) = session.receive_publish(&publish, now, out) {
                    // The session gives up a QoS 2 message whose PUBREL does not come. The first one has the earliest deadline.
                    let is_first = published.qos == QoS::ExactlyOnce && session.awaiting_rel() == 1;
                    if client.is_stored && published.qos == QoS::ExactlyOnce {
                        self.clients.note_stored_change(slot, true);
                    }
                    (self.source.is_dup, self.source.qos) = (published.dup, publish.qos);
                    used = self.publish_from(slot, conn, &published, input, now, fx);
                    if is_first {
                        self.clients.arm(slot);
                    }
                } else {
                    self.not_received(slot, conn, publish, fx);
                }
            }
            Packet::Ack(ack) if client.is_replicated => {
                used = self.log_acks(slot, &ack, &input.bytes[input.packet..], now, fx);
            }
            Packet::Ack(ack) => {
                let (mut ack, mut acked, rest) = (ack, 0, &input.bytes[input.packet..]);
                loop {
                    let request = session.receive_ack(&ack, now, out);
                    let is_missed = matches!(request, Some(Request::Missed));
                    if count_ack(&mut self.stats, ack.kind, ack.reason, is_missed) {
                        client.info.counts.released();
                    }
                    acked += u64::from(matches!(request, Some(Request::Acked)));
                    // A client that gets many messages at once also acknowledges them at once.
                    let next = Ack::plain(&rest[used..]).filter(|next| next.kind == ack.kind);
                    let Some(next) = next.filter(|_| out.closing().is_none()) else { break };
                    ack = next;
                    used += Ack::PLAIN_BYTES;
                    self.stats.packets_received += 1;
                    client.info.counts.packets_in += 1;
                }
                if out.closing().is_some() {
                    count_unexpected_ack(&mut self.stats, ack.kind);
                }
                self.stats.messages_acked += acked;
                let has_waiting = acked > 0 && !client.mailbox.is_unused();
                if client.is_stored {
                    // A QoS 2 message that the client has received must not come again, nor may a new one pass for a repeated one.
                    self.clients
                        .note_stored_change(slot, matches!(ack.kind, AckKind::Pubrec | AckKind::Pubrel));
                }
                if has_waiting {
                    self.pump(slot, fx);
                }
            }
            Packet::Pingreq if client.is_replicated && client.info.listener.gateway.is_some() => {
                self.count_received(slot, &packet);
                self.defer_pingresp(slot, now, fx);
            }
            packet => {
                let request = session.receive(packet, now, out);
                self.count_received(slot, &packet);
                match request {
                    Some(Request::Subscribe(subscribe)) => {
                        self.subscribe_from(slot, conn, &subscribe, now, fx);
                    }
                    Some(Request::Unsubscribe(packet)) => self.unsubscribe_from(slot, conn, &packet, now, fx),
                    Some(Request::Disconnect { will, session_expiry }) => {
                        self.prepare_disconnect(slot, will, session_expiry, fx);
                        self.end_by_client(slot, conn, packet, now, fx);
                    }
                    Some(Request::Publish(_) | Request::Acked | Request::Missed) | None => {}
                }
            }
        }
        self.end_if_closing(slot, conn, now, fx);
        used
    }

    /// Ends a connection if the protocol state has closed its output.
    #[inline(always)]
    fn end_if_closing(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut impl Effects) {
        // An immediate answer may have ended the connection, and its session too.
        if self.clients.at(conn) != Some(slot) {
            return;
        }
        if let Some(close) = fx.out(conn).closing() {
            let cause = match close {
                Close::ByClient => Cause::Normal,
                Close::ByServer(reason) => Cause::Refused(reason),
            };
            self.end_connection(slot, cause, now, fx);
        }
    }

    /// Ends a connection whose bytes are not a packet.
    pub fn malformed(&mut self, conn: ConnId, reason: Reason, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.at(conn) else { return };
        if let State::Connected { session, .. } = &mut self.clients[slot].state {
            session.close(reason, fx.out(conn));
        }
        self.dropped_many(
            Some(slot),
            (reason == Reason::PacketTooLarge).into(),
            DropReason::PacketTooLarge,
            fx,
        );
        self.end_connection(slot, Cause::Refused(reason), now, fx);
    }

    /// A part of a packet has come: a slow client is not silent.
    pub fn hear(&mut self, conn: ConnId, now: Now) {
        if let Some(slot) = self.clients.at(conn)
            && let State::Connected { session, .. } = &mut self.clients[slot].state
        {
            session.restart_keep_alive(now);
        }
    }

    /// The output of a connection has capacity again for messages that wait.
    pub fn writable(&mut self, conn: ConnId, fx: &mut impl Effects) {
        if let Some(slot) = self.clients.at(conn) {
            self.pump(slot, fx);
        }
    }

    /// The stream of a connection has ended.
    pub fn closed(&mut self, conn: ConnId, now: Now, fx: &mut impl Effects) {
        match self.clients.at(conn) {
            Some(slot) => self.lose_connection(slot, conn, now, fx),
            None => self.owner_checks.forget(conn),
        }
    }

    /// The routes that [`Effects::routes`] has asked about are known.
    pub fn routes_in(&mut self, ticket: Ticket, now: Now, fx: &mut impl Effects) {
        match self.pending.take(ticket) {
            Some(Pending::Subscribe { slot, serial, packet_id, codes }) => {
                self.pending.remove_suback(serial);
                if let Some(conn) = self.clients.still_connected(slot, serial) {
                    self.resume_reading(slot, conn, fx);
                    self.answer_subscribe(slot, conn, packet_id, &codes, fx);
                    self.end_if_closing(slot, conn, now, fx);
                }
            }
            Some(Pending::Settle { slot, request }) => self.settle_when_stored(slot, request, fx),
            Some(Pending::SettleStored { slot, request }) => self.announce_settled(slot, request, fx),
            Some(Pending::Decline { client, request }) => request.refuse(&client, fx),
            Some(Pending::Adopt { slot, serial }) => self.adoption_routed(slot, serial, now),
            Some(Pending::LiveCopies) => self.live_copies_arrived(now),
            Some(Pending::Release(switched)) => self.release_switched(switched),
            Some(Pending::Exclusive(_) | Pending::KeepExclusive { .. }) | None => {}
        }
    }

    /// Reads from a client again unless more answers are outstanding.
    fn resume_reading(&mut self, slot: u32, conn: ConnId, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Connected { session, .. } = &client.state
            && !session.has_pending_acks()
            && !self.pending.has_suback(client.serial)
        {
            fx.resume(conn);
        }
    }

    /// Does everything that is due.
    pub fn expire(&mut self, now: Now, fx: &mut impl Effects) {
        self.dedup.expire(now);
        self.expire_waits(now, fx);
        self.switch_back_some(now, fx);
        self.expire_owner_checks(now, fx);
        self.publish_held_wills(now, now, fx);
        if self.group_backlog.wake_at().is_some_and(|at| at <= now) {
            self.serve_group_backlog(now, fx);
        }
        let some = self.searching.len().min(SEARCHES_A_TURN);
        for slot in self.searching.drain(..some).collect::<Vec<_>>() {
            if self.clients.contains(slot) {
                self.replay(slot, fx);
            }
        }
        while let Some(slot) = self.clients.due(now) {
            self.expire_client(slot, now, fx);
            self.clients.arm(slot);
        }
    }

    /// The time at which [`Shard::expire`] has to be called.
    pub fn wake_at(&self) -> Option<Now> {
        if self.searching.is_empty() {
            let rare = earlier(self.group_backlog.wake_at(), self.held_wills.wake_at());
            let rare = earlier(rare, self.owner_checks.wake_at());
            earlier(earlier(self.clients.wake_at(), self.outbox.wake_at()), rare)
        } else {
            Some(Now(0))
        }
    }

    /// Counters.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Counts the times that a client has freed capacity in its window, and not for all messages that wait.
    pub fn window_stalls(&self) -> u64 {
        self.window_stalls
    }

    /// Current numbers of connections, sessions and subscriptions.
    pub fn gauges(&self) -> Gauges {
        Gauges {
            replicated_routes: 0,
            connections: self.clients.connected,
            sessions: self.clients.len() as u64,
            subscriptions: self.subscriptions.count,
            subscriptions_shared: self.subscriptions.shared_count,
            filters: self.subscriptions.index.len() as u64,
            sessions_stored: self.session_log.len() as u64,
            session_log_bytes: self.session_log.bytes() as u64,
        }
    }

    /// Does `pending` once the destinations in `extent` know all routes of this shard.
    fn when_routes_in(&mut self, extent: Extent, pending: Pending, now: Now, fx: &mut impl Effects) {
        if matches!(pending, Pending::Subscribe { .. }) {
            self.subscriptions.has_unawaited_routes = false;
        }
        let ticket = self.pending.ticket();
        self.pending.insert(ticket, pending);
        if fx.routes(extent, ticket) == Wait::Over {
            self.routes_in(ticket, now, fx);
        }
    }

    /// Claims a client id for this node; `None` releases it.
    fn claim(&self, client: &Arc<str>, stamp: Option<Stamp>, fx: &mut impl Effects) {
        if self.settings.registry {
            fx.claim(client, stamp);
        }
    }

    /// Counts an AUTH of a client and the one that has answered it.
    pub fn count_auth(&mut self) {
        let stats = &mut self.stats;
        stats.packets_received += 1;
        stats.packets_auth_received += 1;
        stats.packets_sent += 1;
        stats.packets_auth_sent += 1;
    }

    /// Counts a packet that is neither a message nor an acknowledgement.
    fn count_received(&mut self, slot: u32, packet: &Packet<'_>) {
        let stats = &mut self.stats;
        *match packet {
            Packet::Subscribe(_) => &mut stats.packets_subscribe_received,
            Packet::Unsubscribe(_) => &mut stats.packets_unsubscribe_received,
            Packet::Pingreq => {
                stats.packets_pingresp_sent += 1;
                stats.packets_sent += 1;
                self.clients[slot].count_answer();
                &mut stats.packets_pingreq_received
            }
            Packet::Disconnect(_) => &mut stats.packets_disconnect_received,
            Packet::Auth(_) => &mut stats.packets_auth_received,
            _ => return,
        } += 1;
    }
}

/// Counts an acknowledgement and the packet with which the session has answered it. Returns whether there was one. `is_missed`: no
/// message waits for it.
fn count_ack(stats: &mut Stats, kind: AckKind, reason: Reason, is_missed: bool) -> bool {
    let (received, answered, missed) = match kind {
        AckKind::Puback => (&mut stats.packets_puback_received, None, &mut stats.packets_puback_missed),
        AckKind::Pubcomp => (&mut stats.packets_pubcomp_received, None, &mut stats.packets_pubcomp_missed),
        AckKind::Pubrel => (
            &mut stats.packets_pubrel_received,
            Some(&mut stats.packets_pubcomp_sent),
            &mut stats.packets_pubrel_missed,
        ),
        AckKind::Pubrec => (
            &mut stats.packets_pubrec_received,
            // A refusal ends the exchange.
            (!reason.is_error()).then_some(&mut stats.packets_pubrel_sent),
            &mut stats.packets_pubrec_missed,
        ),
    };
    *received += 1;
    *missed += u64::from(is_missed);
    let Some(answered) = answered else { return false };
    *answered += 1;
    stats.packets_sent += 1;
    true
}

/// Counts an acknowledgement that does not fit its message.
#[cold]
fn count_unexpected_ack(stats: &mut Stats, kind: AckKind) {
    match kind {
        AckKind::Puback => stats.packets_puback_inuse += 1,
        AckKind::Pubrec => stats.packets_pubrec_inuse += 1,
        AckKind::Pubcomp => stats.packets_pubcomp_inuse += 1,
        AckKind::Pubrel => {}
    }
}

/// Makes a client id for a client without one; `random` makes it unique.
pub fn assigned_client_id(random: u128) -> String {
    format!("auto-{random:032x}")
}
