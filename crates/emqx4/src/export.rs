//! The fields that EMQ X 4.0 to 4.4 has in the JSON file of `emqx_ctl data export`. [`crate::write`] makes their rows.

use std::fmt;

use auth::{Account, AccountKind, AclEntry, Action, Ban, Kind, Restriction, Role, is_valid_name};
use serde_json::Value;

use crate::{ImportedData, OldAccount, User, lenient};

/// The lists that grow with the number of devices. A part of one can be read alone, with `version` and `auth.mnesia.as`.
pub const LONG_LISTS: [&str; 5] = ["blacklist", "auth_mnesia", "auth_username", "auth_clientid", "acl_mnesia"];

/// The other fields that are read.
pub const SHORT_FIELDS: [&str; 9] =
    ["version", "auth.mnesia.as", "apps", "users", "rules", "resources", "schemas", "modules", "configs"];

/// Export lists that FlockMQ cannot import: the list's key, the kind of item, and the field with an item's name.
const OTHERS: &[(&str, &str, &str)] =
    &[("schemas", "schemas", "name"), ("modules", "modules", "type"), ("configs", "settings", "name")];

/// The reason why a text cannot be read as an export.
#[derive(Debug, PartialEq, Eq)]
pub enum ExportError {
    /// The export was written by this unsupported version of EMQ X.
    Version(String),
    /// The text is not a valid export. The string explains why.
    Invalid(String),
    /// A field has an unreadable value. The string names the field.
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

impl From<ExportError> for String {
    fn from(error: ExportError) -> String {
        error.to_string()
    }
}

/// An error in one export entry, with the name of the field that cannot be read.
pub enum FieldError {
    /// FlockMQ cannot represent the entry. The import skips it and reports that.
    Skip(&'static str),
    /// A time, role or status is unreadable. A default would change who has access, so the import fails.
    Fail(&'static str),
}

pub type EntryResult<T> = Result<T, FieldError>;

impl ImportedData {
    /// Reads the JSON of an export, or of a part of it.
    ///
    /// # Errors
    /// The JSON is not an export, or comes from an unsupported version.
    pub fn from_json(export: &Value) -> Result<ImportedData, ExportError> {
        let minor = check_version(export.get("version"))?;
        check_lists(export, &["apps", "users", "rules", "resources"])?;
        let rows = |name: &str| export.get(name).and_then(Value::as_array).into_iter().flatten();
        // Until 4.2, one setting said whether all logins are user names or client ids. Operators must add it to the export
        // file.
        let kind_of_all = export.get("auth.mnesia.as").and_then(Value::as_str).and_then(Kind::parse);
        let has_no_type = |row: &Value| row.get("type").is_none();
        if kind_of_all.is_none() && ["auth_mnesia", "acl_mnesia"].into_iter().flat_map(rows).any(has_no_type) {
            let remedy = "add \"auth.mnesia.as\": \"username\" to the file, or \"clientid\"";
            return Err(ExportError::Invalid(format!(
                "it does not say whether its logins are user names or client ids: {remedy}"
            )));
        }
        let mut data = ImportedData::default();
        data.rule_rows.rules.extend(rows("rules").cloned());
        data.rule_rows
            .resources
            .extend(rows("resources").chain(rows("modules").filter(is_enabled_mqtt_subscriber)).cloned());
        if minor < 3 {
            data.rule_rows.upgrade_web_hooks();
        }

        for row in ["auth_mnesia", "auth_username", "auth_clientid"].into_iter().flat_map(rows) {
            match parse_user(row, kind_of_all) {
                Ok((holder, user)) => drop(data.users.insert(holder, user)),
                Err(fault) => data.record_entry_error(fault, &format!("user {}", name_of(row, login_field(row))))?,
            }
        }
        for row in rows("acl_mnesia") {
            match parse_acl_entry(row, kind_of_all) {
                Ok((holder, entry)) => data.add_acl_entry(&holder, entry),
                Err(fault) => data.record_entry_error(fault, &format!("right {}", name_of(row, "topic")))?,
            }
        }
        for row in rows("blacklist") {
            match parse_ban(row) {
                Ok((who, ban)) => drop(data.bans.insert(who, ban)),
                Err(fault) => data.record_entry_error(fault, &format!("ban {}", row.get("who").unwrap_or(row)))?,
            }
        }
        for (list, kind, key, read) in [
            (
                "apps",
                AccountKind::Application,
                "id",
                parse_application as fn(&Value) -> EntryResult<(String, OldAccount)>,
            ),
            ("users", AccountKind::User, "username", parse_dashboard_user),
        ] {
            for row in rows(list) {
                match read(row) {
                    Ok((name, old)) => drop(data.accounts.insert((kind, name), old)),
                    Err(fault) => data.record_entry_error(fault, &format!("account {}", name_of(row, key)))?,
                }
            }
        }
        for (list, kind, field) in OTHERS {
            let names: Vec<String> =
                rows(list).filter(|row| !is_enabled_mqtt_subscriber(row)).map(|row| name_of(row, field)).collect();
            if !names.is_empty() {
                data.others.entry((*kind).to_owned()).or_default().extend(names);
            }
        }
        Ok(data)
    }

    /// Lists an entry as skipped.
    ///
    /// # Errors
    /// The fault cancels the import.
    pub fn record_entry_error(&mut self, fault: FieldError, entry: &str) -> Result<(), ExportError> {
        match fault {
            FieldError::Skip(field) => self.invalid.push(format!("{entry} (field {field})")),
            FieldError::Fail(field) => {
                return Err(ExportError::Field(format!("the field {field} of the {entry} cannot be read")));
            }
        }
        Ok(())
    }
}

/// Returns whether a module is an enabled `mqtt_subscriber` of EMQX Enterprise. Only an enabled module is imported, because
/// it becomes a resource, and resources cannot be disabled.
fn is_enabled_mqtt_subscriber(module: &&Value) -> bool {
    module["type"] == "mqtt_subscriber" && module["enabled"] != false
}

fn check_lists(parent: &Value, names: &[&str]) -> Result<(), ExportError> {
    // Some encoders write an empty list as `{}`.
    let is_list =
        |list: &Value| list.is_array() || list.is_null() || list.as_object().is_some_and(|list| list.is_empty());
    let other = names.iter().find(|name| !is_list(&parent[**name]));
    other.map_or(Ok(()), |name| Err(ExportError::Field(format!("the field {name} is no list"))))
}

/// Checks the export's version, and returns the minor version. Some file editors write the version as a number.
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

fn string_field<'a>(row: &'a Value, name: &str) -> Option<&'a str> {
    row.get(name).and_then(Value::as_str)
}

/// Returns a field that names a row in a message.
pub fn name_of(row: &Value, name: &str) -> String {
    lenient_text(&row[name]).unwrap_or_else(|| "without a name".to_owned())
}

/// Reads free text. Erlang writes some strings as lists of character codes, and spreadsheets turn digits into numbers.
fn lenient_text(value: &Value) -> Option<String> {
    match value {
        Value::Array(codes) => {
            codes.iter().map(|code| u32::try_from(code.as_u64()?).ok().and_then(char::from_u32)).collect()
        }
        Value::Number(number) => Some(number.to_string()),
        value => value.as_str().map(str::to_owned),
    }
}

/// Reads a name field. A JSON number is rejected, because it may have lost its leading zeros.
fn name_field(row: &Value, key: &'static str) -> EntryResult<String> {
    string_field(row, key).filter(|name| is_valid_name(name)).map(str::to_owned).ok_or(FieldError::Skip(key))
}

/// # Errors
/// The field is no text in base64.
pub fn base64_field(row: &Value, key: &'static str) -> EntryResult<Vec<u8>> {
    string_field(row, key).and_then(lenient::base64).ok_or(FieldError::Skip(key))
}

/// # Errors
/// The field is neither a time nor missing.
pub fn time_field(row: &Value, key: &'static str) -> EntryResult<Option<u64>> {
    lenient::optional_time(&row[key]).ok_or(FieldError::Fail(key))
}

fn parse_kind_and_name(row: &Value, key: &'static str, kind_of_all: Option<Kind>) -> EntryResult<(Kind, String)> {
    match string_field(row, "type").map_or(kind_of_all, Kind::parse) {
        Some(kind @ (Kind::ClientId | Kind::Username)) => Ok((kind, name_field(row, key)?)),
        _ => Err(FieldError::Skip("type")),
    }
}

/// Returns the name of the field that holds the login of a user row.
fn login_field(row: &Value) -> &'static str {
    ["username", "clientid"].into_iter().find(|key| !row[*key].is_null()).unwrap_or("login")
}

