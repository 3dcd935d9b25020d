//! Decodes the records in the Mnesia tables of EMQ X 4.4. They are defined in `include/` of its Erlang applications.

use auth::{Account, AccountKind, AclEntry, Action, Ban, Kind, Role, is_valid_name};
use config::erlang_term::Term;
use mqtt::{Epoch, Message};

use crate::mnesia::{Database, TableKind};
use crate::terms::{
    ip_address, message_number, parse_message_record, record_key, term_as_text, term_as_time, tuple_elements,
};
use crate::{DelayedMessage, ImportedData, OldAccount, User, rule_rows};

/// Tables that FlockMQ cannot import, each with a description of its records.
const OTHERS: &[(&str, &str)] = &[
    ("emqx_trace", "traces"),
    ("scram_auth", "SCRAM users"),
    ("emqx_activated_alarm", "alarms"),
    ("emqx_deactivated_alarm", "alarms"),
];
/// The tables that are imported, and the tables that only identify the old node.
const KNOWN: &[&str] = &[
    "emqx_user",
    "emqx_acl",
    "emqx_acl2",
    "emqx_banned",
    "mqtt_app",
    "mqtt_admin",
    "emqx_retainer",
    "emqx_mod_delayed",
    "emqx_rule",
    "emqx_resource",
    "emqx_telemetry",
];

/// A decoded record, or the key of a record that cannot be decoded.
type DecodedRow<T> = Result<T, String>;

impl Database {
    /// Reads all tables, and records which files are damaged or unreadable.
    pub fn read_all(&mut self) -> ImportedData {
        let mut data = ImportedData::default();
        let users = self.read("emqx_user", TableKind::Unique, |record| decode_row(record, parse_user));
        data.users = data.keep_valid_rows("user", users).collect();
        // Early 4.3 releases have one record per ACL entry in `emqx_acl`. Later releases migrate them to `emqx_acl2` at run
        // time.
        let old = self.read("emqx_acl", TableKind::Shared, |record| decode_row(record, parse_old_acl_record));
        for (holder, entry) in data.keep_valid_rows("right", old).flatten().collect::<Vec<_>>() {
            data.add_acl_entry(&holder, entry);
        }
        let new = self.read("emqx_acl2", TableKind::Unique, |record| decode_row(record, parse_acl2_record));
        for (holder, acl) in data.keep_valid_rows("right", new).collect::<Vec<_>>() {
            acl.into_iter().for_each(|entry| data.add_acl_entry(&holder, entry));
        }
        let bans = self.read("emqx_banned", TableKind::Unique, |record| decode_row(record, parse_ban));
        data.bans = data.keep_valid_rows("ban", bans).collect();
        let applications = self.read("mqtt_app", TableKind::Unique, |record| decode_row(record, parse_application));
        let users = self.read("mqtt_admin", TableKind::Unique, |record| decode_row(record, parse_dashboard_user));
        let applications = data.keep_valid_rows("application", applications);
        data.accounts = applications.chain(data.keep_valid_rows("dashboard user", users)).collect();
        let retained =
            self.read("emqx_retainer", TableKind::Unique, |record| decode_row(record, parse_retained_message));
        // Skip `$SYS` topics: the new node publishes its own messages there.
        let is_of_client = |message: &Message| !message.view().topic.starts_with("$SYS/");
        data.retained = data.keep_valid_rows("retained message", retained).filter(is_of_client).collect();
        data.retained.sort_by(|a, b| a.topic_bytes().cmp(b.topic_bytes()));
        let delayed =
            self.read("emqx_mod_delayed", TableKind::Unique, |record| decode_row(record, parse_delayed_message));
        data.delayed = data.keep_valid_rows("delayed message", delayed).collect();
        let rules = self.read("emqx_rule", TableKind::Unique, |record| decode_row(record, rule_rows::rule_to_json));
        data.rule_rows.rules = data.keep_valid_rows("rule", rules).collect();
        let resources =
            self.read("emqx_resource", TableKind::Unique, |record| decode_row(record, rule_rows::resource_to_json));
        data.rule_rows.resources = data.keep_valid_rows("resource", resources).collect();
        for table in self.tables().into_iter().filter(|table| !KNOWN.contains(&table.as_str())) {
            let names = self.read(&table, TableKind::Unique, record_key);
            let kind = OTHERS.iter().find(|(name, _)| *name == table).map(|(_, kind)| (*kind).to_owned());
            if !names.is_empty() {
                let kind = kind.unwrap_or_else(|| format!("records of the table {table}"));
                data.others.entry(kind).or_default().extend(names);
            }
        }
        data
    }
}

impl ImportedData {
    /// Returns the valid rows, and adds the keys of the other rows to `invalid`.
    fn keep_valid_rows<T>(&mut self, kind: &str, rows: Vec<DecodedRow<T>>) -> impl Iterator<Item = T> + use<T> {
        let (valid, invalid): (Vec<_>, Vec<_>) = rows.into_iter().partition(Result::is_ok);
        self.invalid.extend(invalid.into_iter().filter_map(Result::err).map(|key| format!("{kind} {key}")));
        valid.into_iter().flatten()
    }
}

fn decode_row<T>(record: &Term, read: fn(&[Term]) -> Option<T>) -> DecodedRow<T> {
    let parts = tuple_elements(record).and_then(|parts| parts.get(1..)).unwrap_or_default();
    read(parts).ok_or_else(|| record_key(record))
}

