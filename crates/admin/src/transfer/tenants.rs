//! Checks an import against the tenants of the cluster, before anything is written.

use auth::{Account, AccountKind, Tenant, TenantRecord, TenantState, User};
use emqx4::ImportedData;
use node::Node;

use crate::tenants::{check_capacity, find};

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
        check_capacity(node, added)?;
    }
    // The default accounts belong to the platform, and may have no record.
    let settings = node.settings();
    let management = &settings.management;
    let application =
        management.has_first_application.then_some((AccountKind::Application, &management.first_application));
    let defaults = application.into_iter().chain([(AccountKind::User, &management.first_user)]);
    let defaults = Vec::from_iter(defaults.map(|(kind, it)| (Account::key(kind, &it.name), it.name.as_str())));
    let users = data.users.keys().map(|(kind, name)| User::key(*kind, name));
    let of_platform = users.chain(data.accounts.keys().map(|(kind, name)| Account::key(*kind, name)));
    let others = data.more_records.iter().map(|it| (it.key.clone(), TenantRecord::parse(&it.key, &it.value)));
    for (key, parsed) in of_platform.map(|key| (key, None)).chain(others) {
        let in_file = parsed.as_ref().map(|(tenant, _)| tenant.as_str());
        let default = defaults.iter().find(|(it, _)| in_file.is_some() && *it == key).map(|(_, name)| (*name, None));
        if let Some((name, here)) = lists().foreign_login(&key, in_file).or(default) {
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
