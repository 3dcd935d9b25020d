//! Authentication and ACL by the tables of MySQL or PostgreSQL. The names of a client are sent as bound parameters, never in the
//! text of a query.

mod acl;

use std::borrow::Cow;
use std::sync::Arc;

use config::template::{self, Part, Placeholder};
use config::{HashScheme, SqlBackEnd, SqlSource};
use connectors::sql::{Account, Database, Pool, Table, Value};
use connectors::{Fault, Server, TimeLimits};
use model::access::{Grant, Verdict};
use serde_json::Value as Json;

use super::answers::{first_match, is_true};
use crate::back_end::dialect::{Adapter, Dialect, Finding, PasswordCheck, SuperuserErrors, Unasked, back_end};
use crate::back_end::password_hash::PasswordHash;
use crate::back_end::question::Question;
use crate::back_end::{Explained, Opened, Outline, request_time_limit, rule, servers_of, tenant_fields};
use crate::method::Denial;

/// The text of a query, and for each parameter its placeholder or its value.
pub(crate) struct Query<P>(Arc<str>, Vec<P>);

/// A query with its values. `None` is NULL.
pub(super) type Statement = Query<Option<String>>;

impl<D: Database> Adapter for Pool<D> {
    type Request = Statement;
    type Reply = Table;

    async fn ask(&self, Query(text, values): Statement) -> Result<Table, Fault> {
        let parameters: Vec<Option<&str>> = values.iter().map(Option::as_deref).collect();
        self.look_up(&text, &parameters).await
    }

    fn bypassed_server(&self) -> Option<String> {
        Pool::bypassed_server(self)
    }
}

pub(super) fn plugin<D: Database>(settings: &SqlBackEnd, habits: Habits) -> Opened {
    let (name, limits) =
        (habits.name, TimeLimits { connect: settings.connect_timeout, answer: settings.query_timeout });
    let servers = Server::for_addresses(&settings.addresses, settings.tls.as_ref(), limits)
        .map_err(|why| format!("auth.{name}: {why}"))?;
    let SqlBackEnd { database, username, password, pool, acl_query, .. } = settings.clone();
    let outline = Outline {
        name,
        time_limit: request_time_limit(limits),
        pool_size: Some(pool),
        has_acl: acl_query.is_some(),
        is_named: false,
    };
    let pool = Pool::<D>::new(Account { database, username, password }, &servers, pool);
    back_end(outline, pool, Plugin::new(settings, habits, D::placeholder)?)
}

pub(super) fn named<D: Database>(settings: &SqlSource, outline: Outline) -> Opened {
    let database = &settings.database;
    let username = database.username.clone().unwrap_or_default();
    let account = Account { database: database.name.clone(), username, password: database.password.clone() };
    let pool = Pool::<D>::new(account, &servers_of(database)?, database.connection.pool_size);
    let query = parameterize(&settings.query, outline.has_acl, D::placeholder);
    back_end(outline, pool, Named { query, password_hash: database.password_hash })
}

/// The differences between the SQL plugins of 4.4.
pub(super) struct Habits {
    /// The name in `auth_order` and in the settings.
    name: &'static str,
    /// The value that replaces the user name in queries if a client has none.
    missing_username: Option<&'static str>,
    /// The value that `super_query` returns for a superuser.
    superuser: Value,
    /// Whether the columns of `auth_query` must be named `password` and `salt`.
    names_columns: bool,
}

pub(super) const MYSQL: Habits =
    Habits { name: "mysql", missing_username: Some("undefined"), superuser: Value::Integer(1), names_columns: true };
pub(super) const PGSQL: Habits =
    Habits { name: "pgsql", missing_username: None, superuser: Value::Boolean(true), names_columns: false };

/// The dialect of 4.4. Columns count by their positions.
pub(super) struct Plugin {
    habits: Habits,
    auth_query: Option<Query<char>>,
    super_query: Option<Query<char>>,
    acl_query: Option<Query<char>>,
    password_hash: PasswordHash,
    superuser_errors: SuperuserErrors,
}

impl Plugin {
    pub fn new(settings: &SqlBackEnd, habits: Habits, parameter: fn(usize) -> String) -> Result<Plugin, String> {
        let query = |text: &Option<String>| text.as_ref().map(|text| parameterize_letters(text, parameter));
        Ok(Plugin {
            auth_query: query(&settings.auth_query),
            super_query: query(&settings.super_query),
            acl_query: query(&settings.acl_query),
            password_hash: PasswordHash::parse(&settings.password_hash)
                .map_err(|why| format!("auth.{}.password_hash: {why}", habits.name))?,
            superuser_errors: SuperuserErrors::default(),
            habits,
        })
    }

