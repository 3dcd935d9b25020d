//! Reads the data of EMQ X 4.4 into FlockMQ's types ([`Data`]), from a node's database or from the JSON file of `emqx_ctl
//! data export`. This crate also makes the rows of such exports.
#![forbid(unsafe_code)]

pub mod dets;
pub mod disk_log;
pub mod export;
mod external_term;
pub mod lenient;
mod mnesia;
mod rule_rows;
mod tables;
pub mod terms;
#[cfg(test)]
mod tests;
pub mod write;

use std::collections::{BTreeMap, BTreeSet};

use auth::passwords::{self, LegacyHash, import_legacy_hash};
use auth::{Account, AccountKind, AclEntry, AclList, Action, Ban, Kind, Role};
use config::Secret;
use mqtt::{Epoch, Message};
use serde_json::{Value, json};

pub use export::ExportError;
pub use mnesia::{Database, TableKind};
pub use rule_rows::RuleRows;

/// The data that was read from an EMQ X node's database or from an export file.
#[derive(Debug, Default)]
pub struct ImportedData {
    /// Users by kind and name.
    pub users: BTreeMap<(Kind, String), User>,
    pub acl: BTreeMap<AclKey, AclEntry>,
    /// Bans by kind and name, including expired bans.
    pub bans: BTreeMap<(Kind, String), Ban>,
    /// Accounts of operators by kind and name.
    pub accounts: BTreeMap<(AccountKind, String), OldAccount>,
    /// Retained messages sorted by topic, without the `$SYS` messages of the old node.
    pub retained: Vec<Message>,
    pub delayed: Vec<DelayedMessage>,
    /// True for the data of EMQ X. Its LwM2M devices may have any names.
    pub is_of_old_installation: bool,
    pub rule_rows: RuleRows,
    /// The records of the resources and rules that FlockMQ can run. The importer builds them from `rule_rows`.
    pub rule_records: Vec<Record>,
    /// Records that the format of 4.4 cannot hold, such as superusers, users of other groups, ACL lists and bans by pattern.
    pub more_records: Vec<Record>,
    /// The names of items that FlockMQ cannot import, grouped by kind, such as `modules`.
    pub others: BTreeMap<String, BTreeSet<String>>,
    /// Descriptions of skipped entries, which are malformed or have names that are not valid in FlockMQ.
    pub invalid: Vec<String>,
}

/// A key-value record that is replicated to all nodes of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// `resources`, `rules`, `bans`, `applications`, `dashboard users`, `users`, `rights` or `ACL lists`. Empty for a record that
    /// no report counts.
    pub kind: &'static str,
    pub key: Vec<u8>,
    /// The record's value, encoded as JSON.
    pub value: Vec<u8>,
    /// The time at which the old cluster wrote the record, in milliseconds since 1970; 0 if unknown.
    pub written_at: u64,
}

impl Record {
    /// Returns a record without a time.
    pub fn new(kind: &'static str, key: Vec<u8>, value: Value) -> Record {
        Record { kind, key, value: value.to_string().into_bytes(), written_at: 0 }
    }

    /// Returns the record of an ACL list.
    pub fn of_acl_list(kind: Kind, name: &str, list: &AclList) -> Record {
        let (key, value) = list.record(kind, name);
        Record { kind: "ACL lists", key, value, written_at: list.created_at }
    }

    pub fn is_account(&self) -> bool {
        ["applications", "dashboard users"].contains(&self.kind)
    }
}

/// The key of an ACL entry: kind and name of its client, topic, action and restriction. `Kind::All` has an empty name.
pub type AclKey = (Kind, String, String, Action, auth::Restriction);

/// A user of `emqx_auth_mnesia`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// Salt and hash, for [`auth::passwords::import_legacy_hash`].
    pub secret: Vec<u8>,
    /// Milliseconds since 1970.
    pub created_at: u64,
}

impl User {
    /// Returns `None` if the secret is too short for a hash.
    fn new(secret: Vec<u8>, created_at: u64) -> Option<User> {
        let is_hash = import_legacy_hash(LegacyHash::Plain, &secret).is_some();
        is_hash.then_some(User { secret, created_at })
    }
}

/// An account of an operator. EMQ X 4.4 has the secrets of applications as plain text.
#[derive(Debug, Clone, PartialEq)]
pub struct OldAccount {
    plain_secret: Option<Secret>,
    /// The account's data. Its `hash` is empty if `plain_secret` is set.
    account: Account,
}

