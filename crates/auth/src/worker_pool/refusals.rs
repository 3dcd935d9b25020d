//! Holds each refusal back for longer than its slow hashes would take, whether or not they were computed.
//!
//! A sent refusal pauses the answers for its client id and its user name at its address. That bounds the rate of guesses, and
//! hides which checks of a burst took work. A right password that may be a guess waits in the same way, but causes no pause.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Weak;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::LoginAttempt;
use crate::passwords::verify;

/// A dummy hash that no password matches. Comparing with it takes as long as comparing with a newly created hash.
const STAND_IN: &str = "$argon2id$v=19$m=19456,t=2,p=1$c3RhbmRpbnN0YW5kaW4$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Age at which the time of a hash is measured again, as it depends on the load.
const MEASURE_AFTER: Duration = Duration::from_secs(10);
/// A longer measurement is taken for a stall.
const HASH_TIME_MAX: Duration = Duration::from_millis(500);
const DELAY_MIN: Duration = Duration::from_millis(100);
/// An answer beyond this limit is dropped. The shard ends its connection at the time limit of a login check.
const HELD_MAX: usize = 100_000;

/// A refusal, or the answer to a right password that may be a guess.
pub(super) struct HeldAnswer {
    pub attempt: LoginAttempt,
    pub is_wanted: Weak<()>,
    pub send: Box<dyn FnOnce(LoginAttempt) + Send>,
}

pub(super) struct HeldRefusals {
    workers: u32,
    /// The end and the result of the last measurement.
    hash_time: Mutex<Option<(Instant, Duration)>>,
    schedule: Mutex<Schedule>,
    added: Condvar,
}

#[derive(Default)]
struct Schedule {
    /// The timers by their time and serial number.
    timers: BTreeMap<(Instant, u64), Timer>,
    serial: u64,
    /// The entries of [`LoginAttempt::names`] that have had a refusal lately.
    pauses: HashMap<u64, Pause>,
    pause_time: Duration,
    /// Number of answers in `timers` and `pauses`.
    held: usize,
}

enum Timer {
    Answer(HeldAnswer),
    EndOfPause(u64),
}

struct Pause {
    until: Instant,
    waiting: VecDeque<HeldAnswer>,
}

impl HeldRefusals {
    pub fn new(workers: u32) -> HeldRefusals {
        HeldRefusals { workers, hash_time: Mutex::default(), schedule: Mutex::default(), added: Condvar::new() }
    }

    /// Holds the answer of a check that a worker took up at `began`. This may compute a hash.
    pub fn hold(&self, queued: Instant, began: Instant, answer: HeldAnswer) {
        let checked = Instant::now();
        let hash_time = self.hash_time();
        // A check has up to two hashes: those of the client id and of the user name.
        // The delay also hides a short wait for the hashes of another check.
        let earliest = (began + 2 * hash_time).max(queued + DELAY_MIN.max(4 * hash_time)) + checked.elapsed();
        self.schedule.lock().add(earliest, 2 * hash_time / self.workers, answer);
        self.added.notify_one();
    }

    /// Sends the answers. This never returns.
    pub fn release_when_due(&self) {
        let mut schedule = self.schedule.lock();
        loop {
            if let Some(HeldAnswer { attempt, send, .. }) = schedule.take_due(Instant::now()) {
                MutexGuard::unlocked(&mut schedule, || send(attempt));
            } else if let Some(&(due, _)) = schedule.timers.keys().next() {
                self.added.wait_until(&mut schedule, due);
            } else {
                self.added.wait(&mut schedule);
            }
        }
    }

    /// Returns the time of a hash. Only the dummy hash is measured, so the result tells nothing about users.
    fn hash_time(&self) -> Duration {
        let mut known = self.hash_time.lock();
        known.take_if(|(at, _)| at.elapsed() > MEASURE_AFTER);
        let measure = || {
            let began = Instant::now();
            std::hint::black_box(verify(STAND_IN, b""));
            (Instant::now(), began.elapsed().min(HASH_TIME_MAX))
        };
        known.get_or_insert_with(measure).1
    }
}

impl Schedule {
    fn add(&mut self, earliest: Instant, pause_time: Duration, answer: HeldAnswer) {
        self.pause_time = pause_time;
        if self.held < HELD_MAX {
            self.held += 1;
            self.set_timer(earliest, Timer::Answer(answer));
        }
    }

    fn set_timer(&mut self, due: Instant, timer: Timer) {
        self.serial += 1;
        self.timers.insert((due, self.serial), timer);
    }

