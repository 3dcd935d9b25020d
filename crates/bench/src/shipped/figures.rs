//! Collects and prints the figures of each round.

use std::collections::BTreeMap;

use super::brokers::Side;
use super::row::Row;
use crate::Fallible;
use crate::scenarios::{FAULTS, Metrics};
use crate::series::{Series, short};

pub(super) const CPU: &str = "cpu_us_per_message";
pub(super) const MEDIAN: &str = "p50_us";
pub(super) const P99: &str = "p99_us";

/// The figures of all brokers under one load.
pub(super) struct Figures {
    load: String,
    /// The names of the metrics to keep.
    names: &'static [&'static str],
    series: BTreeMap<(Side, &'static str), Series>,
}

impl Figures {
    pub fn new(load: &str, names: &'static [&'static str]) -> Figures {
        Figures { load: load.to_owned(), names, series: BTreeMap::new() }
    }

    /// Adds the outcome of a broker's turn. A faulty delivery or a refused message is an error.
    pub fn record(&mut self, side: Side, outcome: Fallible<Metrics>) -> Fallible<()> {
        let turn = format!("{}, round {}, {}", self.load, self.of(side, self.names[0]).0.len() + 1, side.name());
        let metrics = outcome.map_err(|e| format!("{turn}: {e}"))?;
        let mut faults = metrics.iter().filter(|(name, _)| FAULTS.contains(name) || *name == "refused");
        if let Some((fault, count)) = faults.find(|(_, count)| *count > 0.0) {
            return Err(format!("{turn}: {count} messages {fault}").into());
        }
        let mut shown = Vec::new();
        for &name in self.names {
            let &(_, value) = metrics.iter().find(|it| it.0 == name).ok_or_else(|| format!("{turn}: no {name}"))?;
            self.series.entry((side, name)).or_default().0.push(value);
            shown.push(format!("{name} {}", short(value)));
        }
        println!("{turn}: {}", shown.join(", "));
        Ok(())
    }

    /// Returns the values of all rounds. A broker that is missing has none.
    pub fn of(&self, side: Side, name: &'static str) -> Series {
        self.series.get(&(side, name)).cloned().unwrap_or_default()
    }

    pub fn row(&self, name: &'static str, words: &str) -> Row {
        Row::new(&format!("{}: {words}", self.load), self.of(Side::Ours, name), self.of(Side::Against, name))
    }

    pub fn row_beside(&self, peer: Side, name: &'static str, words: &str) -> Row {
        self.row(name, words).beside(peer.name(), self.of(peer, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_with_a_lost_or_refused_message_fails_and_does_not_count() {
        let mut figures = Figures::new("load", &[CPU]);
        figures.record(Side::Ours, Ok(vec![(CPU, 5.0), ("lost", 0.0)])).unwrap();
        for fault in ["lost", "refused"] {
            let error = figures.record(Side::Ours, Ok(vec![(CPU, 1.0), (fault, 3.0)])).unwrap_err();
            assert_eq!(error.to_string(), format!("load, round 2, Ours: 3 messages {fault}"));
        }
        assert_eq!(figures.of(Side::Ours, CPU).0, [5.0]);
    }
}
