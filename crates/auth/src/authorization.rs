//! ACL decisions that need a back end, and their explanation. `sources.rs` has the decisions that a shard makes itself.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use config::{HOOK_SOURCE, ReadCheck, Zone};
use model::access::{AclAnswer, AclCache, AclFailure, AclSubject, Grant, Operation, ReadRules, Verdict};
use platform::background::with_cpu_yields;

use crate::access_control::AccessControl;
use crate::back_end::ClientProfile;
use crate::back_end::thread::OpenBackEnd;
use crate::explain::{self, DecisionSource, DecisionStep, DecisionTrace};
use crate::hook::{AccessHook, HookAnswer, HookRequest, Permission};
use crate::sources::{AclSource, Sources};
use crate::usage::Outcome;

/// The publish and subscribe operations of one client that back ends must authorize.
pub struct AclRequest {
    pub client: Arc<ClientProfile>,
    pub zone: Arc<Zone>,
    pub wanted: Vec<(Operation, String)>,
}

impl AclRequest {
    /// Returns the client in the form that ACL rules match against.
    fn subject<'a>(&'a self, grant: Option<&'a Grant>) -> AclSubject<'a> {
        let zone = &*self.zone;
        AclSubject {
            no_match: zone.acl_nomatch,
            sources: &zone.acl_sources,
            grant,
            zone: &zone.name,
            placeholders: zone.placeholders,
            ..self.client.as_subject()
        }
    }

    fn profile_for_back_ends(&self, operation: Operation, topic: &str) -> Cow<'_, ClientProfile> {
        let mut client = Cow::Borrowed(&*self.client);
        // A back end would find the rules of the user whose name the client claims.
        if client.has_unproved_username {
            client.to_mut().username = None;
        }
        // No back end is asked about the messages of a subscription.
        if self.zone.acl_read_check == ReadCheck::Auto && !operation.is_publish() && mqtt::topic::has_wildcard(topic) {
            client.to_mut().refuses_overlaps = true;
        }
        client
    }
}

impl AccessControl {
    /// Authorizes operations. `done` gets the answers on another thread.
    pub fn request_acl(self: &Arc<Self>, request: AclRequest, done: impl FnOnce(Vec<AclAnswer>) + Send + 'static) {
        let Some(thread) = self.thread.get() else { return done(Vec::new()) };
        let access = self.clone();
        thread.runtime.spawn(with_cpu_yields(async move {
            let mut answers = Vec::with_capacity(request.wanted.len());
            for (operation, topic) in &request.wanted {
                let trail = &mut DecisionTrace::default();
                answers.push(access.authorize_with_all_sources(&request, None, *operation, topic, trail).await);
            }
            done(answers);
        }));
    }

