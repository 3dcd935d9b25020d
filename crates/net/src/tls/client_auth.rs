//! Rules for the certificates of clients, the same in handshakes of rustls and of OpenSSL.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{
    X509, X509Crl, X509KeyUsage, X509PurposeId, X509Ref, X509StoreContext, X509StoreContextRef, X509VerifyResult,
};
use openssl_sys as sys;
use parking_lot::Mutex;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::certificates::{add_intermediates, openssl_error_text, read_chain};
use super::distribution_points::CrlCache;
use super::error::TlsError;
use super::revocation::ListSet;
use super::weak::{TlsWeaknesses, has_forgeable_signature};
use super::{ffi, refusal};

/// Rules for client certificates.
#[derive(Clone, Debug, Default)]
pub struct ClientAuth {
    /// PEM file with the CA certificates.
    pub cacertfile: PathBuf,
    /// Number of CA certificates that are trusted, counted from the end of the file; `None`: all.
    pub last: Option<usize>,
    /// Whether a chain must also lead to a root of the file.
    pub needs_root: bool,
    /// Whether the whole chain must be meant for clients, by the rules of OpenSSL.
    pub has_strict_purpose: bool,
    /// Whether clients without a certificate are refused.
    pub required: bool,
    /// Maximum number of intermediate certificates.
    pub depth: usize,
    /// Object identifiers of extended key usages that a certificate must have.
    pub usages: Vec<String>,
    /// Revocation lists; `None`: revocation is not checked.
    pub revoked: Option<RevocationLists>,
    /// Whether certificates with outdated cryptography (SHA-1, short RSA keys) are refused.
    pub refuse_weak: bool,
}

/// Sources of certificate revocation lists.
#[derive(Clone, Debug, Default)]
pub struct RevocationLists {
    /// A file of certificate revocation lists (CRLs), PEM or DER.
    pub file: Option<PathBuf>,
    /// URLs from which CRLs are fetched.
    pub urls: Vec<String>,
    /// The CRLs that were fetched from `urls`.
    pub fetched: Arc<FetchedCrls>,
    /// `Some` if the certificates name their lists. Only a TLS stream makes that check, at the end of its handshake.
    pub of_certificates: Option<Arc<CrlCache>>,
}

/// Fetched certificate revocation lists (CRLs) by URL.
#[derive(Debug, Default)]
pub struct FetchedCrls(Mutex<BTreeMap<String, Arc<[u8]>>>);

impl FetchedCrls {
    pub fn crl_for_url(&self, url: &str) -> Option<Arc<[u8]>> {
        self.0.lock().get(url).cloned()
    }

    /// Replaces or removes the CRL of a URL. Returns the previous CRL.
    pub fn put(&self, url: &str, list: Option<Arc<[u8]>>) -> Option<Arc<[u8]>> {
        let mut all = self.0.lock();
        match list {
            Some(list) => all.insert(url.to_owned(), list),
            None => all.remove(url),
        }
    }
}

/// Verifies client certificates: the [`ClientAuth`] rules, with their CA and CRL files loaded.
pub struct Verifier {
    /// The trusted certificates.
    pub authorities: Vec<X509>,
    /// Checks chains: signatures, dates and depth.
    pub store: X509Store,
    pub rules: ClientAuth,
    /// The lists of the file come first.
    pub(super) lists: ListSet,
    /// The file or the URL of each list.
    pub(super) origins: Vec<String>,
    lists_of_file: usize,
    /// The issuer of the last client that no list has covered.
    pub(super) uncovered: Mutex<Option<String>>,
}

impl ClientAuth {
    /// Checks that a download may replace the list of its URL. This takes a while for a long list.
    ///
    /// # Errors
    /// The reason why the download counts as failed.
    pub fn check_fetched(&self, url: &str, bytes: &[u8]) -> Result<(), String> {
        let present =
            self.revoked.as_ref().and_then(|lists| parse_crls(&lists.fetched.crl_for_url(url)?)).unwrap_or_default();
        let authorities = read_chain(&self.cacertfile).map_err(|why| why.to_string())?;
        super::crl_update::check_update(
            &parse_crls(bytes).ok_or("what comes is no revocation list")?,
            &present,
            &authorities,
        )
    }

