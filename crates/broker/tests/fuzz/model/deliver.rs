//! Deliveries of the model: subscribers, group members, queues and windows.

use super::filter::{Filter, matches};
use super::message::{Delivery, Later, Message, publish};
use super::{Choices, ForwardedMessage, HOPS_MAX, Model, Session, Unacknowledged};
use crate::op::{IDS, SubscribeOptions};

impl Model {
    /// Sends again what an earlier connection has left unacknowledged, as far as the window has capacity. [MQTT-4.4.0-1]
    pub(super) fn send_again(&mut self, id: &str) {
        let now = self.now;
        loop {
            let session = self.session(id);
            let Some(line) = &session.line else { return };
            let sent = session.window.iter().filter(|f| f.sent).count();
            let Some(next) = session.window.iter().position(|f| !f.sent).filter(|_| sent < line.capacity) else {
                return;
            };
            let unacknowledged = &mut session.window[next];
            if !unacknowledged.released && unacknowledged.delivery.bytes(line) > line.packet_max {
                // The client accepts smaller packets than before. [MQTT-3.1.2-25]
                session.window.remove(next);
                continue;
            }
            unacknowledged.sent = true;
            let again = match unacknowledged.released {
                true => format!("PUBREL {} success", unacknowledged.id),
                false => publish(&unacknowledged.delivery, Some(unacknowledged.id), true, line, now),
            };
            self.say(id, again);
        }
    }

    /// Sends PUBREL again, which does not need capacity in the window. [MQTT-3.3.4-10]
    pub(super) fn release_again(&mut self, id: &str) {
        if self.session(id).line.is_none() {
            return;
        }
        let session = self.session(id);
        // Messages that have not been sent again come last.
        session.window.sort_by_key(|f| !f.sent && !f.released);
        let again: Vec<u16> = session.window.iter().filter(|f| !f.sent && f.released).map(|f| f.id).collect();
        session.window.iter_mut().filter(|f| f.released).for_each(|f| f.sent = true);
        for packet_id in again {
            self.say(id, format!("PUBREL {packet_id} success"));
        }
    }

    /// Sends queued messages while the window has capacity.
    pub(super) fn pump(&mut self, id: &'static str) {
        loop {
            let session = self.session(id);
            let Some(line) = &session.line else { return };
            let has_capacity = session.window.len() < line.capacity;
            let Some(delivery) = session.queue.front() else {
                if session.replays.is_empty() {
                    session.queue.rest();
                }
                if !has_capacity || !self.fetch_replay(id) {
                    return;
                }
                continue;
            };
            if delivery.qos > 0 && !has_capacity {
                return;
            }
            if let Some(delivery) = session.queue.pop_front() {
                self.send(id, delivery);
            }
        }
    }

    /// True if so few messages wait that a batch of retained ones displaces none.
    pub(super) fn has_capacity_for_batch(&mut self, id: &'static str) -> bool {
        let (waiting, max) = (self.session(id).queue.len(), self.rules.queue_max);
        waiting < 64 && (max == 0 || waiting + max.min(64) <= max)
    }

    pub(super) fn fetch_replay(&mut self, id: &'static str) -> bool {
        let (now, rules) = (self.now, self.rules);
        let batch = if rules.queue_max == 0 { 64 } else { rules.queue_max };
        while let Some(replay) = self.session(id).replays.front().cloned() {
            let fits = |m: &&Message| {
                matches(&replay.filter, &m.topic)
                    && replay.after.as_ref().is_none_or(|after| m.topic > *after)
                    && m.expiry.is_none_or(|s| m.created + u64::from(s) * 1000 > now)
            };
            let found: Vec<Message> = self.retained.values().filter(fits).take(batch).cloned().collect();
            // Messages that are retained from now on are delivered to subscribers when they come.
            let goes_on = |last: &&Message| self.retained.keys().any(|topic| *topic > last.topic);
            let last = found.last().filter(|_| found.len() == batch).filter(goes_on);
            let session = self.session(id);
            match last {
                Some(last) => session.replays[0].after = Some(last.topic.clone()),
                None => drop(session.replays.pop_front()),
            }
            // [MQTT-3.8.3-3]
            let own = |m: &Message| replay.options.no_local && m.publisher == id;
            let any = found.iter().any(|m| !own(m));
            for message in found.into_iter().filter(|m| !own(m)) {
                // [MQTT-3.3.1-8]: the retain flag is set.
                session.queue.push_owed(Delivery::new(message, &replay.options, true, &rules), &rules);
            }
            if any {
                return true;
            }
        }
        false
    }