    /// Asks all ACL sources in their order, back ends too.
    async fn authorize_with_all_sources(
        &self,
        request: &AclRequest,
        grant: Option<&Grant>,
        operation: Operation,
        topic: &str,
        trail: &mut DecisionTrace<'_>,
    ) -> AclAnswer {
        let sources = self.sources();
        let decided = |verdict, failure, source: Option<AclSource>| AclAnswer {
            operation,
            topic: topic.to_owned(),
            verdict,
            failure,
            source: source.map(|it| sources.name_in_events(it).into()),
            back_end: source.and_then(|it| sources.position_of_remote(it)),
        };
        let mut failure = None;
        let who = &mut request.subject(grant);
        if let Some(verdict) = sources.login_verdict(who, operation, topic, trail) {
            return decided(verdict, failure, None);
        }
        let client = &request.profile_for_back_ends(operation, topic);
        // The verdict of a hook, if it differs from that of `acl_nomatch`.
        let mut provisional = None;
        let is_real = trail.is_for_real_client();
        for source in sources.sources_for(&request.subject(grant)) {
            if source.is_remote() {
                who.denials = client.as_subject().denials;
            }
            let (began, decider) = (Instant::now(), Some(source));
            if matches!(operation, Operation::Receive { .. }) {
                let Some(verdict) = sources.local_verdict(source, who, operation, topic, trail) else { continue };
                return decided(verdict, failure, decider);
            }
            let count = |name: &str, outcome: Outcome<'_>| {
                if let Some(usage) = sources.acl_usage.get(name).filter(|_| is_real) {
                    usage.count_with_latency(began, outcome);
                }
            };
            if let (AclSource::Hook, Some(hook)) = (source, &sources.hook) {
                let permission = Permission::Topic(operation, topic.to_owned());
                let no_match = sources.no_match(who);
                let request = HookRequest {
                    client: ClientProfile::clone(client),
                    permission,
                    is_allowed: no_match == Verdict::Allow,
                };
                let ruling = ask_hook(hook.clone(), request, trail).await;
                count(HOOK_SOURCE, ruling.outcome());
                if matches!(ruling, HookAnswer::AfterFailure { .. }) {
                    failure = Some(AclFailure::Skipped);
                }
                match ruling.outcome() {
                    Ok(None) => provisional = Some(ruling.verdict()).filter(|verdict| *verdict != no_match),
                    Ok(Some(verdict)) => return decided(verdict, failure, decider),
                    Err(_) => return decided(Verdict::Deny, Some(AclFailure::Final), decider),
                }
            }
            let AclSource::BackEnd(number) = source else {
                let verdict = sources.local_verdict(source, who, operation, topic, trail);
                if let Some(usage) = sources.usage_of_rules(source).filter(|_| is_real) {
                    usage.count_outcome(Ok(verdict));
                }
                if let Some(verdict) = verdict {
                    return decided(verdict, failure, decider);
                }
                continue;
            };
            let back_end = &sources.back_ends[number];
            let name = back_end.name();
            let answer = back_end.authorize(client, operation, topic).await;
            count(name, answer.as_ref().copied().map_err(|fault| fault.reason()));
            match answer {
                Ok(verdict) => {
                    trail.record_step(DecisionSource::BackEnd(name), verdict, || describe_answer(back_end, verdict));
                    if let Some(verdict) = verdict {
                        return decided(verdict, failure, decider);
                    }
                }
                Err(fault) => {
                    let is_final = back_end.limiter.is_final(&fault);
                    let verdict = (sources.refuses_on_error || is_final).then_some(Verdict::Deny);
                    trail.record_step(DecisionSource::BackEnd(name), verdict, || {
                        format!("{name} has failed: {}.", fault.reason())
                    });
                    if let Some(verdict) = verdict {
                        return decided(verdict, Some(AclFailure::Final), decider);
                    }
                    failure = Some(AclFailure::Skipped);
                }
            }
        }
        let fallback = provisional.unwrap_or_else(|| sources.no_match(who));
        match provisional {
            None => trail.record_step(DecisionSource::NoMatch, Some(fallback), || explain::NO_RULE.into()),
            Some(_) => trail.record_step(DecisionSource::BackEnd(HOOK_SOURCE), provisional, || {
                describe_verdict(HOOK_SOURCE, fallback)
            }),
        }
        decided(fallback, failure, provisional.map(|_| AclSource::Hook))
    }

    /// Explains whether a client may publish to a topic or subscribe a filter. Back ends are asked as for a real client.
    pub async fn explain_acl(self: &Arc<Self>, request: AclRequest, grant: Option<Arc<Grant>>) -> Vec<DecisionStep> {
        let access = self.clone();
        let task = async move {
            let mut steps = Vec::new();
            for (operation, topic) in &request.wanted {
                let trail = &mut DecisionTrace(Some(&mut steps));
                access.authorize_with_all_sources(&request, grant.as_deref(), *operation, topic, trail).await;
            }
            steps
        };
        // The connections of back ends belong to the runtime of their thread.
        match self.thread.get() {
            Some(thread) => thread.runtime.spawn(task).await.unwrap_or_default(),
            None => task.await,
        }
    }

    /// Returns the rules by which the ACL at delivery decides for a client.
    pub fn read_rules(&self, request: &AclRequest, grant: Option<&Grant>) -> Option<ReadRules> {
        self.sources.load().read_rules(&request.subject(grant))
    }
}

