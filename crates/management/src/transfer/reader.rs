//! Reads an export of any size, of EMQ X 4 or of this product. Its short sections come at once, and its long lists in parts.
//!
//! [`emqx4`] reads the fields that 4.4 has. This file reads those below [`OWN`], which [`super::writer`] writes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use auth::{Account, AccountKind, AclList, Ban, BanTarget, Kind, Lists, Role, Tenant, TenantRecord, TenantState, User};
use emqx4::export::{EntryResult, FieldError, LONG_LISTS, SHORT_FIELDS, base64_field, name_of, time_field};
use emqx4::{ExportError, ImportedData, Record, lenient};
use mqtt::codec::property::on;
use mqtt::{Epoch, Message, MessageRef, Properties, QoS, topic};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use super::OWN;
use super::json_file::JsonFile;
use super::spool::Source;
use crate::tenants::changes::TenantChange;

const USERS: &str = "flockmq/users";
const RESTRICTED_RULES: &str = "flockmq/restricted_rights";
const TENANT_RECORDS: &str = "flockmq/tenant_records1";
const RETAINED: &str = "flockmq/retained";
const SETS: &str = "flockmq/applied_sets1";

/// The lists of [`ExportReader::access`]. Denials come before users, so that an interrupted import leaves nothing open.
const ACCESS_LISTS: [&str; 10] = [
    "blacklist",
    "flockmq/ban_rules",
    "flockmq/acl_lists",
    "acl_mnesia",
    RESTRICTED_RULES,
    USERS,
    "auth_mnesia",
    "auth_username",
    "auth_clientid",
    TENANT_RECORDS,
];

/// The short sections of an export that 4.4 does not have.
#[derive(Debug, Default)]
pub struct OwnSections {
    /// The settings that are set for the whole cluster.
    pub settings: config::ClusterValues,
    /// The texts of files that the cluster shares, by the key of the setting that names each.
    pub setting_files: BTreeMap<String, String>,
    /// The text of the edited ACL file.
    pub acl_file: Option<String>,
    /// The names of the closed [latches](auth::Latch).
    pub latches: Vec<String>,
    pub tenants: BTreeMap<String, Tenant>,
    /// The names of deleted tenants, each with the times at which tenants of that name were created.
    pub deleted_tenants: Vec<(String, Vec<u64>)>,
    /// The definitions of streams and queues, by their kind, a space and their qualified name.
    pub streams: BTreeMap<String, Value>,
    /// The schemas of payloads, by their qualified names.
    pub schemas: BTreeMap<String, Value>,
}

/// Takes a part of an export, with the number of its rows.
pub type TakePart<'a, E> = &'a mut dyn FnMut(ImportedData, usize) -> Result<(), E>;

/// The long lists of an export. They can be read any number of times.
pub struct ExportReader {
    json: JsonFile,
    /// The fields that each part of a list of 4.4 needs.
    frame: Map<String, Value>,
    tenants: BTreeSet<String>,
    /// The newest time of each ACL rule that stands behind a newer one. Our own exports are sorted, and have no such rules.
    unsorted_rules: HashMap<[u8; 16], u64>,
    /// The names with an unreadable ACL rule that may deny.
    doubtful_names: BTreeSet<String>,
}

impl ExportReader {
    /// Opens an export, or the saved answer of `GET /data/file/NAME`. `env` replaces fields of it, and temporary files go to `dir`.
    /// Also returns the accounts, tenants, rules and resources, and the other short sections.
    pub fn open(
        source: Source,
        env: Map<String, Value>,
        dir: &Path,
    ) -> Result<(ExportReader, ImportedData, OwnSections), ExportError> {
        let mut json = unwrap_answer(JsonFile::open(source, dir)?, dir)?;
        json.override_with(env, dir)?;
        let fields = SHORT_FIELDS.into_iter().map(|name| Ok((name.to_owned(), json.value(name)?)));
        let mut short = Value::Object(fields.collect::<Result<_, ExportError>>()?);
        let mut data = ImportedData::from_json(&short)?;
        if let Some(list) = ACCESS_LISTS.into_iter().chain([RETAINED]).find(|list| !json.is_missing_or(list, b'[')) {
            return Err(ExportError::Field(format!("the field {} is no list", list.trim_start_matches("flockmq/"))));
        } else if !json.is_missing_or(SETS, b'{') {
            return Err(ExportError::Field("applied_sets1 cannot be read".to_owned()));
        }
        let known = || LONG_LISTS.into_iter().chain(SHORT_FIELDS).chain([OWN]);
        for name in json.filled_fields().filter(|name| !name.contains('/') && known().all(|it| it != *name)) {
            if let Some(meant) = config::nearest_word(name, known()) {
                data.others
                    .entry("unknown fields".to_owned())
                    .or_default()
                    .insert(format!("{name} (did you mean {meant}?)"));
            }
        }
        // Every export has a date. A list that an operator has written says nothing about a fleet.
        data.is_of_old_installation =
            json.value("date")?.is_string() && json.value("flockmq/new_installation")? != true;
        set_roles(&mut data, &json.value("flockmq/roles")?)?;
        let own = OwnSections {
            settings: section(&mut json, "settings")
                .map_err(|_| ExportError::Field("settings must be an object whose values are texts".to_owned()))?,
            setting_files: section(&mut json, "setting_files")?,
            acl_file: section(&mut json, "acl_file")?,
            latches: section(&mut json, "latches1")?,
            tenants: read_tenants(&mut json, &mut data)?,
            deleted_tenants: section(&mut json, "deleted_tenants1")?,
            streams: section(&mut json, "declared1")?,
            schemas: section(&mut json, "schemas1")?,
        };
        let frame = ["version", "auth.mnesia.as"].map(|name| (name.to_owned(), short[name].take()));
        let (frame, tenants) = (Map::from_iter(frame), own.tenants.keys().cloned().collect());
        Ok((
            ExportReader { json, frame, tenants, unsorted_rules: HashMap::new(), doubtful_names: BTreeSet::new() },
            data,
            own,
        ))
    }

