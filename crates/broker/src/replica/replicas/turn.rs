//! One turn of [`Replicas`]: passes frames to the participants, runs each that has work, and collects their output.

use consensus::{Bytes, Capacity, Effect, NodeKey, Now, Transfers};

use super::envelope::{self, Envelopes};
use super::{Replicas, ReplicasOutput, position};
use crate::base::session_group::{SessionGroup, SessionGroups};
use crate::replica::buffers::share_buffer_sizes;
use crate::replica::instance::{Replica, ReplicaOutput};
use crate::replica::shortage::SeatLoad;
use crate::routing::routes::Change;

/// The inputs of a part since its last turn.
#[derive(Default)]
pub(super) struct SeatInput {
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

/// The turn of one part, which may run on any thread.
pub struct SeatTurn {
    group: SessionGroup,
    seat: Box<Replica>,
    frames: Vec<(NodeKey, Bytes)>,
    now: Now,
    output: ReplicaOutput,
}

impl SeatTurn {
    /// Does the work. Call it once.
    pub fn run(&mut self) {
        self.output = run_seat(&mut self.seat, &mut self.frames, self.now);
    }

    pub fn group(&self) -> SessionGroup {
        self.group
    }

    /// True if the work may take milliseconds.
    pub fn is_busy(&self) -> bool {
        self.seat.is_busy()
    }
}

fn run_seat(seat: &mut Replica, frames: &mut Vec<(NodeKey, Bytes)>, now: Now) -> ReplicaOutput {
    frames.drain(..).for_each(|(from, frame)| seat.receive(from, &frame, now));
    seat.turn(now)
}

impl Replicas {
    /// Takes the frame of an [`Effect::Send`] of another node. A turn has to follow.
    pub fn receive(&mut self, from: NodeKey, frame: &Bytes, now: Now) {
        match (self.is_divided(), envelope::is_envelope(frame)) {
            (false, false) => self.seats[0].receive(from, frame, now),
            _ if !self.is_member(from) => {}
            (false, true) => self.receive_early_envelope(from, frame, now),
            (true, false) => self.tell_of_division(from, now),
            (true, true) => self.open_envelope(from, frame, now),
        }
    }

    pub(super) fn open_envelope(&mut self, from: NodeKey, envelope: &Bytes, now: Now) {
        for (group, frame) in envelope::open(envelope) {
            if !group.is_part() {
                self.receive_survey_frame(from, &frame, now);
                continue;
            }
            let (seat, input) = (&mut self.seats[position(group)], &mut self.inputs[position(group)]);
            // Most frames of an idle cluster are statuses without news, which are not worth a turn.
            if !input.frames.is_empty() || !seat.group.receive_if_routine(from, &frame, now) {
                input.frames.push((from, frame));
                input.is_due = true;
            }
        }
    }

    /// Reports that all shards see the last [`ReplicasOutput::routes`].
    pub fn on_routes_visible(&mut self) {
        for group in self.routes.under_way.take().unwrap_or_default().iter() {
            self.seat_mut(group).into_iter().for_each(Replica::on_routes_visible);
        }
    }

    /// Does all work that inputs have caused or that timers make due.
    pub fn turn(&mut self, now: Now) -> ReplicasOutput {
        if !self.is_divided() {
            return self.turn_whole(now);
        }
        let mut envelopes = Envelopes::default();
        for group in self.prepare_parts(now).iter() {
            let (transfers, at) = (self.transfers(), position(group));
            self.seats[at].group.set_node_transfers(transfers);
            let output = run_seat(&mut self.seats[at], &mut self.inputs[at].frames, now);
            self.add_output_of_part(group, output, &mut envelopes);
        }
        self.finish_parts(envelopes, now)
    }

