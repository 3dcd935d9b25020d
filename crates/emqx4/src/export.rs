//! The JSON file of `emqx_ctl data export`, of 4.0 to 4.4 and of this product. [`crate::ExportWriter`] writes it.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use login::{Account, AccountKind, Action, Ban, Kind, Restriction, Right, Role, is_name};
use mqtt::codec::property::on;
use mqtt::{Epoch, Message, MessageRef, Properties, QoS, topic};
use serde_json::Value;

use crate::{Data, OldAccount, User};

/// The key that EMQ X does not know.
pub(crate) const OWN: &str = "flockmq";

/// Lists of things without a counterpart, with their kind and the field that names one.
const OTHERS: &[(&str, &str, &str)] = &[
    ("rules", "rules", "id"),
    ("resources", "resources", "id"),
    ("schemas", "schemas", "name"),
    ("modules", "modules", "type"),
];

/// The reason why a text is no export that can be read.
#[derive(Debug, PartialEq, Eq)]
pub enum ExportError {
    /// The version of EMQ X that has written it.
    Version(String),
    /// A sentence.
    Invalid(String),
}

impl fmt::Display for ExportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExportError::Version(version) => write!(f, "it is of version {version}, not of 4.0 to 4.5"),
            ExportError::Invalid(why) => f.write_str(why),
        }
    }
}

impl Data {
    /// Reads the text of an export.
    ///
    /// # Errors
    /// It is not an export, or of another version.
    pub fn from_export(text: &str) -> Result<Data, ExportError> {
        let export = serde_json::from_str(text);
        Data::from_json(&export.map_err(|why| ExportError::Invalid(format!("it is not JSON: {why}")))?)
    }

    /// Reads the JSON of an export.
    ///
    /// # Errors
    /// It is not an export, or of another version.
    pub fn from_json(export: &Value) -> Result<Data, ExportError> {
        check_version(export.get("version"))?;
        let rows = |name: &str| export.get(name).and_then(Value::as_array).into_iter().flatten();
        // Until 4.2 one setting said for all entries whether they are user names or client ids. Operators add it to the file.
        let kind_of_all = export.get("auth.mnesia.as").and_then(Value::as_str).and_then(Kind::parse);
        let has_no_type = |row: &Value| row.get("type").is_none();
        if kind_of_all.is_none() && ["auth_mnesia", "acl_mnesia"].into_iter().flat_map(rows).any(has_no_type)
        {
            let remedy = "add \"auth.mnesia.as\": \"username\" to the file, or \"clientid\"";
            return Err(ExportError::Invalid(format!(
                "it does not say whether its logins are user names or client ids: {remedy}"
            )));
        }
        let mut data = Data::default();

        for row in ["auth_mnesia", "auth_username", "auth_clientid"].into_iter().flat_map(rows) {
            match user(row, kind_of_all) {
                Some((holder, user)) => drop(data.users.insert(holder, user)),
                None => data.invalid.push(format!("user {}", name_of(row, "login"))),
            }
        }
        let own = export.get(OWN).unwrap_or(&Value::Null);
        for row in rows("acl_mnesia").chain(own["restricted_rights"].as_array().into_iter().flatten()) {
            match right(row, kind_of_all) {
                Some((holder, right)) => data.add_right(&holder, right),
                None => data.invalid.push(format!("right {}", name_of(row, "topic"))),
            }
        }
        for row in rows("blacklist") {
            match ban(row) {
                Some((who, ban)) => drop(data.bans.insert(who, ban)),
                None => data.invalid.push(format!("ban {}", row.get("who").unwrap_or(row))),
            }
        }
        for (list, kind, read) in [
            ("apps", AccountKind::Application, application as fn(&Value) -> Option<(String, OldAccount)>),
            ("users", AccountKind::User, dashboard_user),
        ] {
            for row in rows(list) {
                let Some((name, mut old)) = read(row) else {
                    data.invalid.push(format!("account {}", name_of(row, "id")));
                    continue;
                };
                if let Some(role) = own["roles"][list][&name].as_str().and_then(Role::parse) {
                    old.account.role = role;
                }
                data.accounts.insert((kind, name), old);
            }
        }
        for row in own["retained"].as_array().into_iter().flatten() {
            match retained(row) {
                Some(message) => data.retained.push(message),
                None => data.invalid.push(format!("retained message {}", name_of(row, "topic"))),
            }
        }
        for (list, kind, field) in OTHERS {
            let names: Vec<String> = rows(list).map(|row| name_of(row, field)).collect();
            if !names.is_empty() {
                data.others.entry((*kind).to_owned()).or_default().extend(names);
            }
        }
        Ok(data)
    }
}

/// Some editors of files write the version as a number.
fn check_version(version: Option<&Value>) -> Result<(), ExportError> {
    let version = match version {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Number(number)) => number.to_string(),
        _ => return Err(ExportError::Invalid("it is not an export of EMQ X: it has no version".to_owned())),
    };
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    match (numbers.next().flatten(), numbers.next().flatten()) {
        (Some(4), Some(0..=5)) => Ok(()),
        _ => Err(ExportError::Version(version)),
    }
}

fn field<'a>(row: &'a Value, name: &str) -> Option<&'a str> {
    row.get(name).and_then(Value::as_str)
}

