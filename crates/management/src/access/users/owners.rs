//! The tenant of a built-in user. Login names are not qualified, so these checks keep them apart (decisions/tenants.md#requests-act-in-a-namespace).

use std::sync::Once;

use auth::{Kind, User};
use node::Node;

use super::{UserChange, UserStore};
use crate::{Code, Refusal, Result};

/// Maximum number of users up to which the accounts of a tenant can add more, and the size of their names in bytes.
const TENANT_USERS_MAX: usize = 100_000;
const TENANT_NAME_BYTES_MAX: usize = 256;

impl UserStore {
    /// Returns the tenant of a user after a change, unless the caller may not give it that one.
    pub(super) fn owner_after(&self, node: &Node, change: &UserChange, known: Option<&User>) -> Result<Option<String>> {
        if change.tenant.as_ref().is_some_and(|named| !self.namespace.includes(named.as_deref())) {
            return Err(Refusal::of_field("tenant", "the user cannot belong to another tenant"));
        }
        let named = change.tenant.as_ref().or(known.map(|user| &user.tenant)).and_then(Option::as_deref);
        let tenant = self.namespace.tenant().or(named);
        if known.is_none_or(|user| user.tenant.as_deref() != tenant) && self.is_foreign_name(node, &change.name, tenant)
        {
            let taken = Refusal::new(Code::BadParameter, "existed", "another login has this name");
            return Err(Refusal { field: "tenant", ..taken });
        }
        Ok(tenant.map(str::to_owned))
    }

    /// True if a user of `tenant` with this name would replace or hide the login of another owner, in any group.
    fn is_foreign_name(&self, node: &Node, name: &str, tenant: Option<&str>) -> bool {
        let lists = node.access_control().lists();
        // The platform may move a user to another tenant.
        let is_moved = |group: &str, kind| self.namespace.is_platform() && group == self.group && kind == self.kind;
        let stores = lists.user_groups().flat_map(|group| [(group, Kind::Username), (group, Kind::ClientId)]);
        let mut others = stores.filter(|(group, kind)| !is_moved(group, *kind));
        others.any(|(group, kind)| lists.stored_user(group, kind, name).is_some_and(|it| it.tenant() != tenant))
    }

    /// Refuses a new user that the account of a tenant may not add. `added` is the number of those before it that are not written yet.
    pub(super) fn check_addition(&self, node: &Node, name: &str, added: usize) -> Result<()> {
        let Some(tenant) = self.namespace.tenant().filter(|_| self.namespace.is_by_tenant()) else {
            return Ok(());
        };
        let refuse = |why: String| Err(Refusal::bad_parameter(why));
        // Such a user would decide about the devices of all tenants that have this client id.
        if self.kind != Kind::Username {
            return refuse("only the platform can add a password for a client id".to_owned());
        }
        if name.len() > TENANT_NAME_BYTES_MAX || mqtt::tenant::is_reserved(name) {
            return refuse(format!("a name may have {TENANT_NAME_BYTES_MAX} bytes, and not the prefix of tenants"));
        }
        // The names in a back end are unknown, and a built-in user would lock out the device that has its name there.
        let suffix = format!("@{tenant}");
        if !name.ends_with(&suffix) {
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
        // A group may admit to a listener that is not meant for this tenant.
        if !self.group.is_empty()
            && !lists.user_counts_of(tenant).any(|(group, kind, _)| group == self.group && kind == self.kind)
        {
            return refuse("only the platform can add the first user of a tenant to this group".to_owned());
        }
        if lists.user_counts_of(tenant).map(|(.., count)| count).sum::<usize>() + added >= TENANT_USERS_MAX {
            return refuse(format!("a tenant may have {TENANT_USERS_MAX} users"));
        }
        Ok(())
    }
}
