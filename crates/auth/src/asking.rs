//! Asks back ends about logins and rights, on a thread of their own that starts with the first of them.

use std::sync::Arc;
use std::time::Duration;

use broker::access::{Answer as AclAnswer, Grant, Operation, Subject, Verdict};
use config::Zone;
use platform::background::{self, in_steps};
use platform::inbox::Sender;
use tokio::runtime::{Builder, Handle};

use crate::back_end::{BackEnd, ClientProfile, Fault};
use crate::explain::{self, Source, Trail};
use crate::gate::{BackEndMetrics, Gate};
use crate::gathering::{self, Login, Step};
use crate::method::{Check, LoginRequest, Method};
use crate::shipped_rights::{Trial, UnansweredAcl};
use crate::{AccessControl, RightSource};

/// Tokio wakes its own thread by a system call for each timer that is the nearest one. This timer keeps the time limits of questions
/// from being that.
const NEAREST_TIMER: Duration = Duration::from_secs(1);

/// The thread that asks the back ends.
pub(crate) struct Asking {
    thread: Handle,
    logins: Sender<Step>,
}

impl Asking {
    /// Starts the thread.
    pub fn start() -> Result<Asking, String> {
        let runtime =
            Builder::new_current_thread().enable_all().on_thread_unpark(background::woke_up).build();
        let runtime = runtime.map_err(|error| format!("the thread for logins: {error}"))?;
        let thread = runtime.handle().clone();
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
        Ok(Asking { logins: gathering::start(&thread), thread })
    }

    /// Puts a back end behind its gate.
    pub fn open(&self, back_end: Arc<dyn BackEnd>, trial: Option<Trial>) -> Arc<OpenBackEnd> {
        Arc::new(OpenBackEnd { steps: self.logins.clone(), gate: Arc::new(Gate::new(back_end)), trial })
    }
}

/// A back end as a login method and a source of rights.
pub(crate) struct OpenBackEnd {
    steps: Sender<Step>,
    gate: Arc<Gate>,
    trial: Option<Trial>,
}

impl OpenBackEnd {
    pub fn knows_rights(&self) -> bool {
        self.gate.back_end.knows_rights()
    }

    async fn right(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        match self.trial.as_ref().filter(|trial| !trial.is_over()) {
            Some(trial) => trial.right(client, operation, topic).await,
            None => self.gate.right(client, operation, topic).await,
        }
    }

    fn unanswered(&self) -> Option<UnansweredAcl> {
        self.trial.as_ref()?.unanswered()
    }

    fn figures(&self) -> BackEndMetrics {
        let mut all = self.gate.figures();
        if let Some(trial) = self.trial.as_ref().map(|trial| trial.gate.figures()) {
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
        self.gate.back_end.name()
    }

    fn check(&self, request: &LoginRequest<'_>) -> Check {
        let client = request.profile();
        if let Some(answer) = self.gate.login_at_once(&client, request.password) {
            return Check::Done(answer.into());
        }
        let password = request.password.map(<[u8]>::to_vec);
        let (steps, gate) = (self.steps.clone(), self.gate.clone());
        Check::Asked(Box::new(move |done| {
            steps.send(Step::Ask(Box::new(Login { gate, client, password, done })))
        }))
    }
}

/// Rights of a client that back ends are to be asked about.
pub struct AclRequest {
    pub client: Arc<ClientProfile>,
    pub zone: Arc<Zone>,
    pub wanted: Vec<(Operation, String)>,
}

impl AclRequest {
    /// Returns the client as rules see it.
    pub(crate) fn subject<'a>(&'a self, grant: Option<&'a Grant>) -> Subject<'a> {
        Subject {
            client_id: &self.client.client_id,
            username: self.client.username.as_deref(),
            peer: self.client.peer,
            no_match: self.zone.acl_nomatch,
            sources: &self.zone.acl_sources,
            grant,
        }
    }
}

impl AccessControl {
    /// Asks for rights. `done` gets the answers on another thread.
    pub fn request_acl(
        self: &Arc<Self>,
        question: AclRequest,
        done: impl FnOnce(Vec<AclAnswer>) + Send + 'static,
    ) {
        let Some(asking) = self.asking.get() else { return done(Vec::new()) };
        let access = self.clone();
        asking.thread.spawn(in_steps(async move {
            let mut answers = Vec::with_capacity(question.wanted.len());
            for (operation, topic) in &question.wanted {
                let (who, trail) = (question.subject(None), &mut Trail::default());
                let (verdict, has_failed) =
                    access.authorize_fully(&question.client, &who, *operation, topic, trail).await;
                let (operation, topic) = (*operation, topic.clone());
                answers.push(AclAnswer { operation, topic, verdict, may_be_cached: !has_failed });
            }
            done(answers);
        }));
    }

    /// Runs a task where the connections of back ends live.
    pub(crate) async fn on_its_thread<T: Default + Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> T {
        match self.asking.get() {
            Some(asking) => asking.thread.spawn(task).await.unwrap_or_default(),
            None => task.await,
        }
    }

