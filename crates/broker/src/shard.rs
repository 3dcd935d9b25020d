//! The state machine of one data thread: the clients whose home shard it is, and every decision about who gets a message.
//! Inputs are methods; their results leave through [`Effects`] in order. No input fails: bad input ends a connection or is
//! counted.
//!
//! The state is in parts that do not know the shard. The files below `shard/` are the inputs, by theme; each uses few parts.
//!
//! | part | contents | changed by |
//! |---|---|---|
//! | [`Directory`] | clients by slot, client id and connection, and their timers | all |
//! | [`Subscriptions`] | the index of filters, shared groups, exclusive subscriptions | `subscribe`, `exclusive` |
//! | [`ShardTargetCache`] | targets that several publishers share | `dispatch`, `forward`, `burst` |
//! | [`GroupBacklog`] | messages of shared groups that wait for a member | `regroup` |
//! | [`Permissions`] | access rules | `access` |
//! | [`PendingAnswers`] | open requests to the driver, and SUBACKs that wait | `subscribe`, `handoff` |
//! | [`Tickets`] | the holds that acknowledgements wait for | `publish`, `replicate`, `acknowledge` |
//! | [`Registry`] | client ids that other nodes claim | `peers` |
//! | [`PublicationMarks`] | how far the publications of each shard have come | `dispatch`, `forward`, `burst` |
//! | [`SessionLog`] | what the session log on disk says about sessions | `storing` |
//! | [`Outbox`] | requests to the replicated sessions, and what waits for them | `attach`, `replicate`, `adopt` |
//! | [`MigrationDedup`] | publications that a session has received on another node | `handoff`, `give`, `merge`, `deliver` |
//! | [`SessionPush`] | sessions that this node offers to others | `push` |
//! | [`OwnerChecks`] | connections that wait to learn who owns their client id | `ownership` |
//! | [`HeldWills`] | wills of evicted clients that may come back, if the Raft log does not keep them | `wills` |

pub(crate) mod access;
pub(crate) mod acknowledge;
pub(crate) mod admin;
pub(crate) mod burst;
pub(crate) mod connect;
pub(crate) mod deliver;
pub(crate) mod dispatch;
pub(crate) mod ending;
pub(crate) mod events;
pub(crate) mod evict;
pub(crate) mod exclusive;
pub(crate) mod features;
pub(crate) mod forward;
pub(crate) mod gateway;
pub(crate) mod in_place;
pub(crate) mod ownership;
pub(crate) mod publish;
pub(crate) mod regroup;
pub(crate) mod replay;
pub(crate) mod review;
pub(crate) mod rewrite;
pub(crate) mod subscribe;
#[cfg(test)]
mod tests;
pub(crate) mod wills;
pub(crate) mod zones;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use cluster::Stamp;
use mqtt::packet::{Ack, AckKind, Packet};
use mqtt::session::{CloseCause, EncodeCache, Request};
use mqtt::{Message, Now, QoS, Reason};

use crate::access::Access;
use crate::access::permissions::Permissions;
use crate::clients::client::{ConnId, State, earlier};
use crate::clients::directory::Directory;
use crate::clients::owner_checks::OwnerChecks;
use crate::clients::pending::{PendingAction, PendingAnswers};
use crate::clients::tickets::Tickets;
use crate::collections::shrink::Shrink;
use crate::drops::{DropReason, Drops};
use crate::effects::{Completion, Effects, RouteSyncScope, Ticket};
use crate::observers::event::{ConnectionEndCause, EventKind};
use crate::routing::group_backlog::GroupBacklog;
use crate::routing::groups::Rng;
use crate::routing::lookup::ShardTargetCache;
use crate::routing::routes::Destination;
use crate::routing::subscription::Target;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::handoff::held_wills::HeldWills;
use crate::sessions::handoff::publication_marks::{MigrationDedup, PublicationMarks};
use crate::sessions::handoff::pushes::SessionPush;
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::sessions::local::session_log::SessionLog;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::settings::Settings;
use crate::stats::{Gauges, Stats};

pub use evict::{EvictionOptions, Occupancy};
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

