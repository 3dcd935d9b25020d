//! The tenant of a built-in user. Login names are not qualified, so these checks keep them apart (ADR 0135).

use std::sync::Once;

use auth::{Kind, Lists, User};
use node::Node;

use super::tenant_state::check_tenant;
use super::users::UserStore;
use crate::{Refusal, Result};

/// Maximum number of users up to which the accounts of a tenant can add more, and the size of their names in bytes.
const TENANT_USERS_MAX: usize = 100_000;
const TENANT_NAME_BYTES_MAX: usize = 256;

const KINDS: [Kind; 2] = [Kind::Username, Kind::ClientId];

/// The fields of a user that a request sets, apart from the password. A missing one keeps its value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserFields {
    pub is_superuser: Option<bool>,
    pub tenant: Option<String>,
    pub is_platform: Option<bool>,
}

impl UserStore {
    /// Returns a user with these fields, unless the caller may not set them.
    pub(super) fn with_fields(&self, node: &Node, user: User, fields: &UserFields) -> Result<User> {
        let (own, named) = (self.namespace.tenant(), fields.tenant.as_deref());
        if named.is_some() && !self.namespace.includes(named) {
            return Err(Refusal::bad_parameter("the user cannot belong to another tenant"));
        }
        let tenant = own.or(named).or(user.tenant.as_deref()).map(str::to_owned);
        let is_platform = fields.is_platform.unwrap_or(user.is_platform);
        if let Some(tenant) = &tenant {
            check_tenant(node, tenant).map_err(Refusal::bad_parameter)?;
            if is_platform {
                return Err(Refusal::bad_parameter("the user of a tenant cannot be a client of the platform"));
            }
        }
        Ok(User { tenant, is_platform, is_superuser: fields.is_superuser.unwrap_or(user.is_superuser), ..user })
    }

    /// True if a user of `tenant` with this name would replace or hide the login of another owner, in any group.
    pub fn is_foreign_name(&self, node: &Node, name: &str, tenant: Option<&str>) -> bool {
        let lists = node.access_control().lists();
        // The platform may move a user to another tenant.
        let is_moved = |group: &str, kind| self.namespace.is_platform() && group == self.group && kind == self.kind;
        let mut others = groups_and_kinds(&lists).filter(|(group, kind)| !is_moved(group, *kind));
        others.any(|(group, kind)| lists.stored_user(group, kind, name).is_some_and(|it| it.tenant() != tenant))
    }

    /// Refuses new users that the account of a tenant may not add.
    pub(super) fn check_additions(&self, node: &Node, names: &[&str]) -> Result<()> {
        let Some(tenant) = self.namespace.tenant().filter(|_| self.is_tenant_account && !names.is_empty()) else {
            return Ok(());
        };
        let refuse = |why: String| Err(Refusal::bad_parameter(why));
        // Such a user would decide about the devices of all tenants that have this client id.
        if self.kind != Kind::Username {
            return refuse("only the platform can add a password for a client id".to_owned());
        }
        if names.iter().any(|name| name.len() > TENANT_NAME_BYTES_MAX || mqtt::tenant::is_reserved(name)) {
            return refuse(format!("a name may have {TENANT_NAME_BYTES_MAX} bytes, and not the prefix of tenants"));
        }
        // The names in a back end are unknown, and a built-in user would lock out the device that has its name there.
        let suffix = format!("@{tenant}");
        if !names.iter().all(|name| name.ends_with(&suffix)) {
            if node.access_control().sources().has_external_logins() {
                return refuse(format!(
                    "the name must end with {suffix}, as this cluster also has users in a back end"
                ));
            }
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
                tracing::warn!(
                    tenant,
                    "a tenant adds a user whose name does not end with @TENANT. It can lock out a client that sends this name without a \
                     password, or replace a user that another tenant adds at the same time"
                );
            });
        }
        let lists = node.access_control().lists();
        let count = |(group, kind): (&str, Kind)| {
            lists.users_in(group, kind).filter(|(_, user)| user.tenant() == Some(tenant)).count()
        };
        // A group may admit to a listener that is not meant for this tenant.
        if !self.group.is_empty() && count((&self.group, self.kind)) == 0 {
            return refuse("only the platform can add the first user of a tenant to this group".to_owned());
        }
        if groups_and_kinds(&lists).map(count).sum::<usize>() + names.len() > TENANT_USERS_MAX {
            return refuse(format!("a tenant may have {TENANT_USERS_MAX} users"));
        }
        Ok(())
    }
}

fn groups_and_kinds(lists: &Lists) -> impl Iterator<Item = (&str, Kind)> {
    lists.user_groups().flat_map(|group| KINDS.map(|kind| (group, kind)))
}
