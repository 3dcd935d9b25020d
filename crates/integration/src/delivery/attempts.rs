//! The batches of a queue that are in flight to its sink.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use pipeline::{Batch, Outcome};
use tokio::sync::watch;
use tokio::time::timeout;

use super::sink::{ProbeResult, Sink};

/// Timeout of a sink probe, which could otherwise wait forever for a free connection.
const PROBE_LIMIT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct SendAttempts {
    running: FuturesUnordered<BoxFuture<'static, (Batch, Vec<Outcome>)>>,
    cancel: watch::Sender<()>,
}

impl SendAttempts {
    pub fn start(&mut self, sink: &Arc<dyn Sink>, batch: Batch) {
        self.running.push(run_send_attempt(sink.clone(), batch, self.cancel.subscribe()).boxed());
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Waits until a send attempt finishes. Returns `None` if no attempt is running.
    pub async fn next(&mut self) -> Option<(Batch, Vec<Outcome>)> {
        self.running.next().await
    }

    /// Cancels all running attempts. Their records get the outcome `Retry`.
    pub fn cancel(&self) {
        self.cancel.send_replace(());
    }
}

/// Sends a batch, and returns it even if the attempt is cancelled or the sink panics.
async fn run_send_attempt(sink: Arc<dyn Sink>, batch: Batch, mut cancel: watch::Receiver<()>) -> (Batch, Vec<Outcome>) {
    let all = |outcome| vec![outcome; batch.records.len()];
    let outcomes = {
        let mut sending = pin!(send_or_probe(&*sink, &batch));
        let guarded = poll_fn(|context| {
            let polled = catch_unwind(AssertUnwindSafe(|| sending.as_mut().poll(context)));
            polled.unwrap_or_else(|_| Poll::Ready(all(Outcome::Failed("internal error, see the log".into()))))
        });
        tokio::select! {
            biased;
            outcomes = guarded => outcomes,
            _ = cancel.changed() => all(Outcome::Retry("this node has stopped sending".into())),
        }
    };
    (batch, outcomes)
}

async fn send_or_probe(sink: &dyn Sink, batch: &Batch) -> Vec<Outcome> {
    if !batch.is_probe() {
        return sink.send(batch.lane, &batch.records).await;
    }
    let verdict = timeout(PROBE_LIMIT, sink.probe()).await.unwrap_or_else(|_| Err("no answer in time".into()));
    vec![match verdict.inspect_err(|error| tracing::debug!(error, "A receiver has failed its probe")) {
        Ok(ProbeResult::Writes) => Outcome::Delivered,
        Ok(ProbeResult::Answers) => Outcome::Skipped,
        Err(why) => Outcome::Retry(why),
    }]
}
