//! Writes exports in the format of EMQ X 4.4, one line for each entry. Data that 4.4 has no field for is stored under a key
//! that 4.4 ignores.

use std::collections::BTreeMap;
use std::io::{self, Write};

use auth::{Account, AccountKind, AclEntry, Ban, Kind, Lists, TenantRecord, passwords};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use mqtt::Message;
use serde_json::{Value, json};

use crate::export::OWN;
use crate::rule_rows::RuleRows;
use crate::tenants::{DELETED_TENANTS, ExportedTenants, TENANT_RECORDS};

/// An export that is being written.
pub struct ExportWriter<W: Write> {
    out: W,
    /// Called after each entry.
    written: Box<dyn Fn() + Send>,
    /// False: dashboard users and applications are left out.
    pub has_accounts: bool,
    /// See [`crate::ImportedData::acl_file`].
    pub acl_file: Option<String>,
    /// See [`crate::ImportedData::setting_files`].
    pub setting_files: BTreeMap<String, String>,
    /// See [`crate::ImportedData::applied_sets`].
    pub applied_sets: BTreeMap<String, Value>,
    /// See [`crate::ImportedData::declared`].
    pub declared: BTreeMap<String, Value>,
    /// See [`crate::ImportedData::schemas`].
    pub schemas: BTreeMap<String, Value>,
    /// The records of tenants. The lists of [`ExportWriter::write`] must have only those of the platform.
    pub tenants: ExportedTenants,
}

impl<W: Write> ExportWriter<W> {
    pub fn new(out: W, written: Box<dyn Fn() + Send>) -> ExportWriter<W> {
        ExportWriter {
            out,
            written,
            has_accounts: true,
            acl_file: None,
            setting_files: BTreeMap::new(),
            applied_sets: BTreeMap::new(),
            declared: BTreeMap::new(),
            schemas: BTreeMap::new(),
            tenants: ExportedTenants::default(),
        }
    }

    /// Writes the whole export, and returns the writer.
    /// `date` is the local time. `messages` returns the next batch of retained messages, and an empty list at the end.
    ///
    /// # Errors
    /// Writing to the output failed.
    pub fn write(
        mut self,
        lists: &Lists,
        rule_rows: RuleRows,
        settings: &config::ClusterValues,
        date: &str,
        mut messages: impl FnMut() -> Vec<Message>,
    ) -> io::Result<W> {
        // In 4.4 the order of ACL entries decides which of them is the newest.
        let mut acl = lists.all_acl_entries();
        acl.sort_by_key(|(_, _, entry)| entry.created_at);
        // Keep restricted entries apart: 4.4 would ignore the QoS or retain restriction and apply the entry to everything.
        // It does not know the action `receive` either.
        let (acl, restricted): (Vec<_>, Vec<_>) = acl
            .into_iter()
            .partition(|(_, _, entry)| entry.only.is_unrestricted() && entry.action != auth::Action::Receive);
        let has_accounts = self.has_accounts;
        let applications = || lists.accounts(AccountKind::Application).filter(move |_| has_accounts);
        let users = || lists.accounts(AccountKind::User).filter(move |_| has_accounts);

        self.out.write_all(b"{\"version\":\"4.4\",\n")?;
        self.write_rows("rules", rule_rows.rules.into_iter())?;
        self.write_rows("resources", rule_rows.resources.into_iter())?;
        self.write_rows("blacklist", lists.bans(0).into_iter().filter(|(kind, ..)| !kind.is_pattern()).map(ban_row))?;
        self.write_rows("apps", applications().map(application_row))?;
        self.write_rows("users", users().map(dashboard_user_row))?;
        self.write_rows(
            "auth_mnesia",
            // Older readers would admit a bound user with any client id.
            lists.users().filter(|(.., user)| user.client_id.is_none()).map(|(kind, name, user)| {
                let password = BASE64_STANDARD.encode(passwords::export_hash(&user.hash));
                json!({"login": name, "type": kind.as_str(), "password": password, "created_at": user.created_at})
            }),
        )?;
        self.write_rows("acl_mnesia", acl.into_iter().map(acl_entry_row))?;
        let roles = |accounts: &mut dyn Iterator<Item = (&str, &Account)>| {
            accounts.map(|(name, account)| (name.to_owned(), json!(account.role))).collect::<Value>()
        };
        let roles = json!({"apps": roles(&mut applications()), "users": roles(&mut users())});
        write!(self.out, "\"date\":{},\n\"{OWN}\":{{", json!(date))?;
        let all = std::iter::from_fn(|| Some(messages()).filter(|next| !next.is_empty())).flatten();
        let tenants = std::mem::take(&mut self.tenants);
        let all = all.filter(|message| tenants.covers(message.view().topic));
        self.write_rows("retained", all.map(|message| retained_message_row(&message)))?;
        let rows = tenants.rows().filter(|(content, _)| has_accounts || !matches!(content, TenantRecord::Account(_)));
        self.write_rows_if_any(TENANT_RECORDS, rows.map(|(_, row)| row))?;
        self.write_rows_if_any(DELETED_TENANTS, tenants.deleted.iter().map(|row| json!(row)))?;
        if !restricted.is_empty() {
            self.write_rows("restricted_rights", restricted.into_iter().map(acl_entry_row))?;
        }
        self.write_own_fields(lists)?;
        if !settings.is_empty() {
            writeln!(self.out, "\"settings\":{},", json!(settings))?;
        }
        writeln!(self.out, "\"new_installation\":true,\n\"roles\":{roles}}}}}")?;
        Ok(self.out)
    }

