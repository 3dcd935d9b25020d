//! Keeps PUBACK and PUBREC in order: they are sent in the order in which the PUBLISH packets arrived [MQTT-4.6.0-2],
//! even if a later message is accepted first. While every PUBLISH is acknowledged immediately, nothing is stored.

use std::collections::VecDeque;

use crate::packet::AckKind;
use crate::{QoS, Reason};

/// Identifies a PUBLISH that has to be acknowledged exactly once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AckTicket {
    qos: QoS,
    packet_id: u16,
    number: u32,
    /// Number of following QoS 1 messages that this ticket also acknowledges. See [`AckQueue::defer_batch`].
    followers: u8,
}

impl AckTicket {
    /// Maximum number of messages that one ticket covers.
    pub const MESSAGES_MAX: usize = 1 + u8::MAX as usize;

    /// Returns the number of messages that the ticket covers.
    pub fn message_count(&self) -> usize {
        1 + usize::from(self.followers)
    }

    /// Returns the QoS of the packet. With QoS 0 no acknowledgement is sent.
    #[inline]
    pub fn qos(&self) -> QoS {
        self.qos
    }

    /// Returns the type of the acknowledgement, or `None` for QoS 0.
    pub(super) fn kind(&self) -> Option<AckKind> {
        match self.qos {
            QoS::AtMostOnce => None,
            QoS::AtLeastOnce => Some(AckKind::Puback),
            QoS::ExactlyOnce => Some(AckKind::Pubrec),
        }
    }

    /// Returns the packet identifier if the message has QoS 2.
    pub fn qos2_packet_id(&self) -> Option<u16> {
        (self.qos == QoS::ExactlyOnce).then_some(self.packet_id)
    }

    /// Returns the packet identifier, which has no meaning with QoS 0.
    pub fn packet_id(&self) -> u16 {
        self.packet_id
    }
}

/// Queue of PUBACKs and PUBRECs that must wait until earlier acknowledgements are sent.
#[derive(Debug, Default)]
pub(super) struct AckQueue {
    /// Number of the next ticket. Tickets of QoS 0 do not use up a number.
    next_number: u32,
    pending: Option<Box<PendingAcks>>,
}

#[derive(Debug, Default)]
struct PendingAcks {
    /// Unsent acknowledgements, ordered by ticket number. The reason code is `None` until the broker accepts or rejects.
    queue: VecDeque<(AckTicket, Option<Reason>)>,
    /// Number of QoS 1 messages in `queue`.
    qos1: usize,
}

impl AckQueue {
    pub(super) fn issue_ticket(&mut self, qos: QoS, packet_id: u16) -> AckTicket {
        let number = self.next_number;
        if qos > QoS::AtMostOnce {
            self.next_number = self.next_number.wrapping_add(1);
        }
        AckTicket { qos, packet_id, number, followers: 0 }
    }

    /// Returns the number of unsent acknowledgements.
    pub(super) fn len(&self) -> usize {
        self.pending.as_ref().map_or(0, |pending| pending.queue.len())
    }

    /// Returns the number of unsent PUBACKs.
    pub(super) fn pending_puback_count(&self) -> usize {
        self.pending.as_ref().map_or(0, |pending| pending.qos1)
    }

    /// Returns whether the PUBREC for this packet identifier is not sent yet.
    pub(super) fn is_pubrec_pending(&self, packet_id: u16) -> bool {
        let matches = |t: &AckTicket| t.packet_id == packet_id && t.qos == QoS::ExactlyOnce;
        self.pending.as_ref().is_some_and(|pending| pending.queue.iter().any(|(t, _)| matches(t)))
    }

    /// Reserves a place in the queue for an acknowledgement that follows later.
    pub(super) fn defer(&mut self, ticket: AckTicket) {
        if ticket.kind().is_some() {
            self.pending.get_or_insert_default().push(ticket, None);
        }
    }

    /// Defers the acknowledgement `first`, and those of the following QoS 1 packet ids `others`. Returns one ticket for all.
    pub(super) fn defer_batch(&mut self, first: AckTicket, others: impl Iterator<Item = u16>) -> AckTicket {
        let before = self.len();
        self.defer(first);
        for packet_id in others {
            let ticket = self.issue_ticket(QoS::AtLeastOnce, packet_id);
            self.defer(ticket);
        }
        let followers = u8::try_from(self.len() - before - 1).expect("the caller keeps `MESSAGES_MAX`");
        AckTicket { followers, ..first }
    }

