//! Batches the logins that go to the back-end thread, and their answers. When many devices connect at once, a thread wake-up
//! for each login would cost as much as the request itself.

use std::sync::Arc;
use std::time::Duration;

use platform::background::{with_cpu_yields, yield_if_busy};
use platform::inbox::{Inbox, Sender, defer_wake_ups, inbox};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::limiter::BackEndLogin;
use crate::method::{Answer, Callback};

/// Batching window: logins that arrive closer together than this are collected for this long. Timers may add 1 ms.
const WINDOW: Duration = Duration::from_millis(3);

/// The queue of the batching task. Its length is bounded, because each connection has only one login at a time.
#[derive(Clone)]
pub(super) struct Batcher(Sender<BatcherMessage>);

enum BatcherMessage {
    Ask(Box<BackEndLogin>, Callback),
    Answer(Callback, Answer),
}

impl Batcher {
    pub fn start(runtime: &Handle) -> Batcher {
        let arrival = Arc::new(Notify::new());
        let (steps, inbox) = inbox(Box::new(arrival.clone()));
        runtime.spawn(run(inbox, arrival, steps.clone()));
        Batcher(steps)
    }

    /// Runs a login on the thread for back ends, and passes its answer to `done`.
    pub fn spawn(&self, login: BackEndLogin, done: Callback) {
        self.0.send(BatcherMessage::Ask(Box::new(login), done));
    }
}

async fn run(inbox: Inbox<BatcherMessage>, arrival: Arc<Notify>, steps: Sender<BatcherMessage>) {
    let (mut taken, mut answers, mut last_asked) = (Vec::new(), Vec::new(), None);
    loop {
        if inbox.may_sleep() {
            arrival.notified().await;
        }
        inbox.take(&mut taken);
        inbox.suppress_wakes();
        let (now, mut is_burst) = (Instant::now(), taken.len() > 1);
        for step in taken.drain(..) {
            match step {
                BatcherMessage::Ask(login, done) => {
                    is_burst |= last_asked.replace(now).is_some_and(|last| now - last < WINDOW);
                    yield_if_busy();
                    let steps = steps.clone();
                    platform::task::spawn(with_cpu_yields(async move {
                        steps.send(BatcherMessage::Answer(done, login.run().await))
                    }));
                }
                BatcherMessage::Answer(done, answer) => answers.push((done, answer)),
            }
        }
        defer_wake_ups(|| answers.drain(..).for_each(|(done, answer)| done(answer)));
        if is_burst {
            tokio::time::sleep(WINDOW).await;
        }
    }
}
