//! The records that belong to a tenant, and the form of its users and accounts (decisions/tenants.md#deleting-a-tenant).

use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{ACL_ENTRY, ACL_LIST, BAN, Kind, Lists, TENANT, TENANT_HASH, USER, User, decode_json_value};
use crate::accounts::{ACCOUNT, Account, AccountKind};

/// Wraps the functions that `#[serde(remote = "Self")]` derives.
macro_rules! serialize_with_tenant_hash {
    ($login:ident) => {
        impl Serialize for $login {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if self.tenant.is_none() {
                    return $login::serialize(self, serializer);
                }
                let json = $login::serialize(self, serde_json::value::Serializer).map_err(S::Error::custom)?;
                let fields = json.as_object().into_iter().flatten();
                serializer.collect_map(
                    fields.map(|(name, it)| (if name == "hash" { TENANT_HASH } else { name.as_str() }, it)),
                )
            }
        }

        impl<'de> Deserialize<'de> for $login {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $login::deserialize(deserializer)
            }
        }
    };
}
serialize_with_tenant_hash!(User);
serialize_with_tenant_hash!(Account);

/// The content of a record that belongs to a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantRecord {
    Tenant,
    User,
    Account(AccountKind),
    Ban,
    /// This many ACL rules.
    Acl(usize),
}

impl TenantRecord {
    /// Returns the tenant and the content of a record; `None` for a record of the platform or of a feature.
    pub fn parse(key: &[u8], value: &[u8]) -> Option<(String, TenantRecord)> {
        let (word, kind, name, _) = split_key(key)?;
        let by_name = || mqtt::tenant::of(name).map(str::to_owned);
        let json = || decode_json_value::<serde_json::Value>(Some(value)).unwrap_or_default();
        let by_field = || json()["tenant"].as_str().map(str::to_owned);
        Some(match word {
            TENANT => (name.to_owned(), TenantRecord::Tenant),
            USER => (by_field()?, TenantRecord::User),
            ACCOUNT if kind == Kind::Username => (by_field()?, TenantRecord::Account(AccountKind::User)),
            ACCOUNT => (by_field()?, TenantRecord::Account(AccountKind::Application)),
            BAN => (by_name()?, TenantRecord::Ban),
            ACL_ENTRY if !Lists::is_obsolete_record(key, value) => (by_name()?, TenantRecord::Acl(1)),
            ACL_LIST => (by_name()?, TenantRecord::Acl(json()["rules"].as_array().map_or(0, Vec::len))),
            _ => return None,
        })
    }
}

impl Lists {
    /// Returns the name and the tenant of another owner's login that a record of `owner` with this key would replace or hide.
    pub fn foreign_login<'a>(&'a self, key: &'a [u8], owner: Option<&str>) -> Option<(&'a str, Option<&'a str>)> {
        let (word, kind, name, group) = split_key(key)?;
        let of_other_list = || {
            let all = self
                .user_groups()
                .flat_map(|it| [Kind::Username, Kind::ClientId].map(|kind| self.stored_user(it, kind, name)));
            all.flatten().find(|user| user.tenant() != owner)
        };
        let tenant = match word {
            USER => self.stored_user(group, kind, name).or_else(of_other_list)?.tenant(),
            ACCOUNT => self.accounts.get(kind, name)?.tenant.as_deref(),
            _ => return None,
        };
        (tenant != owner).then_some((name, tenant))
    }
}

/// Returns the first word, the kind, the name and the rest of a key.
fn split_key(key: &[u8]) -> Option<(&str, Kind, &str, &str)> {
    let mut words = str::from_utf8(key).ok()?.splitn(4, '\0');
    Some((words.next()?, Kind::parse(words.next()?)?, words.next()?, words.next().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_user_of_a_tenant_lacks_the_field_that_older_releases_need() {
        for tenant in [None, Some("acme".to_owned())] {
            let user = User { tenant: tenant.clone(), ..User::new("h".into(), 1) };
            let record = json!(user);
            assert_eq!(record["hash"].is_null(), tenant.is_some());
            let parsed =
                TenantRecord::parse(&User::key(Kind::Username, "$tenants/bolt/a"), record.to_string().as_bytes());
            assert_eq!(parsed, tenant.map(|name| (name, TenantRecord::User)));
            assert!(serde_json::from_value::<User>(record).unwrap() == user);
        }
    }
}
