//! The parts of a login that come from the zone and the certificate, not from an authentication source: the attributes of
//! expressions, and a mountpoint that depends on them.

use std::sync::Arc;

use auth::Grant;
use auth::expression::{self, ClientFacts, Derived};
use broker::access::mountpoint::check_percent_forms;
use broker::access::{AclSubject, Attributes};
use broker::{Protocol, Zone};
use mqtt::packet::Connect;
use mqtt::{Property, Reason};
use net::tls::identity::CertNames;
use platform::Clock;

use super::pending::PendingConnection;
use crate::listener::Listener;

/// Runs the expressions of the listener's zone for a CONNECT with its effective names. `None` if the client must be refused.
#[inline]
pub fn run_expressions(
    connect: &Connect<'_>,
    server_name: Option<&str>,
    pending: &PendingConnection,
    listener: &Listener,
) -> Option<Derived> {
    if listener.zone.client_attrs.is_empty() && listener.zone.clientid_override.is_none() {
        return Some(Derived::default());
    }
    let user_properties = connect.properties.iter().filter_map(|property| match property {
        Property::User(pair) => Some(pair),
        _ => None,
    });
    let names = pending.names.as_deref();
    let facts = ClientFacts {
        client_id: pending.acts_as().map_or(connect.client_id, |id| id),
        username: connect.username,
        common_name: names.and_then(|names| names.common_name.as_deref()),
        subject: names.and_then(|names| names.subject.as_deref()),
        server_name,
        peer: pending.peer.ip(),
        listener_port: listener.address.port(),
        listener: &listener.id,
        protocol: Protocol::lowercase_name(listener.endpoint.gateway.map(|gateway| gateway.kind)),
        user_properties: &user_properties.collect::<Vec<_>>(),
    };
    expression::derive(&facts, &listener.zone)
}

/// Adds the attributes of the expressions, the names of the certificate and the mountpoint to the grant of an accepted client.
/// A client without any of them gets no grant. Returns the reason code if the client must be refused after all.
pub fn complete_grant(
    grant: &mut Option<Arc<Grant>>,
    client: AclSubject<'_>,
    derived: &Attributes,
    names: Option<&CertNames>,
    zone: &Zone,
) -> Result<(), Reason> {
    if grant.as_ref().and_then(|grant| grant.expires_at).is_some_and(|end| end <= Clock::epoch().0) {
        return Err(Reason::NotAuthorized);
    }
    if !derived.is_empty() {
        let attributes = &mut Arc::make_mut(grant.get_or_insert_default()).attributes;
        attributes.fill_from(derived).map_err(|_| Reason::NotAuthorized)?;
    }
    // Keep the names even if no rule needs them now: a rule that denies by them may come while the client is connected.
    if let Some(names) = names {
        let grant = Arc::make_mut(grant.get_or_insert_default());
        let both = [&names.common_name, &names.subject].map(|name| name.clone().unwrap_or_default());
        grant.certificate = Some(both.into());
        grant.key_and_end = names.key_hash.clone().map(|hash| (hash, names.ends_at));
        let is_certified = |name| [&names.username, &names.client_id].iter().any(|it| it.as_deref() == Some(name));
        grant.has_proved_client_id |= is_certified(client.client_id);
        // No source checks the user name of a client whose pre-shared key is its login.
        grant.has_unproved_username = (grant.has_unproved_username || names.is_psk_login)
            && client.username.is_some_and(|name| !is_certified(name));
    }
    // The shard checks this too, but cannot tell the client the remedy.
    check_percent_forms(zone, client.client_id, client.username)?;
    let has_tenant = grant.as_ref().is_some_and(|grant| grant.tenant.is_some());
    // As part of the grant, the mountpoint also keeps apart the sessions of tenants that share a user name.
    if let Some(mount) = zone.mountpoint.as_deref().filter(|mount| has_tenant || mount.contains("${"))
        && grant.as_ref().is_none_or(|grant| grant.mountpoint.is_none())
    {
        let filled = broker::fill_mountpoint(mount, &client.logged_in(zone, grant.as_deref()))?;
        Arc::make_mut(grant.get_or_insert_default()).mountpoint = Some(filled);
    }
    Ok(())
}
