//! The JSON file of `emqx_ctl data export`, of 4.0 to 4.4 and of this product. [`crate::ExportWriter`] writes it.

use std::collections::BTreeSet;
use std::fmt;
use std::io::BufRead;

use auth::{
    Account, AccountKind, AclEntry, AclList, Action, Ban, BanTarget, Kind, Lists, Restriction, Role, is_valid_name,
};
use config::foreign_file::{self, ExpectedFormat};
use mqtt::codec::property::on;
use mqtt::{Epoch, Message, MessageRef, Properties, QoS, topic};
use serde_json::{Value, json};

use crate::tenants::{self, DELETED_TENANTS, TENANT_RECORDS};
use crate::{ImportedData, OldAccount, Record, User, lenient};

/// The top-level JSON key for FlockMQ's own data, which EMQ X ignores.
pub(crate) const OWN: &str = "flockmq";

/// Lists that are imported.
const LISTS: [&str; 9] =
    ["auth_mnesia", "auth_username", "auth_clientid", "acl_mnesia", "blacklist", "apps", "users", "rules", "resources"];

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

/// An error in one export entry, with the name of the field that cannot be read.
enum FieldError {
    /// FlockMQ cannot represent the entry. The import skips it and reports that.
    Skip(&'static str),
    /// A time, role or status is unreadable. A default would change who has access, so the import fails.
    Fail(&'static str),
}

type EntryResult<T> = Result<T, FieldError>;

impl ImportedData {
    /// Reads the text of an export.
    ///
    /// # Errors
    /// The text is not an export, or comes from an unsupported version.
    pub fn from_export(text: &str) -> Result<ImportedData, ExportError> {
        ImportedData::from_json(&ImportedData::json_of_export(text)?)
    }

    /// Returns the JSON of an export. The text may also be the saved answer of `GET /data/file/NAME`, which has the export in a field.
    ///
    /// # Errors
    /// The text is not JSON, or is a file of another product.
    pub fn json_of_export(text: &str) -> Result<Value, ExportError> {
        let parse = |text: &str| {
            let foreign = || foreign_file::describe_actual_format(text.as_bytes(), ExpectedFormat::Export);
            match serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}')) {
                Ok(json) if json["version"].is_null() && json["file"].is_null() => foreign().map_or(Ok(json), Err),
                Ok(json) => Ok(json),
                Err(why) => Err(foreign().unwrap_or_else(|| format!("it is not JSON: {why}"))),
            }
        };
        let json = parse(text).map_err(ExportError::Invalid)?;
        // Some releases of EMQ X wrap the API response in a `data` object.
        match json["file"].as_str().or(json["data"]["file"].as_str()).filter(|_| json["version"].is_null()) {
            Some(inner) => parse(inner).map_err(ExportError::Invalid),
            None => Ok(json),
        }
    }

    /// Reads an export of [`crate::ExportWriter`] that is too large to be parsed at once. Each retained message has a line of its own,
    /// and is converted as it is read. The rest may have `rest_bytes_max`.
    ///
    /// # Errors
    /// The text is no such export, or its rest is too large.
    pub fn from_large_export(text: impl BufRead, rest_bytes_max: u64) -> Result<ImportedData, ExportError> {
        let invalid = |why: &dyn fmt::Display| ExportError::Invalid(why.to_string());
        let (mut rest, mut retained, mut is_in_list) = (String::new(), Vec::new(), false);
        let (head, mut text) = (format!("\"{OWN}\":{{\"retained\":[\n"), text.take(0));
        loop {
            let start = rest.len();
            text.set_limit((rest_bytes_max + 1).saturating_sub(start as u64));
            if text.read_line(&mut rest).map_err(|why| invalid(&why))? == 0 {
                break;
            }
            let row = rest[start..].strip_suffix(",\n").filter(|_| is_in_list);
            let row = row.and_then(|row| serde_json::from_str::<Value>(row).ok());
            // The last row and invalid ones stay in the text.
            is_in_list = row.is_some() || rest[start..] == head;
            if let Some(message) = row.and_then(|row| parse_retained_message(&row).ok()) {
                retained.push(message);
                rest.truncate(start);
            }
        }
        if rest.len() as u64 > rest_bytes_max {
            return Err(invalid(&format!("it has more than {} MB beside retained messages", rest_bytes_max >> 20)));
        }
        let mut data = ImportedData::from_export(&rest)?;
        data.retained.splice(..0, retained);
        Ok(data)
    }

