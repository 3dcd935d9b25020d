//! Checks each cell of the tables in `docs/dev/back-ends.md`. The dialects get prepared replies.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use connectors::Fault;
use connectors::ldap::{SearchEntry, SearchOutcome};
use connectors::sql::{Table, Value};
use hyper::header::HeaderValue;
use model::access::{Operation, Verdict};
use parking_lot::Mutex;
use serde_json::json;

use super::*;
use crate::back_end::dialect::{Adapter, Dialect, back_end};
use crate::back_end::{ClientProfile, LoginAnswer};
use crate::method::Denial;

const SETTINGS: &str = r#"
auth.http.auth_req.url = http://127.0.0.1/login
auth.http.super_req.url = http://127.0.0.1/super
auth.http.acl_req.url = http://127.0.0.1/acl
auth.jwt.secret = key
auth.jwt.verify_claims = on
auth.jwt.verify_claims.aud = broker
auth.mongo.auth_query.selector = username=%u
auth.mongo.auth_query.password_hash = plain
auth.mongo.super_query.selector = username=%u
auth.mongo.acl_query.selector = username=%u
auth.mysql.password_hash = plain
auth.mysql.auth_query = login
auth.mysql.super_query = super
auth.mysql.acl_query = acl
auth.redis.auth_cmd = HMGET %u password salt is_superuser
auth.redis.super_cmd = HGET %u is_superuser
auth.redis.acl_cmd = HGETALL %u
auth.source.http.type = http
auth.source.http.url = http://127.0.0.1/
auth.source.jwt.type = jwt
auth.source.jwt.secret = key
auth.source.jwt.claims = {"aud":"broker"}
auth.source.ldap.type = ldap
auth.source.ldap.server = 127.0.0.1
auth.source.ldap.base_dn = uid=${username}
auth.source.ldap.superuser_attribute = isSuperuser
auth.source.mongo.type = mongo
auth.source.mongo.server = 127.0.0.1
auth.source.mongo.database = mqtt
auth.source.mongo.collection = users
auth.source.mongo.filter = {"username":"${username}"}
auth.source.mongo.password_field = password
auth.source.mongo.password_hash = plain
auth.source.redis.type = redis
auth.source.redis.server = 127.0.0.1
auth.source.redis.command = HMGET ${username} password salt is_superuser
auth.source.redis.password_hash = plain
"#;

/// Returns the settings of a plugin, and those of a named source if there is one of that name.
fn settings_of(name: &str) -> (BackEndSettings, Option<SourceSettings>) {
    let root = tempfile::tempdir().unwrap();
    let lines = |prefix: &str| SETTINGS.split_inclusive('\n').filter(|it| it.starts_with(prefix)).collect::<String>();
    for (path, text) in [
        ("etc/emqx.conf".to_owned(), lines(&format!("auth.source.{name}."))),
        (format!("etc/plugins/emqx_auth_{name}.conf"), lines(&format!("auth.{name}."))),
        ("data/loaded_plugins".to_owned(), format!("{{emqx_auth_{name}, true}}.\n")),
    ] {
        std::fs::create_dir_all(root.path().join(&path).parent().unwrap()).unwrap();
        std::fs::write(root.path().join(path), text).unwrap();
    }
    let all = config::load(root.path(), &config::Environment::default()).unwrap().back_ends;
    (all.all[0].settings().unwrap(), all.named.first().map(|source| source.settings().unwrap()))
}

/// Returns the rows of the table in a section: the reply, and the answers of the plugin and of the named source.
fn table(section: &str) -> Vec<[&'static str; 3]> {
    let page = include_str!("../../../../docs/dev/back-ends.md");
    let text = page.split("\n## ").find(|text| text.lines().next() == Some(section)).unwrap();
    let rows = text.lines().filter(|line| line.starts_with("| ")).skip(1);
    let rows = Vec::from_iter(rows.map(|row| Vec::from_iter(row[2..row.len() - 2].split(" | ")).try_into().unwrap()));
    assert!(!rows.is_empty());
    rows
}

