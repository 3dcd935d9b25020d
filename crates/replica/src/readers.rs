//! Gives absent sessions the rules for the messages that they may read (decisions/access.md#the-acl-at-delivery). Only a log entry may decide what is queued,
//! so the leader reads its own ACL, and proposes the result. `rezoning.rs` visits the sessions.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{Zone, Zones};
use consensus::codec::Raw;
use model::access::{AclSubject, Grant, ReadRules};
use model::assignment::{is_marker, parse_marker};
use model::routing::routes::split_shared_filter;

use crate::request::{ConnectionFacts, Extension};
use crate::session::Session;
use crate::sessions::Sessions;

/// Returns the read rules of a client; `None` if they are unknown. All messages are queued for it then.
pub type ReadRuleSource = Arc<dyn Fn(&AclSubject<'_>) -> Option<ReadRules> + Send + Sync>;

#[derive(Default)]
pub(crate) struct ReadRuleUpdater {
    /// `None` until the node has its ACL.
    source: Option<ReadRuleSource>,
    /// The zones that check deliveries.
    zones: BTreeMap<String, Arc<Zone>>,
    /// True if a pass has ended that began after the last change of the ACL or of these zones.
    is_current: bool,
    /// The value of the last [`Extension::SuspendReaders`] that this node has proposed; `None` once its proposals are applied.
    pub suspends: Option<bool>,
}

impl ReadRuleUpdater {
    /// Returns true if sessions may need other rules now, as does [`ReadRuleUpdater::set_zones`].
    pub fn set_source(&mut self, source: &ReadRuleSource) -> bool {
        let has_effect = self.source.replace(source.clone()).is_none() || !self.zones.is_empty();
        self.is_current &= !has_effect;
        has_effect
    }

    pub fn set_zones(&mut self, zones: &Zones) -> bool {
        let checking = zones.iter().filter(|(_, zone)| zone.checks_deliveries());
        let checking = checking.map(|(name, zone)| (name.clone(), zone.clone())).collect();
        let has_effect = !std::mem::replace(&mut self.zones, checking).is_empty() || !self.zones.is_empty();
        self.is_current &= !has_effect;
        has_effect
    }

    /// Appends a request that suspends or resumes all stored read rules, if one is due. They are suspended while a pass updates
    /// them, because old rules could deny messages that the new ACL allows. `is_idle` is true if no pass runs or is due.
    pub fn encode_suspension(&mut self, sessions: &Sessions, is_idle: bool, out: &mut Vec<u8>) {
        self.is_current |= is_idle && self.source.is_some();
        let is_suspended = self.suspends.unwrap_or(sessions.counters.are_readers_suspended);
        let must_be = if self.is_current { is_suspended && !is_idle } else { is_suspended || sessions.has_readers() };
        if must_be != is_suspended {
            self.suspends = Some(must_be);
            Extension::SuspendReaders(must_be).encode_into(out);
        }
    }

    /// Appends a request if the session has other rules than it should. Returns true if the ACL was read.
    pub fn encode_update(&self, session: &Session, facts: &ConnectionFacts<'_>, out: &mut Vec<u8>) -> bool {
        let Some(source) = &self.source else { return false };
        let zone = self.zones.get(facts.zone).filter(|_| !session.subscriptions.is_empty());
        let grant = zone.and_then(|_| Grant::decode(facts.reader_grant.0));
        let id = grant.as_ref().and_then(|it| it.acts_as.as_deref()).unwrap_or(&session.id);
        let common_name = facts.reader.or(grant.as_ref().map(|it| it.common_name().unwrap_or_default()));
        let subject = zone.zip(common_name).map(|(zone, name)| AclSubject {
            common_name: Some(name).filter(|name| !name.is_empty()),
            ..AclSubject::new(id, facts.username, facts.peer).logged_in(zone, grant.as_ref())
        });
        let is_needed = |rules: &ReadRules| {
            let mut filters = session.subscriptions.iter().filter(|it| !is_marker(&it.filter));
            filters.any(|it| !rules.allow_all_of(bare_filter(&it.filter, facts.mount)))
        };
        let assigned =
            session.markers().iter().filter_map(|it| Some(bare_filter(parse_marker(&it.filter)?.1, facts.mount)));
        let rules = subject.and_then(|subject| source(&subject)?.allowing_first(assigned)).filter(is_needed);
        let rules = rules.as_ref().map(ReadRules::encode).unwrap_or_default();
        if rules != facts.read_rules.0 {
            Extension::ReadRules { id: &session.id, attached_in: session.attached_in, rules: Raw(&rules) }
                .encode_into(out);
        }
        subject.is_some()
    }
}

/// A filter without its group and mountpoint.
fn bare_filter<'a>(text: &'a str, mount: &str) -> &'a str {
    let filter = split_shared_filter(text).map_or(text, |(_, filter)| filter);
    filter.strip_prefix(mount).unwrap_or(filter)
}
