//! The chain of a login: the sources of a listener, asked in their order. A slow check interrupts it, and its answer resumes it.

use std::sync::Weak;
use std::time::Instant;

use config::Zone;

use crate::access_control::AccessControl;
use crate::explain::DecisionTrace;
use crate::login_source::LoginSource;
use crate::method::{Answer, CheckOutcome, CheckWork, Comparison, Denial, LoginRequest};
use crate::methods::built_in::refusal;
use crate::sources::Sources;
use crate::worker_pool::{LoginAttempt, LoginCheckJob};

/// A check that has to run outside the shard threads.
pub struct SlowCheck {
    /// The generation (version) of the auth sources that `index` refers to.
    generation: u32,
    /// The position of the check's authentication method in the zone's order of methods.
    index: usize,
    work: CheckWork,
    comparison: Comparison,
    /// Name of the external back end that is queried; `None` for a local password comparison.
    pub(crate) asked: Option<&'static str>,
    /// The result if no further method knows the client.
    fallback: Answer,
}

/// Answer of a [`SlowCheck`], for the next call of [`Sources::decide`].
#[derive(Debug)]
pub struct SlowAnswer {
    pub(super) generation: u32,
    /// Whether the answer comes from an external back end, instead of a comparison with built-in password hashes.
    pub(super) is_asked: bool,
    pub(super) index: usize,
    pub(super) answer: Answer,
    pub(super) fallback: Answer,
    /// Counts and logs a wrong password if the connection ends before this answer is used.
    pub(super) attempt: Option<Box<LoginAttempt>>,
}

impl SlowCheck {
    /// Runs a comparison of passwords on this thread. `None` if it only delays a refusal.
    pub(crate) fn run_here(self, sources: &Sources) -> Option<SlowAnswer> {
        let SlowCheck { generation, index, work, asked, fallback, .. } = self;
        let (reply, answer) = std::sync::mpsc::channel();
        if index < sources.methods.len() {
            work(Box::new(move |answer| drop(reply.send(answer))));
        }
        let answer = answer.try_recv().ok()?;
        Some(SlowAnswer { generation, is_asked: asked.is_some(), index, answer, fallback, attempt: None })
    }

    /// Returns whether the check queries an external back end, which has its own time limits.
    pub fn queries_back_end(&self) -> bool {
        self.asked.is_some()
    }
}

impl AccessControl {
    /// Starts a slow check. `done` gets the answer on another thread, unless `is_wanted` has been
    /// dropped by then. Returns `false`, and never calls `done`, if too many checks wait already.
    pub fn start_check(
        &self,
        check: SlowCheck,
        attempt: LoginAttempt,
        is_wanted: Weak<()>,
        done: impl FnOnce(SlowAnswer) + Send + 'static,
    ) -> bool {
        let SlowCheck { generation, index, work, asked, fallback, comparison } = check;
        let is_asked = asked.is_some();
        let send = move |answer, attempt| done(SlowAnswer { generation, is_asked, index, answer, fallback, attempt });
        if is_asked {
            work(Box::new(|answer| send(answer, None)));
            return true;
        }
        let callback = Box::new(|answer, attempt| send(answer, Some(Box::new(attempt))));
        self.workers.submit(LoginCheckJob { attempt, queued: Instant::now(), is_wanted, comparison, work, callback })
    }
}

