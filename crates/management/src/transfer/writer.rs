//! Writes an export in the format of EMQ X 4.4, a line for each entry. The data that 4.4 has no field for is below [`OWN`].
//!
//! The long lists go from the shared records of a snapshot to the output one by one.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{self, Write};

use auth::{Account, AclEntry, AclList, Ban, Kind, Latch, Lists, Tenant, TenantRecord, TenantState, User};
use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use emqx4::RuleRows;
use emqx4::write::{acl_entry_row, application_row, ban_row, dashboard_user_row, user_row};
use mqtt::Message;
use node::RecordSnapshot;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::reader::OwnSections;
use super::{Accounts, OWN};
use crate::manifest::owners::OWNED;

/// The first words of the keys of records.
pub(super) const USER: &str = "user";
pub(super) const BAN: &str = "ban";
pub(super) const ACL_ENTRY: &str = "right";
const ACL_LIST: &str = "acl";

/// The content of an export.
pub struct ExportWriter<'a> {
    pub records: &'a RecordSnapshot,
    pub extent: Extent<'a>,
    pub rules: RuleRows,
    /// The latches and the tenants come from `records` instead.
    pub own: OwnSections,
    /// The local time.
    pub date: String,
    /// Called after each entry.
    pub on_row: &'a dyn Fn(),
}

/// The records that an export has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extent<'a> {
    Cluster(Accounts),
    /// The records of one tenant, and nothing of the platform.
    Tenant(&'a str),
    /// The records of another cluster. Its sets of `apply` do not own entries of this one.
    SetAside,
}

/// A record of `auth`: the kind and the name in its key, the rest of the key, and its value.
type Entry<'a, T> = (Kind, &'a str, &'a str, T);

