//! The routes of all machines, and the holders behind them.

use std::collections::BTreeMap;

use model::Destination;
use model::routing::routes::{Change, GroupCount};
use mqtt::Now;

use super::Harness;
use crate::Directory;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::handoff::holders::HolderAnnouncement;

impl Harness {
    /// Updates the interest of every machine to the current subscriptions of all others.
    pub fn spread_routes(&mut self) {
        let lasting: Vec<Vec<String>> =
            self.machines.iter().map(|m| m.shard.subscriptions().persistent_filters(m.shard.directory())).collect();
        let mut wanted: Vec<BTreeMap<(Destination, String), GroupCount>> = vec![BTreeMap::new(); self.machines.len()];
        for from in 0..self.machines.len() {
            let (plain, groups) = self.machines[from].shard.subscriptions().announced_interest();
            let qos0_only = self.machines[from].shard.subscriptions().qos0_only_filters();
            for (to, wanted) in wanted.iter_mut().enumerate() {
                let destination = self.destination(to, from);
                if self.are_separated(from, to) {
                    let known = &self.machines[to].known;
                    wanted.extend(known.iter().filter(|((p, _), _)| *p == destination).map(|(k, c)| (k.clone(), *c)));
                    continue;
                }
                for filter in &plain {
                    // For a plain filter, `members` is 1 if any shard of the destination wants all messages.
                    let entry = wanted.entry((destination, (*filter).to_owned())).or_default();
                    entry.members |= u32::from(!qos0_only.contains(filter));
                }
                for (key, count) in &groups {
                    let entry = wanted.entry((destination, key.clone())).or_default();
                    entry.members += count.members;
                    entry.online += count.online;
                }
            }
        }
        for (machine, wanted) in self.machines.iter_mut().zip(wanted) {
            let change = |destination: Destination, key: &str, count: Option<GroupCount>| {
                if model::routing::routes::split_shared_filter(key).is_some() {
                    return Change::Members { destination, key: key.into(), count: count.unwrap_or_default() };
                }
                match count {
                    Some(GroupCount { members: 0, .. }) => Change::AddQos0 { destination, filter: key.into() },
                    Some(_) => Change::Add { destination, filter: key.into() },
                    None => Change::Remove { destination, filter: key.into() },
                }
            };
            for ((destination, key), _) in machine.known.iter().filter(|(k, _)| !wanted.contains_key(*k)) {
                machine.driver.interest.apply(&change(*destination, key, None));
            }
            for ((destination, key), count) in wanted.iter().filter(|(k, c)| machine.known.get(*k) != Some(c)) {
                machine.driver.interest.apply(&change(*destination, key, Some(*count)));
            }
            machine.known = wanted;
        }
        for (from, lasting) in lasting.into_iter().enumerate() {
            let heard_by: Vec<usize> = (0..self.machines.len()).filter(|to| !self.are_separated(from, *to)).collect();
            for to in heard_by {
                let destination = self.destination(to, from);
                let m = &mut self.machines[to];
                let was = m.lasting.insert(from, lasting.clone()).unwrap_or_default();
                for (keys, on) in [(&was, false), (&lasting, true)] {
                    for key in keys.iter().filter(|key| on || !lasting.contains(key)) {
                        if on && was.contains(key) {
                            continue;
                        }
                        m.driver.interest.apply(&Change::Persistent { destination, key: key.as_str().into(), on });
                    }
                }
            }
        }
    }

    /// Passes on the changes of holders, and withdraws abandoned routes. A split delays entries and loses moves.
    pub(super) fn step_holders(&mut self) {
        let now = Now(self.now);
        for m in &mut self.machines {
            for change in m.driver.holder_changes.drain(..) {
                let Some(announcement) = self.holders[m.node].apply_shard_change(change) else { continue };
                let others = (0..self.holders.len()).filter(|to| *to != m.node);
                self.announcements.extend(others.map(|to| (m.node, to, announcement)));
            }
        }
        for (from, to, announcement) in std::mem::take(&mut self.announcements) {
            match (announcement, self.sides[from] == self.sides[to]) {
                (HolderAnnouncement::Entry { key, is, .. }, true) => {
                    self.holders[to].update_peer_entry(
                        Destination::peer(from as u16),
                        &key,
                        is.as_ref().map(|b| &b[..]),
                        now,
                    );
                }
                (HolderAnnouncement::Entry { .. }, false) => self.announcements.push((from, to, announcement)),
                (HolderAnnouncement::Move(bytes), true) => self.holders[to].apply_peer_moves(&bytes),
                (HolderAnnouncement::Move(_), false) => {}
            }
        }
        for (node, holders) in self.holders.iter_mut().enumerate() {
            for change in holders.take_abandoned_routes(now) {
                let of_node = self.machines.iter_mut().filter(|m| m.node == node);
                of_node.for_each(|m| m.driver.interest.apply(&change));
            }
        }
    }
}

impl Subscriptions {
    /// The sorted QoS 1 and 2 filters of persistent sessions, including shared ones.
    pub(crate) fn persistent_filters(&self, clients: &Directory) -> Vec<String> {
        let all = clients.iter().flat_map(|(_, client)| client.subscriptions());
        let persistent = all.filter(|s| self.is_persistent(**s));
        let mut filters: Vec<String> = persistent.map(|s| self.filter_text(*s)).collect();
        filters.sort();
        filters.dedup();
        filters
    }
}
