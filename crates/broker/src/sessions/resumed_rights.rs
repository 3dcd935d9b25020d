//! Checks the subscriptions that a login would resume: with the back ends if another tenant may have made them (decisions/access.md#session-owners), and with
//! the rules if a default has become stricter (decisions/access.md#a-stricter-default-destroys-nothing). This is the last step of an owner check, so
//! the session is still untouched.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use config::ReadCheck;
use model::Options;
use model::access::{Grant, Operation, SessionRights, WillQuery, WillQueryKind};
use model::assignment::{is_marker, parse_marker};
use model::ownership::OwnedSubscriptions;
use model::routing::routes::split_shared_filter;

use crate::clients::client::{Client, State};
use crate::clients::pending_conn::WaitingConn;
use crate::permissions::Permissions;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::owner_checks::{OwnerCheck, OwnerQueryTarget};
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::transit::Transit;
use crate::{Directory, Effects, Profile};

/// The difference between a login and the one that has used a session last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LoginChange {
    None,
    /// The address or the listener differs, or the last login is not wholly known or checked. It is usually the same device.
    Place,
    /// The address or the listener may differ, and no user name or certificate shows that it is the same device.
    Anonymous,
    /// The user name, the attributes or the names of the certificate differ.
    Tenant,
}

impl Client {
    /// See [`Grant::encode_tenant`]; `None` if the login is unknown.
    pub(super) fn encode_tenant(&self) -> Option<Vec<u8>> {
        let is_known = self.has_known_login() || matches!(self.state.transit(), Some(Transit::Attaching(_)));
        is_known.then(|| self.grant().map(Grant::encode_tenant).unwrap_or_default())
    }
}

impl OwnerCheck {
    /// True if a denied subscription refuses the login, and does not end.
    pub(super) fn keeps_denied_subscriptions(&self, clients: &Directory) -> bool {
        let (pending, zone) = (&self.waiting.pending, &self.waiting.pending.info.zone);
        let local = clients.find(&pending.info.client_id).map(|slot| &clients[slot]);
        // The node that a session has just left still has its older approval. The peer with the newest claim answers first.
        let reported = self.subscriptions.first().filter(|_| !local.is_some_and(Client::is_here));
        let last = reported.map(|it| it.approval).or(local.map(|client| client.info.approval));
        !pending.clean_start
            && zone.acl_read_check != ReadCheck::Delivery
            && last.is_some_and(|last| last.predates(pending.approval, zone))
    }
}

impl RaftOutbox {
    /// The subscriptions that a client id has in this shard.
    pub(super) fn owned_subscriptions(
        &self,
        id: &str,
        clients: &Directory,
        subscriptions: &Subscriptions,
    ) -> Option<OwnedSubscriptions> {
        let slot = clients.find(id)?;
        let client = &clients[slot];
        let filters = client.subscriptions().iter().map(|it| (subscriptions.filter_text(*it), it.options().pack()));
        Some(OwnedSubscriptions {
            username: client.username().map(str::to_owned),
            tenant: client.encode_tenant(),
            address: SocketAddr::from(client.info.peer).ip(),
            listener: client.info.listener.id.clone(),
            filters: filters.chain(subscriptions.markers(slot, client).map(|marker| (marker, 0))).collect(),
            is_reduced: self.is_session_reduced(id, clients),
            has_messages: true,
            approval: client.info.approval,
        })
    }

    /// See [`replica::request::ConnectionFacts::is_reduced`].
    pub(super) fn is_session_reduced(&self, id: &str, clients: &Directory) -> bool {
        clients.find(id).is_some_and(|slot| match clients[slot].state.transit() {
            Some(Transit::Attaching(attaching)) => attaching.is_reduced,
            _ => self.attachment(slot).is_some_and(|own| own.rights == SessionRights::Reduced),
        })
    }

    /// Compares a login with those of the sessions that it would resume.
    pub(super) fn login_change(
        &self,
        check: &OwnerCheck,
        clients: &Directory,
        subscriptions: &Subscriptions,
    ) -> LoginChange {
        let (pending, info) = (&check.waiting.pending, &check.waiting.pending.info);
        let tenant = info.grant.as_deref().map(Grant::encode_tenant).unwrap_or_default();
        let is_anonymous = pending.username().is_none_or(str::is_empty)
            && info.grant.as_ref().is_none_or(|grant| grant.certificate.is_none());
        let compare = |last: &OwnedSubscriptions| {
            let has_moved = last.address != info.peer.ip() || last.listener != info.listener.id;
            if last.username.as_deref().unwrap_or_default() != pending.username().unwrap_or_default()
                || last.tenant.as_ref().is_some_and(|it| *it != tenant)
            {
                LoginChange::Tenant
            } else if (has_moved || last.is_reduced) && is_anonymous {
                LoginChange::Anonymous
            } else if has_moved || last.tenant.is_none() || last.is_reduced {
                LoginChange::Place
            } else {
                LoginChange::None
            }
        };
        let local = self.owned_subscriptions(&info.client_id, clients, subscriptions);
        check.subscriptions.iter().chain(&local).map(compare).max().unwrap_or(LoginChange::None)
    }

