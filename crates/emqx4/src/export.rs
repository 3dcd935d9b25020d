//! The JSON file of `emqx_ctl data export`, of 4.0 to 4.4 and of this product. [`crate::ExportWriter`] writes it.

use std::fmt;

use auth::{Account, AccountKind, AclEntry, Action, Ban, Kind, Restriction, Role, is_name};
use config::foreign_file::{self, Expected};
use mqtt::codec::property::on;
use mqtt::{Epoch, Message, MessageRef, Properties, QoS, topic};
use serde_json::Value;

use crate::{Data, OldAccount, User, lenient};

/// The key that EMQ X does not know.
pub(crate) const OWN: &str = "flockmq";

/// Lists that are imported.
const LISTS: [&str; 9] = [
    "auth_mnesia",
    "auth_username",
    "auth_clientid",
    "acl_mnesia",
    "blacklist",
    "apps",
    "users",
    "rules",
    "resources",
];

/// Lists of things without a counterpart, with their kind and the field that names one.
const OTHERS: &[(&str, &str, &str)] =
    &[("schemas", "schemas", "name"), ("modules", "modules", "type"), ("configs", "settings", "name")];

/// The reason why a text is no export that can be read.
#[derive(Debug, PartialEq, Eq)]
pub enum ExportError {
    /// The version of EMQ X that has written it.
    Version(String),
    /// A sentence.
    Invalid(String),
    /// A sentence that names a field with an unreadable value.
    Field(String),
}

impl fmt::Display for ExportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExportError::Version(version) => write!(f, "it is of version {version}, not of 4.0 to 4.5"),
            ExportError::Invalid(why) | ExportError::Field(why) => f.write_str(why),
        }
    }
}

/// The field because of which an entry cannot be read.
enum Fault {
    /// The entry has no counterpart here. The import skips it, and says so.
    Skip(&'static str),
    /// A time, role or status is unreadable. A default would change who has access, so the import fails.
    Fail(&'static str),
}

type Entry<T> = Result<T, Fault>;

impl Data {
    /// Reads the text of an export.
    ///
    /// # Errors
    /// It is not an export, or of another version.
    pub fn from_export(text: &str) -> Result<Data, ExportError> {
        Data::from_json(&Data::json_of_export(text)?)
    }

    /// Returns the JSON of an export. The text may also be the saved answer of `GET /data/file/NAME`, which has the export in a field.
    ///
    /// # Errors
    /// The text is not JSON, or is a file of another product.
    pub fn json_of_export(text: &str) -> Result<Value, ExportError> {
        let parse = |text: &str| {
            let foreign = || foreign_file::explain(text.as_bytes(), Expected::Export);
            match serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}')) {
                Ok(json) if json["version"].is_null() && json["file"].is_null() => {
                    foreign().map_or(Ok(json), Err)
                }
                Ok(json) => Ok(json),
                Err(why) => Err(foreign().unwrap_or_else(|| format!("it is not JSON: {why}"))),
            }
        };
        let json = parse(text).map_err(ExportError::Invalid)?;
        // Some releases of EMQ X answer with an envelope.
        match json["file"].as_str().or(json["data"]["file"].as_str()).filter(|_| json["version"].is_null()) {
            Some(inner) => parse(inner).map_err(ExportError::Invalid),
            None => Ok(json),
        }
    }