impl Sources {
    fn position_of_remote(&self, source: AclSource) -> Option<u8> {
        self.acl_sources.iter().position(|(_, known)| *known == source && source.is_remote())?.try_into().ok()
    }

    /// See [`model::access::Access::deciding_rule`].
    pub(crate) fn deciding_rule(
        &self,
        who: &AclSubject<'_>,
        (operation, topic): (Operation, &str),
        cache: Option<&AclCache>,
    ) -> (Verdict, String) {
        let name = |position: u8| self.acl_sources.get(usize::from(position)).map_or("A back end", |(name, _)| name);
        match cache.and_then(|cache| cache.back_end_answer(operation, topic)) {
            Some(&AclAnswer { verdict, back_end: Some(position), failure: Some(AclFailure::Final), .. }) => {
                return (verdict, format!("{} has failed.", name(position)));
            }
            Some(&AclAnswer { verdict, back_end: Some(position), .. }) => {
                return (verdict, describe_verdict(name(position), verdict));
            }
            None if let Some((position, verdict)) = cache.and_then(|it| it.cached_back_end(operation, topic)) => {
                return (verdict, format!("The ACL cache has this answer of {}.", name(position)));
            }
            _ => {}
        }
        let mut steps = Vec::new();
        let trail = &mut DecisionTrace(Some(&mut steps));
        let matched = self.login_verdict(who, operation, topic, trail).or_else(|| {
            self.sources_for(who).find_map(|source| self.local_verdict(source, who, operation, topic, trail))
        });
        match matched.zip(steps.pop()) {
            Some((verdict, step)) => (verdict, step.text),
            None => (self.no_match(who), explain::NO_RULE.to_owned()),
        }
    }
}

async fn ask_hook(hook: Arc<dyn AccessHook>, request: HookRequest, trail: &mut DecisionTrace<'_>) -> HookAnswer {
    let (reply, ruling) = tokio::sync::oneshot::channel();
    hook.ask(request, Box::new(|ruling| drop(reply.send(ruling))));
    let ruling = ruling.await.unwrap_or_else(|_| HookAnswer::Failed("the node stops".into()));
    let source = DecisionSource::BackEnd(HOOK_SOURCE);
    match ruling.outcome() {
        Ok(None) => trail.record_step(source, None, || format!("{HOOK_SOURCE} was asked.")),
        Ok(Some(verdict)) => trail.record_step(source, Some(verdict), || describe_verdict(HOOK_SOURCE, verdict)),
        Err(why) => trail.record_step(source, Some(Verdict::Deny), || format!("{HOOK_SOURCE} has failed: {why}.")),
    }
    ruling
}

fn describe_answer(back_end: &OpenBackEnd, verdict: Option<Verdict>) -> String {
    let name = back_end.name();
    match (verdict, back_end.failing_default_acl()) {
        (Some(verdict), _) => describe_verdict(name, verdict),
        (None, Some(it)) => format!("{name} has never answered the shipped {}.", it.line.key),
        (None, None) => format!("{name} has no rule for it."),
    }
}

