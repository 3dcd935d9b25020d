//! Writes exports in the format of EMQ X 4.4, one line for each entry. Data that 4.4 has no field for is stored under a key
//! that 4.4 ignores.

use std::io::{self, Write};

use auth::{Account, AccountKind, AclEntry, Ban, Kind, Lists, passwords};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use mqtt::Message;
use serde_json::{Value, json};

use crate::export::OWN;
use crate::rule_rows::RuleRows;

/// An export that is being written.
pub struct ExportWriter<W: Write> {
    out: W,
    /// Called after each entry.
    written: Box<dyn Fn() + Send>,
}

impl<W: Write> ExportWriter<W> {
    pub fn new(out: W, written: Box<dyn Fn() + Send>) -> ExportWriter<W> {
        ExportWriter { out, written }
    }

    /// Writes the whole export, and returns the writer. `is_new_installation`: see [`crate::Data::is_of_old_installation`].
    /// `date` is the local time. `messages` returns the next batch of retained messages, and an empty list at the end.
    ///
    /// # Errors
    /// Writing to the output failed.
    pub fn write(
        mut self,
        lists: &Lists,
        rule_rows: RuleRows,
        settings: &config::ClusterValues,
        is_new_installation: bool,
        date: &str,
        mut messages: impl FnMut() -> Vec<Message>,
    ) -> io::Result<W> {
        // In 4.4 the order of ACL entries decides which of them is the newest.
        let mut acl = lists.all_acl_entries();
        acl.sort_by_key(|(_, _, entry)| entry.created_at);
        // Keep restricted entries apart: 4.4 would ignore the QoS or retain restriction and apply the entry to everything.
        let (acl, restricted): (Vec<_>, Vec<_>) =
            acl.into_iter().partition(|(_, _, entry)| entry.only.is_unrestricted());
        let applications = || lists.accounts(AccountKind::Application);
        let users = || lists.accounts(AccountKind::User);

        self.out.write_all(b"{\"version\":\"4.4\",\n")?;
        self.write_rows("rules", rule_rows.rules.into_iter())?;
        self.write_rows("resources", rule_rows.resources.into_iter())?;
        self.write_rows("blacklist", lists.bans(0).into_iter().map(ban_row))?;
        self.write_rows("apps", applications().map(application_row))?;
        self.write_rows("users", users().map(dashboard_user_row))?;
        self.write_rows(
            "auth_mnesia",
            lists.users().into_iter().map(|(kind, name, user)| {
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
        self.write_rows("retained", all.map(|message| retained_message_row(&message)))?;
        if !restricted.is_empty() {
            self.write_rows("restricted_rights", restricted.into_iter().map(acl_entry_row))?;
        }
        if !settings.is_empty() {
            writeln!(self.out, "\"settings\":{},", json!(settings))?;
        }
        if is_new_installation {
            writeln!(self.out, "\"new_installation\":true,")?;
        }
        writeln!(self.out, "\"roles\":{roles}}}}}")?;
        Ok(self.out)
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
    json!({
        "id": id,
        "secret": account.hash,
        "name": account.name,
        "desc": account.description,
        "status": account.enabled,
        "expired": account.expires_at.map_or_else(|| json!("undefined"), |end| json!(end)),
    })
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
    json!({
        "topic": view.topic,
        "payload": BASE64_STANDARD.encode(view.payload),
        "qos": view.qos as u8,
        "created_at": view.created.0,
        "expiry": view.expiry,
        "publisher": BASE64_STANDARD.encode(view.publisher_id()),
        "properties": BASE64_STANDARD.encode(view.properties.raw()),
    })
}
