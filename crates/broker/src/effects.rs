//! The interface between a shard and its driver. The driver implements the five parts of [`Effects`]. A shard calls
//! the driver once for each effect, in the order in which the effects have to happen.

use std::sync::Arc;

use cluster::Stamp;
use config::Zone;
use model::access::{Operation, WillDropCause, WillQuery};
use model::retained::RetainedSearch;
use model::routing::routes::{GroupCount, Interest};
use model::{ConnId, ConnectionEndCause, Destination, DropReason, LoginCondition, SessionChange};
use mqtt::packet::SubscriptionOptions;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef, Now};

use crate::sessions::handoff::holders::HolderChange;
use crate::{ClientNames, Event, PostponedMessage, Profile, Rewritable, Rewritten};

/// Identifies an asynchronous operation that a shard waits for: a request to its driver, or a delayed acknowledgement in
/// [`crate::Tickets`]. The driver passes the ticket back with the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The level of memory pressure. Each level includes the measures of the levels before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// There is enough memory.
    #[default]
    None,
    /// The driver accepts no more clients.
    Admission,
    /// QoS 0 messages are dropped on arrival.
    Shed,
    /// Messages of QoS 1 and 2 and new subscriptions are refused.
    Refuse,
    /// The driver disconnects the clients for which the most bytes are buffered.
    Evict,
}

/// Says whether the driver has completed a request at once, or will answer later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion {
    /// The request is already complete.
    Over,
    /// The driver will call back with the ticket.
    Later,
}

/// The event for which the acknowledgement of a retained message waits (decisions/sessions.md#receipts-for-retained-messages-and-access-changes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetainedWait {
    /// The write, after which the message survives the end of the process.
    Write,
    /// The sync of this node's disk.
    Sync,
    /// That sync, and the receipt of a second node. The value is `session_quorum_wait`.
    Receipt(Option<std::time::Duration>),
}

/// The shards and nodes that must have learned this shard's routes before a wait for route synchronization ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteSyncScope {
    /// The other shards of this node: their `Interest` includes all changes made so far.
    Node,
    /// Also the shards of all peers that can be reached. The driver limits the wait.
    Cluster,
    /// Like `Cluster`, but also waits until all messages that the peers' shards had sent by then have arrived.
    Delivered,
    /// Like `Delivered`, but the wait for a running peer has no limit.
    Handoff,
}

