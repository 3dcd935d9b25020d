//! Decides the tenant of a client that has passed its authentication (decisions/tenants.md#a-tenant-is-a-prefix).

use std::collections::BTreeSet;
use std::sync::{Arc, Once};

use config::Zone;
use config::expression::{Node, Variable};
use model::access::Grant;

use crate::back_end::tenant_fields::{EXTERNAL, PLAIN_FIELD, add_field};
use crate::method::{Denial, LoginRequest, TenantFault};
use crate::sources::Sources;

impl Sources {
    /// Sets [`Grant::tenant`] from the user, the back end or the certificate. The grant must not have the attributes of the
    /// zone's expressions yet.
    ///
    /// # Errors
    /// The tenant is unknown, or the login names two tenants, or none although `tenants.required` is on.
    pub fn choose_tenant(
        &self,
        grant: &mut Option<Arc<Grant>>,
        request: &LoginRequest<'_>,
        zone: &Zone,
    ) -> Result<(), Denial> {
        let (fields, attribute) = (take_extra_fields(grant), self.tenant_attribute.as_deref());
        let names = [
            grant.as_ref().and_then(|grant| grant.tenant.as_deref()),
            attribute.and_then(|name| grant.as_ref()?.attributes.get(name)),
            fields.iter().find(|(name, _)| Some(name.as_str()) == attribute).map(|(_, value)| value.as_str()),
            attribute.and_then(|name| request.attributes.get(name).filter(|_| !is_claimed(name, request, zone))),
        ];
        let field = |wanted: &str| fields.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
        let is_platform = grant.as_ref().is_some_and(|grant| grant.is_platform);
        let plain = field(PLAIN_FIELD).filter(|_| self.plain_tenant_field().is_some() && !is_platform);
        let Some(tenant) = names.into_iter().flatten().next().or(plain) else {
            self.warn_of_ignored_field(grant.as_deref(), &fields);
            if field(EXTERNAL).is_none() || is_platform {
                return Ok(());
            }
            tracing::warn!(clientid = request.client_id, "a login names no tenant, and tenants.required refuses it");
            return Err(Denial::Tenant(TenantFault::Missing));
        };
        let refuse = |cause: &str, fault| {
            tracing::warn!(
                clientid = request.client_id,
                tenant = format!("{tenant:.80}"),
                cause,
                "a login has no valid tenant"
            );
            Err(Denial::Tenant(fault))
        };
        if names.into_iter().flatten().any(|other| other != tenant) {
            return refuse("the login names a second tenant", TenantFault::Ambiguous);
        }
        if self.lists.read().tenant(tenant).is_none() {
            return refuse("no tenant has this name", TenantFault::Unknown);
        }
        let tenant = Arc::<str>::from(tenant);
        let grant = Arc::make_mut(grant.get_or_insert_default());
        if let Some(name) = attribute {
            // ACL rules and back ends can tell tenants apart by this attribute, so no claim may take its place.
            grant.attributes.insert(name, &tenant).map_err(|_| Denial::NotAuthorized)?;
        }
        (grant.tenant, grant.is_platform) = (Some(tenant), false);
        Ok(())
    }

    /// The name of the plain claim or field that may name the tenant.
    pub(crate) fn plain_tenant_field(&self) -> Option<&str> {
        self.tenant_attribute.as_deref().filter(|_| self.is_tenant_required)
    }

    /// Notes in the result of a login that it comes from a source which should deliver the tenant.
    pub(crate) fn mark_external(&self, mut grant: Option<Arc<Grant>>) -> Option<Arc<Grant>> {
        if self.is_tenant_required {
            add_field(Arc::make_mut(grant.get_or_insert_default()), EXTERNAL, String::new());
        }
        grant
    }

    /// Warns once if a back end names an existing tenant in a field `tenant` that `tenants.attribute` does not select.
    fn warn_of_ignored_field(&self, grant: Option<&Grant>, fields: &[(String, String)]) {
        static WARNED: Once = Once::new();
        let in_fields = fields.iter().find(|(name, _)| name == "tenant").map(|(_, value)| value.as_str());
        if let Some(tenant) = in_fields.or_else(|| grant?.attributes.get("tenant"))
            && self.lists.read().tenant(tenant).is_some()
        {
            WARNED.call_once(|| {
                tracing::warn!(tenant, "the tenant from a back end is ignored: set tenants.attribute = tenant")
            });
        }
    }

    /// Makes the checks that need the stored client id: the state of its tenant, and the bans.
    ///
    /// # Errors
    /// The tenant is not active, or the client is banned.
    pub fn check_stored_id(&self, client: &model::info::ClientIdentity<'_>, zone: &Zone) -> Result<(), Denial> {
        if mqtt::tenant::of(client.client_id).is_some_and(|tenant| !self.lists.read().is_active_tenant(tenant)) {
            return Err(Denial::Tenant(TenantFault::Inactive));
        }
        let is_open = zone.enable_ban && self.lists.read().defers_client_id_bans();
        if is_open && self.is_banned(client) { Err(Denial::Banned) } else { Ok(()) }
    }
}

