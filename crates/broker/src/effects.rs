//! The interface between a shard and its driver. The driver implements [`Effects`]. A shard calls it in the order in which
//! things have to happen, once for each.

use std::sync::Arc;

use cluster::Stamp;
use mqtt::packet::SubscriptionOptions;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef, Now};

use crate::client::ConnId;
use crate::drops::DropReason;
use crate::event::{Cause, Event, Interception, Profile};
use crate::holders::HolderChange;
use crate::retained::Search;
use crate::review::Postponed;
use crate::rewriting::{ClientNames, Rewritable, Rewritten};
use crate::routes::{Destination, GroupCount, Interest};

/// Identifies a wait of a shard: a request to its driver, or an entry of [`crate::Tickets`]. The driver returns it with the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The shortage of memory. Each level includes the measures of the levels before it.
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
    /// The driver ends the clients for which most bytes are kept.
    Evict,
}

/// The time of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Done already.
    Over,
    /// The driver will call back with the ticket.
    Later,
}

/// The destinations that have to know this shard's routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The other shards of this node: their `Interest` includes all changes made so far.
    Node,
    /// Also the shards of all peers that can be reached. The driver limits the wait.
    Cluster,
    /// In addition, all frames that any of them had sent by then have arrived.
    Delivered,
}