const OUTLINE: Outline =
    Outline { name: "", time_limit: Duration::ZERO, pool_size: None, has_acl: false, is_named: false };

/// An adapter that gives these replies, and refuses further requests and each bind.
struct Prepared<Request, Reply>(Mutex<VecDeque<Result<Reply, Fault>>>, PhantomData<fn(Request)>);

impl<Request: Send + 'static, Reply: Send + 'static> Adapter for Prepared<Request, Reply> {
    type Request = Request;
    type Reply = Reply;

    async fn ask(&self, _: Request) -> Result<Reply, Fault> {
        self.0.lock().pop_front().unwrap_or(Err(Fault::BadQuery(String::new())))
    }
}

fn client() -> ClientProfile {
    ClientProfile::new("c".into(), Some("u".into()), ([127, 0, 0, 1], 1).into())
}

fn word_for_fault(fault: Fault) -> &'static str {
    match fault {
        Fault::NoAnswer(_) => "no answer",
        Fault::BadQuery(_) => "bad query",
        Fault::BadAnswer(_) => "bad answer",
    }
}

fn word_for_login(answer: LoginAnswer) -> &'static str {
    match answer {
        LoginAnswer::Allow(grant) if grant.is_superuser => "superuser",
        LoginAnswer::Allow(_) => "in",
        LoginAnswer::Unknown => "next",
        LoginAnswer::Deny(Denial::BadUserNameOrPassword) => "bad login",
        LoginAnswer::Deny(Denial::NotAuthorized) => "not authorized",
        LoginAnswer::Deny(Denial::Banned) => "banned",
        LoginAnswer::Deny(Denial::ServerBusy) => "busy",
        LoginAnswer::Deny(Denial::ServerUnavailable) => "unavailable",
        LoginAnswer::Deny(Denial::Tenant(_)) => "tenant",
    }
}

/// Checks one column. `reply` makes the reply that a row describes, and `right` is the text of one with the right password.
async fn check_column<Request: Send + 'static, Reply: Send + 'static, D: Dialect<Request, Reply>>(
    rows: &[[&str; 3]],
    column: usize,
    dialect: impl Fn() -> D,
    (reply, right): (fn(&str) -> Reply, &str),
) {
    for row in rows.iter().filter(|row| row[column] != "–") {
        let (step, text) = row[0].split_once(": ").unwrap();
        let last = match text {
            "timeout" => Err(Fault::NoAnswer(String::new())),
            "the query is refused" | "the command is refused" => Err(Fault::BadQuery(String::new())),
            _ => Ok(reply(text)),
        };
        let replies = (step == "superuser").then(|| Ok(reply(right))).into_iter().chain([last]).collect();
        let source =
            back_end(OUTLINE, Prepared::<Request, Reply>(Mutex::new(replies), PhantomData), dialect()).unwrap();
        let answer = match step {
            "ACL" => source.authorize(&client(), Operation::PUBLISH, "a").await.map(|verdict| match verdict {
                Some(Verdict::Allow) => "allow",
                Some(Verdict::Deny) => "deny",
                None => "next",
            }),
            _ => source.login(&client(), Some(b"p")).await.map(word_for_login),
        };
        assert_eq!(answer.unwrap_or_else(word_for_fault), row[column], "column {column} of {row:?}");
    }
}

/// Makes a table of its column names, and of rows whose cells are separated by blanks.
fn rows(columns: &str, rows: &[&str]) -> Table {
    let value = |word: &str| match word {
        "NULL" => Value::Null,
        "true" => Value::Boolean(true),
        _ => word.parse().map_or_else(|_| Value::Text(word.into()), Value::Integer),
    };
    let rows = rows.iter().map(|row| row.split(' ').map(value).collect()).collect();
    Table { columns: columns.split(' ').map(str::to_owned).collect(), rows, later_rows: Vec::new() }
}