impl<'a> ExportWriter<'a> {
    pub fn write(&self, out: &mut dyn Write, retained: &mut dyn Iterator<Item = Message>) -> io::Result<()> {
        let has_accounts = self.extent != Extent::Cluster(Accounts::Excluded);
        let accounts =
            self.of_platform::<Account>(auth::ACCOUNT).filter(|(.., it)| has_accounts && it.tenant.is_none());
        let (users, apps): (Vec<_>, Vec<_>) = accounts.partition(|(kind, ..)| *kind == Kind::Username);
        out.write_all(b"{\"version\":\"4.4\",\n")?;
        self.list(out, "rules", self.rules.rules.iter())?;
        self.list(out, "resources", self.rules.resources.iter())?;
        let bans = self.bans().filter(|(kind, ..)| !kind.is_only_for_bans());
        self.list(out, "blacklist", bans.map(|(kind, who, _, ban)| ban_row(kind, who, &ban)))?;
        self.list(out, "apps", apps.iter().map(|(_, id, _, it)| application_row(id, it)))?;
        self.list(out, "users", users.iter().map(|(_, name, _, it)| dashboard_user_row(name, it)))?;
        let mut has_special_users = false;
        let ordinary = self.users().inspect(|user| has_special_users |= is_special(user));
        // Older readers would admit a bound user with any client id.
        let ordinary = ordinary.filter(|(.., group, user)| group.is_empty() && user.client_id.is_none());
        self.list(out, "auth_mnesia", ordinary.map(|(kind, name, _, user)| user_row(kind, name, &user)))?;
        self.list(out, "acl_mnesia", self.acl_rows(fits_4_4))?;

        write!(out, "\"date\":{},\n\"{OWN}\":{{", json!(self.date))?;
        let tenants = self.tenants();
        let retained = retained.filter(|it| self.covers(mqtt::tenant::of(it.view().topic), &tenants));
        self.list(out, "retained", retained.map(retained_row))?;
        self.list_if_any(out, "tenant_records1", self.tenant_rows(&tenants))?;
        self.list_if_any(out, "deleted_tenants1", self.own.deleted_tenants.iter().map(|row| json!(row)))?;
        self.list_if_any(out, "restricted_rights", self.acl_rows(|entry| !fits_4_4(entry)))?;
        let special = has_special_users.then(|| self.users().filter(is_special)).into_iter().flatten();
        let row = |(kind, name, group, user)| json!({"group": group, "type": kind, "login": name, "user": user});
        self.list_if_any(out, "users", special.map(row))?;
        self.write_own_fields(out)?;
        let roles =
            |all: &[Entry<'_, Account>]| Value::from_iter(all.iter().map(|(_, name, _, it)| (*name, json!(it.role))));
        let roles = json!({"apps": roles(&apps), "users": roles(&users)});
        writeln!(out, "\"new_installation\":true,\n\"roles\":{roles}}}}}")
    }

    /// Empty fields are left out.
    fn write_own_fields(&self, out: &mut dyn Write) -> io::Result<()> {
        let lists = self.of_platform::<AclList>(ACL_LIST).filter(|(_, name, ..)| mqtt::tenant::of(name).is_none());
        let row = |(kind, name, _, list)| json!({"type": kind, "login": name, "list": list});
        self.list_if_any(out, "acl_lists", lists.map(row))?;
        let bans = self.bans().filter(|(kind, ..)| kind.is_only_for_bans());
        self.list_if_any(
            out,
            "ban_rules",
            bans.map(|(kind, who, _, ban)| json!({"type": kind, "who": who, "ban": ban})),
        )?;
        let latches = self.entries::<Value>(auth::LATCH).filter_map(|(_, name, ..)| Latch::parse(name));
        let is_own = |latch: &Latch<'_>| !matches!(self.extent, Extent::Tenant(own) if *latch != Latch::Acl(Some(own)));
        self.list_if_any(out, "latches1", latches.filter(is_own).map(|latch| json!(latch.name())))?;
        let sets =
            if matches!(self.extent, Extent::Cluster(_)) { self.records.records(OWNED) } else { Default::default() };
        if !sets.is_empty() {
            let sets =
                sets.iter().filter_map(|(id, keys)| Some((&**id, serde_json::from_slice::<&RawValue>(keys).ok()?)));
            out.write_all(b"\"applied_sets1\":")?;
            serde::Serializer::collect_map(&mut serde_json::Serializer::new(&mut *out), sets)?;
            out.write_all(b",\n")?;
        }
        let OwnSections { acl_file, streams, schemas, setting_files, settings, .. } = &self.own;
        for (name, value) in [
            ("acl_file", json!(acl_file)),
            ("declared1", json!(streams)),
            ("schemas1", json!(schemas)),
            ("setting_files", json!(setting_files)),
            ("settings", json!(settings)),
        ] {
            if !value.is_null() && value != json!({}) {
                writeln!(out, "\"{name}\":{value},")?;
            }
        }
        Ok(())
    }

    fn list_if_any(&self, out: &mut dyn Write, name: &str, rows: impl Iterator<Item = Value>) -> io::Result<()> {
        let mut rows = rows.peekable();
        if rows.peek().is_some() { self.list(out, name, rows) } else { Ok(()) }
    }

    fn list(&self, out: &mut dyn Write, name: &str, rows: impl Iterator<Item = impl Display>) -> io::Result<()> {
        write!(out, "\"{name}\":[")?;
        for (number, row) in rows.enumerate() {
            write!(out, "{}{row}", if number == 0 { "\n" } else { ",\n" })?;
            (self.on_row)();
        }
        out.write_all(b"],\n")
    }

    /// Returns the valid records whose keys begin with this word.
    fn entries<T: DeserializeOwned>(&self, word: &str) -> impl Iterator<Item = Entry<'a, T>> + use<'a, T> {
        self.records.with_prefix(format!("{word}\0").as_bytes()).iter().filter_map(|(key, value)| decode(key, value))
    }

    /// Like [`ExportWriter::entries`], but empty for the export of a tenant.
    fn of_platform<T: DeserializeOwned>(&self, word: &str) -> impl Iterator<Item = Entry<'a, T>> + use<'a, T> {
        self.covers(None, &BTreeSet::new()).then(|| self.entries(word)).into_iter().flatten()
    }

    /// True if the export has the data of this tenant. `None` stands for the platform.
    fn covers(&self, owner: Option<&str>, tenants: &BTreeSet<&str>) -> bool {
        owner.map_or(!matches!(self.extent, Extent::Tenant(_)), |name| tenants.contains(name))
    }

    fn users(&self) -> impl Iterator<Item = Entry<'a, User>> + use<'a> {
        self.of_platform::<User>(USER).filter(|(.., user)| user.tenant.is_none())
    }

    fn bans(&self) -> impl Iterator<Item = Entry<'a, Ban>> + use<'a> {
        self.of_platform(BAN).filter(|(_, who, ..)| mqtt::tenant::of(who).is_none())
    }

    /// Returns the rows of the platform's single ACL rules, the oldest first: in 4.4 their order decides which is the newest.
    fn acl_rows(&self, is_wanted: fn(&AclEntry) -> bool) -> impl Iterator<Item = Value> + use<'a> {
        let all = if self.covers(None, &BTreeSet::new()) {
            self.records.with_prefix(format!("{ACL_ENTRY}\0").as_bytes())
        } else {
            &[]
        };
        let mut order = Vec::with_capacity(all.len());
        for (index, (key, value)) in all.iter().enumerate() {
            if let Some((kind, name, _, entry)) = decode::<AclEntry>(key, value)
                && is_wanted(&entry)
                && mqtt::tenant::of(name).is_none()
                && !Lists::is_obsolete_record(key, value)
                && self.time_of_acl_list(kind, name).is_none_or(|replaced_at| entry.created_at > replaced_at)
            {
                order.push((entry.created_at, index));
            }
        }
        order.sort_unstable();
        let entries = order.into_iter().filter_map(|(_, index)| decode(&all[index].0, &all[index].1));
        entries.map(|(kind, name, _, entry)| acl_entry_row(kind, name, &entry))
    }

