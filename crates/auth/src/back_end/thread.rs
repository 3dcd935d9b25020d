//! The thread that runs the requests to all back ends. It starts with the first back end.

use std::sync::Arc;
use std::time::Duration;

use connectors::Fault;
use model::access::{Operation, Verdict};
use platform::background;
use tokio::runtime::{Builder, Handle};

use super::batching::Batcher;
use super::limiter::{BackEndLimiter, BackEndLogin, BackEndMetrics};
use super::shipped_acl::{DefaultAclProbe, FailingDefaultAcl};
use super::{BackEnd, ClientProfile};
use crate::method::{CheckOutcome, LoginRequest, Method};

/// Period of a dummy timer. Tokio makes a wake-up system call whenever a new timer becomes the earliest one. The dummy timer
/// always expires before the request timeouts, so they never cause that call.
const NEAREST_TIMER: Duration = Duration::from_secs(1);

/// The thread that sends the requests to all back ends.
pub(crate) struct BackEndThread {
    pub runtime: Handle,
    batcher: Batcher,
}

impl BackEndThread {
    /// Starts the thread.
    pub fn start() -> Result<BackEndThread, String> {
        let runtime = Builder::new_current_thread().enable_all().on_thread_unpark(background::record_wake_up).build();
        let runtime = runtime.map_err(|error| format!("the thread for logins: {error}"))?;
        runtime.spawn(platform::allocator::release_periodically());
        let handle = runtime.handle().clone();
        let run = move || {
            // Low priority: a mass login must not delay the messages of connected clients.
            background::lower_thread_priority();
            runtime.block_on(async {
                loop {
                    tokio::time::sleep(NEAREST_TIMER).await;
                }
            })
        };
        let started = std::thread::Builder::new().name("back-ends".into()).spawn(run);
        started.map_err(|error| format!("the thread for logins: {error}"))?;
        Ok(BackEndThread { batcher: Batcher::start(&handle), runtime: handle })
    }

    /// Wraps a back end in its request limiter, and connects it to this thread.
    pub fn open(&self, back_end: Arc<dyn BackEnd>, trial: Option<DefaultAclProbe>) -> Arc<OpenBackEnd> {
        let limiter = Arc::new(BackEndLimiter::new(back_end));
        Arc::new(OpenBackEnd { batcher: self.batcher.clone(), limiter, trial })
    }
}

/// An opened back end, which serves as an authentication method and as an ACL source.
pub(crate) struct OpenBackEnd {
    batcher: Batcher,
    pub limiter: Arc<BackEndLimiter>,
    pub trial: Option<DefaultAclProbe>,
}

impl OpenBackEnd {
    pub fn name(&self) -> &'static str {
        self.limiter.back_end.name()
    }

    pub fn has_acl(&self) -> bool {
        self.limiter.back_end.has_acl()
    }

    pub async fn authorize(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        match self.trial.as_ref().filter(|trial| !trial.has_been_answered()) {
            Some(trial) => trial.authorize(client, operation, topic).await,
            None => self.limiter.authorize(client, operation, topic).await,
        }
    }

    pub fn failing_default_acl(&self) -> Option<FailingDefaultAcl> {
        self.trial.as_ref()?.failure_report()
    }

    pub fn metrics(&self) -> BackEndMetrics {
        let mut all = self.limiter.metrics();
        if let Some(trial) = self.trial.as_ref().map(|trial| trial.limiter.metrics()) {
            all.requests += trial.requests;
            all.errors += trial.errors;
            all.microseconds += trial.microseconds;
            all.in_flight += trial.in_flight;
        }
        all
    }
}

impl Method for OpenBackEnd {
    fn check(&self, request: &LoginRequest<'_>, _: &config::Zone) -> CheckOutcome {
        let client = request.profile();
        if let Some(answer) = self.limiter.try_login_inline(&client, request.password) {
            return CheckOutcome::Done(answer.into());
        }
        let password = request.password.map(<[u8]>::to_vec);
        let (batcher, login) = (self.batcher.clone(), BackEndLogin { limiter: self.limiter.clone(), client, password });
        CheckOutcome::Asked(Box::new(move |done| batcher.spawn(login, done)))
    }
}
