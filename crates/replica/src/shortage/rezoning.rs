//! Updates offline sessions to the current limits and expiry of their zones (decisions/replication.md#crowds-of-absent-sessions). Nodes may have
//! different settings, so the node of the last connection decides. The upstream of a guest applies the guest's zones. The leader decides for a
//! node that is no longer a member. In the same pass the leader updates the read rules of all offline sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::Zones;
use consensus::{Now, codec};
use model::access::Approval;
use model::ending::zone_expiry_secs;
use model::ownership::LoginProof;
use model::timing::replica::HELD_SECS;
use model::{Gateway, QueueLimitSource};
use mqtt::Version;

use crate::instance::{ProposalOrigin, Replica};
use crate::notice::ReplicaMode;
use crate::readers::{ReadRuleSource, ReadRuleUpdater};
use crate::request::{AUTO, ConnectionFacts, Extension, QueueRules};
use crate::session::Session;

/// Maximum number of session slots that one step examines. A step ends earlier when its requests reach `STEP_BYTES`, or when
/// it has read the ACL for `STEP_READERS` sessions.
const STEP_SLOTS: u32 = 4_096;
const STEP_BYTES: usize = 256 << 10;
const STEP_READERS: usize = 256;

/// The requests of one step, and the number of sessions for which it has read the ACL.
#[derive(Default)]
struct UpdateStep {
    requests: Vec<u8>,
    readers: usize,
}

impl UpdateStep {
    fn is_full(&self) -> bool {
        self.requests.len() >= STEP_BYTES || self.readers >= STEP_READERS
    }
}

