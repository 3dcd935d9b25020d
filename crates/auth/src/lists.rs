//! Bans, users and ACL entries, which every node of the cluster holds, and their records.
//!
//! The key of a record is a list of words separated by NUL; its value is JSON.

mod acl;
mod acl_holders;
mod acl_list;
pub mod ban_file;
mod bans;
mod digests;
mod kind;
mod latches;
mod table;
mod tenant_records;
mod tenants;
#[cfg(test)]
mod tests;
pub mod user_file;
mod users;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use model::access::rules::{Operations, Topics, filter_covers};
use model::access::{AclSubject, Denials, Operation, ReadRules, Verdict};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::accounts::{ACCOUNT, Account, AccountKind};
use crate::passwords;
use crate::restriction::Restriction;
use acl::Acl;
use acl_holders::AclHolders;
use acl_list::{ACL_LIST, StoredList};
pub use acl_list::{AclList, AclRule};
use bans::{BAN, Bans};
pub use bans::{Ban, BanTarget};
pub(crate) use digests::StoredDigest;
use digests::{DIGEST, Digests};
pub use kind::Kind;
use kind::record_key;
pub use latches::{LATCH, Latch, Latches};
pub use table::FileError;
pub use tenant_records::TenantRecord;
use tenants::Tenants;
pub use tenants::{TENANT, Tenant, TenantLimits, TenantState};
pub use users::{OldPassword, StoredUser, User};
use users::{USER, Users};

/// Operation that an ACL entry allows or denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Pub,
    Sub,
    PubSub,
    /// Deliveries only.
    Receive,
}

impl Action {
    /// Returns the name of this action in record keys and commands.
    pub fn as_str(self) -> &'static str {
        match self {
            Action::Pub => "pub",
            Action::Sub => "sub",
            Action::PubSub => "pubsub",
            Action::Receive => "receive",
        }
    }

    /// True if the action covers publishing, where alone a rule can depend on the retain flag.
    pub fn covers_publishing(self) -> bool {
        matches!(self, Action::Pub | Action::PubSub)
    }

    /// Splits `PubSub` into `Pub` and `Sub`, because each has a separate record.
    pub fn single_actions(self) -> &'static [Action] {
        match self {
            Action::Pub => &[Action::Pub],
            Action::Sub => &[Action::Sub],
            Action::PubSub => &[Action::Pub, Action::Sub],
            Action::Receive => &[Action::Receive],
        }
    }
}

impl From<Action> for Operations {
    fn from(action: Action) -> Operations {
        match action {
            Action::Pub => Operations::Publish,
            Action::Sub => Operations::Subscribe,
            Action::PubSub => Operations::Both,
            Action::Receive => Operations::Receive,
        }
    }
}

/// An ACL entry that an operator added by command. It allows or denies an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclEntry {
    pub topic: String,
    pub action: Action,
    pub allow: bool,
    #[serde(flatten)]
    pub only: Restriction,
    /// Milliseconds since 1970. Of the ACL entries that match, the newest decides.
    pub created_at: u64,
    /// True if the platform has written it for a name inside a tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_platform: bool,
}

/// A map whose key is a name together with its kind (client id, user name, address or all clients).
#[derive(Debug)]
struct ByName<T>(HashMap<Kind, HashMap<Box<str>, T>>);

impl<T> Default for ByName<T> {
    fn default() -> ByName<T> {
        ByName(HashMap::new())
    }
}

impl<T> ByName<T> {
    fn get(&self, kind: Kind, name: &str) -> Option<&T> {
        self.0.get(&kind)?.get(name)
    }

    fn set(&mut self, kind: Kind, name: &str, value: Option<T>) {
        let of_kind = self.0.entry(kind).or_default();
        match value {
            Some(value) => drop(of_kind.insert(name.into(), value)),
            None => drop(of_kind.remove(name)),
        }
        if of_kind.is_empty() {
            self.0.remove(&kind);
        }
    }

    fn take(&mut self, kind: Kind, name: &str) -> Option<T> {
        self.0.get_mut(&kind)?.remove(name)
    }