/// A change of this shard's subscriptions, for the `Interest` of all other destinations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterestChange<'a> {
    /// The first session of this shard has subscribed the filter.
    Add(&'a Arc<str>),
    /// The last session has unsubscribed it.
    Remove(&'a Arc<str>),
    /// The shared filter `$share/<group>/<filter>` or `$queue/<filter>` has this many members here; 0: none.
    Members(&'a str, GroupCount),
    /// Whether persistent sessions have subscribed this filter, plain or shared, with QoS 1 or 2: acknowledged messages wait for
    /// them while this node is out of reach. For a plain filter it comes before [`InterestChange::Add`].
    Persistent(&'a str, bool),
}

/// Packets that a client may send while an earlier answer is outstanding, as the shard keeps their answers in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passing {
    /// SUBSCRIBE.
    Subscriptions,
    /// PUBLISH, and acknowledgements of the broker's messages.
    Messages,
    /// The same and PINGREQ, whose answer then overtakes the others.
    MessagesAndPings,
}

/// The driver of a shard.
pub trait Effects {
    /// The wall clock, for times that outlive the process. It is read once a turn.
    fn epoch(&self) -> Epoch;

    /// The snapshot of the other destinations' interest. It does not change during a turn.
    fn interest(&self) -> &Interest;

    /// The output of a connection, which is sent at the end of the turn. It exists from [`crate::Shard::connect`] until the
    /// shard or the driver closes the connection.
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer;

    /// Ends a connection once its output is sent. The shard has forgotten the connection and takes no more input from it. It may
    /// be paused.
    fn close(&mut self, conn: ConnId, cause: Cause);

    /// Stops reading from a connection until [`Effects::resume`].
    fn pause(&mut self, conn: ConnId);

    /// Holds back all packets of a connection but those of one kind until [`Effects::resume`]: an answer is outstanding, and
    /// the answers to later packets must not overtake it. A driver that does not hold them back lets answers overtake.
    fn hold_back(&mut self, _conn: ConnId, _but: Passing) {}

    /// Turns a hold with [`Passing::Messages`] into one with [`Passing::MessagesAndPings`].
    fn let_pings_pass(&mut self, _conn: ConnId) {}

    /// Keeps the output of a connection back until all destinations know the routes of this shard.
    fn hold_until_routed(&mut self, _conn: ConnId) {}

    /// Keeps the output of a connection back until the next entry of [`crate::Shard::log_sessions`] is on disk.
    fn hold_until_stored(&mut self, _conn: ConnId) {}

    /// Reads from a connection again.
    fn resume(&mut self, conn: ConnId);

    /// Whether the quota of a connection allows one more message. Called where [`crate::Zone::quota`] is set.
    fn may_pass_on(&mut self, _conn: ConnId) -> bool {
        true
    }

    /// Whether the driver reads from the connection. If not, the silence of the client does not count.
    fn is_read(&self, _conn: ConnId, _now: Now) -> bool {
        true
    }

    /// The node's shortage of memory.
    fn pressure(&self) -> Pressure {
        Pressure::None
    }

    /// Whether messages of clients are accepted: no sibling shard is too far behind.
    fn may_read(&self) -> bool {
        true
    }

    /// Sends a frame to another destination, in order with all other frames of this shard to it. It comes in two pieces, so that the
    /// payload need not be copied.
    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]);

    /// The same for the frame that consists of `head` and a large message, which the driver may keep instead of a copy.
    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        self.forward(destination, [head, message.as_bytes()]);
    }

    /// Reports messages that waited for a peer and are dropped.
    fn dropped_for(&mut self, _peer: Destination, _reason: DropReason, _count: u64) {}

    /// Passes a change to the [`crate::holders::Holders`] of this node, in order with [`Effects::interest_changed`].
    fn holders_changed(&mut self, _change: HolderChange) {}

    /// Passes a change of this shard's subscriptions to the other destinations.
    fn interest_changed(&mut self, change: InterestChange<'_>);

    /// Asks whether the destinations in `extent` know all changes made so far. If not yet, [`crate::Shard::routes_in`] is called with
    /// the ticket.
    fn routes(&mut self, extent: Extent, ticket: Ticket) -> Wait;

    /// Asks whether the entries of [`crate::Shard::log_sessions`] so far are on disk. If not yet, [`crate::Shard::routes_in`] is called
    /// with the ticket.
    fn sessions_stored(&mut self, _ticket: Ticket) -> Wait {
        Wait::Over
    }

    /// Whether the node takes a session or a will of this size that a peer offers.
    fn takes_offer(&self, _bytes: u64) -> bool {
        true
    }

    /// Claims a client id for this node in the registries of the peers; `None` releases it.
    fn claim(&mut self, client: &Arc<str>, stamp: Option<Stamp>);

    /// Asks for exclusive subscriptions of a client, see [`crate::exclusive`]. [`crate::Shard::exclusive_answered`] is called
    /// with the ticket.
    fn ask_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket);

    /// Releases a filter that was granted to the request with that ticket.
    fn give_back(&mut self, filter: &str, ticket: Ticket);

    /// Returns a new stamp, later than all before.
    fn stamp(&mut self) -> Stamp;

    /// Sends bytes to the home shard of a client id on a peer, for [`crate::Shard::receive_handoff`]. They arrive reliably and in
    /// order as long as the peer is up.
    fn send_handoff(&mut self, peer: Destination, client: &str, bytes: &[u8]);

    /// The same for the bytes of a whole session, which the driver may copy piece by piece.
    fn send_session(&mut self, peer: Destination, client: &str, session: crate::Parcel) {
        self.send_handoff(peer, client, &session.to_vec());
    }

    /// Retains a message, or deletes the retained message of its topic if the payload is empty. If it has to reach the disk
    /// first, [`crate::Shard::release`] is called with the ticket. A will has its stamp in `at`. Returns the stamp of the write;
    /// `None`: the message is refused, or a later one is there.
    fn retain(&mut self, message: &Message, at: Option<Stamp>, ticket: Ticket) -> (Wait, Option<Stamp>);

    /// The stamp of the last write or deletion of a retained topic.
    fn retained_stamp(&self, topic: &str) -> Option<Stamp>;

    /// Subscribers here get a message now that a peer has retained with that stamp. The peer's write may come later. Until then
    /// new subscriptions must not get an older message.
    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp);

    /// Keeps a message and gives it to [`crate::Shard::publish_local`] at `due`, also after a restart of the node. When it is on
    /// disk, [`crate::Shard::release`] is called with the ticket. Returns false if there is no capacity for it. Called where
    /// [`crate::Settings::delayed`] is set.
    fn delay(&mut self, _message: &MessageRef<'_>, _due: Epoch, _stamp: Stamp, _ticket: Ticket) -> bool {
        false
    }

    /// Searches retained messages, as [`crate::retained::Retained::matches`] does.
    fn retained(&mut self, search: &mut Search<'_>, into: &mut Vec<Message>) -> bool;

    /// Asks the observers for the replacement of a topic or filter. The question has no effect, and may be repeated.
    fn rewrite(&self, _original: Rewritable<'_>, _by: ClientNames<'_>) -> Rewritten {
        Ok(None)
    }

    /// The subscriptions that observers make for a client that has connected.
    fn subscriptions(&self, _client: Profile<'_>) -> Vec<(String, SubscriptionOptions)> {
        Vec::new()
    }

    /// True if a filter may have come from one of the two above, so that the ACL cannot judge it.
    fn grants(&self, _filter: &str, _to: ClientNames<'_>) -> bool {
        false
    }

    /// Reports an event. The shard may leave out those that [`crate::Shard::select`] has not asked for, except
    /// refusals, `Connected`, `Disconnected`, `Denied` and `ExclusiveLost`.
    fn event(&mut self, event: Event<'_>);

    /// Takes a message for a subscription of [`crate::Shard::subscribe_feature`].
    fn feature_message(&mut self, _id: u64, _message: &mqtt::MessageRef<'_>) {}

    /// Takes the next *follow-up*: a message that an observer publishes because of an event. `cause` is the connection whose PUBLISH
    /// is being handled.
    fn follow_up(&mut self, _cause: Option<ConnId>) -> Option<Message> {
        None
    }

    /// Gives `take` the records that observers have made since the last call.
    fn records(&mut self, _take: impl FnMut(&mut crate::replicated::Records)) {}

    /// Gives a hold to the observers whose records have asked for one. It ends by [`crate::Shard::release`].
    fn hand_hold(&mut self, _ticket: Ticket) {}

    /// Returns true if an observer reviews a message after all interceptions. [`crate::Shard::reviewed`] is then called with the result
    /// of `postpone`. Until then its connection hands in no packet but PINGREQ, whatever [`Effects::resume`] says.
    fn review(
        &mut self,
        _client: Profile<'_>,
        _message: &MessageRef<'_>,
        _postpone: impl FnOnce() -> Postponed,
    ) -> bool {
        false
    }

    /// Reports a message that is published without [`Effects::review`].
    fn review_skipped(&mut self, _client: Option<Profile<'_>>, _message: &MessageRef<'_>) {}

    /// Reports [`Event::Publishing`], and returns the answer of the observers.
    fn intercept(&mut self, _client: Profile<'_>, _message: &MessageRef<'_>) -> Interception {
        Interception::Pass
    }
}
