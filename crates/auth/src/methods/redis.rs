//! Redis: commands that return the password hash, the superuser flag and the ACL of a client.

use std::borrow::Cow;
use std::time::Duration;

use config::{RedisBackEnd, RedisCommands};
use connectors::redis::{Login, Reader, Value};
use connectors::{Fault, Server, TimeLimits};
use model::access::{Grant, Operation, Verdict};

use crate::back_end::password_hash::PasswordHash;
use crate::back_end::placeholders::{fill, filter_allows};
use crate::back_end::superuser::SuperuserErrors;
use crate::back_end::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer, request_time_limit, rule};
use crate::method::Denial;
use crate::restriction::Restriction;

pub(crate) struct Redis {
    redis: Reader,
    commands: RedisCommands,
    password_hash: PasswordHash,
    limits: TimeLimits,
    superuser_errors: SuperuserErrors,
}

impl Redis {
    /// # Errors
    /// A text for the operator: a file for TLS cannot be used, or the password hash is unknown.
    pub fn new(settings: &RedisBackEnd) -> Result<Redis, String> {
        let of = |why| format!("auth.redis: {why}");
        let limits = TimeLimits { connect: settings.connect_timeout, answer: settings.answer_limit };
        let servers = Server::for_addresses(&settings.addresses, settings.tls.as_ref(), limits).map_err(of)?;
        let login = Login {
            // Without a password the node is the user `default`.
            username: settings.username.clone().filter(|_| settings.password.is_some()),
            password: settings.password.clone(),
            database: settings.database.into(),
        };
        Ok(Redis {
            limits,
            superuser_errors: SuperuserErrors::default(),
            redis: Reader::new(&servers, &settings.servers, login),
            commands: settings.commands.clone(),
            password_hash: PasswordHash::parse(&settings.password_hash).map_err(of)?,
        })
    }

    /// Runs a command, whose words may have placeholders.
    async fn run_command(&self, words: &[String], client: &ClientProfile) -> Result<Value, Fault> {
        let words: Vec<String> = words.iter().map(|word| fill(word, client)).collect();
        self.redis.run(&Vec::from_iter(words.iter().map(String::as_str))).await
    }
}

/// Returns whether an ACL entry covers an operation. `access` is a number (4.4), or an action name or JSON rule (EMQX 5).
fn access_includes(access: &str, operation: Operation) -> Result<bool, String> {
    let access = access.trim();
    if let Ok(number) = access.parse::<i64>() {
        return Ok(number == 3 || number == if operation.is_publish() { 2 } else { 1 });
    }
    if !access.starts_with('{') {
        let operations = rule::parse_operations(&access.into());
        let wrong = |_| format!("it is {access:?}, not 1, 2, 3, subscribe, publish, all or JSON");
        return Ok(operations.map_err(wrong)?.applies_to(operation));
    }
    let entry = serde_json::from_str(access).map_err(|why| format!("it is no JSON: {why}"))?;
    let conditions = Restriction::from_json_fields(&entry)?.conditions();
    Ok(rule::parse_operations(&entry["action"])?.applies_to(operation) && conditions.are_met_by(operation))
}

/// Returns whether an answer is `1`, as a text or a number.
fn is_true_reply(answer: &Value) -> bool {
    *answer == Value::Integer(1) || matches!(answer, Value::Text(text) if text == b"1")
}

pub(crate) fn reply_bytes(element: &Value) -> Option<&[u8]> {
    match element {
        Value::Text(bytes) | Value::Status(bytes) => Some(bytes),
        _ => None,
    }
}

/// Returns an element of the reply to `acl_cmd` as text. Numbers are converted, because scripts may return them.
fn reply_text(element: &Value) -> Result<Cow<'_, str>, Fault> {
    let text = match element {
        Value::Integer(number) => Some(number.to_string().into()),
        other => reply_bytes(other).map(String::from_utf8_lossy),
    };
    text.ok_or_else(|| Fault::BadAnswer("an element of the answer to acl_cmd is no string".into()))
}

impl BackEnd for Redis {
    fn name(&self) -> &'static str {
        "redis"
    }

    fn bypassed_server(&self) -> Option<String> {
        self.redis.bypassed_server()
    }

    fn time_limit(&self) -> Duration {
        request_time_limit(self.limits)
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        Box::pin(async move {
            let Some(command) = &self.commands.auth else { return Ok(LoginAnswer::Unknown) };
            let answer = match self.run_command(command, client).await? {
                Value::Array(answer) => answer,
                single => vec![single],
            };
            let (stored, salt) = match answer.as_slice() {
                [] | [Value::Nil, ..] => return Ok(LoginAnswer::Unknown),
                [stored] | [stored, Value::Nil, ..] => (stored, None),
                [stored, salt, ..] => (stored, Some(salt)),
            };
            let wrong = |what| Fault::BadAnswer(format!("the {what} in the answer to auth_cmd is no string"));
            let stored = reply_bytes(stored).ok_or_else(|| wrong("password"))?;
            let salt = salt.map(|salt| reply_bytes(salt).ok_or_else(|| wrong("salt"))).transpose()?;
            if !self.password_hash.matches(stored, salt, password).await? {
                return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
            }
            let is_superuser = match &self.commands.superuser {
                Some(command) => match self.run_command(command, client).await {
                    Ok(answer) => is_true_reply(&answer),
                    Err(fault) => self.superuser_errors.treat_as_not_superuser(self.name(), fault)?,
                },
                None => false,
            };
            Ok(LoginAnswer::Allow(Grant { is_superuser, ..Grant::default() }))
        })
    }

    fn has_acl(&self) -> bool {
        self.commands.acl.is_some()
    }

    fn authorize<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        Box::pin(async move {
            let Some(command) = &self.commands.acl else { return Ok(None) };
            let Value::Array(entries) = self.run_command(command, client).await? else {
                return Err(Fault::BadAnswer("the answer to acl_cmd is no list of filters and numbers".into()));
            };
            let mut is_allowed = false;
            let (pairs, rest) = entries.as_chunks::<2>();
            if !rest.is_empty() {
                return Err(Fault::BadAnswer("the answer to acl_cmd has a filter without a number".into()));
            }
            for [filter, access] in pairs {
                // Topics are UTF-8, so a filter that is not valid UTF-8 allows nothing.
                if reply_bytes(filter).is_some_and(|filter| str::from_utf8(filter).is_err()) {
                    continue;
                }
                let (filter, access) = (reply_text(filter)?, reply_text(access)?);
                let includes = access_includes(&access, operation)
                    .map_err(|why| Fault::BadAnswer(format!("the right for {filter:?} cannot be used: {why}")))?;
                is_allowed |= includes && filter_allows(&filter, topic, client);
            }
            Ok(match (pairs, is_allowed) {
                ([], _) => None,
                (_, true) => Some(Verdict::Allow),
                (_, false) => Some(Verdict::Deny),
            })
        })
    }
}