    fn len(&self) -> usize {
        self.0.values().map(HashMap::len).sum()
    }

    /// Returns all values, sorted by kind and name.
    fn all(&self) -> Vec<(Kind, &str, &T)> {
        let named = self.0.iter().flat_map(|(kind, names)| names.iter().map(|(name, value)| (*kind, &**name, value)));
        let mut all = Vec::from_iter(named);
        all.sort_by_key(|(kind, name, _)| (*kind, *name));
        all
    }
}

/// The number of entries of each tenant, so that the check of a limit reads no entry.
#[derive(Default)]
struct TenantCounts(HashMap<Box<str>, usize>);

impl TenantCounts {
    fn of(&self, tenant: &str) -> usize {
        self.0.get(tenant).copied().unwrap_or(0)
    }

    /// Notes the numbers of entries that a stored name has before and after a change.
    fn change(&mut self, name: &str, before: usize, after: usize) {
        let Some(tenant) = mqtt::tenant::of(name).filter(|_| before != after) else { return };
        match self.of(tenant) + after - before {
            0 => self.0.remove(tenant),
            count => self.0.insert(tenant.into(), count),
        };
    }
}

/// Bans, users, ACL entries, and the accounts of operators.
#[derive(Default)]
pub struct Lists {
    accounts: ByName<Account>,
    bans: Bans,
    users: Users,
    digests: Digests,
    acl: ByName<Acl>,
    acl_lists: ByName<StoredList>,
    /// The names in `acl` or `acl_lists`.
    acl_holders: BTreeMap<Kind, AclHolders>,
    acl_counts: TenantCounts,
    tenants: Tenants,
    pub latches: Latches,
}

impl Lists {
    /// True if any ACL entry applies to this client, for any topic.
    pub(crate) fn has_acl_for(&self, who: &AclSubject<'_>) -> bool {
        (!self.acl.0.is_empty() || !self.acl_lists.0.is_empty())
            && find_in_holders(who, |kind, name| self.acl_entries_of_name(kind, name).next()).is_some()
    }