fn name_of(row: &Value, name: &str) -> String {
    field(row, name).unwrap_or("without a name").to_owned()
}

fn holder(row: &Value, name: &str, kind_of_all: Option<Kind>) -> Option<(Kind, String)> {
    let kind = field(row, "type").map_or(kind_of_all, Kind::parse)?;
    let is_valid = matches!(kind, Kind::ClientId | Kind::Username) && is_name(name);
    is_valid.then(|| (kind, name.to_owned()))
}

fn created_at(row: &Value) -> u64 {
    row.get("created_at").and_then(Value::as_u64).unwrap_or_default()
}

fn user(row: &Value, kind_of_all: Option<Kind>) -> Option<((Kind, String), User)> {
    let secret = BASE64_STANDARD.decode(field(row, "password")?).ok()?;
    let holder = match (field(row, "username"), field(row, "clientid")) {
        (Some(name), _) => holder(row, name, Some(Kind::Username)),
        (_, Some(id)) => holder(row, id, Some(Kind::ClientId)),
        _ => holder(row, field(row, "login")?, kind_of_all),
    };
    Some((holder?, User::new(secret, created_at(row))?))
}

fn right(row: &Value, kind_of_all: Option<Kind>) -> Option<((Kind, String), Right)> {
    let allow = match (field(row, "access"), row.get("allow")) {
        (Some("allow"), _) | (_, Some(Value::Bool(true))) => true,
        (Some("deny"), _) | (_, Some(Value::Bool(false))) => false,
        _ => return None,
    };
    let action = match field(row, "action")? {
        "pub" => Action::Pub,
        "sub" => Action::Sub,
        "pubsub" => Action::PubSub,
        _ => return None,
    };
    let holder = match (field(row, "type"), field(row, "type_value").or_else(|| field(row, "login"))) {
        (Some("all"), None) => (Kind::All, String::new()),
        (_, name) => holder(row, name?, kind_of_all)?,
    };
    let topic = field(row, "topic").filter(|topic| is_name(topic))?.to_owned();
    let only = Restriction::of_fields(row).ok()?;
    Some((holder, Right { topic, action, allow, only, created_at: created_at(row) }))
}

/// `who` is an object with one field, such as `{"clientid": "x"}`. An address is a list of character codes.
fn ban(row: &Value) -> Option<((Kind, String), Ban)> {
    let (kind, who) = row.get("who")?.as_object()?.iter().next()?;
    let text = |value: &Value| match value {
        Value::Array(codes) => {
            codes.iter().map(|code| u32::try_from(code.as_u64()?).ok().and_then(char::from_u32)).collect()
        }
        value => value.as_str().map(str::to_owned),
    };
    let kind = if kind == "ip_address" {
        Kind::PeerHost
    } else {
        Kind::parse(kind).filter(|kind| *kind != Kind::All)?
    };
    let who = text(who).filter(|who| is_name(who))?;
    let words = |name| row.get(name).and_then(text).unwrap_or_default();
    let time = |name| row.get(name).and_then(Value::as_u64);
    Some((
        (kind, who),
        Ban { by: words("by"), reason: words("reason"), at: time("at")?, until: time("until") },
    ))
}

fn application(row: &Value) -> Option<(String, OldAccount)> {
    let id = field(row, "id").filter(|id| is_name(id))?;
    let account = Account {
        hash: String::new(),
        role: Role::Administrator,
        name: field(row, "name").unwrap_or_default().to_owned(),
        description: field(row, "desc").unwrap_or_default().to_owned(),
        // In 4.4 only the boolean admits an application.
        enabled: row.get("status") == Some(&Value::Bool(true)),
        expires_at: row.get("expired").and_then(Value::as_u64),
    };
    Some((id.to_owned(), OldAccount::new(field(row, "secret")?, account)?))
}

fn dashboard_user(row: &Value) -> Option<(String, OldAccount)> {
    let name = field(row, "username").filter(|name| is_name(name))?;
    let stored = BASE64_STANDARD.decode(field(row, "password")?).ok()?;
    Some((name.to_owned(), OldAccount::of_dashboard(&stored, field(row, "tags").unwrap_or_default())?))
}

fn retained(row: &Value) -> Option<Message> {
    let bytes = |name| match row.get(name) {
        None => Some(Vec::new()),
        Some(text) => BASE64_STANDARD.decode(text.as_str()?).ok(),
    };
    let (payload, properties, publisher) = (bytes("payload")?, bytes("properties")?, bytes("publisher")?);
    let number = |name| row.get(name).and_then(Value::as_u64);
    let is_valid = !payload.is_empty() && publisher.len() <= usize::from(u16::MAX);
    let message = MessageRef {
        topic: field(row, "topic").filter(|name| is_valid && topic::valid_name(name, None))?,
        payload: &payload,
        properties: Properties::check(&properties, on::PUBLISH).ok()?,
        qos: QoS::from_bits(u8::try_from(number("qos")?).ok()?)?,
        retain: true,
        created: Epoch(number("created_at")?),
        expiry: number("expiry").and_then(|seconds| u32::try_from(seconds).ok()),
        publisher: &publisher,
    };
    Some(message.to_message())
}