/// The clients of one data thread.
pub struct Shard {
    pub(crate) settings: Settings,
    pub(crate) permissions: Permissions,
    pub(crate) rng: Rng,
    pub(crate) clients: Directory,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) targets: ShardTargetCache,
    pub(crate) group_backlog: GroupBacklog,
    /// Bytes buffered for each unreachable peer that have not been reported to [`crate::sessions::handoff::holders`] yet.
    pub(crate) unreported_bytes: BTreeMap<Destination, usize>,
    /// True while the node is stopping, so that shared groups prefer members on other nodes.
    pub(crate) is_stopping: bool,
    /// Consumers that may still publish during a shortage, by slot: see [`Shard::allow_publish_in_shortage`].
    pub(crate) spared: BTreeMap<u32, publish::ShortageAllowance>,
    /// The features that subscribe without a session, by slot.
    pub(crate) features: BTreeMap<u32, features::FeatureSubscriber>,
    /// All values of [`crate::access::Grant::acts_as`] seen so far. Gateways choose them, and clients do not.
    pub(crate) acting_ids: BTreeSet<Arc<str>>,
    /// The slots of the gateway clients that most recently got a route cache, the oldest first.
    pub(crate) gateway_publishers: VecDeque<u32>,
    pub(crate) registry: ClaimRegistry,
    pub(crate) publications: PublicationMarks,
    pub(crate) dedup: MigrationDedup,
    pub(crate) pushes: SessionPush,
    pub(crate) held_wills: HeldWills,
    pub(crate) owner_checks: OwnerChecks,
    /// Serial numbers and slots of the connections, the newest last. Empty unless clients are being evicted.
    pub(crate) eviction_order: Vec<(u64, u32)>,
    pub(crate) pending: PendingAnswers,
    pub(crate) tickets: Tickets,
    /// Slots of the clients whose search for retained messages continues in the next turn.
    pub(crate) searching: Vec<u32>,
    pub(crate) session_log: SessionLog,
    pub(crate) outbox: RaftOutbox,
    pub(crate) stats: Stats,
    pub(crate) drops: Drops,
    pub(crate) window_stalls: u64,
    pub(crate) buffers: Buffers,
    pub(crate) source: events::PublishSource,
    pub(crate) recording: crate::replica::records::RecordingOutcome,
}