    /// Returns the first matching ACL entry, with the kind of name that it belongs to. Entries of the client id are checked
    /// first, then those of the user name, then those for all clients.
    pub fn first_matching_acl_entry<'a>(
        &'a self,
        who: &AclSubject<'a>,
        operation: Operation,
        topic: &str,
    ) -> Option<(Kind, &'a AclEntry)> {
        self.first_entry_where(who, operation, topic, |_, _, _| true).map(|(kind, entry, _)| (kind, entry))
    }

    /// Like [`Lists::first_matching_acl_entry`], without the entries that a tenant has written and a denial of `#` to everybody.
    pub(crate) fn first_entry_of_platform<'a>(
        &'a self,
        who: &AclSubject<'_>,
        operation: Operation,
        topic: &str,
    ) -> Option<(Kind, &'a AclEntry)> {
        let counts = |kind, name: &str, entry: &AclEntry| {
            let is_fallback = kind == Kind::All && name.is_empty() && !entry.allow && entry.topic == "#";
            !is_fallback && !entry.is_of_tenant(name)
        };
        self.first_entry_where(who, operation, topic, counts).map(|(kind, entry, _)| (kind, entry))
    }

    /// Returns the first matching entry that `counts`, with its kind, and whether a tenant has written it.
    pub(crate) fn first_entry_where<'a>(
        &'a self,
        who: &AclSubject<'_>,
        operation: Operation,
        topic: &str,
        counts: impl Fn(Kind, &str, &AclEntry) -> bool,
    ) -> Option<(Kind, &'a AclEntry, bool)> {
        let fits = |entry: &AclEntry| {
            Operations::from(entry.action).applies_to(operation)
                && entry.only.conditions().are_met_by(operation)
                && entry.matches(who, topic)
        };
        find_in_holders(who, |kind, name| {
            let entry = self.acl_entries_for(who, kind, name).find(|entry| fits(entry) && counts(kind, name, entry))?;
            Some((kind, entry, entry.is_of_tenant(name)))
        })
    }

    /// True if an entry allows a client an ordinary topic.
    pub(crate) fn has_allowing_entry_for(&self, who: &AclSubject<'_>) -> bool {
        find_in_holders(who, |kind, name| self.acl_entries_for(who, kind, name).find(|it| it.is_allowing())).is_some()
    }

    /// True if the tenant of a client has allowed it such a topic.
    pub(crate) fn has_allowing_entry_of_tenant(&self, who: &AclSubject<'_>, is_meant: fn(&str) -> bool) -> bool {
        let find = |kind, name: &str| {
            self.acl_entries_for(who, kind, name).find(|it| it.allow && it.is_of_tenant(name) && is_meant(&it.topic))
        };
        find_in_holders(who, find).is_some()
    }

    /// True if there is an ACL entry, or a tenant has had an allowing one.
    pub(crate) fn has_acl_records(&self) -> bool {
        !self.acl.0.is_empty()
            || !self.acl_lists.0.is_empty()
            || self.latches.tenants_with_closed_acl().next().is_some()
    }

    /// Returns the entries of one of a client's names. Of an unproved user name, only the denials count.
    fn acl_entries_for(
        &self,
        who: &AclSubject<'_>,
        kind: Kind,
        name: &str,
    ) -> impl Iterator<Item = &AclEntry> + use<'_> {
        let is_proved = kind != Kind::Username || !who.has_unproved_username;
        self.acl_entries_of_name(kind, name).filter(move |entry| is_proved || !entry.allow)
    }

    /// Adds the entries that decide about the deliveries to a client. Returns `None` if there are too many.
    pub(crate) fn add_read_rules(&self, who: &AclSubject<'_>, rules: &mut ReadRules) -> Option<()> {
        let overflow = find_in_holders(who, |kind, name| {
            let entries = self.acl_entries_for(who, kind, name);
            let mut for_reading = entries.filter(|entry| Operations::from(entry.action).applies_to(Operation::RECEIVE));
            for_reading
                .find(|it| rules.add(who, it.verdict(), it.only.conditions(), &Topics::parse(&it.topic)).is_none())
        });
        overflow.is_none().then_some(())
    }

    /// Returns the number of all entries.
    pub fn count(&self) -> usize {
        let entries = self.acl.all().into_iter().map(|(_, _, acl)| acl.newest_first().count()).sum::<usize>();
        self.accounts.len() + self.bans.len() + self.users.len() + self.acl_lists.len() + self.tenants.len() + entries
    }

    /// Returns the account of that name.
    pub fn account(&self, kind: AccountKind, name: &str) -> Option<&Account> {
        self.accounts.get(kind.record_key_kind(), name)
    }

    /// True if any account belongs to a tenant.
    pub fn has_accounts_of_tenants(&self) -> bool {
        self.accounts.0.values().flat_map(HashMap::values).any(|account| account.tenant.is_some())
    }

    /// Returns the accounts of a kind, sorted by name.
    pub fn accounts(&self, kind: AccountKind) -> impl Iterator<Item = (&str, &Account)> {
        let all = self.accounts.all().into_iter();
        all.filter(move |(names, ..)| *names == kind.record_key_kind()).map(|(_, name, account)| (name, account))
    }

    /// Returns the ACL entries of one client id or user name, or those for all clients, in the order in which they count: the
    /// single ones, newest first, and then the rules of its list.
    pub fn acl_entries_of_name(&self, kind: Kind, name: &str) -> impl Iterator<Item = &AclEntry> + use<'_> {
        let listed = self.acl_lists.get(kind, name).into_iter().flat_map(|list| &list.entries);
        self.single_entries(kind, name).chain(listed)
    }

    /// Returns the entries of a name that have records of their own, newest first. Its list hides the entries that it has replaced.
    fn single_entries(&self, kind: Kind, name: &str) -> impl Iterator<Item = &AclEntry> + use<'_> {
        let replaced_at = self.acl_lists.get(kind, name).map(|list| list.created_at);
        self.stored_entries(kind, name).take_while(move |entry| replaced_at.is_none_or(|time| entry.created_at > time))
    }

    /// Returns the entries of a name that have records of their own, also the hidden ones, newest first.
    fn stored_entries(&self, kind: Kind, name: &str) -> impl Iterator<Item = &AclEntry> + use<'_> {
        self.acl.get(kind, name).into_iter().flat_map(Acl::newest_first)
    }

    /// Returns all single ACL entries, sorted by the kind and name that they belong to, and then newest first.
    pub fn all_acl_entries(&self) -> Vec<(Kind, &str, &AclEntry)> {
        let all = self.acl.all().into_iter();
        all.flat_map(|(kind, name, _)| self.single_entries(kind, name).map(move |entry| (kind, name, entry))).collect()
    }

    /// Returns the number of the stored ACL rules of a name. An empty list counts as one.
    pub fn acl_count(&self, kind: Kind, name: &str) -> usize {
        let listed = self.acl_lists.get(kind, name).map_or(0, |list| list.entries.len().max(1));
        listed + self.acl.get(kind, name).map_or(0, Acl::len)
    }

    /// Returns the sum of [`Lists::acl_count`] for all names of a tenant.
    pub fn acl_count_of(&self, tenant: &str) -> usize {
        self.acl_counts.of(tenant)
    }

    /// Returns the sorted names of a kind that have ACL entries or a list.
    pub fn acl_holders(&self, kind: Kind) -> impl DoubleEndedIterator<Item = &str> {
        self.acl_holders.get(&kind).into_iter().flat_map(AclHolders::names)
    }

    /// Returns the number of ACL entries of the names with a prefix, and those after the first `skip`, sorted by their names.
    pub fn acl_entries_from(
        &self,
        kind: Kind,
        prefix: &str,
        skip: usize,
    ) -> (usize, impl Iterator<Item = (&str, &AclEntry)> + use<'_>) {
        let (count, names) = self.acl_holders.get(&kind).map(|holders| holders.seek(prefix, skip)).unzip();
        let entries = move |(name, skip)| self.acl_entries_of_name(kind, name).skip(skip).map(move |it| (name, it));
        (count.unwrap_or(0), names.into_iter().flatten().flat_map(entries))
    }

    /// Updates the counts after a change of a name, which had this [`Lists::acl_count`].
    fn recount_acl(&mut self, kind: Kind, name: &str, before: usize) {
        let (stored, list) = (self.acl_count(kind, name), self.acl_lists.get(kind, name));
        self.acl_counts.change(name, before, stored);
        let single =
            self.acl.get(kind, name).map_or(0, |acl| list.map_or(acl.len(), |it| acl.count_after(it.created_at)));
        let count = single + list.map_or(0, |it| it.entries.len());
        self.acl_holders.entry(kind).or_default().set(name, (stored > 0).then_some(count));
    }

    /// True if a record from a file can be applied, and a login can afford its hash.
    pub fn is_valid_record(key: &[u8], value: &[u8]) -> bool {
        let has_bounded_hash = || {
            let record: serde_json::Value = decode_json_value(Some(value)).unwrap_or_default();
            let hash = record["hash"].as_str().or(record[TENANT_HASH].as_str());
            hash.is_none_or(|hash| passwords::is_legacy(hash) || passwords::is_self_describing(hash))
        };
        let mut lists = Lists::default();
        lists.apply(key, Some(value));
        lists.count() == 1 && has_bounded_hash()
    }

    /// True if the lists are built from records with this key.
    pub fn owns_key(key: &[u8]) -> bool {
        let first_word = key.split(|byte| *byte == 0).next();
        [BAN, ACCOUNT, USER, DIGEST, ACL_ENTRY, ACL_LIST, TENANT, LATCH]
            .iter()
            .any(|word| Some(word.as_bytes()) == first_word)
    }

    /// Applies a changed record; a `value` of `None` means that it was removed. Unknown kinds of records are ignored.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<ListChange> {
        self.apply_shared(&key.into(), value.map(Arc::from).as_ref())
    }

    /// Like [`Lists::apply`]. Users and their digests keep these buffers instead of copies.
    pub fn apply_shared(&mut self, key: &Arc<[u8]>, shared: Option<&Arc<[u8]>>) -> Option<ListChange> {
        let (text, value) = (std::str::from_utf8(key).ok()?, shared.map(|value| &**value));
        let words: Vec<&str> = text.split('\0').collect();
        let [record, kind, name, rest @ ..] = words.as_slice() else { return None };
        let kind = Kind::parse(kind)?;
        match *record {
            USER | TENANT if value.is_some() => _ = self.latches.close(Latch::Logins),
            ACCOUNT if value.is_some() => _ = self.latches.close(Latch::Joins),
            _ => {}
        }
        match (*record, rest) {
            (BAN, []) => {
                let is_new = self.bans.set(kind, name, decode_json_value(value));
                is_new.then(|| ListChange::Banned(kind, (*name).to_owned()))
            }
            _ if kind.is_only_for_bans() => None,
            (TENANT, []) if kind == Kind::All && mqtt::tenant::is_valid_name(name) => {
                self.set_tenant(name, decode_json_value(value));
                Some(ListChange::Tenant)
            }
            (LATCH, []) => {
                let latch = Latch::parse(name)?;
                self.latches.apply(latch, value);
                matches!(latch, Latch::Acl(_)).then_some(ListChange::Acl)
            }
            (ACCOUNT, []) => {
                self.accounts.set(kind, name, decode_json_value(value));
                Some(ListChange::Account)
            }
            (USER, [] | [_]) if rest != [""] => {
                let group = rest.first().copied().unwrap_or_default();
                let is_removed = value.is_none() && self.stored_user(group, kind, name).is_some();
                self.users.set(group, kind, key, shared);
                self.review_digest(group, kind, name);
                is_removed.then(|| ListChange::UserRemoved(kind, (*name).to_owned()))
            }
            (DIGEST, [] | [_]) if rest != [""] => {
                self.set_digest(key, value);
                self.review_digest(rest.first().copied().unwrap_or_default(), kind, name);
                Some(ListChange::Digest)
            }
            (ACL_LIST, []) => {
                let list = decode_json_value(value).and_then(StoredList::new);
                self.close_acl_for(name, list.iter().flat_map(|list| &list.entries));
                let before = self.acl_count(kind, name);
                self.acl_lists.set(kind, name, list);
                self.recount_acl(kind, name, before);
                Some(ListChange::Acl)
            }
            (ACL_ENTRY, _) => {
                let before = self.acl_count(kind, name);
                let mut acl = self.acl.take(kind, name).unwrap_or_default();
                acl.remove(rest);
                let entry = decode_json_value::<AclEntry>(value.filter(|it| !Lists::is_obsolete_record(key, it)));
                let entry = entry.filter(|entry| entry.key_suffix() == rest.join("\0"));
                self.close_acl_for(name, entry.iter());
                entry.into_iter().for_each(|entry| acl.insert(entry));
                self.acl.set(kind, name, Some(acl).filter(|acl| !acl.is_empty()));
                self.recount_acl(kind, name, before);
                Some(ListChange::Acl)
            }
            _ => None,
        }
    }

    /// Closes the ACL for the tenant of a stored name, or for all clients, if one of its new entries allows.
    fn close_acl_for<'a>(&mut self, name: &str, mut entries: impl Iterator<Item = &'a AclEntry>) {
        if entries.any(AclEntry::is_allowing) {
            self.latches.close(Latch::Acl(mqtt::tenant::of(name)));
        }
    }
}

