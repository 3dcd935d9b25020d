//! Hands the entries of an import to the writer of each kind (decisions/management.md#one-writer-for-each-kind-of-entry). An entry that its writer
//! refuses is skipped and listed.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{AccountKind, AclEntry, AclRule, Ban, Kind, Lists};
use config::UserHash;
use emqx4::Record;
use node::Node;
use platform::Clock;
use serde_json::from_slice;
use tokio::runtime::Handle;

use super::import::Imported;
use super::import_failed;
use super::writer::{ACL_ENTRY, BAN, USER, split_key};
use crate::access::accounts::{AccountChange, Accounts};
use crate::access::bans::{self, NamedBan};
use crate::access::users::{UserChange, UserStore};
use crate::access::{acl, records};
use crate::{Namespace, Policy, Refusal, Result};

/// The entries of one part of an import.
#[derive(Default)]
pub(super) struct Entries {
    /// Tenants, and the records that the writers of features have made.
    records: Vec<Record>,
    bans: Vec<NamedBan>,
    acl: Vec<Record>,
    users: BTreeMap<(String, Kind), Vec<UserChange>>,
    pub accounts: Vec<(AccountKind, String, AccountChange)>,
}

impl Entries {
    /// Sorts records by their writers. The entries with a mistake that needs no cluster go to `done`.
    pub fn new(records: impl Iterator<Item = Record>, done: &mut Imported) -> Entries {
        let mut entries = Entries::default();
        for record in records {
            let (kind, key) = (record.kind, record.key.clone());
            if let Err(why) = entries.add(record) {
                done.refused(kind, split_key(&key).map_or("", |(_, _, name, _)| name), &why);
            }
        }
        entries
    }

    fn add(&mut self, record: Record) -> Result<()> {
        let Some((word, kind, name, rest)) = split_key(&record.key).filter(|_| Lists::owns_key(&record.key)) else {
            self.records.push(record);
            return Ok(());
        };
        let unreadable = |_| Refusal::bad_parameter("it cannot be read");
        match word {
            USER => {
                let change = UserChange::of_stored(name.to_owned(), from_slice(&record.value).map_err(unreadable)?);
                self.users.entry((rest.to_owned(), kind)).or_default().push(change);
            }
            auth::ACCOUNT => {
                let kind = if kind == Kind::Username { AccountKind::User } else { AccountKind::Application };
                let change = AccountChange::of_stored(from_slice(&record.value).map_err(unreadable)?);
                self.accounts.push((kind, name.to_owned(), change));
            }
            BAN => {
                // Nobody has counted the messages of the sessions that it would end.
                let ban = Ban { keeps_sessions: true, ..from_slice(&record.value).map_err(unreadable)? };
                let ban = NamedBan { kind, who: Ban::canonical_name(kind, name), ban };
                ban.check().map(|()| self.bans.push(ban))?;
            }
            ACL_ENTRY => {
                let entry: AclEntry = from_slice(&record.value).map_err(unreadable)?;
                // A denial is kept even with a mistake: without it, the rules behind it would allow more.
                if entry.allow {
                    acl::check_rule(kind, name, &AclRule::from(&entry))?;
                }
                self.acl.push(record);
            }
            auth::TENANT | auth::LATCH => self.records.push(record),
            _ => self.acl.push(record),
        }
        Ok(())
    }

    /// Writes all but the accounts. Denials come before users. This blocks.
    pub fn write(&mut self, node: &Arc<Node>, done: &mut Imported) -> Result<()> {
        let Entries { records, bans, acl, users, .. } = self;
        records.iter().chain(&*acl).for_each(|record| done.count(record.kind, 1));
        done.count("bans", bans.len());
        // Writing a ban that has ended would remove a later one of its name.
        bans.retain(|it| it.ban.is_active(Clock::epoch_secs()));
        let records = records.drain(..).map(|it| (it.key, Some(it.value))).collect();
        wait(node, records::write_many(node, records))?;
        wait(node, bans::write(node, &Namespace::PLATFORM, std::mem::take(bans), Policy::Replace))?;
        wait(node, acl::restore(node, acl.drain(..).map(|it| (it.key, it.value)).collect()))?;
        for ((group, kind), changes) in std::mem::take(users) {
            // No password is hashed, so the writer can take the large batches of a fast hash.
            let store = UserStore::of_group(&node.settings(), &group, kind);
            let store = UserStore { hash: UserHash::Sha256, scram_rounds: None, ..store };
            let (names, mut refused) = (Vec::from_iter(changes.iter().map(|it| it.name.clone())), 0);
            let outcomes = wait(node, store.write_each(node, changes, Policy::Replace))?;
            for (name, why) in names.iter().zip(outcomes).filter_map(|(name, it)| Some((name, it.err()?))) {
                done.refused("users", name, &why);
                refused += 1;
            }
            done.count("users", names.len() - refused);
        }
        Ok(())
    }

    /// Refuses bans that would exceed a limit.
    pub fn check(&self, node: &Node) -> Result<()> {
        bans::check_counts(node, &self.bans, &[])
    }

    pub async fn write_accounts(self, writer: &Accounts, done: &mut Imported) {
        for (kind, id, change) in self.accounts {
            let word = if kind == AccountKind::User { "dashboard users" } else { "applications" };
            match writer.write(kind, &id, change, Policy::Replace).await {
                Err(why) if why.error != NOT_ON_DISK => done.refused(word, &id, &why),
                _ => done.count(word, 1),
            }
        }
    }
}

/// The refusal of a write that counts, but has not reached the disk in time.
const NOT_ON_DISK: &str = "not_on_disk";

/// Waits for a write. An import also waits for a slow disk, so that its queue stays short.
fn wait<T: Default>(node: &Node, write: impl Future<Output = Result<T>>) -> Result<T> {
    let partly = |why: &str| import_failed(format!("{why}: a part of the entries is imported"));
    match Handle::current().block_on(write) {
        Err(why) if why.error != NOT_ON_DISK => Err(partly(&why.message)),
        Err(_) if !node.write_records(Vec::new()).blocking_recv().unwrap_or(false) => {
            Err(partly("the disk takes nothing"))
        }
        outcome => Ok(outcome.unwrap_or_default()),
    }
}