    /// Reads the JSON of an export.
    ///
    /// # Errors
    /// The JSON is not an export, or comes from an unsupported version.
    pub fn from_json(export: &Value) -> Result<ImportedData, ExportError> {
        let minor = check_version(export.get("version"))?;
        let own = &export[OWN];
        check_lists(export, &LISTS)?;
        check_lists(own, &["restricted_rights", "retained", "users", "acl_lists", "ban_rules", TENANT_RECORDS])?;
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
        let settings = serde_json::from_value::<Option<_>>(own["settings"].clone())
            .map_err(|_| ExportError::Field("settings must be an object whose values are texts".to_owned()))?;
        let mut data = ImportedData { settings: settings.unwrap_or_default(), ..ImportedData::default() };
        // Every export has a date. A list that an operator has written says nothing about a fleet.
        data.is_of_old_installation = export["date"].is_string() && own["new_installation"] != true;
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
        for row in rows("acl_mnesia").chain(own["restricted_rights"].as_array().into_iter().flatten()) {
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
                match read(row).and_then(|account| apply_exported_role(account, &own["roles"][list])) {
                    Ok((name, old)) => drop(data.accounts.insert((kind, name), old)),
                    Err(fault) => data.record_entry_error(fault, &format!("account {}", name_of(row, key)))?,
                }
            }
        }
        for row in own["retained"].as_array().into_iter().flatten() {
            match parse_retained_message(row) {
                Ok(message) => data.retained.push(message),
                Err(fault) => data.record_entry_error(fault, &format!("retained message {}", name_of(row, "topic")))?,
            }
        }
        data.read_own_fields(own)?;
        for (list, kind, field) in OTHERS {
            let names: Vec<String> =
                rows(list).filter(|row| !is_enabled_mqtt_subscriber(row)).map(|row| name_of(row, field)).collect();
            if !names.is_empty() {
                data.others.entry((*kind).to_owned()).or_default().extend(names);
            }
        }
        Ok(data)
    }

    /// Reads the data that 4.4 does not have. Only a node writes these fields, so any fault cancels the import.
    fn read_own_fields(&mut self, own: &Value) -> Result<(), ExportError> {
        let unreadable = |what: String| ExportError::Field(format!("{what} cannot be read"));
        self.acl_file = serde_json::from_value(own["acl_file"].clone()).map_err(|_| unreadable("acl_file".into()))?;
        let files = serde_json::from_value::<Option<_>>(own["setting_files"].clone());
        self.setting_files = files.map_err(|_| unreadable("setting_files".into()))?.unwrap_or_default();
        let sets = serde_json::from_value::<Option<_>>(own["applied_sets1"].clone());
        self.applied_sets = sets.map_err(|_| unreadable("applied_sets1".into()))?.unwrap_or_default();
        let declared = serde_json::from_value::<Option<_>>(own["declared1"].clone());
        self.declared = declared.map_err(|_| unreadable("declared1".into()))?.unwrap_or_default();
        let schemas = serde_json::from_value::<Option<_>>(own["schemas1"].clone());
        self.schemas = schemas.map_err(|_| unreadable("schemas1".into()))?.unwrap_or_default();
        let latches = serde_json::from_value::<Option<_>>(own["latches1"].clone());
        self.latches = latches.map_err(|_| unreadable("latches1".into()))?.unwrap_or_default();
        let deleted = serde_json::from_value::<Option<_>>(own[DELETED_TENANTS].clone());
        self.deleted_tenants = deleted.map_err(|_| unreadable(DELETED_TENANTS.into()))?.unwrap_or_default();
        for (list, parse) in [
            ("users", parse_own_user as fn(&Value) -> Option<Vec<Record>>),
            ("acl_lists", parse_acl_list),
            ("ban_rules", parse_ban_rule),
            (TENANT_RECORDS, tenants::parse_record),
        ] {
            for (number, row) in (1..).zip(own[list].as_array().into_iter().flatten()) {
                let is_valid =
                    |records: &Vec<Record>| records.iter().all(|it| Lists::is_valid_record(&it.key, &it.value));
                let records = parse(row).filter(is_valid);
                self.more_records
                    .extend(records.ok_or_else(|| unreadable(format!("the entry {number} of {OWN}.{list}")))?);
            }
        }
        self.sort_tenants_first()
            .map_err(|name| ExportError::Field(format!("it has entries of the tenant {name}, but not that tenant")))?;
        // A superuser is also among the ordinary users, for older readers.
        let replaced: BTreeSet<&[u8]> = self.more_records.iter().map(|record| record.key.as_slice()).collect();
        self.users.retain(|(kind, name), _| !replaced.contains(auth::User::key(*kind, name).as_slice()));
        Ok(())
    }

    fn record_entry_error(&mut self, fault: FieldError, entry: &str) -> Result<(), ExportError> {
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

fn name_of(row: &Value, name: &str) -> String {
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

fn base64_field(row: &Value, key: &'static str) -> EntryResult<Vec<u8>> {
    string_field(row, key).and_then(lenient::base64).ok_or(FieldError::Skip(key))
}

fn time_field(row: &Value, key: &'static str) -> EntryResult<Option<u64>> {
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

fn parse_own_user(row: &Value) -> Option<Vec<Record>> {
    let (kind, name) = parse_kind_and_name(row, "login", None).ok()?;
    let user: auth::User = serde_json::from_value(row["user"].clone()).ok()?;
    let key = auth::User::key_in(string_field(row, "group")?, kind, &name);
    Some(vec![Record { written_at: user.created_at, ..Record::new("users", key, json!(user)) }])
}

fn parse_acl_list(row: &Value) -> Option<Vec<Record>> {
    let is_for_all = row["type"] == "all";
    let (kind, name) =
        if is_for_all { (Kind::All, String::new()) } else { parse_kind_and_name(row, "login", None).ok()? };
    let list: AclList = serde_json::from_value(row["list"].clone()).ok()?;
    Some(vec![Record::of_acl_list(kind, &name, &list)])
}

fn parse_ban_rule(row: &Value) -> Option<Vec<Record>> {
    let (kind, who) = (Kind::parse(string_field(row, "type")?)?, string_field(row, "who")?);
    let ban: Ban = BanTarget::parse(kind, who).ok().and_then(|_| serde_json::from_value(row["ban"].clone()).ok())?;
    Some(vec![Record::new("bans", Ban::key(kind, who), json!(ban))])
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

fn apply_exported_role((name, mut old): (String, OldAccount), roles: &Value) -> EntryResult<(String, OldAccount)> {
    if let Some(role) = roles.get(&name) {
        old.account.role = role.as_str().and_then(Role::parse).ok_or(FieldError::Fail("roles"))?;
    }
    Ok((name, old))
}

fn parse_retained_message(row: &Value) -> EntryResult<Message> {
    let optional = |key| if row.get(key).is_some() { base64_field(row, key) } else { Ok(Vec::new()) };
    let (payload, properties, publisher) =
        (base64_field(row, "payload")?, optional("properties")?, optional("publisher")?);
    if payload.is_empty() {
        return Err(FieldError::Skip("payload"));
    }
    if publisher.len() > usize::from(u16::MAX) {
        return Err(FieldError::Skip("publisher"));
    }
    let message = MessageRef {
        topic: string_field(row, "topic")
            .or(string_field(row, "tenant_topic"))
            .filter(|name| topic::valid_name(name, None))
            .ok_or(FieldError::Skip("topic"))?,
        payload: &payload,
        properties: Properties::check(&properties, on::PUBLISH).map_err(|_| FieldError::Skip("properties"))?,
        qos: lenient::qos(&row["qos"]).and_then(QoS::from_bits).ok_or(FieldError::Skip("qos"))?,
        retain: true,
        created: Epoch(time_field(row, "created_at")?.ok_or(FieldError::Skip("created_at"))?),
        expiry: time_field(row, "expiry")?.map(u32::try_from).transpose().map_err(|_| FieldError::Fail("expiry"))?,
        publisher: &publisher,
    };
    Ok(message.to_message())
}
