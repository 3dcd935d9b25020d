//! The subscriptions of a shard that operators have assigned (decisions/access.md#assigned-subscriptions). A delivery reads them only after the ACL
//! has denied it.

use std::collections::BTreeMap;

use model::assignment::LoginDigest;

/// The login of each assigned subscription, by the slot of its session and its key.
#[derive(Default)]
pub(crate) struct Assignments(BTreeMap<(u32, u64), LoginDigest>);

impl Assignments {
    pub fn login(&self, slot: u32, key: u64) -> Option<LoginDigest> {
        self.0.get(&(slot, key)).copied()
    }

    pub fn contains(&self, slot: u32, key: u64) -> bool {
        self.0.contains_key(&(slot, key))
    }

    /// The assignments of a session, sorted by key.
    pub fn of_session(&self, slot: u32) -> impl Iterator<Item = (u64, LoginDigest)> {
        self.0.range((slot, 0)..=(slot, u64::MAX)).map(|((_, key), login)| (*key, *login))
    }

    #[inline(never)]
    pub fn has_session(&self, slot: u32) -> bool {
        self.of_session(slot).next().is_some()
    }

    pub fn insert(&mut self, slot: u32, key: u64, login: LoginDigest) {
        self.0.insert((slot, key), login);
    }

    pub fn remove(&mut self, slot: u32, key: u64) {
        self.0.remove(&(slot, key));
    }
}

/// The kind of subscription through which a message reaches a client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Via {
    Plain,
    Shared,
}

impl Via {
    /// `tag` is that of the message's shared group, or 0.
    #[inline(always)]
    pub fn from_tag(tag: u32) -> Via {
        if tag == 0 { Via::Plain } else { Via::Shared }
    }
}
