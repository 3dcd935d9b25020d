//! The threads among which the turns of the twelve groups are spread.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use broker::replica::{ParticipantTurn, SessionGroup};
use platform::allocator::release_free_memory;

use super::journal::spawn_with_inbox;

/// Minimum work of a turn for which other threads are woken. Less is done sooner than they wake up.
const SHARED_WORK_MIN: Duration = Duration::from_micros(150);

/// Finished turns, with the time that they took.
type Share = (Vec<ParticipantTurn>, Duration);

/// Runs turns on the calling thread and on others, which start when they are first needed.
pub struct TurnPool {
    /// Maximum number of threads, the calling one included.
    threads_max: usize,
    /// The inboxes of the other threads. An empty list asks a thread to return its free memory to the system.
    inboxes: Vec<Sender<Vec<ParticipantTurn>>>,
    done: Sender<Share>,
    results: Receiver<Share>,
    last_work: Duration,
}

impl TurnPool {
    pub(super) fn new(shards: usize) -> TurnPool {
        let ((done, results), threads_max) = (channel(), (shards / 2).clamp(1, SessionGroup::SUBGROUPS));
        TurnPool { threads_max, inboxes: Vec::new(), done, results, last_work: Duration::ZERO }
    }

    /// Runs all turns, and returns them in any order.
    pub(super) fn run(&mut self, mut turns: Vec<ParticipantTurn>) -> Vec<ParticipantTurn> {
        let is_worth_sharing = self.last_work >= SHARED_WORK_MIN || turns.iter().any(ParticipantTurn::is_busy);
        let wanted = if is_worth_sharing { self.threads_max.min(turns.len()).saturating_sub(1) } else { 0 };
        while self.inboxes.len() < wanted && self.start_thread() {}
        let others = wanted.min(self.inboxes.len());
        // Long turns go first, so that each thread gets its share of them.
        turns.sort_by_key(|turn| !turn.is_busy());
        let mut shares: Vec<Vec<ParticipantTurn>> = (0..=others).map(|_| Vec::new()).collect();
        turns.into_iter().enumerate().for_each(|(n, turn)| shares[n % (others + 1)].push(turn));
        for (inbox, share) in self.inboxes.iter().zip(shares.drain(1..)) {
            inbox.send(share).expect("a panic of the thread ends the process");
        }
        let (mut all, mut work) = run_share(shares.remove(0));
        for (share, spent) in self.results.iter().take(others) {
            all.extend(share);
            work += spent;
        }
        self.last_work = work;
        all
    }

    pub(super) fn release_memory(&self) {
        self.inboxes.iter().for_each(|inbox| _ = inbox.send(Vec::new()));
        release_free_memory();
    }

    fn start_thread(&mut self) -> bool {
        let done = self.done.clone();
        let serve = move |turns: Vec<ParticipantTurn>| match turns.is_empty() {
            true => release_free_memory(),
            false => _ = done.send(run_share(turns)),
        };
        let name = format!("replica-{}", self.inboxes.len() + 2);
        let started = spawn_with_inbox(&name, move |inbox| inbox.into_iter().for_each(serve));
        started.map(|inbox| self.inboxes.push(inbox)).is_ok()
    }
}

fn run_share(mut turns: Vec<ParticipantTurn>) -> Share {
    let began = Instant::now();
    turns.iter_mut().for_each(ParticipantTurn::run);
    (turns, began.elapsed())
}