    /// A list hides the single rules of its name that are not newer than itself.
    fn time_of_acl_list(&self, kind: Kind, name: &str) -> Option<u64> {
        let wanted = format!("{ACL_LIST}\0{}\0{name}", kind.as_str()).into_bytes();
        let (_, list) = self.records.with_prefix(&wanted).first().filter(|(key, _)| **key == *wanted)?;
        Some(serde_json::from_slice::<AclList>(list).ok()?.created_at)
    }

    /// Returns the names of the exported tenants. A tenant that is being deleted is left out.
    fn tenants(&self) -> BTreeSet<&'a str> {
        let staying = self.entries::<Tenant>(auth::TENANT).filter(|(.., it)| it.state != TenantState::Deleting);
        let is_other = |name: &&str| matches!(self.extent, Extent::Tenant(own) if own != *name);
        staying.map(|(_, name, ..)| name).filter(|name| !is_other(name)).collect()
    }

    /// All records of tenants are in one list that older releases ignore (decisions/tenants.md#deleting-a-tenant).
    fn tenant_rows(&self, tenants: &BTreeSet<&str>) -> impl Iterator<Item = Value> {
        let has_accounts = self.extent != Extent::Cluster(Accounts::Excluded);
        self.records.entries().take_while(|_| !tenants.is_empty()).filter_map(move |(key, value)| {
            let (owner, content) = TenantRecord::parse(key, value)?;
            let is_wanted =
                tenants.contains(owner.as_str()) && (has_accounts || !matches!(content, TenantRecord::Account(_)));
            let words = Vec::from_iter(str::from_utf8(key).ok().filter(|_| is_wanted)?.split('\0'));
            Some(json!({"key": words, "value": serde_json::from_slice::<Value>(value).ok()?}))
        })
    }
}

/// Returns the first word, the kind, the name and the rest of a key.
pub(super) fn split_key(key: &[u8]) -> Option<(&str, Kind, &str, &str)> {
    let mut words = str::from_utf8(key).ok()?.splitn(4, '\0');
    Some((words.next()?, Kind::parse(words.next()?)?, words.next()?, words.next().unwrap_or_default()))
}

fn decode<'a, T: DeserializeOwned>(key: &'a [u8], value: &[u8]) -> Option<Entry<'a, T>> {
    let (_, kind, name, rest) = split_key(key)?;
    Some((kind, name, rest, serde_json::from_slice(value).ok()?))
}

/// True if the row of 4.4 cannot hold all of a user.
fn is_special((.., group, user): &Entry<'_, User>) -> bool {
    !group.is_empty() || user.is_superuser || user.is_platform || user.client_id.is_some() || user.scram.is_some()
}

/// 4.4 would ignore a restriction by QoS or retain flag, and apply the rule to everything. It does not know `receive` either.
fn fits_4_4(entry: &AclEntry) -> bool {
    entry.only.is_unrestricted() && entry.action != auth::Action::Receive
}

/// The payload is encoded while it is written.
fn retained_row(message: Message) -> impl Display {
    std::fmt::from_fn(move |out| {
        let view = message.view();
        // An older release skips a row without `topic`. It would show the message of a tenant to all clients.
        let field = if mqtt::tenant::is_reserved(view.topic) { "tenant_topic" } else { "topic" };
        let [payload, publisher, properties] = [view.payload, view.publisher_id(), view.properties.raw()]
            .map(|it| Base64Display::new(it, &BASE64_STANDARD));
        let (topic, qos, created, expiry) = (json!(view.topic), view.qos as u8, view.created.0, json!(view.expiry));
        write!(
            out,
            r#"{{"{field}":{topic},"payload":"{payload}","qos":{qos},"created_at":{created},"expiry":{expiry},"#
        )?;
        write!(out, r#""publisher":"{publisher}","properties":"{properties}"}}"#)
    })
}