fn take_extra_fields(grant: &mut Option<Arc<Grant>>) -> Box<[(String, String)]> {
    let Some(own) = grant.as_mut().filter(|grant| !grant.extra_fields.is_empty()) else { return Box::default() };
    let fields = std::mem::take(&mut Arc::make_mut(own).extra_fields);
    grant.take_if(|grant| **grant == Grant::default());
    fields
}

/// True if the client can influence the value that the expressions of its zone give to an attribute.
fn is_claimed(attribute: &str, request: &LoginRequest<'_>, zone: &Zone) -> bool {
    let mut claimed = BTreeSet::new();
    for (name, expression) in &zone.client_attrs {
        if reads_claim(&expression.root, request, &claimed) {
            claimed.insert(name.as_str());
        }
    }
    claimed.contains(attribute)
}

fn reads_claim(node: &Node, request: &LoginRequest<'_>, claimed: &BTreeSet<&str>) -> bool {
    match node {
        Node::Text(_) | Node::Integer(_) | Node::Pattern(_) => false,
        Node::List(nodes) | Node::Call(_, nodes) => nodes.iter().any(|node| reads_claim(node, request, claimed)),
        Node::Variable(variable) => match variable {
            Variable::CommonName | Variable::Subject | Variable::Zone | Variable::Listener | Variable::Protocol => {
                false
            }
            Variable::Username => request.certificate_username.is_none_or(|name| Some(name) != request.username),
            Variable::Attribute(name) => claimed.contains(name.as_str()),
            Variable::ClientId
            | Variable::ServerName
            | Variable::PeerHost
            | Variable::Port
            | Variable::UserProperty(_) => true,
        },
    }
}

#[cfg(test)]
mod tests {
    use config::expression::Expression;
    use model::access::Attributes;

    use super::*;
    use crate::authentication::tests::request;
    use crate::lists::Tenant;

    /// Returns the tenant of a login for which the last of the zone's expressions has given `acme`.
    fn choose(grant: Grant, expressions: &[(&str, &str)]) -> Result<Option<String>, Denial> {
        let sources = Sources { tenant_attribute: Some("t".into()), ..Sources::default() };
        for name in ["acme", "bolt"] {
            sources.lists.write().apply(&Tenant::key(name), Some(&serde_json::to_vec(&Tenant::default()).unwrap()));
        }
        let parse = |(name, text): &(&str, &str)| ((*name).to_owned(), Expression::parse(text).unwrap());
        let zone = Zone { client_attrs: expressions.iter().map(parse).collect(), ..Zone::default() };
        let (mut attributes, mut grant) = (Attributes::default(), Some(Arc::new(grant)));
        expressions.iter().for_each(|(name, _)| attributes.insert(name, "acme").unwrap());
        sources.choose_tenant(&mut grant, &LoginRequest { attributes: &attributes, ..request(None) }, &zone)?;
        let grant = grant.unwrap_or_default();
        assert!(grant.extra_fields.is_empty() && !(grant.is_platform && grant.tenant.is_some()));
        Ok(grant.tenant.as_deref().map(str::to_owned))
    }

    #[test]
    fn an_expression_names_a_tenant_only_if_the_client_cannot_influence_it() {
        for (text, counts) in [
            ("cn", true),
            ("nth(1, tokens(dn, ','))", true),
            ("'acme'", true),
            ("username", false),
            ("clientid", false),
            ("peersni", false),
            ("coalesce(cn, user_property.t)", false),
            ("iif(username, 'acme', 'bolt')", false),
        ] {
            let expected = Ok(counts.then(|| "acme".to_owned()));
            assert_eq!(choose(Grant::default(), &[("t", text)]), expected, "{text}");
            assert_eq!(choose(Grant::default(), &[("a", text), ("t", "client_attrs.a")]), expected, "{text}");
        }
    }

    #[test]
    fn a_login_needs_one_known_tenant() {
        let field = |name: &str, value: &str| Grant {
            extra_fields: [(name.into(), value.into())].into(),
            is_platform: true,
            ..Grant::default()
        };
        assert_eq!(choose(field("t", "bolt"), &[("t", "username")]), Ok(Some("bolt".into())));
        assert_eq!(choose(field("other", "bolt"), &[]), Ok(None));
        assert_eq!(choose(field("t", "bolt"), &[("t", "cn")]), Err(Denial::Tenant(TenantFault::Ambiguous)));
        for unknown in ["", "nobody", "acme/x", "+"] {
            assert_eq!(choose(field("t", unknown), &[]), Err(Denial::Tenant(TenantFault::Unknown)), "{unknown}");
        }
    }
}
