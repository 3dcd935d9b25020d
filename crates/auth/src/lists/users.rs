//! The built-in users. A source of authentication knows one *group* of them; the default group has the empty name.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use config::BuiltInSource;
use model::collections::sorted::SortedSet;
use serde::{Deserialize, Serialize};

use super::{Kind, Lists, decode_json_value, record_key};
use crate::membership::Membership;
use crate::passwords;
use crate::scram::ScramKeys;

pub(super) const USER: &str = "user";

/// A built-in user.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct User {
    /// Password hash for [`crate::passwords::verify`].
    #[serde(alias = "tenant_hash")]
    pub hash: String,
    /// SCRAM keys derived from the same password, if the user may log in by SCRAM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scram: Option<ScramKeys>,
    /// Milliseconds since 1970.
    pub created_at: u64,
    /// True if the ACL does not apply to the user's clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_superuser: bool,
    /// The only client id with which the user may log in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The tenant of the user's clients (decisions/tenants.md#a-tenant-is-a-prefix).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// True if the user's clients may use the topics of all tenants. It has no effect for the user of a tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_platform: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_password: Option<OldPassword>,
}

/// The password before the last change, while it counts beside the new one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldPassword {
    pub hash: String,
    /// Milliseconds since 1970.
    pub until: u64,
}

impl User {
    /// Returns an ordinary user.
    pub fn new(hash: String, created_at: u64) -> User {
        User {
            hash,
            scram: None,
            created_at,
            is_superuser: false,
            client_id: None,
            tenant: None,
            is_platform: false,
            old_password: None,
        }
    }

    /// Returns the old password unless its time is over.
    pub fn valid_old_password(&self) -> Option<&OldPassword> {
        self.old_password.as_ref().filter(|old| platform::Clock::epoch().0 < old.until)
    }

    pub(crate) fn membership(&self) -> Membership {
        Membership { tenant: self.tenant.as_deref().map(Into::into), is_platform: self.is_platform }
    }

    /// Returns the record key of a user of the default group.
    pub fn key(kind: Kind, name: &str) -> Vec<u8> {
        record_key(USER, kind, name)
    }

    /// Returns the record key of a user. Another group is one more word, so that an older release skips the record.
    pub fn key_in(group: &str, kind: Kind, name: &str) -> Vec<u8> {
        let key = User::key(kind, name);
        if group.is_empty() { key } else { [&key[..], group.as_bytes()].join(&0u8) }
    }
}

impl Kind {
    /// Returns the kind of name by which a source finds its users.
    pub fn of_users(source: &BuiltInSource) -> Kind {
        if source.is_by_client_id { Kind::ClientId } else { Kind::Username }
    }
}

/// A user in memory. It shares the bytes of its record, because a decoded [`User`] would take several times as much.
pub struct StoredUser {
    record: Arc<[u8]>,
    traits: Arc<Traits>,
}

/// The facts that a search through all users needs. Users with equal traits share them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Traits {
    tenant: Option<String>,
    group: Box<str>,
    kind: Kind,
    is_superuser: bool,
    has_slow_hash: bool,
}

impl StoredUser {
    /// Returns all fields.
    pub fn decode(&self) -> User {
        decode_json_value(Some(&self.record)).expect("only a valid record is stored")
    }

    pub fn tenant(&self) -> Option<&str> {
        self.traits.tenant.as_deref()
    }

    pub fn is_superuser(&self) -> bool {
        self.traits.is_superuser
    }

    /// True if a worker has to check the password.
    pub fn has_slow_hash(&self) -> bool {
        self.traits.has_slow_hash
    }
}

/// The users by group and kind.
#[derive(Default)]
pub(super) struct Users {
    stores: BTreeMap<Box<str>, BTreeMap<Kind, UsersByKey>>,
    traits: BTreeSet<Arc<Traits>>,
}

/// The keys of the records sort like the names, so that a page of a long list needs no sort.
type UsersByKey = SortedSet<(Arc<[u8]>, StoredUser)>;

impl Users {
    /// An invalid record removes its user.
    pub fn set(&mut self, group: &str, kind: Kind, key: &Arc<[u8]>, record: Option<&Arc<[u8]>>) {
        let user = record.and_then(|record| self.read_record(group, kind, record));
        let of_group = self.stores.entry(group.into()).or_default();
        let of_kind = of_group.entry(kind).or_default();
        let old = match user {
            Some(user) => of_kind.replace((key.clone(), user)),
            None => of_kind.take(key),
        };
        of_group.retain(|_, users| !users.is_empty());
        if of_group.is_empty() {
            self.stores.remove(group);
        }
        // The other reference is that of the set.
        if let Some((_, last)) = old.filter(|(_, old)| Arc::strong_count(&old.traits) == 2) {
            self.traits.remove(&last.traits);
        }
    }

    fn read_record(&mut self, group: &str, kind: Kind, record: &Arc<[u8]>) -> Option<StoredUser> {
        let User { hash, tenant, is_superuser, .. } = decode_json_value(Some(record))?;
        let traits =
            Traits { tenant, group: group.into(), kind, is_superuser, has_slow_hash: !passwords::is_fast(&hash) };
        let traits = self.traits.get(&traits).cloned().unwrap_or_else(|| Arc::new(traits));
        self.traits.insert(traits.clone());
        Some(StoredUser { record: record.clone(), traits })
    }

    pub fn len(&self) -> usize {
        self.stores.values().flat_map(BTreeMap::values).map(SortedSet::len).sum()
    }
}

