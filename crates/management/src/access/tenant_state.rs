//! The check that comes before each write for a tenant.

use auth::TenantState;
use node::Node;

/// Refuses a tenant that can get no new data.
pub fn check_tenant(node: &Node, name: &str) -> Result<(), String> {
    match node.access_control().lists().tenant(name).map(|tenant| tenant.state) {
        None if name.is_empty() => Err("the name of the tenant is empty".to_owned()),
        None => Err(format!("there is no tenant {name}")),
        Some(TenantState::Deleting) => Err(format!("the tenant {name} is being deleted")),
        Some(TenantState::Active | TenantState::Suspended) => Ok(()),
    }
}