/// Effect of a changed record on connected clients.
#[derive(Debug, PartialEq, Eq)]
pub enum ListChange {
    /// A name was banned: connected clients with that name must be disconnected.
    Banned(Kind, String),
    /// A user was removed: its connected clients must be disconnected.
    UserRemoved(Kind, String),
    /// The permissions of all clients must be checked again.
    Acl,
    /// The account of an operator was added, changed or removed.
    Account,
    /// The digest of a password has changed. Cached permissions stay valid.
    Digest,
    /// A tenant was added, changed or removed. Cached permissions stay valid.
    Tenant,
}

fn decode_json_value<T: for<'de> Deserialize<'de>>(value: Option<&[u8]>) -> Option<T> {
    serde_json::from_slice(value?).ok()
}

/// Visits the names whose ACL entries apply to a client in their order, until one gives a result.
///
/// The entries of a tenant come after the platform's entries for the user name, and before those for all clients.
fn find_in_holders<T>(who: &AclSubject<'_>, mut visit: impl FnMut(Kind, &str) -> Option<T>) -> Option<T> {
    // A client must not get the entries of a tenant by a user name that looks qualified.
    let plain_name = who.username.filter(|name| !mqtt::tenant::is_reserved(name));
    let specific = match who.tenant {
        None => visit(Kind::ClientId, who.client_id).or_else(|| visit(Kind::Username, plain_name?)),
        Some(tenant) => plain_name.and_then(|name| visit(Kind::Username, name)).or_else(|| {
            let own = [(Kind::ClientId, Some(who.client_id)), (Kind::Username, who.username), (Kind::All, Some(""))];
            own.into_iter().find_map(|(kind, name)| visit(kind, &mqtt::tenant::qualify(tenant, name?)))
        }),
    };
    specific.or_else(|| visit(Kind::All, ""))
}

