//! Writes exports in the form of EMQ X 4.4, a line for each entry. Things that 4.4 has no field for are under a key that
//! it ignores.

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

    /// Writes the whole export and returns what it was written to. `date` is the local time, and `messages` returns the next
    /// retained messages, none at the end.
    ///
    /// # Errors
    /// The output takes no more.
    pub fn write(
        mut self,
        lists: &Lists,
        rule_rows: RuleRows,
        settings: &config::ClusterValues,
        date: &str,
        mut messages: impl FnMut() -> Vec<Message>,
    ) -> io::Result<W> {
        // In 4.4 the order of ACL entries decides which of them is the newest.
        let mut acl = lists.acl();
        acl.sort_by_key(|(_, _, entry)| entry.created_at);
        // 4.4 would overlook a restriction, and grant the whole ACL entry.
        let (acl, restricted): (Vec<_>, Vec<_>) =
            acl.into_iter().partition(|(_, _, entry)| entry.only.is_none());
        let applications = || lists.accounts(AccountKind::Application);
        let users = || lists.accounts(AccountKind::User);

        self.out.write_all(b"{\"version\":\"4.4\",\n")?;
        self.rows("rules", rule_rows.rules.into_iter())?;
        self.rows("resources", rule_rows.resources.into_iter())?;
        self.rows("blacklist", lists.bans(0).into_iter().map(ban))?;
        self.rows("apps", applications().map(application))?;
        self.rows("users", users().map(dashboard_user))?;
        self.rows(
            "auth_mnesia",
            lists.users().into_iter().map(|(kind, name, user)| {
                let password = BASE64_STANDARD.encode(passwords::exported(&user.hash));
                json!({"login": name, "type": kind.word(), "password": password, "created_at": user.created_at})
            }),
        )?;
        self.rows("acl_mnesia", acl.into_iter().map(acl_entry))?;
        let roles = |accounts: &mut dyn Iterator<Item = (&str, &Account)>| {
            accounts.map(|(name, account)| (name.to_owned(), json!(account.role))).collect::<Value>()
        };
        let roles = json!({"apps": roles(&mut applications()), "users": roles(&mut users())});
        write!(self.out, "\"date\":{},\n\"{OWN}\":{{", json!(date))?;
        let all = std::iter::from_fn(|| Some(messages()).filter(|next| !next.is_empty())).flatten();
        self.rows("retained", all.map(|message| retained(&message)))?;
        if !restricted.is_empty() {
            self.rows("restricted_rights", restricted.into_iter().map(acl_entry))?;
        }
        if !settings.is_empty() {
            writeln!(self.out, "\"settings\":{},", json!(settings))?;
        }
        writeln!(self.out, "\"roles\":{roles}}}}}")?;
        Ok(self.out)
    }

    fn rows(&mut self, name: &str, rows: impl Iterator<Item = Value>) -> io::Result<()> {
        write!(self.out, "\"{name}\":[")?;
        for (number, row) in rows.enumerate() {
            write!(self.out, "{}{row}", if number == 0 { "\n" } else { ",\n" })?;
            (self.written)();
        }
        self.out.write_all(b"],\n")
    }
}

/// 4.4 writes an address as a list of character codes.
fn ban((kind, who, ban): (Kind, &str, &Ban)) -> Value {
    let name = if kind == Kind::PeerHost { json!(who.as_bytes()) } else { json!(who) };
    let until = ban.until.map_or_else(|| json!("infinity"), |until| json!(until));
    json!({"who": {kind.word(): name}, "by": ban.by, "reason": ban.reason, "at": ban.at, "until": until})
}

fn application((id, account): (&str, &Account)) -> Value {
    json!({
        "id": id,
        "secret": account.hash,
        "name": account.name,
        "desc": account.description,
        "status": account.enabled,
        "expired": account.expires_at.map_or_else(|| json!("undefined"), |end| json!(end)),
    })
}

fn dashboard_user((name, account): (&str, &Account)) -> Value {
    let password = BASE64_STANDARD.encode(passwords::exported_dashboard_hash(&account.hash));
    json!({"username": name, "password": password, "tags": account.description})
}

fn acl_entry((kind, name, entry): (Kind, &str, &AclEntry)) -> Value {
    let access = if entry.allow { "allow" } else { "deny" };
    let mut row = json!({"type": kind.word()});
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

fn retained(message: &Message) -> Value {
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
