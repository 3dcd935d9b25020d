//! One turn of [`Replicas`]: passes frames to the participants, runs each that has work, and collects their output.

use consensus::{Bytes, Capacity, Effect, Event, NodeKey, Now, ReplicaBudget, Transfers};
use model::routing::routes::Change;
use model::{SessionGroup, SessionGroups};

use super::envelope::{self, Envelopes};
use super::{Replicas, ReplicasOutput, position};
use crate::buffers::share_buffer_sizes;
use crate::instance::{Replica, ReplicaOutput};
use crate::shortage::census::Census;
use crate::shortage::reaction::{ParticipantLoad, resource_index};

/// The inputs of a subgroup since its last turn.
#[derive(Default)]
pub(super) struct ParticipantInput {
    pub is_due: bool,
    pub frames: Vec<(NodeKey, Bytes)>,
    /// The size of its journal, and whether that is writable.
    pub journal: Option<(u64, bool)>,
}

/// The route changes of all participants. Only one list is in flight to the shards at a time.
#[derive(Default)]
pub(super) struct RouteQueue {
    /// The groups that have changes in the list that is in flight.
    under_way: Option<SessionGroups>,
    waiting: Vec<Change>,
    waiting_groups: SessionGroups,
}

impl RouteQueue {
    /// Adds changes. The participants in `groups` are told when the shards see them.
    pub fn push(&mut self, groups: SessionGroups, mut changes: Vec<Change>) {
        if !changes.is_empty() {
            self.waiting.append(&mut changes);
            self.waiting_groups = self.waiting_groups.union(groups);
        }
    }

    fn is_due(&self) -> bool {
        self.under_way.is_none() && !self.waiting.is_empty()
    }

    fn take(&mut self) -> Vec<Change> {
        if !self.is_due() {
            return Vec::new();
        }
        self.under_way = Some(std::mem::take(&mut self.waiting_groups));
        std::mem::take(&mut self.waiting)
    }
}

/// The turn of one subgroup, which may run on any thread.
pub struct ParticipantTurn {
    group: SessionGroup,
    participant: Box<Replica>,
    frames: Vec<(NodeKey, Bytes)>,
    now: Now,
    output: ReplicaOutput,
}

impl ParticipantTurn {
    /// Does the work. Call it once.
    pub fn run(&mut self) {
        self.output = run_participant(&mut self.participant, &mut self.frames, self.now);
    }

    pub fn group(&self) -> SessionGroup {
        self.group
    }

    /// True if the work may take milliseconds.
    pub fn is_busy(&self) -> bool {
        self.participant.is_busy()
    }
}

fn run_participant(participant: &mut Replica, frames: &mut Vec<(NodeKey, Bytes)>, now: Now) -> ReplicaOutput {
    frames.drain(..).for_each(|(from, frame)| participant.receive(from, &frame, now));
    participant.turn(now)
}

impl Replicas {
    /// Takes the frame of an [`Effect::Send`] of another node. A turn has to follow.
    pub fn receive(&mut self, from: NodeKey, frame: &Bytes, now: Now) {
        match (self.is_divided(), envelope::is_envelope(frame)) {
            (false, false) => self.participants[0].receive(from, frame, now),
            _ if !self.is_member(from) => {}
            (false, true) => self.receive_early_envelope(from, frame, now),
            (true, false) => self.tell_of_division(from, now),
            (true, true) => self.open_envelope(from, frame, now),
        }
    }

    pub(super) fn open_envelope(&mut self, from: NodeKey, envelope: &Bytes, now: Now) {
        for (group, frame) in envelope::open(envelope) {
            if !group.is_subgroup() {
                self.receive_survey_frame(from, &frame, now);
                continue;
            }
            let (participant, input) = (&mut self.participants[position(group)], &mut self.inputs[position(group)]);
            // Most frames of an idle cluster are statuses without news, which are not worth a turn.
            if !input.frames.is_empty() || !participant.group.receive_if_routine(from, &frame, now) {
                input.frames.push((from, frame));
                input.is_due = true;
            }
        }
    }

    /// Reports that all shards see the last [`ReplicasOutput::routes`].
    pub fn on_routes_visible(&mut self) {
        for group in self.routes.under_way.take().unwrap_or_default().iter() {
            self.participant_mut(group).into_iter().for_each(Replica::on_routes_visible);
        }
    }