fn sql_login(text: &str) -> Table {
    match text {
        "no row" => rows("password", &[]),
        "the password" => rows("password", &["p"]),
        "another password" => rows("password", &["q"]),
        "several rows, the password first" => rows("password", &["p", "q"]),
        "several rows, the password second" => rows("password", &["q", "p"]),
        "several rows" => rows("is_superuser", &["1", "1"]),
        "NULL" => rows("password", &["NULL"]),
        "a number" | "1" => rows("password", &["1"]),
        "a boolean" | "true" => rows("password", &["true"]),
        "the password in a column `secret`" => rows("secret", &["p"]),
        "the password, and a salt that the hash does not use" => rows("password salt", &["p s"]),
        "the password, and `is_superuser` 1" => rows("password is_superuser", &["p 1"]),
        _ => panic!("{text}"),
    }
}

/// Makes a reply, with the ACL in these columns and in rows that allow, allow another topic, deny, and have NULL.
fn sql_reply(text: &str, columns: &str, [allow, other, deny, null]: [&str; 4]) -> Table {
    match text {
        "a row that allows" => rows(columns, &[allow]),
        "a row for another topic" => rows(columns, &[other]),
        "a row that allows, then one that denies" => rows(columns, &[allow, deny]),
        "a row with NULL, then one that allows" => rows(columns, &[null, allow]),
        _ => sql_login(text),
    }
}

#[tokio::test]
async fn sql_answers_as_its_tables_say() {
    let (BackEndSettings::Mysql(settings), _) = settings_of("mysql") else { panic!() };
    let (mysql, differences) = (table("MySQL"), table("PostgreSQL"));
    let same = mysql.iter().filter(|row| differences.iter().all(|other| other[0] != row[0]));
    let pgsql = Vec::from_iter(same.chain(&differences).copied());
    let of_plugin: fn(&str) -> Table = |text| {
        let rules = ["1 NULL u NULL 2 a", "1 NULL u NULL 2 b", "0 NULL u NULL 2 a", "NULL NULL u NULL 2 a"];
        sql_reply(text, "allow ipaddr username clientid access topic", rules)
    };
    let of_named: fn(&str) -> Table = |text| {
        sql_reply(
            text,
            "permission action topic",
            ["allow publish a", "allow publish b", "deny publish a", "NULL publish a"],
        )
    };
    let plugin = |habits| sql::Plugin::new(&settings, habits, |_| "?".into()).unwrap();
    check_column(&mysql, 1, || plugin(sql::MYSQL), (of_plugin, "the password")).await;
    check_column(&pgsql, 1, || plugin(sql::PGSQL), (of_plugin, "the password")).await;
    let password_hash = config::HashScheme::parse("plain").unwrap();
    let named = || sql::Named { query: sql::parameterize("${username}", false, |_| "?".into()), password_hash };
    check_column(&[mysql, pgsql].concat(), 2, named, (of_named, "")).await;
}

fn redis_reply(text: &str) -> connectors::redis::Value {
    use connectors::redis::Value::{Array, Integer, Nil, Text};
    let list = |words: &str| {
        Array(words.split_whitespace().map(|it| if it == "nil" { Nil } else { Text(it.into()) }).collect())
    };
    match text {
        "only nil" => list("nil nil nil"),
        "the password" => list("p nil nil"),
        "another password" => list("q nil nil"),
        "nil, then a salt" => list("nil s nil"),
        "a number" => Array(vec![Integer(1), Nil, Nil]),
        "the password, and a salt that the hash does not use" => list("p s nil"),
        "the password, nil and `1`" => list("p nil 1"),
        "`1`" | "no list" => Text("1".into()),
        "`true`" => Text("true".into()),
        "a list with `1`" => list("1"),
        "an empty list" => list(""),
        "the topic with `publish`" => list("a publish"),
        "the topic with `2`" => list("a 2"),
        "the topic with `subscribe`" => list("a subscribe"),
        "the topic with an unknown word" => list("a write"),
        "a filter alone" => list("a"),
        _ => panic!("{text}"),
    }
}