    /// Reads the JSON of an export.
    ///
    /// # Errors
    /// It is not an export, or of another version.
    pub fn from_json(export: &Value) -> Result<Data, ExportError> {
        let minor = check_version(export.get("version"))?;
        let own = &export[OWN];
        check_lists(export, &LISTS)?;
        check_lists(own, &["restricted_rights", "retained"])?;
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
        let settings = serde_json::from_value::<Option<_>>(own["settings"].clone()).map_err(|_| {
            ExportError::Field("settings must be an object whose values are texts".to_owned())
        })?;
        let mut data = Data { settings: settings.unwrap_or_default(), ..Data::default() };
        data.rule_rows.rules.extend(rows("rules").cloned());
        data.rule_rows.resources.extend(rows("resources").chain(rows("modules").filter(is_source)).cloned());
        if minor < 3 {
            data.rule_rows.upgrade_web_hooks();
        }

        for row in ["auth_mnesia", "auth_username", "auth_clientid"].into_iter().flat_map(rows) {
            match user(row, kind_of_all) {
                Ok((holder, user)) => drop(data.users.insert(holder, user)),
                Err(fault) => data.note(fault, &format!("user {}", name_of(row, login_field(row))))?,
            }
        }
        for row in rows("acl_mnesia").chain(own["restricted_rights"].as_array().into_iter().flatten()) {
            match acl_entry(row, kind_of_all) {
                Ok((holder, entry)) => data.add_acl_entry(&holder, entry),
                Err(fault) => data.note(fault, &format!("right {}", name_of(row, "topic")))?,
            }
        }
        for row in rows("blacklist") {
            match ban(row) {
                Ok((who, ban)) => drop(data.bans.insert(who, ban)),
                Err(fault) => data.note(fault, &format!("ban {}", row.get("who").unwrap_or(row)))?,
            }
        }
        for (list, kind, key, read) in [
            (
                "apps",
                AccountKind::Application,
                "id",
                application as fn(&Value) -> Entry<(String, OldAccount)>,
            ),
            ("users", AccountKind::User, "username", dashboard_user),
        ] {
            for row in rows(list) {
                match read(row).and_then(|account| with_role(account, &own["roles"][list])) {
                    Ok((name, old)) => drop(data.accounts.insert((kind, name), old)),
                    Err(fault) => data.note(fault, &format!("account {}", name_of(row, key)))?,
                }
            }
        }
        for row in own["retained"].as_array().into_iter().flatten() {
            match retained(row) {
                Ok(message) => data.retained.push(message),
                Err(fault) => data.note(fault, &format!("retained message {}", name_of(row, "topic")))?,
            }
        }
        for (list, kind, field) in OTHERS {
            let names: Vec<String> =
                rows(list).filter(|row| !is_source(row)).map(|row| name_of(row, field)).collect();
            if !names.is_empty() {
                data.others.entry((*kind).to_owned()).or_default().extend(names);
            }
        }
        Ok(data)
    }

    fn note(&mut self, fault: Fault, entry: &str) -> Result<(), ExportError> {
        match fault {
            Fault::Skip(field) => self.invalid.push(format!("{entry} (field {field})")),
            Fault::Fail(field) => {
                return Err(ExportError::Field(format!("the field {field} of the {entry} cannot be read")));
            }
        }
        Ok(())
    }
}

/// This module of EMQX Enterprise is a resource here. A resource cannot be switched off, so a disabled module stays behind.
fn is_source(module: &&Value) -> bool {
    module["type"] == "mqtt_subscriber" && module["enabled"] != false
}

fn check_lists(parent: &Value, names: &[&str]) -> Result<(), ExportError> {
    // Some encoders write an empty list as `{}`.
    let is_list = |list: &Value| {
        list.is_array() || list.is_null() || list.as_object().is_some_and(|list| list.is_empty())
    };
    let other = names.iter().find(|name| !is_list(&parent[**name]));
    other.map_or(Ok(()), |name| Err(ExportError::Field(format!("the field {name} is no list"))))
}

/// Returns the minor version. Some editors of files write the version as a number.
fn check_version(version: Option<&Value>) -> Result<u32, ExportError> {
    let version = match version {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Number(number)) => number.to_string(),
        _ => return Err(ExportError::Invalid("it is not an export of EMQ X: it has no version".to_owned())),
    };
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    match (numbers.next().flatten(), numbers.next().flatten()) {
        (Some(4), Some(minor @ 0..=5)) => Ok(minor),
        _ => Err(ExportError::Version(version)),
    }
}

