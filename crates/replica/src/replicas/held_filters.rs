//! Tells each participant which filters hold publishers back in any session group of this node (decisions/memory.md#why-a-full-queue-holds-its-publishers).

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::Now;
use model::timing::replica::{ACTIVE_MS, SWEEP_STEP_MS};

use crate::instance::Replica;
use crate::shortage::holding::plain;
use crate::shortage::marks::Mark;

/// These filters, each with the time at which it last held.
#[derive(Default)]
pub(super) struct HeldFilters {
    seen: BTreeMap<Arc<str>, u64>,
    next_at: u64,
}

impl HeldFilters {
    /// Collects the filters from the participants, and gives all of them to each.
    pub fn update(&mut self, participants: &mut [Box<Replica>], now: Now) {
        if now.at < self.next_at {
            return;
        }
        self.next_at = now.at + SWEEP_STEP_MS / 2;
        let is_hold = |text: &&Arc<str>| &***text < Mark::Taken.prefix();
        for participant in participants.iter() {
            let of_upstream = participant.remote.guest.iter().flat_map(|it| it.refusing.iter().take_while(is_hold));
            for text in participant.sessions().refusing.keys().take_while(is_hold).chain(of_upstream) {
                if let (Mark::Full | Mark::Stalled, key) = Mark::split(text) {
                    self.seen.insert(plain(key).into(), now.at);
                }
            }
        }
        self.seen.retain(|_, at| now.at < *at + ACTIVE_MS);
        let held: Arc<[Arc<str>]> = self.seen.keys().cloned().collect();
        participants.iter_mut().for_each(|participant| participant.holds.held = held.clone());
    }
}