const ACL_ENTRY: &str = "right";

/// The name of `hash` in the user or account of a tenant. A reader that does not know `tenant` must fail, or it would give the login
/// the rights of the platform.
const TENANT_HASH: &str = "tenant_hash";

impl AclEntry {
    pub(super) fn verdict(&self) -> Verdict {
        if self.allow { Verdict::Allow } else { Verdict::Deny }
    }

    /// True if it allows an ordinary topic.
    fn is_allowing(&self) -> bool {
        self.allow && !Topics::parse(&self.topic).are_reserved()
    }

    /// True if a tenant has written this entry for the stored name.
    fn is_of_tenant(&self, name: &str) -> bool {
        !self.by_platform && mqtt::tenant::is_reserved(name)
    }

    #[inline]
    fn matches(&self, who: &AclSubject<'_>, topic: &str) -> bool {
        match (who.denials, self.topic.strip_prefix("eq ")) {
            (Denials::Partial, _) if self.allow => false,
            (denials, _) if denials != Denials::Covering && !self.allow => {
                Topics::parse(&self.topic).matches(who, topic, Verdict::Deny, self.action.into())
            }
            (_, Some(exact)) => exact == topic,
            (_, None) => filter_covers(&self.topic, topic, who, self.verdict()),
        }
    }

