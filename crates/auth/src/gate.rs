//! The gate before a back end: limits on time and number of its questions, one question for equal ones, and a pause after errors.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::access::{Operation, Verdict};
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use crate::Denial;
use crate::back_end::{BackEnd, ClientProfile, Fault, LoginAnswer};
use crate::error_streak::ErrorStreak;

/// Questions that a back end gets at a time. The others wait.
const AT_A_TIME: usize = 512;
/// Questions that may wait, besides those that are asked. A client of a later one is told that the server is busy.
const WAITING_MAX: usize = 50_000;
/// Longest wait until a question is asked. Clients give up soon after.
const WAIT_LIMIT: Duration = Duration::from_secs(15);
/// Least time for an answer, which includes the wait for a free connection and for a slow hash. See [`BackEnd::time_limit`].
const ANSWER_LIMIT_MIN: Duration = Duration::from_secs(15);
/// Errors in a row after which a back end gets a pause, and the shortest and longest pause. One question ends the pause or renews it.
const ERRORS_MAX: u32 = 5;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// A back end behind its gate.
pub(crate) struct Gate {
    pub back_end: Arc<dyn BackEnd>,
    free: Semaphore,
    health: Mutex<Health>,
    login_errors: Mutex<ErrorStreak>,
    right_errors: Mutex<ErrorStreak>,
    logins: Mutex<UnderWay<LoginQuestion, LoginAnswer>>,
    rights: Mutex<UnderWay<RightQuestion, Option<Verdict>>>,
    figures: Figures,
}

type LoginQuestion = (ClientProfile, Option<Vec<u8>>);
type RightQuestion = (ClientProfile, Operation, String);

/// Questions under way, each with those who wait for the same answer.
type UnderWay<Question, Answer> =
    HashMap<Arc<Question>, Vec<oneshot::Sender<Result<Answer, Fault>>>, RandomState>;

#[derive(Default)]
struct Health {
    errors: u32,
    /// The back end is not asked before. `None`: it is well.
    pause: Option<(Instant, Duration)>,
    last_error: String,
}

#[derive(Default)]
struct Figures {
    questions: AtomicU64,
    errors: AtomicU64,
    microseconds: AtomicU64,
}

/// Figures of a back end, for metrics and alarms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackEndMetrics {
    pub name: &'static str,
    /// Questions that were answered or have failed.
    pub requests: u64,
    pub errors: u64,
    /// Time that its answers have taken.
    pub microseconds: u64,
    pub in_flight: u64,
    /// The last error, while the back end does not answer, or fails for all clients.
    pub down: Option<String>,
}

impl Gate {
    pub fn new(back_end: Arc<dyn BackEnd>) -> Gate {
        Gate {
            back_end,
            free: Semaphore::new(AT_A_TIME),
            health: Mutex::default(),
            login_errors: Mutex::default(),
            right_errors: Mutex::default(),
            logins: Mutex::default(),
            rights: Mutex::default(),
            figures: Figures::default(),
        }
    }

    /// See [`BackEnd::login_at_once`]. Only a question that goes the usual way ends a pause or an alarm.
    pub fn login_at_once(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        let answer = self.back_end.login_at_once(client, password)?;
        self.health.try_lock()?.pause.is_none().then_some(())?;
        self.login_errors.try_lock()?.is_empty().then_some(())?;
        self.figures.questions.fetch_add(1, Ordering::Relaxed);
        Some(answer)
    }

    pub async fn login(
        &self,
        client: ClientProfile,
        password: Option<Vec<u8>>,
    ) -> Result<LoginAnswer, Fault> {
        let question = Arc::new((client.at_any_port(), password));
        let (client, password) = &*question;
        let answer =
            self.ask_once(&self.logins, &question, || self.back_end.login(client, password.as_deref())).await;
        let is_undecided =
            matches!(answer, Ok(LoginAnswer::Deny(Denial::ServerUnavailable | Denial::ServerBusy)));
        let undecided = is_undecided.then(|| Fault::BadAnswer("it says neither yes nor no to logins".into()));
        self.login_errors.lock().note(client, answer.as_ref().err().or(undecided.as_ref()));
        answer
    }

    pub async fn right(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        let question = Arc::new((client.clone().at_any_port(), operation, topic.to_owned()));
        let answer =
            self.ask_once(&self.rights, &question, || self.back_end.right(client, operation, topic)).await;
        self.right_errors.lock().note(client, answer.as_ref().err());
        answer
    }

    /// Returns the time after which each question has its answer or its error.
    pub fn time_limit(&self) -> Duration {
        self.answer_limit().saturating_add(WAIT_LIMIT)
    }

