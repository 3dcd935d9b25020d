//! Calls for changes of a session. The Raft log gets those of a replicated session, and their answers wait for it.

use model::Settings;
use model::access::SessionRights;
use model::ending::{NEVER, zone_expiry_secs};
use mqtt::Now;
use replica::request::{Extension, QueueRules, SessionUpdate, Subscription};

use crate::clients::client::State;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::durability::Durability;
use crate::sessions::quorum::wait::AfterCommit;
use crate::sessions::state::ShardSessions;
use crate::{Directory, Effects, Shard};

/// The part of a session that has changed.
#[derive(Clone, Copy)]
pub(crate) enum Changed {
    /// The subscription with this key is about to end.
    Unsubscribing(u64),
    /// An operator has assigned the subscription with this key.
    Assigned(u64),
    /// The assignment of the subscription with this key is about to end.
    Unassigning(u64),
    /// The ACL has ended a subscription.
    Permission,
    /// The zone or the IP address, by which the ACL may decide.
    Subject,
    /// The right to publish its will.
    WillVerdict,
    /// Its expiry is about to become this many seconds, while its connection lasts.
    Expiry(u32),
}

/// The packet that answers a change of subscriptions.
#[derive(Clone, Copy)]
pub(crate) enum HeldAnswer {
    Suback,
    Unsuback,
}

impl Shard {
    /// Reports a new or changed subscription to the Raft log, or to the table of persistent sessions per route.
    pub(crate) fn session_subscribed(&mut self, slot: u32, group: Option<&str>, filter: &str, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if !client.is_replicated() {
            self.sessions.registry.report_subscribed(slot, group, filter, &self.clients, &self.settings, fx);
        } else if let Some(own) =
            self.subscriptions.subscription_key(group, filter).and_then(|key| client.subscription(key))
        {
            let subscription = self.subscriptions.subscription_for_log(slot, own);
            self.sessions.outbox.push_session_change(slot, SessionUpdate::Subscribe(subscription));
        }
    }

    /// Takes `codes` and returns true if the answer has to wait for the Raft log. It is then sent after the commit.
    pub(crate) fn hold_answer(
        &mut self,
        slot: u32,
        answer: HeldAnswer,
        id: u16,
        codes: &mut Vec<u8>,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let client = &self.clients[slot];
        let (Durability::Quorum { .. }, &State::Connected { conn, .. }) = (client.durability.0, &client.state) else {
            return false;
        };
        let codes = std::mem::take(codes);
        self.pending.add_suback(client.serial);
        let then = match answer {
            HeldAnswer::Suback => AfterCommit::Suback { id, codes },
            HeldAnswer::Unsuback => {
                fx.pause(conn);
                AfterCommit::Unsuback { id, codes }
            }
        };
        self.sessions.outbox.answer_after_log(slot, then, now, &self.clients, fx);
        true
    }
}

impl ShardSessions {
    /// Records a change in the Raft log. A session in memory needs no record.
    #[inline(always)]
    pub(crate) fn session_changed(
        &mut self,
        slot: u32,
        changed: Changed,
        clients: &mut Directory,
        subscriptions: &Subscriptions,
    ) {
        let (client, outbox) = (&mut clients[slot], &mut self.outbox);
        match changed {
            Changed::Unsubscribing(key) => {
                if client.is_replicated()
                    && let Some(ended) = client.subscription(key)
                {
                    outbox.push_session_change(slot, SessionUpdate::Unsubscribe(&subscriptions.filter_text(ended)));
                }
            }
            Changed::Assigned(key) | Changed::Unassigning(key) => {
                if client.is_replicated()
                    && let Some(marker) = client.subscription(key).and_then(|own| subscriptions.marker(slot, own))
                {
                    let update = match changed {
                        Changed::Assigned(_) => SessionUpdate::Subscribe(Subscription::from_marker(marker)),
                        _ => SessionUpdate::Unsubscribe(&marker),
                    };
                    outbox.push_session_change(slot, update);
                }
            }
            Changed::Permission => {
                if let Some(own) = outbox.attachment_mut(slot) {
                    (own.rights, own.checked_until) = (SessionRights::Reduced, u64::MAX);
                }
            }
            Changed::Subject => {
                if let Some((group, handle)) = outbox.attachment_mut(slot).map(|own| (own.group, own.handle)) {
                    outbox.push_extension(group, &Extension::ForgetReader(handle));
                }
            }
            Changed::WillVerdict => outbox.renew_will_copy(slot, client),
            // The Raft log would otherwise learn the expiry only with the end of the connection, which a crash does not report.
            Changed::Expiry(expiry) => {
                if let Some((group, attached_in)) =
                    outbox.attachment_mut(slot).map(|own| (own.group, own.handle.entry_index()))
                {
                    let queue = QueueRules::from_zone(&client.zone);
                    outbox.push_extension(group, &Extension::Limit { id: &client.id, attached_in, queue, expiry });
                }
            }
        }
    }

    /// Sets the seconds that a session outlives its connection. A value above 0 makes the session persistent.
    pub(crate) fn set_expiry(
        &mut self,
        slot: u32,
        secs: u32,
        clients: &mut Directory,
        subscriptions: &mut Subscriptions,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        let client = &mut clients[slot];
        let before = std::mem::replace(&mut client.expiry, secs);
        self.outbox.has_unadopted |= self.outbox.should_replicate(client) && !client.is_replicated();
        if (before > 0) != (secs > 0) && !client.is_replicated() {
            subscriptions.set_persistent(client, secs > 0, fx);
        }
        if client.subscriptions.is_some() {
            client.announce_lifetime(fx);
        }
        if before.max(secs) > 0 && !client.is_replicated() {
            clients.announce_owner(slot, settings, fx);
        }
    }

    /// Applies the zone's expiry to a persistent session, unless its client has set its own. Expiry counts from the
    /// disconnect.
    pub(in crate::sessions) fn apply_zone_expiry(
        &mut self,
        slot: u32,
        now: Now,
        clients: &mut Directory,
        subscriptions: &mut Subscriptions,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        let client = &mut clients[slot];
        let (secs, gateway) = (zone_expiry_secs(&client.zone), client.info.listener.gateway);
        let is_from_client = gateway.map_or(client.info.version.is_v5(), |it| it.may_need_expiry(client.expiry, secs));
        if is_from_client || client.expiry == 0 || client.expiry == secs {
            return;
        }
        if let State::Disconnected(kept) = &mut client.state {
            let left = kept.left_of(secs, fx.steady_epoch());
            kept.ends_at = (secs != NEVER).then(|| now.plus(left));
            kept.will_at = kept.will_at.map(|at| at.min(kept.ends_at.unwrap_or(at)));
        }
        self.set_expiry(slot, secs, clients, subscriptions, settings, fx);
        clients.arm_timer(slot);
    }
}
