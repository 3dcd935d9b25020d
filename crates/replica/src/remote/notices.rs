//! The notices that an upstream sends to a guest, in their form on the wire. The guest makes all other notices itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::NodeKey;
use model::will_time::ConnectionEnd;
use model::{ConnectionEndCause, SessionChange};
use mqtt::Epoch;
use serde::{Deserialize, Serialize};

use crate::notice::{
    AttachAnswer, AttachedSession, BacklogSummary, CountedSessionEvent, LoggedWill, Notice, SessionEvent, StoredProfile,
};
use crate::queues::item::QueueItem;
use crate::request::{CheckedMessage, ConnAddress, Subscription};
use crate::shortage::admission::{FilterSums, ShortageRefusal, StalledBacklogs, WeightLimits};

/// A notice for one shard.
#[derive(Serialize, Deserialize)]
pub(super) enum ShardNotice {
    /// A delivery without the bytes of its message.
    Deliver(ConnAddress, QueueItem),
    Backlog(ConnAddress, BacklogSummary),
    Moved(ConnAddress, u64),
    QueuedWill(ConnAddress, u64, u64),
    Inherits(ConnAddress),
    Displaced(ConnAddress, Displacement),
    Attached(ConnAddress, Box<AttachedSession>),
    NoSession(ConnAddress),
    AskAgain(ConnAddress, Option<u64>),
    Foreign(ConnAddress),
    Count(CountedSessionEvent),
    Event(Box<StoredProfile>, WireEvent),
    WillPublished(String, u64),
    Flushed(u64, Vec<String>),
    RelaysDrained(u64),
    DirectQos0(ConnAddress, u64),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Displacement {
    TakenOver,
    Discarded,
    NoQuorum,
    AckTimeout,
}

/// The events that a connection or an operator causes. The leader reports all others.
#[derive(Serialize, Deserialize)]
pub(super) enum WireEvent {
    TakenOver,
    Discarded,
    Kicked,
    Subscribed(Subscription, bool),
    Unsubscribed(Subscription),
}

impl ShardNotice {
    /// Returns `None` for a notice that never leaves its node.
    pub fn from_notice(notice: Notice) -> Option<ShardNotice> {
        Some(match notice {
            Notice::Deliver(to, delivery) => ShardNotice::Deliver(to, delivery.item),
            Notice::Backlog(to, backlog) => ShardNotice::Backlog(to, backlog),
            Notice::Moved(to, end) => ShardNotice::Moved(to, end),
            Notice::DirectQos0(to, end) => ShardNotice::DirectQos0(to, end),
            Notice::QueuedWill(to, client, end) => ShardNotice::QueuedWill(to, client, end),
            Notice::Inherits(to) => ShardNotice::Inherits(to),
            Notice::Displaced(to, ConnectionEndCause::TakenOver) => ShardNotice::Displaced(to, Displacement::TakenOver),
            Notice::Displaced(to, ConnectionEndCause::Discarded) => ShardNotice::Displaced(to, Displacement::Discarded),
            Notice::Displaced(to, ConnectionEndCause::AckTimeout) => {
                ShardNotice::Displaced(to, Displacement::AckTimeout)
            }
            Notice::Displaced(to, _) => ShardNotice::Displaced(to, Displacement::NoQuorum),
            Notice::Answer(to, AttachAnswer::Attached(session)) => ShardNotice::Attached(to, session),
            Notice::Answer(to, AttachAnswer::NoSession) => ShardNotice::NoSession(to),
            Notice::Answer(to, AttachAnswer::AskAgain { rival_at }) => {
                ShardNotice::AskAgain(to, rival_at.map(|at| at.0))
            }
            Notice::Answer(to, AttachAnswer::Foreign) => ShardNotice::Foreign(to),
            Notice::Count(event) => ShardNotice::Count(event),
            Notice::Event(client, event) => ShardNotice::Event(client, (*event).into()),
            Notice::WillPublished(id, stamp) => ShardNotice::WillPublished(id.to_string(), stamp),
            Notice::Flushed(round, keys) => ShardNotice::Flushed(round, to_strings(&keys)),
            Notice::RelaysDrained(number) => ShardNotice::RelaysDrained(number),
            _ => return None,
        })
    }