fn field<'a>(row: &'a Value, name: &str) -> Option<&'a str> {
    row.get(name).and_then(Value::as_str)
}

fn name_of(row: &Value, name: &str) -> String {
    words(&row[name]).unwrap_or_else(|| "without a name".to_owned())
}

/// Reads a text for people. Erlang writes some as lists of character codes, and spreadsheets make numbers of digits.
fn words(value: &Value) -> Option<String> {
    match value {
        Value::Array(codes) => {
            codes.iter().map(|code| u32::try_from(code.as_u64()?).ok().and_then(char::from_u32)).collect()
        }
        Value::Number(number) => Some(number.to_string()),
        value => value.as_str().map(str::to_owned),
    }
}

/// Reads a name. A number is none, as it may have lost its leading zeros.
fn name(row: &Value, key: &'static str) -> Entry<String> {
    field(row, key).filter(|name| is_name(name)).map(str::to_owned).ok_or(Fault::Skip(key))
}

fn bytes(row: &Value, key: &'static str) -> Entry<Vec<u8>> {
    field(row, key).and_then(lenient::base64).ok_or(Fault::Skip(key))
}

fn time(row: &Value, key: &'static str) -> Entry<Option<u64>> {
    lenient::optional_time(&row[key]).ok_or(Fault::Fail(key))
}

fn holder(row: &Value, key: &'static str, kind_of_all: Option<Kind>) -> Entry<(Kind, String)> {
    match field(row, "type").map_or(kind_of_all, Kind::parse) {
        Some(kind @ (Kind::ClientId | Kind::Username)) => Ok((kind, name(row, key)?)),
        _ => Err(Fault::Skip("type")),
    }
}

/// The field with the name of a user.
fn login_field(row: &Value) -> &'static str {
    ["username", "clientid"].into_iter().find(|key| !row[*key].is_null()).unwrap_or("login")
}

fn user(row: &Value, kind_of_all: Option<Kind>) -> Entry<((Kind, String), User)> {
    let key = login_field(row);
    let holder = holder(row, key, Kind::parse(key).or(kind_of_all))?;
    let user = User::new(bytes(row, "password")?, time(row, "created_at")?.unwrap_or_default());
    Ok((holder, user.ok_or(Fault::Skip("password"))?))
}

fn acl_entry(row: &Value, kind_of_all: Option<Kind>) -> Entry<((Kind, String), AclEntry)> {
    let allow = match (field(row, "access"), row.get("allow")) {
        (Some("deny"), _) | (_, Some(Value::Bool(false))) => false,
        (Some("allow"), _) | (_, Some(Value::Bool(true))) => true,
        (None, Some(_)) => return Err(Fault::Skip("allow")),
        _ => return Err(Fault::Skip("access")),
    };
    let action = match field(row, "action") {
        Some("pub") => Action::Pub,
        Some("sub") => Action::Sub,
        Some("pubsub") => Action::PubSub,
        _ => return Err(Fault::Skip("action")),
    };
    let key = ["type_value", "login"].into_iter().find(|key| !row[*key].is_null());
    let holder = match (field(row, "type"), key) {
        (Some("all"), None) => (Kind::All, String::new()),
        (_, key) => holder(row, key.unwrap_or("type_value"), kind_of_all)?,
    };
    let only = Restriction::of_fields(row).map_err(|_| Fault::Skip("qos or retain"))?;
    let created_at = time(row, "created_at")?.unwrap_or_default();
    Ok((holder, AclEntry { topic: name(row, "topic")?, action, allow, only, created_at }))
}

fn ban(row: &Value) -> Entry<((Kind, String), Ban)> {
    let who = banned(&row["who"]).ok_or(Fault::Skip("who"))?;
    let [by, reason] = ["by", "reason"].map(|key| words(&row[key]).unwrap_or_default());
    let at = time(row, "at")?.ok_or(Fault::Skip("at"))?;
    Ok((who, Ban { by, reason, at, until: time(row, "until")? }))
}