    fn answer_limit(&self) -> Duration {
        self.back_end.time_limit().max(ANSWER_LIMIT_MIN)
    }

    pub fn figures(&self) -> BackEndMetrics {
        let health = self.health.lock();
        let Figures { questions, errors, microseconds } = &self.figures;
        BackEndMetrics {
            name: self.back_end.name(),
            requests: questions.load(Ordering::Relaxed),
            errors: errors.load(Ordering::Relaxed),
            microseconds: microseconds.load(Ordering::Relaxed),
            in_flight: (self.logins.lock().len() + self.rights.lock().len()) as u64,
            down: health
                .pause
                .map(|_| health.last_error.clone())
                .or_else(|| self.login_errors.lock().alarm())
                .or_else(|| self.right_errors.lock().alarm()),
        }
    }

    /// Asks a question, or waits for the answer if the same one is under way.
    async fn ask_once<Question: Hash + Eq, Answer: Clone, Asking>(
        &self,
        under_way: &Mutex<UnderWay<Question, Answer>>,
        question: &Arc<Question>,
        ask: impl FnOnce() -> Asking,
    ) -> Result<Answer, Fault>
    where
        Asking: Future<Output = Result<Answer, Fault>>,
    {
        let answer = {
            let mut under_way = under_way.lock();
            let count = under_way.len();
            match under_way.get_mut(question) {
                Some(waiting) => {
                    let (sender, answer) = oneshot::channel();
                    waiting.push(sender);
                    Some(answer)
                }
                None if count >= WAITING_MAX => {
                    return Err(Fault::NoAnswer("too many questions wait for it".into()));
                }
                None => {
                    under_way.insert(question.clone(), Vec::new());
                    None
                }
            }
        };
        if let Some(answer) = answer {
            return answer.await.unwrap_or_else(|_| Err(Fault::NoAnswer("the question was dropped".into())));
        }
        let answer = self.ask(ask).await;
        for waiting in under_way.lock().remove(question).unwrap_or_default() {
            let _ = waiting.send(answer.clone());
        }
        answer
    }

    async fn ask<Answer, Asking>(&self, ask: impl FnOnce() -> Asking) -> Result<Answer, Fault>
    where
        Asking: Future<Output = Result<Answer, Fault>>,
    {
        let Ok(_turn) = tokio::time::timeout(WAIT_LIMIT, self.free.acquire()).await else {
            return Err(Fault::NoAnswer("it answers too slowly for so many questions".into()));
        };
        let limit = self.answer_limit();
        self.may_ask()?;
        let began = Instant::now();
        let answer = match tokio::time::timeout(limit, ask()).await {
            Ok(answer) => answer,
            Err(_) => Err(Fault::NoAnswer(format!("no answer within {} s", limit.as_secs()))),
        };
        self.figures.questions.fetch_add(1, Ordering::Relaxed);
        self.figures.microseconds.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        self.note(answer.as_ref().err());
        answer
    }

    /// Fails while the back end has a pause. After the pause one question tries it.
    fn may_ask(&self) -> Result<(), Fault> {
        let mut health = self.health.lock();
        let Some((until, length)) = health.pause else { return Ok(()) };
        let now = Instant::now();
        if now < until {
            return Err(Fault::NoAnswer(format!(
                "not asked for a moment after this error: {}",
                health.last_error
            )));
        }
        // The others fail at once until this question has its answer, or is overdue.
        health.pause = Some((now + ANSWER_LIMIT_MIN, length));
        Ok(())
    }

    fn note(&self, error: Option<&Fault>) {
        let mut health = self.health.lock();
        if let Some(error) = error {
            self.figures.errors.fetch_add(1, Ordering::Relaxed);
            if error.why() != health.last_error {
                let (back_end, error) = (self.back_end.name(), error.why());
                tracing::warn!(back_end, error, "a question about a client has failed");
            }
        }
        let Some(Fault::NoAnswer(why)) = error else {
            if health.pause.is_some() {
                tracing::info!(back_end = self.back_end.name(), "a back end for logins answers again");
                self.login_errors.lock().clear();
                self.right_errors.lock().clear();
            }
            let last_error = error.map(|error| error.why().to_owned()).unwrap_or_default();
            *health = Health { last_error, ..Health::default() };
            return;
        };
        health.errors += 1;
        health.last_error.clone_from(why);
        if health.errors >= ERRORS_MAX {
            let length = health.pause.map_or(PAUSE_MIN, |(_, length)| (length * 2).min(PAUSE_MAX));
            health.pause = Some((Instant::now() + length, length));
        }
    }
}
