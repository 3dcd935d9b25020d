//! The writes that a pool has given up without an answer (decisions/rules.md#repeated-writes-to-databases).
//!
//! No server timeout ends a commit that waits for a standby, and its session outlives the socket. Each retry would use up
//! another connection, and all retries would commit in the end.

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct AbandonedWrites {
    state: Mutex<AbandonedWritesState>,
    /// Serializes the checks for waiting commits, so that they need only one connection.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct AbandonedWritesState {
    /// The time of the latest abandoned write. `None`: the server has no such write left.
    latest: Option<Instant>,
    /// The permits of the abandoned writes, which still count against the pool size.
    permits: Vec<OwnedSemaphorePermit>,
    /// The last reason for which no write could begin, with its time.
    refusal: Option<(Instant, String)>,
}

impl AbandonedWrites {
    /// Records a write that timed out, and keeps its connection permit. The pool's last permit is returned to the caller
    /// instead, because the checks for waiting commits need a connection.
    pub fn add(&self, permit: OwnedSemaphorePermit, pool_size: usize) -> Option<OwnedSemaphorePermit> {
        let mut state = self.state.lock();
        state.latest = Some(Instant::now());
        if state.permits.len() + 1 >= pool_size {
            return Some(permit);
        }
        state.permits.push(permit);
        None
    }

    /// Fails while the server may still be working on an abandoned write. `ask` queries the server, given the seconds since
    /// the latest such write. If another caller's query has failed since `began`, that error is returned without a new
    /// query.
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
            AbandonedWritesState { latest: None, .. } => return Ok(()),
            AbandonedWritesState { refusal: Some((at, why)), .. } if *at > began => return Err(why.clone()),
            AbandonedWritesState { latest: Some(latest), .. } => *latest,
        };
        let answer = ask(latest.elapsed().as_secs_f64()).await;
        let mut state = self.state.lock();
        match &answer {
            Err(why) => state.refusal = Some((Instant::now(), why.clone())),
            Ok(()) if state.latest == Some(latest) => *state = AbandonedWritesState::default(),
            // Another write was abandoned during the query, so this answer does not clear the state.
            Ok(()) => {}
        }
        answer
    }
}
