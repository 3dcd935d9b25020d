//! The part of a [`Grant`] by which the ACL decides, as an offer and the session log carry it (ADR 0116). The order of the fields
//! and variants is a stored format, also in the types that this file imports.

use consensus::codec;
use serde::{Deserialize, Serialize};

use super::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use super::{Attributes, Grant, TokenAcl, Verdict};

/// Marks that may follow a grant, in this order. A reader skips those that it does not know.
const PLATFORM_MARK: u8 = 1;
const UNPROVED_USERNAME_MARK: u8 = 2;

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

    /// Returns no bytes for a login that consists only of names.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if self.has_only_names() && self.certificate.is_none() {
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
        Some(Grant {
            is_superuser,
            is_platform: bytes.contains(&PLATFORM_MARK),
            has_unproved_username: bytes.contains(&UNPROVED_USERNAME_MARK),
            is_verified,
            certificate,
            cert_pem,
            acts_as,
            attributes,
            acl,
            ..Grant::default()
        })
    }
}