    /// Returns the check for a row of `auth_query`; `None` if its password is NULL.
    fn read_password(&self, columns: &[String], row: &[Value]) -> Result<Option<PasswordCheck>, String> {
        if row.is_empty() || row.len() > 2 {
            return Err("it must return one column with the password hash, or two with the hash and the salt".into());
        }
        let is_named = columns.iter().zip(["password", "salt"]).all(|(name, expected)| name == expected);
        if self.habits.names_columns && !is_named {
            return Err("its columns must be named password and salt, in this order; use `as password`".into());
        }
        let column = |index: usize| columns.get(index).map_or("", String::as_str);
        // Reject numeric columns: with `select count(*)`, every client would have the password 0.
        if matches!(row[0], Value::Integer(_) | Value::Decimal(_)) {
            return Err(format!("the column {} must be text or bytes, but has another type", column(0)));
        }
        let salt = row.get(1).map_or(Ok(None), |salt| salt.bytes(column(1)))?;
        Ok(row[0].bytes(column(0))?.map(|hash| PasswordCheck::Strict(self.password_hash, hash, salt)))
    }
}

impl Dialect<Statement, Table> for Plugin {
    fn request(&self, question: Question<'_>) -> Result<Statement, Unasked> {
        let query = if question.acl.is_some() { &self.acl_query } else { &self.auth_query };
        Ok(query.as_ref().ok_or(Unasked::NO_REQUEST)?.with_values(question, self.habits.missing_username))
    }

    fn judge_login(&self, table: Table, _: Question<'_>) -> Result<Finding, Fault> {
        let check = match table.rows.as_slice() {
            [] => return Ok(Finding::pass_on("")),
            [row] => self.read_password(&table.columns, row),
            _ => Err("it returns several rows; add `limit 1`".into()),
        };
        Ok(match check.map_err(|why| Fault::BadAnswer(format!("auth_query: {why}")))? {
            Some(check) => Finding::Check(check, Grant::default(), Denial::NotAuthorized),
            None => Finding::deny(Denial::NotAuthorized, ""),
        })
    }

    fn judge_acl(&self, mut table: Table, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        // Use the rows of all result sets, because a later result set may deny the operation.
        table.rows.append(&mut table.later_rows);
        let rules = acl::rules_from_rows(&table.rows).map_err(|why| Fault::BadAnswer(format!("acl_query: {why}")))?;
        Ok((rule::first_verdict(&rules, question), "".into()))
    }

    fn superuser_request(&self, question: Question<'_>) -> Option<Statement> {
        Some(self.super_query.as_ref()?.with_values(question, self.habits.missing_username))
    }

    fn judge_superuser(&self, reply: Result<Table, Fault>) -> Result<bool, Fault> {
        let Habits { name, superuser, .. } = &self.habits;
        let table = match reply {
            Ok(table) => table,
            Err(fault) => return self.superuser_errors.treat_as_not_superuser(name, fault),
        };
        match table.rows.as_slice() {
            [] => Ok(false),
            [row] if row.len() == 1 => match &row[0] {
                value if value == superuser => Ok(true),
                Value::Decimal(digits) if digits == "1" && *superuser == Value::Integer(1) => Ok(true),
                // As in EMQ X 4.4, a value of another type does not make the client a superuser.
                value if value.number() == Some(1) => {
                    let why = format!("the column {} has {value}, but only {superuser} counts", table.columns.concat());
                    self.superuser_errors.treat_as_not_superuser(name, Fault::BadAnswer(why))
                }
                _ => Ok(false),
            },
            _ => Err(Fault::BadAnswer("super_query must return one row with one column".into())),
        }
    }
}

/// Turns the placeholders `'%u'`, `'%c'`, `'%a'`, `'%C'` and `'%d'` into parameters, together with their quotes. Other texts with a
/// percent sign stay as they are.
fn parameterize_letters(mut setting: &str, parameter: fn(usize) -> String) -> Query<char> {
    let (mut query, mut parameters) = (String::new(), Vec::new());
    while let Some((before, rest)) = setting.split_once("'%") {
        query += before;
        if let [letter @ (b'u' | b'c' | b'a' | b'C' | b'd'), b'\'', ..] = rest.as_bytes() {
            parameters.push(char::from(*letter));
            query += &parameter(parameters.len());
            setting = &rest[2..];
        } else {
            query += "'%";
            setting = rest;
        }
    }
    Query((query + setting).into(), parameters)
}

impl Query<char> {
    /// A missing name in a certificate is the text `undefined`, as in 4.4.
    fn with_values(&self, question: Question<'_>, missing_username: Option<&'static str>) -> Statement {
        let value = |letter: &char| {
            let missing = if *letter == 'u' { missing_username } else { Some("undefined") };
            question.value_of_letter(*letter).or(missing.map(Cow::Borrowed)).map(Cow::into_owned)
        };
        Query(self.0.clone(), self.1.iter().map(value).collect())
    }
}

/// The dialect of EMQX 5. Columns count by their names.
pub(super) struct Named {
    pub query: Query<String>,
    pub password_hash: HashScheme,
}

impl Dialect<Statement, Table> for Named {
    fn request(&self, question: Question<'_>) -> Result<Statement, Unasked> {
        let Query(text, placeholders) = &self.query;
        let values = placeholders.iter().map(|written| question.text(written).map(Some));
        Ok(Query(text.clone(), values.collect::<Option<_>>().ok_or(Unasked::BINARY_PASSWORD)?))
    }

