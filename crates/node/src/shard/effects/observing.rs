//! The effects of a shard that go to its observers.

use broker::{BackpressureLookup, ConnId, DropReason, Event, ObserverEffects, Ticket};
use mqtt::{Message, MessageRef};

use super::ShardEffects;
use crate::shard::disconnects;
use crate::shard::history::PastEventKind;
use crate::shard::message::{ShardCommand, ShardMessage};
use crate::shard::observers::AckHold;
use crate::shard::output::InputPause;

impl ObserverEffects for ShardEffects {
    fn report_event(&mut self, event: Event<'_>) {
        self.observers.notify(&event, self.epoch);
        match event {
            Event::Connected { client, .. } => {
                self.denials.forget(client.id());
                self.shared.cut_off.admit(client.id());
                self.record_client_history(client.id(), PastEventKind::Connected, client.identity().peer);
            }
            Event::Disconnected { client, cause, .. } => {
                disconnects::log_client_disconnected(&client.identity(), cause, self.bad_packet.take());
                self.record_client_history(client.id(), PastEventKind::Disconnected(cause), client.identity().peer);
            }
            Event::Connack { request: &broker::ConnectRequest { client, .. }, reason } if reason.is_error() => {
                self.traffic.turned_away += u64::from(reason == mqtt::Reason::ServerBusy);
                self.record_client_history(client.client_id, PastEventKind::Refused(reason), client.peer);
                disconnects::log_client_refused(&client, reason);
            }
            Event::Denied { client, operation, topic } => {
                self.denials.record_denial(client.id(), operation, topic, self.epoch.0);
                let operation = if operation.is_publish() { "publish" } else { "subscribe" };
                tracing::warn!(clientid = client.id(), topic, "the rules do not allow a client to {operation}");
            }
            Event::ExclusiveLost { client, filter } => {
                tracing::warn!(
                    client = client.id(),
                    filter,
                    "two clients had a filter for themselves, on two sides of a cut: this one's subscription ends, as it was the later"
                );
            }
            _ => {}
        }
    }

    fn rewrite(&self, original: broker::Rewritable<'_>, by: broker::ClientNames<'_>) -> broker::Rewritten {
        self.observers.list.iter().find_map(|(_, it)| it.rewrite(original, by).transpose()).transpose()
    }

    fn auto_subscriptions(&self, client: broker::Profile<'_>) -> Vec<(String, mqtt::packet::SubscriptionOptions)> {
        self.observers.list.iter().flat_map(|(_, it)| it.auto_subscriptions(client)).collect()
    }

    fn is_server_made_filter(&self, filter: &str, to: broker::ClientNames<'_>) -> bool {
        self.observers.list.iter().any(|(_, it)| it.may_have_subscribed(filter, to))
    }

    fn feature_message(&mut self, id: u64, message: &mqtt::MessageRef<'_>) {
        self.observers.deliver_message(id, message, self.epoch);
    }

    fn next_follow_up(&mut self, cause: Option<ConnId>) -> Option<Message> {
        let message = self.observers.next_follow_up()?;
        if let Some(conn) = cause.filter(|_| !self.lanes.have_capacity()) {
            self.observers.follow_up_topics.entry(conn.0).or_default().push(message.view().topic.to_owned());
        } else if self.lanes.have_capacity() {
            self.observers.follow_up_topics.clear();
        }
        Some(message)
    }

    fn preview_follow_ups(&self, event: &Event<'_>, of: BackpressureLookup<'_>) -> Result<Vec<Message>, DropReason> {
        self.observers.preview(event, self.epoch, of)
    }

    fn drain_records(&mut self, take: impl FnMut(&mut broker::replica::Records)) {
        self.observers.take_records(take);
    }

    fn pass_ticket_to_observers(&mut self, ticket: Ticket) {
        let sender = self.siblings[usize::from(self.destination.number())].sender.clone();
        self.observers.share_ack_hold(AckHold(Box::new(move || {
            sender.send(ShardMessage::Release(ticket, mqtt::Reason::Success))
        })));
    }

    fn review(
        &mut self,
        client: broker::Profile<'_>,
        message: &MessageRef<'_>,
        postpone: impl FnOnce() -> broker::PostponedMessage,
    ) -> bool {
        let Some(review) = self.observers.review(Some(client), message, self.epoch) else { return false };
        let postponed = postpone();
        if let Some(conn) = postponed.conn() {
            self.output(conn).pause = InputPause::Review;
        }
        let Some(id) = self.reviews.start_review(postponed) else { return false };
        let home = self.siblings[usize::from(self.destination.number())].clone();
        review(Box::new(move |revision| home.tell(ShardCommand::Reviewed(Box::new((id, revision))))));
        true
    }

    fn review_skipped(&mut self, client: Option<broker::Profile<'_>>, message: &MessageRef<'_>) {
        self.observers.review_skipped(client, message, self.epoch);
    }
}