    /// Returns true if the login has to wait for the back ends.
    pub(super) fn ask_about_resume(
        &self,
        serial: u64,
        check: &OwnerCheck,
        clients: &Directory,
        subscriptions: &Subscriptions,
        permissions: &Permissions,
        fx: &mut impl Effects,
    ) -> bool {
        if check.awaited == Some(OwnerQueryTarget::BackEnds)
            || self.login_change(check, clients, subscriptions) == LoginChange::None
        {
            return false;
        }
        let (client, wanted) = self.filters_for_back_ends(check, clients, subscriptions, permissions, fx);
        if wanted.is_empty() {
            return false;
        }
        let query = WillQuery { client: client.id.clone(), number: serial, kind: WillQueryKind::Resume };
        fx.ask_about_will(query, Profile(&client), wanted);
        true
    }

    /// True if release 0.4 has stored the session, and has delivered its messages without asking a back end. It has not noted which
    /// subscriptions an operator made (decisions/cluster.md#only-the-previous-release-is-a-neighbour).
    pub(super) fn lacks_markers(&self, check: &OwnerCheck, clients: &Directory, subscriptions: &Subscriptions) -> bool {
        let info = &check.waiting.pending.info;
        let local = self.owned_subscriptions(&info.client_id, clients, subscriptions);
        !info.zone.checks_deliveries()
            && check.subscriptions.iter().chain(&local).all(|last| last.tenant.is_none() && !last.is_reduced)
    }

    /// The client of a login, and those filters of its session about which a back end decides.
    pub(super) fn filters_for_back_ends(
        &self,
        check: &OwnerCheck,
        clients: &Directory,
        subscriptions: &Subscriptions,
        permissions: &Permissions,
        fx: &mut impl Effects,
    ) -> (Client, Vec<(Operation, String)>) {
        let (client, mut rights) = self.rights_to_resume(check, clients, subscriptions, fx);
        rights.retain(|(operation, filter)| permissions.depends_on_back_end(&client, *operation, filter));
        (client, rights)
    }

    /// Returns a subscription that the rules of this node deny, if its session must keep it.
    pub(super) fn kept_denial(
        &self,
        check: &OwnerCheck,
        clients: &Directory,
        subscriptions: &Subscriptions,
        permissions: &Permissions,
        fx: &mut impl Effects,
    ) -> Option<(Operation, String)> {
        check.keeps_denied_subscriptions(clients).then_some(())?;
        let (client, rights) = self.rights_to_resume(check, clients, subscriptions, fx);
        rights.into_iter().find(|(operation, filter)| permissions.denies_locally(&client, *operation, filter))
    }

    /// The client of a login, and the filters that the ACL has to allow for the subscriptions of its session.
    fn rights_to_resume(
        &self,
        check: &OwnerCheck,
        clients: &Directory,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) -> (Client, Vec<(Operation, String)>) {
        let WaitingConn { pending, since } = &check.waiting;
        let id = pending.info.client_id.as_str();
        let mut client = Client::new(id.into(), pending, *since, State::Disconnected(Box::default()), fx.epoch());
        client.names = pending.login_attributes().map(Box::new);
        let (local, mut wanted) = (self.owned_subscriptions(id, clients, subscriptions), Vec::new());
        let all = BTreeSet::from_iter(check.subscriptions.iter().chain(&local).flat_map(|it| &it.filters));
        let markers = all.iter().filter_map(|(text, _)| parse_marker(text));
        let assigned =
            BTreeSet::from_iter(markers.filter(|(login, _)| *login == client.login_digest()).map(|(_, text)| text));
        for (text, options) in all.iter().filter(|(text, _)| !is_marker(text) && !assigned.contains(text.as_str())) {
            let filter = client.strip_mountpoint(split_shared_filter(text).map_or(text.as_str(), |(_, filter)| filter));
            let operation = Options::unpack(*options).acl_operation();
            if !fx.is_server_made_filter(filter, Profile(&client).into()) {
                let rights = subscriptions.streams.catalog.rights(client.mountpoint(), filter);
                wanted.extend(rights.map(|right| (operation, right.into_owned())));
            }
        }
        (client, wanted)
    }
}
