//! The thread that runs the requests to all back ends. It starts with the first back end.

use std::sync::Arc;
use std::time::Duration;

use broker::access::{Operation, Verdict};
use connectors::Fault;
use platform::background;
use tokio::runtime::{Builder, Handle};

use super::batching::Batcher;
use super::limiter::{BackEndMetrics, Limiter, Login};
use super::shipped_acl::{Trial, UnansweredAcl};
use super::{BackEnd, ClientProfile};
use crate::method::{Check, LoginRequest, Method};

/// Tokio wakes its own thread by a system call for each timer that is the nearest one. This timer keeps the time limits of requests
/// from being that.
const NEAREST_TIMER: Duration = Duration::from_secs(1);

/// The thread that asks the back ends.
pub(crate) struct BackEndThread {
    pub runtime: Handle,
    batcher: Batcher,
}

impl BackEndThread {
    /// Starts the thread.
    pub fn start() -> Result<BackEndThread, String> {
        let runtime =
            Builder::new_current_thread().enable_all().on_thread_unpark(background::woke_up).build();
        let runtime = runtime.map_err(|error| format!("the thread for logins: {error}"))?;
        runtime.spawn(platform::allocator::release_periodically());
        let handle = runtime.handle().clone();
        let run = move || {
            // A fleet that logs in at once must not delay the messages of connected clients.
            background::enter();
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

    /// Puts a back end behind its limiter.
    pub fn open(&self, back_end: Arc<dyn BackEnd>, trial: Option<Trial>) -> Arc<OpenBackEnd> {
        Arc::new(OpenBackEnd {
            batcher: self.batcher.clone(),
            limiter: Arc::new(Limiter::new(back_end)),
            trial,
        })
    }
}

/// A back end as a login method and an ACL source.
pub(crate) struct OpenBackEnd {
    batcher: Batcher,
    pub limiter: Arc<Limiter>,
    trial: Option<Trial>,
}

impl OpenBackEnd {
    pub fn has_acl(&self) -> bool {
        self.limiter.back_end.has_acl()
    }

    pub async fn authorize(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        match self.trial.as_ref().filter(|trial| !trial.is_over()) {
            Some(trial) => trial.authorize(client, operation, topic).await,
            None => self.limiter.authorize(client, operation, topic).await,
        }
    }

    pub fn unanswered(&self) -> Option<UnansweredAcl> {
        self.trial.as_ref()?.unanswered()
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
    fn is_back_end(&self) -> bool {
        true
    }

    fn name(&self) -> &'static str {
        self.limiter.back_end.name()
    }

    fn check(&self, request: &LoginRequest<'_>, _: &config::Zone) -> Check {
        let client = request.profile();
        if let Some(answer) = self.limiter.login_at_once(&client, request.password) {
            return Check::Done(answer.into());
        }
        let password = request.password.map(<[u8]>::to_vec);
        let (batcher, limiter) = (self.batcher.clone(), self.limiter.clone());
        Check::Asked(Box::new(move |done| batcher.spawn(Login { limiter, client, password }, done)))
    }
}
