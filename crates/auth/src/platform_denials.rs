//! The denials of the platform, which neither a rule nor a superuser of a tenant can lift (decisions/access.md#the-acl-at-delivery).

use model::access::{AclSubject, Denials, Operation, QoS, Verdict};

use crate::explain::{self, DecisionSource, DecisionTrace};
use crate::lists::Lists;
use crate::sources::{AclSource, Sources};

impl Sources {
    /// True if the first of the platform's own rules that matches denies. A denial of all topics to all clients does not count, as
    /// it only leaves the rest to other rules. Back ends are not asked.
    #[inline(never)]
    pub(crate) fn is_denied_by_platform(
        &self,
        lists: &Lists,
        who: &AclSubject<'_>,
        operation: Operation,
        topic: &str,
        trail: &mut DecisionTrace<'_>,
    ) -> bool {
        let is_denied = |source| match source {
            AclSource::BuiltIn => {
                let (kind, entry) = lists.first_entry_of_platform(who, operation, topic)?;
                if !entry.allow {
                    let text = || explain::describe_acl_entry(kind, entry);
                    trail.record_step(DecisionSource::AclEntry, Some(Verdict::Deny), text);
                }
                Some(!entry.allow)
            }
            AclSource::File | AclSource::NamedFile(_) => {
                let file = self.rules_of(source);
                let (number, rule) = file.first_match(who, operation, topic).filter(|(_, rule)| !rule.is_fallback())?;
                if rule.verdict == Verdict::Deny {
                    trail.record_step(DecisionSource::AclFile, Some(Verdict::Deny), || file.sources[number].clone());
                }
                Some(rule.verdict == Verdict::Deny)
            }
            AclSource::BackEnd(_) | AclSource::Hook => None,
        };
        self.sources_for(who).find_map(is_denied).unwrap_or(false)
    }

    /// True if the platform denies a client to receive some topic of a filter.
    pub fn platform_denies_part_of(&self, who: &AclSubject<'_>, filter: &str) -> bool {
        let (lists, who) = (self.lists.read(), AclSubject { denials: Denials::Overlapping, ..*who });
        [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce].into_iter().any(|qos| {
            self.is_denied_by_platform(&lists, &who, Operation::Receive { qos }, filter, &mut DecisionTrace::default())
        })
    }

    /// True if a denial of the platform may overrule what a tenant allows its client to receive. No ordered list can say that.
    pub(crate) fn may_overrule_reads(&self, who: &AclSubject<'_>) -> bool {
        let allows = |is_meant: fn(&str) -> bool| self.lists.read().has_allowing_entry_of_tenant(who, is_meant);
        // The filter `#` stands for all topics without a `$`.
        who.grant.is_some_and(|grant| grant.is_superuser)
            || allows(|topic| topic.contains('$'))
            || (allows(|_| true) && self.platform_denies_part_of(who, "#"))
    }
}