    fn judge_login(&self, table: Table, _: Question<'_>) -> Result<Finding, Fault> {
        let Some(row) = table.rows.first() else { return Ok(Finding::pass_on("the query returns no row")) };
        let column = |name: &str| row.get(table.columns.iter().rposition(|known| known == name)?);
        let hash = match column("password_hash").or_else(|| column("password")) {
            None => Err("the query has no column password_hash".to_owned()),
            // With `select count(*)`, every client would have the password 0.
            Some(Value::Integer(_) | Value::Decimal(_)) => Err("the column password_hash is a number".to_owned()),
            Some(hash) => hash.bytes("password_hash"),
        };
        let Some(hash) = hash.map_err(Fault::BadAnswer)? else { return Ok(Finding::pass_on("password_hash is NULL")) };
        let salt = column("salt").map_or(Ok(None), |salt| salt.bytes("salt")).map_err(Fault::BadAnswer)?;
        let mut grant = tenant_fields::from_columns(table.columns.iter().zip(row.iter().map(to_json)));
        grant.is_superuser = column("is_superuser").is_some_and(|value| is_true(&to_json(value)));
        Ok(Finding::Check(PasswordCheck::Lenient(self.password_hash, hash, salt), grant, Denial::BadUserNameOrPassword))
    }

    fn judge_acl(&self, table: Table, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        let rule = |row: &Vec<Value>| table.columns.iter().cloned().zip(row.iter().map(to_json)).collect();
        Ok(first_match(table.rows.iter().chain(&table.later_rows).map(rule), question))
    }
}

/// Replaces each placeholder, with the quotes around it, by a parameter.
pub(super) fn parameterize(setting: &str, is_for_acl: bool, parameter: fn(usize) -> String) -> Query<String> {
    let (mut query, mut parameters) = (String::new(), Vec::new());
    let (mut parts, mut skips_quote) = (template::parts(setting).peekable(), false);
    while let Some(part) = parts.next() {
        match part {
            Part::Text(text) => query += &text[usize::from(std::mem::take(&mut skips_quote))..],
            Part::Unknown(text) => query += text,
            Part::Value(Placeholder::Password, text) if is_for_acl => query += text,
            Part::Value(_, written) => {
                let after = if let Some(Part::Text(text)) = parts.peek() { *text } else { "" };
                skips_quote = ['"', '\''].into_iter().any(|quote| query.ends_with(quote) && after.starts_with(quote));
                query.truncate(query.len() - usize::from(skips_quote));
                parameters.push(written.to_owned());
                query += &parameter(parameters.len());
            }
        }
    }
    Query(query.into(), parameters)
}

fn to_json(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Boolean(truth) => (*truth).into(),
        Value::Integer(number) => (*number).into(),
        Value::Decimal(text) => value.number().map_or_else(|| text.as_str().into(), Json::from),
        Value::Text(text) => text.as_str().into(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::back_end::ClientProfile;

    #[test]
    fn placeholders_in_quotes_become_parameters() {
        let setting = "select 'ü%' from t where a='%u' or b = '%a' or c='%c'or'%C'='%d' or e='%u'";
        let query = parameterize_letters(setting, |number| format!("${number}"));
        assert_eq!(&*query.0, "select 'ü%' from t where a=$1 or b = $2 or c=$3or$4=$5 or e=$6");
        let names = ClientProfile::new("c' or '1".into(), None, "[::1]:1".parse().unwrap());
        let client = ClientProfile { common_name: Some("cn".into()), ..names };
        let values = |missing| query.with_values(Question::of_login(&client, None), missing).1;
        let expected = [None, Some("::1"), Some("c' or '1"), Some("cn"), Some("undefined"), None];
        assert_eq!(values(None), expected.map(|value| value.map(str::to_owned)));
        assert_eq!(values(Some("undefined"))[0].as_deref(), Some("undefined"));
    }

    #[test]
    fn other_texts_stay_as_they_are() {
        for setting in ["", "%u", "\"%u\"", "'%u%'", "'x-%u'", "'%x'", "'%", "'%u", "'%ü'", "''%'"] {
            let Query(text, parameters) = parameterize_letters(setting, |_| "?".into());
            assert_eq!((&*text, parameters.len()), (setting, 0));
        }
    }

    #[test]
    fn placeholders_become_parameters_and_lose_their_quotes() {
        let setting = r#"select ${x}, '${$}' where a = ${username} or b = "${clientid}" or c = '${password}'"#;
        let Query(query, parameters) = parameterize(setting, false, |number| format!("${number}"));
        assert_eq!(&*query, "select ${x}, '$' where a = $1 or b = $2 or c = $3");
        assert_eq!(parameters, ["${username}", "${clientid}", "${password}"]);
        assert_eq!(&*parameterize("'${password}'", true, |_| "?".into()).0, "'${password}'");
    }
}