    pub(super) fn send(&mut self, id: &str, delivery: Delivery) {
        let (now, session) = (self.now, self.session(id));
        let Some(line) = &session.line else { return };
        let mut packet_id = None;
        if delivery.qos > 0 {
            // [MQTT-2.2.1-4]
            while {
                session.last_id = session.last_id.checked_add(1).unwrap_or(1);
                session.window.iter().any(|f| f.id == session.last_id)
            } {}
            packet_id = Some(session.last_id);
        }
        // [MQTT-3.1.2-25]: a message that is too large counts as sent. So does an expired one, which may have waited for another
        // client.
        if delivery.is_expired(now) || delivery.bytes(line) > line.packet_max {
            return;
        }
        if let Some(id) = packet_id {
            session.window.push(Unacknowledged { id, delivery: delivery.clone(), released: false, sent: true });
        }
        let text = publish(&delivery, packet_id, false, line, now);
        self.say(id, text);
    }

    pub(super) fn deliver(&mut self, id: &'static str, delivery: Delivery) {
        let rules = self.rules;
        let session = self.session(id);
        if let Some(line) = &session.line {
            let goes = match delivery.qos {
                0 => !session.queue.holds_qos0_of(delivery.message.publisher),
                _ => session.queue.len() == 0 && session.window.len() < line.capacity,
            };
            if goes {
                return self.send(id, delivery);
            }
        }
        if delivery.qos == 0 && !rules.store_qos0 && session.line.is_none() {
            return;
        }
        session.queue.push(delivery, &rules);
    }

    /// A will replaces no value from after the end of its connection. Two wills that wait at once have no order.
    fn is_outdated(&self, message: &Message, choices: &mut Choices) -> bool {
        message.followed_by.is_some_and(|later| later == Later::Value || choices.of(2) == 0)
    }

    /// Gives a message to all subscribers but `from`, and to one member of each group. Returns false if there are none.
    pub(super) fn publish(&mut self, message: &Message, from: Option<&str>, choices: &mut Choices) -> bool {
        if message.retain && !self.is_outdated(message, choices) {
            let waiting = self.sessions.values_mut().filter(|session| session.line.is_none());
            for (will, _) in waiting.filter_map(|session| session.will.as_mut()) {
                if will.topic == message.topic {
                    will.followed_by =
                        will.followed_by.max(Some(if message.is_will { Later::Will } else { Later::Value }));
                }
            }
            match message.payload.is_empty() {
                true => drop(self.retained.remove(&message.topic)),
                false => drop(self.retained.insert(message.topic.clone(), message.clone())),
            }
        }
        let plain = self.plain(&message.topic);
        for (id, options) in &plain {
            if Some(*id) != from && !self.is_far(message.publisher, id) {
                self.deliver_plain(id, options, message);
            }
        }
        let (mut groups, mut far) = (self.groups(&message.topic), Vec::new());
        let mut wanted = !plain.is_empty();
        while !groups.is_empty() {
            // A shard handles groups without members of its own last.
            let next = if self.rules.shards > 1 { choices.of(groups.len()) } else { 0 };
            let group = groups.remove(next);
            if let Some((id, options)) = self.member(&group, message, choices) {
                wanted = true;
                match self.is_far(message.publisher, id) {
                    true => far.push(group),
                    false => self.deliver_shared(id, &group, &options, message),
                }
            }
        }
        if !far.is_empty() || plain.iter().any(|(id, _)| self.is_far(message.publisher, id)) {
            self.send_away(message.publisher, message, None, far);
        }
        wanted
    }

    /// True if messages between the home shards of two clients wait for `Op::Forward`.
    pub(super) fn is_far(&self, from: &str, to: &str) -> bool {
        self.rules.shards > 1 && self.rules.is_late && from != to
    }

    pub(super) fn send_away(&mut self, from: &str, message: &Message, left: Option<u8>, groups: Vec<Filter>) {
        let forwarded = ForwardedMessage { message: message.clone(), left, groups };
        self.wires[IDS.iter().position(|id| *id == from).unwrap_or(0)].push_back(forwarded);
    }

