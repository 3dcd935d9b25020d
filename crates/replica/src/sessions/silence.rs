//! Sessions that a lost node may still serve behind a network split. Their expiry begins only when that node has learned of its
//! loss, has ended, or is no longer a member (decisions/sessions.md#sessions-of-a-silent-node-do-not-expire). Their wills do not wait for that.

use consensus::{Machine, NodeKey};

use super::Sessions;
use crate::request::{AttachmentToken, Will};
use crate::session::{DetachReason, SessionPresence};

impl Sessions {
    /// The nodes that may still serve a detached session.
    pub(crate) fn silent_nodes(&self) -> impl Iterator<Item = NodeKey> {
        let next = |(node, ..): &&(NodeKey, u64, u32)| self.silent.range((*node, u64::MAX, u32::MAX)..).next();
        std::iter::successors(self.silent.first(), next).map(|(node, ..)| *node)
    }

    /// True if a node has to make a proposal, to show that it runs and knows of its loss.
    pub(crate) fn awaits_return_of(&self, node: NodeKey) -> bool {
        self.delayed.lost.contains_key(&node) || self.silent_nodes().any(|silent| silent == node)
    }

    /// Begins the expiry of the sessions that `node` has lost up to the entry `seen`. Returns false if the work budget ran out
    /// first.
    #[inline(never)]
    pub(super) fn end_silence(&mut self, node: NodeKey, seen: u64) -> bool {
        while let Some(&(.., slot)) = self.silent.range((node, 0, 0)..=(node, seen, u32::MAX)).next() {
            self.begin_expiry(slot);
            if !self.has_budget() {
                return false;
            }
        }
        true
    }

    pub(super) fn begin_expiry(&mut self, slot: u32) {
        let now = self.at.time;
        self.update_session(slot, |session| {
            let SessionPresence::Detached { how, time, .. } = &mut session.presence else { return };
            let passed = u32::try_from(now.saturating_sub(*time) / 1_000).unwrap_or(u32::MAX);
            (*how, *time) = (DetachReason::NodeLost, now);
            // The will keeps the rest of its delay. With a delay of 0, a CONNECT would publish it.
            if let Some(will) = session.will.as_mut().filter(|will| will.delay > 0) {
                will.delay = will.delay.min(session.rules.expiry).saturating_sub(passed).max(1);
            }
        });
    }

    /// Gives a waiting will the time at which its lost node has really ended the connection.
    pub(super) fn correct_will_end(&mut self, from: NodeKey, handle: AttachmentToken, will: Will) {
        let slot = str::from_utf8(will.message.0.view().publisher).ok().and_then(|id| self.table.find(id));
        let Some(slot) = slot.filter(|_| self.has_version_4()) else { return };
        let session = &self.table[slot];
        let is_same = (session.node, session.attached_in) == (from, handle.entry_index()) && !session.is_attached();
        if let Some(&Will { delay, .. }) = session.will.as_deref().filter(|_| is_same) {
            self.update_session(slot, |session| session.will = Some(Box::new(Will { delay, ..will })));
        }
    }

    /// Removes a waiting will, as its lost node has ended the connection without one, such as for a DISCONNECT.
    pub(super) fn remove_waiting_will(&mut self, from: NodeKey, handle: AttachmentToken) {
        use DetachReason::{NodeLost, NodeSilent};
        // The division has given the sessions other slots.
        let has_slot = handle.attachment > self.division.last_inherited_attachment();
        let is_same = self.table.pages.get(handle.slot).is_some_and(|session| {
            (session.node, session.attached_in) == (from, handle.entry_index())
                && matches!(session.presence, SessionPresence::Detached { how: NodeLost | NodeSilent, .. })
                && session.will.is_some()
        });
        if has_slot && is_same && self.has_version_4() {
            self.update_session(handle.slot, |session| session.will = None);
        }
    }

    /// Marks a session that was loaded from an image. Returns `None` if the image has no such detached session.
    pub(crate) fn restore_silence(&mut self, slot: u32) -> Option<()> {
        let session = self.table.pages.get(slot)?;
        let SessionPresence::Detached { index, time, unix, .. } = session.presence else { return None };
        self.remove_from_indexes(slot);
        self.table[slot].presence = SessionPresence::Detached { how: DetachReason::NodeSilent, index, time, unix };
        self.add_to_indexes(slot);
        Some(())
    }
}
