//! A client that has logged in: its frames become requests to the broker, and the broker's events become frames.

use std::collections::VecDeque;

use mqtt::packet::{AckKind, Publish};
use mqtt::session::packet_bytes_max;
use mqtt::{Now, Property, QoS, Reason, topic};

use super::fault::Fault;
use super::frame::{Command, Frame, Version};
use super::heart_beats::HeartBeats;
use super::login::{ConnectParameters, PERSISTENT_INFLIGHT_MAX};
use super::message::{self, Message};
use super::output::Output;
use super::parked::ParkedMessages;
use super::receipts::{Receipt, ReceiptQueue};
use super::subscriptions::{AckMode, AddedSubscription, Subscription, Subscriptions};
use super::transactions::{Transaction, TransactionAction, Transactions};
use super::unacknowledged::{AckOrNack, UnacknowledgedFrames};
use crate::session::{Access, EndReason, Event, LossReason, Request, SessionId, Sessions};

/// Messages are dropped when the output exceeds this many bytes plus one message of the largest size. Back-pressure normally
/// starts much earlier, unless each message is copied for many subscription ids.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Milliseconds for which a closing session waits for the broker's last answers.
const ENDING_MS: u64 = 60_000;

pub(super) struct Session {
    id: SessionId,
    pub client_id: Box<str>,
    pub beats: HeartBeats,
    receipts: ReceiptQueue,
    subscriptions: Subscriptions,
    pub unacknowledged: UnacknowledgedFrames,
    pub parked: ParkedMessages,
    /// True after a SUBSCRIBE or UNSUBSCRIBE, so that the messages that wait for a subscription are checked again.
    has_new_destination: bool,
    transactions: Transactions,
    /// The remaining steps of the current frame. The next frame waits until they are done.
    steps: VecDeque<FrameStep>,
    step_bytes: usize,
    last_message_id: u64,
    /// Set when the session is closing: no more frames are read, and it ends when the earlier ones are answered, or at this
    /// time.
    ending: Option<(EndReason, Now)>,
}

enum FrameStep {
    /// Waits until the broker has accepted all earlier requests.
    Barrier,
    Authorize(Box<str>),
    Publish(Message<'static>, Receipt),
    Subscribe(Box<str>, AddedSubscription, Receipt),
    Answer(AckOrNack),
    Confirm(Receipt),
}

impl Session {
    pub fn new(id: SessionId, assigned_id: Option<&str>, terms: &ConnectParameters) -> Session {
        let (subscriptions, unacknowledged) = if terms.is_persistent {
            (Subscriptions::persistent(), UnacknowledgedFrames::persistent(id))
        } else {
            (Subscriptions::default(), UnacknowledgedFrames::new(id))
        };
        Session {
            id,
            client_id: assigned_id.unwrap_or(&terms.client_id).into(),
            beats: terms.beats,
            receipts: ReceiptQueue::default(),
            subscriptions,
            unacknowledged,
            parked: ParkedMessages::default(),
            has_new_destination: false,
            transactions: Transactions::default(),
            steps: VecDeque::new(),
            step_bytes: 0,
            last_message_id: 0,
            ending: None,
        }
    }

    /// Runs the remaining steps of the current frame. Returns whether the next frame may be read.
    pub fn run_pending_steps(&mut self, fx: &mut dyn Sessions) -> bool {
        while self.ending.is_none() && !self.receipts.is_full() && fx.has_capacity(self.id) {
            if matches!(self.steps.front(), Some(FrameStep::Barrier)) && !self.receipts.is_empty() {
                break;
            }
            let Some(step) = self.steps.pop_front() else { return true };
            self.run_step(step, fx);
            if self.steps.is_empty() {
                (self.steps, self.step_bytes) = (VecDeque::new(), 0);
            }
        }
        false
    }

    fn run_step(&mut self, step: FrameStep, fx: &mut dyn Sessions) {
        match step {
            FrameStep::Barrier => {}
            FrameStep::Authorize(topic) => {
                let packet_id = self.receipts.push_pending(None);
                fx.request(self.id, Request::Authorize { packet_id, topic: &topic, access: Access::Publish });
            }
            FrameStep::Publish(message, receipt) => {
                fx.request(self.id, message.publish_request(self.receipts.push_pending(receipt)))
            }
            FrameStep::Subscribe(filter, AddedSubscription { identifier, options, .. }, receipt) => {
                let (packet_id, subscription_id) = (self.receipts.push_pending(receipt), Some(identifier));
                fx.request(self.id, Request::Subscribe { packet_id, filter: &filter, options, subscription_id });
            }
            FrameStep::Answer(answer) => self.unacknowledged.handle_ack_or_nack(answer, fx),
            FrameStep::Confirm(receipt) => self.receipts.push_confirmed(receipt),
        }
    }

