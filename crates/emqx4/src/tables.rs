//! The records of EMQ X 4.4 in its tables. Their definitions are in `include/` of its applications.

use auth::{Account, AccountKind, AclEntry, Action, Ban, Kind, Role, is_name};
use config::erlang_term::Term;
use mqtt::codec::property::on;
use mqtt::{Epoch, Message, MessageRef, Properties, Property, QoS, topic};

use crate::mnesia::{Database, Keys};
use crate::{Data, Delayed, OldAccount, User, rule_rows};

/// Tables whose records have no counterpart, with the kind of thing in them.
const OTHERS: &[(&str, &str)] = &[
    ("emqx_trace", "traces"),
    ("scram_auth", "SCRAM users"),
    ("emqx_activated_alarm", "alarms"),
    ("emqx_deactivated_alarm", "alarms"),
];
/// Tables that are read, and those that only say which node it was.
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

/// A value, or the key of a record that has none here.
type Row<T> = Result<T, String>;

impl Database {
    /// Reads everything. Notes files with faults.
    pub fn read_all(&mut self) -> Data {
        let mut data = Data::default();
        let users = self.read("emqx_user", Keys::Unique, |record| row(record, user));
        data.users = data.valid("user", users).collect();
        // Early releases of 4.3 have a record for each ACL entry. Later ones move them to the second table while they run.
        let old = self.read("emqx_acl", Keys::Shared, |record| row(record, old_acl_entry));
        for (holder, entry) in data.valid("right", old).flatten().collect::<Vec<_>>() {
            data.add_acl_entry(&holder, entry);
        }
        let new = self.read("emqx_acl2", Keys::Unique, |record| row(record, acl));
        for (holder, acl) in data.valid("right", new).collect::<Vec<_>>() {
            acl.into_iter().for_each(|entry| data.add_acl_entry(&holder, entry));
        }
        let bans = self.read("emqx_banned", Keys::Unique, |record| row(record, ban));
        data.bans = data.valid("ban", bans).collect();
        let applications = self.read("mqtt_app", Keys::Unique, |record| row(record, application));
        let users = self.read("mqtt_admin", Keys::Unique, |record| row(record, dashboard_user));
        let applications = data.valid("application", applications);
        data.accounts = applications.chain(data.valid("dashboard user", users)).collect();
        let retained = self.read("emqx_retainer", Keys::Unique, |record| row(record, retained));
        // The new node publishes its own messages there.
        let is_of_client = |message: &Message| !message.view().topic.starts_with("$SYS/");
        data.retained = data.valid("retained message", retained).filter(is_of_client).collect();
        data.retained.sort_by(|a, b| a.topic_bytes().cmp(b.topic_bytes()));
        let delayed = self.read("emqx_mod_delayed", Keys::Unique, |record| row(record, delayed));
        data.delayed = data.valid("delayed message", delayed).collect();
        let rules = self.read("emqx_rule", Keys::Unique, |record| row(record, rule_rows::rule));
        data.rule_rows.rules = data.valid("rule", rules).collect();
        let resources = self.read("emqx_resource", Keys::Unique, |record| row(record, rule_rows::resource));
        data.rule_rows.resources = data.valid("resource", resources).collect();
        for table in self.tables().into_iter().filter(|table| !KNOWN.contains(&table.as_str())) {
            let names = self.read(&table, Keys::Unique, key);
            let kind = OTHERS.iter().find(|(name, _)| *name == table).map(|(_, kind)| (*kind).to_owned());
            if !names.is_empty() {
                let kind = kind.unwrap_or_else(|| format!("records of the table {table}"));
                data.others.entry(kind).or_default().extend(names);
            }
        }
        data
    }
}

impl Data {
    /// Returns the valid rows and notes the others.
    fn valid<T>(&mut self, kind: &str, rows: Vec<Row<T>>) -> impl Iterator<Item = T> + use<T> {
        let (valid, invalid): (Vec<_>, Vec<_>) = rows.into_iter().partition(Result::is_ok);
        self.invalid.extend(invalid.into_iter().filter_map(Result::err).map(|key| format!("{kind} {key}")));
        valid.into_iter().flatten()
    }
}

fn row<T>(record: &Term, read: fn(&[Term]) -> Option<T>) -> Row<T> {
    let parts = parts(record).and_then(|parts| parts.get(1..)).unwrap_or_default();
    read(parts).ok_or_else(|| key(record))
}

/// Returns the key of a record as text.
fn key(record: &Term) -> String {
    let key = parts(record).and_then(|parts| parts.get(1));
    key.map_or_else(String::new, |key| text(key).unwrap_or_else(|| key.to_string()))
}

