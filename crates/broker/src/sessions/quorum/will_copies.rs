//! Sends the wills of connected clients to the session groups of their client ids, in case this node is lost (`docs/dev/wills.md`).

use config::SessionDurability;
use model::will_time::ConnectionEnd;
use mqtt::Now;
use replica::SessionGroup;
use replica::request::{self, Extension, SessionUpdate, WillRequest};

use super::outbox::{RaftOutbox, WillCopyKey};
use crate::clients::client::Client;
use crate::clients::will::WillPermission;
use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::Targets;
use crate::sessions::ShardSessions;
use crate::{Directory, Effects, Shard};

/// Maximum number of wills that one sweep sends to all groups together.
const SWEEP_MAX: usize = 4_096;

impl Shard {
    /// Copies a due will that waits for a back end, if the last answer has allowed it. Returns the stamp of the copy.
    pub(in crate::sessions) fn copy_waiting_will(&mut self, slot: u32, now: Now, fx: &impl Effects) -> Option<u64> {
        let message = self.acl().will_for_log(slot, now, fx)?.message;
        let (client, outbox) = (&self.clients[slot], &mut self.sessions.outbox);
        // The copy of the connection may be removed later, so this one has another stamp.
        let (id, stamp, group) = (&*client.id, client.stamp.time.saturating_sub(1), outbox.group_of(&client.id));
        let is_wanted = client.is_replicated() || (has_will_copy_in_log(client) && outbox[group].wants_wills);
        (is_wanted && !outbox[group].needs_backpressure()).then(|| {
            outbox.push_lazy_extension(
                group,
                &Extension::Will(WillRequest::Keep { id, stamp, message, renewed_by: None }),
            );
            stamp
        })
    }

    pub(super) fn send_will_copies(&mut self, now: Now, fx: &impl Effects) {
        let groups = self.sessions.outbox.groups().iter();
        let share = SWEEP_MAX / groups.clone().count();
        for group in groups {
            for _ in 0..share {
                let outbox = &mut self.sessions.outbox[group];
                if !outbox.has_wills_to_send() || outbox.needs_backpressure() {
                    break;
                }
                let Some(slot) = outbox.unsent_wills.pop_first() else { break };
                let will = self.clients.get(slot).and_then(|client| client.will.as_ref());
                // A will that still lacks its verdict is scheduled again when the back ends answer.
                if will.is_some_and(|will| will.permission != WillPermission::Open) {
                    self.send_will_copy(slot, now, fx);
                }
            }
        }
    }

    fn send_will_copy(&mut self, slot: u32, now: Now, fx: &impl Effects) {
        let will = self.acl().will_for_log(slot, now, fx);
        let (client, outbox) = (&self.clients[slot], &mut self.sessions.outbox);
        match will {
            will if client.is_replicated() => outbox.push_session_change(slot, SessionUpdate::Will(will)),
            Some(request::Will { message, .. }) => {
                let stamps = &mut outbox.wills.stamps;
                let renewed_by = stamps.contains_key(&slot).then_some(self.subscriptions.destination.number());
                let (id, stamp) = (&*client.id, *stamps.entry(slot).or_insert(client.stamp.time));
                let keep = Extension::Will(WillRequest::Keep { id, stamp, message, renewed_by });
                outbox.push_extension(outbox.group_of(id), &keep);
            }
            None => outbox.remove_will_copy(slot, client),
        }
    }
}

impl RaftOutbox {
    /// Schedules the copies of all wills that belong to a group, or to its subgroups.
    pub(super) fn schedule_all_will_copies(&mut self, group: SessionGroup, clients: &Directory) {
        let groups = self.resolve(group.into());
        groups.iter().for_each(|group| self[group].wants_wills = true);
        for (slot, client) in clients.iter().filter(|(_, client)| client.will.is_some()) {
            if groups.contains(self.group_of(&client.id)) {
                self.schedule_will_copy(slot, client);
            }
        }
    }

    /// Tells the groups of the staged message which connection has left it as its will.
    pub(in crate::sessions) fn name_staged_will(&mut self, id: &str, stamp: u64) {
        for group in self.staged.groups().iter() {
            if let Some(outbox) = self.open_batch(group) {
                Extension::Will(WillRequest::Follows { id, stamp }).encode_into(&mut outbox.batch.requests);
            }
        }
    }

    /// Schedules a backup copy of a will for the next periodic write to the Raft log, so a short connection costs nothing. A
    /// replicated session has already sent its will with the CONNECT, unless back ends have to authorize the will.
    #[inline]
    pub(in crate::sessions) fn schedule_will_copy(&mut self, slot: u32, client: &Client) {
        let Some(will) = &client.will else { return };
        let group = self.group_of(&client.id);
        let is_copied = self[group].wants_wills && has_will_copy_in_log(client);
        if client.is_connected()
            && (is_copied || (client.is_replicated() && will.permission != WillPermission::Unasked))
        {
            self[group].unsent_wills.insert(slot);
        }
    }

