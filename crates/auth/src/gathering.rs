//! The way of logins to the thread for back ends, and of their answers back. While a fleet connects, both are gathered for a
//! moment: waking a thread for each would cost as much as the question.

use std::sync::Arc;
use std::time::Duration;

use platform::background::{give_way, in_steps};
use platform::inbox::{Inbox, Sender, inbox, wake_once};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::back_end::ClientProfile;
use crate::gate::Gate;
use crate::method::{Answer, Callback};

/// Logins that follow each other within this time are gathered for as long. Timers add up to a millisecond.
const GATHER: Duration = Duration::from_millis(3);

pub(crate) enum Step {
    Ask(Box<Login>),
    Answer(Callback, Answer),
}

pub(crate) struct Login {
    pub gate: Arc<Gate>,
    pub client: ClientProfile,
    pub password: Option<Vec<u8>>,
    pub done: Callback,
}

/// Starts the task that takes the steps. A connection has one login at a time, which limits their number.
pub(crate) fn start(thread: &Handle) -> Sender<Step> {
    let arrival = Arc::new(Notify::new());
    let (steps, inbox) = inbox(Box::new(arrival.clone()));
    thread.spawn(run(inbox, arrival, steps.clone()));
    steps
}

async fn run(inbox: Inbox<Step>, arrival: Arc<Notify>, steps: Sender<Step>) {
    let (mut taken, mut answers, mut last_asked) = (Vec::new(), Vec::new(), None);
    loop {
        if inbox.may_sleep() {
            arrival.notified().await;
        }
        inbox.take(&mut taken);
        inbox.suppress_wakes();
        let (now, mut is_crowded) = (Instant::now(), taken.len() > 1);
        for step in taken.drain(..) {
            match step {
                Step::Ask(login) => {
                    is_crowded |= last_asked.replace(now).is_some_and(|last| now - last < GATHER);
                    give_way();
                    tokio::spawn(in_steps(ask(login, steps.clone())));
                }
                Step::Answer(done, answer) => answers.push((done, answer)),
            }
        }
        wake_once(|| answers.drain(..).for_each(|(done, answer)| done(answer)));
        if is_crowded {
            tokio::time::sleep(GATHER).await;
        }
    }
}

async fn ask(login: Box<Login>, steps: Sender<Step>) {
    let Login { gate, client, password, done } = *login;
    let answer = gate.login(client, password).await;
    let answer = answer.map_or_else(|fault| Answer::Failed(fault.why().to_owned()), Answer::from);
    steps.send(Step::Answer(done, answer));
}
