//! Decides whether a client may connect.

use std::sync::{Arc, Weak};
use std::time::Instant;

use config::{AnonymousPolicy, Zone};
use model::access::{Grant, Verdict};
use platform::Clock;

use crate::access_control::AccessControl;
use crate::explain::{self, DecisionSource, DecisionTrace};
use crate::lists::Latch;
use crate::method::{Answer, CheckOutcome, CheckWork, Comparison, Denial, LoginRequest, Method};
use crate::methods::built_in::refusal;
use crate::sources::Sources;
use crate::worker_pool::{LoginAttempt, LoginCheckJob};

const HAS_PASSWORD: &str = "It has a password here, and gets in if it sends the right one.";

/// Result of [`Sources::decide`].
pub enum Decision {
    Allow(Option<Arc<Grant>>),
    Deny(Denial),
    /// The check takes time: pass it to [`AccessControl::start_check`].
    Later(SlowCheck),
}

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
    generation: u32,
    /// Whether the answer comes from an external back end, instead of a comparison with built-in password hashes.
    is_asked: bool,
    index: usize,
    answer: Answer,
    fallback: Answer,
    /// Counts and logs a wrong password if the connection ends before this answer is used.
    attempt: Option<Box<LoginAttempt>>,
}

impl SlowCheck {
    /// Runs a comparison of passwords on this thread. `None` if it only delays a refusal.
    pub(crate) fn run_here(self, sources: &Sources) -> Option<SlowAnswer> {
        let SlowCheck { generation, index, work, asked, fallback, .. } = self;
        let (reply, answer) = std::sync::mpsc::channel();
        if index < sources.methods.len() {
            work(Box::new(move |answer| drop(reply.send(answer))));
        }
        Some(SlowAnswer {
            generation,
            is_asked: asked.is_some(),
            index,
            answer: answer.try_recv().ok()?,
            fallback,
            attempt: None,
        })
    }

    /// Returns whether the check queries an external back end, which has its own time limits.
    pub fn queries_back_end(&self) -> bool {
        self.asked.is_some()
    }

