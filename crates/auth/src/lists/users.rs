//! The built-in users. A source of authentication knows one *group* of them; the default group has the empty name.

use std::collections::BTreeMap;

use config::BuiltInSource;
use serde::{Deserialize, Serialize};

use super::{Kind, Lists, record_key};
use crate::membership::Membership;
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
    /// The tenant of the user's clients (ADR 0133).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// True if the user's clients may use the topics of all tenants. It has no effect for the user of a tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_platform: bool,
}

impl User {
    /// Returns an ordinary user.
    pub fn new(hash: String, created_at: u64) -> User {
        User { hash, scram: None, created_at, is_superuser: false, client_id: None, tenant: None, is_platform: false }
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

/// The users by group, kind and name. The maps are sorted, so that a page of a long list needs no sort.
#[derive(Default)]
pub(super) struct Users(BTreeMap<Box<str>, BTreeMap<Kind, UsersByName>>);

type UsersByName = BTreeMap<Box<str>, User>;

impl Users {
    pub fn set(&mut self, group: &str, kind: Kind, name: &str, user: Option<User>) {
        let of_group = self.0.entry(group.into()).or_default();
        let of_kind = of_group.entry(kind).or_default();
        match user {
            Some(user) => drop(of_kind.insert(name.into(), user)),
            None => drop(of_kind.remove(name)),
        }
        of_group.retain(|_, users| !users.is_empty());
        if of_group.is_empty() {
            self.0.remove(group);
        }
    }

    pub fn len(&self) -> usize {
        self.0.values().flat_map(BTreeMap::values).map(BTreeMap::len).sum()
    }
}

impl Lists {
    /// Returns the user of that name in the default group.
    pub fn user(&self, kind: Kind, name: &str) -> Option<&User> {
        self.user_in("", kind, name)
    }

    pub fn user_in(&self, group: &str, kind: Kind, name: &str) -> Option<&User> {
        self.users.0.get(group)?.get(&kind)?.get(name)
    }

    /// True if the default group has users.
    pub(crate) fn has_users(&self) -> bool {
        self.users.0.contains_key("")
    }

    /// Returns the users of one group and kind, sorted by name.
    pub fn users_in(&self, group: &str, kind: Kind) -> impl DoubleEndedIterator<Item = (&str, &User)> + use<'_> {
        let users = self.users.0.get(group).and_then(|of_group| of_group.get(&kind));
        users.into_iter().flatten().map(|(name, user)| (&**name, user))
    }

    /// Returns the users of the default group, sorted by kind and name.
    pub fn users(&self) -> Vec<(Kind, &str, &User)> {
        let of_kind = |kind| self.users_in("", kind).map(move |(name, user)| (kind, name, user));
        [Kind::ClientId, Kind::Username].into_iter().flat_map(of_kind).collect()
    }

    /// Returns the sorted names of the groups that have users.
    pub fn user_groups(&self) -> impl Iterator<Item = &str> {
        self.users.0.keys().map(|group| &**group)
    }

    /// Returns the users outside the default group, each with its group, kind and name.
    pub fn users_of_other_groups(&self) -> impl Iterator<Item = (&str, Kind, &str, &User)> {
        self.user_groups().filter(|group| !group.is_empty()).flat_map(move |group| {
            let of_kind = move |kind| self.users_in(group, kind).map(move |(name, user)| (group, kind, name, user));
            [Kind::ClientId, Kind::Username].into_iter().flat_map(of_kind)
        })
    }
}