    /// Asks all sources of rights in their order, back ends too. Returns the verdict, and whether it comes from the failure of a
    /// back end.
    pub(crate) async fn authorize_fully(
        &self,
        client: &ClientProfile,
        who: &Subject<'_>,
        operation: Operation,
        topic: &str,
        trail: &mut Trail<'_>,
    ) -> (Verdict, bool) {
        if let Some(verdict) = crate::granted(who, operation, topic) {
            trail.note(Source::Login, Some(verdict), || explain::grant(who));
            return (verdict, false);
        }
        let sources = self.sources();
        for source in sources.sources_for(who) {
            let RightSource::BackEnd(number) = source else {
                if let Some(verdict) = sources.right_here(source, who, operation, topic, trail) {
                    return (verdict, false);
                }
                continue;
            };
            let back_end = &sources.back_ends[number];
            let name = back_end.name();
            match back_end.right(client, operation, topic).await {
                Ok(verdict) => {
                    trail.note(Source::BackEnd(name), verdict, || match verdict {
                        Some(Verdict::Allow) => format!("{name} allows it."),
                        Some(Verdict::Deny) => format!("{name} denies it."),
                        None => match back_end.unanswered() {
                            Some(it) => format!("{name} has never answered the shipped {}.", it.line.key),
                            None => format!("{name} has no rule for it."),
                        },
                    });
                    if let Some(verdict) = verdict {
                        return (verdict, false);
                    }
                }
                Err(fault) => {
                    let verdict = sources.refuses_on_error.then_some(Verdict::Deny);
                    trail.note(Source::BackEnd(name), verdict, || {
                        format!("{name} has failed: {}.", fault.why())
                    });
                    if let Some(verdict) = verdict {
                        return (verdict, true);
                    }
                }
            }
        }
        trail.note(Source::NoMatch, Some(who.no_match), || explain::NO_RULE.into());
        (who.no_match, false)
    }

    /// Returns the time after which any back end has answered a question or failed.
    pub fn back_end_time_limit(&self) -> Duration {
        self.sources.load().back_ends.iter().map(|open| open.gate.time_limit()).max().unwrap_or_default()
    }

    /// Returns the figures of all back ends.
    pub fn back_ends(&self) -> Vec<BackEndMetrics> {
        self.sources.load().back_ends.iter().map(|open| open.figures()).collect()
    }

