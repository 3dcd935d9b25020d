//! A client that has logged in: its frames become requests to the broker, and the broker's events become frames.

use std::collections::VecDeque;

use mqtt::packet::{AckKind, Publish};
use mqtt::session::packet_bytes_max;
use mqtt::{Now, Property, QoS, Reason, topic};

use super::fault::Fault;
use super::frame::{Command, Frame, Version};
use super::heart_beats::HeartBeats;
use super::login::{PERSISTENT_INFLIGHT_MAX, Terms};
use super::message::{self, Message};
use super::output::Output;
use super::parked::Parked;
use super::receipts::{Receipt, Receipts};
use super::subscriptions::{AckMode, Added, Subscription, Subscriptions};
use super::transactions::{Action, Transaction, Transactions};
use super::unacknowledged::{Answer, Unacknowledged};
use crate::session::{Access, End, Event, Loss, Request, SessionId, Sessions};

/// Output, beside one message of the largest size, above which messages are dropped. Back-pressure acts long before, unless many
/// ids multiply each message.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Milliseconds for which a session that ends waits for the broker's last verdicts.
const ENDING_MS: u64 = 60_000;

pub(super) struct Session {
    id: SessionId,
    pub client_id: Box<str>,
    pub beats: HeartBeats,
    receipts: Receipts,
    subscriptions: Subscriptions,
    pub unacknowledged: Unacknowledged,
    pub parked: Parked,
    /// Some parked messages may have a subscription now.
    has_new_destination: bool,
    transactions: Transactions,
    /// The rest of the current frame. The next frame waits for it.
    steps: VecDeque<Step>,
    step_bytes: usize,
    last_message_id: u64,
    /// No more frames are read. The session ends when the earlier ones are answered, or at this time.
    ending: Option<(End, Now)>,
}

enum Step {
    /// Waits until the broker has accepted all earlier requests.
    Barrier,
    Authorize(Box<str>),
    Publish(Message<'static>, Receipt),
    Subscribe(Box<str>, Added, Receipt),
    Answer(Answer),
    Confirm(Receipt),
}

impl Session {
    pub fn new(id: SessionId, assigned_id: Option<&str>, terms: &Terms) -> Session {
        let (subscriptions, unacknowledged) = if terms.is_persistent {
            (Subscriptions::persistent(), Unacknowledged::persistent(id))
        } else {
            (Subscriptions::default(), Unacknowledged::new(id))
        };
        Session {
            id,
            client_id: assigned_id.unwrap_or(&terms.client_id).into(),
            beats: terms.beats,
            receipts: Receipts::default(),
            subscriptions,
            unacknowledged,
            parked: Parked::default(),
            has_new_destination: false,
            transactions: Transactions::default(),
            steps: VecDeque::new(),
            step_bytes: 0,
            last_message_id: 0,
            ending: None,
        }
    }

    /// Goes on with the current frame. Returns whether the next one may follow.
    pub fn proceed(&mut self, fx: &mut dyn Sessions) -> bool {
        while self.ending.is_none() && !self.receipts.is_full() && fx.has_capacity(self.id) {
            if matches!(self.steps.front(), Some(Step::Barrier)) && !self.receipts.is_empty() {
                break;
            }
            let Some(step) = self.steps.pop_front() else { return true };
            self.run(step, fx);
            if self.steps.is_empty() {
                (self.steps, self.step_bytes) = (VecDeque::new(), 0);
            }
        }
        false
    }

    fn run(&mut self, step: Step, fx: &mut dyn Sessions) {
        match step {
            Step::Barrier => {}
            Step::Authorize(topic) => {
                let packet_id = self.receipts.ask(None);
                fx.request(self.id, Request::Authorize { packet_id, topic: &topic, access: Access::Publish });
            }
            Step::Publish(message, receipt) => {
                fx.request(self.id, message.request(self.receipts.ask(receipt)))
            }
            Step::Subscribe(filter, Added { identifier, options, .. }, receipt) => {
                let (packet_id, subscription_id) = (self.receipts.ask(receipt), Some(identifier));
                fx.request(
                    self.id,
                    Request::Subscribe { packet_id, filter: &filter, options, subscription_id },
                );
            }
            Step::Answer(answer) => self.unacknowledged.answer(answer, fx),
            Step::Confirm(receipt) => self.receipts.confirm(receipt),
        }
    }