#[tokio::test]
async fn redis_answers_as_its_table_says() {
    let (BackEndSettings::Redis(plugin), Some(SourceSettings::Redis(named))) = settings_of("redis") else { panic!() };
    check_column(&table("Redis"), 1, || redis::Plugin::new(&plugin).unwrap(), (redis_reply, "the password")).await;
    check_column(&table("Redis"), 2, || redis::Named::new(&named, false).unwrap(), (redis_reply, "")).await;
}

#[cfg(feature = "mongo")]
fn mongo_reply(text: &str) -> Vec<connectors::mongo::bson::Document> {
    use connectors::mongo::bson::doc;
    vec![match text {
        "no document" => return Vec::new(),
        "the password" => doc! {"password": "p"},
        "another password" => doc! {"password": "q"},
        "null" => doc! {"password": null},
        "a number" => doc! {"password": 1},
        "the password, and `is_superuser` 1" | "1" => doc! {"password": "p", "is_superuser": 1},
        "true" => doc! {"is_superuser": true},
        "the topic in the list `publish`" => doc! {"publish": ["a"]},
        "another topic in that list" => doc! {"publish": ["b"]},
        "a rule that denies" => doc! {"permission": "deny", "action": "all", "topic": "a"},
        "an invalid rule" => doc! {"permission": "maybe", "action": "all", "topic": "a"},
        _ => panic!("{text}"),
    }]
}

#[cfg(feature = "mongo")]
#[tokio::test]
async fn mongo_answers_as_its_table_says() {
    let (BackEndSettings::Mongo(plugin), Some(SourceSettings::Mongo(named))) = settings_of("mongo") else { panic!() };
    check_column(&table("MongoDB"), 1, || mongo::Plugin::new(&plugin).unwrap(), (mongo_reply, "the password")).await;
    check_column(&table("MongoDB"), 2, || mongo::Named::new(&named).unwrap(), (mongo_reply, "")).await;
}

