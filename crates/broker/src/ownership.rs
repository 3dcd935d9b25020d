//! The owner of a session, and the rule for a client that wants its client id (ADR 0069). `shard/ownership.rs` finds the owner.

use config::SessionOwner;
use config::gateways::Kind;
use serde::{Deserialize, Serialize};

use crate::access::Grant;
use crate::client::{Client, Names};
use crate::endpoint::Endpoint;
use crate::replicated::request::Facts;

/// The names of a session's latest connection. Every release has stored them with the session.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Owner<'a> {
    listener: &'a str,
    username: Option<&'a str>,
    mount: &'a str,
    /// The login has brought the mount point, not the zone. A stored session does not know that.
    is_mount_granted: bool,
    /// The client of a gateway has proved the user name by a password.
    has_own_password: bool,
}

/// The sessions that a client may resume or end. It is part of the Raft log, so new variants go to the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Restriction {
    #[default]
    None,
    SameUser,
    SameUserAndProtocol,
}

/// A client that wants a client id. Peers get it in the encoding of [`consensus::codec`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Claimant<'a> {
    #[serde(borrow)]
    pub names: Owner<'a>,
    pub restriction: Restriction,
    /// The beginning of its own session in milliseconds since 1970; `u64::MAX` if it has none yet.
    pub created_at: u64,
}

/// The outcome for a [`Claimant`]. The greater one of two outcomes counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Admission {
    Admit,
    /// The session has the messages of another mount point, so the client gets a new one.
    BeginAnew,
    Refuse,
}

impl Admission {
    /// In the order of their numbers between nodes.
    pub const ALL: [Admission; 3] = [Admission::Admit, Admission::BeginAnew, Admission::Refuse];
}

impl Restriction {
    pub fn of(listener: &Endpoint, grant: Option<&Grant>, setting: SessionOwner) -> Restriction {
        match listener.gateway.map(|gateway| gateway.kind) {
            Some(_) if !grant.is_some_and(|grant| grant.has_own_password) => Restriction::SameUserAndProtocol,
            Some(Kind::Stomp) => Restriction::SameUser,
            _ if setting == SessionOwner::Username => Restriction::SameUser,
            _ => Restriction::None,
        }
    }
}

impl<'a> Owner<'a> {
    pub fn of_login(listener: &'a Endpoint, names: Option<&'a Names>, grant: Option<&Grant>) -> Owner<'a> {
        Owner {
            listener: &listener.id,
            username: names.and_then(|names| names.username.as_deref()).filter(|name| !name.is_empty()),
            mount: names.and_then(|names| names.mount.as_deref()).unwrap_or_default(),
            is_mount_granted: grant.is_some_and(|grant| grant.mountpoint.is_some()),
            has_own_password: grant.is_some_and(|grant| grant.has_own_password),
        }
    }

    pub fn of_client(client: &'a Client) -> Owner<'a> {
        Owner::of_login(&client.info.listener, client.names.as_deref(), client.subject().grant)
    }

    pub fn of_facts(facts: &Facts<'a>) -> Owner<'a> {
        Owner {
            listener: facts.listener,
            username: facts.username.filter(|name| !name.is_empty()),
            mount: facts.mount,
            is_mount_granted: false,
            // The client of a gateway has a stricter restriction without one.
            has_own_password: facts.restriction == Restriction::SameUser,
        }
    }

    /// The first word of the listener's id.
    fn protocol(&self) -> &'a str {
        self.listener.split_once(':').map_or(self.listener, |(word, _)| word)
    }
}

impl<'a> Claimant<'a> {
    pub fn without_session(names: Owner<'a>, restriction: Restriction) -> Claimant<'a> {
        Claimant { names, restriction, created_at: u64::MAX }
    }

    /// True if it is admitted to any session.
    pub fn is_unrestricted(&self) -> bool {
        self.restriction == Restriction::None && self.names.mount.is_empty()
    }

    pub fn admission(&self, owner: Owner<'_>) -> Admission {
        let Claimant { names, restriction, .. } = *self;
        // The same user at the same listener is the same tenant, also after an operator has changed the mount point of the zone.
        let is_same_tenant = names.mount.is_empty()
            || names.mount == owner.mount
            || (!names.is_mount_granted
                && (names.listener, names.username) == (owner.listener, owner.username));
        let is_same_user = is_same_tenant && names.username == owner.username;
        match restriction {
            Restriction::None if is_same_tenant => Admission::Admit,
            Restriction::None => Admission::BeginAnew,
            Restriction::SameUser if is_same_user => Admission::Admit,
            Restriction::SameUserAndProtocol
                if is_same_user && names.protocol() == owner.protocol() && !owner.has_own_password =>
            {
                Admission::Admit
            }
            Restriction::SameUser | Restriction::SameUserAndProtocol => Admission::Refuse,
        }
    }

    /// Empty if it is unrestricted.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if !self.is_unrestricted() {
            consensus::codec::put(&mut bytes, self);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEVICE: Owner<'static> = Owner {
        listener: "coap:udp",
        username: Some("device"),
        mount: "acme/",
        is_mount_granted: false,
        has_own_password: false,
    };

    fn admission(names: Owner<'_>, restriction: Restriction, owner: Owner<'_>) -> Admission {
        Claimant::without_session(names, restriction).admission(owner)
    }

    #[test]
    fn tenants_that_share_a_user_name_stay_apart() {
        let granted = Owner { mount: "bolt/", is_mount_granted: true, ..DEVICE };
        for tenant in [granted, Owner { mount: "bolt/", listener: "coap:dtls", ..DEVICE }] {
            assert_eq!(admission(tenant, Restriction::None, DEVICE), Admission::BeginAnew);
            assert_eq!(admission(tenant, Restriction::SameUser, DEVICE), Admission::Refuse);
        }
    }

    #[test]
    fn a_client_keeps_its_session_when_its_zone_gets_another_mount_point() {
        for restriction in [Restriction::None, Restriction::SameUser, Restriction::SameUserAndProtocol] {
            assert_eq!(admission(Owner { mount: "v2/", ..DEVICE }, restriction, DEVICE), Admission::Admit);
        }
    }

    #[test]
    fn a_user_name_without_its_password_takes_no_session_from_one_with_it() {
        let verified = Owner { has_own_password: true, ..DEVICE };
        assert_eq!(admission(DEVICE, Restriction::SameUserAndProtocol, verified), Admission::Refuse);
        assert_eq!(admission(verified, Restriction::SameUser, DEVICE), Admission::Admit);
    }
}
