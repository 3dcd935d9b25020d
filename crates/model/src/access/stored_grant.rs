//! The part of a [`Grant`] by which the ACL decides, as an offer and a stored session log carry it
//! (decisions/sessions.md#sessions-move-without-their-clients). The order of the fields and variants is a stored format, also in the types that this
//! file imports.

use consensus::codec;
use serde::{Deserialize, Serialize};

use super::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use super::{Approval, Attributes, Grant, TokenAcl, Verdict};

/// Marks that may follow a grant, in this order. A reader skips those that it does not know.
const PLATFORM_MARK: u8 = 1;
const UNPROVED_USERNAME_MARK: u8 = 2;
const APPROVAL_MARKS: [(Approval, u8); 2] = [(Approval::Open, 3), (Approval::Closed, 4)];
const PROVED_CLIENT_ID_MARK: u8 = 5;
const ANONYMOUS_MARK: u8 = 6;

#[derive(Serialize, Deserialize)]
struct StoredGrant {
    is_superuser: bool,
    is_verified: bool,
    certificate: Option<Box<[String; 2]>>,
    cert_pem: Option<Box<str>>,
    acts_as: Option<String>,
    attributes: Attributes,
    acl: Option<StoredAcl>,
}

#[derive(Serialize, Deserialize)]
struct StoredAcl {
    /// The first part is true for a rule that allows.
    rules: Vec<(bool, Operations, Conditions, Vec<Topics>)>,
    expires_at: Option<f64>,
    falls_through: bool,
}

impl Grant {
    /// Encodes the attributes and certificate names, by which a back end can tell apart the logins of one user name. Returns no
    /// bytes if there are none.
    pub fn encode_tenant(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if !self.attributes.is_empty() || self.certificate.is_some() {
            codec::put(&mut bytes, &(&self.attributes, &self.certificate));
        }
        bytes
    }

    /// Encodes the grant with the approval of its session. Returns no bytes for a login that consists only of names, and has none.
    pub fn encode(&self, approval: Approval) -> Vec<u8> {
        let mut bytes = Vec::new();
        if self.has_only_names() && self.certificate.is_none() && approval == Approval::Unknown {
            return bytes;
        }
        let Grant { is_superuser, is_verified, certificate, cert_pem, acts_as, attributes, acl, .. } = self.clone();
        let rule = |it: &Rule| {
            debug_assert!(it.clients == ClientMatcher::All, "the rules of a login name no clients");
            (it.verdict == Verdict::Allow, it.operations, it.conditions, it.topics.clone())
        };
        let acl = acl.map(|TokenAcl { rules, expires_at, falls_through }| StoredAcl {
            rules: rules.0.iter().map(rule).collect(),
            expires_at,
            falls_through,
        });
        let acts_as = acts_as.as_deref().map(str::to_owned);
        codec::put(
            &mut bytes,
            &StoredGrant { is_superuser, is_verified, certificate, cert_pem, acts_as, attributes, acl },
        );
        bytes.extend(self.is_platform.then_some(PLATFORM_MARK));
        bytes.extend(self.has_unproved_username.then_some(UNPROVED_USERNAME_MARK));
        bytes.extend(APPROVAL_MARKS.iter().find(|(it, _)| *it == approval).map(|(_, mark)| mark));
        bytes.extend(self.has_proved_client_id.then_some(PROVED_CLIENT_ID_MARK));
        bytes.extend(self.is_anonymous.then_some(ANONYMOUS_MARK));
        bytes
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Grant> {
        let StoredGrant { is_superuser, is_verified, certificate, cert_pem, acts_as, attributes, acl } =
            codec::take(&mut bytes)?;
        let rule = |(allows, operations, conditions, topics)| {
            let verdict = if allows { Verdict::Allow } else { Verdict::Deny };
            Rule { verdict, clients: ClientMatcher::All, operations, conditions, topics }
        };
        let acl = acl.map(|StoredAcl { rules, expires_at, falls_through }| TokenAcl {
            rules: Rules(rules.into_iter().map(rule).collect()),
            expires_at,
            falls_through,
        });
        let acts_as = acts_as.map(Into::into);
        let approval = APPROVAL_MARKS.into_iter().find(|(_, mark)| bytes.contains(mark));
        Some(Grant {
            is_superuser,
            is_platform: bytes.contains(&PLATFORM_MARK),
            has_unproved_username: bytes.contains(&UNPROVED_USERNAME_MARK),
            has_proved_client_id: bytes.contains(&PROVED_CLIENT_ID_MARK),
            is_anonymous: bytes.contains(&ANONYMOUS_MARK),
            is_verified,
            certificate,
            cert_pem,
            acts_as,
            attributes,
            acl,
            stored_approval: approval.map_or(Approval::Unknown, |(approval, _)| approval),
            ..Grant::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_follow_the_bytes_that_the_last_release_reads() {
        let platform = Grant { is_platform: true, ..Grant::default() };
        for stored_approval in [Approval::Unknown, Approval::Open, Approval::Closed] {
            let grant = Grant { has_unproved_username: true, stored_approval, ..platform.clone() };
            let bytes = grant.encode(stored_approval);
            assert!(bytes.starts_with(&platform.encode(Approval::Unknown)));
            assert_eq!(Grant::decode(&bytes), Some(grant));
        }
        assert!(Grant::default().encode(Approval::Unknown).is_empty());
    }
}