fn parts(term: &Term) -> Option<&[Term]> {
    if let Term::Tuple(parts) = term { Some(parts) } else { None }
}

fn text(term: &Term) -> Option<String> {
    match term {
        Term::Binary(bytes) => String::from_utf8(bytes.clone()).ok(),
        Term::Text(text) | Term::Atom(text) => Some(text.clone()),
        _ => None,
    }
}

fn time(term: &Term) -> Option<u64> {
    match term {
        Term::Integer(time) => u64::try_from(*time).ok(),
        // The REST API of 4.4 stores a time in the type that it gets.
        other => crate::lenient::time(&text(other).unwrap_or_else(|| other.to_string()).into()),
    }
}

/// `{clientid, Id}`, `{username, Name}` or `all`.
fn holder(term: &Term) -> Option<(Kind, String)> {
    if *term == Term::Atom("all".to_owned()) {
        return Some((Kind::All, String::new()));
    }
    let [Term::Atom(kind), name] = parts(term)? else { return None };
    let kind = Kind::parse(kind).filter(|kind| matches!(kind, Kind::ClientId | Kind::Username))?;
    text(name).filter(|name| is_name(name)).map(|name| (kind, name))
}

fn user(record: &[Term]) -> Option<((Kind, String), User)> {
    let [login, Term::Binary(secret), created_at] = record else { return None };
    let login = holder(login).filter(|(kind, _)| *kind != Kind::All)?;
    Some((login, User::new(secret.clone(), time(created_at)?)?))
}

type Holder = (Kind, String);

/// `{emqx_acl, {Holder, Topic}, Action, Access, CreatedAt}`. The record that marks the beginning of the move to the other table is
/// no ACL entry.
fn old_acl_entry(record: &[Term]) -> Option<Option<(Holder, AclEntry)>> {
    let [key, action, access, created_at] = record else { return None };
    if matches!(key, Term::Atom(_)) {
        return Some(None);
    }
    let [who, topic] = parts(key)? else { return None };
    Some(Some((holder(who)?, acl_entry(access, action, topic, created_at)?)))
}

/// `{emqx_acl2, Holder, [{Access, Action, Topic, CreatedAt}]}`
fn acl(record: &[Term]) -> Option<(Holder, Vec<AclEntry>)> {
    let [who, Term::List(rules)] = record else { return None };
    let rules = rules.iter().map(|rule| {
        let [access, action, topic, created_at] = parts(rule)? else { return None };
        acl_entry(access, action, topic, created_at)
    });
    Some((holder(who)?, rules.collect::<Option<_>>()?))
}

fn acl_entry(access: &Term, action: &Term, topic: &Term, created_at: &Term) -> Option<AclEntry> {
    let allow = match text(access)?.as_str() {
        "allow" => true,
        "deny" => false,
        _ => return None,
    };
    let action = match text(action)?.as_str() {
        "pub" => Action::Pub,
        "sub" => Action::Sub,
        "pubsub" => Action::PubSub,
        _ => return None,
    };
    let topic = text(topic).filter(|topic| is_name(topic))?;
    Some(AclEntry { topic, action, allow, only: auth::Restriction::default(), created_at: time(created_at)? })
}

/// `{banned, {Kind, Who}, By, Reason, At, Until}`, with an address as a tuple of numbers.
fn ban(record: &[Term]) -> Option<((Kind, String), Ban)> {
    let [who, by, reason, at, until] = record else { return None };
    let who = holder(who).or_else(|| {
        let [Term::Atom(kind), address] = parts(who)? else { return None };
        let is_address = ["peerhost", "ip_address"].contains(&kind.as_str());
        is_address.then(|| Some((Kind::PeerHost, ip_address(parts(address)?)?)))?
    })?;
    let until = match until {
        Term::Atom(_) => None,
        until => Some(time(until)?),
    };
    let words = |term| text(term).unwrap_or_default();
    Some((who, Ban { by: words(by), reason: words(reason), at: time(at)?, until }))
}

/// `{mqtt_app, Id, Secret, Name, Description, IsEnabled, ExpiresAt}`
fn application(record: &[Term]) -> Option<((AccountKind, String), OldAccount)> {
    let [id, secret, name, description, status, expired] = record else { return None };
    let account = Account {
        hash: String::new(),
        role: Role::Administrator,
        name: text(name).unwrap_or_default(),
        description: text(description).unwrap_or_default(),
        enabled: *status == Term::Atom("true".to_owned()),
        expires_at: time(expired),
    };
    let id = text(id).filter(|id| is_name(id))?;
    Some(((AccountKind::Application, id), OldAccount::new(&text(secret)?, account)?))
}