    fn into_decision(self, trail: &mut DecisionTrace<'_>) -> Decision {
        let text = || match self.asked {
            Some(name) => format!("{name} is asked, and lets it in if its password is right."),
            None => HAS_PASSWORD.into(),
        };
        trail.record_step(DecisionSource::User, Some(Verdict::Allow), text);
        Decision::Later(self)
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
    /// Decides whether a client may connect. After a slow check, call this again with its answer.
    pub fn decide(&self, request: &LoginRequest<'_>, zone: &Zone, mut earlier: Option<SlowAnswer>) -> Decision {
        earlier.iter_mut().filter_map(|answer| answer.attempt.take()).for_each(|attempt| attempt.settle());
        let request = &LoginRequest { tenant_field: self.plain_tenant_field(), ..*request };
        match self.decide_step_by_step(request, zone, earlier, &mut DecisionTrace::default()) {
            Decision::Deny(Denial::BadUserNameOrPassword) if zone.uniform_login_refusal => {
                Decision::Deny(Denial::NotAuthorized)
            }
            decision => decision,
        }
    }

    /// Returns whether a name or the address of a client is banned now.
    pub fn is_banned(&self, client: &model::info::ClientIdentity<'_>) -> bool {
        let now_secs = Clock::epoch().0 / 1_000;
        self.lists.read().ban_of(client.client_id, client.username, client.peer.ip(), now_secs).is_some()
    }

    /// Allows a client that an authentication method has accepted.
    fn allow_verified(&self, mut grant: Option<Arc<Grant>>, request: &LoginRequest<'_>) -> Decision {
        if request.gateway.is_some_and(|kind| !kind.properties().has_shared_login)
            && request.password.is_some_and(|password| !password.is_empty())
        {
            Arc::make_mut(grant.get_or_insert_default()).has_own_password = true;
        }
        self.allow_known(grant, request)
    }

    /// Allows a client that is not anonymous. The grant says so only on demand, as a grant costs memory.
    fn allow_known(&self, mut grant: Option<Arc<Grant>>, request: &LoginRequest<'_>) -> Decision {
        if self.hook.is_some() || request.needs_is_verified {
            Arc::make_mut(grant.get_or_insert_default()).is_verified = true;
        }
        Decision::Allow(grant)
    }

    pub(crate) fn decide_step_by_step(
        &self,
        request: &LoginRequest<'_>,
        zone: &Zone,
        earlier: Option<SlowAnswer>,
        trail: &mut DecisionTrace<'_>,
    ) -> Decision {
        let LoginRequest { client_id, username, password, peer, .. } = *request;
        let now_secs = Clock::epoch().0 / 1_000;
        if zone.enable_ban
            && let lists = self.lists.read()
            && let stored_id = (!(lists.defers_client_id_bans() && trail.is_for_real_client())).then_some(client_id)
            && let Some((kind, ban)) = lists.ban_of_login(stored_id, username, peer.ip(), now_secs)
        {
            trail.record_step(DecisionSource::Ban, Some(Verdict::Deny), || explain::describe_ban(kind, ban));
            return Decision::Deny(Denial::Banned);
        }
        trail.record_step(DecisionSource::Ban, None, || {
            (if zone.enable_ban { "No ban applies." } else { "enable_ban is off in this zone." }).into()
        });
        if !zone.user_group.is_empty() && is_known_by_scram(request) {
            let text = || "SCRAM knows only the default group, not user_group.".into();
            trail.record_step(DecisionSource::Zone, Some(Verdict::Deny), text);
            return Decision::Deny(Denial::NotAuthorized);
        }
        let has_named = !self.named.is_empty() && self.named_methods_for(request.listener, zone).next().is_some();
        // A gateway must not admit its anonymous clients and its default user past the named sources.
        let is_vouched_by_gateway =
            request.gateway.is_some() && request.certificate_username.or(request.certificate_client_id).is_none();
        if request.is_known && !(has_named && is_vouched_by_gateway) {
            trail.record_step(DecisionSource::User, Some(Verdict::Allow), || "It has proved who it is.".into());
            let is_certified = request.certificate_username.or(request.certificate_client_id).is_some();
            let grant = if is_certified && !zone.bypass_auth_plugins { self.mark_external(None) } else { None };
            return self.allow_known(grant, request);
        }
        let allow_unknown = self.admits_unknown(request, zone);
        if zone.bypass_auth_plugins {
            let text = || "bypass_auth_plugins is on in this zone, so allow_anonymous alone decides.".into();
            let verdict = if allow_unknown { Verdict::Allow } else { Verdict::Deny };
            trail.record_step(DecisionSource::Zone, Some(verdict), text);
            return if allow_unknown { Decision::Allow(None) } else { Decision::Deny(Denial::NotAuthorized) };
        }
        if username.is_none() && zone.allow_anonymous == AnonymousPolicy::QuickDeny {
            let text = || "allow_anonymous = false_quick_deny refuses clients without a user name.".into();
            trail.record_step(DecisionSource::Zone, Some(Verdict::Deny), text);
            return Decision::Deny(Denial::NotAuthorized);
        }
        // Discard an answer from older auth sources: a secret or server that was replaced must not admit a client.
        let earlier = earlier.filter(|earlier| earlier.generation == self.generation);
        if has_named {
            return self.decide_with_named_sources(request, zone, earlier, trail);
        }
        let is_compared = matches!(earlier, Some(SlowAnswer { is_asked: false, answer: Answer::Deny(_), .. }));
        match self.ask_methods(request, zone, earlier, trail) {
            Err(check) => check.into_decision(trail),
            Ok(Answer::Allow(grant)) => {
                trail.record_step(DecisionSource::User, Some(Verdict::Allow), || HAS_PASSWORD.into());
                self.allow_verified(grant, request)
            }
            Ok(Answer::Provisional(true)) => self.allow_verified(self.mark_external(None), request),
            Ok(Answer::Provisional(false)) => self.refuse_bad_credentials(request, zone),
            Ok(Answer::Failed(why) | Answer::FailedClosed(why)) => {
                let text = || format!("auth.on_error = deny refuses it, as a login method has failed: {why}.");
                trail.record_step(DecisionSource::User, Some(Verdict::Deny), text);
                Decision::Deny(Denial::ServerUnavailable)
            }
            Ok(Answer::Unknown) if allow_unknown => {
                trail.record_step(DecisionSource::User, None, explain::describe_unknown_user);
                let text = || "allow_anonymous lets in clients that have no password here.".into();
                trail.record_step(DecisionSource::Zone, Some(Verdict::Allow), text);
                Decision::Allow(None)
            }
            // In the following cases, neither the reason code nor the response time may reveal whether the user exists.
            Ok(Answer::Deny(Denial::BadUserNameOrPassword) | Answer::Unknown)
                if password.is_none() && !allow_unknown =>
            {
                Decision::Deny(Denial::NotAuthorized)
            }
            Ok(Answer::Deny(reason)) => {
                trail.record_step(DecisionSource::User, Some(Verdict::Deny), || "A login method refuses it.".into());
                match reason {
                    Denial::BadUserNameOrPassword | Denial::NotAuthorized if self.asks_back_end(zone) => {
                        if is_compared {
                            Decision::Deny(Denial::NotAuthorized)
                        } else {
                            self.refuse_bad_credentials(request, zone)
                        }
                    }
                    reason => Decision::Deny(reason),
                }
            }
            Ok(Answer::Unknown) => {
                trail.record_step(DecisionSource::User, None, explain::describe_unknown_user);
                let text = || match zone.allow_anonymous {
                    AnonymousPolicy::Auto => {
                        "Clients without a login get in only from this host, and only until the first login exists."
                            .into()
                    }
                    _ => "allow_anonymous is off: clients that have no password here stay out.".into(),
                };
                trail.record_step(DecisionSource::Zone, Some(Verdict::Deny), text);
                if self.asks_back_end(zone) {
                    self.refuse_bad_credentials(request, zone)
                } else {
                    self.refuse_later(request)
                }
            }
        }
    }

    /// Decides on a listener with named sources. It admits no unknown client, and passes on the reason code of the source.
    fn decide_with_named_sources(
        &self,
        request: &LoginRequest<'_>,
        zone: &Zone,
        earlier: Option<SlowAnswer>,
        trail: &mut DecisionTrace<'_>,
    ) -> Decision {
        // A hook that has no opinion returns the result that it was given.
        let closed = self.hook.as_ref().map(|_| Zone { allow_anonymous: AnonymousPolicy::Deny, ..zone.clone() });
        let (outcome, text) = match self.ask_methods(request, closed.as_ref().unwrap_or(zone), earlier, trail) {
            Err(check) => return check.into_decision(trail),
            Ok(Answer::Allow(grant)) => (Ok(grant), HAS_PASSWORD),
            Ok(Answer::Provisional(true)) => (Ok(None), "A source lets it in."),
            // An explanation assumes the right password.
            Ok(Answer::Deny(Denial::BadUserNameOrPassword)) if !trail.is_for_real_client() => (Ok(None), HAS_PASSWORD),
            Ok(Answer::Deny(reason)) => (Err(reason), "A source refuses it."),
            Ok(Answer::Failed(_) | Answer::FailedClosed(_)) => {
                (Err(Denial::ServerUnavailable), "auth.on_error = deny, and a source has failed.")
            }
            Ok(Answer::Unknown | Answer::Provisional(false)) => {
                (Err(Denial::NotAuthorized), "No source of its listener knows it.")
            }
        };
        let verdict = if outcome.is_ok() { Verdict::Allow } else { Verdict::Deny };
        trail.record_step(DecisionSource::User, Some(verdict), || text.into());
        outcome.map_or_else(Decision::Deny, |grant| self.allow_verified(grant, request))
    }

    /// True if `allow_anonymous` admits a client that no method knows.
    fn admits_unknown(&self, request: &LoginRequest<'_>, zone: &Zone) -> bool {
        match zone.allow_anonymous {
            AnonymousPolicy::Auto => request.peer.ip().to_canonical().is_loopback() && self.has_no_logins(),
            AnonymousPolicy::Allow => true,
            AnonymousPolicy::WithoutUsername => request.username.is_none_or(str::is_empty),
            AnonymousPolicy::Deny | AnonymousPolicy::QuickDeny => false,
        }
    }

    /// True if the cluster has never had a user, a login source or a tenant.
    pub fn has_no_logins(&self) -> bool {
        !self.has_external_logins() && !self.lists.read().latches.is_closed(Latch::Logins)
    }

    /// Returns what to do about a failed login, unless the operator has set `allow_anonymous`. It tells nothing about the user.
    pub fn advice_for_refusal(&self, zone: &Zone) -> Option<&'static str> {
        (zone.allow_anonymous == AnonymousPolicy::Auto).then(|| match self.has_no_logins() {
            true => "Only programs on the host of the broker get in without a login. Add a user there: flockmq users add NAME PASSWORD",
            false if self.is_tenant_required => "The login is missing or wrong, or it names no tenant",
            false => "The login is missing or wrong. The operator adds a user by: flockmq users add NAME PASSWORD",
        })
    }

