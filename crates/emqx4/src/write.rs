//! The rows of an export, in the format of EMQ X 4.4.

use auth::{Account, AclEntry, Ban, Kind, User, passwords};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

pub fn user_row(kind: Kind, name: &str, user: &User) -> Value {
    let password = BASE64_STANDARD.encode(passwords::export_hash(&user.hash));
    json!({"login": name, "type": kind.as_str(), "password": password, "created_at": user.created_at})
}

/// Converts a ban to its export row. As in 4.4, an address is written as a list of character codes.
pub fn ban_row(kind: Kind, who: &str, ban: &Ban) -> Value {
    let name = if kind == Kind::PeerHost { json!(who.as_bytes()) } else { json!(who) };
    let until = ban.until.map_or_else(|| json!("infinity"), |until| json!(until));
    json!({"who": {kind.as_str(): name}, "by": ban.by, "reason": ban.reason, "at": ban.at, "until": until})
}

pub fn application_row(id: &str, account: &Account) -> Value {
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

pub fn dashboard_user_row(name: &str, account: &Account) -> Value {
    let password = BASE64_STANDARD.encode(passwords::export_dashboard_hash(&account.hash));
    json!({"username": name, "password": password, "tags": account.description})
}

pub fn acl_entry_row(kind: Kind, name: &str, entry: &AclEntry) -> Value {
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