    /// Takes the next answer to send. The answer for an ended connection is dropped, and causes no pause.
    fn take_due(&mut self, now: Instant) -> Option<HeldAnswer> {
        loop {
            let (due, answer) = self.next_candidate(now)?;
            if answer.is_wanted.strong_count() == 0 {
                self.held -= 1;
                continue;
            }
            let names = answer.attempt.names;
            let paused = names.iter().find(|name| self.pauses.get(name).is_some_and(|pause| pause.until > due));
            if let Some(pause) = paused.and_then(|name| self.pauses.get_mut(name)) {
                pause.waiting.push_back(answer);
                continue;
            }
            if answer.attempt.has_unsent_refusal {
                let until = due + self.pause_time;
                for name in names {
                    self.pauses.entry(name).or_insert(Pause { until, waiting: VecDeque::new() }).until = until;
                    self.set_timer(until, Timer::EndOfPause(name));
                }
            }
            self.held -= 1;
            return Some(answer);
        }
    }

    /// Takes an answer whose delay or pause has ended, with the time of that end.
    fn next_candidate(&mut self, now: Instant) -> Option<(Instant, HeldAnswer)> {
        loop {
            let ((due, serial), timer) = self.timers.first_entry().filter(|it| it.key().0 <= now)?.remove_entry();
            let name = match timer {
                Timer::Answer(answer) => return Some((due, answer)),
                Timer::EndOfPause(name) => name,
            };
            // A pause that was extended has a later timer.
            let Some(pause) = self.pauses.get_mut(&name).filter(|pause| pause.until <= due) else { continue };
            if let Some(answer) = pause.waiting.pop_front() {
                self.timers.insert((due, serial), Timer::EndOfPause(name));
                return Some((due, answer));
            }
            self.pauses.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::passwords::{hash, is_bounded_argon2id_hash};

    #[test]
    fn the_stand_in_costs_as_much_as_a_new_hash() {
        let new = hash(b"public").expect("short enough");
        assert_eq!(new.rsplitn(3, '$').nth(2), STAND_IN.rsplitn(3, '$').nth(2));
        assert!(is_bounded_argon2id_hash(STAND_IN), "a hash that cannot be parsed would cost nothing");
    }

    fn refusal(host: u8, client_id: &str, username: &str, connection: &Arc<()>) -> HeldAnswer {
        let mut attempt = LoginAttempt::new(([10, 0, 0, host], 1).into(), client_id, Some(username));
        attempt.has_unsent_refusal = true;
        HeldAnswer { attempt, is_wanted: Arc::downgrade(connection), send: Box::new(drop) }
    }

    /// Returns the number of answers that leave in each second. They arrive `step_ms` apart, and a pause takes a second.
    fn sent_per_second(answers: impl IntoIterator<Item = HeldAnswer>, step_ms: u64) -> [usize; 4] {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        for (n, answer) in (0..).zip(answers) {
            schedule.add(start + Duration::from_millis(n * step_ms), Duration::from_secs(1), answer);
        }
        let times = [0, 1, 2, 3].map(|seconds| start + Duration::from_secs(seconds));
        let sent = times.map(|now| std::iter::from_fn(|| schedule.take_due(now)).count());
        assert_eq!((schedule.held, schedule.pauses.len(), schedule.timers.len()), (0, 0, 0));
        sent
    }

    #[test]
    fn refusals_of_either_name_leave_at_the_same_times_with_and_without_hashes() {
        let (open, names) = (Arc::new(()), ["a", "b", "c"]);
        for step_ms in [0, 500, 1_000] {
            assert_eq!(sent_per_second(names.map(|it| refusal(1, it, "u", &open)), step_ms), [1, 1, 1, 0]);
            assert_eq!(sent_per_second(names.map(|it| refusal(1, "id", it, &open)), step_ms), [1, 1, 1, 0]);
        }
    }

    #[test]
    fn ended_connections_other_users_and_other_networks_delay_no_refusal() {
        let open = Arc::new(());
        let ended = (0..100).map(|_| refusal(1, "c", "u", &Arc::new(())));
        let waiting = [refusal(1, "c", "u", &open), refusal(1, "d", "v", &open), refusal(2, "c", "u", &open)];
        assert_eq!(sent_per_second(ended.chain(waiting), 0), [3, 0, 0, 0]);
    }

    #[test]
    fn right_passwords_wait_behind_wrong_ones_but_not_for_each_other() {
        let open = Arc::new(());
        let answers = (0..10).map(|n| {
            let mut answer = refusal(1, &n.to_string(), "u", &open);
            answer.attempt.has_unsent_refusal = n < 2;
            answer
        });
        assert_eq!(sent_per_second(answers, 0), [1, 1, 8, 0]);
    }
}
