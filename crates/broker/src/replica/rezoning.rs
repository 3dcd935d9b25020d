//! Updates offline sessions to the current limits and expiry of their zones (ADR 0061). Nodes may have different settings,
//! so the node of the last connection decides. The server of a guest applies the guest's zones. The leader decides for a
//! node that is no longer a member.

use std::collections::BTreeMap;

use config::Zones;
use consensus::{Now, codec};
use mqtt::Version;

use super::notice::ReplicaMode;
use super::request::{ConnectionFacts, Extension, QueueRules};
use crate::Gateway;
use crate::clients::pending_conn::zone_expiry_secs;
use crate::replica::instance::{ProposalOrigin, Replica};

/// Maximum number of session slots that one step examines. A step ends earlier when its requests reach `STEP_BYTES`.
const STEP_SLOTS: u32 = 4_096;
const STEP_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct ZoneLimitUpdater {
    /// The rules and the expiry of each zone.
    zones: BTreeMap<String, (QueueRules, u32)>,
    /// Whether this node was the leader when the last pass began, and the number of other members at that time.
    began_as: Option<(bool, usize)>,
    /// The next session slot that the running pass examines.
    next: Option<u32>,
    pub needs_turn: bool,
}

impl ZoneLimitUpdater {
    /// Makes the next pass examine all sessions again.
    pub fn restart(&mut self) {
        self.began_as = None;
    }

    pub fn list_zones(&self) -> Vec<(String, QueueRules, u32)> {
        self.zones.iter().map(|(name, (queue, expiry))| (name.clone(), *queue, *expiry)).collect()
    }
}

impl Replica {
    /// Sets the current zones. A session whose zone is not among them keeps its limits.
    pub fn set_zones(&mut self, zones: &Zones) {
        let zones =
            zones.iter().map(|(name, zone)| (name.clone(), (QueueRules::from_zone(zone), zone_expiry_secs(zone))));
        let zones = zones.collect();
        if self.rezoning.zones != zones {
            self.rezoning = ZoneLimitUpdater { zones, ..ZoneLimitUpdater::default() };
        }
    }

    pub(super) fn update_zone_limits(&mut self, now: Now) {
        let parted = std::mem::take(&mut self.group.machine_mut().parted);
        self.rezoning.needs_turn = false;
        if self.mode != ReplicaMode::Ready
            || self.is_guest()
            || !self.sessions().has_rules_3()
            || self.rezoning.zones.is_empty()
        {
            return self.rezoning.restart();
        }
        let (is_leader, mut requests) = (self.group.leader(now) == Some(self.node), Vec::new());
        let role = (is_leader, self.copying.members.len());
        if self.rezoning.began_as.replace(role) != Some(role) {
            self.rezoning.next = Some(0);
        }
        for slot in parted {
            self.encode_limit_update(slot, is_leader, &mut requests);
            if requests.len() >= STEP_BYTES {
                self.rezoning.next = Some(0);
                break;
            }
        }
        if let Some(mut slot) = self.rezoning.next
            && !self.group.unconfirmed_proposals().any(|(tag, _)| matches!(tag, ProposalOrigin::Limits))
        {
            let end = self.sessions().table.pages.slot_end();
            let step_end = end.min(slot + STEP_SLOTS);
            while slot < step_end && requests.len() < STEP_BYTES {
                self.encode_limit_update(slot, is_leader, &mut requests);
                slot += 1;
            }
            (self.rezoning.next, self.rezoning.needs_turn) = ((slot < end).then_some(slot), slot < end);
        }
        if !requests.is_empty() {
            self.group.propose(ProposalOrigin::Limits, requests);
        }
    }

    /// Appends a request for new limits if the session in this slot is out of date, and this node is responsible for it.
    fn encode_limit_update(&self, slot: u32, is_leader: bool, out: &mut Vec<u8>) -> Option<()> {
        let session = self.sessions().table.pages.get(slot).filter(|session| session.is_offline_client())?;
        let guest =
            self.sessions().audience.guests.iter().find(|guest| guest.node == session.node && guest.has_state());
        if guest.is_none() && session.node != self.node && (!is_leader || self.copying.members.contains(&session.node))
        {
            return None;
        }
        let facts: ConnectionFacts<'_> = codec::take(&mut &*session.facts)?;
        let (queue, of_zone) = match guest {
            Some(guest) => {
                guest.settings().zones.iter().find(|zone| zone.0 == facts.zone).map(|zone| (zone.1, zone.2))?
            }
            None => *self.rezoning.zones.get(facts.zone)?,
        };
        let own = session.rules.expiry;
        let is_from_client = Gateway::from_listener_id(facts.listener)
            .map_or(facts.level == Version::V5.level(), |gateway| gateway.may_need_expiry(own, of_zone));
        let expiry = if is_from_client || own == 0 { own } else { of_zone };
        ((queue, expiry) != (session.queue_rules(), own)).then(|| {
            Extension::Limit { id: &session.id, attached_in: session.attached_in, queue, expiry }.encode_into(out)
        })
    }
}
