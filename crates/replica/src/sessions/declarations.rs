//! Creates, changes and deletes streams and declared queues, and passes their other requests on.

use consensus::codec::Raw;
use consensus::{JournaledBytes, NodeKey};
use model::Options;
use model::ending::NEVER;
use streams::declaration::{Declaration, Kind, Pacing, Terms, home_of};
use streams::log::{Change, Condition, Expected, Extent, Failure, History};

use super::Sessions;
use super::queues::QueueFill;
use crate::declared::Declared;
use crate::queues::walk::QueueOwner;
use crate::request::{DeclaredRequest, SessionParameters, SessionRules, Subscription};
use crate::session::DetachReason;

impl Sessions {
    pub(super) fn apply_declared_request(
        &mut self,
        from: NodeKey,
        request: DeclaredRequest<'_>,
        proposal: JournaledBytes<'_>,
    ) {
        match request {
            DeclaredRequest::Change(change, condition, _)
                if self.has_version_6() && !self.holds(condition, &change) =>
            {
                self.work.needs_new_version = true
            }
            DeclaredRequest::Change(Change::Declare(mut new), _, pacing) if self.has_version_6() => {
                self.work.needs_new_version |= pacing != Pacing::default();
                new.set_pacing(pacing);
                self.declare(from, &new)
            }
            DeclaredRequest::Change(change, ..) => self.apply_change(from, change, proposal),
            DeclaredRequest::Abandoned(handle, sent) => {
                self.attached_slot(from, handle)
                    .inspect(|slot| self.fail_oldest_job(*slot, sent, Failure::Disconnected, false));
            }
            DeclaredRequest::Rejected(handle, id, cause) => {
                self.attached_slot(from, handle).inspect(|slot| self.reject_job(*slot, id, cause));
            }
            DeclaredRequest::TimedOut { node, handle, progress } => {
                self.attached_slot(node, handle).inspect(|slot| self.time_out_worker(*slot, progress));
            }
            DeclaredRequest::Serve(key) => self.serve_jobs(key, None),
            DeclaredRequest::Advance { handle, cursor, messages } => {
                self.attached_slot(from, handle)
                    .inspect(|slot| self.advance_reader(*slot, cursor, &messages, proposal));
            }
        }
    }

    fn holds(&mut self, Condition { expects, keeps_data }: Condition, change: &Change<'_>) -> bool {
        let (present, terms) = match change {
            Change::Declare(new) => (self.find_declared(&new.id()), Some(new.terms)),
            Change::Delete(id, _) => (self.find_declared(id), None),
            Change::Seal { .. } | Change::Index { .. } | Change::Trim(_) | Change::Letters { .. } => return true,
        };
        let is_expected = match expects {
            Expected::Any => true,
            Expected::Absent => {
                let has_taken_group =
                    |it: &Declaration| it.kind() == Kind::Queue && self.declared.queue(&it.subscription()).is_some();
                present.is_none() && !matches!(change, Change::Declare(new) if has_taken_group(new))
            }
            Expected::ChangedAt(at) => present.is_some_and(|(_, own)| own.declaration.changed_at == at),
        };
        let (lost, steps) = match (present.filter(|_| keeps_data), terms) {
            (Some((slot, own)), None) => {
                let statuses = self.statuses([(slot, own)], (self.at.time, self.at.unix));
                (statuses.iter().map(|it| it.count()).sum(), self.holders.len() as u64)
            }
            (Some((slot, own)), Some(Terms::Stream(terms))) => {
                (self.excess(slot, own, terms, (self.at.time, self.at.unix)), own.extent.items.count)
            }
            // A queue beyond its limits refuses new jobs, and keeps those that it has.
            (Some(_), Some(Terms::Queue(_))) | (None, _) => (0, 0),
        };
        self.spend_budget(steps / 8);
        is_expected && lost == 0
    }

