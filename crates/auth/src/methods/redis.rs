//! Redis: commands that return the password hash, the superuser flag and the ACL of a client. Each word of a command stays one
//! word, whatever its placeholders stand for.

use std::borrow::Cow;

use config::{HashScheme, RedisBackEnd, RedisCommands, RedisSource, Secret};
use connectors::redis::{Login, Reader, Value};
use connectors::{Fault, Server, TimeLimits};
use model::access::{Grant, Operation, Verdict};
use serde_json::{Value as Json, json};

use super::answers::{first_match, is_true};
use crate::back_end::dialect::{Adapter, Dialect, Finding, PasswordCheck, SuperuserErrors, Unasked, back_end};
use crate::back_end::password_hash::PasswordHash;
use crate::back_end::placeholders::{fill, filter_allows};
use crate::back_end::question::Question;
use crate::back_end::{Explained, Opened, Outline, request_time_limit, rule, servers_of, tenant_fields};
use crate::method::Denial;
use crate::restriction::Restriction;

const HASH_FIELDS: [&str; 2] = ["password_hash", "password"];

impl Adapter for Reader {
    type Request = Vec<String>;
    type Reply = Value;

    async fn ask(&self, words: Vec<String>) -> Result<Value, Fault> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        self.run(&words).await
    }

    fn bypassed_server(&self) -> Option<String> {
        Reader::bypassed_server(self)
    }
}

pub(super) fn plugin(settings: &RedisBackEnd) -> Opened {
    let of = |why| format!("auth.redis: {why}");
    let limits = TimeLimits { connect: settings.connect_timeout, answer: settings.answer_limit };
    let servers = Server::for_addresses(&settings.addresses, settings.tls.as_ref(), limits).map_err(of)?;
    let login = login(&settings.username, &settings.password, settings.database.into());
    let (time_limit, has_acl) = (request_time_limit(limits), settings.commands.acl.is_some());
    let outline = Outline { name: "redis", time_limit, pool_size: None, has_acl, is_named: false };
    back_end(outline, Reader::new(&servers, &settings.servers, login), Plugin::new(settings).map_err(of)?)
}

pub(super) fn named(settings: &RedisSource, outline: Outline) -> Opened {
    let (dialect, database) = (Named::new(settings, outline.has_acl)?, &settings.database);
    let servers = servers_of(database)?;
    let number = if database.name.is_empty() { Ok(0) } else { database.name.parse() };
    let login = login(&database.username, &database.password, number.map_err(|_| "the database must be a number")?);
    back_end(Outline { pool_size: None, ..outline }, Reader::new(&servers, &settings.servers, login), dialect)
}

fn login(username: &Option<String>, password: &Option<Secret>, database: u64) -> Login {
    // Without a password the node is the user `default`.
    Login { username: username.clone().filter(|_| password.is_some()), password: password.clone(), database }
}

/// Returns the elements of a reply. A single value counts as a list of one.
fn elements(reply: Value) -> Vec<Value> {
    if let Value::Array(elements) = reply { elements } else { vec![reply] }
}

fn reply_bytes(element: &Value) -> Option<&[u8]> {
    match element {
        Value::Text(bytes) | Value::Status(bytes) => Some(bytes),
        _ => None,
    }
}

/// The dialect of 4.4. The elements of a reply count by their positions.
pub(super) struct Plugin {
    commands: RedisCommands,
    password_hash: PasswordHash,
    superuser_errors: SuperuserErrors,
}

impl Plugin {
    pub fn new(settings: &RedisBackEnd) -> Result<Plugin, String> {
        let password_hash = PasswordHash::parse(&settings.password_hash)?;
        Ok(Plugin { commands: settings.commands.clone(), password_hash, superuser_errors: SuperuserErrors::default() })
    }
}

impl Dialect<Vec<String>, Value> for Plugin {
    fn request(&self, question: Question<'_>) -> Result<Vec<String>, Unasked> {
        let command = if question.acl.is_some() { &self.commands.acl } else { &self.commands.auth };
        Ok(fill_words(command.as_ref().ok_or(Unasked::NO_REQUEST)?, question))
    }

    fn judge_login(&self, reply: Value, _: Question<'_>) -> Result<Finding, Fault> {
        let bytes = |element: &Value, what: &str| {
            let wrong = || Fault::BadAnswer(format!("the {what} in the answer to auth_cmd is no string"));
            reply_bytes(element).map(<[u8]>::to_vec).ok_or_else(wrong)
        };
        let (hash, salt) = match elements(reply).as_slice() {
            [] | [Value::Nil, ..] => return Ok(Finding::pass_on("")),
            [hash] | [hash, Value::Nil, ..] => (bytes(hash, "password")?, None),
            [hash, salt, ..] => (bytes(hash, "password")?, Some(bytes(salt, "salt")?)),
        };
        Ok(Finding::Check(
            PasswordCheck::Strict(self.password_hash, hash, salt),
            Grant::default(),
            Denial::NotAuthorized,
        ))
    }

