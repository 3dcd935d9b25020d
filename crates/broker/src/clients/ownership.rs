//! Finds the [`OwnerIdentity`] of a login and of a client of the shard.

use model::access::Grant;
use model::ownership::{Claimant, LoginProof, OwnerIdentity, TakeoverDecision, TakeoverRestriction};
use model::{Endpoint, Gateway};

use crate::clients::client::{Client, LoginAttributes};
use crate::clients::pending_conn::PendingConn;

impl PendingConn {
    /// Calls `judge` with this login as a claimant that only other mountpoints limit.
    pub(crate) fn as_tenant<T>(&self, judge: impl FnOnce(Claimant<'_>) -> T) -> T {
        let names = self.login_attributes();
        let identity = identity_of_login(&self.info.listener, names.as_ref(), self.info.grant.as_deref());
        judge(Claimant::without_session(identity, TakeoverRestriction::None))
    }

    /// True if the session of `owner` is of another tenant, so that this login must not resume it.
    #[cold]
    pub(crate) fn is_other_tenant_than(&self, owner: &Client) -> bool {
        self.as_tenant(|it| it.decide_takeover(OwnerIdentity::from(owner))) != TakeoverDecision::Admit
    }
}

pub(crate) fn identity_of_login<'a>(
    listener: &'a Endpoint,
    names: Option<&'a LoginAttributes>,
    grant: Option<&Grant>,
) -> OwnerIdentity<'a> {
    let (has_password, has_key, is_verified) =
        grant.map(|grant| (grant.has_own_password, grant.has_own_key, grant.is_verified)).unwrap_or_default();
    let is_anonymous = |it: Gateway| it.kind.properties().has_shared_login || !(has_password || has_key || is_verified);
    let username = names.and_then(|names| names.username.as_deref()).filter(|name| !name.is_empty());
    OwnerIdentity {
        listener: &listener.id,
        username,
        mount: names.and_then(|names| names.mount.as_deref()).unwrap_or_default(),
        is_mount_granted: names.is_some_and(|names| names.is_mount_granted),
        is_authenticated: if listener.gateway.is_some() { has_password } else { is_verified },
        is_anonymous_device: listener.gateway.is_some_and(is_anonymous),
        proof: LoginProof::of_grant(grant.filter(|_| listener.gateway.is_none()), username),
    }
}

impl<'a> From<&'a Client> for OwnerIdentity<'a> {
    fn from(client: &'a Client) -> OwnerIdentity<'a> {
        let owner = identity_of_login(&client.info.listener, client.names.as_deref(), client.acl_subject().grant);
        if client.expiry > 0 { owner.for_persistent_session() } else { owner }
    }
}