    /// Schedules a will whose permission has changed.
    pub(in crate::sessions) fn renew_will_copy(&mut self, slot: u32, client: &Client) {
        if client.is_connected() && client.is_replicated() {
            let group = self.group_of(&client.id);
            self[group].unsent_wills.insert(slot);
        } else {
            self.schedule_will_copy(slot, client);
        }
    }

    #[inline]
    pub(in crate::sessions) fn remove_will_copy(&mut self, slot: u32, client: &Client) {
        if let Some(copy) = self.take_will_copy(slot, client) {
            self.push_will_removal(&copy);
        }
    }

    /// Removes the copy of a will whose connection has ended. If the will may take further commits, it returns the copy instead, for
    /// [`RaftOutbox::remove_will_copy_after`]: a crash must not commit only the removal. A
    /// stopping node needs no such care, as it waits for all its commits.
    #[inline]
    pub(in crate::sessions) fn end_will_copy(
        &mut self,
        slot: u32,
        client: &Client,
        is_stopping: bool,
        fx: &impl Effects,
    ) -> Option<WillCopyKey> {
        let takes_more_commits = || self.is_divided() || !fx.interest().knowledge().incomplete().is_empty();
        if client.will.is_some() && !is_stopping && takes_more_commits() {
            return self.take_will_copy(slot, client);
        }
        self.remove_will_copy(slot, client);
        None
    }

    /// Removes a copy once the messages since `mark` are committed. Meanwhile the copy gets the `end` of its connection.
    /// Otherwise, if this node is lost, the will would replace retained messages that were published after that end.
    pub(in crate::sessions) fn remove_will_copy_after(
        &mut self,
        mark: u64,
        copy: WillCopyKey,
        end: Option<ConnectionEnd>,
    ) {
        let Some(position) = self.position_since(mark).filter(|position| !self.is_lost(*position)) else {
            return self.push_will_removal(&copy);
        };
        if let Some(ConnectionEnd::Seen(time)) = end {
            let ended = WillRequest::Ended { id: &copy.id, stamp: copy.stamp, time };
            self.push_lazy_extension(self.group_of(&copy.id), &Extension::Will(ended));
        }
        let ending = &mut self.wills.ending;
        match ending.iter_mut().find(|queue| queue.front().is_some_and(|(first, _)| first.groups == position.groups)) {
            Some(queue) => queue.push_back((position, copy)),
            None => ending.push([(position, copy)].into()),
        }
    }

    /// Removes the copies whose wills are committed, or all that wait for this if the node stops.
    #[inline]
    pub(in crate::sessions) fn remove_ended_will_copies(&mut self, is_stopping: bool) {
        if self.wills.ending.is_empty() {
            return;
        }
        let mut ending = std::mem::take(&mut self.wills.ending);
        ending.retain_mut(|queue| {
            while let Some((_, copy)) =
                queue.pop_front_if(|(at, _)| is_stopping || self.is_committed_for_all(*at) || self.is_lost(*at))
            {
                self.push_will_removal(&copy);
            }
            !queue.is_empty()
        });
        self.wills.ending = ending;
    }

    #[inline]
    fn take_will_copy(&mut self, slot: u32, client: &Client) -> Option<WillCopyKey> {
        let group = self.group_of(&client.id);
        self[group].unsent_wills.remove(&slot);
        self.wills.stamps.remove(&slot).map(|stamp| WillCopyKey { id: client.id.clone(), stamp })
    }

    fn push_will_removal(&mut self, WillCopyKey { id, stamp }: &WillCopyKey) {
        self.push_lazy_extension(self.group_of(id), &Extension::Will(WillRequest::Remove { id, stamp: *stamp }));
    }
}

impl ShardSessions {
    /// Tells the group of a client, and those with subscribers of its will, about its new connection, if the will of an earlier one
    /// may come late.
    pub(in crate::sessions) fn report_reconnect(
        &mut self,
        slot: u32,
        clients: &Directory,
        subscriptions: &Subscriptions,
        fx: &impl Effects,
    ) {
        let (client, outbox) = (&clients[slot], &mut self.outbox);
        let is_disturbed = || self.registry.has_unreachable_peer() || !outbox.is_ready(outbox.groups());
        let is_needed = outbox.has_raft_log() && !outbox.is_alone && is_disturbed();
        let Some(will) = client.will.as_ref().filter(|_| is_needed) else { return };
        let mut targets = Targets::default();
        subscriptions.look_up(&mut targets, will.message.view().topic, fx.interest());
        let request = Extension::Will(WillRequest::Reconnected { id: &client.id, stamp: client.stamp.time });
        let own = outbox.group_of(&client.id).into();
        for group in outbox.resolve(targets.logs.any.without(targets.logs.unknown)).union(own).iter() {
            if !outbox[group].needs_backpressure() {
                outbox.push_lazy_extension(group, &request);
            }
        }
    }
}

/// True if the Raft log keeps the will of a client outside any session.
pub(in crate::sessions) fn has_will_copy_in_log(client: &Client) -> bool {
    client.expiry == 0 && !client.is_replicated() && client.zone.session_durability == SessionDurability::Quorum
}