fn parse_user(row: &Value, kind_of_all: Option<Kind>) -> EntryResult<((Kind, String), User)> {
    let key = login_field(row);
    let holder = parse_kind_and_name(row, key, Kind::parse(key).or(kind_of_all))?;
    let user = User::new(base64_field(row, "password")?, time_field(row, "created_at")?.unwrap_or_default());
    Ok((holder, user.ok_or(FieldError::Skip("password"))?))
}

fn parse_acl_entry(row: &Value, kind_of_all: Option<Kind>) -> EntryResult<((Kind, String), AclEntry)> {
    let allow = match (string_field(row, "access"), row.get("allow")) {
        (Some("deny"), _) | (_, Some(Value::Bool(false))) => false,
        (Some("allow"), _) | (_, Some(Value::Bool(true))) => true,
        (None, Some(_)) => return Err(FieldError::Skip("allow")),
        _ => return Err(FieldError::Skip("access")),
    };
    let action = match string_field(row, "action") {
        Some("pub") => Action::Pub,
        Some("sub") => Action::Sub,
        Some("pubsub") => Action::PubSub,
        Some("receive") => Action::Receive,
        _ => return Err(FieldError::Skip("action")),
    };
    let key = ["type_value", "login"].into_iter().find(|key| !row[*key].is_null());
    let holder = match (string_field(row, "type"), key) {
        (Some("all"), None) => (Kind::All, String::new()),
        (_, key) => parse_kind_and_name(row, key.unwrap_or("type_value"), kind_of_all)?,
    };
    let only = Restriction::from_json_fields(row).map_err(|_| FieldError::Skip("qos or retain"))?;
    let created_at = time_field(row, "created_at")?.unwrap_or_default();
    Ok((holder, AclEntry { topic: name_field(row, "topic")?, action, allow, only, created_at, by_platform: false }))
}