    /// Handles a frame, after [`Session::run_pending_steps`] has returned true.
    pub fn receive(
        &mut self,
        frame: &Frame<'_>,
        version: Version,
        now: Now,
        fx: &mut dyn Sessions,
    ) -> Result<(), Fault> {
        let [destination, receipt, transaction, id] =
            frame.header_values(["destination", "receipt", "transaction", "id"]);
        let receipt: Receipt = receipt.map(|text| version.unescape(text)).transpose()?.map(Into::into);
        let destination = || version.unescape_required("destination", destination);
        let name = || version.unescape_required("transaction", transaction);
        self.has_new_destination |= matches!(frame.command, Command::Subscribe | Command::Unsubscribe);
        match frame.command {
            Command::Send if transaction.is_some() => {
                let message = Message::new(destination()?, frame, version, fx.zone())?;
                return self.transactions.add(&name()?, TransactionAction::Send(message.into_owned()), receipt);
            }
            Command::Send => {
                let topic = destination()?;
                // A destination such as `sms/+49` gets an ERROR. It is valid in EMQ X 4.4 but is no valid MQTT topic, and a
                // RECEIPT would hide that the message is lost.
                if !(topic::has_wildcard(&topic) && topic.split('/').any(|level| matches!(level, "+" | "#"))) {
                    let message = Message::new(topic, frame, version, fx.zone())?;
                    fx.request(self.id, message.publish_request(self.receipts.push_pending(receipt)));
                    return Ok(());
                }
                // EMQ X 4.4 confirms a SEND to a wildcard filter like any message that has no subscriber.
                tracing::debug!(clientid = &*self.client_id, ?topic, "a SEND to a wildcard reaches nobody");
            }
            Command::Subscribe => {
                let (filter, [mode]) = (destination()?, frame.header_values(["ack"]));
                let id = id.map_or_else(destination, |id| version.unescape(id))?;
                let added = self.subscriptions.add(&id, &filter, AckMode::parse(mode))?;
                // Wait until earlier subscriptions to the same destination have got their retained messages.
                self.steps.extend((!added.is_first).then_some(FrameStep::Barrier));
                self.steps.push_back(FrameStep::Subscribe(filter.into(), added, receipt));
                return Ok(());
            }
            Command::Unsubscribe => {
                let unused = match (id, destination()) {
                    (None, Ok(filter)) => self.subscriptions.remove_destination(&filter),
                    _ => self.subscriptions.remove_id(&version.unescape_required("id", id)?),
                };
                if let Some(filter) = &unused {
                    fx.request(
                        self.id,
                        Request::Unsubscribe { packet_id: self.receipts.push_pending(receipt), filter },
                    );
                    return Ok(());
                }
            }
            Command::Ack | Command::Nack => {
                // An unreadable id becomes 0, which matches no MESSAGE.
                let number = id
                    .or_else(|| frame.header_values(["message-id"])[0])
                    .and_then(|id| id.trim().parse().ok())
                    .unwrap_or(0);
                let answer =
                    if frame.command == Command::Ack { AckOrNack::Ack(number) } else { AckOrNack::Nack(number) };
                if transaction.is_some() {
                    return self.transactions.add(&name()?, TransactionAction::Answer(answer), receipt);
                }
                self.unacknowledged.handle_ack_or_nack(answer, fx);
            }
            Command::Begin => self.transactions.begin(&name()?)?,
            Command::Commit => {
                return self.transactions.take(&name()?).map(|taken| self.commit(taken, receipt));
            }
            Command::Abort => drop(self.transactions.take(&name()?)?),
            Command::Disconnect => self.end(EndReason::Normal, now),
            Command::Connect | Command::Stomp => return Err(Fault::Rule("The client is connected already")),
        }
        self.receipts.push_confirmed(receipt);
        Ok(())
    }