fn with_name((key, user): &(Arc<[u8]>, StoredUser)) -> (&str, &StoredUser) {
    (str::from_utf8(key).ok().and_then(|key| key.split('\0').nth(2)).unwrap_or_default(), user)
}

impl Lists {
    /// Returns the user of that name in the default group.
    pub fn user(&self, kind: Kind, name: &str) -> Option<User> {
        self.user_in("", kind, name)
    }

    pub fn user_in(&self, group: &str, kind: Kind, name: &str) -> Option<User> {
        self.stored_user(group, kind, name).map(StoredUser::decode)
    }

    pub fn stored_user(&self, group: &str, kind: Kind, name: &str) -> Option<&StoredUser> {
        self.store(group, kind)?.get(&User::key_in(group, kind, name)).map(|(_, user)| user)
    }

    fn store(&self, group: &str, kind: Kind) -> Option<&UsersByKey> {
        self.users.stores.get(group)?.get(&kind)
    }

    pub fn user_count_in(&self, group: &str, kind: Kind) -> usize {
        self.store(group, kind).map_or(0, SortedSet::len)
    }

    /// True if the default group has users.
    pub(crate) fn has_users(&self) -> bool {
        self.users.stores.contains_key("")
    }

    /// Returns the users of one group and kind, sorted by name.
    pub fn users_in(&self, group: &str, kind: Kind) -> impl DoubleEndedIterator<Item = (&str, &StoredUser)> + use<'_> {
        self.store(group, kind).into_iter().flat_map(SortedSet::iter).map(with_name)
    }

    /// Like [`Lists::users_in`]. It reads none of the skipped users.
    pub fn users_skipping(
        &self,
        group: &str,
        kind: Kind,
        skip: usize,
    ) -> impl Iterator<Item = (&str, &StoredUser)> + use<'_> {
        self.store(group, kind).into_iter().flat_map(move |users| users.iter_skipping(skip)).map(with_name)
    }

    /// Like [`Lists::users_in`], for the names behind `after`.
    pub fn users_after(
        &self,
        group: &str,
        kind: Kind,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&str, &StoredUser)> + use<'_> {
        let key = after.map(|name| User::key_in(group, kind, name));
        let rest =
            self.store(group, kind).map(|it| it.iter_from(key.as_deref().map_or(Bound::Unbounded, Bound::Excluded)));
        rest.into_iter().flatten().map(with_name)
    }

    /// Returns the users of the default group, sorted by kind and name.
    pub fn users(&self) -> impl Iterator<Item = (Kind, &str, User)> {
        self.decoded_users("")
    }

    fn decoded_users<'a>(&'a self, group: &'a str) -> impl Iterator<Item = (Kind, &'a str, User)> {
        let of_kind = move |kind| self.users_in(group, kind).map(move |(name, user)| (kind, name, user.decode()));
        [Kind::ClientId, Kind::Username].into_iter().flat_map(of_kind)
    }

    /// Returns numbers of users of a tenant, each with their group and kind. It reads no user.
    pub fn user_counts_of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = (&'a str, Kind, usize)> {
        let first = Traits {
            tenant: Some(tenant.into()),
            group: "".into(),
            kind: Kind::ClientId,
            is_superuser: false,
            has_slow_hash: false,
        };
        let own = self.users.traits.range(Arc::new(first)..).take_while(move |it| it.tenant.as_deref() == Some(tenant));
        // The other reference is that of the set.
        own.map(|it| (&*it.group, it.kind, Arc::strong_count(it) - 1))
    }

    /// Returns the sorted names of the groups that have users.
    pub fn user_groups(&self) -> impl Iterator<Item = &str> {
        self.users.stores.keys().map(|group| &**group)
    }

    /// Returns the users outside the default group, each with its group, kind and name.
    pub fn users_of_other_groups(&self) -> impl Iterator<Item = (&str, Kind, &str, User)> {
        let groups = self.user_groups().filter(|group| !group.is_empty());
        groups.flat_map(|group| self.decoded_users(group).map(move |(kind, name, user)| (group, kind, name, user)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_shares_its_record_and_leaves_nothing_behind() {
        let mut lists = Lists::default();
        let user = User { tenant: Some("acme".into()), ..User::new("hash".into(), 7) };
        let record: Arc<[u8]> = serde_json::to_vec(&user).unwrap().into();
        let keys = ["a", "a b", "ab"].map(|name| Arc::<[u8]>::from(User::key_in("group", Kind::Username, name)));
        keys.iter().rev().for_each(|key| _ = lists.apply_shared(key, Some(&record)));
        assert_eq!((Arc::strong_count(&record), Arc::strong_count(&keys[0]), lists.users.traits.len()), (4, 2, 1));
        let listed = Vec::from_iter(lists.users_in("group", Kind::Username).map(|(name, it)| (name, it.tenant())));
        assert_eq!(listed, ["a", "a b", "ab"].map(|name| (name, Some("acme"))));
        assert!(lists.users_after("group", Kind::Username, Some("a")).map(|(name, _)| name).eq(["a b", "ab"]));
        assert!(lists.user_in("group", Kind::Username, "ab") == Some(user));
        lists.apply(&keys[0], Some(b"no user"));
        assert_eq!((lists.count(), lists.users.traits.len()), (2, 1));
        assert_eq!(Vec::from_iter(lists.user_counts_of("acme")), [("group", Kind::Username, 2)]);
        assert_eq!((lists.user_counts_of("acm").count(), lists.user_counts_of("acme2").count()), (0, 0));
        keys.iter().for_each(|key| _ = lists.apply(key, None));
        assert_eq!((Arc::strong_count(&record), lists.users.traits.len(), lists.user_groups().count()), (1, 0, 0));
    }
}
