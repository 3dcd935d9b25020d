//! The owner of a session, and the rule for a client that wants its client id (ADR 0069). `broker/sessions/ownership.rs` finds the owner.

use std::net::IpAddr;

use config::SessionOwner;
use serde::{Deserialize, Serialize};

use crate::access::Grant;
use crate::endpoint::{Endpoint, Gateway};

/// The listener, user name and mountpoint of a session's latest connection. All FlockMQ releases store these fields.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct OwnerIdentity<'a> {
    pub listener: &'a str,
    pub username: Option<&'a str>,
    pub mount: &'a str,
    /// True if the mountpoint came from authentication, not from the zone. The Raft log has it in `listener` instead.
    pub is_mount_granted: bool,
    /// True if the client has proved its user name: by a password of its own, if it is the client of a gateway.
    pub is_authenticated: bool,
    /// True for the client of a gateway that has shown no password, key or certificate. Only the owner's node knows this.
    #[serde(skip)]
    pub is_anonymous_device: bool,
}

/// Limits which sessions a client may resume or end. The value is stored in the Raft log, so add new variants at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TakeoverRestriction {
    #[default]
    None,
    SameUser,
    SameUserAndProtocol,
    /// Like `SameUser`, for an MQTT client that was admitted without credentials.
    SameUserUnverified,
}

/// A client that wants to take a client id. It is sent to peers in the encoding of [`consensus::codec`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Claimant<'a> {
    #[serde(borrow)]
    pub names: OwnerIdentity<'a>,
    pub restriction: TakeoverRestriction,
    /// Creation time of the claimant's own session in milliseconds since 1970; `u64::MAX` if it has no session yet.
    pub created_at: u64,
}

/// The subscriptions of a session, and the login that has them. They follow an answer about its owner.
#[derive(Serialize, Deserialize)]
pub struct OwnedSubscriptions {
    pub username: Option<String>,
    /// See [`Grant::encode_tenant`]; `None` if release 0.4 has stored the session.
    pub tenant: Option<Vec<u8>>,
    pub address: IpAddr,
    pub listener: String,
    /// Each filter with its mountpoint and its group, and the packed options.
    pub filters: Vec<(String, u32)>,
    /// See `replica::ConnectionFacts::is_reduced`.
    pub is_reduced: bool,
    /// False only if the session surely has no queued message.
    pub has_messages: bool,
}

/// Says whether a [`Claimant`] may take a session. Of two decisions, the greater (stricter) one applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TakeoverDecision {
    Admit,
    /// The session is of another mountpoint or of an anonymous device, so the client gets a new session.
    BeginAnew,
    Refuse,
}

impl TakeoverDecision {
    /// All variants, in the order of their numbers in messages between nodes.
    pub const ALL: [TakeoverDecision; 3] =
        [TakeoverDecision::Admit, TakeoverDecision::BeginAnew, TakeoverDecision::Refuse];
}

impl TakeoverRestriction {
    pub fn for_login(listener: &Endpoint, grant: Option<&Grant>, setting: SessionOwner) -> TakeoverRestriction {
        match listener.gateway {
            Some(_) if !grant.is_some_and(|grant| grant.has_own_password) => TakeoverRestriction::SameUserAndProtocol,
            Some(gateway) if gateway.kind.properties().takes_only_own_sessions => TakeoverRestriction::SameUser,
            None if setting == SessionOwner::Username && !grant.is_some_and(|grant| grant.is_verified) => {
                TakeoverRestriction::SameUserUnverified
            }
            _ if setting == SessionOwner::Username => TakeoverRestriction::SameUser,
            _ => TakeoverRestriction::None,
        }
    }
}

impl<'a> OwnerIdentity<'a> {
    /// A stored session does not record the credentials of its client, so a user name of the client's own counts as one.
    pub fn for_persistent_session(mut self) -> OwnerIdentity<'a> {
        self.is_anonymous_device = self.is_anonymous_device && (self.username.is_none() || self.has_shared_login());
        self
    }

    /// True if the user name is a setting of the client's gateway.
    fn has_shared_login(&self) -> bool {
        Gateway::from_listener_id(self.listener).is_some_and(|gateway| gateway.kind.properties().has_shared_login)
    }

    /// The protocol name, which is the first part of the listener id.
    fn protocol(&self) -> &'a str {
        self.listener.split_once(':').map_or(self.listener, |(word, _)| word)
    }
}