/// Buffers that are reused, so that a message costs no allocation.
#[derive(Default)]
pub(crate) struct Buffers {
    pub(crate) frame: Vec<u8>,
    pub(crate) topic: String,
    pub(crate) encode_cache: Option<Box<EncodeCache>>,
    /// Targets that get the messages of a burst one by one.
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
            permissions: Permissions::new(access, settings.acl_cache),
            clients: Directory::new(rng.next()),
            subscriptions: Subscriptions::new(destination, node_key, rng.next(), seed, (&settings).into()),
            targets: ShardTargetCache::new(),
            group_backlog: GroupBacklog::default(),
            unreported_bytes: BTreeMap::new(),
            is_stopping: false,
            spared: BTreeMap::new(),
            features: BTreeMap::new(),
            acting_ids: BTreeSet::new(),
            gateway_publishers: VecDeque::new(),
            registry: ClaimRegistry::new(rng.next()),
            publications: PublicationMarks::new(rng.next()),
            dedup: MigrationDedup::default(),
            pushes: SessionPush::default(),
            held_wills: HeldWills::default(),
            owner_checks: Default::default(),
            eviction_order: Vec::new(),
            pending: PendingAnswers::new(),
            tickets: Tickets::default(),
            searching: Vec::new(),
            session_log: SessionLog::default(),
            outbox: RaftOutbox::default(),
            stats: Stats::default(),
            drops: Drops::default(),
            window_stalls: 0,
            buffers: Buffers::default(),
            source: events::PublishSource::default(),
            recording: Default::default(),
            settings,
            rng,
        }
    }

    /// Frees the memory that lists and tables have kept from a peak. The indexes of filters and client ids shrink by
    /// themselves.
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

    /// Takes a packet of a connection that [`Shard::connect`] has accepted. Not to be called between [`crate::ConnectionEffects::pause`] and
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
        if self.wants_event(EventKind::Acknowledged) {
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
                    // The session drops a QoS 2 message whose PUBREL does not come. Only the first such message needs a
                    // timer, as it is due first.
                    let is_first = published.qos == QoS::ExactlyOnce && session.awaiting_rel_count() == 1;
                    if client.is_stored && published.qos == QoS::ExactlyOnce {
                        self.clients.mark_stored_session_changed(slot, true);
                    }
                    (self.source.is_dup, self.source.qos) = (published.dup, publish.qos);
                    used = self.publish_from_client(slot, conn, &published, input, now, fx);
                    if is_first {
                        self.clients.arm_timer(slot);
                    }
                } else {
                    self.record_rejected_publish(slot, conn, publish, fx);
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
                        client.info.counts.count_pubrel_or_pubcomp();
                    }
                    acked += u64::from(matches!(request, Some(Request::Acked)));
                    // A client that gets many messages at once also acknowledges them at once.
                    let next = Ack::decode_plain(&rest[used..]).filter(|next| next.kind == ack.kind);
                    let Some(next) = next.filter(|_| out.close_cause().is_none()) else { break };
                    ack = next;
                    used += Ack::PLAIN_BYTES;
                    self.stats.packets_received += 1;
                    client.info.counts.packets_in += 1;
                }
                if out.close_cause().is_some() {
                    count_unexpected_ack(&mut self.stats, ack.kind);
                }
                self.stats.messages_acked += acked;
                let has_waiting = acked > 0 && !client.mailbox.is_unused();
                if client.is_stored {
                    // PUBREC and PUBREL must reach the disk first: a received QoS 2 message must not be resent, nor a new
                    // one be taken for a duplicate.
                    self.clients
                        .mark_stored_session_changed(slot, matches!(ack.kind, AckKind::Pubrec | AckKind::Pubrel));
                }
                if has_waiting {
                    self.send_queued(slot, fx);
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
                        self.handle_subscribe(slot, conn, &subscribe, now, fx);
                    }
                    Some(Request::Unsubscribe(packet)) => self.handle_unsubscribe(slot, conn, &packet, now, fx),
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
    pub(crate) fn end_if_closing(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut impl Effects) {
        // An immediate answer may have ended the connection, and its session too.
        if self.clients.slot_of_conn(conn) != Some(slot) {
            return;
        }
        if let Some(close) = fx.out(conn).close_cause() {
            let cause = match close {
                CloseCause::ByClient => ConnectionEndCause::Normal,
                CloseCause::ByServer(reason) => ConnectionEndCause::Refused(reason),
            };
            self.end_connection(slot, cause, now, fx);
        }
    }

    /// Ends a connection that has sent a malformed packet.
    pub fn close_malformed(&mut self, conn: ConnId, reason: Reason, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.slot_of_conn(conn) else { return };
        if let State::Connected { session, .. } = &mut self.clients[slot].state {
            session.close(reason, fx.out(conn));
        }
        self.record_drops(Some(slot), (reason == Reason::PacketTooLarge).into(), DropReason::PacketTooLarge, fx);
        self.end_connection(slot, ConnectionEndCause::Refused(reason), now, fx);
    }

    /// Restarts the keep-alive timer when part of a packet has arrived, so that a slow client does not time out.
    pub fn on_partial_packet(&mut self, conn: ConnId, now: Now) {
        if let Some(slot) = self.clients.slot_of_conn(conn)
            && let State::Connected { session, .. } = &mut self.clients[slot].state
        {
            session.restart_keep_alive(now);
        }
    }

    /// Sends queued messages when the output buffer of a connection has capacity again.
    pub fn on_writable(&mut self, conn: ConnId, fx: &mut impl Effects) {
        if let Some(slot) = self.clients.slot_of_conn(conn) {
            self.send_queued(slot, fx);
        }
    }

    /// The stream of a connection has ended.
    pub fn on_connection_closed(&mut self, conn: ConnId, now: Now, fx: &mut impl Effects) {
        match self.clients.slot_of_conn(conn) {
            Some(slot) => self.lose_connection(slot, conn, now, fx),
            None => self.owner_checks.remove_conn(conn),
        }
    }

    /// Continues the action that has waited for [`crate::PeerEffects::await_route_sync`] with this ticket.
    pub fn on_routes_synced(&mut self, ticket: Ticket, now: Now, fx: &mut impl Effects) {
        match self.pending.take(ticket) {
            Some(PendingAction::Subscribe { slot, serial, packet_id, codes }) => {
                self.pending.remove_suback(serial);
                if let Some(conn) = self.clients.conn_with_serial(slot, serial) {
                    self.resume_reading(slot, conn, fx);
                    self.answer_subscribe(slot, conn, packet_id, &codes, fx);
                    self.end_if_closing(slot, conn, now, fx);
                }
            }
            Some(PendingAction::Settle { slot, request }) => self.settle_when_stored(slot, request, fx),
            Some(PendingAction::SettleStored { slot, request }) => self.announce_settled(slot, request, fx),
            Some(PendingAction::Decline { client, request }) => request.refuse(&client, fx),
            Some(PendingAction::Adopt { slot, serial }) => self.on_adoption_routes_synced(slot, serial, now),
            Some(PendingAction::LiveCopies) => self.live_copies_arrived(now),
            Some(PendingAction::Release(switched)) => self.release_switched_sessions(switched),
            Some(PendingAction::Exclusive(_) | PendingAction::KeepExclusive { .. }) | None => {}
        }
    }

    /// Reads from a client again unless more answers are outstanding.
    pub(crate) fn resume_reading(&mut self, slot: u32, conn: ConnId, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Connected { session, .. } = &client.state
            && !session.has_pending_acks()
            && !self.pending.has_suback(client.serial)
        {
            fx.resume(conn);
        }
    }

    /// Runs all timers and periodic work that are due.
    pub fn expire(&mut self, now: Now, fx: &mut impl Effects) {
        self.dedup.expire(now);
        self.expire_waits(now, fx);
        self.advance_switch_back(now, fx);
        self.expire_owner_checks(now, fx);
        self.publish_held_wills(now, now, fx);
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
            self.expire_client(slot, now, fx);
            self.clients.arm_timer(slot);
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

    /// The counters of this shard.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The number of times that a client freed space in its inflight window, but not enough for all queued messages.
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

    /// Runs the action `pending` once the destinations in `extent` know all routes of this shard.
    pub(crate) fn after_routes_synced(
        &mut self,
        extent: RouteSyncScope,
        pending: PendingAction,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if matches!(pending, PendingAction::Subscribe { .. }) {
            self.subscriptions.has_unawaited_routes = false;
        }
        let ticket = self.pending.next_ticket();
        self.pending.insert(ticket, pending);
        if fx.await_route_sync(extent, ticket) == Completion::Over {
            self.on_routes_synced(ticket, now, fx);
        }
    }

    /// Claims a client id for this node; `None` releases it.
    pub(crate) fn claim(&self, client: &Arc<str>, stamp: Option<Stamp>, fx: &mut impl Effects) {
        if self.settings.registry {
            fx.claim(client, stamp);
        }
    }

    /// Counts an AUTH packet from a client, and the AUTH packet that has answered it.
    pub fn count_auth(&mut self) {
        let stats = &mut self.stats;
        stats.packets_received += 1;
        stats.packets_auth_received += 1;
        stats.packets_sent += 1;
        stats.packets_auth_sent += 1;
    }

    /// Counts a packet that is neither a message nor an acknowledgement.
    pub(crate) fn count_received(&mut self, slot: u32, packet: &Packet<'_>) {
        let stats = &mut self.stats;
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
}

/// Counts an acknowledgement, and the packet with which the session has answered it. Returns true if there was such an
/// answer. `is_missed` means that no message was waiting for the acknowledgement.
pub(crate) fn count_ack(stats: &mut Stats, kind: AckKind, reason: Reason, is_missed: bool) -> bool {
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
            // A PUBREC with an error code ends the exchange, so no PUBREL follows.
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

/// Counts an acknowledgement whose kind does not fit the state of its message.
#[cold]
pub(crate) fn count_unexpected_ack(stats: &mut Stats, kind: AckKind) {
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
