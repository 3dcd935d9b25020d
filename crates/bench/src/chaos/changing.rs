//! The session of the subscriber that ends and renews its subscription at random times, also after a refusal.

use std::sync::atomic::Ordering;
use std::time::Instant;

use super::Run;
use super::checker::Event;
use super::client::Session;
use super::subscriber::Subscriber;
use super::workload::{CHANGING, SUBSCRIBERS};
use crate::dice::Dice;
use crate::wire::{Packet, subscribe, unsubscribe};

pub(super) struct ChangingSubscriber {
    subscriber: Subscriber,
    dice: Dice,
    /// The time of the next change. `None` while the last one waits for its answer.
    due_at: Option<Instant>,
}

impl ChangingSubscriber {
    pub fn new(seed: u64) -> ChangingSubscriber {
        ChangingSubscriber { subscriber: Subscriber::new(CHANGING), dice: Dice::new(seed, "changes"), due_at: None }
    }
}

impl Session for ChangingSubscriber {
    fn receive(&mut self, run: &Run, packet: Packet<'_>, out: &mut Vec<u8>) {
        if matches!(packet, Packet::ConnAck { .. } | Packet::SubAck { .. } | Packet::UnsubAck { .. }) {
            self.due_at = Some(Instant::now() + self.dice.millis(0..1500));
        }
        match packet {
            // A new session begins with a SUBSCRIBE.
            Packet::ConnAck { session_present: false, .. } => {
                self.due_at = None;
                run.history.record(SUBSCRIBERS[CHANGING].login.client_id, Event::Changing);
                self.subscriber.receive(run, packet, out);
            }
            Packet::UnsubAck { reasons } if reasons.iter().all(|reason| *reason < 0x80) => {
                run.history.record(SUBSCRIBERS[CHANGING].login.client_id, Event::Unsubscribed);
            }
            _ => self.subscriber.receive(run, packet, out),
        }
    }

    fn poll(&mut self, run: &Run, out: &mut Vec<u8>) {
        if !run.is_publishing.load(Ordering::Relaxed) || self.due_at.take_if(|at| *at <= Instant::now()).is_none() {
            return;
        }
        let (spec, subscribes) = (&SUBSCRIBERS[CHANGING], self.dice.roll(0..2) == 0);
        run.history.record(spec.login.client_id, Event::Changing);
        if subscribes {
            subscribe(out, spec.login.version, 1, &[spec.filter], spec.qos);
        } else {
            unsubscribe(out, spec.login.version, 1, spec.filter);
        }
    }
}