    /// Handles a frame, after [`Session::proceed`] has allowed it.
    pub fn receive(
        &mut self,
        frame: &Frame<'_>,
        version: Version,
        now: Now,
        fx: &mut dyn Sessions,
    ) -> Result<(), Fault> {
        let [destination, receipt, transaction, id] =
            frame.values(["destination", "receipt", "transaction", "id"]);
        let receipt: Receipt = receipt.map(|text| version.unescape(text)).transpose()?.map(Into::into);
        let destination = || version.required("destination", destination);
        let name = || version.required("transaction", transaction);
        self.has_new_destination |= matches!(frame.command, Command::Subscribe | Command::Unsubscribe);
        match frame.command {
            Command::Send if transaction.is_some() => {
                let message = Message::new(destination()?, frame, version, fx.zone())?;
                return self.transactions.add(&name()?, Action::Send(message.into_owned()), receipt);
            }
            Command::Send => {
                let topic = destination()?;
                // EMQ X 4.4 delivers to `sms/+49`. MQTT cannot, and a RECEIPT would hide that loss.
                if !(topic::has_wildcard(&topic) && topic.split('/').any(|level| matches!(level, "+" | "#")))
                {
                    let message = Message::new(topic, frame, version, fx.zone())?;
                    fx.request(self.id, message.request(self.receipts.ask(receipt)));
                    return Ok(());
                }
                // EMQ X 4.4 confirms it like any message without a subscriber.
                tracing::debug!(clientid = &*self.client_id, ?topic, "a SEND to a wildcard reaches nobody");
            }
            Command::Subscribe => {
                let (filter, [mode]) = (destination()?, frame.values(["ack"]));
                let id = id.map_or_else(destination, |id| version.unescape(id))?;
                let added = self.subscriptions.add(&id, &filter, AckMode::parse(mode))?;
                // The earlier ids of the destination get their retained messages first.
                self.steps.extend((!added.is_first).then_some(Step::Barrier));
                self.steps.push_back(Step::Subscribe(filter.into(), added, receipt));
                return Ok(());
            }
            Command::Unsubscribe => {
                let unused = match (id, destination()) {
                    (None, Ok(filter)) => self.subscriptions.remove_destination(&filter),
                    _ => self.subscriptions.remove_id(&version.required("id", id)?),
                };
                if let Some(filter) = &unused {
                    fx.request(
                        self.id,
                        Request::Unsubscribe { packet_id: self.receipts.ask(receipt), filter },
                    );
                    return Ok(());
                }
            }
            Command::Ack | Command::Nack => {
                // No MESSAGE has the number 0.
                let number = id
                    .or_else(|| frame.values(["message-id"])[0])
                    .and_then(|id| id.trim().parse().ok())
                    .unwrap_or(0);
                let answer =
                    if frame.command == Command::Ack { Answer::Ack(number) } else { Answer::Nack(number) };
                if transaction.is_some() {
                    return self.transactions.add(&name()?, Action::Answer(answer), receipt);
                }
                self.unacknowledged.answer(answer, fx);
            }
            Command::Begin => self.transactions.begin(&name()?)?,
            Command::Commit => {
                return self.transactions.take(&name()?).map(|taken| self.commit(taken, receipt));
            }
            Command::Abort => drop(self.transactions.take(&name()?)?),
            Command::Disconnect => self.end(End::Normal, now),
            Command::Connect | Command::Stomp => return Err(Fault::Rule("The client is connected already")),
        }
        self.receipts.confirm(receipt);
        Ok(())
    }

    /// Nothing is published before the ACL has allowed all topics, and nothing is acknowledged before all is published.
    fn commit(&mut self, transaction: Transaction, receipt: Receipt) {
        let (mut frames, mut answers) = (Vec::new(), Vec::new());
        for (action, receipt) in transaction.actions {
            match action {
                Action::Send(message) => {
                    if !matches!(self.steps.back(), Some(Step::Authorize(last)) if **last == *message.topic) {
                        self.steps.push_back(Step::Authorize((*message.topic).into()));
                    }
                    frames.push(Step::Publish(message, receipt));
                }
                Action::Answer(answer) => {
                    frames.push(Step::Confirm(receipt));
                    answers.push(Step::Answer(answer));
                }
            }
        }
        for phase in [frames, answers].into_iter().filter(|phase| !phase.is_empty()) {
            self.steps.push_back(Step::Barrier);
            self.steps.extend(phase);
        }
        self.steps.push_back(Step::Confirm(receipt));
        self.step_bytes = transaction.bytes;
    }

