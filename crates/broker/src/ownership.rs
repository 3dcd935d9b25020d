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
    /// The first word of the listener's id.
    protocol: &'a str,
    username: Option<&'a str>,
    mount: &'a str,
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
    fn new(listener: &'a str, username: Option<&'a str>, mount: &'a str) -> Owner<'a> {
        let protocol = listener.split_once(':').map_or(listener, |(word, _)| word);
        Owner { protocol, username: username.filter(|name| !name.is_empty()), mount }
    }

    pub fn of_login(listener: &'a Endpoint, names: Option<&'a Names>) -> Owner<'a> {
        let mount = names.and_then(|names| names.mount.as_deref()).unwrap_or_default();
        Owner::new(&listener.id, names.and_then(|names| names.username.as_deref()), mount)
    }

    pub fn of_client(client: &'a Client) -> Owner<'a> {
        Owner::of_login(&client.info.listener, client.names.as_deref())
    }

    pub fn of_facts(facts: &Facts<'a>) -> Owner<'a> {
        Owner::new(facts.listener, facts.username, facts.mount)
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
        let is_foreign = match restriction {
            Restriction::None => false,
            Restriction::SameUser => names.username != owner.username,
            Restriction::SameUserAndProtocol => {
                (names.username, names.protocol) != (owner.username, owner.protocol)
            }
        };
        if is_foreign {
            Admission::Refuse
        } else if !names.mount.is_empty() && names.mount != owner.mount {
            Admission::BeginAnew
        } else {
            Admission::Admit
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