    /// Does all work that inputs have caused or that timers make due.
    pub fn turn(&mut self, now: Now) -> ReplicasOutput {
        if !self.is_divided() {
            return self.turn_undivided(now);
        }
        let (mut envelopes, mut ended) = (Envelopes::default(), Transfers::default());
        for group in self.prepare_subgroups(now).iter() {
            let (transfers, at) = (self.transfers() | ended, position(group));
            self.participants[at].group.set_node_transfers(transfers);
            let output = run_participant(&mut self.participants[at], &mut self.inputs[at].frames, now);
            // The capacity of this turn does not count a new replica, so it cannot tell whether a second one fits.
            ended.is_receiving |= output.effects.iter().any(|it| matches!(it, Effect::Event(Event::Installed { .. })));
            self.add_output_of_subgroup(group, output, &mut envelopes);
        }
        self.finish_subgroups(envelopes, now)
    }

    /// Like [`Replicas::turn`], but `run` calls [`ParticipantTurn::run`] for the subgroups that have work, and returns all of
    /// them in any order. Some turns do not call it, such as those of the undivided group.
    pub fn turn_with(
        &mut self,
        now: Now,
        run: impl FnOnce(Vec<ParticipantTurn>) -> Vec<ParticipantTurn>,
    ) -> ReplicasOutput {
        // Run the participants one by one if a snapshot begins. In parallel, two of them could each accept a snapshot.
        let mut frames = self.inputs.iter().flat_map(|input| &input.frames);
        if !self.is_divided() || frames.any(|(_, frame)| consensus::begins_snapshot(frame)) {
            return self.turn(now);
        }
        let (due, transfers) = (self.prepare_subgroups(now), self.transfers());
        // A node sends one snapshot at a time. Parallel participants cannot coordinate that, so only one may begin to send.
        let count = due.iter().count();
        self.parallel_turns = self.parallel_turns.wrapping_add(usize::from(count > 1));
        let sender = due.iter().nth(self.parallel_turns % count.max(1));
        let (mut turns, mut participants) = (Vec::with_capacity(count), Vec::with_capacity(SessionGroup::SUBGROUPS));
        for ((group, mut participant), input) in
            SessionGroups::SUBGROUPS.iter().zip(self.participants.drain(..)).zip(&mut self.inputs)
        {
            if due.contains(group) {
                let is_sending = transfers.is_sending || sender != Some(group);
                participant.group.set_node_transfers(Transfers { is_sending, ..transfers });
                let frames = std::mem::take(&mut input.frames);
                turns.push(ParticipantTurn { group, participant, frames, now, output: ReplicaOutput::default() });
                participants.push(None);
            } else {
                participants.push(Some(participant));
            }
        }
        let mut envelopes = Envelopes::default();
        for ParticipantTurn { group, participant, frames, output, .. } in run(turns) {
            (participants[position(group)], self.inputs[position(group)].frames) = (Some(participant), frames);
            self.add_output_of_subgroup(group, output, &mut envelopes);
        }
        self.participants.extend(
            participants.into_iter().map(|participant| participant.expect("the driver returns each participant")),
        );
        self.finish_subgroups(envelopes, now)
    }

    /// The time at which a turn has to follow if no input arrives.
    pub fn wake_at(&self, now: Now) -> Option<u64> {
        let has_input = self.is_divided() && self.inputs.iter().any(|input| input.is_due);
        let is_counting = self.censuses.iter().any(Census::is_in_progress);
        if has_input
            || is_counting
            || self.routes.is_due()
            || !self.out.notices.is_empty()
            || !self.out.effects.is_empty()
        {
            return Some(now.at);
        }
        let division = self.division.needs_turn.then_some(now.at);
        self.participants.iter().filter_map(|participant| participant.wake_at(now)).chain(division).min()
    }

    fn turn_undivided(&mut self, now: Now) -> ReplicasOutput {
        self.growth.update(&self.participants, self.capacity);
        self.end_abandoned_sessions();
        self.take_censuses(now);
        self.held_filters.update(&mut self.participants, now);
        self.participants[0].group.set_capacity(self.growth.apply_to(self.capacity));
        self.update_budget(now);
        let ReplicaOutput { mut effects, mut notices, routes, imported } = self.participants[0].turn(now);
        if self.division.is_writing() {
            effects.retain(|effect| matches!(effect, Effect::Send(..) | Effect::Event(_)));
            notices.clear();
        }
        self.add_output(SessionGroup::UNDIVIDED, ReplicaOutput { effects, notices, routes, imported });
        self.advance_division(now);
        self.take_output()
    }