    /// Queues the steps of a COMMIT: first the ACL checks of all topics, then all publishes, and then the ACKs and NACKs.
    fn commit(&mut self, transaction: Transaction, receipt: Receipt) {
        let (mut frames, mut answers) = (Vec::new(), Vec::new());
        for (action, receipt) in transaction.actions {
            match action {
                TransactionAction::Send(message) => {
                    if !matches!(self.steps.back(), Some(FrameStep::Authorize(last)) if **last == *message.topic) {
                        self.steps.push_back(FrameStep::Authorize((*message.topic).into()));
                    }
                    frames.push(FrameStep::Publish(message, receipt));
                }
                TransactionAction::Answer(answer) => {
                    frames.push(FrameStep::Confirm(receipt));
                    answers.push(FrameStep::Answer(answer));
                }
            }
        }
        for phase in [frames, answers].into_iter().filter(|phase| !phase.is_empty()) {
            self.steps.push_back(FrameStep::Barrier);
            self.steps.extend(phase);
        }
        self.steps.push_back(FrameStep::Confirm(receipt));
        self.step_bytes = transaction.bytes;
    }

    /// The receipt of the COMMIT in progress, for an ERROR whose own frame has no receipt.
    fn commit_receipt(&self) -> Option<&str> {
        if let FrameStep::Confirm(receipt) = self.steps.back()? { receipt.as_deref() } else { None }
    }

    /// Queues the ERROR for a bad frame behind the receipts of earlier frames.
    pub fn refuse(&mut self, receipt: Receipt, fault: Fault, now: Now) {
        self.receipts.push_refused(receipt, fault);
        self.end(EndReason::ProtocolError, now);
    }

    pub fn end(&mut self, end: EndReason, now: Now) {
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
            self.receipts.set_outcome(packet_id, Err(Fault::Refused(reason).into()));
            self.end(EndReason::ProtocolError, now);
        } else {
            self.receipts.set_outcome(packet_id, Ok(()));
        }
    }

    fn deliver_or_park(&mut self, publish: &Publish<'_>, out: &mut Output, now: Now, fx: &mut dyn Sessions) {
        self.deliver_parked(out, fx);
        match subscription_identifier(publish)
            .filter(|identifier| self.subscriptions.is_from_earlier_connection(*identifier))
        {
            Some(identifier) => {
                let window = fx.zone().max_inflight.unwrap_or(u16::MAX).min(PERSISTENT_INFLIGHT_MAX);
                self.parked.add(identifier, publish, window.into(), now);
            }
            None => self.deliver(publish, out, fx),
        }
    }

    fn deliver_parked(&mut self, out: &mut Output, fx: &mut dyn Sessions) {
        if std::mem::take(&mut self.has_new_destination) {
            for message in self.parked.take(|identifier| !self.subscriptions.is_from_earlier_connection(identifier)) {
                self.deliver(&message.as_publish(), out, fx);
            }
        }
    }

    /// Reports the QoS 0 messages that still wait for a SUBSCRIBE as dropped, because they end with the connection.
    pub fn drop_parked(&mut self, fx: &mut dyn Sessions) {
        for message in self.parked.take(|_| true) {
            if let Publish { qos: qos @ QoS::AtMostOnce, topic, .. } = message.as_publish() {
                fx.request(self.id, Request::Dropped { topic, qos, loss: LossReason::Expired });
            }
        }
    }

    fn deliver(&mut self, publish: &Publish<'_>, out: &mut Output, fx: &mut dyn Sessions) {
        let dropped = |loss| Request::Dropped { topic: publish.topic, qos: publish.qos, loss };
        let identifier = subscription_identifier(publish);
        let stays =
            publish.qos > QoS::AtMostOnce && identifier.is_some_and(|it| self.subscriptions.leaves_unacknowledged(it));
        let receivers = match identifier {
            Some(identifier) => self.subscriptions.subscriptions_for_message(identifier, publish),
            // A message without an identifier comes from a subscription that the node has made for the client.
            None => &[Subscription { id: publish.topic.into(), mode: AckMode::Auto, identifier: 0 }],
        };
        if receivers.is_empty() && !stays {
            fx.request(self.id, dropped(LossReason::Expired));
        } else if receivers.is_empty() {
            self.last_message_id += 1;
            self.unacknowledged.add(self.last_message_id, None, publish);
        }
        for subscription in receivers {
            if out.bytes() > OUTPUT_BYTES_MAX + packet_bytes_max(fx.zone()) {
                fx.request(self.id, dropped(LossReason::QueueFull));
                break;
            }
            self.last_message_id += 1;
            let (mut frame, mut digits) = (out.begin_message(), itoa::Buffer::new());
            let number = digits.format(self.last_message_id);
            frame.header("subscription", &subscription.id).header("message-id", number);
            if subscription.mode != AckMode::Auto {
                frame.header("ack", number);
                self.unacknowledged.add(self.last_message_id, Some(subscription), publish);
            }
            message::finish_message_frame(publish, &mut frame);
        }
        self.unacknowledged.ack_unless_tracked(publish, fx);
    }