    pub fn into_notice(self) -> Notice {
        match self {
            ShardNotice::Deliver(to, item) => Notice::Deliver(to, item.into()),
            ShardNotice::Backlog(to, backlog) => Notice::Backlog(to, backlog),
            ShardNotice::Moved(to, end) => Notice::Moved(to, end),
            ShardNotice::DirectQos0(to, end) => Notice::DirectQos0(to, end),
            ShardNotice::QueuedWill(to, client, end) => Notice::QueuedWill(to, client, end),
            ShardNotice::Inherits(to) => Notice::Inherits(to),
            ShardNotice::Displaced(to, Displacement::TakenOver) => Notice::Displaced(to, ConnectionEndCause::TakenOver),
            ShardNotice::Displaced(to, Displacement::Discarded) => Notice::Displaced(to, ConnectionEndCause::Discarded),
            ShardNotice::Displaced(to, Displacement::NoQuorum) => Notice::Displaced(to, ConnectionEndCause::NoQuorum),
            ShardNotice::Displaced(to, Displacement::AckTimeout) => {
                Notice::Displaced(to, ConnectionEndCause::AckTimeout)
            }
            ShardNotice::Attached(to, session) => Notice::Answer(to, AttachAnswer::Attached(session)),
            ShardNotice::NoSession(to) => Notice::Answer(to, AttachAnswer::NoSession),
            ShardNotice::AskAgain(to, at) => Notice::Answer(to, AttachAnswer::AskAgain { rival_at: at.map(Epoch) }),
            ShardNotice::Foreign(to) => Notice::Answer(to, AttachAnswer::Foreign),
            ShardNotice::Count(event) => Notice::Count(event),
            ShardNotice::Event(client, event) => Notice::Event(client, Box::new(event.into())),
            ShardNotice::WillPublished(id, stamp) => Notice::WillPublished(id.into(), stamp),
            ShardNotice::Flushed(round, keys) => Notice::Flushed(round, keys.into_iter().map(Arc::from).collect()),
            ShardNotice::RelaysDrained(number) => Notice::RelaysDrained(number),
        }
    }
}

fn to_strings(all: &BTreeSet<Arc<str>>) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

impl From<SessionEvent> for WireEvent {
    fn from(event: SessionEvent) -> WireEvent {
        match event {
            SessionEvent::Changed(SessionChange::TakenOver) => WireEvent::TakenOver,
            SessionEvent::Changed(SessionChange::Discarded) => WireEvent::Discarded,
            SessionEvent::Changed(_) => WireEvent::Kicked,
            SessionEvent::Subscribed { subscription, is_new } => WireEvent::Subscribed(subscription, is_new),
            SessionEvent::Unsubscribed(subscription) => WireEvent::Unsubscribed(subscription),
        }
    }
}

impl From<WireEvent> for SessionEvent {
    fn from(event: WireEvent) -> SessionEvent {
        match event {
            WireEvent::TakenOver => SessionEvent::Changed(SessionChange::TakenOver),
            WireEvent::Discarded => SessionEvent::Changed(SessionChange::Discarded),
            WireEvent::Kicked => SessionEvent::Changed(SessionChange::Terminated(ConnectionEndCause::Kicked.name())),
            WireEvent::Subscribed(subscription, is_new) => SessionEvent::Subscribed { subscription, is_new },
            WireEvent::Unsubscribed(subscription) => SessionEvent::Unsubscribed(subscription),
        }
    }
}

/// A notice for all shards.
#[derive(Serialize, Deserialize)]
pub(super) enum CommonNotice {
    Refusing(String, bool),
    Offer(String),
    Flush(u64),
    RenewWills,
    Scarcity(WireScarcity),
    Weights(Option<WireSums>),
    Allowance(WeightLimits),
}

impl CommonNotice {
    /// Returns `None` for a notice that never leaves its node.
    pub fn from_notice(notice: &Notice) -> Option<CommonNotice> {
        Some(match notice {
            Notice::Refusing(filter, refuses) => CommonNotice::Refusing(filter.to_string(), *refuses),
            Notice::Offer { key, .. } => CommonNotice::Offer(key.to_string()),
            Notice::Flush { index, .. } => CommonNotice::Flush(*index),
            Notice::RenewWills => CommonNotice::RenewWills,
            Notice::Scarcity(scarcity) => CommonNotice::Scarcity(scarcity.into()),
            Notice::Weights(weights) => CommonNotice::Weights(weights.as_deref().map(Into::into)),
            Notice::Allowance(allowance) => CommonNotice::Allowance(*allowance),
            _ => return None,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireSums(Vec<(String, u32)>);

impl From<&FilterSums> for WireSums {
    fn from(sums: &FilterSums) -> WireSums {
        WireSums(sums.iter().map(|(filter, number)| (filter.into(), number)).collect())
    }
}

impl WireSums {
    pub fn into_sums(self, seed: u64) -> FilterSums {
        let filters: BTreeMap<Arc<str>, u32> = self.0.into_iter().map(|(filter, n)| (filter.into(), n)).collect();
        FilterSums::new(&filters, seed)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum WireScarcity {
    None,
    Backlogs { filters: WireSums, buffers: Vec<String>, has_delayed: bool },
    All,
    AllNew,
}

impl From<&ShortageRefusal> for WireScarcity {
    fn from(scarcity: &ShortageRefusal) -> WireScarcity {
        match scarcity {
            ShortageRefusal::None => WireScarcity::None,
            ShortageRefusal::Backlogs(backlogs) => WireScarcity::Backlogs {
                filters: (&backlogs.filters).into(),
                buffers: to_strings(&backlogs.buffers),
                has_delayed: backlogs.has_delayed,
            },
            ShortageRefusal::AllNew => WireScarcity::AllNew,
            ShortageRefusal::All => WireScarcity::All,
        }
    }
}

impl WireScarcity {
    pub fn into_refusal(self, seed: u64) -> ShortageRefusal {
        match self {
            WireScarcity::None => ShortageRefusal::None,
            WireScarcity::Backlogs { filters, buffers, has_delayed } => {
                let (filters, buffers) = (filters.into_sums(seed), buffers.into_iter().map(Arc::from).collect());
                ShortageRefusal::Backlogs(Arc::new(StalledBacklogs { filters, buffers, has_delayed }))
            }
            WireScarcity::AllNew => ShortageRefusal::AllNew,
            WireScarcity::All => ShortageRefusal::All,
        }
    }
}

/// A will that the Raft log has published, without the fields that only the leader needs.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct WireWill {
    pub message: CheckedMessage,
    end: WireEnd,
    node: NodeKey,
    is_presumed: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum WireEnd {
    Seen(u64),
    Silent(u64),
    Open(u64),
}

impl From<&LoggedWill> for WireWill {
    fn from(will: &LoggedWill) -> WireWill {
        let end = match will.end {
            ConnectionEnd::Seen(time) => WireEnd::Seen(time),
            ConnectionEnd::Silent(heard) => WireEnd::Silent(heard.0),
            ConnectionEnd::Open(began) => WireEnd::Open(began.0),
        };
        WireWill { message: CheckedMessage(will.message.clone()), end, node: will.node, is_presumed: will.is_presumed }
    }
}

impl From<&WireWill> for LoggedWill {
    fn from(&WireWill { ref message, end, node, is_presumed }: &WireWill) -> LoggedWill {
        let end = match end {
            WireEnd::Seen(time) => ConnectionEnd::Seen(time),
            WireEnd::Silent(heard) => ConnectionEnd::Silent(Epoch(heard)),
            WireEnd::Open(began) => ConnectionEnd::Open(Epoch(began)),
        };
        LoggedWill {
            message: message.0.clone(),
            end,
            node,
            is_presumed,
            is_node_back: false,
            is_in_charge: false,
            owner: None,
        }
    }
}