    /// Returns the number of the rows that [`ExportReader::access`] and [`ExportReader::retained`] read.
    pub fn count(&mut self) -> u64 {
        ACCESS_LISTS.into_iter().chain([RETAINED]).map(|list| self.json.count(list)).sum()
    }

    /// Reads the bans, ACL rules and users. Of two ACL rules with the same key the newer one counts; from the second call on, the
    /// other one is left out even if it is in an earlier part. So are the allowing rules of a name with an unreadable denial.
    pub fn access<E: From<ExportError>>(&mut self, take: TakePart<'_, E>) -> Result<(), E> {
        let ExportReader { json, frame, tenants, unsorted_rules, doubtful_names } = self;
        // A superuser is also among the ordinary users, for older readers.
        let mut special_users = Vec::new();
        for list in ACCESS_LISTS {
            let (mut number, mut latest) = (0, 0);
            json.for_each_batch(list, &mut |rows| {
                let (count, rows) = (rows.len(), rows.into_iter().map(|(_, row)| row));
                let mut part = ImportedData::default();
                if LONG_LISTS.contains(&list) || list == RESTRICTED_RULES {
                    let mut export = frame.clone();
                    export
                        .insert(if list == RESTRICTED_RULES { "acl_mnesia" } else { list }.to_owned(), rows.collect());
                    let export = Value::Object(export);
                    part = ImportedData::from_json(&export)?;
                    if !part.invalid.is_empty() {
                        doubtful_names.extend(names_of_lost_denials(frame, &export["acl_mnesia"]));
                    }
                } else {
                    for row in rows {
                        number += 1;
                        if list != TENANT_RECORDS || !is_short(&row) {
                            part.more_records.extend(parse_record(list, number, &row)?);
                        }
                    }
                    check_owners(&part.more_records, |name| tenants.contains(name))?;
                }
                if list == USERS {
                    special_users.extend(part.more_records.iter().map(|record| digest(&record.key)));
                } else if !special_users.is_empty() {
                    part.users.retain(|(kind, name), _| {
                        special_users.binary_search(&digest(&User::key(*kind, name))).is_err()
                    });
                }
                drop_doubtful_rules(&mut part, doubtful_names);
                drop_replaced_rules(&mut part, &mut latest, unsorted_rules);
                take(part, count)
            })?;
            special_users.sort_unstable();
        }
        Ok(())
    }

    pub fn retained<E: From<ExportError>>(&mut self, take: TakePart<'_, E>) -> Result<(), E> {
        self.json.for_each_batch(RETAINED, &mut |rows| {
            let mut part = ImportedData::default();
            for (_, row) in &rows {
                match parse_retained_message(row) {
                    Ok(message) => part.retained.push(message),
                    Err(fault) => {
                        part.record_entry_error(fault, &format!("retained message {}", name_of(row, "topic")))?
                    }
                }
            }
            take(part, rows.len())
        })
    }