    fn asks_back_end(&self, zone: &Zone) -> bool {
        self.methods_for(zone).any(|method| method.is_back_end())
    }

    /// Refuses an unknown name or a wrong password in a zone with back ends, with the reason code that most back ends use in
    /// EMQ X 4.4. If there are built-in users too, the refusal takes as long as a wrong built-in password.
    fn refuse_bad_credentials(&self, request: &LoginRequest<'_>, zone: &Zone) -> Decision {
        let has_users = self.methods_for(zone).any(|method| !method.is_back_end()) && self.lists.read().has_users();
        if has_users && request.password.is_some() && zone.allow_anonymous != AnonymousPolicy::Allow {
            return self.refuse_later(request);
        }
        Decision::Deny(Denial::NotAuthorized)
    }

    /// Refuses by way of the workers, so that the refusal takes as long as that of a real check.
    fn refuse_later(&self, request: &LoginRequest<'_>) -> Decision {
        let (generation, index, comparison) = (self.generation, self.methods.len(), Comparison::without_hash(request));
        Decision::Later(SlowCheck {
            generation,
            index,
            work: refusal(),
            comparison,
            asked: None,
            fallback: Answer::Unknown,
        })
    }

    /// Tries the authentication methods in order until one knows the client. A slow method interrupts the search with `Err`;
    /// the search resumes with the next method once its answer is in `earlier`. If no method knows the client, a failed
    /// method decides.
    fn ask_methods(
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
        let methods = self.named_methods_for(request.listener, zone).chain(self.methods_for(zone));
        for (index, method) in methods.enumerate().skip(next) {
            let mut check = match trail.is_for_real_client() {
                true => method.check(request, zone),
                false => method.check_without_password(request, zone),
            };
            if let Some(usage) = self.login_usage.get(method.name()).filter(|_| trail.is_for_real_client()) {
                check = usage.instrument_check(check);
            }
            let (work, comparison, asked) = match check {
                CheckOutcome::Done(Answer::Allow(grant)) if method.is_back_end() => {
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
                CheckOutcome::Asked(work) => (work, Comparison::default(), Some(method.name())),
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
    ) -> impl Iterator<Item = &'a dyn Method> {
        let has_own = self.named.iter().any(|it| it.config.is_of_one_listener() && it.config.listener == listener);
        let protocol = listener.split(':').next().unwrap_or_default();
        let follows_mqtt = self.auth_gateways.iter().any(|it| it == protocol)
            && self.named.iter().all(|it| it.config.listener != protocol);
        let protocol = if follows_mqtt { "mqtt" } else { protocol };
        let covers = move |scope: &str| match has_own {
            true => scope == listener,
            false => zone.auth_sources.is_empty() && (scope.is_empty() || scope == protocol),
        };
        self.methods.iter().filter(move |method| method.listener().is_some_and(covers)).map(|method| &**method)
    }

    /// Returns the names of the named sources that are asked about the clients of a listener, in their order.
    pub fn named_logins_for(&self, listener: &str, zone: &Zone) -> Vec<String> {
        self.named_methods_for(listener, zone).map(|method| method.name().to_owned()).collect()
    }

    /// Returns the methods of plugins that are asked about the clients of a zone, in their order.
    pub(crate) fn methods_for<'a>(&'a self, zone: &'a Zone) -> impl Iterator<Item = &'a dyn Method> {
        let of_name = |name: &String| self.methods.iter().find(|method| method.name() == name);
        let named = zone.auth_sources.iter().filter_map(of_name);
        let all = self.methods.iter().filter(|method| zone.auth_sources.is_empty() && method.listener().is_none());
        named.chain(all).map(|method| &**method)
    }
}

fn is_known_by_scram(request: &LoginRequest<'_>) -> bool {
    let has_certified_name = request.certificate_username.or(request.certificate_client_id).is_some();
    request.is_known && request.gateway.is_none() && !has_certified_name
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::{Arc, mpsc};
    use std::time::Duration;

    use super::*;

    type FixedAnswer = fn() -> CheckOutcome;

    /// A method with a fixed answer.
    struct Fixed(FixedAnswer);

    impl Method for Fixed {
        fn name(&self) -> &'static str {
            "fixed"
        }

        fn check(&self, _: &LoginRequest<'_>, _: &Zone) -> CheckOutcome {
            (self.0)()
        }
    }

    fn access(answers: &[FixedAnswer]) -> Sources {
        let method = |answer: &FixedAnswer| -> Arc<dyn Method> { Arc::new(Fixed(*answer)) };
        Sources { methods: answers.iter().map(method).collect(), refuses_on_error: true, ..Sources::default() }
    }

    pub fn request(password: Option<&[u8]>) -> LoginRequest<'_> {
        LoginRequest {
            client_id: "c",
            username: Some("u"),
            password,
            peer: ([127, 0, 0, 1], 1).into(),
            is_local: true,
            listener: "mqtt:tcp:external",
            listener_port: 1883,
            cert_pem: None,
            zone: "",
            placeholders: config::PlaceholderRules::default(),
            attributes: model::access::Attributes::NONE,
            gateway: None,
            common_name: None,
            subject: None,
            mountpoint: None,
            is_known: false,
            needs_is_verified: false,
            certificate_username: None,
            certificate_client_id: None,
            tenant_field: None,
        }
    }

