//! A database behind an action with `at_least_once`: its faults, its operator, and the checks before and after the faults of a run.

use std::collections::BTreeSet;

use broker::replica::DeadLetterQuery;
use pipeline::Outcome;
use rand::RngExt;

use super::check::{order, replicas};
use super::{Counts, Phase, Run, Timer};
use crate::rule::Row;
use crate::sink_task::{LIMITS, SinkInput, SinkTask};
use crate::violation::{Check, require};

/// A consumer pauses while the Raft log has not confirmed so many outcomes.
const UNCONFIRMED_MAX: usize = LIMITS.lanes * LIMITS.batch_max;
/// Milliseconds after which a sender gives up an attempt.
const TIMEOUT_MS: u64 = 2_000;
/// Milliseconds in which another node has to go on.
const FAIL_OVER_MS: u64 = 5_000;
/// Milliseconds in which another node takes the lease of a replica that has moved.
const MOVED_MS: u64 = 2_000;

#[derive(Default)]
pub(super) struct Sink {
    state: State,
    /// It takes the bad rows too.
    is_mended: bool,
    ids: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Up,
    Down,
    /// It inserts a batch late, when the sender may have repeated it or died.
    Hanging,
    CutFrom(usize),
}

impl Sink {
    pub fn is_reached_by(&self, host: usize) -> bool {
        self.state != State::Down && self.state != State::CutFrom(host)
    }
}

