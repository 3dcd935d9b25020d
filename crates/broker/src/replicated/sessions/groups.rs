//! Messages of a shared group go to other members when their session ends or has left the group.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{RULES_GROUPS, Sessions};
use crate::DropReason;
use crate::frame::HOPS_MAX;
use crate::groups::{Pick, tag_of};
use crate::replicated::notice::Notice;
use crate::replicated::queue::Item;
use crate::replicated::session::Session;

impl Sessions {
    /// Passes on the messages of a session that has ended.
    pub(super) fn give_back(&mut self, session: &Session) {
        let (sent, mut keys) = (self.sent_qos2(session), BTreeMap::new());
        let is_in_doubt = |item: &&Item| item.group != 0 && item.qos() == 2 && item.message.is_some();
        let in_doubt = session.queue.items.range(..session.queue.count_before(sent)).filter(is_in_doubt);
        if self.at.is_author {
            self.drops.add(&session.id, DropReason::InDoubt, in_doubt.count() as u64);
        }
        for item in session.queue.items.iter().filter(|item| is_owed(item, sent)) {
            let own = session.subscriptions.iter().map(|s| &s.filter).find(|key| tag_of(key) == item.group);
            match own.cloned().or_else(|| self.former_group(item.group, &mut keys)) {
                Some(key) => {
                    if own.is_none() || (item.qos() == 2 && item.position < session.queue.handed) {
                        self.note_later_rule();
                    }
                    self.pass_on(&key, item);
                }
                None if self.at.is_author => self.tell(0, Notice::Stray(item.clone())),
                None => {}
            }
        }
    }

    /// Passes on the messages of groups that a session without a connection has left. They would wait for it until it ends.
    /// `with_members`: the key of a group in which a shard has found members without replicated sessions.
    pub(super) fn give_back_left(&mut self, slot: u32, with_members: Option<&str>) {
        let session = &self.table[slot];
        let has_any = session.queue.items.iter().any(|item| item.group != 0);
        if session.is_attached() || !has_any || self.at.rules < RULES_GROUPS {
            return;
        }
        let own: Vec<u32> = session.subscriptions.iter().map(|s| tag_of(&s.filter)).collect();
        let mut keys = with_members.into_iter().map(|key| (tag_of(key), Some(key.into()))).collect();
        let (sent, mut left, mut unknown) = (self.sent_qos2(session), Vec::new(), BTreeMap::new());
        for item in session.queue.items.iter().filter(|i| is_owed(i, sent) && !own.contains(&i.group)) {
            match self.former_group(item.group, &mut keys) {
                Some(key) => left.push((key, item.clone())),
                None if item.message.is_some() => {
                    _ = unknown.entry(item.group).or_insert_with(|| item.clone())
                }
                None => {}
            }
        }
        if self.at.is_author {
            let id: Arc<str> = Arc::from(&*session.id);
            unknown.into_values().for_each(|item| self.tell(0, Notice::Left(id.clone(), item)));
        }
        if left.is_empty() {
            return;
        }
        self.note_later_rule();
        let stays =
            |item: &Item| left.binary_search_by_key(&item.position, |(_, left)| left.position).is_err();
        self.change_queue(slot, |queue| queue.items.retain(stays));
        left.iter().for_each(|(key, item)| self.pass_on(key, item));
    }

    /// No QoS 2 message from this position on has been sent.
    fn sent_qos2(&self, session: &Session) -> u64 {
        if self.at.rules >= RULES_GROUPS { session.sent_qos2(self.at.unix) } else { session.queue.handed }
    }

    /// The key of a group with replicated members. `known` has the results of earlier searches.
    fn former_group(&self, tag: u32, known: &mut BTreeMap<u32, Option<Arc<str>>>) -> Option<Arc<str>> {
        let search = || self.filters.groups.keys().find(|key| tag_of(key) == tag).cloned();
        (self.at.rules >= RULES_GROUPS).then(|| known.entry(tag).or_insert_with(search).clone()).flatten()
    }

    fn pass_on(&mut self, key: &str, item: &Item) {
        if let Some(message) = &item.message {
            self.requeue_shared(key, Pick::Sticky(item.position), HOPS_MAX, message);
        }
    }
}

/// QoS 2 messages that may have been sent stay with their client [MQTT-4.8.2-5].
fn is_owed(item: &Item, sent: u64) -> bool {
    item.group != 0 && (item.qos() == 1 || (item.qos() == 2 && item.position >= sent))
}