impl Sources {
    /// Tries the authentication methods in order until one knows the client. A slow method interrupts the search with `Err`;
    /// the search resumes with the next method once its answer is in `earlier`. If no method knows the client, a failed
    /// method decides.
    pub(super) fn ask_methods(
        &self,
        request: &LoginRequest<'_>,
        zone: &Zone,
        earlier: Option<SlowAnswer>,
        trail: &DecisionTrace<'_>,
    ) -> Result<Answer, SlowCheck> {
        let (next, mut fallback) = match earlier {
            None => (0, Answer::Unknown),
            Some(SlowAnswer { answer: Answer::Allow(grant), is_asked: true, .. }) => {
                return Ok(Answer::Allow(self.mark_external(grant)));
            }
            Some(SlowAnswer { answer: answer @ (Answer::Allow(_) | Answer::Deny(_)), .. }) => {
                return Ok(answer);
            }
            Some(SlowAnswer { answer: Answer::FailedClosed(_), .. }) => return Ok(Answer::Deny(Denial::NotAuthorized)),
            Some(SlowAnswer { index, answer, fallback, .. }) => (index + 1, self.next_fallback(fallback, answer)),
        };
        for (index, method) in self.chain_for(request.listener, zone).enumerate().skip(next) {
            let mut check = method.check(request, zone, trail.is_for_real_client());
            if let Some(usage) = self.login_usage.get(method.name).filter(|_| trail.is_for_real_client()) {
                check = usage.instrument_check(check);
            }
            let (work, comparison, asked) = match check {
                CheckOutcome::Done(Answer::Allow(grant)) if method.is_back_end => {
                    return Ok(Answer::Allow(self.mark_external(grant)));
                }
                CheckOutcome::Done(answer @ (Answer::Allow(_) | Answer::Deny(_) | Answer::FailedClosed(_))) => {
                    return Ok(answer);
                }
                CheckOutcome::Done(answer) => {
                    fallback = self.next_fallback(fallback, answer);
                    continue;
                }
                CheckOutcome::Slow(work, comparison) => (work, comparison, None),
                CheckOutcome::Asked(work) => (work, Comparison::default(), Some(method.name)),
            };
            return Err(SlowCheck { generation: self.generation, index, work, comparison, asked, fallback });
        }
        Ok(fallback)
    }

    /// Returns the result to use if no later method knows the client. A failure takes precedence over a provisional answer,
    /// because the failed method might have refused the client.
    fn next_fallback(&self, fallback: Answer, answer: Answer) -> Answer {
        match answer {
            Answer::Failed(_) if self.refuses_on_error => answer,
            Answer::Provisional(_) if fallback == Answer::Unknown => answer,
            _ => fallback,
        }
    }

    /// Returns the named sources that are asked about the clients of a listener, in their order.
    pub(crate) fn named_methods_for<'a>(
        &'a self,
        listener: &'a str,
        zone: &'a Zone,
    ) -> impl Iterator<Item = &'a LoginSource> {
        let has_own = self.named.iter().any(|it| it.config.is_of_one_listener() && it.config.listener == listener);
        let protocol = listener.split(':').next().unwrap_or_default();
        let follows_mqtt = self.auth_gateways.iter().any(|it| it == protocol)
            && self.named.iter().all(|it| it.config.listener != protocol);
        let protocol = if follows_mqtt { "mqtt" } else { protocol };
        let covers = move |scope: &str| match has_own {
            true => scope == listener,
            false => zone.auth_sources.is_empty() && (scope.is_empty() || scope == protocol),
        };
        self.methods.iter().filter(move |method| method.named.as_ref().is_some_and(|it| covers(&it.listener)))
    }

    /// Returns the names of the named sources that are asked about the clients of a listener, in their order.
    pub fn named_logins_for(&self, listener: &str, zone: &Zone) -> Vec<String> {
        self.named_methods_for(listener, zone).map(|method| method.name.to_owned()).collect()
    }

    /// Returns the methods of plugins that are asked about the clients of a zone, in their order.
    pub(crate) fn methods_for<'a>(&'a self, zone: &'a Zone) -> impl Iterator<Item = &'a LoginSource> {
        let of_name = |name: &String| self.methods.iter().find(|method| method.name == name);
        let named = zone.auth_sources.iter().filter_map(of_name);
        let all = self.methods.iter().filter(|method| zone.auth_sources.is_empty() && method.named.is_none());
        named.chain(all)
    }

    /// Returns all sources that are asked about the clients of a listener, in their order.
    pub(crate) fn chain_for<'a>(&'a self, listener: &'a str, zone: &'a Zone) -> impl Iterator<Item = &'a LoginSource> {
        self.named_methods_for(listener, zone).chain(self.methods_for(zone))
    }

    /// Refuses by way of the workers, so that the refusal takes as long as that of a real check.
    pub(super) fn delayed_refusal(&self, request: &LoginRequest<'_>) -> SlowCheck {
        let (generation, index, comparison) = (self.generation, self.methods.len(), Comparison::without_hash(request));
        SlowCheck { generation, index, work: refusal(), comparison, asked: None, fallback: Answer::Unknown }
    }
}
