//! A retained message is as safe as the sessions of its publisher's zone (decisions/sessions.md#receipts-for-retained-messages-and-access-changes).

use model::settings::Settings;
use mqtt::{MessageRef, QoS};
use replica::{PublishOrigin, SessionGroup};

use crate::clients::client::Client;
use crate::sessions::ShardSessions;
use crate::shard::events::PublishSource;
use crate::{Effects, RetainedWait, SessionDurability, Zone};

/// Largest payload for which there is a receipt. A frame of the control lane has less than 32 MiB.
const PAYLOAD_BYTES_MAX: usize = 30 << 20;

impl ShardSessions {
    fn wait_in(&self, zone: &Zone, fx: &impl Effects) -> RetainedWait {
        match zone.session_durability {
            SessionDurability::Memory => RetainedWait::Write,
            SessionDurability::Quorum if fx.needs_receipts() && self.outbox.has_raft_log() => {
                RetainedWait::Receipt(zone.session_quorum_wait)
            }
            SessionDurability::Quorum => RetainedWait::Sync,
        }
    }

    /// The wait for the retained message of a client.
    pub(crate) fn retained_wait(&self, client: &Client, qos: QoS, fx: &impl Effects) -> RetainedWait {
        match self.wait_in(&client.zone, fx) {
            // The Raft log has the message with its packet identifier, which a refusal could not take back.
            RetainedWait::Receipt(_) if qos == QoS::ExactlyOnce && client.is_replicated() => RetainedWait::Sync,
            wait => wait,
        }
    }

    /// The same for a message of the node itself. Only a feature waits for it.
    pub(crate) fn own_retained_wait(&self, by: &PublishSource, all: &Settings, fx: &impl Effects) -> RetainedWait {
        let is_awaited = matches!(by.recording.root, PublishOrigin::Feature(_));
        if is_awaited { self.wait_in(&all.zone(""), fx) } else { RetainedWait::Write }
    }

    /// True if a feature cannot publish a retained message now. Each attempt would reach the subscribers, and then fail.
    pub(crate) fn refuses_own_retained(&self, it: &MessageRef<'_>, all: &Settings, fx: &impl Effects) -> bool {
        let lacks_quorum = || self.outbox.groups().iter().all(|at| self.outbox[at].quorum_timeout.lacks_quorum());
        let waits = it.retain && it.qos > QoS::AtMostOnce && all.retains && lacks_quorum();
        waits && matches!(self.wait_in(&all.zone(""), fx), RetainedWait::Receipt(_))
    }

    /// True if a retained message needs a second disk, and cannot get there.
    pub(crate) fn is_too_large_to_retain(&self, by: &Client, message: &MessageRef<'_>, fx: &impl Effects) -> bool {
        message.payload.len() > PAYLOAD_BYTES_MAX && matches!(self.wait_in(&by.zone, fx), RetainedWait::Receipt(_))
    }

    /// The group for whose next commit a retained message waits while this node has no quorum. A refusal then leaves no value behind.
    #[inline(never)]
    pub(crate) fn awaited_group(&self, by: &Client, it: &MessageRef<'_>, fx: &impl Effects) -> Option<SessionGroup> {
        let outbox = &self.outbox;
        let has_quorum = |at: SessionGroup| outbox[at].is_ready() || outbox[at].quorum_timeout.reaches_quorum();
        let waits = it.retain && it.qos > QoS::AtMostOnce && !outbox.groups().iter().any(has_quorum);
        (waits && matches!(self.wait_in(&by.zone, fx), RetainedWait::Receipt(_))).then(|| outbox.group_of(&by.id))
    }
}
