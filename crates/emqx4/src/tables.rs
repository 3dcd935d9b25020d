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

/// Decodes the fields of a record.
type RowParser<T> = fn(&[Term]) -> Option<T>;

impl Database {
    /// Reads all tables, and records which files are damaged or unreadable.
    pub fn read_all(&mut self) -> ImportedData {
        let mut data = ImportedData::default();
        data.users.extend(self.read_valid("emqx_user", "user", parse_user, &mut data.invalid));
        // Early 4.3 releases have one record per ACL entry in `emqx_acl`. Later releases migrate them to `emqx_acl2` at run
        // time.
        let old = self.read_valid("emqx_acl", "right", parse_old_acl_record, &mut data.invalid);
        old.into_iter().flatten().for_each(|(holder, entry)| data.add_acl_entry(&holder, entry));
        for (holder, acl) in self.read_valid("emqx_acl2", "right", parse_acl2_record, &mut data.invalid) {
            acl.into_iter().for_each(|entry| data.add_acl_entry(&holder, entry));
        }
        let invalid = &mut data.invalid;
        data.bans.extend(self.read_valid("emqx_banned", "ban", parse_ban, invalid));
        data.accounts.extend(self.read_valid("mqtt_app", "application", parse_application, invalid));
        data.accounts.extend(self.read_valid("mqtt_admin", "dashboard user", parse_dashboard_user, invalid));
        data.retained = self.read_valid("emqx_retainer", "retained message", parse_retained_message, invalid);
        // Skip `$SYS` topics: the new node publishes its own messages there.
        data.retained.retain(|message| !message.view().topic.starts_with("$SYS/"));
        data.retained.sort_by(|a, b| a.topic_bytes().cmp(b.topic_bytes()));
        data.delayed = self.read_valid("emqx_mod_delayed", "delayed message", parse_delayed_message, invalid);
        data.rule_rows.rules = self.read_valid("emqx_rule", "rule", rule_rows::rule_to_json, invalid);
        data.rule_rows.resources = self.read_valid("emqx_resource", "resource", rule_rows::resource_to_json, invalid);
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

    /// Returns the valid rows of a table, and adds the keys of the others to `invalid`, as those of a `noun`.
    fn read_valid<T: PartialEq>(
        &mut self,
        table: &str,
        noun: &str,
        parse: RowParser<T>,
        invalid: &mut Vec<String>,
    ) -> Vec<T> {
        let kind = if table == "emqx_acl" { TableKind::Shared } else { TableKind::Unique };
        let rows = self.read(table, kind, |record| {
            let fields = tuple_elements(record).and_then(|parts| parts.get(1..)).unwrap_or_default();
            parse(fields).ok_or_else(|| record_key(record))
        });
        rows.into_iter().filter_map(|row| row.map_err(|key| invalid.push(format!("{noun} {key}"))).ok()).collect()
    }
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
