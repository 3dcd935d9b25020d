//! The ends of all that a port needs for TLS: its certificates with their chains, the CAs of its clients, and revocation lists.

use std::path::Path;
use std::time::Duration;

use config::secrets::concealed_url;
use openssl::x509::{X509, X509VerifyResult};

use super::certificates::read_chain;
use super::client_auth::Verifier;
use super::refusal::name_text;
use super::revocation::{ListSet, end_of, milliseconds};

/// The longest time by which a warning precedes an end.
const NOTICE_MAX: Duration = Duration::from_secs(30 * 86_400);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dated {
    /// The port's own certificate, or a CA above it.
    Chain,
    /// A CA that the port trusts.
    Authority,
    /// A CA that vouches for the server of an outgoing connection.
    ServerAuthority,
    List,
}

/// The end of a certificate or a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// The name of the port, as in [`super::installation::Certificate::listener`].
    pub user: String,
    pub kind: Dated,
    /// A path or a URL.
    pub file: String,
    /// The subject of a certificate, or the issuer of a list.
    pub name: String,
    /// Milliseconds since 1970.
    pub end: u64,
    /// The time before the end from which an operator should know.
    pub notice: Duration,
}

impl Expiry {
    /// Reads the ends of the files of a port. Without `trusts_all`, only those CAs count that are above its own certificates.
    pub fn of_files(user: &str, certfiles: &[&Path], cacertfile: Option<&Path>, trusts_all: bool) -> Vec<Expiry> {
        let read = |file: &Path| {
            Vec::from_iter(read_chain(file).into_iter().flatten().map(|it| (it, file.display().to_string())))
        };
        let mut chain = Vec::from_iter(certfiles.iter().flat_map(|file| read(file)));
        let all = cacertfile.map(read).unwrap_or_default();
        // A CA that was renewed with its key stands in for the earlier certificate.
        let is_renewed = |old: &X509| {
            let has_key =
                |new: &X509| old.public_key().and_then(|key| Ok(new.public_key()?.public_eq(&key))).unwrap_or(false);
            all.iter().any(|(new, _)| new.not_after() > old.not_after() && has_key(new))
        };
        let mut others = Vec::from_iter(all.iter().filter(|(it, _)| !is_renewed(it)).cloned());
        while let Some(at) =
            others.iter().position(|(ca, _)| chain.iter().any(|(it, _)| ca.issued(it) == X509VerifyResult::OK))
        {
            chain.push(others.remove(at));
        }
        let of_clients = others.iter().filter(|_| trusts_all).map(|it| (it, Dated::Authority));
        let expiry = |((it, file), kind): (&(X509, String), Dated)| Expiry {
            user: user.to_owned(),
            kind,
            file: file.clone(),
            name: name_text(it.subject_name()),
            end: milliseconds(it.not_after()),
            notice: NOTICE_MAX,
        };
        chain.iter().map(|it| (it, Dated::Chain)).chain(of_clients).map(expiry).collect()
    }

    /// A list may last only hours, and is replaced near its end. So its warning comes in the last tenth of its time.
    pub(super) fn of_lists(user: &str, set: &ListSet, origins: impl Iterator<Item = String>) -> Vec<Expiry> {
        let latest = set.lists.iter().zip(origins).filter(|(list, _)| !set.is_superseded(list));
        Vec::from_iter(latest.map(|(list, origin)| {
            Expiry {
                user: user.to_owned(),
                kind: Dated::List,
                file: origin,
                name: name_text(list.issuer_name()),
                end: end_of(list),
                notice: NOTICE_MAX
                    .min(Duration::from_millis(end_of(list).saturating_sub(milliseconds(list.last_update())) / 10)),
            }
        }))
    }
}

impl Verifier {
    /// Returns the ends of the revocation lists, and the addresses and issuers whose lists are missing.
    pub(super) fn expiries_and_missing(&self, user: &str) -> (Vec<Expiry>, Vec<String>) {
        let urls = || self.rules.revoked.iter().flat_map(|lists| &lists.urls);
        let shown =
            |origin: &String| if urls().any(|url| url == origin) { concealed_url(origin) } else { origin.clone() };
        let missing = urls().filter(|url| !self.origins.contains(url)).map(shown).chain(self.uncovered.lock().clone());
        (Expiry::of_lists(user, &self.lists, self.origins.iter().map(shown)), missing.collect())
    }
}