    /// Reads the records that say which set of `flockmq apply` owns which entries, with their ids.
    pub fn applied_sets<E: From<ExportError>>(
        &mut self,
        take: &mut dyn FnMut(Vec<(String, Value)>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.json.for_each_batch(SETS, take)
    }
}

/// Returns the users and ACL rules of an export that fit the format of 4.4, and its invalid entries.
pub fn read_users(text: &[u8]) -> Result<ImportedData, ExportError> {
    let source = Box::new(std::io::Cursor::new(text.to_vec()));
    let (mut reader, mut all, _) = ExportReader::open(source, Map::new(), &std::env::temp_dir())?;
    reader.access::<ExportError>(&mut |_, _| Ok(()))?;
    reader.access::<ExportError>(&mut |part, _| {
        all.users.extend(part.users);
        all.acl.extend(part.acl);
        all.invalid.extend(part.invalid);
        Ok(())
    })?;
    Ok(all)
}

fn unwrap_answer(mut json: JsonFile, dir: &Path) -> Result<JsonFile, ExportError> {
    if json.has("version") {
        return Ok(json);
    }
    // Some releases of EMQ X wrap the answer in a `data` object.
    let field = if json.has("file") { "file" } else { "data/file" };
    match json.text(field, dir).map_err(|error| ExportError::Invalid(error.to_string()))? {
        Some(inner) => Ok(JsonFile::open(inner, dir)?),
        None => Ok(json),
    }
}

/// Reads a field below [`OWN`]. Only a node writes these, so any fault cancels the import.
fn section<T: DeserializeOwned + Default>(json: &mut JsonFile, name: &str) -> Result<T, ExportError> {
    let read = serde_json::from_value::<Option<T>>(json.value(&format!("{OWN}/{name}"))?);
    read.map(Option::unwrap_or_default).map_err(|_| ExportError::Field(format!("{name} cannot be read")))
}

fn set_roles(data: &mut ImportedData, roles: &Value) -> Result<(), ExportError> {
    for ((kind, name), account) in &mut data.accounts {
        if let Some(role) = roles[if *kind == AccountKind::User { "users" } else { "apps" }].get(name) {
            let unreadable = || ExportError::Field(format!("the field roles of the account {name} cannot be read"));
            account.set_role(role.as_str().and_then(Role::parse).ok_or_else(unreadable)?);
        }
    }
    Ok(())
}

/// True for the row of a tenant or of an account. They are few, and needed before the others.
fn is_short(row: &Value) -> bool {
    row["key"][0] == auth::TENANT || row["key"][0] == auth::ACCOUNT
}

/// Returns the tenants. Their records go to `data` before those of their accounts, so that an interrupted import leaves no record
/// without its tenant.
fn read_tenants(json: &mut JsonFile, data: &mut ImportedData) -> Result<BTreeMap<String, Tenant>, ExportError> {
    let mut number = 0;
    json.for_each_batch::<ExportError>(TENANT_RECORDS, &mut |rows| {
        for (_, row) in rows {
            number += 1;
            if is_short(&row) {
                data.more_records.extend(parse_record(TENANT_RECORDS, number, &row)?);
            }
        }
        Ok(())
    })?;
    data.more_records.sort_by_key(|record| record.kind != "tenants");
    let parse = |it: &Record| Some((owner_of(it)?, serde_json::from_slice(&it.value).ok()?));
    let tenants = BTreeMap::from_iter(data.more_records.iter().filter(|it| it.kind == "tenants").filter_map(parse));
    check_owners(&data.more_records, |name| tenants.contains_key(name)).map(|()| tenants)
}

/// Returns the tenant of a record.
pub(super) fn owner_of(record: &Record) -> Option<String> {
    TenantRecord::parse(&record.key, &record.value).map(|(name, _)| name)
}

fn check_owners(records: &[Record], is_known: impl Fn(&str) -> bool) -> Result<(), ExportError> {
    let Some(name) = records.iter().filter_map(owner_of).find(|name| !is_known(name)) else { return Ok(()) };
    Err(ExportError::Field(format!("it has entries of the tenant {name}, but not that tenant")))
}

/// Stands for a key in a set, in less memory.
fn digest(key: &[u8]) -> [u8; 16] {
    *Sha256::digest(key).first_chunk().expect("SHA-256 has 32 bytes")
}

/// Returns the names of the ACL rules that cannot be read, and may deny. All clients have the empty name.
fn names_of_lost_denials(frame: &Map<String, Value>, rows: &Value) -> impl Iterator<Item = String> {
    let is_lost = |row: &&Value| {
        let export = frame.clone().into_iter().chain([("acl_mnesia".to_owned(), json!([row]))]).collect();
        row["access"] != "allow"
            && row["allow"] != true
            && ImportedData::from_json(&export).is_ok_and(|it| it.acl.is_empty())
    };
    let name = |row: &Value| row["type_value"].as_str().or(row["login"].as_str()).unwrap_or_default().to_owned();
    rows.as_array().into_iter().flatten().filter(is_lost).map(name)
}

/// Removes the allowing rules of these names, which the lost denial may have limited.
fn drop_doubtful_rules(part: &mut ImportedData, names: &BTreeSet<String>) {
    for ((kind, name, topic, ..), _) in part.acl.extract_if(.., |(_, name, ..), it| it.allow && names.contains(name)) {
        let skipped = part.others.entry("allowing ACL rules beside an unreadable one that may deny".to_owned());
        skipped.or_default().insert(format!("{} {name} {topic}", kind.as_str()));
    }
}

/// Removes the ACL rules for which another part has a newer one. `latest` is the newest time in the earlier parts of the list.
fn drop_replaced_rules(part: &mut ImportedData, latest: &mut u64, unsorted: &mut HashMap<[u8; 16], u64>) {
    let before = *latest;
    part.acl.retain(|(kind, name, ..), entry| {
        let key = || digest(&entry.key(*kind, name));
        *latest = entry.created_at.max(*latest);
        if entry.created_at < before {
            unsorted.entry(key()).or_default();
        }
        let Some(newest) = (!unsorted.is_empty()).then(|| unsorted.get_mut(&key())).flatten() else { return true };
        *newest = entry.created_at.max(*newest);
        *newest == entry.created_at
    });
}

/// Reads a row of one of our own lists. Returns `None` for a record that is no longer used.
fn parse_record(list: &str, number: u64, row: &Value) -> Result<Option<Record>, ExportError> {
    let record = match list {
        USERS => parse_user(row),
        "flockmq/acl_lists" => parse_acl_list(row),
        "flockmq/ban_rules" => parse_ban_rule(row),
        _ => {
            let key = Vec::<String>::deserialize(&row["key"]).unwrap_or_default().join("\0").into_bytes();
            let value = row["value"].to_string().into_bytes();
            if Lists::is_obsolete_record(&key, &value) {
                return Ok(None);
            }
            TenantRecord::parse(&key, &value).and_then(|(_, content)| parse_tenant_record(key, content, &row["value"]))
        }
    };
    let unreadable = || ExportError::Field(format!("the entry {number} of {} cannot be read", list.replace('/', ".")));
    record.filter(|it| Lists::is_valid_record(&it.key, &it.value)).map(Some).ok_or_else(unreadable)
}

fn parse_login(row: &Value) -> Option<(Kind, &str)> {
    let kind = Kind::parse(row["type"].as_str()?).filter(|kind| matches!(kind, Kind::ClientId | Kind::Username))?;
    Some((kind, row["login"].as_str().filter(|name| auth::is_valid_name(name))?))
}

fn parse_user(row: &Value) -> Option<Record> {
    let ((kind, name), user) = (parse_login(row)?, User::deserialize(&row["user"]).ok()?);
    let key = User::key_in(row["group"].as_str()?, kind, name);
    Some(Record { written_at: user.created_at, ..Record::new("users", key, json!(user)) })
}

fn parse_acl_list(row: &Value) -> Option<Record> {
    let (kind, name) = if row["type"] == "all" { (Kind::All, "") } else { parse_login(row)? };
    Some(Record::of_acl_list(kind, name, &AclList::deserialize(&row["list"]).ok()?))
}

fn parse_ban_rule(row: &Value) -> Option<Record> {
    let (kind, who) = (Kind::parse(row["type"].as_str()?)?, row["who"].as_str()?);
    let ban = BanTarget::parse(kind, who).ok().and_then(|_| Ban::deserialize(&row["ban"]).ok())?;
    Some(Record::new("bans", Ban::key(kind, who), json!(ban)))
}

fn parse_tenant(name: &str, value: &Value) -> Option<Tenant> {
    let tenant = Tenant::deserialize(value).ok().filter(|it| it.state != TenantState::Deleting)?;
    // A later release may export a limit that this one lacks. That is harmless while it is not set.
    let limits = value["limits"].as_object()?.clone().into_iter().filter(|(_, limit)| !limit.is_null());
    TenantChange { limits: Some(limits.collect()), ..TenantChange::default() }.apply(name, tenant).ok()
}

/// Logins are encoded again, as an edited file may have `hash` in place of `tenant_hash`.
fn parse_tenant_record(key: Vec<u8>, content: TenantRecord, value: &Value) -> Option<Record> {
    let account = || Some(json!(serde_json::from_value::<Account>(value.clone()).ok()?));
    let (kind, value) = match content {
        TenantRecord::Tenant => ("tenants", json!(parse_tenant(super::writer::split_key(&key)?.2, value)?)),
        TenantRecord::User => ("users", json!(User::deserialize(value).ok()?)),
        TenantRecord::Account(AccountKind::User) => ("dashboard users", account()?),
        TenantRecord::Account(AccountKind::Application) => ("applications", account()?),
        TenantRecord::Ban => ("bans", value.clone()),
        TenantRecord::Acl(0) => ("", value.clone()),
        TenantRecord::Acl(_) => ("rights", value.clone()),
    };
    Some(Record::new(kind, key, value))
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
    let name = row["topic"].as_str().or(row["tenant_topic"].as_str());
    let message = MessageRef {
        topic: name.filter(|name| topic::valid_name(name, None)).ok_or(FieldError::Skip("topic"))?,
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