    /// Sets the reason code of an acknowledgement. Calls `send`, in order, for each acknowledgement that can be sent now.
    pub(super) fn acknowledge(&mut self, ticket: AckTicket, reason: Reason, mut send: impl FnMut(AckTicket, Reason)) {
        if ticket.kind().is_none() {
            return;
        }
        let Some(pending) = &mut self.pending else { return send(ticket, reason) };
        match pending.find(ticket) {
            Some(at) => pending.queue.range_mut(at..at + ticket.message_count()).for_each(|it| it.1 = Some(reason)),
            None => pending.push(ticket, Some(reason)),
        }
        while let Some((ticket, Some(reason))) = pending.queue.front().copied() {
            pending.queue.pop_front();
            pending.qos1 -= usize::from(ticket.qos == QoS::AtLeastOnce);
            send(ticket, reason);
        }
        if pending.queue.is_empty() {
            self.pending = None;
        }
    }
}

impl PendingAcks {
    fn push(&mut self, ticket: AckTicket, reason: Option<Reason>) {
        self.qos1 += usize::from(ticket.qos == QoS::AtLeastOnce);
        self.queue.push_back((ticket, reason));
    }

    fn find(&self, ticket: AckTicket) -> Option<usize> {
        let first = self.queue.front()?.0.number;
        // Ticket numbers wrap around, so compare them by their distance from the first number in the queue, which is always
        // small.
        let distance = |t: &AckTicket| t.number.wrapping_sub(first);
        self.queue.binary_search_by_key(&distance(&ticket), |(t, _)| distance(t)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Issues a ticket for each identifier and acknowledges it immediately, except those in `deferred`. These are
    /// acknowledged at the end, in the order of `deferred`. Returns the identifiers in the order of sending.
    fn order(next_number: u32, ids: &[u16], deferred: &[u16]) -> Vec<u16> {
        let mut acks = AckQueue { next_number, pending: None };
        let (mut sent, mut later) = (Vec::new(), Vec::new());
        for id in ids {
            let ticket = acks.issue_ticket(QoS::AtLeastOnce, *id);
            if deferred.contains(id) {
                acks.defer(ticket);
                later.push(ticket);
            } else {
                acks.acknowledge(ticket, Reason::Success, |t, _| sent.push(t.packet_id));
            }
        }
        later.sort_by_key(|t| deferred.iter().position(|d| *d == t.packet_id));
        for ticket in later {
            acks.acknowledge(ticket, Reason::Success, |t, _| sent.push(t.packet_id));
        }
        assert_eq!((acks.len(), acks.pending_puback_count(), acks.pending.is_none()), (0, 0, true));
        sent
    }

    /// [MQTT-4.6.0-2]
    #[test]
    fn acknowledgements_are_sent_in_the_order_of_arrival() {
        let orders: [&[u16]; 5] = [&[], &[1], &[2, 1], &[5, 3, 1], &[1, 2, 3, 4, 5]];
        for deferred in orders {
            for next_number in [0, u32::MAX - 2] {
                assert_eq!(order(next_number, &[1, 2, 3, 4, 5], deferred), [1, 2, 3, 4, 5], "{deferred:?}");
            }
        }
    }

    #[test]
    fn the_ticket_of_a_burst_answers_all_its_messages_in_their_turn() {
        let (mut acks, mut sent) = (AckQueue { next_number: u32::MAX - 2, pending: None }, Vec::new());
        let [earlier, burst, later] = [&[1][..], &[2, 3, 4], &[5, 6]].map(|ids| {
            let first = acks.issue_ticket(QoS::AtLeastOnce, ids[0]);
            acks.defer_batch(first, ids[1..].iter().copied())
        });
        assert_eq!((acks.pending_puback_count(), burst.message_count()), (6, 3));
        let (full, fine) = (Reason::QuotaExceeded, Reason::Success);
        for (ticket, reason, count) in [(burst, full, 0), (earlier, fine, 4), (later, fine, 6)] {
            acks.acknowledge(ticket, reason, |t, reason| sent.push((t.packet_id, reason)));
            assert_eq!(sent.len(), count);
        }
        assert_eq!(sent, [(1, fine), (2, full), (3, full), (4, full), (5, fine), (6, fine)]);
    }

    #[test]
    fn qos_0_messages_are_not_acknowledged() {
        let mut acks = AckQueue::default();
        let first = acks.issue_ticket(QoS::ExactlyOnce, 9);
        acks.defer(first);
        let none = acks.issue_ticket(QoS::AtMostOnce, 0);
        acks.defer(none);
        acks.acknowledge(none, Reason::Success, |_, _| panic!("QoS 0 is not acknowledged"));
        assert!(acks.is_pubrec_pending(9) && !acks.is_pubrec_pending(0));
        assert_eq!(acks.len(), 1);
    }
}
