//! `acl_nomatch = auto`: topics without a rule are open until an allowing rule or an ACL source exists (decisions/access.md#the-acl-at-delivery).

use config::Zone;
use model::access::rules::Rule;
use model::access::{Access, AclSubject, Operation, Verdict};

use crate::lists::Latch;
use crate::sources::{AclSource, Authorizer, Sources};

impl Sources {
    /// The verdict if no rule matches.
    pub fn no_match(&self, who: &AclSubject<'_>) -> Verdict {
        let of_token = who.grant.and_then(|grant| grant.acl.as_ref());
        let is_closed =
            || self.is_acl_closed(who.tenant) || of_token.is_some_and(|acl| acl.rules.0.iter().any(Rule::is_allowing));
        who.no_match.unwrap_or_else(|| if is_closed() { Verdict::Deny } else { Verdict::Allow })
    }

    /// True if `acl_nomatch = auto` denies for the clients of this tenant, or with `None` for all clients.
    pub fn is_acl_closed(&self, tenant: Option<&str>) -> bool {
        let lists = self.lists.read();
        lists.latches.is_closed(Latch::Acl(None))
            || tenant.is_some_and(|_| lists.latches.is_closed(Latch::Acl(tenant)))
            || self.has_closing_acl_source()
    }

    /// True if a server is asked about the ACL, or a file lists the allowed topics. The shipped query of a plugin counts from its
    /// first answer on.
    pub fn has_closing_acl_source(&self) -> bool {
        self.acl_sources.iter().any(|(_, source)| match *source {
            AclSource::BuiltIn => false,
            AclSource::File | AclSource::NamedFile(_) => self.rules_of(*source).lists_allowed_topics,
            AclSource::BackEnd(number) => self.back_ends[number].trial.as_ref().is_none_or(|it| it.has_been_answered()),
            AclSource::Hook => true,
        })
    }

    /// See [`Access::restricts`].
    pub(crate) fn restricts(&self, zone: &Zone) -> bool {
        let denies = |(_, source): &(_, AclSource)| match source {
            AclSource::File | AclSource::NamedFile(_) => self.rules_of(*source).denies_ordinary_topics,
            _ => false,
        };
        zone.acl_nomatch == Some(Verdict::Deny)
            || self.lists.read().has_acl_records()
            || self.is_acl_closed(None)
            || self.acl_sources.iter().any(denies)
    }
}

impl Authorizer {
    /// True if no rule allows a client anything, or if the rules deny one of its filters. No back end is asked.
    pub fn cuts_off(&self, who: &AclSubject<'_>, filters: &[&str]) -> bool {
        let applies = |rule: &Rule| [Operation::PUBLISH, Operation::RECEIVE].iter().any(|it| rule.applies_to(who, *it));
        let may_allow = |source| match source {
            AclSource::BuiltIn => self.sources.lists.read().has_allowing_entry_for(who),
            AclSource::File | AclSource::NamedFile(_) => {
                self.sources.rules_of(source).rules_for(who).0.iter().any(|rule| rule.is_allowing() && applies(rule))
            }
            AclSource::BackEnd(_) | AclSource::Hook => true,
        };
        let is_denied = |filter: &&str| {
            !self.needs_back_end(who, Operation::SUBSCRIBE, filter)
                && self.check_permission(who, Operation::SUBSCRIBE, filter) == Verdict::Deny
        };
        !self.sources.sources_for(who).any(may_allow) || filters.iter().any(is_denied)
    }
}
