//! A small, slow and simple model of a broker with two clients. It searches lists and stores nothing twice. Where MQTT allows
//! several results, the model asks for a choice, and the test tries every one.

mod deliver;
mod filter;
mod message;
mod packets;
mod queue;

use std::collections::{BTreeMap, VecDeque};

use crate::op::{ConnectOptions, Op, Rules, SubscribeOptions};
use filter::Filter;
use message::{Delivery, Message};
use queue::Queue;

pub use message::publish_line;

const NEVER: u32 = u32::MAX;

/// The choices of one run. [`Choices::next`] goes through all combinations.
#[derive(Default)]
pub struct Choices {
    taken: Vec<(usize, usize)>,
    at: usize,
}

impl Choices {
    fn of(&mut self, count: usize) -> usize {
        if count < 2 {
            return 0;
        }
        if self.at == self.taken.len() {
            self.taken.push((0, count));
        }
        self.at += 1;
        self.taken[self.at - 1].0
    }

    /// Moves on to the next combination. Returns false after the last one.
    pub fn next(&mut self) -> bool {
        self.at = 0;
        while let Some((taken, count)) = self.taken.pop() {
            if taken + 1 < count {
                self.taken.push((taken + 1, count));
                return true;
            }
        }
        false
    }
}

#[derive(Clone, Debug, PartialEq)]
struct Unacknowledged {
    id: u16,
    delivery: Delivery,
    /// The client has sent its PUBREC.
    released: bool,
    /// It was sent on the current connection.
    sent: bool,
}

#[derive(Clone, Debug, PartialEq)]
struct Replay {
    filter: String,
    options: SubscribeOptions,
    after: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
struct Connection {
    at: usize,
    v5: bool,
    capacity: usize,
    is_resumed: bool,
    heard: u64,
    /// Milliseconds of silence that end the connection; 0: no limit.
    silence: u64,
    expiry_asked: u32,
    packet_max: usize,
    /// The mountpoint: a prefix of all its topics and filters that the client does not see.
    mount: String,
    /// The topic aliases that the client has set.
    aliases: BTreeMap<u16, &'static str>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Session {
    line: Option<Connection>,
    expiry: u32,
    will: Option<(Message, u32)>,
    will_at: Option<u64>,
    ends_at: Option<u64>,
    subscriptions: Vec<(Filter, SubscribeOptions)>,
    window: Vec<Unacknowledged>,
    last_id: u16,
    queue: Queue,
    replays: VecDeque<Replay>,
    /// Packet identifiers of QoS 2 messages without PUBREL, and the times of their arrival.
    received: Vec<(u16, u64)>,
}

/// The state of a session that operators can see.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionView {
    pub id: String,
    pub connected: bool,
    pub subscriptions: usize,
    pub inflight: usize,
    pub queue: usize,
    pub awaiting_rel: usize,
}

/// Moves of a group message to another member, at most, if picked ones have gone.
const HOPS_MAX: u8 = 8;

/// A message in transit to the other shard.
#[derive(Clone, Debug, PartialEq)]
struct ForwardedMessage {
    message: Message,
    /// `Some`: the message is only for the groups, and may move on this many times. `None`: plain subscribers get it too.
    left: Option<u8>,
    /// Groups whose member on the other shard was picked.
    groups: Vec<Filter>,
}

#[derive(Clone, PartialEq)]
pub struct Model {
    rules: Rules,
    now: u64,
    sessions: BTreeMap<&'static str, Session>,
    retained: BTreeMap<String, Message>,
    /// Messages in transit from each shard to the other one.
    wires: [VecDeque<ForwardedMessage>; 2],
    /// The packets that each program has received in this step, as lines.
    pub out: [Vec<String>; 2],
}

impl Model {
    pub fn new(rules: Rules, now: u64) -> Model {
        Model {
            rules,
            now,
            sessions: BTreeMap::new(),
            retained: BTreeMap::new(),
            wires: Default::default(),
            out: Default::default(),
        }
    }

    pub fn shown(&self) -> Vec<SessionView> {
        let shown = |(id, s): (&&str, &Session)| SessionView {
            id: (*id).to_owned(),
            connected: s.line.is_some(),
            subscriptions: s.subscriptions.len(),
            inflight: s.window.len(),
            queue: s.queue.len(),
            // Lists show 0 for a session without connection.
            awaiting_rel: s.line.as_ref().map_or(0, |_| s.received.len()),
        };
        self.sessions.iter().map(shown).collect()
    }

    /// Performs one operation. `payload` is that of a PUBLISH.
    pub fn step(&mut self, op: &Op, payload: &str, choices: &mut Choices) {
        self.out = Default::default();
        match *op {
            Op::Connect { at, id, options } => self.connect(at, id, options, choices),
            Op::Wait { ms } => self.pass(ms, choices),
            Op::Forward { from } => self.hand(from),
            Op::ConnectAgain { at }
            | Op::Subscribe { at, .. }
            | Op::Unsubscribe { at, .. }
            | Op::Publish { at, .. }
            | Op::Ack { at, .. }
            | Op::Answer { at, .. }
            | Op::Ping { at }
            | Op::Disconnect { at, .. }
            | Op::Lose { at }
            | Op::Malformed { at } => {
                if let Some(id) = self.id_at(at) {
                    self.packet(id, op, payload, choices);
                }
            }
        }
    }