fn ldap_reply(text: &str) -> SearchOutcome {
    let hash = ("userPassword", "{MD5}g4eMkRcTOJAuD+D7l6jEeg==");
    let attributes: &[(&str, &str)] = match text {
        "no entry" => return SearchOutcome::Nothing,
        "several entries" => return SearchOutcome::Several,
        "the hash of the password" | "an entry, whose bind fails" => &[hash],
        "another hash" => &[("userPassword", "{MD5}AAAAAAAAAAAAAAAAAAAAAA==")],
        "the password without a scheme" => &[("userPassword", "p")],
        "an unknown scheme" => &[("userPassword", "{OTHER}p")],
        "an entry without a hash" => &[],
        "the hash, and `isEnabled` FALSE" => &[hash, ("isEnabled", "FALSE")],
        "the hash, and `isEnabled` 0" => &[hash, ("isEnabled", "0")],
        "the hash, and the attribute for superusers" => &[hash, ("isSuperuser", "TRUE")],
        "the topic" => &[("mqttPublishTopic", "a")],
        "another topic" => &[("mqttPublishTopic", "b")],
        "a rule that denies" => &[("mqttAclRule", r#"{"permission":"deny","action":"all","topic":"a"}"#)],
        "an invalid rule" => &[("mqttAclRule", r#"{"permission":"maybe","action":"all","topic":"a"}"#)],
        "the topic, and a rule that is no JSON" => &[("mqttPublishTopic", "a"), ("mqttAclRule", "{")],
        _ => panic!("{text}"),
    };
    let attrs = attributes.iter().map(|(name, value)| ((*name).to_owned(), vec![(*value).to_owned()])).collect();
    SearchOutcome::One(SearchEntry { dn: "uid=u".into(), attrs, bin_attrs: Default::default() })
}

#[tokio::test]
async fn ldap_answers_as_its_tables_say() {
    let (BackEndSettings::Ldap(mut plugin), Some(SourceSettings::Ldap(mut named))) = settings_of("ldap") else {
        panic!()
    };
    for (section, binds) in [("LDAP", false), ("LDAP with `bind_as_user`", true)] {
        (plugin.bind_as_user, named.bind_as_user) = (binds, binds);
        check_column(&table(section), 1, || ldap::Plugin::new(&plugin).unwrap(), (ldap_reply, "")).await;
        check_column(&table(section), 2, || ldap::Named::new(&named).unwrap(), (ldap_reply, "")).await;
    }
}

fn http_reply(text: &str) -> http::Reply {
    let (status, said) = text.split_once(", ").unwrap_or((text, "empty"));
    let body = match said {
        "empty" => String::new(),
        "`allow` without a content type" | "damaged compression" => json!({"result": "allow"}).to_string(),
        "`allow` and `is_superuser`" => json!({"result": "allow", "is_superuser": true}).to_string(),
        "`allow` and a mountpoint with `+`" => json!({"result": "allow", "mountpoint": "+/"}).to_string(),
        "`allow` and an invalid ACL" => json!({"result": "allow", "acl": "all"}).to_string(),
        "too long" => format!(r#"{{"result":"allow","more":"{}"#, "a".repeat(net::http::BODY_BYTES_MAX)),
        _ => json!({"result": said.strip_prefix("result ").unwrap().trim_matches('`')}).to_string(),
    };
    http::Reply {
        shown: "".into(),
        status: status.parse().unwrap(),
        body: body.into(),
        encoding: (said == "damaged compression").then_some(HeaderValue::from_static("br")),
        content_type: (!said.ends_with("content type")).then_some(HeaderValue::from_static("application/json")),
    }
}

#[tokio::test]
async fn http_answers_as_its_table_says() {
    let (BackEndSettings::Http(plugin), Some(SourceSettings::Http(named))) = settings_of("http") else { panic!() };
    check_column(&table("HTTP"), 1, || http::plugin::Plugin::new(&plugin).unwrap(), (http_reply, "200")).await;
    check_column(&table("HTTP"), 2, || http::named::Named::new(&named).unwrap(), (http_reply, "")).await;
}

fn token(text: &str) -> String {
    let claims = match text {
        "no token" => return "p".into(),
        "a valid token" | "the signature of another key" | "the algorithm `none`" => json!({"aud": "broker"}),
        "claims that are no object" => json!(["broker"]),
        "`exp` has passed" => json!({"aud": "broker", "exp": 1}),
        "`exp` is no time" => json!({"aud": "broker", "exp": "never"}),
        "`nbf` is to come" => json!({"aud": "broker", "nbf": 1e11}),
        "`iat` is to come" => json!({"aud": "broker", "iat": 1e11}),
        "a demanded claim differs" => json!({"aud": "other"}),
        "`aud` is a list with the demanded text" => json!({"aud": ["broker"]}),
        "`is_superuser`" => json!({"aud": "broker", "is_superuser": true}),
        "an invalid ACL" => json!({"aud": "broker", "acl": "all"}),
        _ => panic!("{text}"),
    };
    let header = json!({"alg": if text == "the algorithm `none`" { "none" } else { "HS256" }});
    let signed = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let secret = if text == "the signature of another key" { "other" } else { "key" };
    let key = aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, secret.as_bytes());
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(aws_lc_rs::hmac::sign(&key, signed.as_bytes())))
}

#[tokio::test]
async fn tokens_are_judged_as_their_table_says_on_both_threads() {
    let (BackEndSettings::Jwt(plugin), Some(SourceSettings::Jwt(named))) = settings_of("jwt") else { panic!() };
    for (column, verifier) in [(1, jwt::plugin(&plugin).unwrap()), (2, jwt::named(&named, OUTLINE).unwrap())] {
        for row in table("JWT") {
            let token = token(row[0].strip_prefix("login: ").unwrap());
            let answer = verifier.login(&client(), Some(token.as_bytes())).await.unwrap();
            assert_eq!(verifier.try_login_inline(&client(), Some(token.as_bytes())).as_ref(), Some(&answer));
            assert_eq!(word_for_login(answer), row[column], "column {column} of {row:?}");
        }
    }
}