/// A change of this shard's subscriptions, for the `Interest` of all other destinations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterestChange<'a> {
    /// Sessions of this shard want all messages of the filter. Follows `AddQos0` when the first such session subscribes.
    Add(&'a Arc<str>),
    /// Like `Add`, but the sessions get QoS 1 and 2 messages from the Raft log. May also follow `Add`.
    AddQos0(&'a Arc<str>),
    /// The last session of this shard has unsubscribed from the filter.
    Remove(&'a Arc<str>),
    /// The shared filter `$share/<group>/<filter>` or `$queue/<filter>` has this many members here; 0: none.
    Members(&'a str, GroupCount),
    /// Says whether persistent sessions subscribe to this filter, plain or shared, with QoS 1 or 2. If so, peers buffer QoS
    /// 1 and 2 messages while this node is unreachable. For a plain filter, this change precedes [`InterestChange::Add`].
    Persistent(&'a str, bool),
}

/// The kinds of packets that are still read from a client while the answer to an earlier packet is outstanding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedPackets {
    /// SUBSCRIBE.
    Subscriptions,
    /// PUBLISH, and acknowledgements of the broker's messages.
    Messages,
}

/// The driver of a shard. No method that decides access or a limit has a default body, so each driver states what it leaves out.
pub trait Effects: NodeEffects + ConnectionEffects + PeerEffects + StorageEffects + ObserverEffects {}

impl<T: NodeEffects + ConnectionEffects + PeerEffects + StorageEffects + ObserverEffects> Effects for T {}

/// The clocks of the node, and its capacity for more work.
pub trait NodeEffects {
    /// Returns the wall clock time, for times that outlive the process. The clock is read once per event loop iteration.
    fn epoch(&self) -> Epoch;

    /// The wall-clock time without its jumps since the start of the process.
    fn steady_epoch(&self) -> Epoch {
        self.epoch()
    }

    /// Returns a new hybrid logical timestamp, which is later than all earlier ones.
    fn next_stamp(&mut self) -> Stamp;

    /// The node's current level of memory pressure.
    fn pressure(&self) -> Pressure;

    /// The level for one connection. It is higher if its tenant has to stop storing more (decisions/tenants.md#a-shortage-falls-on-one-tenant).
    fn pressure_for(&self, _conn: ConnId) -> Pressure {
        self.pressure()
    }

    /// Whether messages of clients are accepted: no sibling shard is too far behind.
    fn accepts_client_messages(&self) -> bool;

    /// True if this node accepts an offline session or a will of this size that another node wants to hand over.
    fn accepts_offer(&self, bytes: u64) -> bool;

    /// False while the node starts or joins a cluster, and so may lack ACL rules.
    fn has_complete_acl(&self) -> bool;

    /// True if a name or the address of a client is banned.
    fn is_banned(&self, client: Profile<'_>) -> bool;

    /// True if the client id of a message's publisher is banned.
    fn is_publisher_banned(&self, message: &MessageRef<'_>) -> bool;

    /// True if the tenant of a client has been deleted after that time, in milliseconds since 1970.
    fn is_tenant_deleted_since(&self, client: &str, time: u64) -> bool;

    /// Asks the ACL sources about a will. The driver always answers, later, with [`crate::Shard::on_will_answered`]. Only a driver
    /// whose rules have back ends gets this call.
    fn ask_about_will(&mut self, query: WillQuery, client: Profile<'_>, wanted: Vec<(Operation, String)>);

    /// The condition that the limits of its tenant set for the login of a connection.
    fn login_condition(&self, conn: ConnId) -> LoginCondition;

    /// Reports that a connection has a persistent or another session now, which is resumed or new.
    fn count_login(&mut self, conn: ConnId, expiry_secs: u32, change: SessionChange);

    /// Returns the zone of an absent client, with the queue limits of its tenant.
    fn limited_zone(&mut self, client: &str, zone: Arc<Zone>) -> Arc<Zone>;

    /// Counts a subscription of a tenant's client. False if it is new, and exceeds a limit of the tenant.
    fn admit_subscription(&mut self, client: &str, is_new: impl FnOnce() -> bool) -> bool;

    /// Tells the operator what a resume has done to a session, or to its subscription with this filter.
    fn log_resume(&mut self, client: &str, filter: Option<&str>, outcome: &'static str);

    /// Tells the operator why a subscription gets nothing from the stream or queue that it seems to mean.
    fn log_idle_subscription(&mut self, client: &str, filter: &str, cause: &str);

    /// Tells the operator that a client has lost its connection by a denial, which it will meet again when it reconnects.
    fn report_cut_off(&mut self, client: &str, operation: model::access::Operation, topic: &str);

    /// Tells the operator that a will is not published.
    fn log_dropped_will(&mut self, will: &MessageRef<'_>, cause: WillDropCause);
}

/// The sockets of the clients.
pub trait ConnectionEffects {
    /// The output of a connection, which is sent at the end of the turn. It exists from [`crate::Shard::handle_connect`] until the
    /// shard or the driver closes the connection.
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer;

    /// Closes a connection, which may be paused, once its output is sent. The shard has forgotten the connection and takes
    /// no more input from it.
    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause);

    /// Stops reading from a connection until [`ConnectionEffects::resume`].
    fn pause(&mut self, conn: ConnId);

    /// Holds back all incoming packets of a connection, except one kind, until [`ConnectionEffects::resume`]. An answer is
    /// outstanding, and answers to later packets must not overtake it.
    fn hold_back_input(&mut self, conn: ConnId, but: AllowedPackets);

    /// Keeps the output of a connection back until all destinations know the routes of this shard.
    fn hold_until_routed(&mut self, conn: ConnId);

    /// Reads from a connection again.
    fn resume(&mut self, conn: ConnId);

    /// Takes one message from the quota of a connection; false if the quota is used up. Called where [`crate::Zone::quota`]
    /// is set.
    fn try_consume_quota(&mut self, conn: ConnId) -> bool;

    /// True if the driver reads from the connection. If it does not, the client's silence is no keep-alive timeout.
    fn is_being_read(&self, conn: ConnId, now: Now) -> bool;
}

/// Sibling shards and other nodes: frames, routes, claims and handoffs.
pub trait PeerEffects {
    /// Returns the routing table of the other shards and nodes. The table does not change during an event loop iteration.
    fn interest(&self) -> &Interest;

    /// Sends a frame to another destination, in order with all other frames from this shard to that destination. The frame
    /// is given in two pieces, so that the payload need not be copied.
    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]);

    /// Like `forward`, for a frame of `head` and a large message. The driver may keep a reference to the message instead of
    /// a copy.
    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message);

    /// Reports messages that waited for a peer and are dropped.
    fn report_dropped_for_peer(&mut self, peer: Destination, reason: DropReason, count: u64);

    /// Passes a change to this node's table of persistent subscribers ([`crate::sessions::handoff::holders::Holders`]), in order with
    /// [`PeerEffects::interest_changed`].
    fn holders_changed(&mut self, change: HolderChange);

    /// Passes a change of this shard's subscriptions to the other destinations.
    fn interest_changed(&mut self, change: InterestChange<'_>);

    /// Asks whether the destinations in `extent` know all route changes made so far. If they do not yet,
    /// [`crate::Shard::on_routes_synced`] is called later with the ticket.
    fn await_route_sync(&mut self, extent: RouteSyncScope, ticket: Ticket) -> Completion;

    /// Sets the entry of a claimed client id in the node's [`crate::sessions::handoff::owners::OwnerTable`].
    fn announce_owner(&mut self, client: &Arc<str>, owner: &[u8]);

    /// Claims a client id for this node in the registries of the peers; `None` releases it.
    fn claim_client_id(&mut self, client: &Arc<str>, stamp: Option<Stamp>);

    /// Asks for exclusive subscriptions of a client, see [`crate::routing::exclusive`]. [`crate::Shard::on_exclusive_answered`] is called
    /// with the ticket.
    fn request_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket);

    /// Releases an exclusive subscription that was granted to the request with that ticket.
    fn release_exclusive(&mut self, filter: &str, ticket: Ticket);

    /// Sends bytes to the home shard of a client id on a peer, for [`crate::Shard::handle_handoff`]. They arrive reliably and in
    /// order as long as the peer is up.
    fn send_handoff(&mut self, peer: Destination, client: &str, bytes: &[u8]);

    /// Like `send_handoff`, for the bytes of a whole session. The driver may copy them piece by piece.
    fn send_session(&mut self, peer: Destination, client: &str, session: crate::ByteChain);
}

/// The stores of the node: retained and delayed messages.
pub trait StorageEffects {
    /// Retains a message, or deletes the retained message of its topic if the payload is empty. If the write has to reach
    /// the disk first, [`crate::Shard::on_hold_released`] is called with the ticket. For a will, `at` is its timestamp. Returns
    /// the timestamp of the write, or `None` if the message is refused or a later one is already retained.
    fn retain(
        &mut self,
        message: &Message,
        at: Option<Stamp>,
        ticket: Ticket,
        wait: RetainedWait,
    ) -> (Completion, Option<Stamp>);

    /// True if the cluster has other nodes, all of which give receipts. Only then is there a [`RetainedWait::Receipt`].
    fn needs_receipts(&self) -> bool {
        false
    }

    /// The stamp of the last write or deletion of a retained topic.
    fn retained_stamp(&self, topic: &str) -> Option<Stamp>;

    /// Reports that local subscribers now get a message that a peer has retained with this timestamp. The peer's replicated
    /// write may arrive later. Until then, new subscriptions must not get an older retained message.
    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp);

    /// Searches retained messages, as [`model::retained::Retained::matches`] does.
    fn search_retained(&mut self, search: &mut RetainedSearch<'_>, into: &mut Vec<Message>) -> bool;

    /// Passes a demand to [`streams::readers::serve`], which answers a read with [`crate::Shard::on_stream_read`]. Only a shard
    /// whose catalog has had a stream, or whose sessions have a reader, calls it.
    fn read_stream(&mut self, _demand: streams::readers::Demand) {}

    /// Keeps a message and gives it to [`crate::Shard::publish_local`] at `due`, also after a restart of the node. When it is on
    /// disk, [`crate::Shard::on_hold_released`] is called with the ticket. Returns false if there is no capacity for it. Called where
    /// [`crate::Settings::delayed`] is set.
    fn store_delayed(&mut self, message: &MessageRef<'_>, due: Epoch, stamp: Stamp, ticket: Ticket) -> bool;
}

/// A function that returns the reason why a sink buffer currently accepts no records (back-pressure), if any.
pub type BackpressureLookup<'a> = &'a dyn Fn(&replica::Buffer, Option<u64>) -> Option<DropReason>;

/// The features that observe the shard, see [`Event`].
pub trait ObserverEffects {
    /// Reports an event. The shard may omit the events that [`crate::Shard::select_events`] has not asked for, except refusals,
    /// `Connected`, `Disconnected`, `Denied` and `ExclusiveLost`.
    fn report_event(&mut self, event: Event<'_>);

    /// Asks the observers for the replacement of a topic or filter. The call has no side effect, and may be repeated.
    fn rewrite(&self, original: Rewritable<'_>, by: ClientNames<'_>) -> Rewritten;

    /// The subscriptions that observers make for a client that has connected.
    fn auto_subscriptions(&self, client: Profile<'_>) -> Vec<(String, SubscriptionOptions)>;

    /// True if the filter may come from a topic rewrite or a server-side subscription, so that the ACL cannot judge it.
    fn is_server_made_filter(&self, filter: &str, to: ClientNames<'_>) -> bool;

    /// Delivers a message to a feature that has subscribed with [`crate::Shard::subscribe_feature`].
    fn feature_message(&mut self, id: u64, message: &mqtt::MessageRef<'_>);

    /// Takes the next *follow-up*: a message that an observer publishes because of an event. `cause` is the connection whose PUBLISH
    /// is being handled.
    fn next_follow_up(&mut self, cause: Option<ConnId>) -> Option<Message>;

    /// Runs the observers of an [`Event::Published`] without effect. Returns its follow-ups, or why a buffer would refuse a record.
    fn preview_follow_ups(&self, _: &Event<'_>, _: BackpressureLookup<'_>) -> Result<Vec<Message>, DropReason> {
        Ok(Vec::new())
    }

    /// Calls `take` with the records for sinks that observers have made since the last call.
    fn drain_records(&mut self, take: impl FnMut(&mut replica::Records));

    /// Passes an acknowledgement ticket to the observers that delay the PUBACK until their sink records are delivered.
    /// [`crate::Shard::on_hold_released`] ends the delay.
    fn pass_ticket_to_observers(&mut self, ticket: Ticket);

    /// Returns true if an observer checks the message asynchronously. [`crate::Shard::on_review_done`] is
    /// then called with the result of `postpone`. Until then the connection passes only PINGREQ, even after
    /// [`ConnectionEffects::resume`].
    fn review(
        &mut self,
        client: Profile<'_>,
        message: &MessageRef<'_>,
        postpone: impl FnOnce() -> PostponedMessage,
    ) -> bool;

    /// Reports a message that is published without [`ObserverEffects::review`].
    fn review_skipped(&mut self, client: Option<Profile<'_>>, message: &MessageRef<'_>);
}
