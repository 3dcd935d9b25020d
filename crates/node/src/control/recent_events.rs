//! The most recent cluster events, kept so that operators can investigate an incident afterwards.

use std::collections::VecDeque;

use cluster::member::State;
use cluster::{DownReason, Event, NodeName, WipeReason};

use crate::status::ClusterEvent;

const EVENTS_MAX: usize = 100;

/// The latest events, the oldest first.
#[derive(Default)]
pub(super) struct RecentEvents(VecDeque<ClusterEvent>);

impl RecentEvents {
    /// Records an event if it is relevant to operators. `own` is the name of this node.
    pub(super) fn record_event(&mut self, event: &Event, own: &NodeName, at: u64) {
        let (node, word, text) = match event {
            Event::Joined { name, .. } => (name, "joined", format!("{name} has become a member.")),
            Event::Renamed { name, was, .. } => (name, "renamed", format!("{was} is now called {name}.")),
            Event::Left { name, how, .. } => {
                let word = if *how == State::Cleaned { "autocleaned" } else { "left" };
                let how = match how {
                    State::Cleaned => "was absent for longer than cluster.autoclean allows",
                    State::ForcedOut => "was removed by an operator",
                    State::Replaced => "was replaced by a new node of the same name",
                    State::Left | State::Member => "has left the cluster",
                };
                (name, word, format!("{name} {how}."))
            }
            Event::Up { name, .. } => (name, "serves", format!("{name} is running.")),
            Event::Down { how: DownReason::Left, .. } => return,
            Event::Down { name, how: DownReason::Silent, .. } => {
                (name, "silent", format!("Nothing arrives from {name}."))
            }
            Event::Down { name, how, .. } => {
                let how = match how {
                    DownReason::Restarted => "has restarted",
                    DownReason::Refused => "does not run any more: its host refuses connections",
                    _ => "was stopped",
                };
                (name, "stopped", format!("{name} {how}."))
            }
            Event::Partition(names) => {
                let all: Vec<String> = names.iter().map(NodeName::to_string).collect();
                let text = format!("The network may be split: nothing arrives from {}.", all.join(", "));
                (names.first().unwrap_or(own), "split", text)
            }
            Event::Healed { together: true } => {
                (own, "healed", "All sides of the network split are together again.".to_owned())
            }
            Event::Healed { together: false } => {
                let text = "The network works again. `flockmq cluster heal` merges the sides of the split.";
                (own, "split", text.to_owned())
            }
            _ => return,
        };
        self.push(ClusterEvent { at, node: node.to_string(), event: word.to_owned(), text });
    }

    /// Records that this node joins or leaves a cluster.
    pub(super) fn record_join_or_leave(&mut self, why: &WipeReason, own: &NodeName, at: u64) {
        let (word, text) = match why {
            WipeReason::Join(name) => ("joined", format!("{own} joins the cluster of {name}.")),
            WipeReason::Leave => ("left", format!("{own} leaves its cluster.")),
            WipeReason::ForcedOut { by } => ("left", format!("{own} was removed from its cluster, says {by}.")),
        };
        self.push(ClusterEvent { at, node: own.to_string(), event: word.to_owned(), text });
    }

    fn push(&mut self, event: ClusterEvent) {
        if self.0.len() == EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(event);
    }

    pub(super) fn latest_first(&self) -> Vec<ClusterEvent> {
        self.0.iter().rev().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_events_are_kept_and_come_first() {
        let mut recent = RecentEvents::default();
        let name = |text| NodeName::parse(text).expect("a name");
        let (own, id) = (name("a@h"), cluster::NodeId([1; 16]));
        for number in 0..150 {
            recent.record_event(&Event::Joined { id, name: name("b@h") }, &own, number);
            recent.record_event(&Event::Identity, &own, number);
        }
        let left = Event::Left { id, name: name("b@h"), how: State::Cleaned, by_command: false };
        recent.record_event(&Event::Down { id, name: name("b@h"), how: DownReason::Left }, &own, 200);
        recent.record_event(&left, &own, 200);
        recent.record_join_or_leave(&WipeReason::Leave, &own, 201);
        let all = recent.latest_first();
        assert_eq!(all.len(), EVENTS_MAX);
        let words: Vec<(u64, &str)> = all.iter().map(|event| (event.at, &*event.event)).take(3).collect();
        assert_eq!(words, [(201, "left"), (200, "autocleaned"), (149, "joined")]);
    }
}
