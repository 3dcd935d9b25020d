//! Latches: defaults that a cluster has closed for good. Removing the last user or rule does not open them again
//! (decisions/access.md#closed-defaults-and-latches).
//!
//! A latch closes in memory together with its cause, and gets its record afterwards.

use std::collections::BTreeMap;

use super::kind::{Kind, record_key};

/// First word of the record key of every latch.
pub const LATCH: &str = "latch1";

/// A default that is open in a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latch<'a> {
    /// `allow_anonymous = auto` admits local clients. A user, a login source or a tenant closes it.
    Logins,
    /// A node of a private network joins without an invitation. Anything that is worth stealing closes it.
    Joins,
    /// `acl_nomatch = auto` allows the topics that no rule names: for all clients, or for those of one tenant.
    Acl(Option<&'a str>),
}

impl<'a> Latch<'a> {
    pub fn name(self) -> String {
        match self {
            Latch::Logins => "logins".into(),
            Latch::Joins => "joins".into(),
            Latch::Acl(None) => "acl".into(),
            Latch::Acl(Some(tenant)) => format!("acl/{tenant}"),
        }
    }

    pub fn key(self) -> Vec<u8> {
        record_key(LATCH, Kind::All, &self.name())
    }

    pub fn parse(name: &'a str) -> Option<Latch<'a>> {
        match name {
            "logins" => Some(Latch::Logins),
            "joins" => Some(Latch::Joins),
            "acl" => Some(Latch::Acl(None)),
            _ => name.strip_prefix("acl/").map(|tenant| Latch::Acl(Some(tenant))),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Open,
    /// Closed on this node, and without a record so far.
    Closed,
    Stored,
}

/// The state of all latches on this node.
#[derive(Default)]
pub struct Latches {
    logins: State,
    joins: State,
    acl: State,
    /// The latches of tenants that are not open.
    acl_of_tenants: BTreeMap<Box<str>, State>,
    /// The number of latches in the state `Closed`.
    unstored: usize,
}

impl Latches {
    fn state(&self, latch: Latch<'_>) -> State {
        match latch {
            Latch::Logins => self.logins,
            Latch::Joins => self.joins,
            Latch::Acl(None) => self.acl,
            Latch::Acl(Some(tenant)) => self.acl_of_tenants.get(tenant).copied().unwrap_or_default(),
        }
    }

    fn set(&mut self, latch: Latch<'_>, state: State) {
        self.unstored += usize::from(state == State::Closed);
        self.unstored -= usize::from(self.state(latch) == State::Closed);
        match latch {
            Latch::Logins => self.logins = state,
            Latch::Joins => self.joins = state,
            Latch::Acl(None) => self.acl = state,
            Latch::Acl(Some(tenant)) if state == State::Open => drop(self.acl_of_tenants.remove(tenant)),
            Latch::Acl(Some(tenant)) => drop(self.acl_of_tenants.insert(tenant.into(), state)),
        }
    }

    /// Applies the record of a latch. Only the deletion of a tenant removes one.
    pub(super) fn apply(&mut self, latch: Latch<'_>, value: Option<&[u8]>) {
        self.set(latch, if value.is_some() { State::Stored } else { State::Open });
    }

    pub fn is_closed(&self, latch: Latch<'_>) -> bool {
        self.state(latch) != State::Open
    }

    /// Closes a latch on this node. Returns true if it was open.
    pub fn close(&mut self, latch: Latch<'_>) -> bool {
        let was_open = !self.is_closed(latch);
        if was_open {
            self.set(latch, State::Closed);
        }
        if was_open && latch == Latch::Logins {
            self.close(Latch::Joins);
        }
        was_open
    }

    pub fn tenants_with_closed_acl(&self) -> impl Iterator<Item = &str> {
        self.acl_of_tenants.keys().map(|tenant| &**tenant)
    }

    pub fn has_unstored_latch(&self) -> bool {
        self.unstored > 0
    }

    pub fn closed_latches(&self) -> impl Iterator<Item = Latch<'_>> {
        let of_tenants = self.tenants_with_closed_acl().map(|tenant| Latch::Acl(Some(tenant)));
        [Latch::Logins, Latch::Joins, Latch::Acl(None)].into_iter().chain(of_tenants).filter(|it| self.is_closed(*it))
    }

    /// Returns the closed latches that still need their record.
    pub fn unstored_latches(&self) -> impl Iterator<Item = Latch<'_>> {
        self.closed_latches().filter(|latch| self.state(*latch) == State::Closed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ban, Lists, User};

    #[test]
    fn the_first_user_closes_logins_and_joins_and_its_removal_opens_nothing() {
        let (mut lists, user) = (Lists::default(), User::key(Kind::Username, "ann"));
        lists.apply(&Ban::key(Kind::ClientId, "x"), Some(br#"{"by": "", "reason": "", "at": 1}"#));
        lists.apply(&user, None);
        assert!(!lists.latches.has_unstored_latch());
        lists.apply(&user, Some(br#"{"hash": "x"}"#));
        lists.apply(&user, None);
        assert!(lists.latches.is_closed(Latch::Logins) && !lists.latches.is_closed(Latch::Acl(None)));
        assert_eq!(Vec::from_iter(lists.latches.unstored_latches()), [Latch::Logins, Latch::Joins]);
    }

    #[test]
    fn a_record_closes_its_own_latch_only() {
        let all = [Latch::Logins, Latch::Joins, Latch::Acl(None), Latch::Acl(Some("a")), Latch::Acl(Some("b"))];
        for latch in all {
            let mut lists = Lists::default();
            assert!(Lists::owns_key(&latch.key()));
            lists.apply(&latch.key(), Some(b"{}"));
            assert_eq!(all.map(|it| lists.latches.is_closed(it)), all.map(|it| it == latch));
            assert!(!lists.latches.close(latch) && !lists.latches.has_unstored_latch());
        }
    }
}
