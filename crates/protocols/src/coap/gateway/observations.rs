//! The observations of a client, one for each filter. A peer has one CON in flight at a time (RFC 7641 §4.5.1).

use mqtt::packet::{AckKind, Publish, RetainHandling, SubscriptionOptions};
use mqtt::{Now, Property, QoS, Reason};

use super::downloads::Downloads;
use super::exchange::{Exchange, Root};
use super::observation::{Observation, ObservationStatus};
use super::peers::UnconfirmedNotification;
use super::turn::ClientEnvironment;
use super::values::ValueOwner;
use crate::coap::code;
use crate::coap::message::Header;
use crate::datagram::Peer;
use crate::session::{LossReason, Request};

const OBSERVATIONS_MAX: usize = 256;
const SUBSCRIPTION_ID_MAX: u32 = 268_435_455;

/// The observations of a client.
#[derive(Default)]
pub struct Observations {
    list: Vec<Observation>,
    /// A subscription id is not reused soon, since messages for an ended observation may still arrive.
    last_subscription_id: u32,
}

impl Observations {
    /// Adds, renews or moves an observation, and subscribes. The error is a CoAP response code.
    pub fn register(
        &mut self,
        exchange: &Exchange,
        format: u16,
        packet_id: u16,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> Result<(), u8> {
        let filter = &*exchange.resource.topic;
        let known = self.list.iter().position(|observation| *observation.resource.topic == *filter);
        let index = known.or_else(|| self.add(exchange, turn)).ok_or(code::UNAVAILABLE)?;
        let observation = &mut self.list[index];
        // As in EMQ X 4.4, a renewal gets the retained messages again only if it comes from another port.
        let is_renewal = known.is_some() && observation.peer == exchange.peer;
        let retain_handling = if is_renewal { RetainHandling::IfNew } else { RetainHandling::Always };
        observation.renew(exchange, downloads, turn);
        observation.format = format;
        let options = SubscriptionOptions { retain_handling, ..SubscriptionOptions::default() };
        turn.send_to_broker(Request::Subscribe {
            packet_id,
            filter,
            options,
            subscription_id: Some(observation.subscription_id),
        });
        Ok(())
    }

    fn add(&mut self, exchange: &Exchange, turn: &ClientEnvironment<'_>) -> Option<usize> {
        let index = Some(self.list.len()).filter(|count| *count < OBSERVATIONS_MAX)?;
        let held = self.list.iter().map(|observation| observation.lease.bytes()).sum();
        let lease =
            turn.shared.observations.try_reserve(size_of::<Observation>() + exchange.resource.topic.len(), held)?;
        self.last_subscription_id = self.last_subscription_id % SUBSCRIPTION_ID_MAX + 1;
        self.list.reserve_exact(1);
        self.list.push(Observation::new(exchange, self.last_subscription_id, lease));
        Some(index)
    }

    /// The Observe number and the content format for the response to a registration, if its observation still exists.
    pub fn registration_response_options(&self, exchange: &Exchange) -> Option<(u32, u16)> {
        let Exchange { peer, resource, header, .. } = exchange;
        let observation =
            self.list.iter().find(|it| it.resource == *resource && it.peer == *peer && it.token == header.token)?;
        Some((observation.first_sequence, observation.format))
    }

    /// Ends the observation of a filter, and returns it if there was one.
    pub fn cancel(
        &mut self,
        filter: &str,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> Option<Observation> {
        let index = self.list.iter().position(|observation| *observation.resource.topic == *filter)?;
        Some(self.remove(index, LossReason::Rejected, downloads, turn))
    }

    /// Ends and returns the observation of a topic under `/ps` whose content format has changed (§4.2).
    pub fn end_on_format_change(
        &mut self,
        topic: &str,
        owner: ValueOwner,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> Option<Observation> {
        let index = self.list.iter().position(|it| it.resource.root == Root::Ps && *it.resource.topic == *topic)?;
        turn.shared.values.find(owner, topic).filter(|value| value.format != self.list[index].format)?;
        let observation = self.remove(index, LossReason::Rejected, downloads, turn);
        observation.send_end(code::NOT_ACCEPTABLE, turn);
        Some(observation)
    }

    /// Queues a message for the observations whose subscription ids it carries.
    pub fn deliver(&mut self, message: &Publish<'_>, owner: ValueOwner, turn: &mut ClientEnvironment<'_>) {
        let Publish { topic, payload, packet_id, .. } = *message;
        let held: usize = self.list.iter().map(Observation::queued_bytes).sum();
        let mut is_wanted = false;
        for property in message.properties.iter() {
            if let Property::SubscriptionId(id) = property
                && let Some(observation) = self.list.iter_mut().find(|observation| observation.subscription_id == id)
            {
                is_wanted = true;
                if observation.resource.root == Root::Ps {
                    turn.shared.values.update(owner, &observation.resource.topic, payload, turn.now);
                }
                observation.push(topic, payload, held.saturating_sub(observation.queued_bytes()), turn);
            }
        }
        if !is_wanted {
            turn.report_dropped(topic, LossReason::Expired);
        }
        // `upgrade_qos`, or a subscription by the server, can bring a higher QoS than 0.
        match message.qos {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => turn.send_to_broker(Request::Ack { kind: AckKind::Puback, packet_id }),
            QoS::ExactlyOnce => turn.send_to_broker(Request::Ack { kind: AckKind::Pubrec, packet_id }),
        }
    }

    /// Sends all notifications that may go now, the oldest first.
    pub fn send(&mut self, downloads: &mut Downloads, turn: &mut ClientEnvironment<'_>) {
        loop {
            let busy = self.list.iter().filter(|observation| observation.retransmit_at().is_some());
            let mut busy_peers: Option<Vec<Peer>> = None;
            let ready = self.list.iter().enumerate().filter_map(|(index, observation)| {
                let (arrival, at) =
                    observation.peek_next_notification(downloads).filter(|_| observation.retransmit_at().is_none())?;
                let busy_peers =
                    busy_peers.get_or_insert_with(|| busy.clone().map(|observation| observation.peer).collect());
                (at <= turn.now && !busy_peers.contains(&observation.peer)).then_some((arrival, index))
            });
            let Some((_, index)) = ready.min() else { return };
            self.list[index].send(downloads, turn);
        }
    }

    /// Handles the ACK or RST of a CON, and returns the observation that it has ended.
    pub fn handle_reply(
        &mut self,
        from: &Peer,
        reply: Header,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> Option<Observation> {
        let index = self.list.iter().position(|observation| observation.matches_reply(from, reply))?;
        let before = self.list[index].peer;
        if self.list[index].handle_reply(from, reply, downloads, turn) == ObservationStatus::Gone {
            return Some(self.remove(index, LossReason::Rejected, downloads, turn));
        }
        for sibling in self.list.iter_mut().filter(|it| it.peer == before && it.retransmit_at().is_none()) {
            (sibling.peer, sibling.is_verified) = (*from, true);
        }
        None
    }

    /// Handles the RST of a NON, and returns the observation that it has ended.
    pub fn handle_reset(
        &mut self,
        from: &Peer,
        sent: UnconfirmedNotification,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> Option<Observation> {
        let index = self
            .list
            .iter()
            .position(|it| it.subscription_id == sent.subscription_id && it.peer == *from && it.token == sent.token)?;
        Some(self.remove(index, LossReason::Rejected, downloads, turn))
    }

    /// Retransmits the CONs that are due. Stops at the first observation that has no tries left, and ends and returns it.
    pub fn retransmit(
        &mut self,
        latest: &Peer,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> Option<Observation> {
        let index = self
            .list
            .iter_mut()
            .position(|observation| observation.retransmit(latest, turn) == ObservationStatus::Gone)?;
        Some(self.remove(index, LossReason::Expired, downloads, turn))
    }

    /// Ends all observations with the session. If the node is leaving, sends 5.03, so that observers register again (§3.2).
    pub fn end(self, reason: Reason, downloads: &mut Downloads, turn: &mut ClientEnvironment<'_>) {
        for mut observation in self.list {
            observation.end(LossReason::Expired, downloads, turn);
            if !matches!(reason, Reason::SessionTakenOver | Reason::AdministrativeAction) {
                observation.send_end(code::UNAVAILABLE, turn);
            }
        }
    }

    pub fn wake_at(&self, downloads: &Downloads, now: Now) -> Option<Now> {
        let delay = |observation: &Observation| {
            observation.peek_next_notification(downloads).map(|(_, at)| at).filter(|at| *at > now)
        };
        self.list.iter().filter_map(|observation| observation.retransmit_at().or_else(|| delay(observation))).min()
    }

    pub fn is_peer_verified(&self, peer: &Peer) -> bool {
        self.list.iter().any(|observation| observation.is_verified && observation.peer == *peer)
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    fn remove(
        &mut self,
        index: usize,
        loss: LossReason,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> Observation {
        let mut observation = self.list.remove(index);
        self.list.shrink_to_fit();
        observation.end(loss, downloads, turn);
        observation
    }
}
