//! Refuses a request of the platform that names a tenant where its route would ignore that. It would act on all tenants.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::http::{Method, Uri};
use management::namespace::TENANT_PARAMETER;
use node::Node;
use serde::de::IgnoredAny;

use crate::rest::Namespace;
use crate::rest::endpoint::Audience;

const FIELD: &str = "tenant";

/// The path segments of the routes that write logins. Only these have the field `tenant`.
const LOGINS: [&str; 7] = ["apps", "users", "api_key", "auth_username", "auth_clientid", "auth_import", "import_users"];

/// The parts of a request that may name a tenant.
pub(crate) struct RequestParts<'a> {
    pub method: &'a Method,
    pub uri: &'a Uri,
    pub body: &'a [u8],
    /// The path of the route, with its placeholders.
    pub route: &'a str,
    pub audience: Audience,
    /// True if the parameters of the query count as fields of the body.
    pub merges_query: bool,
}

impl RequestParts<'_> {
    /// A cluster without tenants ignores unknown names, as EMQX does.
    pub fn check(&self, node: &Node, namespace: &Namespace) -> Result<(), String> {
        if !namespace.is_platform() || node.access_control().lists().tenants().next().is_none() {
            return Ok(());
        }
        let has_field = [Method::POST, Method::PUT].contains(self.method)
            && !self.route.starts_with("authorization/")
            && (self.route.split('/').any(|segment| LOGINS.contains(&segment))
                || ["v4/streams", "v4/queues", "v4/payload_schemas"].iter().any(|end| self.uri.path().ends_with(end)));
        let is_open = self.audience == Audience::Tenants;
        let query = Query::<Vec<(String, String)>>::try_from_uri(self.uri).map(|it| it.0).unwrap_or_default();
        let in_query = query.into_iter().map(|(name, _)| (name, has_field && self.merges_query));
        // Other bodies, such as settings, may have any names.
        let reads_body = is_open || has_field || self.route.ends_with("data/export");
        let fields = if reads_body { field_names(self.body) } else { Vec::new() };
        let mut names = in_query.chain(fields.into_iter().map(|name| (name, has_field)));
        match names.find(|(name, is_read)| resembles_tenant(name) && !(*is_read && name == FIELD)) {
            None => Ok(()),
            Some((name, _)) if has_field => {
                Err(format!("{name} has no effect here: put the field {FIELD} into the body"))
            }
            Some((name, _)) if is_open => {
                Err(format!("{name} has no effect here: put {TENANT_PARAMETER} into the query"))
            }
            Some((name, _)) => Err(format!("{name} has no effect here: this route is about the whole platform")),
        }
    }
}

/// Returns the names of the fields that are not null in a JSON object, or in a list of objects.
fn field_names(body: &[u8]) -> Vec<String> {
    let one = serde_json::from_slice::<BTreeMap<String, Option<IgnoredAny>>>(body);
    let items = one.map(|item| vec![item]).or_else(|_| serde_json::from_slice(body)).unwrap_or_default();
    items.into_iter().flatten().filter_map(|(name, value)| value.map(|_| name)).collect()
}

fn resembles_tenant(name: &str) -> bool {
    let word = name.trim_start_matches('_').to_ascii_lowercase();
    word.starts_with("ten") && config::nearest_word(&word, [FIELD].into_iter()).is_some()
}