/// `who` is an object with one field, such as `{"clientid": "x"}`.
fn banned(who: &Value) -> Option<(Kind, String)> {
    let (kind, who) = who.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    let kind = if kind == "ip_address" { Kind::PeerHost } else { Kind::parse(kind)? };
    let name = words(who).filter(|_| !who.is_number())?;
    let is_valid = match kind {
        Kind::ClientId | Kind::Username => is_name(&name),
        Kind::PeerHost => name.parse::<std::net::IpAddr>().is_ok(),
        Kind::All => false,
    };
    is_valid.then_some((kind, name))
}

fn application(row: &Value) -> Entry<(String, OldAccount)> {
    let enabled = match &row["status"] {
        Value::Bool(enabled) => *enabled,
        status if status.is_null() || status == "undefined" || status == "false" => false,
        // 4.4 admits an application only by the boolean, so the text "true" may mean either.
        _ => return Err(Fault::Fail("status")),
    };
    let account = Account {
        hash: String::new(),
        role: Role::Administrator,
        name: words(&row["name"]).unwrap_or_default(),
        description: words(&row["desc"]).unwrap_or_default(),
        enabled,
        expires_at: lenient::application_end(&row["expired"]).ok_or(Fault::Fail("expired"))?,
    };
    let secret = field(row, "secret").filter(|secret| !secret.is_empty());
    Ok((
        name(row, "id")?,
        secret.and_then(|secret| OldAccount::new(secret, account)).ok_or(Fault::Skip("secret"))?,
    ))
}

fn dashboard_user(row: &Value) -> Entry<(String, OldAccount)> {
    // EMQX Enterprise has a role and a description in the tags.
    let tags = &row["tags"];
    let description = words(tags.get("desc").unwrap_or(tags)).unwrap_or_default();
    let account = OldAccount::of_dashboard(&bytes(row, "password")?, &description);
    let (name, mut old) = (name(row, "username")?, account.ok_or(Fault::Skip("password"))?);
    if let Some(role) = tags.get("role") {
        old.account.role = role.as_str().and_then(Role::parse).ok_or(Fault::Fail("tags"))?;
    }
    Ok((name, old))
}

fn with_role((name, mut old): (String, OldAccount), roles: &Value) -> Entry<(String, OldAccount)> {
    if let Some(role) = roles.get(&name) {
        old.account.role = role.as_str().and_then(Role::parse).ok_or(Fault::Fail("roles"))?;
    }
    Ok((name, old))
}

fn retained(row: &Value) -> Entry<Message> {
    let optional = |key| if row.get(key).is_some() { bytes(row, key) } else { Ok(Vec::new()) };
    let (payload, properties, publisher) =
        (bytes(row, "payload")?, optional("properties")?, optional("publisher")?);
    if payload.is_empty() {
        return Err(Fault::Skip("payload"));
    }
    if publisher.len() > usize::from(u16::MAX) {
        return Err(Fault::Skip("publisher"));
    }
    let message = MessageRef {
        topic: field(row, "topic")
            .filter(|name| topic::valid_name(name, None))
            .ok_or(Fault::Skip("topic"))?,
        payload: &payload,
        properties: Properties::check(&properties, on::PUBLISH).map_err(|_| Fault::Skip("properties"))?,
        qos: lenient::qos(&row["qos"]).and_then(QoS::from_bits).ok_or(Fault::Skip("qos"))?,
        retain: true,
        created: Epoch(time(row, "created_at")?.ok_or(Fault::Skip("created_at"))?),
        expiry: time(row, "expiry")?.map(u32::try_from).transpose().map_err(|_| Fault::Fail("expiry"))?,
        publisher: &publisher,
    };
    Ok(message.to_message())
}