impl Run<'_> {
    /// Decides the fate of an attempt.
    pub(super) fn send_to_sink(&mut self, n: usize, attempt: u64, rows: Vec<Row>) {
        let Some(sink) = &self.sink else { return };
        let (count, mut delay) = (rows.len(), self.world.rng.random_range(1..30));
        let outcome = if !sink.is_reached_by(n) {
            Outcome::Retry("no connection".into())
        } else if !sink.is_mended && rows.iter().any(|row| row.is_bad()) {
            Outcome::BatchRejected("bad value".into())
        } else if sink.state == State::Hanging {
            self.after(1..2 * TIMEOUT_MS, Timer::Insert(n, rows));
            delay = TIMEOUT_MS;
            Outcome::Retry("no answer".into())
        } else {
            self.after(0..delay, Timer::Insert(n, rows));
            Outcome::Delivered
        };
        self.world.tell_sink_task(n, delay, SinkInput::Outcomes(attempt, vec![outcome; count]));
    }

    pub(super) fn answer_sink_check(&mut self, n: usize) {
        let (is_reached, delay) =
            (self.sink.iter().all(|sink| sink.is_reached_by(n)), self.world.rng.random_range(1..30));
        self.world.tell_sink_task(n, delay, SinkInput::Checked(is_reached));
    }

    pub(super) fn insert(&mut self, n: usize, rows: &[Row]) {
        self.world.log(|| format!("n{n} inserts {:?}", Vec::from_iter(rows.iter().map(|row| row.message))));
        for row in rows {
            let is_new = self.sink.as_mut().is_some_and(|sink| sink.ids.insert(row.id));
            self.history.counts.rows += 1;
            self.history.counts.repeated_rows += u64::from(!is_new);
            order::inserted(self, *row);
            self.history.messages[row.message as usize].awaits_row = false;
        }
    }

    /// Changes the state of the sink, or acts as its operator.
    pub(super) fn disturb_sink(&mut self) {
        let (n, choice) = (self.world.rng.random_range(0..self.plan.hosts), self.world.rng.random_range(0..10));
        let Some(sink) = self.sink.as_mut().filter(|_| self.phase == Phase::Traffic) else { return };
        match choice {
            0 => sink.state = State::Down,
            1 => sink.state = State::Hanging,
            2 => sink.state = State::CutFrom(n),
            3 => self.world.tell_sink_task(n, 0, SinkInput::Reload),
            4 => self.ask_all(DeadLetterQuery::Resend),
            5 => self.world.tell_sink_task(n, 0, SinkInput::Reconfigure),
            _ => sink.state = State::Up,
        }
        let state = self.sink.as_ref().map(|sink| sink.state);
        self.world.log(|| format!("-- the sink is {state:?} after step {choice} for n{n}"));
        self.after(1..4_000, Timer::DisturbSink);
    }

    /// Kills the sending node of a whole group.
    pub(super) fn check_fail_over(&mut self) {
        // A replica that moves takes the lease along, and its node repeats the records that were in flight.
        let placed = self.await_placement().map_or_else(Counts::default, |_| {
            self.run_for(MOVED_MS);
            self.history.counts.clone()
        });
        let has_rows = |run: &Self| run.history.counts.rows > placed.rows + 10;
        self.run_until("rows arrive", |run| run.is_whole() && has_rows(run) && run.owner().is_some());
        self.expect(
            self.history.counts.repeated_rows == placed.repeated_rows,
            Check::Sink,
            "no record comes twice without a fault",
        );
        let Some(victim) = self.owner().filter(|_| self.plan.hosts >= 3) else { return };
        self.is_retired[victim] = true;
        self.kill(victim);
        let killed_at = self.history.messages.len() as u64;
        self.run_for(FAIL_OVER_MS);
        let is_late = |message: &u64| *message < killed_at && !Row { id: 0, client: 0, message: *message }.is_bad();
        let late = self.history.missing_rows().find(is_late).filter(|_| self.is_divided());
        self.expect(late.is_none(), Check::Sink, "each group goes on in time");
        self.expect(self.owner().is_some(), Check::Sink, "another node goes on in time");
        let repeated = self.history.counts.repeated_rows - placed.repeated_rows;
        self.expect(repeated <= 2 * UNCONFIRMED_MAX as u64, Check::Sink, "only unconfirmed batches come twice");
        self.is_retired[victim] = false;
        self.start(victim);
    }

    /// Each acknowledged message has to reach the sink or the dead letters, also if the sending node never reaches the sink again. Then
    /// the operator mends the table, and sends the dead letters again.
    pub(super) fn check_sink(&mut self) {
        let cut = self.owner().filter(|_| self.plan.hosts > 1 && self.world.rng.random_ratio(1, 4));
        self.sink.iter_mut().for_each(|sink| sink.state = cut.map_or(State::Up, State::CutFrom));
        self.ask_until(
            "each record is in the sink or a dead letter",
            DeadLetterQuery::List { skip: 0, limit: usize::MAX },
            |run| {
                let letters = || run.tasks().flat_map(|(_, task)| &task.dead_letters);
                run.history.missing_rows().all(|message| letters().any(|row| row.message == message))
            },
        );
        let are_bad = self.tasks().flat_map(|(_, task)| &task.dead_letters).all(|row| row.is_bad());
        self.expect(are_bad, Check::Sink, "only rejected records are dead letters");
        self.history.counts.dead_letters = self.history.missing_rows().count() as u64;
        self.sink.iter_mut().for_each(|sink| sink.is_mended = true);
        self.ask_until("the dead letters arrive", DeadLetterQuery::Resend, |run| {
            run.history.missing_rows().next().is_none() && replicas::is_at_rest(run.world)
        });
    }

    /// Asks all nodes again and again, as the lease may move and an import may bring more dead letters.
    fn ask_until(&mut self, what: &str, query: DeadLetterQuery, is_done: impl Fn(&Self) -> bool) {
        let end = self.world.now + 2 * super::PATIENCE_MS;
        while !is_done(self) {
            self.judge(require(self.world.now < end, Check::Sink, || {
                let states = Vec::from_iter(self.tasks().map(|(_, task)| task.consumer.status()));
                format!("not in time: {what}; missing: {:?}; {states:?}", Vec::from_iter(self.history.missing_rows()))
            }));
            self.ask_all(query);
            self.run_for(500);
        }
    }

    fn ask_all(&mut self, query: DeadLetterQuery) {
        (0..self.plan.hosts).for_each(|n| self.world.tell_sink_task(n, 0, SinkInput::DeadLetters(query)));
    }

    fn tasks(&self) -> impl Iterator<Item = (usize, &SinkTask)> {
        self.world.hosts.iter().enumerate().filter_map(|(n, host)| Some((n, host.replicated()?.sink_task.as_ref()?)))
    }

    fn owner(&self) -> Option<usize> {
        self.tasks().find(|(_, task)| task.consumer.status().is_owner).map(|(n, _)| n)
    }
}
