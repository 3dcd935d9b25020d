//! Redis as a named source.

use config::{HashScheme, RedisSource, SourcePurpose};
use connectors::redis::{Login, Reader, Value};
use connectors::{Fault, TimeLimits};
use model::access::Verdict;
use serde_json::{Value as Json, json};

use super::answers::{StoredUser, first_match, is_true, pass_on, pass_on_binary_password};
use super::remote::{Explained, Remote, database_servers};
use super::values::Values;
use crate::back_end::{BackEndFuture, LoginAnswer, tenant_fields};
use crate::methods::redis::reply_bytes;

const HASH_FIELDS: [&str; 2] = ["password_hash", "password"];

pub(super) struct Redis {
    redis: Reader,
    /// The words of the command. Each stays one word, whatever its placeholders stand for.
    words: Vec<String>,
    password_hash: HashScheme,
    limits: TimeLimits,
}

impl Redis {
    pub fn new(settings: &RedisSource, purpose: SourcePurpose) -> Result<Redis, String> {
        let words = split_command(&settings.command).ok_or("a quote in the command is not closed")?;
        let name = words.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
        let has_hash = words.iter().skip(2).any(|field| HASH_FIELDS.contains(&field.as_str()));
        match (purpose, name.as_str()) {
            (SourcePurpose::Login, "HGET" | "HMGET") if has_hash => {}
            (SourcePurpose::Acl, "HGETALL" | "HMGET") if words.len() > 1 => {}
            (SourcePurpose::Login, _) => {
                return Err("the command must be HGET or HMGET with the field password_hash".into());
            }
            (SourcePurpose::Acl, _) => return Err("the command must be HGETALL with a key".into()),
        }
        let database = &settings.database;
        let (servers, limits) = database_servers(database)?;
        let number = if database.name.is_empty() { Ok(0) } else { database.name.parse() };
        let login = Login {
            username: database.username.clone().filter(|_| database.password.is_some()),
            password: database.password.clone(),
            database: number.map_err(|_| "the database must be a number")?,
        };
        let redis = Reader::new(&servers, &settings.servers, login);
        Ok(Redis { redis, words, password_hash: database.password_hash, limits })
    }

    /// Returns the elements of the reply; `None` if the command takes a password that is no text.
    async fn run(&self, values: Values<'_>) -> Result<Option<Vec<Value>>, Fault> {
        let words: Option<Vec<String>> = self.words.iter().map(|word| values.text(word)).collect();
        let Some(words) = words else { return Ok(None) };
        Ok(Some(match self.redis.run(&Vec::from_iter(words.iter().map(String::as_str))).await? {
            Value::Array(elements) => elements,
            single => vec![single],
        }))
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
fn rule([topic, action]: &[Value; 2]) -> Json {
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

impl Remote for Redis {
    fn bypassed_server(&self) -> Option<String> {
        self.redis.bypassed_server()
    }

    fn limits(&self) -> TimeLimits {
        self.limits
    }

    fn login<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            let Some(reply) = self.run(values).await? else { return Ok(pass_on_binary_password()) };
            if reply.iter().all(|element| *element == Value::Nil) {
                return Ok(pass_on("the key has none of these fields"));
            }
            let field = |name: &str| {
                let element = reply.get(self.words.iter().skip(2).position(|known| known == name)?);
                element.filter(|element| **element != Value::Nil)
            };
            let hash = HASH_FIELDS.into_iter().find_map(field).and_then(reply_bytes);
            let user = StoredUser {
                hash: hash.ok_or_else(|| Fault::BadAnswer("the key has no field password_hash".into()))?,
                salt: field("salt").and_then(reply_bytes),
                is_superuser: field("is_superuser").is_some_and(|flag| is_true(&text(flag).into())),
                grant: tenant_fields::from_columns(
                    self.words.iter().skip(2).filter_map(|name| Some((name, text(field(name)?).into()))),
                ),
            };
            user.check(self.password_hash, values.password).await
        })
    }

    fn authorize<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async move {
            let reply = self.run(values).await?.unwrap_or_default();
            Ok(first_match(reply.as_chunks::<2>().0.iter().map(rule), values))
        })
    }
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