    /// Writes the receipts that are due, and then the messages. Returns the reason if the session must end now.
    pub fn write_receipts(&mut self, out: &mut Output) -> Option<EndReason> {
        let mut has_confirmed = false;
        while (self.ending.is_some() || !out.is_congested())
            && let Some((receipt, verdict)) = self.receipts.pop()
        {
            if let Err(fault) = verdict {
                out.write_error(&fault, receipt.as_deref().or(self.commit_receipt()));
                return Some(EndReason::ProtocolError);
            }
            if matches!(self.ending, Some((EndReason::Normal, _))) && self.receipts.is_empty() {
                // The receipt of DISCONNECT is the last frame.
                out.release_messages();
            }
            if let Some(receipt) = receipt {
                out.begin_frame("RECEIPT").header("receipt-id", &receipt).finish_with_body(&[]);
                has_confirmed = true;
            }
        }
        // As in EMQ X 4.4, a client gets the RECEIPT of a SEND before its own copy of the message.
        if has_confirmed || !self.receipts.is_receipt_awaited() {
            out.release_messages();
        }
        self.ending.filter(|_| self.receipts.is_empty()).map(|(end, _)| end)
    }

    /// Writes the last frames of a session that the broker has ended.
    pub fn handle_broker_end(&mut self, reason: Reason, out: &mut Output, now: Now) {
        self.ending = Some((EndReason::Lost, now));
        // EMQ X 4.4 sends no ERROR when a client is kicked or the node stops.
        let is_silent = matches!(reason, Reason::AdministrativeAction | Reason::ServerShuttingDown);
        if self.write_receipts(out) != Some(EndReason::ProtocolError) && !is_silent {
            out.write_error(&Fault::Refused(reason), self.receipts.first_receipt().or(self.commit_receipt()));
        }
    }

    /// Handles the timers. Returns the reason if the session must end now.
    pub fn expire(&mut self, out: &mut Output, now: Now, fx: &mut dyn Sessions) -> Option<EndReason> {
        self.deliver_parked(out, fx);
        if let Some((_, topic)) = self.parked.stall_deadline().filter(|(at, _)| now >= *at) {
            out.write_error(&Fault::NotSubscribed(topic.into()), None);
            return Some(EndReason::ProtocolError);
        }
        self.unacknowledged.auto_ack_oldest(now, fx);
        if self.beats.send_at().is_some_and(|at| now >= at) {
            out.write_heart_beat();
            self.beats.sent_at = now;
        }
        self.deadline().filter(|(_, at)| now >= *at).map(|(end, _)| end)
    }

    fn deadline(&self) -> Option<(EndReason, Now)> {
        self.ending.or(self.beats.timeout_at().map(|at| (EndReason::TimedOut, at)))
    }

    pub fn wake_at(&self) -> Option<Now> {
        let stall_at = self.parked.stall_deadline().map(|(at, _)| at);
        [self.deadline().map(|(_, at)| at), self.beats.send_at(), self.unacknowledged.wake_at(), stall_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns whether [`Session::write_receipts`] would make progress.
    pub fn can_write_receipts(&self, out: &Output) -> bool {
        match self.ending {
            Some(_) => self.receipts.has_first_outcome() || self.receipts.is_empty(),
            None => self.receipts.has_first_outcome() && !out.is_congested(),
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

fn subscription_identifier(publish: &Publish<'_>) -> Option<u32> {
    publish.properties.find(|p| if let Property::SubscriptionId(id) = p { Some(id) } else { None })
}