    fn zone(allow_anonymous: AnonymousPolicy) -> Zone {
        Zone { allow_anonymous, ..Zone::default() }
    }

    /// Decides with all slow checks done. Returns their number too.
    fn decide(sources: &Sources, request: &LoginRequest<'_>, zone: &Zone) -> (Result<(), Denial>, usize) {
        let access = AccessControl::new(Sources::default());
        let (mut earlier, mut slow) = (None, 0);
        loop {
            match sources.decide(request, zone, earlier) {
                Decision::Allow(_) => return (Ok(()), slow),
                Decision::Deny(reason) => return (Err(reason), slow),
                Decision::Later(check) => {
                    let (connection, (sender, answer)) = (Arc::new(()), mpsc::channel());
                    let done = move |answer| sender.send(answer).expect("the test waits");
                    let attempt = LoginAttempt::new(request.peer, request.client_id, request.username);
                    assert!(access.start_check(check, attempt, Arc::downgrade(&connection), done));
                    earlier = Some(answer.recv_timeout(Duration::from_secs(30)).expect("an answer"));
                    slow += 1;
                }
            }
        }
    }

    fn unknown() -> CheckOutcome {
        CheckOutcome::Done(Answer::Unknown)
    }

    fn unknown_later() -> CheckOutcome {
        CheckOutcome::Slow(Box::new(|callback| callback(Answer::Unknown)), Comparison::default())
    }

