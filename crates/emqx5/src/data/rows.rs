//! Converts the rows of the tables of EMQX 5.0 to 5.8 to records and messages.
//!
//! A row that restricts access is never skipped, unless it cannot have had an effect: its fault fails the whole table.

use std::collections::BTreeSet;

use auth::passwords::{import_hash, import_salted_sha256};
use auth::{
    Account, AccountKind, AclList, AclRule, Action, Ban, BanTarget, Kind, Mechanism, Restriction, Role, ScramKeys,
    User, is_valid_name,
};
use config::erlang_term::Term;
use config::{Settings, SourcePurpose, UserHash};
use emqx4::terms::{
    ip_address, map_value, message_number, parse_message_record, record_key, term_as_text, term_as_time, tuple_elements,
};
use emqx4::{DelayedMessage, ImportedData, Record};
use mqtt::{Epoch, Message};
use serde_json::json;

/// The kind of the skipped users whose chain does not have the built-in database, which names the algorithm of their hashes.
pub const USERS_WITHOUT_CHAIN: &str = "users of a chain without the built-in database";

const UNKNOWN_FORM: &str = "its form is unknown";

pub(super) struct Table {
    pub name: &'static str,
    /// True if a lost row could give somebody more access.
    pub protects: bool,
    convert: fn(&[Term], &Conversion<'_>) -> Result<Row, String>,
}

pub(super) const TABLES: [Table; 10] = [
    Table { name: "emqx_banned", protects: true, convert: ban },
    Table { name: "emqx_banned_rules", protects: true, convert: ban },
    Table { name: "emqx_acl", protects: true, convert: acl_list },
    Table { name: "emqx_authn_mnesia", protects: true, convert: user },
    Table { name: "emqx_admin", protects: true, convert: dashboard_user },
    Table { name: "emqx_app", protects: true, convert: api_key },
    Table { name: "emqx_retainer_message", protects: false, convert: retained_message },
    Table { name: "emqx_delayed", protects: false, convert: delayed_message },
    Table { name: "emqx_authn_scram_mnesia", protects: true, convert: scram_user },
    Table {
        name: "emqx_psk",
        protects: false,
        convert: |_, _| Ok(Row::Skipped("pre-shared keys, unless psk_authentication.init_file has them")),
    },
];

/// The inputs of a conversion besides the rows.
pub(super) struct Conversion<'a> {
    /// The settings with the chains of the users.
    pub settings: &'a Settings,
    /// Bans and retained messages that have ended by this time are left out.
    pub now: Epoch,
}

#[derive(PartialEq)]
pub(super) enum Row {
    Record(Record),
    /// A record that admits nobody, because its hash is unusable.
    Locked(Record),
    Retained(Message),
    Delayed(DelayedMessage),
    /// A row that is reported by its key, under this kind.
    Skipped(&'static str),
    /// A row without an effect.
    Void,
}

/// A converted row, with its key if the row has to be reported.
#[derive(PartialEq)]
pub(super) struct Converted(Result<Row, String>, String);

impl Table {
    pub fn convert(&self, row: &Term, conversion: &Conversion<'_>) -> Converted {
        let fields = tuple_elements(row).and_then(|parts| parts.get(1..)).unwrap_or_default();
        let converted = (self.convert)(fields, conversion);
        let is_reported = matches!(converted, Err(_) | Ok(Row::Skipped(_) | Row::Locked(_)));
        Converted(converted, if is_reported { record_key(row).chars().take(200).collect() } else { String::new() })
    }

    /// Adds a row to the data, and returns about how much memory it takes there.
    ///
    /// # Errors
    /// The key of the row and the cause.
    fn add(&self, Converted(row, key): Converted, data: &mut ImportedData) -> Result<usize, String> {
        let bytes = match &row {
            Ok(Row::Record(record)) => 100 + record.key.len() + record.value.len(),
            Ok(Row::Retained(message) | Row::Delayed(DelayedMessage { message, .. })) => 100 + message.as_bytes().len(),
            _ => 500,
        };
        match row {
            Ok(Row::Record(record)) => data.more_records.push(record),
            Ok(Row::Locked(record)) => {
                data.more_records.push(record);
                data.others
                    .entry("passwords whose hashes are of another algorithm".to_owned())
                    .or_default()
                    .insert(key);
            }
            Ok(Row::Retained(message)) => data.retained.push(message),
            Ok(Row::Delayed(message)) => data.delayed.push(message),
            Ok(Row::Skipped(kind)) => drop(data.others.entry(kind.to_owned()).or_default().insert(key)),
            Ok(Row::Void) => {}
            Err(why) if self.protects => return Err(format!("the row {key} cannot be taken: {why}")),
            Err(why) => data.invalid.push(format!("{} {key} ({why})", self.name)),
        }
        Ok(bytes)
    }
}

/// Collects rows into parts of a limited size, so that no table is in memory as a whole.
pub(super) struct Parts<'a> {
    data: ImportedData,
    bytes: usize,
    take: &'a mut dyn FnMut(ImportedData),
}

