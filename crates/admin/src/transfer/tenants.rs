//! Checks an import against the tenants of the cluster, before anything is written.

use auth::{Account, Tenant, TenantRecord, TenantState, User};
use emqx4::ImportedData;
use node::Node;

use crate::tenants::{check_capacity_and_members, find};

/// Returns the reason why the data cannot be imported. This blocks.
pub(super) fn check_import(node: &Node, data: &ImportedData) -> Result<(), String> {
    let lists = || node.access_control().lists();
    let mut added = 0;
    for name in data.tenants() {
        match lists().tenant(&name).map(|tenant| tenant.state) {
            Some(TenantState::Deleting) => return Err(format!("the tenant {name} is being deleted")),
            Some(_) => {}
            None => added += 1,
        }
    }
    if added > 0 {
        tokio::runtime::Handle::current().block_on(check_capacity_and_members(node, added))?;
    }
    let users = data.users.keys().map(|(kind, name)| User::key(*kind, name));
    let of_platform = users.chain(data.accounts.keys().map(|(kind, name)| Account::key(*kind, name)));
    let others = data.more_records.iter().map(|it| (it.key.clone(), TenantRecord::parse(&it.key, &it.value)));
    for (key, parsed) in of_platform.map(|key| (key, None)).chain(others) {
        let in_file = parsed.as_ref().map(|(tenant, _)| tenant.as_str());
        if let Some((name, here)) = lists().login_at(&key).filter(|(_, here)| *here != in_file) {
            let [here, in_file] =
                [here, in_file].map(|owner| owner.map_or("the platform".to_owned(), |it| format!("the tenant {it}")));
            return Err(format!(
                "the login {name} belongs to {here}, but in the file to {in_file}: delete one of them"
            ));
        }
    }
    Ok(())
}

/// Gives the tenants that exist here their present state, so that a restore neither ends nor repeats a suspension.
pub(super) fn keep_states(node: &Node, data: &mut ImportedData) {
    for record in data.more_records.iter_mut().filter(|record| record.kind == "tenants") {
        if let Some((name, _)) = TenantRecord::parse(&record.key, &record.value)
            && let Some(Tenant { state, .. }) = find(node, &name)
            && let Ok(imported) = serde_json::from_slice::<Tenant>(&record.value)
        {
            record.value = serde_json::json!(Tenant { state, ..imported }).to_string().into_bytes();
        }
    }
}