    fn allow() -> CheckOutcome {
        CheckOutcome::Done(Answer::Allow(None))
    }

    fn allow_later() -> CheckOutcome {
        CheckOutcome::Slow(
            Box::new(|callback| drop(std::thread::spawn(|| callback(Answer::Allow(None))))),
            Comparison::default(),
        )
    }

    fn failed() -> CheckOutcome {
        CheckOutcome::Asked(Box::new(|callback| callback(Answer::Failed("down".into()))))
    }

    fn deny() -> CheckOutcome {
        CheckOutcome::Done(Answer::Deny(Denial::BadUserNameOrPassword))
    }

    #[test]
    fn the_first_method_that_knows_the_client_decides() {
        let rows: [(&[FixedAnswer], Result<(), Denial>, usize); 5] = [
            (&[unknown, allow, deny], Ok(()), 0),
            (&[unknown, deny, allow], Err(Denial::BadUserNameOrPassword), 0),
            (&[unknown_later, unknown, allow_later, deny], Ok(()), 2),
            (&[unknown_later, deny, allow], Err(Denial::BadUserNameOrPassword), 1),
            (&[allow_later, deny], Ok(()), 1),
        ];
        for (number, (methods, decision, slow)) in rows.into_iter().enumerate() {
            let request = request(Some(b"x"));
            assert_eq!(
                decide(&access(methods), &request, &zone(AnonymousPolicy::Deny)),
                (decision, slow),
                "row {number}"
            );
        }
    }

    #[test]
    fn a_provisional_answer_counts_unless_a_later_method_decides_or_fails() {
        let yes: FixedAnswer = || CheckOutcome::Done(Answer::Provisional(true));
        let no: FixedAnswer = || CheckOutcome::Done(Answer::Provisional(false));
        let rows: [([FixedAnswer; 2], bool); 6] = [
            ([yes, unknown_later], true),
            ([no, unknown_later], false),
            ([no, allow], true),
            ([yes, deny], false),
            ([yes, failed], false),
            ([failed, yes], false),
        ];
        for (number, (methods, enters)) in rows.into_iter().enumerate() {
            for zone in [AnonymousPolicy::Allow, AnonymousPolicy::Deny].map(zone) {
                assert_eq!(decide(&access(&methods), &request(Some(b"x")), &zone).0.is_ok(), enters, "row {number}");
            }
        }
    }