    /// Delivers messages from one shard to the other, by the current subscriptions.
    pub(super) fn hand(&mut self, from: usize) {
        let to = IDS[1 - from];
        while let Some(ForwardedMessage { message, left, groups }) = self.wires[from].pop_front() {
            for (id, options) in self.plain(&message.topic) {
                if left.is_none() && id == to {
                    self.deliver_plain(id, &options, &message);
                }
            }
            for group in groups {
                let members = self.members(&group);
                match members.iter().find(|(id, _)| *id == to) {
                    Some((id, options)) if left.is_some() => self.inherit(id, &group, options, &message),
                    Some((id, options)) => self.deliver_shared(id, &group, options, &message),
                    // The member has gone meanwhile: another one is picked.
                    None if !members.is_empty() && left != Some(0) => {
                        self.send_away(to, &message, Some(left.unwrap_or(HOPS_MAX) - 1), vec![group]);
                    }
                    None => {}
                }
            }
        }
    }

    /// Plain subscribers of a topic, in the order of filters.
    pub(super) fn plain(&self, topic: &str) -> Vec<(&'static str, SubscribeOptions)> {
        let mut found = self.matching(topic);
        found.retain(|(filter, ..)| !filter.is_shared);
        found.into_iter().map(|(_, id, options)| (id, options)).collect()
    }

    /// Shared groups that want a topic, in the order of filters.
    fn groups(&self, topic: &str) -> Vec<Filter> {
        let mut found: Vec<Filter> = self.matching(topic).into_iter().map(|(filter, ..)| filter).collect();
        found.retain(|filter| filter.is_shared);
        found.dedup();
        found
    }

    fn matching(&self, topic: &str) -> Vec<(Filter, &'static str, SubscribeOptions)> {
        let all = self.sessions.iter().flat_map(|(id, s)| s.subscriptions.iter().map(|own| (*id, own)));
        let fits = all.filter(|(_, (filter, _))| matches(&filter.text, topic));
        let mut found: Vec<_> = fits.map(|(id, (filter, options))| (filter.clone(), id, *options)).collect();
        found.sort_by_key(|(filter, ..)| filter.order());
        found
    }

    pub(super) fn deliver_plain(&mut self, id: &'static str, options: &SubscribeOptions, message: &Message) {
        // [MQTT-3.8.3-3]
        if options.no_local && message.publisher == id {
            return;
        }
        // [MQTT-3.3.1-12] [MQTT-3.3.1-13]
        let retain = options.retain_as_published && message.retain;
        let is_ordered = message.is_will && message.qos > 0;
        self.deliver(id, Delivery { is_ordered, ..Delivery::new(message.clone(), options, retain, &self.rules) });
    }

    fn members(&self, group: &Filter) -> Vec<(&'static str, SubscribeOptions)> {
        let options_of = |s: &Session| s.subscriptions.iter().find(|(f, _)| f == group).map(|(_, options)| *options);
        self.sessions.iter().filter_map(|(id, s)| Some((*id, options_of(s)?))).collect()
    }

    /// Picks any member [MQTT-4.8.2-4]. With acknowledged dispatch, connected members with capacity are preferred.
    pub(super) fn member(
        &self,
        group: &Filter,
        message: &Message,
        choices: &mut Choices,
    ) -> Option<(&'static str, SubscribeOptions)> {
        let rules = self.rules;
        let mut members = self.members(group);
        let mut prefer = |is_better: &dyn Fn(&Session) -> bool| {
            if members.iter().any(|(id, _)| is_better(&self.sessions[id])) {
                members.retain(|(id, _)| is_better(&self.sessions[id]));
            }
        };
        if rules.shared_ack {
            prefer(&|s| s.line.is_some());
            // The publisher's shard does not know the queues of another shard.
            if message.qos > 0 && rules.shards == 1 {
                prefer(&|s| s.queue.has_capacity(&message.topic, &rules));
            }
        }
        (!members.is_empty()).then(|| members[choices.of(members.len())])
    }

    /// Delivers a message that another member has left. It does not count against the queue limit of a connected member.
    pub(super) fn inherit(&mut self, id: &'static str, group: &Filter, options: &SubscribeOptions, message: &Message) {
        let session = self.session(id);
        session.queue.allowance += usize::from(session.line.is_some() && session.queue.len() > 0);
        self.deliver_shared(id, group, options, message);
    }

    fn deliver_shared(&mut self, id: &'static str, group: &Filter, options: &SubscribeOptions, message: &Message) {
        let retain = options.retain_as_published && message.retain;
        let delivery = Delivery::new(message.clone(), options, retain, &self.rules);
        self.deliver(id, Delivery { group: Some(group.clone()), ..delivery });
    }
}
