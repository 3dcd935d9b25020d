//! The measured values of a comparison, and the ratios between them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::load::{FAULTS, Goal, Load, Metric};
use crate::series::Series;
use crate::tables;

/// The metric whose ratio to the baseline must settle.
pub(crate) const SPEED: &str = "per_cpu_second";

type ByName<T> = BTreeMap<String, T>;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Results {
    /// Name and version of each broker. The last one is the subject, which is compared with the others.
    pub brokers: Vec<(String, String)>,
    /// The time and the command of each run that has added values.
    pub commands: Vec<String>,
    /// Descriptions of failed runs, by load.
    pub failures: ByName<Vec<String>>,
    /// The value of each round, by load, broker and metric.
    values: ByName<ByName<ByName<Vec<f64>>>>,
}

impl Results {
    /// Adds a broker as the new subject.
    pub fn add_broker(&mut self, name: &str, version: &str) {
        self.brokers.retain(|(known, _)| known != name);
        self.brokers.push((name.to_owned(), version.to_owned()));
    }

    /// Adds the value of the next round.
    pub fn add(&mut self, load: &str, broker: &str, metric: &str, value: f64) {
        let metrics = self.values.entry(load.to_owned()).or_default().entry(broker.to_owned()).or_default();
        metrics.entry(metric.to_owned()).or_default().push(value);
    }

    pub fn remove(&mut self, load: &str) {
        self.values.remove(load);
        self.failures.remove(load);
    }

    /// Returns the loads that have values.
    pub fn loads(&self) -> impl Iterator<Item = &'static Load> {
        tables::all().filter(|load| self.values.contains_key(load.name))
    }

    pub fn subject(&self) -> &str {
        self.brokers.last().map_or("", |(name, _)| name)
    }

    /// Returns all brokers, the subject first.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.brokers.iter().rev().map(|(name, _)| name.as_str())
    }

    pub fn peers(&self) -> impl Iterator<Item = &str> {
        self.names().skip(1)
    }

    pub fn series(&self, load: &str, broker: &str, metric: &str) -> Series {
        let values = self.values.get(load).and_then(|brokers| brokers.get(broker)?.get(metric));
        Series(values.cloned().unwrap_or_default())
    }

    /// Returns values of the subject.
    pub fn own(&self, load: &str, metric: &str) -> Series {
        self.series(load, self.subject(), metric)
    }

    /// Returns how many times better the subject is than a peer.
    pub fn lead(&self, load: &str, peer: &str, metric: &Metric) -> Series {
        let (own, other) = (self.own(load, metric.metric), self.series(load, peer, metric.metric));
        match metric.goal {
            Goal::Higher => own.over(&other),
            Goal::Lower => other.over(&own),
            Goal::Ratio | Goal::Neither => Series::default(),
        }
    }

    /// Returns a value of the subject relative to the baseline of a load.
    pub fn share(&self, load: &Load, metric: &str) -> Series {
        let share = |baseline| self.own(load.name, metric).over(&self.own(baseline, metric));
        load.baseline.map(share).unwrap_or_default()
    }

    /// True if a ratio is unsettled that uses the values of this broker in this load.
    pub fn is_unsettled(&self, load: &Load, broker: &str) -> bool {
        let against = |peer: &str| load.metrics.iter().any(|metric| self.lead(load.name, peer, metric).is_unsettled());
        if broker != self.subject() {
            return against(broker);
        }
        let mut related = self.loads().filter(|other| other.name == load.name || other.baseline == Some(load.name));
        let mut ratios = load.metrics.iter().filter(|metric| metric.goal == Goal::Ratio);
        self.peers().any(against)
            || related.any(|other| self.share(other, SPEED).is_unsettled())
            || ratios.any(|metric| self.own(load.name, metric.metric).is_unsettled())
    }

    /// Describes the failed runs, overloaded brokers and faulty deliveries of a load.
    pub fn problems(&self, load: &str) -> Vec<String> {
        let mut problems = self.failures.get(load).cloned().unwrap_or_default();
        for broker in self.names() {
            if let Some(share) = self.series(load, broker, "rate_share").median().filter(|share| *share < 0.9) {
                problems.push(format!("{broker} delivered only {:.0} % of the offered rate", share * 100.0));
            }
            for fault in FAULTS {
                let count: f64 = self.series(load, broker, fault).0.iter().sum();
                problems.extend((count > 0.0).then(|| format!("{broker}: {count} messages {fault}")));
            }
        }
        problems
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::tables::named;

    /// Returns results with these speeds of loads and brokers.
    pub fn speeds(rows: &[(&str, &str, &[f64])]) -> Results {
        let mut results = Results::default();
        for (load, broker, values) in rows {
            results.add_broker(broker, "1");
            values.iter().for_each(|&value| results.add(load, broker, SPEED, value));
        }
        results
    }

    #[test]
    fn a_ratio_above_one_is_better_for_high_and_low_goals() {
        let results = speeds(&[("shared", "peer", &[5.0]), ("shared", "ours", &[20.0])]);
        let lead = |peer, goal| results.lead("shared", peer, &Metric { metric: SPEED, words: "", goal }).median();
        assert_eq!([lead("peer", Goal::Higher), lead("peer", Goal::Lower)], [Some(4.0), Some(0.25)]);
        assert_eq!([lead("peer", Goal::Neither), lead("absent", Goal::Higher)], [None, None]);
        assert_eq!(serde_json::from_str::<Results>(&serde_json::to_string(&results).unwrap()).unwrap(), results);
    }

    #[test]
    fn only_the_two_sides_of_an_unsettled_ratio_need_more_rounds() {
        let rows: [(_, _, &[f64]); 4] = [
            ("pairs-q0", "peer", &[1.0, 2.0, 1.0]),
            ("pairs-q0", "ours", &[4.0, 8.0, 4.0]),
            ("local-q0", "ours", &[4.0, 8.0, 4.0]),
            ("across-q0", "ours", &[2.0, 2.0, 2.0]),
        ];
        let results = speeds(&rows);
        assert_eq!(results.share(named("across-q0").unwrap(), SPEED).0, [0.5, 0.25, 0.5]);
        let unsettled = rows.map(|(load, broker, _)| results.is_unsettled(named(load).unwrap(), broker));
        assert_eq!(unsettled, [false, true, false, true]);
    }

    #[test]
    fn each_baseline_is_a_load_without_a_baseline() {
        for baseline in tables::all().filter_map(|load| load.baseline) {
            assert_eq!(named(baseline).unwrap().baseline, None);
        }
    }
}