    /// Returns the record key of this ACL entry. Publish and subscribe have separate records, so each can change alone. A
    /// QoS or retain restriction is part of the key.
    pub fn key(&self, kind: Kind, name: &str) -> Vec<u8> {
        [record_key(ACL_ENTRY, kind, name), self.key_suffix().into_bytes()].join(&0u8)
    }

    /// Returns the part of the record key after the kind and name: topic, action and optional restriction.
    fn key_suffix(&self) -> String {
        let only = self.only.to_string();
        [&self.topic, self.action.as_str(), &only][..if only.is_empty() { 2 } else { 3 }].join("\0")
    }

    fn time_and_topic(&self) -> (u64, &str) {
        (self.created_at, &self.topic)
    }

    fn sort_key(&self) -> impl Ord {
        (self.time_and_topic(), self.action, &self.only)
    }

    /// Returns whether `words` equal the part of this entry's record key after the kind and name.
    fn has_key(&self, words: &[&str]) -> bool {
        let [topic, action, only @ ..] = words else { return false };
        self.topic == *topic && self.action.as_str() == *action && self.only.to_string() == only.join("\0")
    }
}

/// True if the name can be part of a record key. MQTT forbids NUL in names too.
pub fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && !name.contains('\0') && name.len() <= 65_535
}
