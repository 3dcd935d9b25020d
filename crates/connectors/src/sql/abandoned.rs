//! The writes that a pool has given up without an answer (ADR 0068).
//!
//! No server timeout ends a commit that waits for a standby, and its session outlives the socket. Each retry would use up
//! another connection, and all retries would commit in the end.

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct AbandonedWrites {
    state: Mutex<State>,
    /// Serializes the checks for waiting commits, so that they need only one connection.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The time of the latest abandoned write. `None`: the server has no such write left.
    latest: Option<Instant>,
    /// The permits of the abandoned writes, which still count against the pool size.
    permits: Vec<OwnedSemaphorePermit>,
    /// The last reason for which no write could begin, with its time.
    refusal: Option<(Instant, String)>,
}

impl AbandonedWrites {
    /// Records an abandoned write and keeps its permit. The pool's last permit is returned instead, as the checks need it.
    pub fn add(&self, permit: OwnedSemaphorePermit, pool_size: usize) -> Option<OwnedSemaphorePermit> {
        let mut state = self.state.lock();
        state.latest = Some(Instant::now());
        if state.permits.len() + 1 >= pool_size {
            return Some(permit);
        }
        state.permits.push(permit);
        None
    }

    /// Fails while the server may still work on an abandoned write. `ask` queries that, given the seconds since the latest
    /// write. A caller that has waited for another caller's query since `began` gets the same error.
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
