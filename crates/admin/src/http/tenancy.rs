//! Decides inside which tenant a request acts, and whether it may use a route there (decisions/tenants.md#requests-act-in-a-namespace).

use axum::extract::Query;
use axum::http::{StatusCode, Uri};
use management::access::tenant_state::check_tenant;
use management::namespace::TENANT_PARAMETER;
use node::Node;

use crate::rest::Namespace;
use crate::rest::endpoint::Audience;

/// Maximum size of a request body from the account of a tenant, in bytes.
pub(crate) const TENANT_BODY_BYTES_MAX: usize = 8_000_000;

/// The reason why a request cannot act inside a tenant.
pub(crate) struct Denial {
    pub status: StatusCode,
    pub message: String,
}

/// Returns the namespace of a request to a route. `own` is the tenant of its account.
pub(crate) fn admit(node: &Node, own: Option<&str>, uri: &Uri, audience: Audience) -> Result<Namespace, Denial> {
    let deny = |status, message: &str| Err(Denial { status, message: message.to_owned() });
    let named = named_tenants(uri);
    let Some(tenant) = own.or(named.first().map(String::as_str)) else { return Ok(Namespace::PLATFORM) };
    if audience != Audience::Tenants {
        return deny(StatusCode::FORBIDDEN, "This route belongs to the platform, and cannot be used inside a tenant.");
    }
    if named.iter().any(|other| other != tenant) {
        return deny(StatusCode::FORBIDDEN, "The request cannot act inside another tenant.");
    }
    // An empty name is refused too: an unset variable of a script must not widen a deletion to all tenants.
    match check_tenant(node, tenant) {
        Ok(()) => Ok(own.map_or_else(|| Namespace::new(Some(tenant)), Namespace::of_account)),
        Err(why) => deny(StatusCode::BAD_REQUEST, &why),
    }
}

/// Returns the tenant for the audit entry of a request, even if the request is refused.
pub(crate) fn audited_tenant(own: Option<&str>, uri: &Uri) -> Option<String> {
    let in_path = uri.path().strip_prefix("/api/v4/tenants/").and_then(|rest| rest.split('/').next());
    own.or(in_path).map(str::to_owned).or_else(|| named_tenants(uri).into_iter().next())
}

/// True if the metrics need an account of the platform. They name tenants, and a customer could simply leave out its login.
pub(crate) fn metrics_need_login(node: &Node) -> bool {
    let settings = &node.settings().management;
    let has_people_of_tenants = settings.sso.is_enabled && settings.sso.tenant_claim.is_some();
    settings.metrics_login || has_people_of_tenants || node.access_control().lists().has_accounts_of_tenants()
}

fn named_tenants(uri: &Uri) -> Vec<String> {
    let pairs = Query::<Vec<(String, String)>>::try_from_uri(uri).map(|Query(pairs)| pairs).unwrap_or_default();
    pairs.into_iter().filter(|(name, _)| name == TENANT_PARAMETER).map(|(_, tenant)| tenant).collect()
}
