//! The will of a lost client arrives, once and not before its delay. The will of a clean session is promised from the time at which the
//! Raft log has its copy, and may come twice around a failure.

use std::collections::BTreeMap;

use crate::quorum::history::Forks;
use crate::quorum::troubles::Troubles;
use crate::violation::{Verdict, require};

const NAME: &str = "wills";
/// Milliseconds without trouble in which the Raft log gets the copy of a will.
const COPY_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Persistent,
    /// With the delay in milliseconds.
    Delayed(u64),
    Clean,
}

struct Will {
    kind: Kind,
    /// The time of the CONNECT.
    sent_at: u64,
    is_promised: bool,
    /// The packet identifier of its first delivery.
    packet_id: Option<u16>,
}

/// By their topics. Each client with a will connects once.
#[derive(Default)]
pub struct Wills {
    all: BTreeMap<String, Will>,
    /// Wills of clean sessions that may have no copy yet, with the time of their CONNACK.
    uncopied: Vec<(String, u64)>,
}

impl Wills {
    pub fn sent(&mut self, topic: &str, kind: Kind, now: u64) {
        self.all.insert(topic.into(), Will { kind, sent_at: now, is_promised: false, packet_id: None });
    }

    pub fn accepted(&mut self, topic: &str, now: u64) {
        match self.all.get_mut(topic) {
            Some(Will { kind: Kind::Clean, .. }) => self.uncopied.push((topic.into(), now)),
            other => other.into_iter().for_each(|will| will.is_promised = true),
        }
    }

    pub fn expect_copied(&mut self, now: u64, troubles: &Troubles) {
        for (topic, _) in self.uncopied.extract_if(.., |(_, at)| now >= *at + COPY_MS) {
            self.all
                .entry(topic)
                .and_modify(|will| will.is_promised = !troubles.any_since(will.sent_at.saturating_sub(COPY_MS)));
        }
    }

    pub fn kind(&self, topic: &str) -> Option<Kind> {
        self.all.get(topic).map(|will| will.kind)
    }

    /// A will comes again if its PUBACK is lost, with the same packet identifier. With another one it was published twice.
    pub fn delivered(&mut self, topic: &str, packet_id: u16, forks: &Forks, troubles: &Troubles, now: u64) -> Verdict {
        let Some(will) = self.all.get_mut(topic) else {
            return require(false, NAME, || format!("no client had the will {topic}"));
        };
        let delay = if let Kind::Delayed(delay) = will.kind { delay } else { 0 };
        require(now >= will.sent_at + delay, NAME, || format!("the will {topic} has come before its delay"))?;
        let may_repeat =
            forks.any_since(will.sent_at) || (will.kind == Kind::Clean && troubles.any_since(will.sent_at));
        require(*will.packet_id.get_or_insert(packet_id) == packet_id || may_repeat, NAME, || {
            format!("the will {topic} was published twice")
        })
    }

    pub fn all_arrived(&self) -> Verdict {
        self.all.iter().try_for_each(|(topic, will)| {
            require(!will.is_promised || will.packet_id.is_some(), NAME, || {
                format!("the will {topic} ({:?}) never came", will.kind)
            })
        })
    }
}