/// `{mqtt_admin, Name, Password, Tags}`
fn dashboard_user(record: &[Term]) -> Option<((AccountKind, String), OldAccount)> {
    let [name, Term::Binary(password), tags] = record else { return None };
    let name = text(name).filter(|name| is_name(name))?;
    let account = OldAccount::of_dashboard(password, &text(tags).unwrap_or_default())?;
    Some(((AccountKind::User, name), account))
}

fn ip_address(numbers: &[Term]) -> Option<String> {
    let numbers = numbers.iter().map(|number| time(number).and_then(|number| u16::try_from(number).ok()));
    let numbers = numbers.collect::<Option<Vec<u16>>>()?;
    match numbers.as_slice() {
        &[a, b, c, d] => {
            let byte = |number| u8::try_from(number).ok();
            Some(std::net::Ipv4Addr::new(byte(a)?, byte(b)?, byte(c)?, byte(d)?).to_string())
        }
        numbers => Some(std::net::Ipv6Addr::from(<[u16; 8]>::try_from(numbers).ok()?).to_string()),
    }
}

/// `{retained, Levels, Message, ExpiresAt}`. The node calculates the end again, from the message and `retainer.expiry_interval`.
fn retained(record: &[Term]) -> Option<Message> {
    let [_, message, _] = record else { return None };
    application_message(message)
}

/// `{delayed_message, {Seconds, Id}, Message}`
fn delayed(record: &[Term]) -> Option<Delayed> {
    let [key, message] = record else { return None };
    let [due, Term::Binary(id)] = parts(key)? else { return None };
    // The id has its time in microseconds first, and a number for that microsecond at the end.
    let (time_of_id, end) = (id.first_chunk::<8>()?, id.last_chunk::<2>()?);
    let id = u64::from_be_bytes(*time_of_id) << 12 ^ u64::from(u16::from_be_bytes(*end));
    Some(Delayed { due: Epoch(time(due)?.checked_mul(1_000)?), id, message: application_message(message)? })
}

/// `{message, Id, QoS, From, Flags, Headers, Topic, Payload, Timestamp}`
fn application_message(term: &Term) -> Option<Message> {
    let [_, _, Term::Integer(qos), from, flags, headers, name, Term::Binary(payload), created, ..] =
        parts(term)?
    else {
        return None;
    };
    let name = text(name).filter(|name| topic::valid_name(name, None))?;
    let (publisher, given) = (text(from)?, entry(headers, "properties"));
    let mut properties = Vec::new();
    pairs(given).iter().for_each(|(key, value)| write_property(key, value, &mut properties));
    let expiry = given.and_then(|given| time(entry(given, "Message-Expiry-Interval")?));
    let message = MessageRef {
        topic: &name,
        payload,
        properties: Properties::check(&properties, on::PUBLISH).ok()?,
        qos: u8::try_from(*qos).ok().and_then(QoS::from_bits)?,
        retain: entry(flags, "retain") == Some(&Term::Atom("true".to_owned())),
        created: Epoch(time(created)?),
        expiry: expiry.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX)),
        publisher: publisher.as_bytes(),
    };
    Some(message.to_message())
}

/// Writes a property that subscribers get. The others have had their effect.
fn write_property(key: &Term, value: &Term, out: &mut Vec<u8>) {
    let Term::Atom(key) = key else { return };
    let words = text(value).unwrap_or_default();
    match (key.as_str(), value) {
        ("Payload-Format-Indicator", Term::Integer(format)) => {
            Property::PayloadFormat(*format as u8).write(out)
        }
        ("Content-Type", _) => Property::ContentType(&words).write(out),
        ("Response-Topic", _) => Property::ResponseTopic(&words).write(out),
        ("Correlation-Data", Term::Binary(data)) => Property::CorrelationData(data).write(out),
        ("User-Property", Term::List(users)) => {
            for user in users {
                let [name, value] = parts(user).unwrap_or_default() else { continue };
                let (name, value) = (text(name).unwrap_or_default(), text(value).unwrap_or_default());
                Property::User((&name, &value)).write(out);
            }
        }
        _ => {}
    }
}

fn pairs(map: Option<&Term>) -> &[(Term, Term)] {
    if let Some(Term::Map(pairs)) = map { pairs } else { &[] }
}

/// Returns the value of an atom in a map.
fn entry<'a>(map: &'a Term, key: &str) -> Option<&'a Term> {
    let found = pairs(Some(map)).iter().find(|(name, _)| matches!(name, Term::Atom(name) if name == key));
    found.map(|(_, value)| value)
}
