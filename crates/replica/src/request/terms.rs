//! The terms of a session that each connection sets anew: its rules, and the facts about that connection.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use config::{OverflowPolicy, Zone};
use consensus::codec::{self, Raw};
use model::ownership::{LoginProof, OwnerIdentity, TakeoverRestriction};
use serde::{Deserialize, Serialize};

/// The part of a session that each connection sets anew.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SessionParameters<'a> {
    pub id: &'a str,
    pub rules: SessionRules,
    /// The encoded [`ConnectionFacts`].
    pub facts: Raw<'a>,
}

/// The settings that apply to a session. They are stored in the Raft log, as the configurations of nodes may differ.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SessionRules {
    /// The session expiry interval in seconds.
    pub expiry: u32,
    /// Maximum queue length, beyond which the oldest messages are dropped; 0 means no limit.
    pub queue_max: u32,
    pub keeps_qos0: bool,
    pub upgrades_qos: bool,
}

/// Details of a session's latest connection. Earlier releases store these bytes unchanged, and ignore the last fields.
#[derive(Debug, Serialize, Deserialize)]
pub struct ConnectionFacts<'a> {
    pub level: u8,
    pub is_bridge: bool,
    pub clean_start: bool,
    pub can_be_banned: bool,
    pub keepalive: u16,
    pub connected_at: u64,
    pub peer: SocketAddr,
    /// The id of the listener, and [`GRANTED_MOUNT_MARK`] if the mountpoint came from the login.
    pub listener: &'a str,
    pub zone: &'a str,
    pub username: Option<&'a str>,
    pub mount: &'a str,
    /// Maximum number of inflight messages of the connection; 0 if it is unknown, or if messages are not sent in queue
    /// order.
    #[serde(deserialize_with = "codec::or_default")]
    pub window: u16,
    /// The limit of the queue in bytes; 0 means no limit.
    #[serde(deserialize_with = "codec::or_default")]
    pub queue_bytes_max: u64,
    /// If set, a full queue refuses publishers, and this limit replaces [`SessionRules::queue_max`].
    #[serde(deserialize_with = "codec::or_default")]
    pub refuses_at: Option<u32>,
    /// Maximum number of QoS 0 messages in the backlog; 0 means no limit. Used from state machine version 3 on.
    #[serde(deserialize_with = "codec::or_default")]
    pub qos0_max: u32,
    /// Limits which sessions the connection may take over. Used from state machine version 3 on.
    #[serde(deserialize_with = "codec::or_default")]
    pub restriction: TakeoverRestriction,
    /// Set if the zone checks deliveries, and the ACL needs no more of the login than these facts. It has the common name of
    /// the client's certificate, or an empty text. It has no effect on the replicated state.
    #[serde(borrow, deserialize_with = "codec::or_default")]
    pub reader: Option<&'a str>,
    /// The encoded [`model::access::ReadRules`] of an absent client, or nothing. Used from state machine version 3 on.
    #[serde(borrow, deserialize_with = "codec::or_default")]
    pub read_rules: Raw<'a>,
    /// Set while no connection has sent direct messages since the entry with this index and time. The session then queues
    /// the QoS 0 messages of all nodes that have seen the entry, even while it is attached. Only state machine version 4 sets it.
    #[serde(deserialize_with = "codec::or_default")]
    pub qos0_since: Option<(u64, u64)>,
    /// See [`model::access::Grant::encode_tenant`]; `None` if the login is unknown. It has no effect on the replicated state.
    #[serde(borrow, deserialize_with = "codec::or_default")]
    pub tenant: Option<Raw<'a>>,
    /// Replaces `reader` if the ACL needs more of the login: see [`model::access::Grant::encode`].
    #[serde(borrow, deserialize_with = "codec::or_default")]
    pub reader_grant: Raw<'a>,
    /// A back end has denied a subscription of this session to a later login. That connection may have ended before the
    /// subscription and its messages were gone, so each resume checks them again, until one finds neither. It has no effect on the replicated state.
    #[serde(deserialize_with = "codec::or_default")]
    pub is_reduced: bool,
    /// It has no effect on the replicated state.
    #[serde(deserialize_with = "codec::or_default")]
    pub proof: LoginProof,
    /// It has no effect on the replicated state.
    #[serde(deserialize_with = "codec::or_default")]
    pub approval: model::access::Approval,
}

/// A suffix of [`ConnectionFacts::listener`]. A session survives a change of its mountpoint only if the listener is the same.
/// The comparison includes this suffix (decisions/access.md#resumed-sessions).
pub const GRANTED_MOUNT_MARK: char = ' ';

impl<'a> From<&ConnectionFacts<'a>> for OwnerIdentity<'a> {
    fn from(facts: &ConnectionFacts<'a>) -> OwnerIdentity<'a> {
        OwnerIdentity {
            listener: facts.listener,
            username: facts.username.filter(|name| !name.is_empty()),
            mount: facts.mount,
            is_mount_granted: false,
            // Without its own password, a gateway's client would have a stricter restriction than `SameUser`.
            is_authenticated: facts.restriction == TakeoverRestriction::SameUser,
            is_anonymous_device: facts.restriction == TakeoverRestriction::SameUserAndProtocol,
            proof: facts.proof,
        }
        .for_persistent_session()
    }
}

impl<'a> ConnectionFacts<'a> {
    pub fn listener_id(&self) -> &'a str {
        self.listener.trim_end_matches(GRANTED_MOUNT_MARK)
    }
}

/// The limit by count that stands for `mqueue_overflow = auto`. Such a queue refuses until it gives way. Release 0.6 takes the
/// number for a limit that is never reached.
pub const AUTO: u32 = u32::MAX;

/// The settings of a zone for a session's queue. A limit of 0 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRules {
    pub count: u32,
    pub bytes: u64,
    pub refuses: bool,
    pub qos0: u32,
    pub keeps_qos0: bool,
}

impl QueueRules {
    pub fn from_zone(zone: &Zone) -> QueueRules {
        // In a mailbox the limit applies to each priority separately.
        let queues = 1 + zone.mqueue_priorities.iter().map(|(_, priority)| priority).collect::<BTreeSet<_>>().len();
        let is_auto = zone.mqueue_overflow == OverflowPolicy::Auto;
        let rules = QueueRules {
            count: if is_auto { AUTO } else { 0 },
            bytes: zone.max_mqueue_bytes.unwrap_or(0),
            refuses: zone.mqueue_overflow != OverflowPolicy::DropOldest,
            qos0: zone.max_mqueue_qos0_len.map_or(0, |len| u32::try_from(len).unwrap_or(u32::MAX)),
            keeps_qos0: zone.mqueue_store_qos0,
        };
        rules.with_count(zone.max_mqueue_len.map(|max| max.saturating_mul(queues).try_into().unwrap_or(u32::MAX)))
    }

    /// Applies a limit by count, with which `auto` drops.
    pub(crate) fn with_count(self, count: Option<u32>) -> QueueRules {
        let refuses = self.refuses && self.count != AUTO;
        count.map_or(self, |count| QueueRules { count: count.min(AUTO - 1), refuses, ..self })
    }

    /// Writes these settings into the fields in which a session stores them.
    pub fn write_into(self, rules: &mut SessionRules, facts: &mut ConnectionFacts<'_>) {
        (rules.queue_max, rules.keeps_qos0) = (if self.refuses { 0 } else { self.count }, self.keeps_qos0);
        (facts.queue_bytes_max, facts.qos0_max) = (self.bytes, self.qos0);
        facts.refuses_at = self.refuses.then_some(self.count);
    }
}