#[derive(Default)]
pub(crate) struct ZoneLimitUpdater {
    /// The rules and the expiry of each zone.
    zones: BTreeMap<String, (QueueRules, u32)>,
    /// Whether this node was the leader when the last pass began, and the number of other members at that time.
    began_as: Option<(bool, usize)>,
    /// The next session slot that the running pass examines.
    next: Option<u32>,
    /// True if the ACL may have changed since the last pass began, or if too many connections have ended at once.
    needs_another_pass: bool,
    readers: ReadRuleUpdater,
    /// The client ids of the sessions that are to get [`HELD_SECS`].
    held: BTreeSet<Arc<str>>,
    /// The sessions of tenants keep their limits until this is set.
    tenant_queues: Option<QueueLimitSource>,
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
        self.rezoning.needs_another_pass |= self.rezoning.readers.set_zones(zones);
        let zones =
            zones.iter().map(|(name, zone)| (name.clone(), (QueueRules::from_zone(zone), zone_expiry_secs(zone))));
        let zones = zones.collect();
        if self.rezoning.zones != zones {
            self.rezoning.zones = zones;
            self.rezoning.restart();
        }
    }

    /// Sets the ACL, and reports each change of it.
    pub fn set_read_rule_source(&mut self, source: &ReadRuleSource) {
        self.rezoning.needs_another_pass |= self.rezoning.readers.set_source(source);
    }

    pub(crate) fn set_queue_limit_source(&mut self, source: &QueueLimitSource) {
        self.rezoning.tenant_queues = Some(source.clone());
        self.rezoning.needs_another_pass = true;
    }

    /// Keeps the session of a client that is refused, if it was admitted by a default that can have closed since.
    pub(crate) fn hold_session(&mut self, id: &Arc<str>) {
        if self.session_to_hold(id).is_some() {
            self.rezoning.held.insert(id.clone());
            self.rezoning.needs_turn = true;
        }
    }

    fn session_to_hold(&self, id: &str) -> Option<&Session> {
        let table = &self.sessions().table;
        let session = &table[table.find(id)?];
        let facts: ConnectionFacts<'_> = codec::take(&mut &*session.facts)?;
        // A longer expiry would postpone a will.
        let would_expire =
            session.is_offline_client() && session.will.is_none() && (1..HELD_SECS).contains(&session.rules.expiry);
        (would_expire && (facts.approval != Approval::Closed || facts.proof == LoginProof::Nothing)).then_some(session)
    }

    pub(crate) fn update_zone_limits(&mut self, now: Now) {
        let parted = std::mem::take(&mut self.group.machine_mut().parted);
        self.rezoning.needs_turn = false;
        if self.mode != ReplicaMode::Ready || self.is_guest() || self.rezoning.zones.is_empty() {
            return self.rezoning.restart();
        }
        let (is_leader, mut step) = (self.group.leader(now) == Some(self.node), UpdateStep::default());
        let role = (is_leader, self.copying.members.len());
        // A change lets the running pass end first. Otherwise frequent changes would keep it from reaching the last sessions.
        let is_repeated = self.rezoning.next.is_none() && self.rezoning.needs_another_pass;
        if self.rezoning.began_as.replace(role) != Some(role) || is_repeated {
            (self.rezoning.next, self.rezoning.needs_another_pass) = (Some(0), false);
        }
        for slot in parted {
            if step.is_full() {
                self.rezoning.needs_another_pass = true;
                break;
            }
            self.encode_updates(slot, is_leader, &mut step);
        }
        let is_own = |origin: &ProposalOrigin| matches!(origin, ProposalOrigin::Limits);
        let ZoneLimitUpdater { next, readers, held, .. } = &self.rezoning;
        let waits = (next.is_some() || readers.suspends.is_some() || !held.is_empty())
            && self.group.unconfirmed_proposals().any(|(tag, _)| is_own(tag));
        self.rezoning.readers.suspends.take_if(|_| !waits);
        if let Some(mut slot) = self.rezoning.next.filter(|_| !waits) {
            let end = self.sessions().table.pages.slot_end();
            let step_end = end.min(slot + STEP_SLOTS);
            while slot < step_end && !step.is_full() {
                self.encode_updates(slot, is_leader, &mut step);
                slot += 1;
            }
            self.rezoning.next = (slot < end).then_some(slot);
            self.rezoning.needs_turn = slot < end || self.rezoning.needs_another_pass;
        }
        while !waits
            && !step.is_full()
            && let Some(id) = self.rezoning.held.pop_first()
        {
            if let Some(session) = self.session_to_hold(&id) {
                let (attached_in, queue) = (session.attached_in, session.queue_rules());
                Extension::Limit { id: &id, attached_in, queue, expiry: HELD_SECS }.encode_into(&mut step.requests);
            }
        }
        if is_leader {
            let is_idle = self.rezoning.next.is_none() && !self.rezoning.needs_another_pass;
            self.rezoning.readers.encode_suspension(self.group.machine(), is_idle, &mut step.requests);
        }
        if !step.requests.is_empty() {
            self.group.propose(ProposalOrigin::Limits, step.requests);
        }
    }

    fn encode_updates(&self, slot: u32, is_leader: bool, step: &mut UpdateStep) {
        let Some(session) = self.sessions().table.pages.get(slot).filter(|it| it.is_offline_client()) else { return };
        self.encode_limit_update(session, is_leader, &mut step.requests);
        if is_leader && let Some(facts) = codec::take::<ConnectionFacts<'_>>(&mut &*session.facts) {
            step.readers += usize::from(self.rezoning.readers.encode_update(session, &facts, &mut step.requests));
        }
    }

    /// Appends a request for new limits if the session is out of date, and this node is responsible for it.
    fn encode_limit_update(&self, session: &Session, is_leader: bool, out: &mut Vec<u8>) -> Option<()> {
        let guest =
            self.sessions().audience.guests.iter().find(|guest| guest.node == session.node && guest.has_state());
        if guest.is_none() && session.node != self.node && (!is_leader || self.copying.members.contains(&session.node))
        {
            return None;
        }
        let facts: ConnectionFacts<'_> = codec::take(&mut &*session.facts)?;
        let (mut queue, of_zone) = match guest {
            Some(guest) => {
                guest.settings().zones.iter().find(|zone| zone.0 == facts.zone).map(|zone| (zone.1, zone.2))?
            }
            None => *self.rezoning.zones.get(facts.zone)?,
        };
        if let Some(tenant) = mqtt::tenant::of(&session.id) {
            let limits = self.rezoning.tenant_queues.as_ref()?(tenant)?;
            queue = QueueRules { bytes: limits.bytes.unwrap_or(queue.bytes), ..queue.with_count(limits.messages) };
        }
        queue.refuses &= !(queue.count == AUTO && session.has_given_way());
        let own = session.rules.expiry;
        let is_from_client = Gateway::from_listener_id(facts.listener)
            .map_or(facts.level == Version::V5.level(), |gateway| gateway.may_need_expiry(own, of_zone));
        let least = if own == HELD_SECS { own } else { 0 };
        let expiry = if is_from_client || own == 0 { own } else { of_zone.max(least) };
        ((queue, expiry) != (session.queue_rules(), own)).then(|| {
            Extension::Limit { id: &session.id, attached_in: session.attached_in, queue, expiry }.encode_into(out)
        })
    }
}