    fn apply_change(&mut self, from: NodeKey, change: Change<'_>, proposal: JournaledBytes<'_>) {
        let id = match &change {
            Change::Declare(declaration) => return self.declare(from, declaration),
            Change::Delete(id, _) | Change::Trim(id) => id,
            Change::Seal { id, .. } | Change::Index { id, .. } | Change::Letters { id, .. } => id,
        };
        let Some((slot, own)) = self.find_declared(id).map(|(slot, own)| (slot, own.clone())) else { return };
        match (change, own.declaration.kind()) {
            (Change::Delete(_, at), _) if own.declaration.created_at <= at => self.delete_declared(slot, &own),
            (Change::Seal { first, last, blocks, .. }, Kind::Stream) => {
                self.seal(slot, own, [first, last], &blocks, proposal)
            }
            (Change::Index { from, last, index, .. }, Kind::Stream) if from == own.extent.indexed_until => {
                self.add_index(slot, own, last, index, proposal)
            }
            (Change::Trim(_), Kind::Stream) => _ = self.trim_stream(slot, own, u64::MAX),
            (Change::Letters { letters, resends, .. }, Kind::Queue) => {
                self.remove_letters(slot, &letters, resends.then(|| own.declaration.subscription()))
            }
            _ => {}
        }
    }

    pub(crate) fn find_declared(&self, id: &str) -> Option<(u32, &Declared)> {
        self.table.find(id).and_then(|slot| Some((slot, self.declared.by_slot.get(&slot)?)))
    }

    fn declare(&mut self, from: NodeKey, declaration: &Declaration) {
        let id = declaration.id();
        let (slot, own) = match self.find_declared(&id) {
            Some((slot, own)) if own.declaration.changed_at < declaration.changed_at => (slot, own.clone()),
            None if self.has_version_5() && declaration.belongs_in(self.group) => {
                // A raised QoS makes all messages enter the Raft log, also those with QoS 0.
                let upgrades_qos = declaration.kind() == Kind::Stream;
                let rules = SessionRules { expiry: NEVER, queue_max: 0, keeps_qos0: true, upgrades_qos };
                let terms = SessionParameters { id: &id, rules, facts: Raw(&[]) };
                let slot = self.begin_session(from, terms, DetachReason::Disconnected);
                let start = self.date_next_item(slot);
                let extent =
                    Extent { trimmed_until: start, indexed_until: start, sealed_until: start, ..Extent::default() };
                let history = History { id: self.new_history_id(0), ..History::default() };
                (slot, Declared { declaration: declaration.clone(), extent, history })
            }
            _ => return,
        };
        let (former, filter) = (own.declaration.subscription(), declaration.subscription());
        let has_other_pauses = own.declaration.pacing().retry_secs != declaration.pacing().retry_secs;
        let declaration = Declaration { created_at: own.declaration.created_at, ..declaration.clone() };
        let (owner, own) = (QueueOwner::Session(slot), Declared { declaration, ..own });
        // The queue leaves the totals for a moment, as its refusal depends on its limits and its filter.
        let fill = |all: &Sessions| QueueFill::from_queue(&all.table[slot].queue(), all.counters.room);
        self.account_queue_change(&owner, fill(self), QueueFill::default(), 0);
        self.update_session(slot, |session| (session.facts, session.queue_mut().limits) = (own.encode(), own.limits()));
        self.set_subscription(slot, &former, None);
        if home_of(&id, self.group.is_subgroup()) == self.group {
            let options = Options { qos: 1, ..Options::default() }.pack();
            self.subscribe(slot, Subscription { filter: filter.as_str().into(), options, is_exclusive: false });
        }
        self.account_queue_change(&owner, QueueFill::default(), fill(self), 0);
        match own.declaration.kind() {
            Kind::Stream => _ = self.trim_stream(slot, own, u64::MAX),
            Kind::Queue if has_other_pauses => self.change_work_queue(&filter, |editor| editor.queue.resume(u64::MAX)),
            Kind::Queue => self.change_work_queue(&filter, |_| {}),
        }
        if self.has_version_6() && self.declared.queue(&filter).is_some() {
            self.serve_jobs(&filter, None);
        }
    }

    fn delete_declared(&mut self, slot: u32, own: &Declared) {
        if own.declaration.kind() == Kind::Queue {
            self.take_work_queue(&own.declaration.subscription());
        }
        self.remove(slot);
    }

    /// Gives all streams the history of the node that goes on alone.
    pub(super) fn fork_streams(&mut self, is_first: bool) {
        for (slot, mut own) in self.declared.by_slot.clone() {
            own.history.fork(self.new_history_id(1 + u32::from(is_first)), self.table[slot].queue().next);
            self.update_session(slot, |session| session.facts = own.encode());
        }
    }

    fn new_history_id(&self, side: u32) -> u32 {
        self.at.history.wrapping_add((self.at.index as u32) << 2 | side)
    }
}
