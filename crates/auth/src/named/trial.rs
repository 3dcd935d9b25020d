//! Asks one named source, which need not be saved, about one client. No metric counts this.

use std::sync::Arc;

use config::{NamedSource, SourceSettings, Zone};
use model::access::{Operation, Verdict};
use tokio::sync::{Semaphore, oneshot};

use super::{read_rules, read_settings};
use crate::access_control::AccessControl;
use crate::back_end::question::Question;
use crate::back_end::{ClientProfile, Explained};
use crate::explain::DecisionTrace;
use crate::login_source::needs_password;
use crate::method::{Answer, CheckOutcome, LoginRequest, Method};
use crate::methods::built_in::BuiltInUsers;
use crate::methods::open_named;
use crate::sources::AclSource;

/// Limits the tests that run at a time, as each opens connections of its own.
static TURNS: Semaphore = Semaphore::const_new(4);

pub enum TrialQuestion {
    Login { password: Option<Vec<u8>> },
    Acl(Operation, String),
}

pub struct TrialOutcome {
    /// `None`: the next source would be asked.
    pub verdict: Option<Verdict>,
    pub is_superuser: bool,
    pub cause: String,
}

impl TrialOutcome {
    fn of_login(answer: Answer, cause: &str) -> TrialOutcome {
        let (verdict, is_superuser) = match answer {
            Answer::Allow(grant) => (Some(Verdict::Allow), grant.is_some_and(|grant| grant.is_superuser)),
            Answer::Deny(_) => (Some(Verdict::Deny), false),
            _ => (None, false),
        };
        TrialOutcome { verdict, is_superuser, cause: cause.to_owned() }
    }

    fn of_acl((verdict, cause): Explained<Option<Verdict>>) -> TrialOutcome {
        TrialOutcome { verdict, is_superuser: false, cause: cause.into_owned() }
    }
}

impl AccessControl {
    /// Asks a source with new connections, whatever its circuit breaker says.
    ///
    /// # Errors
    /// The cause of a failure of the source.
    pub async fn try_source(
        self: &Arc<Self>,
        source: NamedSource,
        client: ClientProfile,
        question: TrialQuestion,
    ) -> Result<TrialOutcome, String> {
        let turn = TURNS.try_acquire().map_err(|_| "other tests are in progress: try again")?;
        let access = self.clone();
        // The connections of back ends belong to the runtime of their thread.
        let task = self.back_end_thread()?.runtime.spawn(async move {
            let _turn = turn;
            access.ask_once(&source, &client, &question).await
        });
        task.await.map_err(|error| error.to_string())?
    }

    async fn ask_once(
        &self,
        source: &NamedSource,
        client: &ClientProfile,
        question: &TrialQuestion,
    ) -> Result<TrialOutcome, String> {
        let question = match (read_settings(source)?, question) {
            (_, TrialQuestion::Login { password: None }) if needs_password(source.kind) => {
                return Ok(TrialOutcome::of_acl((Some(Verdict::Deny), "the client has no password".into())));
            }
            (SourceSettings::BuiltIn(users), _) if users.scram.is_some() => {
                return Ok(TrialOutcome::of_acl((None, "it takes only clients that log in by SCRAM".into())));
            }
            (SourceSettings::BuiltIn(users), TrialQuestion::Login { password }) => {
                let users = BuiltInUsers::named(self.lists.clone(), self.verified.clone(), &users);
                return ask_users(&users, client, password.as_deref()).await;
            }
            (
                settings @ (SourceSettings::BuiltIn(_) | SourceSettings::File(_)),
                TrialQuestion::Acl(operation, topic),
            ) => {
                return self.ask_rules(source, &settings, client, *operation, topic).map(TrialOutcome::of_acl);
            }
            (_, TrialQuestion::Login { password }) => Question::of_login(client, password.as_deref()),
            (_, TrialQuestion::Acl(operation, topic)) => Question::of_acl(client, *operation, topic),
        };
        let back_end = open_named(source, "")?;
        let asking = async {
            if question.acl.is_some() {
                return back_end.ask_acl(question).await.map(TrialOutcome::of_acl);
            }
            let (answer, cause) = back_end.ask_login(question).await?;
            Ok(TrialOutcome::of_login(answer.into(), &cause))
        };
        let outcome = tokio::time::timeout(back_end.outline().time_limit, asking).await;
        outcome.map_err(|_| "it gives no answer")?.map_err(|fault| fault.reason().to_owned())
    }

    fn ask_rules(
        &self,
        source: &NamedSource,
        settings: &SourceSettings,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Explained<Option<Verdict>>, String> {
        let (sources, who, mut steps) = (self.sources(), client.as_subject(), Vec::new());
        let in_force = sources.named.iter().position(|it| it.config.has_same_server_as(source) && it.rules().is_some());
        let local = match (settings, in_force) {
            (SourceSettings::File(_), Some(number)) => AclSource::NamedFile(number),
            (SourceSettings::File(file), None) => {
                let file = read_rules(file)?;
                return Ok(match file.rules.first_match(&who, operation, topic) {
                    Some((number, rule)) => (Some(rule.verdict), file.sources[number].clone().into()),
                    None => (None, "no rule matches".into()),
                });
            }
            _ => AclSource::BuiltIn,
        };
        let verdict = sources.local_verdict(local, &who, operation, topic, &mut DecisionTrace(Some(&mut steps)));
        Ok((verdict, steps.pop().map(|step| step.text).unwrap_or_default().into()))
    }
}

async fn ask_users(
    users: &BuiltInUsers,
    client: &ClientProfile,
    password: Option<&[u8]>,
) -> Result<TrialOutcome, String> {
    let request =
        LoginRequest { password, ..LoginRequest::new(&client.client_id, client.username.as_deref(), client.peer) };
    let answer = match users.check(&request, &Zone::default()) {
        CheckOutcome::Done(answer) => answer,
        CheckOutcome::Slow(work, _) | CheckOutcome::Asked(work) => {
            let (reply, answer) = oneshot::channel();
            tokio::task::spawn_blocking(move || work(Box::new(move |answer| drop(reply.send(answer)))));
            answer.await.map_err(|_| "the node stops")?
        }
    };
    let cause = match answer {
        Answer::Allow(_) => "the password matches",
        Answer::Deny(_) => "the password does not match",
        _ => "there is no such user",
    };
    Ok(TrialOutcome::of_login(answer, cause))
}
