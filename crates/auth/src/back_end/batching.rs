//! Batches the logins that go to the thread for back ends, and their answers. While a fleet connects, waking a thread for each
//! would cost as much as the request.

use std::sync::Arc;
use std::time::Duration;

use platform::background::{give_way, in_steps};
use platform::inbox::{Inbox, Sender, inbox, wake_once};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::limiter::Login;
use crate::method::{Answer, Callback};

/// Logins that arrive within this time of each other are batched for as long. Timers add up to a millisecond.
const WINDOW: Duration = Duration::from_millis(3);

/// The queue of the batching task. A connection has one login at a time, which limits its length.
#[derive(Clone)]
pub(super) struct Batcher(Sender<Step>);

enum Step {
    Ask(Box<Login>, Callback),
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
    pub fn spawn(&self, login: Login, done: Callback) {
        self.0.send(Step::Ask(Box::new(login), done));
    }
}

async fn run(inbox: Inbox<Step>, arrival: Arc<Notify>, steps: Sender<Step>) {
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
                Step::Ask(login, done) => {
                    is_burst |= last_asked.replace(now).is_some_and(|last| now - last < WINDOW);
                    give_way();
                    let steps = steps.clone();
                    tokio::spawn(in_steps(async move { steps.send(Step::Answer(done, login.run().await)) }));
                }
                Step::Answer(done, answer) => answers.push((done, answer)),
            }
        }
        wake_once(|| answers.drain(..).for_each(|(done, answer)| done(answer)));
        if is_burst {
            tokio::time::sleep(WINDOW).await;
        }
    }
}
