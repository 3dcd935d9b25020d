//! The fate of each message and session of a run, and the verdict.

use serde_json::{Value, json};

use crate::Fallible;

/// The numbered messages for one subscriber. They all have the same publisher.
#[derive(Default)]
pub(super) struct Ledger {
    messages: Vec<Fate>,
    highest_arrived: usize,
    /// Messages that were acknowledged and have not arrived.
    pub missing: u64,
}

#[derive(Default)]
struct Fate {
    is_acknowledged: bool,
    arrivals: u16,
    /// Its first copy came after a later message.
    is_late: bool,
}

impl Ledger {
    /// Returns the number of a new message.
    pub fn add(&mut self) -> usize {
        self.messages.push(Fate::default());
        self.messages.len() - 1
    }

    pub fn acknowledge(&mut self, number: usize) {
        self.messages[number].is_acknowledged = true;
        self.missing += u64::from(self.messages[number].arrivals == 0);
    }

    /// Returns `None` if no such message was sent.
    pub fn arrive(&mut self, number: usize) -> Option<()> {
        let fate = self.messages.get_mut(number)?;
        if fate.arrivals == 0 {
            fate.is_late = number < self.highest_arrived;
            self.missing -= u64::from(fate.is_acknowledged);
        }
        fate.arrivals = fate.arrivals.saturating_add(1);
        self.highest_arrived = self.highest_arrived.max(number);
        Some(())
    }

    pub fn count(&self, totals: &mut Totals) {
        totals.lost += self.missing;
        for fate in &self.messages {
            totals.acknowledged += u64::from(fate.is_acknowledged);
            totals.reordered += u64::from(fate.is_acknowledged && fate.is_late);
            totals.duplicates += u64::from(fate.arrivals.saturating_sub(1));
        }
    }

    /// Describes the first acknowledged message that is lost or late.
    pub fn fault(&self) -> Option<String> {
        let number = self.messages.iter().position(|it| it.is_acknowledged && (it.arrivals == 0 || it.is_late))?;
        let fate = if self.messages[number].is_late { "late" } else { "lost" };
        Some(format!("message {number} of {} is {fate}", self.messages.len()))
    }
}

#[derive(Default)]
pub(super) struct Totals {
    pub acknowledged: u64,
    /// Messages whose PUBACK had an error.
    pub refused: u64,
    pub lost: u64,
    pub reordered: u64,
    pub duplicates: u64,
    /// Deliveries that nobody has sent to their receiver.
    pub foreign: u64,
    pub sessions_lost: u64,
    pub wills: u64,
    pub reconnects: u64,
    /// Of one client.
    pub reconnects_max: u64,
    pub failed_connects: u64,
}

impl Totals {
    fn json(&self) -> Value {
        json!({
            "acknowledged": self.acknowledged, "refused": self.refused, "lost": self.lost, "reordered": self.reordered,
            "duplicates": self.duplicates, "foreign": self.foreign, "sessions_lost": self.sessions_lost, "wills": self.wills,
            "reconnects": self.reconnects, "reconnects_max": self.reconnects_max, "failed_connects": self.failed_connects,
        })
    }

    /// Prints the counts, and fails if the broker has broken a promise.
    pub fn judge(&self) -> Fallible<()> {
        println!("{}", self.json());
        match self.lost + self.reordered + self.foreign + self.sessions_lost {
            0 if self.acknowledged == 0 => Err("no message was acknowledged".into()),
            0 => Ok(()),
            _ => Err("sessions or acknowledged messages were lost, reordered or changed".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_copies_of_acknowledged_messages_must_arrive_in_order() {
        let cases: [(&[usize], _); 5] = [
            (&[0, 2], (0, 0, 0)),
            (&[0, 2, 0, 1], (0, 0, 1)),
            (&[2, 0], (0, 1, 0)),
            (&[0, 1], (1, 0, 0)),
            (&[], (2, 0, 0)),
        ];
        for (arrivals, expected) in cases {
            let (mut ledger, mut totals) = (Ledger::default(), Totals::default());
            let [first, _, last] = [(); 3].map(|()| ledger.add());
            ledger.acknowledge(first);
            for &number in arrivals {
                ledger.arrive(number).unwrap();
            }
            ledger.acknowledge(last);
            ledger.count(&mut totals);
            assert_eq!((totals.lost, totals.reordered, totals.duplicates), expected, "{arrivals:?}");
            assert_eq!(totals.judge().is_ok(), matches!(expected, (0, 0, _)));
        }
    }
}
