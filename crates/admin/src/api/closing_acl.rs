//! Tells the operator whom a change cuts off, if only rules allow after it (decisions/access.md#the-acl-at-delivery).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use auth::{Authorizer, Kind};
use broker::access::AclSubject;
use config::Zone;
use management::Admin;
use mqtt::tenant;
use node::Node;

use crate::api::clients::filter::ClientFilter;
use crate::api::clients::{self, Client};
use crate::api::subscriptions::filter::SubscriptionFilter;
use crate::api::subscriptions::{self, Subscription};
use crate::rest::{Namespace, Page, Scope};

/// Parts of the routes that can bring an ACL rule or source.
const ROUTES: [&str; 9] =
    ["acl", "authorization", "apply", "import", "sources", "plugins", "modules", "settings", "conf"];
/// Maximum number of the users, of the clients and of the subscriptions that are examined.
const EXAMINED_MAX: usize = 5_000;
const NAMED_MAX: usize = 10;
/// Maximum delay of a change by the lists of other nodes.
const LISTING_TIME: Duration = Duration::from_secs(2);

/// The state before a change. The clients that it disconnects could not be listed afterwards.
pub struct OpenAcl {
    namespace: Namespace,
    closed_tenants: BTreeSet<String>,
    clients: Vec<Client>,
    subscriptions: Vec<Subscription>,
}

impl OpenAcl {
    /// Returns `None` if a change by this route closes no ACL.
    pub async fn before(admin: &Admin, route: &str, namespace: &Namespace) -> Option<OpenAcl> {
        let access = admin.node.access_control();
        if !ROUTES.iter().any(|part| route.contains(part))
            || !admin.node.settings().all_listeners().any(|it| closes_by_itself(&it.zone))
            || access.sources().is_acl_closed(namespace.tenant())
        {
            return None;
        }
        let (page, namespace) = (Page { page: 1, limit: EXAMINED_MAX }, namespace.clone());
        let filter = SubscriptionFilter { namespace: namespace.clone(), ..SubscriptionFilter::default() };
        let lists = async {
            let clients = clients::list(admin, Scope::Cluster, page, ClientFilter::default().within(&namespace)).await;
            Some((clients.ok()?.items, subscriptions::list(admin, Scope::Cluster, page, filter).await.ok()?.items))
        };
        let (clients, subscriptions) =
            tokio::time::timeout(LISTING_TIME, lists).await.ok().flatten().unwrap_or_default();
        let closed_tenants = access.lists().latches.tenants_with_closed_acl().map(str::to_owned).collect();
        Some(OpenAcl { namespace, closed_tenants, clients, subscriptions })
    }

    /// Returns a warning if the change has closed the ACL for all clients, or for a tenant.
    pub fn warning(self, node: &Node) -> Option<String> {
        let (access, settings) = (node.access_control(), node.settings());
        management::access::latches::close_due(node);
        let is_for_all = access.sources().is_acl_closed(None);
        let mut tenants = BTreeSet::from_iter(access.lists().latches.tenants_with_closed_acl().map(str::to_owned));
        tenants.retain(|name| !self.closed_tenants.contains(name) && self.namespace.includes(Some(name)));
        let usual_zone = settings.all_listeners().map(|it| &*it.zone).find(|zone| closes_by_itself(zone))?;
        (is_for_all || !tenants.is_empty()).then_some(())?;
        let is_affected = |owner: Option<&str>| {
            self.namespace.includes(owner) && (is_for_all || owner.is_some_and(|name| tenants.contains(name)))
        };
        let rules = Authorizer::new(access.sources());
        let cuts_off = |who: AclSubject<'_>, zone: &Zone, filters: &[&str]| {
            let user = who.username.and_then(|name| access.lists().user_in(&zone.user_group, Kind::Username, name));
            is_affected(who.tenant)
                && closes_by_itself(zone)
                && !user.is_some_and(|user| user.is_superuser)
                && rules.cuts_off(&who.logged_in(zone, None), filters)
        };
        let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let users = Vec::from_iter(
            access
                .lists()
                .users_in("", Kind::Username)
                .filter(|(_, user)| is_affected(user.tenant()))
                .take(EXAMINED_MAX)
                .map(|(name, user)| (name.to_owned(), tenant::stored_name(user.tenant(), "").into_owned())),
        );
        let users =
            users.iter().filter(|(name, id)| cuts_off(AclSubject::new(id, Some(name), nowhere), usual_zone, &[]));
        let mut filters = BTreeMap::<&str, Vec<&str>>::new();
        for subscription in &self.subscriptions {
            filters.entry(&subscription.clientid).or_default().push(subscription.group_and_filter().1);
        }
        let clients = self.clients.iter().filter(|client| {
            let (id, own) = (self.namespace.qualify(&client.clientid), filters.get(client.clientid.as_str()));
            let own = own.into_iter().flatten().map(|it| it.strip_prefix(client.mountpoint.as_str()).unwrap_or(it));
            let peer = client.ip_address.parse().map_or(nowhere, |ip| SocketAddr::new(ip, client.port));
            let zone = settings.zones.get(&client.zone).map_or(usual_zone, |zone| zone);
            cuts_off(AclSubject::new(&id, client.username.as_deref(), peer), zone, &Vec::from_iter(own))
        });
        let users = describe("users", users.map(|(name, _)| name));
        let clients = describe("clients", clients.map(|client| &client.clientid));
        let whom = match Vec::from_iter(users.into_iter().chain(clients)).join(", and ") {
            names if names.is_empty() => "each client that no rule or source allows".to_owned(),
            names => names,
        };
        let place = describe("tenants", tenants.iter().filter(|_| !is_for_all)).map(|names| format!(" for {names}"));
        Some(format!(
            "From now on only ACL rules allow{}. This cuts off {whom}. Add their rules, or set acl_nomatch = allow",
            place.unwrap_or_default()
        ))
    }
}

fn closes_by_itself(zone: &Zone) -> bool {
    zone.enable_acl && zone.acl_nomatch.is_none()
}

/// Returns a text such as `the users a, b and 7 more`; `None` without names.
fn describe<'a>(kind: &str, mut names: impl Iterator<Item = &'a String>) -> Option<String> {
    let first =
        Vec::from_iter(names.by_ref().take(NAMED_MAX).map(|name| format!("{:.80}", name.escape_debug().to_string())));
    let more = match names.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!first.is_empty()).then(|| format!("the {kind} {}{more}", first.join(", ")))
}
