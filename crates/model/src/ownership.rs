//! The owner of a session, and the rule for a client that wants its client id (decisions/access.md#session-owners). `broker/sessions/ownership.rs`
//! finds the owner.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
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
    /// Only the owner's node and the Raft log know this.
    #[serde(skip)]
    pub proof: LoginProof,
}

/// The most that the login of an MQTT client has proved (decisions/access.md#session-owners). The value is stored in the Raft log, so add new
/// variants at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginProof {
    /// The session was stored without this fact, or its client is that of a gateway.
    #[default]
    Unknown,
    /// `allow_anonymous` has admitted the client.
    Nothing,
    /// The login is valid, but belongs to neither of the client's names.
    Login,
    Username,
    ClientId,
}

impl LoginProof {
    pub fn of_grant(grant: Option<&Grant>, username: Option<&str>) -> LoginProof {
        match grant {
            Some(grant) if grant.has_proved_client_id => LoginProof::ClientId,
            Some(grant) if grant.is_verified && username.is_some() && !grant.has_unproved_username => {
                LoginProof::Username
            }
            Some(grant) if grant.is_verified => LoginProof::Login,
            Some(grant) if grant.is_anonymous => LoginProof::Nothing,
            _ => LoginProof::Unknown,
        }
    }

    /// True if both proofs are known, and this one says less about the client.
    fn is_weaker_than(self, other: LoginProof) -> bool {
        use LoginProof::{ClientId, Login, Nothing, Username};
        matches!((self, other), (Nothing, Login) | (Nothing | Login, Username | ClientId))
    }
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
    #[serde(deserialize_with = "consensus::codec::or_default")]
    pub proof: LoginProof,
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
    #[serde(deserialize_with = "consensus::codec::or_default")]
    pub approval: crate::access::Approval,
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

    fn is_of_mqtt(&self) -> bool {
        Gateway::from_listener_id(self.listener).is_none()
    }

    /// True for an MQTT client without a login. If its proof is unknown, a user name counts as a login.
    fn has_no_login(&self) -> bool {
        let is_nameless = self.proof == LoginProof::Unknown && self.username.is_none() && !self.is_authenticated;
        self.is_of_mqtt() && (self.proof == LoginProof::Nothing || is_nameless)
    }

    /// The protocol name, which is the first part of the listener id.
    fn protocol(&self) -> &'a str {
        self.listener.split_once(':').map_or(self.listener, |(word, _)| word)
    }
}

impl<'a> Claimant<'a> {
    pub fn without_session(names: OwnerIdentity<'a>, restriction: TakeoverRestriction) -> Claimant<'a> {
        Claimant { names, restriction, created_at: u64::MAX, proof: names.proof }
    }

    /// True if the claimant needs no check before its claim: it may end any session, and has no mountpoint.
    pub fn is_unrestricted(&self) -> bool {
        self.restriction == TakeoverRestriction::None && self.names.mount.is_empty()
    }

    /// Decides by the names, and by what both logins have proved.
    pub fn decide_takeover(&self, owner: OwnerIdentity<'_>) -> TakeoverDecision {
        if self.overrules_names_of(owner) {
            Claimant { restriction: TakeoverRestriction::None, ..*self }.decide_by_names(owner)
        } else if self.restriction != TakeoverRestriction::None && self.proof.is_weaker_than(owner.proof) {
            TakeoverDecision::Refuse
        } else {
            self.decide_by_names(owner)
        }
    }

    /// True if the claimant needs no equal user name.
    fn overrules_names_of(&self, owner: OwnerIdentity<'_>) -> bool {
        let is_renewed_token = || {
            let [new, old] = [self.names, owner].map(|it| it.username.and_then(token_subject));
            self.proof == LoginProof::Username && new.is_some() && new == old
        };
        self.names.is_of_mqtt() && (self.proof == LoginProof::ClientId || owner.has_no_login() || is_renewed_token())
    }

    /// True if only its proof admits the claimant. It then attaches without a restriction, as the Raft log compares only names.
    pub fn is_admitted_by_proof(&self, owner: OwnerIdentity<'_>) -> bool {
        self.overrules_names_of(owner) && self.decide_by_names(owner) != self.decide_takeover(owner)
    }

    /// The decision of the Raft log, which all releases must make alike.
    pub fn decide_by_names(&self, owner: OwnerIdentity<'_>) -> TakeoverDecision {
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

/// Returns the issuer and the subject of a user name that is a JSON Web Token.
fn token_subject(name: &str) -> Option<(Option<String>, String)> {
    #[derive(Deserialize)]
    struct Claims {
        iss: Option<String>,
        sub: String,
    }
    let Claims { iss, sub } = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(name.split('.').nth(1)?).ok()?).ok()?;
    Some((iss, sub))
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
        proof: LoginProof::Unknown,
    };

    fn admission(
        names: OwnerIdentity<'_>,
        restriction: TakeoverRestriction,
        owner: OwnerIdentity<'_>,
    ) -> TakeoverDecision {
        Claimant::without_session(names, restriction).decide_takeover(owner)
    }

    #[test]
    fn an_mqtt_client_takes_a_session_by_what_it_has_proved() {
        use LoginProof::{ClientId, Login, Nothing, Unknown, Username};
        let token = |claims: &str| format!("e30.{}.signature", URL_SAFE_NO_PAD.encode(claims));
        let [old, new, other] = [r#"{"sub":"a","exp":1}"#, r#"{"sub":"a","exp":2}"#, r#"{"sub":"b"}"#].map(token);
        let client = |(name, proof): (&'static str, LoginProof)| OwnerIdentity {
            listener: "mqtt:tcp:external",
            username: Some(name).filter(|name| !name.is_empty()),
            is_authenticated: !matches!(proof, Nothing | Unknown),
            is_anonymous_device: false,
            proof,
            ..DEVICE
        };
        let [old, new, other]: [&str; 3] = [old, new, other].map(|token| &*token.leak());
        for (owner, claimant, is_admitted) in [
            (("ann", Username), ("ann", Username), true),
            (("ann", Username), ("bob", Username), false),
            (("ann", Username), ("ann", Login), false),
            (("ann", Username), ("ann", Nothing), false),
            (("ann", Username), ("bob", ClientId), true),
            (("ann", Unknown), ("ann", Nothing), true),
            (("ann", Unknown), ("bob", Username), false),
            (("", ClientId), ("bob", Username), false),
            (("", ClientId), ("", Login), false),
            (("", Login), ("", Nothing), false),
            (("", Login), ("", Login), true),
            (("", Unknown), ("bob", Username), true),
            (("any", Nothing), ("bob", Username), true),
            (("any", Nothing), ("other", Nothing), true),
            ((old, Username), (new, Username), true),
            ((old, Username), (new, Login), false),
            ((old, Username), (other, Username), false),
        ] {
            let restriction = match claimant.1 {
                Nothing => TakeoverRestriction::SameUserUnverified,
                _ => TakeoverRestriction::SameUser,
            };
            let sent = Claimant::without_session(client(claimant), restriction).encode();
            let received: Claimant<'_> = consensus::codec::take(&mut &*sent).unwrap();
            let expected = if is_admitted { TakeoverDecision::Admit } else { TakeoverDecision::Refuse };
            assert_eq!(received.decide_takeover(client(owner)), expected, "{claimant:?} after {owner:?}");
            assert_eq!(received.is_admitted_by_proof(client(owner)), is_admitted && owner.0 != claimant.0);
        }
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