    /// Writes the data that 4.4 does not have. Empty fields are left out.
    fn write_own_fields(&mut self, lists: &Lists) -> io::Result<()> {
        let special = lists.users().filter(|(.., user)| {
            user.is_superuser || user.is_platform || user.client_id.is_some() || user.scram.is_some()
        });
        let users = special.map(|(kind, name, user)| ("", kind, name, user)).chain(lists.users_of_other_groups());
        let users =
            users.map(|(group, kind, name, user)| json!({"group": group, "type": kind, "login": name, "user": user}));
        let acl_lists =
            lists.acl_lists().into_iter().map(|(kind, name, list)| json!({"type": kind, "login": name, "list": list}));
        let bans = lists.bans(0).into_iter().filter(|(kind, ..)| kind.is_pattern());
        let bans = bans.map(|(kind, who, ban)| json!({"type": kind, "who": who, "ban": ban}));
        self.write_rows_if_any("users", users)?;
        self.write_rows_if_any("acl_lists", acl_lists)?;
        self.write_rows_if_any("ban_rules", bans)?;
        self.write_rows_if_any("latches1", lists.latches.closed_latches().map(|latch| json!(latch.name())))?;
        if let Some(text) = &self.acl_file {
            writeln!(self.out, "\"acl_file\":{},", json!(text))?;
        }
        if !self.applied_sets.is_empty() {
            writeln!(self.out, "\"applied_sets1\":{},", json!(self.applied_sets))?;
        }
        if !self.declared.is_empty() {
            writeln!(self.out, "\"declared1\":{},", json!(self.declared))?;
        }
        if !self.schemas.is_empty() {
            writeln!(self.out, "\"schemas1\":{},", json!(self.schemas))?;
        }
        if !self.setting_files.is_empty() {
            writeln!(self.out, "\"setting_files\":{},", json!(self.setting_files))?;
        }
        Ok(())
    }

    fn write_rows_if_any(&mut self, name: &str, rows: impl Iterator<Item = Value>) -> io::Result<()> {
        let mut rows = rows.peekable();
        if rows.peek().is_some() { self.write_rows(name, rows) } else { Ok(()) }
    }

    fn write_rows(&mut self, name: &str, rows: impl Iterator<Item = Value>) -> io::Result<()> {
        write!(self.out, "\"{name}\":[")?;
        for (number, row) in rows.enumerate() {
            write!(self.out, "{}{row}", if number == 0 { "\n" } else { ",\n" })?;
            (self.written)();
        }
        self.out.write_all(b"],\n")
    }
}

/// Converts a ban to its export row. As in 4.4, an address is written as a list of character codes.
fn ban_row((kind, who, ban): (Kind, &str, &Ban)) -> Value {
    let name = if kind == Kind::PeerHost { json!(who.as_bytes()) } else { json!(who) };
    let until = ban.until.map_or_else(|| json!("infinity"), |until| json!(until));
    json!({"who": {kind.as_str(): name}, "by": ban.by, "reason": ban.reason, "at": ban.at, "until": until})
}

fn application_row((id, account): (&str, &Account)) -> Value {
    let mut row = json!({
        "id": id,
        "secret": account.hash,
        "name": account.name,
        "desc": account.description,
        "status": account.enabled,
        "expired": account.expires_at.map_or_else(|| json!("undefined"), |end| json!(end)),
    });
    if let Some(time) = account.created_at {
        row["created_at"] = json!(time);
    }
    row
}

fn dashboard_user_row((name, account): (&str, &Account)) -> Value {
    let password = BASE64_STANDARD.encode(passwords::export_dashboard_hash(&account.hash));
    json!({"username": name, "password": password, "tags": account.description})
}

fn acl_entry_row((kind, name, entry): (Kind, &str, &AclEntry)) -> Value {
    let access = if entry.allow { "allow" } else { "deny" };
    let mut row = json!({"type": kind.as_str()});
    if kind != Kind::All {
        row["type_value"] = json!(name);
    }
    row["topic"] = json!(entry.topic);
    row["action"] = json!(entry.action);
    row["access"] = json!(access);
    row["created_at"] = json!(entry.created_at);
    if let (Some(row), Value::Object(only)) = (row.as_object_mut(), json!(entry.only)) {
        row.extend(only);
    }
    row
}

fn retained_message_row(message: &Message) -> Value {
    let view = message.view();
    // An older release skips a row without `topic`. It would show the message of a tenant to all clients.
    let topic_field = if mqtt::tenant::is_reserved(view.topic) { "tenant_topic" } else { "topic" };
    json!({
        topic_field: view.topic,
        "payload": BASE64_STANDARD.encode(view.payload),
        "qos": view.qos as u8,
        "created_at": view.created.0,
        "expiry": view.expiry,
        "publisher": BASE64_STANDARD.encode(view.publisher_id()),
        "properties": BASE64_STANDARD.encode(view.properties.raw()),
    })
}
