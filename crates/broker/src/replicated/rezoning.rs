//! Gives absent sessions the limits and the expiry that their zones have now (ADR 0061). Nodes may have different settings, so the node
//! of the last connection decides. The leader stands in for a node that is no member any more.

use std::collections::BTreeMap;

use config::Zones;
use consensus::{Now, codec};
use mqtt::Version;

use super::notice::Mode;
use super::replica::{Replica, Tag};
use super::request::{Extension, Facts, QueueRules};
use crate::Gateway;
use crate::pending_conn::zone_expiry_secs;

/// Slots that one turn examines, and the bytes of requests at which it ends earlier.
const STEP_SLOTS: u32 = 4_096;
const STEP_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Rezoning {
    /// The rules and the expiry of each zone.
    zones: BTreeMap<String, (QueueRules, u32)>,
    /// The last pass has begun while this node was the leader or not, and with so many other members.
    began_as: Option<(bool, usize)>,
    /// The next slot of that pass.
    next: Option<u32>,
    pub needs_turn: bool,
}

impl Rezoning {
    /// All sessions are examined again.
    pub fn restart(&mut self) {
        self.began_as = None;
    }
}

impl Replica {
    /// A session whose zone is not among these keeps its limits.
    pub fn set_zones(&mut self, zones: &Zones) {
        let zones =
            zones.iter().map(|(name, zone)| (name.clone(), (QueueRules::of(zone), zone_expiry_secs(zone))));
        let zones = zones.collect();
        if self.rezoning.zones != zones {
            self.rezoning = Rezoning { zones, ..Rezoning::default() };
        }
    }

    pub(super) fn rezone(&mut self, now: Now) {
        let parted = std::mem::take(&mut self.group.machine_mut().parted);
        self.rezoning.needs_turn = false;
        if self.mode != Mode::Ready || !self.sessions().has_rules_3() || self.rezoning.zones.is_empty() {
            return self.rezoning.restart();
        }
        let (is_leader, mut requests) = (self.group.leader(now) == Some(self.node), Vec::new());
        let role = (is_leader, self.copying.members.len());
        if self.rezoning.began_as.replace(role) != Some(role) {
            self.rezoning.next = Some(0);
        }
        for slot in parted {
            self.put_limits(slot, is_leader, &mut requests);
            if requests.len() >= STEP_BYTES {
                self.rezoning.next = Some(0);
                break;
            }
        }
        if let Some(mut slot) = self.rezoning.next
            && !self.group.unconfirmed().any(|(tag, _)| matches!(tag, Tag::Limits))
        {
            let end = self.sessions().table.pages.end();
            let step_end = end.min(slot + STEP_SLOTS);
            while slot < step_end && requests.len() < STEP_BYTES {
                self.put_limits(slot, is_leader, &mut requests);
                slot += 1;
            }
            (self.rezoning.next, self.rezoning.needs_turn) = ((slot < end).then_some(slot), slot < end);
        }
        if !requests.is_empty() {
            self.group.propose(Tag::Limits, requests);
        }
    }

    /// Adds a request if the session in this slot is out of date, and this node decides about it.
    fn put_limits(&self, slot: u32, is_leader: bool, out: &mut Vec<u8>) -> Option<()> {
        let session = self.sessions().table.pages.get(slot).filter(|session| session.is_absent())?;
        if session.node != self.node && (!is_leader || self.copying.members.contains(&session.node)) {
            return None;
        }
        let facts: Facts<'_> = codec::take(&mut &*session.facts)?;
        let (queue, of_zone) = *self.rezoning.zones.get(facts.zone)?;
        let is_from_client =
            facts.level == Version::V5.level() && Gateway::of_listener(facts.listener).is_none();
        let own = session.rules.expiry;
        let expiry = if is_from_client || own == 0 { own } else { of_zone };
        ((queue, expiry) != (session.queue_rules(), own)).then(|| {
            Extension::Limit { id: &session.id, attached_in: session.attached_in, queue, expiry }.put(out)
        })
    }
}