impl OldAccount {
    /// Creates an account from a plain-text or already hashed secret. Returns `None` if the secret is too long.
    fn new(secret: &str, account: Account) -> Option<OldAccount> {
        if passwords::is_self_describing(secret) {
            let account = Account { hash: secret.to_owned(), ..account };
            return Some(OldAccount { plain_secret: None, account });
        }
        let plain_secret = Some(secret).filter(|secret| secret.len() <= passwords::PASSWORD_BYTES_MAX)?;
        Some(OldAccount { plain_secret: Some(Secret::new(plain_secret.to_owned())), account })
    }

    /// Creates a dashboard account. `stored` is the password hash from the 4.4 database. Returns `None` if it is invalid.
    fn from_dashboard_user(stored: &[u8], tags: &str) -> Option<OldAccount> {
        let account = Account {
            hash: passwords::import_dashboard_hash(stored)?,
            role: Role::Administrator,
            name: String::new(),
            description: tags.to_owned(),
            enabled: true,
            expires_at: None,
            created_at: None,
            tenant: None,
        };
        Some(OldAccount { plain_secret: None, account })
    }

    pub fn set_role(&mut self, role: Role) {
        self.account.role = role;
    }

    /// Returns the account with a hashed secret. Hashing a plain-text secret takes some milliseconds.
    fn into_account(self) -> Option<Account> {
        let Some(secret) = self.plain_secret else { return Some(self.account) };
        Some(Account { hash: passwords::hash(secret.reveal().as_bytes())?, ..self.account })
    }
}

/// A delayed message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelayedMessage {
    pub due: Epoch,
    /// An id that is unique among the delayed messages with the same due time.
    pub id: u64,
    pub message: Message,
}

impl ImportedData {
    /// Returns the records in the order in which 4.4 imports them. Hashing an account's plain-text secret takes some
    /// milliseconds. `algorithm` is the hash algorithm of the users' passwords.
    pub fn records(&self, algorithm: LegacyHash) -> impl Iterator<Item = Record> {
        let record = |kind, key, value: Value, written_at| {
            Some(Record { kind, key, value: value.to_string().into_bytes(), written_at })
        };
        let bans = self.bans.iter().map(move |((kind, who), ban)| {
            record("bans", Ban::key(*kind, who), json!(ban), ban.at.saturating_mul(1_000))
        });
        let accounts = self.accounts.iter().map(move |((kind, name), old)| {
            let word = match kind {
                AccountKind::Application => "applications",
                AccountKind::User => "dashboard users",
            };
            record(word, Account::key(*kind, name), json!(old.clone().into_account()?), 0)
        });
        let users = self.users.iter().map(move |((kind, name), user)| {
            let hash = import_legacy_hash(algorithm, &user.secret)?;
            let user = auth::User::new(hash, user.created_at);
            record("users", auth::User::key(*kind, name), json!(user), user.created_at)
        });
        let acl = self.acl.iter().map(move |((kind, name, ..), entry)| {
            record("rights", entry.key(*kind, name), json!(entry), entry.created_at)
        });
        // Every user and account here has a usable hash, so `flatten` drops nothing.
        let lists = bans.chain(accounts).chain(users).chain(acl).flatten();
        self.rule_records.iter().cloned().chain(lists).chain(self.more_records.iter().cloned())
    }

    /// Adds the users, ACL entries, bans and other items of `more` that `self` does not have yet.
    pub fn add_missing_from(&mut self, mut more: ImportedData) {
        // `append` overwrites equal keys, so append the existing entries last to keep them.
        more.users.append(&mut self.users);
        more.acl.append(&mut self.acl);
        more.bans.append(&mut self.bans);
        more.accounts.append(&mut self.accounts);
        (self.users, self.acl, self.bans) = (more.users, more.acl, more.bans);
        self.accounts = more.accounts;
        self.more_records.extend(more.more_records);
        more.others.into_iter().for_each(|(kind, names)| self.others.entry(kind).or_default().extend(names));
        self.rule_rows.add_missing_from(more.rule_rows);
        self.invalid.extend(more.invalid);
    }

    /// Removes the users, ACL entries and bans that `other` has too.
    pub fn remove_entries_of(&mut self, other: &ImportedData) {
        self.users.retain(|key, _| !other.users.contains_key(key));
        self.acl.retain(|key, _| !other.acl.contains_key(key));
        self.bans.retain(|key, _| !other.bans.contains_key(key));
    }

    /// Adds an ACL entry, separately for publish and subscribe. Of two entries with the same key, the newer one wins.
    fn add_acl_entry(&mut self, holder: &(Kind, String), entry: AclEntry) {
        for action in entry.action.single_actions() {
            let (kind, name) = holder.clone();
            let key = (kind, name, entry.topic.clone(), *action, entry.only.clone());
            if self.acl.get(&key).is_none_or(|known| known.created_at <= entry.created_at) {
                self.acl.insert(key, AclEntry { action: *action, ..entry.clone() });
            }
        }
    }
}