    #[test]
    fn a_refusal_counts_as_unsent_until_its_connection_has_used_it() {
        let deny_later = || {
            let deny = |callback: crate::method::Callback| callback(Answer::Deny(Denial::BadUserNameOrPassword));
            CheckOutcome::Slow(Box::new(deny), Comparison::default())
        };
        let (sources, request, zone) = (access(&[deny_later]), request(Some(b"x")), zone(AnonymousPolicy::Deny));
        for is_used in [true, false] {
            let control = AccessControl::new(Sources::default());
            let Decision::Later(check) = sources.decide(&request, &zone, None) else { panic!("the check is slow") };
            let (connection, (sender, answers)) = (Arc::new(()), mpsc::channel());
            let (attempt, done) = (LoginAttempt::new(request.peer, "c", None), move |it| _ = sender.send(it));
            assert!(control.start_check(check, attempt, Arc::downgrade(&connection), done));
            let answer = answers.recv_timeout(Duration::from_secs(30)).expect("an answer");
            if is_used {
                assert!(matches!(sources.decide(&request, &zone, Some(answer)), Decision::Deny(_)));
            } else {
                drop(answer);
            }
            assert_eq!(control.unsent_refusals(), u64::from(!is_used));
        }
    }

    #[test]
    fn an_answer_of_replaced_sources_does_not_count() {
        let earlier = SlowAnswer {
            generation: 0,
            is_asked: true,
            index: 0,
            answer: Answer::Allow(None),
            fallback: Answer::Unknown,
            attempt: None,
        };
        let replaced = Sources { generation: 1, ..access(&[deny]) };
        let decision = replaced.decide(&request(Some(b"x")), &zone(AnonymousPolicy::Deny), Some(earlier));
        assert!(matches!(decision, Decision::Deny(_)));
    }

    #[test]
    fn unknown_clients_connect_only_where_anonymous_clients_may() {
        let none_knows = access(&[unknown, unknown_later]);
        for password in [None, Some(b"x".as_slice())] {
            assert_eq!(decide(&none_knows, &request(password), &zone(AnonymousPolicy::Allow)), (Ok(()), 1));
        }
        let refused = (Err(Denial::BadUserNameOrPassword), 2);
        assert_eq!(
            decide(&none_knows, &request(Some(b"x")), &zone(AnonymousPolicy::Deny)),
            refused,
            "the refusal is delayed"
        );
    }

    #[test]
    fn a_zone_may_admit_anonymous_clients_and_refuse_unknown_names() {
        let zone = Zone { uniform_login_refusal: true, ..zone(AnonymousPolicy::WithoutUsername) };
        for (username, expected) in [(None, Ok(())), (Some(""), Ok(())), (Some("u"), Err(Denial::NotAuthorized))] {
            for password in [None, Some(b"x".as_slice())] {
                let request = LoginRequest { username, ..request(password) };
                assert_eq!(decide(&access(&[unknown]), &request, &zone).0, expected, "{username:?}");
            }
        }
    }

    #[test]
    fn scram_admits_no_user_of_the_default_group_to_the_zone_of_another_group() {
        let known = LoginRequest { is_known: true, ..request(None) };
        let enters = |zone: Zone| decide(&access(&[allow]), &known, &zone).0.is_ok();
        assert!(enters(Zone::default()));
        assert!(!enters(Zone { user_group: "plant".into(), ..Zone::default() }));
    }

    #[test]
    fn a_method_that_fails_refuses_clients_that_no_other_knows() {
        let unavailable = (Err(Denial::ServerUnavailable), 1);
        for anonymous in [AnonymousPolicy::Allow, AnonymousPolicy::Deny] {
            let request = request(Some(b"x"));
            assert_eq!(decide(&access(&[failed, unknown]), &request, &zone(anonymous)), unavailable);
            assert_eq!(decide(&access(&[failed, allow]), &request, &zone(anonymous)), (Ok(()), 1));
            let mut ignoring = access(&[failed, unknown_later]);
            ignoring.refuses_on_error = false;
            let admitted = decide(&ignoring, &request, &zone(anonymous)).0.is_ok();
            assert_eq!(admitted, anonymous == AnonymousPolicy::Allow);
        }
    }

    #[test]
    fn without_a_password_the_reason_does_not_tell_whether_the_user_exists() {
        let refused = (Err(Denial::NotAuthorized), 0);
        for method in [unknown, deny] {
            assert_eq!(decide(&access(&[method]), &request(None), &zone(AnonymousPolicy::Deny)), refused);
        }
    }
}