    /// Like [`Replicas::turn`], but `run` calls [`SeatTurn::run`] for the parts that have work, and returns all of them in any
    /// order. Some turns do not call it, such as those of the whole.
    pub fn turn_with(&mut self, now: Now, run: impl FnOnce(Vec<SeatTurn>) -> Vec<SeatTurn>) -> ReplicasOutput {
        // Run the participants one by one if a snapshot begins. In parallel, two of them could each accept a snapshot.
        let mut frames = self.inputs.iter().flat_map(|input| &input.frames);
        if !self.is_divided() || frames.any(|(_, frame)| consensus::begins_snapshot(frame)) {
            return self.turn(now);
        }
        let (due, transfers) = (self.prepare_parts(now), self.transfers());
        // A node sends one snapshot at a time. Parallel participants cannot coordinate that, so only one may begin to send.
        let count = due.iter().count();
        self.parallel_turns = self.parallel_turns.wrapping_add(usize::from(count > 1));
        let sender = due.iter().nth(self.parallel_turns % count.max(1));
        let (mut turns, mut seats) = (Vec::with_capacity(count), Vec::with_capacity(SessionGroup::PARTS));
        for ((group, mut seat), input) in SessionGroups::PARTS.iter().zip(self.seats.drain(..)).zip(&mut self.inputs) {
            if due.contains(group) {
                let is_sending = transfers.is_sending || sender != Some(group);
                seat.group.set_node_transfers(Transfers { is_sending, ..transfers });
                let frames = std::mem::take(&mut input.frames);
                turns.push(SeatTurn { group, seat, frames, now, output: ReplicaOutput::default() });
                seats.push(None);
            } else {
                seats.push(Some(seat));
            }
        }
        let mut envelopes = Envelopes::default();
        for SeatTurn { group, seat, frames, output, .. } in run(turns) {
            (seats[position(group)], self.inputs[position(group)].frames) = (Some(seat), frames);
            self.add_output_of_part(group, output, &mut envelopes);
        }
        self.seats.extend(seats.into_iter().map(|seat| seat.expect("the driver returns each seat")));
        self.finish_parts(envelopes, now)
    }

    /// The time at which a turn has to follow if no input arrives.
    pub fn wake_at(&self, now: Now) -> Option<u64> {
        let has_input = self.is_divided() && self.inputs.iter().any(|input| input.is_due);
        if has_input || self.routes.is_due() || !self.out.notices.is_empty() || !self.out.effects.is_empty() {
            return Some(now.at);
        }
        let division = self.division.needs_turn.then_some(now.at);
        self.seats.iter().filter_map(|seat| seat.wake_at(now)).chain(division).min()
    }

    fn turn_whole(&mut self, now: Now) -> ReplicasOutput {
        self.growth.update(&self.seats, self.capacity);
        self.seats[0].set_capacity(self.growth.apply_to(self.capacity));
        let ReplicaOutput { mut effects, mut notices, routes, imported } = self.seats[0].turn(now);
        if self.division.is_writing() {
            effects.retain(|effect| matches!(effect, Effect::Send(..) | Effect::Event(_)));
            notices.clear();
        }
        self.add_output(SessionGroup::WHOLE, ReplicaOutput { effects, notices, routes, imported });
        self.advance_division(now);
        self.take_output()
    }

    /// Updates the placement and each subgroup's share of the node's capacity. Returns the subgroups that have work.
    fn prepare_parts(&mut self, now: Now) -> SessionGroups {
        self.placement.update(self.seats.iter_mut().map(|seat| &mut seat.group), now);
        self.growth.update(&self.seats, self.capacity);
        let (mut due, mut load) = (SessionGroups::NONE, None);
        for (at, group) in SessionGroups::PARTS.iter().enumerate() {
            let input = &mut self.inputs[at];
            if std::mem::take(&mut input.is_due) || self.seats[at].wake_at(now).is_some_and(|time| time <= now.at) {
                let (journal_bytes, is_writable) = input.journal.unwrap_or((0, self.capacity.is_writable));
                let sum = || self.seats.iter().fold(SeatLoad::default(), |all, seat| all + seat.load());
                let load = *load.get_or_insert_with(sum);
                let capacity = self.growth.apply_to(Capacity { journal_bytes, is_writable, ..self.capacity });
                self.seats[at].share_capacity(capacity, load);
                due.insert(group);
            }
        }
        due
    }

    fn transfers(&self) -> Transfers {
        self.seats.iter().fold(Transfers::default(), |all, seat| all | seat.group.transfers())
    }

    fn add_output_of_part(&mut self, group: SessionGroup, mut output: ReplicaOutput, envelopes: &mut Envelopes) {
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

    fn finish_parts(&mut self, envelopes: Envelopes, now: Now) -> ReplicasOutput {
        share_buffer_sizes(&mut self.seats);
        self.advance_survey(now);
        self.finish_division(now);
        self.send(envelopes);
        self.take_output()
    }

    pub(super) fn send(&mut self, envelopes: Envelopes) {
        let effects = envelopes.into_effects();
        if !effects.is_empty() {
            self.out.effects.push((SessionGroup::WHOLE, effects));
        }
    }

    fn take_output(&mut self) -> ReplicasOutput {
        let (routes, imported) = (self.routes.take(), self.imports.take_applied());
        ReplicasOutput { routes, imported, ..std::mem::take(&mut self.out) }
    }
}