    /// The receipt of the COMMIT in progress, for an ERROR that has none of its own.
    fn commit_receipt(&self) -> Option<&str> {
        if let Step::Confirm(receipt) = self.steps.back()? { receipt.as_deref() } else { None }
    }

    /// Queues the ERROR for a bad frame behind the receipts of earlier ones.
    pub fn refuse(&mut self, receipt: Receipt, fault: Fault, now: Now) {
        self.receipts.refuse(receipt, fault);
        self.end(End::ProtocolError, now);
    }

    pub fn end(&mut self, end: End, now: Now) {
        self.ending.get_or_insert((end, now.plus(ENDING_MS)));
    }

    pub fn handle(&mut self, event: Event<'_>, out: &mut Output, now: Now, fx: &mut dyn Sessions) {
        let (packet_id, reason) = match event {
            Event::Message(publish) => return self.deliver_or_park(&publish, out, now, fx),
            Event::Ack { kind: AckKind::Pubrel, packet_id, .. } => {
                return fx.request(self.id, Request::Ack { kind: AckKind::Pubcomp, packet_id });
            }
            Event::Ack { packet_id, reason, .. } | Event::Subscribed { packet_id, outcome: Err(reason) } => {
                (packet_id, reason)
            }
            Event::Subscribed { packet_id, .. } => (packet_id, Reason::Success),
            Event::Unsubscribed { packet_id } => {
                // The RECEIPT of UNSUBSCRIBE must not overtake the last messages.
                out.release_messages();
                (packet_id, Reason::Success)
            }
            Event::Connected { .. } | Event::Pong | Event::Capacity | Event::Ended(_) => return,
        };
        if reason.is_error() {
            self.receipts.decide(packet_id, Err(Fault::Refused(reason).into()));
            self.end(End::ProtocolError, now);
        } else {
            self.receipts.decide(packet_id, Ok(()));
        }
    }

    fn deliver_or_park(&mut self, publish: &Publish<'_>, out: &mut Output, now: Now, fx: &mut dyn Sessions) {
        self.deliver_parked(out, fx);
        match identifier(publish).filter(|identifier| self.subscriptions.is_inherited(*identifier)) {
            Some(identifier) => {
                let window = fx.zone().max_inflight.unwrap_or(u16::MAX).min(PERSISTENT_INFLIGHT_MAX);
                self.parked.add(identifier, publish, window.into(), now);
            }
            None => self.deliver(publish, out, fx),
        }
    }

    fn deliver_parked(&mut self, out: &mut Output, fx: &mut dyn Sessions) {
        if std::mem::take(&mut self.has_new_destination) {
            for message in self.parked.take(|identifier| !self.subscriptions.is_inherited(identifier)) {
                self.deliver(&message.view(), out, fx);
            }
        }
    }

    /// Reports the parked messages with QoS 0, which end with the connection.
    pub fn drop_parked(&mut self, fx: &mut dyn Sessions) {
        for message in self.parked.take(|_| true) {
            if let Publish { qos: qos @ QoS::AtMostOnce, topic, .. } = message.view() {
                fx.request(self.id, Request::Dropped { topic, qos, loss: Loss::Expired });
            }
        }
    }