    fn id_at(&self, at: usize) -> Option<&'static str> {
        let is_it = |s: &Session| s.line.as_ref().is_some_and(|l| l.at == at);
        self.sessions.iter().find(|(_, s)| is_it(s)).map(|(id, _)| *id)
    }

    fn session(&mut self, id: &str) -> &mut Session {
        self.sessions.get_mut(id).expect("the session exists")
    }

    fn say(&mut self, id: &str, line: impl Into<String>) {
        if let Some(Connection { at, .. }) = self.sessions[id].line {
            self.out[at].push(line.into());
        }
    }

    /// [MQTT-3.1.2-24]
    fn takes(&self, id: &str, bytes: usize) -> bool {
        self.sessions[id].line.as_ref().is_some_and(|l| bytes <= l.packet_max)
    }

    fn mount(&self, id: &str) -> &str {
        self.sessions[id].line.as_ref().map_or("", |l| &l.mount)
    }

    fn is_v5(&self, id: &str) -> bool {
        self.sessions[id].line.as_ref().is_some_and(|l| l.v5)
    }

    fn connect(&mut self, at: usize, id: &'static str, options: ConnectOptions, choices: &mut Choices) {
        if let Some(before) = self.id_at(at) {
            self.end(before, choices);
        }
        if self.sessions.get(id).is_some_and(|s| s.line.is_some()) {
            // [MQTT-3.1.4-3]
            let cause = if options.clean { "Discarded" } else { "TakenOver" };
            self.close(id, "session_taken_over", cause, choices);
        }
        if options.clean && self.sessions.contains_key(id) {
            self.end_session(id, choices);
        }
        let now = self.now;
        let present = self.sessions.contains_key(id);
        let rules = self.rules;
        let asked = if options.receive_max == 0 { usize::from(u16::MAX) } else { usize::from(options.receive_max) };
        let own = if rules.inflight_max == 0 { usize::MAX } else { usize::from(rules.inflight_max) };
        let mount = rules.mounts[at].replace("%c", id);
        let session = self.sessions.entry(id).or_default();
        session.line = Some(Connection {
            at,
            v5: options.v5,
            capacity: own.min(asked),
            is_resumed: present,
            heard: now,
            silence: u64::from(options.keep_alive) * 1500,
            expiry_asked: options.expiry,
            packet_max: if options.packet_max == 0 { usize::MAX } else { options.packet_max as usize },
            mount: mount.clone(),
            aliases: BTreeMap::new(),
        });
        session.expiry = match (options.v5, options.clean) {
            (true, _) => options.expiry,
            (false, true) => 0,
            (false, false) => rules.session_expiry,
        };
        session.will = options.will.map(|will| {
            let message = Message {
                topic: format!("{mount}{}", will.topic),
                payload: format!("will of {id}"),
                qos: will.qos,
                retain: will.retain,
                created: now,
                expiry: None,
                publisher: id,
                is_will: true,
                followed_by: None,
            };
            (message, will.delay)
        });
        (session.will_at, session.ends_at) = (None, None);
        session.received.iter_mut().for_each(|(_, came)| *came = now);
        session.window.iter_mut().for_each(|f| f.sent = false);
        // The CONNACK has five bytes, and a property of three bytes for each limit.
        let told = [rules.awaiting_rel_max, rules.alias_max].into_iter().filter(|max| *max > 0).count();
        if !self.takes(id, 5 + 3 * told) {
            return self.give_up(id, choices);
        }
        self.say(id, if present { "CONNACK success present" } else { "CONNACK success" });
        self.send_again(id);
        self.release_again(id);
        self.pump(id);
    }

    /// Ends a connection with a reason.
    fn close(&mut self, id: &'static str, reason: &str, cause: &str, choices: &mut Choices) {
        if self.is_v5(id) {
            self.say(id, format!("DISCONNECT {reason}"));
        }
        self.say(id, format!("CLOSED {cause}"));
        self.end(id, choices);
    }

    /// Ends the connection of a client for which an answer is too large.
    fn give_up(&mut self, id: &'static str, choices: &mut Choices) {
        self.say(id, "CLOSED Refused(PacketTooLarge)");
        self.end(id, choices);
    }

    /// A connection has ended: sets the times of the will and of the session's end.
    fn end(&mut self, id: &'static str, choices: &mut Choices) {
        let (now, session) = (self.now, self.session(id));
        session.line = None;
        let after = |seconds: u32| now + u64::from(seconds) * 1000;
        // [MQTT-3.1.2-8] [MQTT-3.1.3-9]
        session.will_at = session.will.as_ref().map(|(_, delay)| after((*delay).min(session.expiry)));
        session.ends_at = (session.expiry != NEVER).then(|| after(session.expiry));
        if session.expiry > 0 {
            self.give_back_left_groups(id, choices);
        }
        self.due(id, choices);
    }

    /// Does what is due of a session without connection.
    fn due(&mut self, id: &'static str, choices: &mut Choices) {
        let now = self.now;
        if self.session(id).will_at.is_some_and(|at| at <= now) {
            self.session(id).will_at = None;
            self.leave_will(id, choices);
        }
        if self.session(id).ends_at.is_some_and(|at| at <= now) {
            self.end_session(id, choices);
        }
    }

    fn leave_will(&mut self, id: &str, choices: &mut Choices) {
        if let Some((will, _)) = self.session(id).will.take() {
            self.publish(&Message { created: self.now, ..will }, None, choices);
        }
    }

    fn end_session(&mut self, id: &'static str, choices: &mut Choices) {
        let Some(session) = self.sessions.remove(id) else { return };
        if let Some((will, _)) = session.will.clone() {
            self.publish(&Message { created: self.now, ..will }, None, choices);
        }
        // [MQTT-4.8.2-5]: messages of a group go to another member, except QoS 2 messages that were sent.
        let unacknowledged = session.window.iter().filter(|f| f.delivery.qos == 1).map(|f| &f.delivery);
        let waiting = session.queue.all().into_iter().filter(|l| l.qos > 0);
        let owed: Vec<Delivery> = unacknowledged.chain(waiting).cloned().collect();
        self.give_back(id, owed, choices);
    }

    /// Gives the messages of groups that a client has left to their other members; its window only if it is not connected.
    fn give_back_left_groups(&mut self, id: &'static str, choices: &mut Choices) {
        let is_member = |session: &Session, group: &Filter| session.subscriptions.iter().any(|(f, _)| f == group);
        let others = self.sessions.values().flat_map(|session| &session.subscriptions);
        let left: Vec<Filter> =
            others.map(|(f, _)| f.clone()).filter(|group| !is_member(&self.sessions[id], group)).collect();
        let is_given = |d: &Delivery| d.qos > 0 && d.group.as_ref().is_some_and(|group| left.contains(group));
        let session = self.session(id);
        let mut owed = Vec::new();
        if session.line.is_none() {
            let is_given = |d: &Delivery| d.qos == 1 && is_given(d);
            owed.extend(session.window.iter().map(|f| &f.delivery).filter(|d| is_given(d)).cloned());
            session.window.retain(|f| !is_given(&f.delivery));
        }
        owed.extend(session.queue.all().into_iter().filter(|d| is_given(d)).cloned());
        session.queue.remove(is_given);
        self.give_back(id, owed, choices);
    }

    fn give_back(&mut self, id: &'static str, owed: Vec<Delivery>, choices: &mut Choices) {
        for delivery in owed {
            let Some(group) = delivery.group else { continue };
            match self.member(&group, &delivery.message, choices) {
                Some((to, _)) if self.is_far(id, to) => {
                    self.send_away(id, &delivery.message, Some(HOPS_MAX), vec![group]);
                }
                Some((to, options)) => self.inherit(to, &group, &options, &delivery.message),
                None => {}
            }
        }
    }

    fn pass(&mut self, ms: u64, choices: &mut Choices) {
        let until = self.now + ms;
        loop {
            let await_rel = self.rules.await_rel_ms;
            let wish = |s: &Session| {
                let silent = s.line.as_ref().filter(|l| l.silence > 0).map(|l| l.heard + l.silence);
                let came = s.received.iter().map(|(_, came)| came + await_rel).min();
                let given_up = came.filter(|_| await_rel > 0 && s.line.is_some());
                let away = [s.will_at, s.ends_at].into_iter().flatten().min().filter(|_| s.line.is_none());
                [silent, given_up, away].into_iter().flatten().min()
            };
            let wishes: Vec<_> = self.sessions.iter().filter_map(|(id, s)| Some((wish(s)?, *id))).collect();
            let Some(first) = wishes.iter().map(|(at, _)| *at).min().filter(|at| *at <= until) else { break };
            self.now = self.now.max(first);
            let same: Vec<_> = wishes.into_iter().filter(|(at, _)| *at == first).collect();
            let (_, id) = same[choices.of(same.len())];
            let now = self.now;
            let session = self.session(id);
            let Some(line) = &session.line else {
                self.due(id, choices);
                continue;
            };
            let is_silent = line.silence > 0 && line.heard + line.silence <= now;
            if await_rel > 0 {
                session.received.retain(|(_, came)| came + await_rel > now);
            }
            if is_silent {
                // [MQTT-3.1.2-22]
                self.close(id, "keepalive_timeout", "KeepAlive", choices);
            }
        }
        self.now = until;
    }
}