    /// Updates the placement and each subgroup's share of the node's capacity. Returns the subgroups that have work.
    fn prepare_subgroups(&mut self, now: Now) -> SessionGroups {
        self.placement.update(self.participants.iter_mut().map(|participant| &mut participant.group), now);
        self.growth.update(&self.participants, self.capacity);
        self.end_abandoned_sessions();
        self.take_censuses(now);
        self.held_filters.update(&mut self.participants, now);
        self.update_budget(now);
        let memory_promised = self.budget.memory_promised();
        let (mut due, mut load) = (SessionGroups::NONE, None);
        for (at, group) in SessionGroups::SUBGROUPS.iter().enumerate() {
            let input = &mut self.inputs[at];
            if std::mem::take(&mut input.is_due)
                || self.participants[at].wake_at(now).is_some_and(|time| time <= now.at)
            {
                let (journal_bytes, is_writable) = input.journal.unwrap_or((0, self.capacity.is_writable));
                let sum = || {
                    self.participants
                        .iter()
                        .fold(ParticipantLoad::default(), |all, participant| all + participant.load())
                };
                let load = *load.get_or_insert_with(sum);
                let capacity =
                    self.growth.apply_to(Capacity { journal_bytes, is_writable, memory_promised, ..self.capacity });
                self.participants[at].share_capacity(capacity, load, at);
                due.insert(group);
            }
        }
        due
    }

    /// Goes on with the census of each resource that is short, and gives the participants its result.
    fn take_censuses(&mut self, now: Now) {
        for (resource, census) in self.censuses.iter_mut().enumerate() {
            let mut shortages = self.participants.iter().filter_map(|participant| participant.shortages.current);
            if let Some(shortage) = shortages.find(|it| resource_index(*it) == resource) {
                let groups = Vec::from_iter(self.participants.iter().map(|participant| participant.sessions()));
                census.step(&groups, shortage, self.capacity.disk_reserve, now);
            } else if census.causes.is_some() || census.is_in_progress() {
                *census = Census::default();
            } else {
                continue;
            }
            self.participants.iter_mut().for_each(|it| it.shortages.causes[resource].clone_from(&census.causes));
        }
    }

    fn update_budget(&mut self, now: Now) {
        if !self.participants.iter().any(|participant| participant.group.needs_budget()) {
            return self.budget = ReplicaBudget::default();
        }
        let undivided = (!self.is_divided()).then_some(self.capacity.journal_bytes);
        let journals = self.inputs.iter().map(|input| undivided.or(input.journal.map(|it| it.0)).unwrap_or(0));
        let groups = self.participants.iter_mut().map(|participant| &mut participant.group);
        self.budget.update(groups.zip(journals), &self.capacity, now);
    }

    fn transfers(&self) -> Transfers {
        self.participants.iter().fold(Transfers::default(), |all, participant| all | participant.group.transfers())
    }

    fn add_output_of_subgroup(&mut self, group: SessionGroup, mut output: ReplicaOutput, envelopes: &mut Envelopes) {
        output.effects.retain(|effect| {
            let Effect::Send(to, frame) = effect else { return true };
            envelopes.add(*to, group, frame);
            false
        });
        self.add_output(group, output);
    }

    fn add_output(&mut self, group: SessionGroup, ReplicaOutput { effects, notices, routes, imported }: ReplicaOutput) {
        if !effects.is_empty() {
            self.out.effects.push((group, effects));
        }
        if self.out.notices.is_empty() {
            self.out.notices = notices;
        } else {
            self.out.notices.extend(notices);
        }
        self.routes.push(group.into(), routes);
        self.imports.confirm(group, imported);
    }

    fn finish_subgroups(&mut self, envelopes: Envelopes, now: Now) -> ReplicasOutput {
        share_buffer_sizes(&mut self.participants);
        self.advance_survey(now);
        self.finish_division(now);
        self.send(envelopes);
        self.take_output()
    }

    pub(super) fn send(&mut self, envelopes: Envelopes) {
        let effects = envelopes.into_effects();
        if !effects.is_empty() {
            self.out.effects.push((SessionGroup::UNDIVIDED, effects));
        }
    }

    fn take_output(&mut self) -> ReplicasOutput {
        let (routes, imported) = (self.routes.take(), self.imports.take_applied());
        ReplicasOutput { routes, imported, ..std::mem::take(&mut self.out) }
    }
}