fn parse_ban(row: &Value) -> EntryResult<((Kind, String), Ban)> {
    let who = parse_ban_target(&row["who"]).ok_or(FieldError::Skip("who"))?;
    let [by, reason] = ["by", "reason"].map(|key| lenient_text(&row[key]).unwrap_or_default());
    let at = time_field(row, "at")?.ok_or(FieldError::Skip("at"))?;
    Ok((who, Ban { by, reason, at, until: time_field(row, "until")?, ..Ban::default() }))
}

/// Parses the target of a ban. `who` is an object with one field, such as `{"clientid": "x"}`.
fn parse_ban_target(who: &Value) -> Option<(Kind, String)> {
    let (kind, who) = who.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    let kind = if kind == "ip_address" { Kind::PeerHost } else { Kind::parse(kind)? };
    let name = lenient_text(who).filter(|_| !who.is_number())?;
    let is_valid = match kind {
        Kind::ClientId | Kind::Username => is_valid_name(&name),
        Kind::PeerHost => name.parse::<std::net::IpAddr>().is_ok(),
        _ => false,
    };
    is_valid.then_some((kind, name))
}

fn parse_application(row: &Value) -> EntryResult<(String, OldAccount)> {
    let enabled = match &row["status"] {
        Value::Bool(enabled) => *enabled,
        status if status.is_null() || status == "undefined" || status == "false" => false,
        // EMQ X 4.4 enables an application only for the boolean `true`, so the string "true" is ambiguous.
        _ => return Err(FieldError::Fail("status")),
    };
    let account = Account {
        hash: String::new(),
        role: Role::Administrator,
        name: lenient_text(&row["name"]).unwrap_or_default(),
        description: lenient_text(&row["desc"]).unwrap_or_default(),
        enabled,
        expires_at: lenient::application_expiry(&row["expired"]).ok_or(FieldError::Fail("expired"))?,
        created_at: lenient::time(&row["created_at"]),
        tenant: None,
    };
    let secret = string_field(row, "secret").filter(|secret| !secret.is_empty());
    Ok((
        name_field(row, "id")?,
        secret.and_then(|secret| OldAccount::new(secret, account)).ok_or(FieldError::Skip("secret"))?,
    ))
}

fn parse_dashboard_user(row: &Value) -> EntryResult<(String, OldAccount)> {
    // EMQX Enterprise has a role and a description in the tags.
    let tags = &row["tags"];
    let description = lenient_text(tags.get("desc").unwrap_or(tags)).unwrap_or_default();
    let account = OldAccount::from_dashboard_user(&base64_field(row, "password")?, &description);
    let (name, mut old) = (name_field(row, "username")?, account.ok_or(FieldError::Skip("password"))?);
    if let Some(role) = tags.get("role") {
        old.account.role = role.as_str().and_then(Role::parse).ok_or(FieldError::Fail("tags"))?;
    }
    Ok((name, old))
}
