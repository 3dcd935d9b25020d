//! The acknowledged messages of one publisher, topic and QoS first reach each subscriber in their order. In the sink that holds for all
//! messages of a client. A refused message loses its place, and so does a message that a merge of two nodes imports.

use std::collections::{BTreeMap, BTreeSet};

use crate::quorum::history::{Audience, History};
use crate::rule::Row;
use crate::violation::{Verdict, require};

#[derive(Default)]
pub struct Order {
    latest: BTreeMap<(Audience, String), u64>,
    /// The latest message of each client in the sink.
    latest_rows: BTreeMap<u64, u64>,
    /// Messages that have reached somebody after a later one.
    late: BTreeSet<u64>,
}

impl Order {
    /// To be called for the first delivery to an audience.
    pub fn delivered(&mut self, history: &History, audience: Audience, number: u64) -> Verdict {
        // Messages can move between the members of a group, and each delayed message has a time of its own.
        if matches!(audience, Audience::Group | Audience::Workers | Audience::Late) {
            return Ok(());
        }
        let latest = self.latest.entry((audience, history.message(number).topic.clone())).or_default();
        let before = std::mem::replace(latest, number.max(*latest));
        self.note(history, number, before)
    }

    /// To be called before the row is recorded. Dead letters that are sent again come late.
    pub fn inserted(&mut self, history: &History, row: Row) -> Verdict {
        let latest = self.latest_rows.entry(row.client).or_default();
        let before = std::mem::replace(latest, row.message.max(*latest));
        if history.message(row.message).awaits_row && !row.is_bad() {
            self.note(history, row.message, before)
        } else {
            Ok(())
        }
    }

    /// A message may arrive before its acknowledgement.
    pub fn holds_for(&self, history: &History, number: u64) -> Verdict {
        require(!self.late.contains(&number) || history.message(number).acknowledged_at.is_none(), "order", || {
            format!("message {number} to {} has come after a later one", history.message(number).topic)
        })
    }

    fn note(&mut self, history: &History, number: u64, latest: u64) -> Verdict {
        let message = history.message(number);
        if number < latest && !message.was_refused && !history.forks.any_since(message.sent_at) {
            self.late.insert(number);
        }
        self.holds_for(history, number)
    }
}