/// Parses whom a record applies to: `{clientid, Id}`, `{username, Name}` or `all`.
fn parse_kind_and_name(term: &Term) -> Option<(Kind, String)> {
    if *term == Term::Atom("all".to_owned()) {
        return Some((Kind::All, String::new()));
    }
    let [Term::Atom(kind), name] = tuple_elements(term)? else { return None };
    let kind = Kind::parse(kind).filter(|kind| matches!(kind, Kind::ClientId | Kind::Username))?;
    term_as_text(name).filter(|name| is_valid_name(name)).map(|name| (kind, name))
}

fn parse_user(record: &[Term]) -> Option<((Kind, String), User)> {
    let [login, Term::Binary(secret), created_at] = record else { return None };
    let login = parse_kind_and_name(login).filter(|(kind, _)| *kind != Kind::All)?;
    Some((login, User::new(secret.clone(), term_as_time(created_at)?)?))
}

type KindAndName = (Kind, String);

/// Parses `{emqx_acl, {Who, Topic}, Action, Access, CreatedAt}`. Returns `Some(None)` for the record that marks the start of
/// the migration to `emqx_acl2`, which is not an ACL entry.
fn parse_old_acl_record(record: &[Term]) -> Option<Option<(KindAndName, AclEntry)>> {
    let [key, action, access, created_at] = record else { return None };
    if matches!(key, Term::Atom(_)) {
        return Some(None);
    }
    let [who, topic] = tuple_elements(key)? else { return None };
    Some(Some((parse_kind_and_name(who)?, acl_entry_from_terms(access, action, topic, created_at)?)))
}

/// Parses `{emqx_acl2, Who, [{Access, Action, Topic, CreatedAt}]}`.
fn parse_acl2_record(record: &[Term]) -> Option<(KindAndName, Vec<AclEntry>)> {
    let [who, Term::List(rules)] = record else { return None };
    let rules = rules.iter().map(|rule| {
        let [access, action, topic, created_at] = tuple_elements(rule)? else { return None };
        acl_entry_from_terms(access, action, topic, created_at)
    });
    Some((parse_kind_and_name(who)?, rules.collect::<Option<_>>()?))
}

fn acl_entry_from_terms(access: &Term, action: &Term, topic: &Term, created_at: &Term) -> Option<AclEntry> {
    let allow = match term_as_text(access)?.as_str() {
        "allow" => true,
        "deny" => false,
        _ => return None,
    };
    let action = match term_as_text(action)?.as_str() {
        "pub" => Action::Pub,
        "sub" => Action::Sub,
        "pubsub" => Action::PubSub,
        _ => return None,
    };
    let topic = term_as_text(topic).filter(|topic| is_valid_name(topic))?;
    Some(AclEntry {
        topic,
        action,
        allow,
        only: auth::Restriction::default(),
        created_at: term_as_time(created_at)?,
        by_platform: false,
    })
}

/// Parses `{banned, {Kind, Who}, By, Reason, At, Until}`, in which an IP address is a tuple of numbers.
fn parse_ban(record: &[Term]) -> Option<((Kind, String), Ban)> {
    let [who, by, reason, at, until] = record else { return None };
    let who = parse_kind_and_name(who).or_else(|| {
        let [Term::Atom(kind), address] = tuple_elements(who)? else { return None };
        let is_address = ["peerhost", "ip_address"].contains(&kind.as_str());
        is_address.then(|| Some((Kind::PeerHost, ip_address(tuple_elements(address)?)?)))?
    })?;
    let until = match until {
        Term::Atom(_) => None,
        until => Some(term_as_time(until)?),
    };
    let words = |term| term_as_text(term).unwrap_or_default();
    Some((who, Ban { by: words(by), reason: words(reason), at: term_as_time(at)?, until, ..Ban::default() }))
}

/// Parses an API application: `{mqtt_app, Id, Secret, Name, Description, IsEnabled, ExpiresAt}`.
fn parse_application(record: &[Term]) -> Option<((AccountKind, String), OldAccount)> {
    let [id, secret, name, description, status, expired] = record else { return None };
    let account = Account {
        hash: String::new(),
        role: Role::Administrator,
        name: term_as_text(name).unwrap_or_default(),
        description: term_as_text(description).unwrap_or_default(),
        enabled: *status == Term::Atom("true".to_owned()),
        expires_at: term_as_time(expired),
        created_at: None,
        tenant: None,
    };
    let id = term_as_text(id).filter(|id| is_valid_name(id))?;
    Some(((AccountKind::Application, id), OldAccount::new(&term_as_text(secret)?, account)?))
}

/// Parses a dashboard user: `{mqtt_admin, Name, Password, Tags}`.
fn parse_dashboard_user(record: &[Term]) -> Option<((AccountKind, String), OldAccount)> {
    let [name, Term::Binary(password), tags] = record else { return None };
    let name = term_as_text(name).filter(|name| is_valid_name(name))?;
    let account = OldAccount::from_dashboard_user(password, &term_as_text(tags).unwrap_or_default())?;
    Some(((AccountKind::User, name), account))
}

/// Parses `{retained, Levels, Message, ExpiresAt}`. The node recomputes the expiry from the message and
/// `retainer.expiry_interval`.
fn parse_retained_message(record: &[Term]) -> Option<Message> {
    let [_, message, _] = record else { return None };
    parse_message_record(message)
}

/// Parses `{delayed_message, {Seconds, Id}, Message}`.
fn parse_delayed_message(record: &[Term]) -> Option<DelayedMessage> {
    let [key, message] = record else { return None };
    let [due, Term::Binary(id)] = tuple_elements(key)? else { return None };
    Some(DelayedMessage {
        due: Epoch(term_as_time(due)?.checked_mul(1_000)?),
        id: message_number(id)?,
        message: parse_message_record(message)?,
    })
}
