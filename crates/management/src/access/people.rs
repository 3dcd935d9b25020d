//! People who log in by single sign-on. They have no account: their rights are part of their sessions (decisions/access.md#single-sign-on).

use std::sync::Arc;

use auth::{AccountKind, TenantState};
use config::SingleSignOn;
use serde::{Deserialize, Serialize};
use sso::{Claims, Failure, Person, mapping_digest};

use crate::Admin;
use crate::access::dashboard_sessions::{SessionOwner, digest};

/// The start of an owner's name that holds a [`Grant`] of format 1.
const MARK: &str = "\0sso1";

/// The rights of a person, and the facts on which they rest.
#[derive(Serialize, Deserialize)]
pub struct Grant {
    pub person: Person,
    mapping: Option<String>,
    /// Tells the tenant from a later one of the same name.
    tenant_created_at: Option<u64>,
}

impl Grant {
    pub fn new(admin: &Admin, settings: &SingleSignOn, claims: &Claims) -> Result<Grant, Failure> {
        let person = Person::from_claims(settings, claims)?;
        let tenant_created_at = admit(admin, settings, &person).map_err(Failure::NoAccess)?;
        Ok(Grant { person, mapping: mapping_digest(settings), tenant_created_at })
    }

    /// Returns the owner of the session with this key. The proof of an account has three parts, so this one fits no account.
    pub fn to_owner(&self, key: &str) -> SessionOwner {
        let name = format!("{MARK}{}", serde_json::json!(self));
        SessionOwner { proof: digest(&[key, &name]), name }
    }

    fn from_owner(owner: &SessionOwner) -> Option<Grant> {
        serde_json::from_str(owner.name.strip_prefix(MARK)?).ok()
    }
}

/// Returns the person of a session, if it has one whose rights still hold.
pub fn person_of_session(admin: &Admin, key: &str, owner: &SessionOwner) -> Option<Person> {
    let grant = Grant::from_owner(owner).filter(|_| owner.proof == digest(&[key, &owner.name]))?;
    let settings = &admin.node.settings().management.sso;
    let holds = grant.mapping? == mapping_digest(settings)?
        && admit(admin, settings, &grant.person) == Ok(grant.tenant_created_at);
    holds.then_some(grant.person)
}

/// Ends the sessions of an earlier mapping for good, so that they do not return with the old settings.
pub async fn end_outdated_sessions(admin: Arc<Admin>) {
    let end = |mapping: Option<String>| {
        let is_outdated = |owner: &SessionOwner| Grant::from_owner(owner).is_some_and(|it| it.mapping != mapping);
        admin.dashboard_sessions.lock().end_where(is_outdated);
        std::future::ready(())
    };
    admin.node.clone().run_with_settings(|settings| mapping_digest(&settings.management.sso), end).await;
}

/// Checks a person against the accounts and tenants of now. Returns the creation time of the person's tenant.
fn admit(admin: &Admin, settings: &SingleSignOn, person: &Person) -> Result<Option<u64>, String> {
    let name = &person.name;
    // The API refuses such a name, but an import or the configuration can bring one.
    if [AccountKind::User, AccountKind::Application].into_iter().any(|kind| admin.accounts.find(kind, name).is_some()) {
        return Err(format!("a local account has the name {name}"));
    }
    let lists = admin.node.access_control().lists();
    match (&person.tenant, &settings.platform_value) {
        (Some(name), _) => {
            let tenant = lists.tenant(name).filter(|tenant| tenant.state == TenantState::Active);
            tenant.map(|tenant| Some(tenant.created_at)).ok_or_else(|| format!("there is no active tenant {name}"))
        }
        (None, Some(name)) if lists.tenant(name).is_some() => {
            Err(format!("{name} names both the platform and a tenant"))
        }
        (None, _) => Ok(None),
    }
}