impl<'a> Claimant<'a> {
    pub fn without_session(names: OwnerIdentity<'a>, restriction: TakeoverRestriction) -> Claimant<'a> {
        Claimant { names, restriction, created_at: u64::MAX }
    }

    /// True if the claimant needs no check before its claim: it may end any session, and has no mountpoint.
    pub fn is_unrestricted(&self) -> bool {
        self.restriction == TakeoverRestriction::None && self.names.mount.is_empty()
    }

    pub fn decide_takeover(&self, owner: OwnerIdentity<'_>) -> TakeoverDecision {
        let Claimant { names, restriction, .. } = *self;
        // An operator may change the user name that all clients of a gateway share.
        let has_same_name =
            || names.username == owner.username || (names.protocol() == owner.protocol() && names.has_shared_login());
        // The same user name on the same listener counts as the same tenant, even if the zone's mountpoint has changed.
        let is_same_tenant = names.mount == owner.mount
            || (!names.is_mount_granted
                && !owner.is_mount_granted
                && names.listener == owner.listener
                && has_same_name());
        let is_same_user = || is_same_tenant && has_same_name();
        match restriction {
            TakeoverRestriction::None if is_same_tenant => TakeoverDecision::Admit,
            TakeoverRestriction::None => TakeoverDecision::BeginAnew,
            TakeoverRestriction::SameUser | TakeoverRestriction::SameUserUnverified if is_same_user() => {
                TakeoverDecision::Admit
            }
            // Anybody can be such a device, so its client id is not reserved against a known user.
            TakeoverRestriction::SameUser if names.is_authenticated && owner.is_anonymous_device => {
                TakeoverDecision::BeginAnew
            }
            TakeoverRestriction::SameUserAndProtocol
                if is_same_user() && names.protocol() == owner.protocol() && !owner.is_authenticated =>
            {
                TakeoverDecision::Admit
            }
            TakeoverRestriction::SameUser
            | TakeoverRestriction::SameUserAndProtocol
            | TakeoverRestriction::SameUserUnverified => TakeoverDecision::Refuse,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        consensus::codec::put(&mut bytes, self);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEVICE: OwnerIdentity<'static> = OwnerIdentity {
        listener: "coap:udp",
        username: Some("device"),
        mount: "acme/",
        is_mount_granted: false,
        is_authenticated: false,
        is_anonymous_device: true,
    };

    fn admission(
        names: OwnerIdentity<'_>,
        restriction: TakeoverRestriction,
        owner: OwnerIdentity<'_>,
    ) -> TakeoverDecision {
        Claimant::without_session(names, restriction).decide_takeover(owner)
    }

    #[test]
    fn tenants_that_share_a_user_name_stay_apart() {
        let granted = OwnerIdentity { mount: "bolt/", is_mount_granted: true, ..DEVICE };
        for tenant in [granted, OwnerIdentity { mount: "bolt/", listener: "coap:dtls", ..DEVICE }] {
            assert_eq!(admission(tenant, TakeoverRestriction::None, DEVICE), TakeoverDecision::BeginAnew);
            assert_eq!(admission(tenant, TakeoverRestriction::SameUser, DEVICE), TakeoverDecision::Refuse);
        }
    }

    #[test]
    fn a_client_keeps_its_session_when_its_zone_gets_another_mount_point() {
        for restriction in
            [TakeoverRestriction::None, TakeoverRestriction::SameUser, TakeoverRestriction::SameUserAndProtocol]
        {
            assert_eq!(
                admission(OwnerIdentity { mount: "v2/", ..DEVICE }, restriction, DEVICE),
                TakeoverDecision::Admit
            );
        }
    }

    #[test]
    fn only_a_verified_user_ends_the_session_of_an_anonymous_device() {
        // The Raft log knows no credentials, only the restriction.
        let user = OwnerIdentity { listener: "mqtt:tcp", username: Some("user"), is_authenticated: true, ..DEVICE };
        assert_eq!(admission(user, TakeoverRestriction::SameUser, DEVICE), TakeoverDecision::BeginAnew);
        assert_eq!(admission(user, TakeoverRestriction::SameUserUnverified, DEVICE), TakeoverDecision::Refuse);
    }

    #[test]
    fn a_user_name_without_its_password_takes_no_session_from_one_with_it() {
        let verified = OwnerIdentity { is_authenticated: true, is_anonymous_device: false, ..DEVICE };
        assert_eq!(admission(DEVICE, TakeoverRestriction::SameUserAndProtocol, verified), TakeoverDecision::Refuse);
        assert_eq!(admission(verified, TakeoverRestriction::SameUser, DEVICE), TakeoverDecision::Admit);
    }
}