    fn judge_acl(&self, reply: Value, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        let (Value::Array(entries), Some((operation, topic))) = (reply, question.acl) else {
            return Err(Fault::BadAnswer("the answer to acl_cmd is no list of filters and numbers".into()));
        };
        let (pairs, []) = entries.as_chunks::<2>() else {
            return Err(Fault::BadAnswer("the answer to acl_cmd has a filter without a number".into()));
        };
        let mut verdict = (!pairs.is_empty()).then_some(Verdict::Deny);
        for [filter, access] in pairs {
            // Topics are UTF-8, so a filter that is not valid UTF-8 allows nothing.
            if reply_bytes(filter).is_some_and(|filter| str::from_utf8(filter).is_err()) {
                continue;
            }
            let (filter, access) = (reply_text(filter)?, reply_text(access)?);
            let includes = access_includes(&access, operation)
                .map_err(|why| Fault::BadAnswer(format!("the right for {filter:?} cannot be used: {why}")))?;
            if includes && filter_allows(&filter, topic, question.client) {
                verdict = Some(Verdict::Allow);
            }
        }
        Ok((verdict, "".into()))
    }

    fn superuser_request(&self, question: Question<'_>) -> Option<Vec<String>> {
        Some(fill_words(self.commands.superuser.as_ref()?, question))
    }

    fn judge_superuser(&self, reply: Result<Value, Fault>) -> Result<bool, Fault> {
        let is_one = |reply: Value| reply == Value::Integer(1) || matches!(reply, Value::Text(text) if text == b"1");
        reply.map(is_one).or_else(|fault| self.superuser_errors.treat_as_not_superuser("redis", fault))
    }
}

fn fill_words(words: &[String], question: Question<'_>) -> Vec<String> {
    words.iter().map(|word| fill(word, "ucCd", question.client)).collect()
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

/// Returns an element of the reply to `acl_cmd` as text. Numbers are converted, because scripts may return them.
fn reply_text(element: &Value) -> Result<Cow<'_, str>, Fault> {
    let text = match element {
        Value::Integer(number) => Some(number.to_string().into()),
        other => reply_bytes(other).map(String::from_utf8_lossy),
    };
    text.ok_or_else(|| Fault::BadAnswer("an element of the answer to acl_cmd is no string".into()))
}

/// The dialect of EMQX 5. The elements of a reply count by the names of their fields.
pub(super) struct Named {
    words: Vec<String>,
    password_hash: HashScheme,
}

impl Named {
    pub fn new(settings: &RedisSource, is_for_acl: bool) -> Result<Named, &'static str> {
        let words = split_command(&settings.command).ok_or("a quote in the command is not closed")?;
        let name = words.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
        let has_hash = words.iter().skip(2).any(|field| HASH_FIELDS.contains(&field.as_str()));
        match name.as_str() {
            "HGET" | "HMGET" if !is_for_acl && has_hash => {}
            "HGETALL" | "HMGET" if is_for_acl && words.len() > 1 => {}
            _ if is_for_acl => return Err("the command must be HGETALL with a key"),
            _ => return Err("the command must be HGET or HMGET with the field password_hash"),
        }
        Ok(Named { words, password_hash: settings.database.password_hash })
    }
}

impl Dialect<Vec<String>, Value> for Named {
    fn request(&self, question: Question<'_>) -> Result<Vec<String>, Unasked> {
        self.words.iter().map(|word| question.text(word).ok_or(Unasked::BINARY_PASSWORD)).collect()
    }

    fn judge_login(&self, reply: Value, _: Question<'_>) -> Result<Finding, Fault> {
        let (reply, names) = (elements(reply), self.words.get(2..).unwrap_or_default());
        if reply.iter().all(|element| *element == Value::Nil) {
            return Ok(Finding::pass_on("the key has none of these fields"));
        }
        let field =
            |name: &str| reply.get(names.iter().position(|known| known == name)?).filter(|it| **it != Value::Nil);
        let hash = HASH_FIELDS.into_iter().find_map(field).and_then(reply_bytes);
        let hash = hash.ok_or_else(|| Fault::BadAnswer("the key has no field password_hash".into()))?.to_vec();
        let salt = field("salt").and_then(reply_bytes).map(<[u8]>::to_vec);
        let mut grant =
            tenant_fields::from_columns(names.iter().filter_map(|name| Some((name, text(field(name)?).into()))));
        grant.is_superuser = field("is_superuser").is_some_and(|flag| is_true(&text(flag).into()));
        Ok(Finding::Check(PasswordCheck::Lenient(self.password_hash, hash, salt), grant, Denial::BadUserNameOrPassword))
    }

    fn judge_acl(&self, reply: Value, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        Ok(first_match(elements(reply).as_chunks::<2>().0.iter().map(allowing_rule), question))
    }
}

/// Splits a command at the blanks outside of quotes. Returns `None` if a quote is not closed.
fn split_command(command: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = command.chars();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            (_, None) if letter.is_whitespace() => words.extend(word.take()),
            ('"' | '\'', None) => (quote, word) = (Some(letter), Some(word.unwrap_or_default())),
            (_, Some(open)) if letter == open => quote = None,
            ('\\', Some(_)) => word.get_or_insert_default().push(letters.next()?),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

fn text(element: &Value) -> String {
    String::from_utf8_lossy(reply_bytes(element).unwrap_or_default()).into_owned()
}

/// Makes a rule of a topic filter and its action, which is a word or JSON.
fn allowing_rule([topic, action]: &[Value; 2]) -> Json {
    let action = text(action);
    let given = serde_json::from_str(&action).ok().filter(Json::is_object).unwrap_or_else(|| json!({"action": action}));
    json!({
        "permission": "allow",
        "topic": text(topic),
        "action": given["action"],
        "qos": given["qos"],
        "retain": given["retain"],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_a_word_together() {
        assert_eq!(
            split_command(r#" HGET  "a b\":${username}" '' x"#).unwrap(),
            ["HGET", "a b\":${username}", "", "x"]
        );
        assert_eq!(split_command("HGET 'a"), None);
    }
}