    pub fn build_verifier(&self) -> Result<Verifier, TlsError> {
        let broken = |why: ErrorStack| TlsError::Config(openssl_error_text(&why));
        let all = read_chain(&self.cacertfile)?;
        let authorities = self.select_trusted(all.clone())?;
        let mut store = X509StoreBuilder::new().map_err(broken)?;
        for authority in if self.needs_root { &all } else { &authorities } {
            store.add_cert(authority.clone()).map_err(broken)?;
        }
        let mut flags = X509VerifyFlags::TRUSTED_FIRST;
        flags.set(X509VerifyFlags::PARTIAL_CHAIN, !self.needs_root);
        let (lists, lists_of_file) =
            self.revoked.as_ref().map(RevocationLists::load_crls).transpose()?.unwrap_or_default();
        let (lists, origins) = lists.into_iter().unzip();
        let mut param = X509VerifyParam::new().map_err(broken)?;
        param.set_flags(flags).map_err(broken)?;
        // `Verifier::check_listener_rules` checks the purpose of the client's own certificate in any case.
        let purpose = if self.has_strict_purpose { X509PurposeId::SSL_CLIENT } else { X509PurposeId::ANY };
        param.set_purpose(purpose).map_err(broken)?;
        param.set_depth(i32::try_from(self.depth).unwrap_or(i32::MAX));
        store.set_param(&param).map_err(broken)?;
        let (store, lists, uncovered) = (store.build(), ListSet::new(lists), Mutex::default());
        Ok(Verifier { authorities, store, rules: self.clone(), lists, origins, lists_of_file, uncovered })
    }

    pub(super) fn crl_cache(&self) -> Option<&CrlCache> {
        self.revoked.as_ref()?.of_certificates.as_deref()
    }

    fn select_trusted(&self, mut all: Vec<X509>) -> Result<Vec<X509>, TlsError> {
        if let Some(last) = self.last {
            let skip = all.len().checked_sub(last).ok_or_else(|| TlsError::File {
                path: self.cacertfile.clone(),
                cause: format!("partial_chain needs {last} certificates in it"),
            })?;
            all.drain(..skip);
        }
        Ok(all)
    }
}

impl Verifier {
    /// Checks that its file of revocation lists may replace the one in use.
    pub(super) fn check_update_of(&self, present: &Verifier) -> Result<(), TlsError> {
        let Some(path) = self.rules.revoked.as_ref().and_then(|lists| lists.file.clone()) else { return Ok(()) };
        let [new, present] = [self, present].map(|it| &it.lists.lists[..it.lists_of_file]);
        super::crl_update::check_file_update(new, present, &read_chain(&self.rules.cacertfile)?)
            .map_err(|cause| TlsError::File { path, cause })
    }

    /// Verifies a certificate and its chain without an OpenSSL handshake.
    pub fn verify(&self, own: &X509, others: Vec<X509>) -> Result<(), X509VerifyResult> {
        self.verified_path(own, others).map(drop)
    }

    /// True if a list revokes the certificate of a connected client, or one of its CAs. The chain is in DER, and begins with that
    /// certificate. A missing or expired list revokes nothing.
    pub fn revokes(&self, chain: &[Vec<u8>]) -> bool {
        let path = Vec::from_iter(chain.iter().filter_map(|der| X509::from_der(der).ok()));
        let Some((own, others)) = path.split_first() else { return false };
        if self.rules.crl_cache().is_some() {
            // The cache finds a list by the issuer, which only a verified path has.
            return self.verify(own, others.to_vec()).is_err_and(|why| why.as_raw() == sys::X509_V_ERR_CERT_REVOKED);
        }
        self.lists.revokes(own) || self.has_revoked_authority(path)
    }

    /// Like [`Verifier::verify`]. Returns the path from the certificate to a trusted one.
    pub(super) fn verified_path(&self, own: &X509, others: Vec<X509>) -> Result<Vec<X509>, X509VerifyResult> {
        let run = || {
            let mut chain = Stack::new()?;
            others.into_iter().try_for_each(|other| chain.push(other))?;
            X509StoreContext::new()?.init(&self.store, own, &chain, |context| {
                let verdict =
                    if context.verify_cert()? { self.check_listener_rules(context) } else { Err(context.error()) };
                Ok(verdict.map(|()| path_of(context)).inspect_err(|_| refusal::note(own, context.current_cert())))
            })
        };
        run().unwrap_or_else(|_| verify_error(sys::X509_V_ERR_UNSPECIFIED))
    }

    /// Applies the listener's own rules to a certificate path that OpenSSL has found valid.
    pub fn check_listener_rules(&self, verified: &X509StoreContextRef) -> Result<(), X509VerifyResult> {
        let path = path_of(verified);
        // The signature on the trust anchor itself is never checked, so it may be weak.
        let (Some(own), Some((_, signed))) = (path.first(), path.split_last()) else {
            return verify_error(sys::X509_V_ERR_UNSPECIFIED);
        };
        if self.rules.needs_root && !path.iter().any(|it| self.authorities.contains(it)) {
            return verify_error(sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY);
        }
        // A client proves possession of its key by a signature (RFC 8446 §4.4.2.2).
        let may_sign = own.key_usage().is_none_or(|usage| usage.contains(X509KeyUsage::DIGITAL_SIGNATURE));
        if !may_sign || !self.has_required_usages(own) {
            return verify_error(sys::X509_V_ERR_INVALID_PURPOSE);
        }
        if has_forgeable_signature(verified) {
            return verify_error(sys::X509_V_ERR_CA_MD_TOO_WEAK);
        }
        for der in signed.iter().filter(|_| self.rules.refuse_weak).filter_map(|it| it.to_der().ok()) {
            match TlsWeaknesses::from_certificate(&der) {
                TlsWeaknesses { signature: true, .. } => return verify_error(sys::X509_V_ERR_CA_MD_TOO_WEAK),
                TlsWeaknesses { key: true, .. } => return verify_error(sys::X509_V_ERR_EE_KEY_TOO_SMALL),
                _ => {}
            }
        }
        if self.rules.revoked.is_some() && self.rules.crl_cache().is_none() {
            self.lists.look_up(own, path.get(1).unwrap_or(own)).inspect_err(|why| {
                if why.as_raw() == sys::X509_V_ERR_UNABLE_TO_GET_CRL {
                    *self.uncovered.lock() = Some(refusal::name_text(own.issuer_name()));
                }
            })?;
        }
        if self.rules.crl_cache().is_some_and(|cache| cache.revokes(&path)) || self.has_revoked_authority(path) {
            return verify_error(sys::X509_V_ERR_CERT_REVOKED);
        }
        Ok(())
    }

