//! The writes that a pool has given up without an answer (ADR 0068).
//!
//! No time limit of the server ends a commit that waits for a standby, and its session outlives the socket. Each repeated attempt would
//! take another connection, and all would commit in the end.

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Abandoned {
    state: Mutex<State>,
    /// One question at a time needs only one connection.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The time of the latest one. `None`: the server has none left.
    latest: Option<Instant>,
    /// They count against the pool.
    permits: Vec<OwnedSemaphorePermit>,
    /// The last reason for which no write could begin, with its time.
    refusal: Option<(Instant, String)>,
}

impl Abandoned {
    /// Notes a write, and keeps its permit. The last permit of a pool is returned instead, as the questions need it.
    pub fn add(&self, permit: OwnedSemaphorePermit, pool_size: usize) -> Option<OwnedSemaphorePermit> {
        let mut state = self.state.lock();
        state.latest = Some(Instant::now());
        if state.permits.len() + 1 >= pool_size {
            return Some(permit);
        }
        state.permits.push(permit);
        None
    }

    /// Fails while the server may still work on such a write. `ask` finds that out; it gets the seconds since the latest one.
    /// A caller that has waited for the question of another one since `began` gets the same refusal.
    pub async fn check<F: Future<Output = Result<(), String>>>(
        &self,
        began: Instant,
        ask: impl FnOnce(f64) -> F,
    ) -> Result<(), String> {
        if self.state.lock().latest.is_none() {
            return Ok(());
        }
        let _turn = self.asking.lock().await;
        let latest = match &*self.state.lock() {
            State { latest: None, .. } => return Ok(()),
            State { refusal: Some((at, why)), .. } if *at > began => return Err(why.clone()),
            State { latest: Some(latest), .. } => *latest,
        };
        let answer = ask(latest.elapsed().as_secs_f64()).await;
        let mut state = self.state.lock();
        match &answer {
            Err(why) => state.refusal = Some((Instant::now(), why.clone())),
            Ok(()) if state.latest == Some(latest) => *state = State::default(),
            // The answer does not cover a write that was given up meanwhile.
            Ok(()) => {}
        }
        answer
    }
}
