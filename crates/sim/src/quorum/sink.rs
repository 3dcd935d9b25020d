//! A database behind an action with `at_least_once`: its faults, its operator, and the checks before and after the faults of a run.

use std::collections::BTreeSet;

use broker::replicated::LetterQuery;
use pipeline::Outcome;
use rand::RngExt;

use super::host::Input;
use super::rows::Row;
use super::sender::{Sender, SenderInput, UNCONFIRMED_MAX};
use super::{Event, Phase, World};

/// Milliseconds after which a sender gives up an attempt.
const TIMEOUT_MS: u64 = 2_000;
/// Milliseconds in which another node has to go on.
const FAIL_OVER_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Sink {
    /// The limit of the buffer.
    pub bytes_max: u64,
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
    /// A short outage fills the buffer in a third of the runs.
    pub fn new(seed: u64) -> Sink {
        Sink { bytes_max: if seed.is_multiple_of(3) { 4_000 } else { u64::MAX }, ..Sink::default() }
    }

    pub fn is_reached_by(&self, host: usize) -> bool {
        self.state != State::Down && self.state != State::CutFrom(host)
    }
}

impl World {
    /// Decides the fate of an attempt.
    pub(super) fn send_to_sink(&mut self, n: usize, attempt: u64, rows: Vec<Row>) {
        let Some(sink) = &self.sink else { return };
        let (count, mut delay) = (rows.len(), self.rng.random_range(1..30));
        let outcome = if !sink.is_reached_by(n) {
            Outcome::Retry("no connection".into())
        } else if !sink.is_mended && rows.iter().any(|row| row.is_bad()) {
            Outcome::BatchRejected("bad value".into())
        } else if sink.state == State::Hanging {
            self.after(1..2 * TIMEOUT_MS, Event::Insert(n, rows));
            delay = TIMEOUT_MS;
            Outcome::Retry("no answer".into())
        } else {
            self.after(0..delay, Event::Insert(n, rows));
            Outcome::Delivered
        };
        self.tell_sender(n, delay, SenderInput::Outcomes(attempt, vec![outcome; count]));
    }

    pub(super) fn insert(&mut self, n: usize, rows: &[Row]) {
        self.trace(format_args!("n{n} inserts {:?}", Vec::from_iter(rows.iter().map(|row| row.message))));
        let Some(sink) = &mut self.sink else { return };
        for row in rows {
            self.history.counts.repeated_rows += u64::from(!sink.ids.insert(row.id));
            self.history.insert(*row);
        }
    }

    pub(super) fn tell_sender(&mut self, n: usize, delay: u64, input: SenderInput) {
        self.at(self.now + delay, Event::Input(n, Input::Sender(self.hosts[n].run, input)));
    }

    /// Changes the state of the sink, or acts as its operator.
    pub(super) fn disturb_sink(&mut self) {
        let (n, choice) = (self.rng.random_range(0..self.hosts.len()), self.rng.random_range(0..9));
        let Some(sink) = self.sink.as_mut().filter(|_| self.phase == Phase::Chaos) else { return };
        match choice {
            0 => sink.state = State::Down,
            1 => sink.state = State::Hanging,
            2 => sink.state = State::CutFrom(n),
            3 => self.tell_sender(n, 0, SenderInput::Reload),
            4 => self.ask_all(LetterQuery::Resend),
            _ => sink.state = State::Up,
        }
        self.trace(format_args!(
            "the sink is {:?} after step {choice} for n{n}",
            self.sink.as_ref().map(|sink| sink.state)
        ));
        self.after(1..4_000, Event::DisturbSink);
    }

    /// Kills the sending node of a whole group.
    pub(super) fn check_fail_over(&mut self) {
        self.run_until("rows arrive", |world| {
            world.is_healthy() && world.history.counts.rows > 10 && world.owner().is_some()
        });
        assert_eq!(self.history.counts.repeated_rows, 0, "no record comes twice without a fault");
        let Some(victim) = self.owner().filter(|_| self.hosts.len() >= 3) else { return };
        self.hosts[victim].is_retired = true;
        self.kill(victim);
        self.run_for(FAIL_OVER_MS);
        assert!(self.owner().is_some(), "another node goes on in time");
        assert!(
            self.history.counts.repeated_rows <= 2 * UNCONFIRMED_MAX as u64,
            "only unconfirmed batches come twice"
        );
        self.hosts[victim].is_retired = false;
        self.start(victim);
    }

    /// Each acknowledged message has to reach the sink or the dead letters, also if the sending node never reaches the sink again. Then
    /// the operator mends the table, and sends the dead letters again.
    pub(super) fn check_sink(&mut self) {
        let cut = self.owner().filter(|_| self.hosts.len() > 1 && self.rng.random_ratio(1, 4));
        self.sink.iter_mut().for_each(|sink| sink.state = cut.map_or(State::Up, State::CutFrom));
        self.ask_until(
            "each record is in the sink or a dead letter",
            LetterQuery::List { skip: 0, limit: usize::MAX },
            |world| {
                let letters = || world.senders().flat_map(|(_, sender)| &sender.dead_letters);
                assert!(letters().all(|row| row.is_bad()), "only rejected records are dead letters");
                world.history.missing_rows().all(|message| letters().any(|row| row.message == message))
            },
        );
        self.history.counts.dead_letters = self.history.missing_rows().count() as u64;
        self.sink.iter_mut().for_each(|sink| sink.is_mended = true);
        self.ask_until("the dead letters arrive", LetterQuery::Resend, |world| {
            world.history.missing_rows().next().is_none() && world.is_at_rest()
        });
    }

    /// Asks all nodes again and again, as the lease may move and an import may bring more dead letters.
    fn ask_until(&mut self, what: &str, query: LetterQuery, is_done: impl Fn(&World) -> bool) {
        let end = self.now + 2 * super::PATIENCE_MS;
        while !is_done(self) {
            assert!(
                self.now < end,
                "not in time: {what}; missing: {:?}; {:?}",
                Vec::from_iter(self.history.missing_rows()),
                Vec::from_iter(self.senders().map(|(_, sender)| sender.status))
            );
            self.ask_all(query);
            self.run_for(500);
        }
    }

    fn ask_all(&mut self, query: LetterQuery) {
        (0..self.hosts.len()).for_each(|n| self.tell_sender(n, 0, SenderInput::DeadLetters(query)));
    }

    fn senders(&self) -> impl Iterator<Item = (usize, &Sender)> {
        self.hosts
            .iter()
            .enumerate()
            .filter_map(|(n, host)| Some((n, host.process.as_ref()?.sender.as_ref()?)))
    }

    fn owner(&self) -> Option<usize> {
        self.senders().find(|(_, sender)| sender.status.is_owner).map(|(n, _)| n)
    }
}