    /// Returns whether a CRL revokes one of the CA certificates in a chain (RFC 5280 §6.1.3). OpenSSL's `CRL_CHECK_ALL` is
    /// not used: it demands a CRL of the root, which many installations lack, and stops at the first CA that is in
    /// `cacertfile`.
    fn has_revoked_authority(&self, mut path: Vec<X509>) -> bool {
        if self.lists.lists.is_empty() {
            return false;
        }
        add_intermediates(&mut path, &self.authorities);
        path.iter().skip(1).any(|it| self.lists.revokes(it))
    }

    /// Returns whether a certificate may be used by clients and has all required usages. A certificate without an extended key
    /// usage fits any purpose, but not a listener that requires usages.
    fn has_required_usages(&self, certificate: &X509Ref) -> bool {
        let Ok(der) = certificate.to_der() else { return false };
        let Ok((_, certificate)) = X509Certificate::from_der(&der) else {
            return self.rules.usages.is_empty();
        };
        let Ok(Some(usage)) = certificate.extended_key_usage() else { return self.rules.usages.is_empty() };
        let usage = usage.value;
        let is_for_clients = usage.client_auth || usage.any;
        is_for_clients
            && self.rules.usages.iter().all(|oid| match oid.as_str() {
                "1.3.6.1.5.5.7.3.1" => usage.server_auth,
                "1.3.6.1.5.5.7.3.2" => usage.client_auth,
                "1.3.6.1.5.5.7.3.3" => usage.code_signing,
                "1.3.6.1.5.5.7.3.4" => usage.email_protection,
                "1.3.6.1.5.5.7.3.8" => usage.time_stamping,
                "1.3.6.1.5.5.7.3.9" => usage.ocsp_signing,
                other => usage.other.iter().any(|known| known.to_id_string() == other),
            })
    }
}

fn path_of(verified: &X509StoreContextRef) -> Vec<X509> {
    verified.chain().into_iter().flatten().map(X509Ref::to_owned).collect()
}

fn verify_error<T>(code: i32) -> Result<T, X509VerifyResult> {
    Err(ffi::verify_result(code))
}

impl RevocationLists {
    /// Returns the lists with their origins, and the number of those from the file.
    fn load_crls(&self) -> Result<(Vec<(X509Crl, String)>, usize), TlsError> {
        let mut lists = Vec::new();
        if let Some(path) = &self.file {
            let unfit = |cause: String| TlsError::File { path: path.clone(), cause };
            let bytes = std::fs::read(path).map_err(|why| unfit(why.to_string()))?;
            let found = parse_crls(&bytes).ok_or_else(|| unfit("it holds no revocation list".into()))?;
            lists.extend(found.into_iter().map(|list| (list, path.display().to_string())));
        }
        let (of_file, all) = (lists.len(), self.fetched.0.lock());
        for (url, bytes) in self.urls.iter().filter_map(|url| all.get_key_value(url)) {
            lists.extend(parse_crls(bytes).into_iter().flatten().map(|list| (list, url.clone())));
        }
        Ok((lists, of_file))
    }
}

/// Parses certificate revocation lists, PEM or DER. Returns `None` if there is no list, or if any list is invalid.
pub fn parse_crls(bytes: &[u8]) -> Option<Vec<X509Crl>> {
    let lists: Vec<_> = if bytes.windows(11).any(|window| window == b"-----BEGIN ") {
        CertificateRevocationListDer::pem_slice_iter(bytes).collect::<Result<_, _>>().ok()?
    } else {
        vec![CertificateRevocationListDer::from(bytes)]
    };
    let lists = lists.iter().map(|list| X509Crl::from_der(list).ok()).collect::<Option<Vec<_>>>()?;
    (!lists.is_empty() && lists.iter().all(ffi::has_known_version)).then_some(lists)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_revocation_lists_are_accepted() {
        assert!(parse_crls(b"").is_none() && parse_crls(b"<html>").is_none());
        let other = "-----BEGIN CERTIFICATE-----\nMA==\n-----END CERTIFICATE-----\n";
        assert!(parse_crls(other.as_bytes()).is_none());
    }
}
