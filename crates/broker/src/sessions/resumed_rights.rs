//! Asks the ACL back ends about the subscriptions that a login would resume, if another tenant may have made them (ADR 0116). This is
//! the last step of an owner check, so the session is untouched until the answer comes.

use std::collections::BTreeSet;

use crate::access::{WillQuery, WillQueryKind};
use crate::base::ownership::OwnedSubscriptions;
use crate::clients::client::{Client, State};
use crate::clients::pending_conn::WaitingConn;
use crate::effects::Effects;
use crate::observers::event::Profile;
use crate::routing::routes::split_shared_filter;
use crate::routing::subscription::Options;
use crate::sessions::owner_checks::{OwnerCheck, OwnerQueryTarget};
use crate::shard::Shard;

impl Shard {
    /// The subscriptions that a client id has in this shard.
    pub(super) fn owned_subscriptions(&self, id: &str) -> Option<OwnedSubscriptions> {
        let client = &self.clients[self.clients.find(id)?];
        let filters =
            client.subscriptions().iter().map(|it| (self.subscriptions.filter_text(*it), it.options().pack()));
        Some(OwnedSubscriptions { username: client.username().map(str::to_owned), filters: filters.collect() })
    }

    /// True if the session that a login would resume has another user name.
    pub(super) fn is_of_other_user(&self, check: &OwnerCheck) -> bool {
        let pending = &check.waiting.pending;
        let local = self.clients.find(&pending.info.client_id).map(|slot| self.clients[slot].username());
        let mut users = check.subscriptions.iter().map(|it| it.username.as_deref()).chain(local);
        users.any(|user| user.unwrap_or_default() != pending.username().unwrap_or_default())
    }

    /// Returns true if the login has to wait for the back ends.
    pub(super) fn ask_about_resume(&self, serial: u64, check: &OwnerCheck, fx: &mut impl Effects) -> bool {
        let WaitingConn { pending, since } = &check.waiting;
        // The Raft log has no attributes and no certificates with which these could be compared.
        let may_differ =
            pending.info.grant.as_ref().is_some_and(|it| !it.attributes.is_empty() || it.certificate.is_some());
        if check.awaited == Some(OwnerQueryTarget::BackEnds) || !(may_differ || self.is_of_other_user(check)) {
            return false;
        }
        let id = pending.info.client_id.as_str();
        let mut client = Client::new(id.into(), pending, *since, State::Disconnected(Box::default()), fx.epoch());
        client.names = pending.login_attributes().map(Box::new);
        let (local, mut wanted) = (self.owned_subscriptions(id), Vec::new());
        for (text, options) in BTreeSet::from_iter(check.subscriptions.iter().chain(&local).flat_map(|it| &it.filters))
        {
            let filter = client.strip_mountpoint(split_shared_filter(text).map_or(text.as_str(), |(_, filter)| filter));
            let operation = Options::unpack(*options).acl_operation();
            if self.permissions.depends_on_back_end(&client, operation, filter)
                && !fx.is_server_made_filter(filter, Profile(&client).into())
            {
                wanted.push((operation, filter.to_owned()));
            }
        }
        if wanted.is_empty() {
            return false;
        }
        let query = WillQuery { client: client.id.clone(), number: serial, kind: WillQueryKind::Resume };
        fx.ask_about_will(query, Profile(&client), wanted);
        true
    }
}