    fn deliver(&mut self, publish: &Publish<'_>, out: &mut Output, fx: &mut dyn Sessions) {
        let dropped = |loss| Request::Dropped { topic: publish.topic, qos: publish.qos, loss };
        let identifier = identifier(publish);
        let stays = publish.qos > QoS::AtMostOnce
            && identifier.is_some_and(|it| self.subscriptions.keeps_unwanted(it));
        let receivers = match identifier {
            Some(identifier) => self.subscriptions.receivers(identifier, publish),
            // The node has subscribed for the client.
            None => &[Subscription { id: publish.topic.into(), mode: AckMode::Auto, identifier: 0 }],
        };
        if receivers.is_empty() && !stays {
            fx.request(self.id, dropped(Loss::Expired));
        } else if receivers.is_empty() {
            self.last_message_id += 1;
            self.unacknowledged.add(self.last_message_id, None, publish);
        }
        for subscription in receivers {
            if out.bytes() > OUTPUT_BYTES_MAX + packet_bytes_max(fx.zone()) {
                fx.request(self.id, dropped(Loss::QueueFull));
                break;
            }
            self.last_message_id += 1;
            let (mut frame, mut digits) = (out.message(), itoa::Buffer::new());
            let number = digits.format(self.last_message_id);
            frame.header("subscription", &subscription.id).header("message-id", number);
            if subscription.mode != AckMode::Auto {
                frame.header("ack", number);
                self.unacknowledged.add(self.last_message_id, Some(subscription), publish);
            }
            message::write(publish, &mut frame);
        }
        self.unacknowledged.finish(publish, fx);
    }

    /// Writes the receipts that are due, and then the messages. Returns the end of the session if that has come.
    pub fn answer(&mut self, out: &mut Output) -> Option<End> {
        let mut has_confirmed = false;
        while (self.ending.is_some() || !out.is_congested())
            && let Some((receipt, verdict)) = self.receipts.pop()
        {
            if let Err(fault) = verdict {
                out.error(&fault, receipt.as_deref().or(self.commit_receipt()));
                return Some(End::ProtocolError);
            }
            if matches!(self.ending, Some((End::Normal, _))) && self.receipts.is_empty() {
                // The receipt of DISCONNECT is the last frame.
                out.release_messages();
            }
            if let Some(receipt) = receipt {
                out.frame("RECEIPT").header("receipt-id", &receipt).end(&[]);
                has_confirmed = true;
            }
        }
        // As in EMQ X 4.4, a client gets the RECEIPT of a SEND before its own copy of the message.
        if has_confirmed || !self.receipts.is_awaited() {
            out.release_messages();
        }
        self.ending.filter(|_| self.receipts.is_empty()).map(|(end, _)| end)
    }

    /// Writes the last frames of a session that the broker has ended.
    pub fn ended(&mut self, reason: Reason, out: &mut Output, now: Now) {
        self.ending = Some((End::Lost, now));
        // EMQ X 4.4 tells a client nothing about a kick or a stop.
        let is_silent = matches!(reason, Reason::AdministrativeAction | Reason::ServerShuttingDown);
        if self.answer(out) != Some(End::ProtocolError) && !is_silent {
            out.error(&Fault::Refused(reason), self.receipts.first().or(self.commit_receipt()));
        }
    }

    /// Handles the timers. Returns the end of the session if that has come.
    pub fn expire(&mut self, out: &mut Output, now: Now, fx: &mut dyn Sessions) -> Option<End> {
        self.deliver_parked(out, fx);
        if let Some((_, topic)) = self.parked.stall().filter(|(at, _)| now >= *at) {
            out.error(&Fault::NotSubscribed(topic.into()), None);
            return Some(End::ProtocolError);
        }
        self.unacknowledged.waive(now, fx);
        if self.beats.send_at().is_some_and(|at| now >= at) {
            out.heart_beat();
            self.beats.sent_at = now;
        }
        self.deadline().filter(|(_, at)| now >= *at).map(|(end, _)| end)
    }

    fn deadline(&self) -> Option<(End, Now)> {
        self.ending.or(self.beats.give_up_at().map(|at| (End::TimedOut, at)))
    }

    pub fn wake_at(&self) -> Option<Now> {
        let stall_at = self.parked.stall().map(|(at, _)| at);
        [self.deadline().map(|(_, at)| at), self.beats.send_at(), self.unacknowledged.wake_at(), stall_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns whether [`Session::answer`] would get further.
    pub fn can_answer(&self, out: &Output) -> bool {
        match self.ending {
            Some(_) => self.receipts.has_verdict() || self.receipts.is_empty(),
            None => self.receipts.has_verdict() && !out.is_congested(),
        }
    }

    pub fn bytes(&self) -> usize {
        self.receipts.bytes()
            + self.subscriptions.bytes()
            + self.transactions.bytes()
            + self.parked.bytes()
            + self.step_bytes
    }
}

fn identifier(publish: &Publish<'_>) -> Option<u32> {
    publish.properties.find(|p| if let Property::SubscriptionId(id) = p { Some(id) } else { None })
}