fn describe_verdict(name: &str, verdict: Verdict) -> String {
    match verdict {
        Verdict::Allow => format!("{name} allows it."),
        Verdict::Deny => format!("{name} denies it."),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;
    use std::time::Duration;

    use connectors::Fault;
    use model::access::Access;
    use model::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
    use tokio::runtime::Builder;

    use super::*;
    use crate::Authorizer;
    use crate::authentication::tests::request;
    use crate::back_end::limiter::BackEndLimiter;
    use crate::back_end::question::Question;
    use crate::back_end::thread::BackEndThread;
    use crate::back_end::{BackEnd, BackEndFuture, Explained, LoginAnswer, Outline, rule};
    use crate::method::{CheckOutcome, LoginRequest, Method};

    /// ACL entries by topic; a topic that is missing is a fault.
    struct Table {
        verdicts: BTreeMap<&'static str, Option<Verdict>>,
        asked: AtomicUsize,
    }

    impl BackEnd for Table {
        fn outline(&self) -> Outline {
            Outline { name: "table", time_limit: Duration::ZERO, pool_size: None, has_acl: true, is_named: false }
        }

        fn ask_login<'a>(&'a self, _: Question<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
            Box::pin(async {
                self.asked.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
                Ok((LoginAnswer::Unknown, "".into()))
            })
        }

        fn ask_acl<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
            Box::pin(async move {
                self.asked.fetch_add(1, Ordering::Relaxed);
                let verdict = self.verdicts.get(question.acl.expect("a topic").1);
                Ok((*verdict.ok_or_else(|| Fault::NoAnswer("no such row".into()))?, "".into()))
            })
        }
    }

    fn client() -> ClientProfile {
        ClientProfile::new("c".into(), None, ([127, 0, 0, 1], 1).into())
    }

    fn table() -> Arc<Table> {
        let verdicts = [("yes", Some(Verdict::Allow)), ("no", Some(Verdict::Deny)), ("unknown", None)];
        Arc::new(Table { verdicts: verdicts.into(), asked: AtomicUsize::new(0) })
    }

    fn access(table: Arc<dyn BackEnd>, refuses_on_error: bool) -> Arc<AccessControl> {
        let access = AccessControl::new(crate::Sources::default());
        access.install_sources(crate::Sources {
            acl_sources: vec![
                ("mnesia", AclSource::BuiltIn),
                ("table", AclSource::BackEnd(0)),
                ("file", AclSource::File),
            ],
            back_ends: vec![access.back_end_thread().expect("a thread").open(table, None)],
            has_remote_acl: true,
            refuses_on_error,
            ..crate::Sources::default()
        });
        Arc::new(access)
    }

    #[test]
    fn a_back_end_decides_about_acl_entries_and_its_failure_denies_them_for_once() {
        for (refuses, failed) in [(true, (Verdict::Deny, false)), (false, (Verdict::Allow, false))] {
            let access = access(table(), refuses);
            let who = AclSubject { no_match: Some(Verdict::Allow), ..AclSubject::new("c", None, client().peer) };
            assert!(Authorizer::new(access.sources()).needs_back_end(&who, Operation::PUBLISH, "yes"));
            let wanted = ["yes", "no", "unknown", "missing"].map(|topic| (Operation::PUBLISH, topic.to_owned()));
            let request = AclRequest {
                client: Arc::new(client()),
                zone: Arc::new(Zone { acl_nomatch: Some(Verdict::Allow), ..Zone::default() }),
                wanted: wanted.into(),
            };
            let (sender, answers) = mpsc::channel();
            access.request_acl(request, move |answers| sender.send(answers).expect("the test waits"));
            let answers = answers.recv_timeout(Duration::from_secs(30)).expect("answers");
            let answers: Vec<_> = answers.into_iter().map(|a| (a.verdict, a.failure.is_none())).collect();
            assert_eq!(answers, [(Verdict::Allow, true), (Verdict::Deny, true), (Verdict::Allow, true), failed]);
            assert_eq!(access.back_end_metrics()[0].errors, 1);
        }
    }

    /// A back end with a list of rules.
    struct Listed(Rules);

    impl BackEnd for Listed {
        fn outline(&self) -> Outline {
            Outline { name: "table", time_limit: Duration::ZERO, pool_size: None, has_acl: true, is_named: false }
        }

        fn ask_login<'a>(&'a self, _: Question<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
            Box::pin(async { Ok((LoginAnswer::Unknown, "".into())) })
        }

        fn ask_acl<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
            Box::pin(async move { Ok((rule::first_verdict(&self.0, question), "".into())) })
        }
    }

    #[test]
    fn a_denial_in_or_behind_a_back_end_refuses_a_wider_filter() {
        let file = |text: &str| crate::acl_file::parse(text).expect("rules");
        let listed =
            r##"{deny, all, all, ["a/secret"]}. {allow, all, all, ["a/#", "c/#"]}. {allow, {user, "u"}, all, ["u"]}."##;
        let access = access(Arc::new(Listed(file(listed).rules)), true);
        let rules = Arc::new(file(r##"{deny, all, all, ["+/secret"]}. {allow, all, all, ["b/#"]}."##));
        access.install_sources(crate::Sources { rules, ..crate::Sources::clone(&access.sources()) });
        for (acl_read_check, has_unproved_username, allowed) in [
            (ReadCheck::Auto, false, &["a/open/#", "b/open/#", "c/#", "u"][..]),
            (ReadCheck::Subscribe, true, &["a/#", "a/open/#", "b/#", "b/open/#", "c/#"]),
        ] {
            let filters = ["a/#", "a/open/#", "b/#", "b/open/#", "c/#", "u", "unnamed"];
            let request = AclRequest {
                client: Arc::new(ClientProfile { username: Some("u".into()), has_unproved_username, ..client() }),
                zone: Arc::new(Zone { acl_nomatch: None, acl_read_check, ..Zone::default() }),
                wanted: filters.map(|filter| (Operation::SUBSCRIBE, filter.to_owned())).into(),
            };
            let (sender, answers) = mpsc::channel();
            access.request_acl(request, move |answers| sender.send(answers).expect("the test waits"));
            let answers = answers.recv_timeout(Duration::from_secs(30)).expect("answers");
            assert_eq!(
                Vec::from_iter(answers.iter().filter(|it| it.verdict == Verdict::Allow).map(|it| &*it.topic)),
                allowed
            );
        }
    }

    #[test]
    fn a_delivery_that_would_need_a_back_end_is_denied() {
        let access = access(table(), false);
        let (only, action) = (crate::Restriction::default(), crate::Action::Receive);
        let entry = crate::lists::AclEntry {
            topic: "local/%c".into(),
            action,
            allow: true,
            only,
            created_at: 1,
            by_platform: false,
        };
        let value = serde_json::to_vec(&entry).expect("JSON");
        access.sources().lists.write().apply(&entry.key(crate::lists::Kind::All, ""), Some(&value));
        let (access, superuser) = (Authorizer::new(access.sources()), Grant { is_superuser: true, ..Grant::default() });
        let token = |falls_through| {
            let rules = crate::acl_file::parse("{allow, all, subscribe, [\"token\"]}.").expect("rules").rules;
            Grant { acl: Some(model::access::TokenAcl { rules, expires_at: None, falls_through }), ..Grant::default() }
        };
        for (grant, allowed) in [
            (Grant::default(), &["local/c"][..]),
            (token(false), &["token"]),
            (token(true), &["local/c", "token"]),
            (superuser, &["local/c", "token", "yes"]),
        ] {
            let names = AclSubject::new("c", None, client().peer);
            let who = AclSubject { no_match: Some(Verdict::Allow), grant: Some(&grant), ..names };
            for topic in ["local/c", "token", "yes"] {
                let expected = if allowed.contains(&topic) { Verdict::Allow } else { Verdict::Deny };
                assert_eq!(access.check_permission(&who, Operation::RECEIVE, topic), expected, "{topic}");
                assert_eq!(access.read_rules(&who).expect("few").verdict(topic, Operation::RECEIVE.qos()), expected);
            }
        }
    }

    #[test]
    fn a_superuser_and_the_acl_entries_of_a_token_need_no_back_end() {
        let access = Authorizer::new(access(table(), true).sources());
        let acl = |filter: &str| {
            let rule = Rule {
                verdict: Verdict::Allow,
                clients: ClientMatcher::All,
                operations: Operations::Publish,
                conditions: Conditions::default(),
                topics: vec![Topics::parse(filter)],
            };
            Some(model::access::TokenAcl { rules: Rules(Arc::new([rule])), expires_at: None, falls_through: false })
        };
        for (grant, topic, expected) in [
            (Grant { is_superuser: true, ..Grant::default() }, "no", Verdict::Allow),
            (Grant { acl: acl("a/%c"), ..Grant::default() }, "a/c", Verdict::Allow),
            (Grant { acl: acl("a/%c"), ..Grant::default() }, "yes", Verdict::Deny),
        ] {
            let grant = Some(&grant);
            let who = AclSubject { no_match: Some(Verdict::Allow), grant, ..AclSubject::new("c", None, client().peer) };
            assert!(!access.needs_back_end(&who, Operation::PUBLISH, topic));
            assert_eq!(access.check_permission(&who, Operation::PUBLISH, topic), expected, "{topic}");
        }
    }

    #[test]
    fn each_of_many_logins_at_once_gets_its_answer_and_so_does_a_later_one() {
        let table = table();
        let open = BackEndThread::start().expect("a thread").open(table.clone(), None);
        let (sender, answers) = mpsc::channel();
        for numbers in [0..2_000, 2_000..2_001] {
            for number in numbers.clone() {
                let (sender, client_id) = (sender.clone(), &format!("{number}"));
                let CheckOutcome::Asked(work) =
                    open.check(&LoginRequest { client_id, ..request(None) }, &Zone::default())
                else {
                    panic!("the back end is asked")
                };
                work(Box::new(move |_| sender.send(number).expect("the test waits")));
            }
            let answer = |_| answers.recv_timeout(Duration::from_secs(30)).expect("an answer");
            let mut answered: Vec<u32> = numbers.clone().map(answer).collect();
            answered.sort_unstable();
            assert!(answered.into_iter().eq(numbers));
        }
        assert_eq!(table.asked.load(Ordering::Relaxed), 2_001);
    }

    #[test]
    fn equal_requests_are_asked_once_and_a_failing_back_end_gets_a_pause() {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let table = table();
        let limiter = Arc::new(BackEndLimiter::new(table.clone()));
        runtime.block_on(async {
            let logins: Vec<_> = (0..20)
                .map(|_| {
                    let limiter = limiter.clone();
                    tokio::spawn(async move { limiter.login(client(), Some(b"x".into())).await })
                })
                .collect();
            for login in logins {
                assert_eq!(login.await.expect("no panic"), Ok(LoginAnswer::Unknown));
            }
            assert_eq!(table.asked.load(Ordering::Relaxed), 1);
            for host in 0..20 {
                let client = ClientProfile { peer: ([10, 0, 0, host], 1).into(), ..client() };
                assert!(limiter.authorize(&client, Operation::PUBLISH, "missing").await.is_err());
            }
            assert_eq!(table.asked.load(Ordering::Relaxed), 1 + 5, "then it has a pause");
            limiter.set_refuses_on_error(false);
            assert!(limiter.authorize(&client(), Operation::PUBLISH, "missing").await.is_err());
            assert_eq!(table.asked.load(Ordering::Relaxed), 1 + 6, "no pause skips a source");
            limiter.set_refuses_on_error(true);
            assert_eq!(limiter.metrics().down.as_deref(), Some("no such row"));
            let began = tokio::time::Instant::now();
            while limiter.authorize(&client(), Operation::PUBLISH, "yes").await.is_err() {
                assert!(began.elapsed() < Duration::from_secs(30), "it is asked again");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            assert_eq!(limiter.metrics().down, None);
        });
    }
}