impl<'a> Parts<'a> {
    const BYTES_MAX: usize = 1 << 20;

    pub fn new(take: &'a mut dyn FnMut(ImportedData)) -> Parts<'a> {
        Parts { data: ImportedData::default(), bytes: 0, take }
    }

    /// See [`Table::add`].
    pub fn add(&mut self, table: &Table, row: Converted) -> Result<usize, String> {
        let bytes = table.add(row, &mut self.data)?;
        self.bytes += bytes;
        if self.bytes >= Parts::BYTES_MAX {
            self.flush();
        }
        Ok(bytes)
    }

    pub fn flush(&mut self) {
        self.bytes = 0;
        (self.take)(std::mem::take(&mut self.data));
    }
}

/// Returns a name by which a client can be found. EMQX 5 has stored some others, which match no client.
fn name_of(term: &Term) -> Option<String> {
    Some(term).filter(|term| matches!(term, Term::Binary(_))).and_then(term_as_text).filter(|name| is_valid_name(name))
}

fn is_atom(term: &Term, word: &str) -> bool {
    matches!(term, Term::Atom(atom) if atom == word)
}

/// Reads a time in seconds, which is `infinity` or `undefined` if there is none.
fn end_time(term: &Term) -> Result<Option<u64>, String> {
    match term {
        Term::Atom(_) => Ok(None),
        Term::Integer(time) => Ok(Some(u64::try_from(*time).unwrap_or(0))),
        _ => Err("its end is no time".to_owned()),
    }
}

/// Returns a hash that no password matches.
fn impossible_hash() -> String {
    import_salted_sha256(&[0; 36]).unwrap_or_default()
}

/// Converts `{Chain, Name}, Hash, Salt, IsSuperuser`.
fn user(fields: &[Term], conversion: &Conversion<'_>) -> Result<Row, String> {
    let [Term::Tuple(key), Term::Binary(hash), Term::Binary(salt), is_superuser] = fields else {
        return Err(UNKNOWN_FORM.into());
    };
    let [chain, name] = key.as_slice() else { return Err(UNKNOWN_FORM.into()) };
    let Some(name) = name_of(name) else { return Ok(Row::Skipped("users without a valid name")) };
    let chain = term_as_text(chain).unwrap_or_default();
    let Some(source) = crate::access::built_in_users(conversion.settings, &chain) else {
        return Ok(Row::Skipped(USERS_WITHOUT_CHAIN));
    };
    let key = User::key_in(&source.group, Kind::of_users(source), &name);
    let record = |hash| {
        let user = User { is_superuser: is_atom(is_superuser, "true"), ..User::new(hash, conversion.now.0) };
        Record::new("users", key, json!(user))
    };
    let hash =
        if let UserHash::Scheme(scheme) = source.new_passwords { import_hash(scheme, hash, salt).ok() } else { None };
    // The user has to exist even so: the next authenticator is asked about an unknown one, and might accept it.
    Ok(match hash {
        Some(hash) => Row::Record(record(hash)),
        None => Row::Locked(record(impossible_hash())),
    })
}

/// Converts `{Authenticator, Name}, StoredKey, ServerKey, Salt, IsSuperuser`. Only the configuration has the iterations.
fn scram_user(fields: &[Term], conversion: &Conversion<'_>) -> Result<Row, String> {
    const SHA512_BYTES: usize = 64;
    let [Term::Tuple(key), Term::Binary(stored), Term::Binary(server), Term::Binary(salt), is_superuser] = fields
    else {
        return Err(UNKNOWN_FORM.into());
    };
    let Some(name) = key.get(1).and_then(name_of) else { return Ok(Row::Skipped("users without a valid name")) };
    let mechanism = if stored.len() == SHA512_BYTES { Mechanism::Sha512 } else { Mechanism::Sha256 };
    let sources = conversion.settings.back_ends.built_in(SourcePurpose::Login);
    let sources = sources.filter_map(|(source, users)| Some((source.is_enabled, &users.group, users.scram?)));
    let best = sources.min_by_key(|(is_enabled, _, scram)| (Mechanism::of_source(*scram) != mechanism, !*is_enabled));
    let Some((_, group, scram)) = best else { return Ok(Row::Skipped(USERS_WITHOUT_CHAIN)) };
    let user = User {
        scram: Some(ScramKeys::import(mechanism, [&stored[..], &server[..]], salt, scram.rounds)),
        is_superuser: is_atom(is_superuser, "true"),
        ..User::new(impossible_hash(), conversion.now.0)
    };
    Ok(Row::Record(Record::new("users", User::key_in(group, Kind::Username, &name), json!(user))))
}

/// Converts `Who, Rules`.
fn acl_list(fields: &[Term], conversion: &Conversion<'_>) -> Result<Row, String> {
    let [who, Term::List(rules)] = fields else { return Err(UNKNOWN_FORM.into()) };
    let (kind, name) = match (who, tuple_elements(who)) {
        (Term::Integer(0), _) => (Kind::All, Some(String::new())),
        (_, Some([Term::Integer(1), name])) => (Kind::Username, name_of(name)),
        (_, Some([Term::Integer(2), name])) => (Kind::ClientId, name_of(name)),
        _ => return Err(UNKNOWN_FORM.into()),
    };
    let Some(name) = name else { return Ok(Row::Skipped("ACL lists without a valid name")) };
    let mut converted = Vec::new();
    for (number, rule) in (1..).zip(rules) {
        converted.extend(acl_rule(rule).ok_or_else(|| format!("the form of rule {number} is unknown"))?);
    }
    Ok(Row::Record(Record::of_acl_list(kind, &name, &AclList::new(converted, conversion.now.0))))
}

/// Converts `{Permission, Action, Topic}`. Before 5.1.1 an action has no options. `Some(None)` is a rule that never matches.
fn acl_rule(rule: &Term) -> Option<Option<AclRule>> {
    let [Term::Atom(permission), action, topic] = tuple_elements(rule)? else { return None };
    let allow = ["deny", "allow"].iter().position(|word| word == permission)? == 1;
    let (action, options) = match tuple_elements(action) {
        Some([action, Term::List(options)]) => (action, options.as_slice()),
        _ => (action, &[][..]),
    };
    let action = match term_as_text(action)?.as_str() {
        "publish" => Action::Pub,
        "subscribe" => Action::Sub,
        "all" => Action::PubSub,
        _ => return None,
    };
    let (mut qos, mut retain) = (None::<BTreeSet<u8>>, None);
    for option in options {
        match tuple_elements(option)? {
            [name, levels] if is_atom(name, "qos") => qos.get_or_insert_default().extend(qos_levels(levels)?),
            [name, Term::Atom(flag)] if is_atom(name, "retain") && flag == "all" => {}
            [name, Term::Atom(flag)] if is_atom(name, "retain") => retain = Some(flag.parse().ok()?),
            _ => return None,
        }
    }
    let text = |topic: &Term| Some(topic).filter(|topic| !matches!(topic, Term::Atom(_))).and_then(term_as_text);
    let topic = match tuple_elements(topic) {
        Some([word, filter]) if is_atom(word, "eq") => format!("eq {}", text(filter)?),
        _ => text(topic)?,
    };
    let can_match = is_valid_name(&topic) && qos.as_ref().is_none_or(|levels| !levels.is_empty());
    Some(can_match.then(|| AclRule {
        topic,
        action,
        allow,
        only: Restriction { qos: qos.unwrap_or_default(), retain },
    }))
}

fn qos_levels(term: &Term) -> Option<Vec<u8>> {
    let level = |number: u64| u8::try_from(number).ok().filter(|level| *level <= 2);
    match term {
        // Erlang encodes a list of small numbers as a string.
        Term::Text(levels) => levels.chars().map(|number| level(number.into())).collect(),
        Term::List(levels) => levels.iter().map(|number| level(term_as_time(number)?)).collect(),
        one => Some(vec![level(term_as_time(one)?)?]),
    }
}

/// Converts `{Kind, Who}, By, Reason, At, Until`.
fn ban(fields: &[Term], conversion: &Conversion<'_>) -> Result<Row, String> {
    let [Term::Tuple(key), by, reason, at, until] = fields else { return Err(UNKNOWN_FORM.into()) };
    let [Term::Atom(kind), who] = key.as_slice() else { return Err(UNKNOWN_FORM.into()) };
    let (kind, until) = (BanTarget::parse_kind(kind)?, end_time(until)?);
    if until.is_some_and(|until| until <= conversion.now.0 / 1_000) {
        return Ok(Row::Void);
    }
    let who = match (kind, tuple_elements(who)) {
        (Kind::ClientId | Kind::Username, _) if name_of(who).is_none() => {
            return Ok(Row::Skipped("bans without a valid name"));
        }
        (Kind::PeerHost, Some(address)) => ip_address(address),
        (Kind::PeerHostNet, Some([Term::Tuple(first), _, Term::Integer(bits)])) => {
            ip_address(first).map(|first| format!("{first}/{bits}"))
        }
        (Kind::ClientIdRe | Kind::UsernameRe, Some([_, pattern])) => term_as_text(pattern),
        _ => term_as_text(who),
    };
    let who = who.ok_or(UNKNOWN_FORM)?;
    BanTarget::parse(kind, &who).map_err(|why| format!("{who:.200}: {why}"))?;
    let [by, reason] = [by, reason].map(|words| term_as_text(words).unwrap_or_default());
    let ban = Ban { by, reason, at: term_as_time(at).unwrap_or_default(), until, ..Ban::default() };
    Ok(Row::Record(Record::new("bans", Ban::key(kind, &who), json!(ban))))
}

/// Returns an account. Before 5.3 there are no roles. An account with a role that FlockMQ lacks is disabled.
fn account(hash: &[u8], role: Option<&Term>, description: Option<&Term>) -> Result<Account, String> {
    let role = match role.and_then(term_as_text).as_deref() {
        None | Some("undefined" | "administrator" | "superuser") => Some(Role::Administrator),
        Some("viewer") => Some(Role::Viewer),
        Some(_) => None,
    };
    Ok(Account {
        hash: import_salted_sha256(hash).ok_or("its hash is no salted SHA-256")?,
        role: role.unwrap_or(Role::Viewer),
        name: String::new(),
        description: description.and_then(term_as_text).unwrap_or_default(),
        enabled: role.is_some(),
        expires_at: None,
        created_at: None,
        tenant: None,
    })
}

/// Returns the record of a dashboard user who cannot log in until it gets a password.
pub fn account_without_password(name: &str) -> Option<Record> {
    let account = account(&[0; 36], None, Some(&Term::Text("has no password".to_owned()))).ok()?;
    Some(Record::new("", Account::key(AccountKind::User, name), json!(account)))
}

/// Converts `Name, Hash, Description, Role, Extra`.
fn dashboard_user(fields: &[Term], _: &Conversion<'_>) -> Result<Row, String> {
    let [name, Term::Binary(hash), description, rest @ ..] = fields else { return Err(UNKNOWN_FORM.into()) };
    let Some(name) = name_of(name) else { return Ok(Row::Skipped("dashboard users of single sign-on")) };
    let account = account(hash, rest.first(), Some(description))?;
    Ok(Row::Record(Record::new("dashboard users", Account::key(AccountKind::User, &name), json!(account))))
}

/// Converts `Name, Key, Hash, IsEnabled, Extra, End, CreatedAt`. Before 5.4 `Extra` is the description itself.
fn api_key(fields: &[Term], _: &Conversion<'_>) -> Result<Row, String> {
    let [name, key, Term::Binary(hash), is_enabled, extra, end, created_at] = fields else {
        return Err(UNKNOWN_FORM.into());
    };
    let Some(key) = name_of(key) else { return Ok(Row::Skipped("API keys without a valid key")) };
    let account = account(hash, map_value(extra, "role"), map_value(extra, "desc").or(Some(extra)))?;
    let account = Account {
        name: term_as_text(name).unwrap_or_default(),
        enabled: account.enabled && is_atom(is_enabled, "true"),
        expires_at: end_time(end)?,
        created_at: term_as_time(created_at),
        ..account
    };
    Ok(Row::Record(Record::new("applications", Account::key(AccountKind::Application, &key), json!(account))))
}

/// Converts `Levels, Message, End`. The node computes the end again, from the message and its settings.
fn retained_message(fields: &[Term], conversion: &Conversion<'_>) -> Result<Row, String> {
    let [_, message, end] = fields else { return Err(UNKNOWN_FORM.into()) };
    let message = parse_message_record(message).ok_or(UNKNOWN_FORM)?;
    let has_ended = term_as_time(end).is_some_and(|end| (1..=conversion.now.0).contains(&end));
    // The node publishes its own messages below `$SYS`.
    let is_void = has_ended || message.view().topic.starts_with("$SYS/") || message.view().payload.is_empty();
    Ok(if is_void { Row::Void } else { Row::Retained(message) })
}

/// Converts `{Due, Id}, Delay, Message`. The first releases of 5.0 count the time in seconds, later ones in milliseconds.
fn delayed_message(fields: &[Term], _: &Conversion<'_>) -> Result<Row, String> {
    const SECONDS_MAX: u64 = 100_000_000_000;
    let read = || {
        let [Term::Tuple(key), .., message] = fields else { return None };
        let [due, Term::Binary(id)] = key.as_slice() else { return None };
        let due = term_as_time(due).map(|due| Epoch(if due < SECONDS_MAX { due * 1_000 } else { due }))?;
        Some(DelayedMessage { due, id: message_number(id)?, message: parse_message_record(message)? })
    };
    read().map(Row::Delayed).ok_or_else(|| UNKNOWN_FORM.into())
}