    /// Returns the shipped lines for rights that have only failed so far.
    pub fn unanswered_acls(&self) -> Vec<UnansweredAcl> {
        self.sources.load().back_ends.iter().filter_map(|open| open.unanswered()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use broker::access::Access;
    use broker::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};

    use super::*;
    use crate::Authorizer;
    use crate::back_end::{Answering, LoginAnswer};

    /// Rights by topic; a topic that is missing is a fault.
    struct Table {
        rights: BTreeMap<&'static str, Option<Verdict>>,
        asked: AtomicUsize,
    }

    impl BackEnd for Table {
        fn name(&self) -> &'static str {
            "table"
        }

        fn time_limit(&self) -> Duration {
            Duration::ZERO
        }

        fn login<'a>(&'a self, _: &'a ClientProfile, _: Option<&'a [u8]>) -> Answering<'a, LoginAnswer> {
            Box::pin(async {
                self.asked.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(50)).await;
                Ok(LoginAnswer::Unknown)
            })
        }

        fn knows_rights(&self) -> bool {
            true
        }

        fn right<'a>(
            &'a self,
            _: &'a ClientProfile,
            _: Operation,
            topic: &'a str,
        ) -> Answering<'a, Option<Verdict>> {
            Box::pin(async move {
                self.asked.fetch_add(1, Ordering::Relaxed);
                self.rights.get(topic).copied().ok_or_else(|| Fault::NoAnswer("no such row".into()))
            })
        }
    }

    fn client() -> ClientProfile {
        ClientProfile::new("c".into(), None, ([127, 0, 0, 1], 1).into())
    }

    fn table() -> Arc<Table> {
        let rights = [("yes", Some(Verdict::Allow)), ("no", Some(Verdict::Deny)), ("unknown", None)];
        Arc::new(Table { rights: rights.into(), asked: AtomicUsize::new(0) })
    }

    fn access(table: Arc<Table>, refuses_on_error: bool) -> Arc<AccessControl> {
        let access = AccessControl::new(crate::Sources::default(), config::Secret::default());
        access.install(crate::Sources {
            right_sources: vec![
                ("mnesia", RightSource::BuiltIn),
                ("table", RightSource::BackEnd(0)),
                ("file", RightSource::File),
            ],
            back_ends: vec![access.asking().expect("a thread").open(table, None)],
            has_remote_acl: true,
            refuses_on_error,
            ..crate::Sources::default()
        });
        Arc::new(access)
    }

    #[test]
    fn a_back_end_decides_about_rights_and_its_failure_denies_them_for_once() {
        for (refuses, failed) in [(true, (Verdict::Deny, false)), (false, (Verdict::Allow, true))] {
            let access = access(table(), refuses);
            let who = Subject {
                client_id: "c",
                username: None,
                peer: client().peer,
                no_match: Verdict::Allow,
                sources: &[],
                grant: None,
            };
            assert!(Authorizer(access.sources()).needs_back_end(&who, Operation::PUBLISH, "yes"));
            let wanted =
                ["yes", "no", "unknown", "missing"].map(|topic| (Operation::PUBLISH, topic.to_owned()));
            let question = AclRequest {
                client: Arc::new(client()),
                zone: Arc::new(Zone { acl_nomatch: Verdict::Allow, ..Zone::default() }),
                wanted: wanted.into(),
            };
            let (sender, answers) = mpsc::channel();
            access.request_acl(question, move |answers| sender.send(answers).expect("the test waits"));
            let answers = answers.recv_timeout(Duration::from_secs(30)).expect("answers");
            let answers: Vec<_> = answers.into_iter().map(|a| (a.verdict, a.may_be_cached)).collect();
            assert_eq!(
                answers,
                [(Verdict::Allow, true), (Verdict::Deny, true), (Verdict::Allow, true), failed]
            );
            assert_eq!(access.back_ends()[0].errors, 1);
        }
    }

    #[test]
    fn a_superuser_and_the_rights_of_a_token_need_no_back_end() {
        let access = Authorizer(access(table(), true).sources());
        let rights = |filter: &str| {
            let rule = Rule {
                verdict: Verdict::Allow,
                clients: ClientMatcher::All,
                operations: Operations::Publish,
                conditions: Conditions::default(),
                topics: vec![Topics::parse(filter)],
            };
            Some(crate::TokenRights { rules: Rules(Arc::new([rule])), expires_at: None })
        };
        for (grant, topic, expected) in [
            (Grant { is_superuser: true, ..Grant::default() }, "no", Verdict::Allow),
            (Grant { rights: rights("a/%c"), ..Grant::default() }, "a/c", Verdict::Allow),
            (Grant { rights: rights("a/%c"), ..Grant::default() }, "yes", Verdict::Deny),
        ] {
            let grant = Some(&grant);
            let who = Subject {
                client_id: "c",
                username: None,
                peer: client().peer,
                no_match: Verdict::Allow,
                sources: &[],
                grant,
            };
            assert!(!access.needs_back_end(&who, Operation::PUBLISH, topic));
            assert_eq!(access.ask(&who, Operation::PUBLISH, topic), expected, "{topic}");
        }
    }

    #[test]
    fn each_of_many_logins_at_once_gets_its_answer_and_so_does_a_later_one() {
        let table = table();
        let (asking, gate) = (Asking::start().expect("a thread"), Arc::new(Gate::new(table.clone())));
        let (sender, answers) = mpsc::channel();
        for numbers in [0..2_000, 2_000..2_001] {
            for number in numbers.clone() {
                let (sender, client) =
                    (sender.clone(), ClientProfile { client_id: format!("{number}"), ..client() });
                let done = Box::new(move |_| sender.send(number).expect("the test waits"));
                asking.logins.send(Step::Ask(Box::new(Login {
                    gate: gate.clone(),
                    client,
                    password: None,
                    done,
                })));
            }
            let answer = |_| answers.recv_timeout(Duration::from_secs(30)).expect("an answer");
            let mut answered: Vec<u32> = numbers.clone().map(answer).collect();
            answered.sort_unstable();
            assert!(answered.into_iter().eq(numbers));
        }
        assert_eq!(table.asked.load(Ordering::Relaxed), 2_001);
    }

    #[test]
    fn equal_questions_are_asked_once_and_a_failing_back_end_gets_a_pause() {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let table = table();
        let gate = Arc::new(Gate::new(table.clone()));
        runtime.block_on(async {
            let logins: Vec<_> = (0..20)
                .map(|_| {
                    let gate = gate.clone();
                    tokio::spawn(async move { gate.login(client(), Some(b"x".into())).await })
                })
                .collect();
            for login in logins {
                assert_eq!(login.await.expect("no panic"), Ok(LoginAnswer::Unknown));
            }
            assert_eq!(table.asked.load(Ordering::Relaxed), 1);
            for _ in 0..20 {
                assert!(gate.right(&client(), Operation::PUBLISH, "missing").await.is_err());
            }
            assert_eq!(table.asked.load(Ordering::Relaxed), 1 + 5, "then it has a pause");
            assert_eq!(gate.figures().down.as_deref(), Some("no such row"));
            let began = tokio::time::Instant::now();
            while gate.right(&client(), Operation::PUBLISH, "yes").await.is_err() {
                assert!(began.elapsed() < Duration::from_secs(30), "it is asked again");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            assert_eq!(gate.figures().down, None);
        });
    }
}
