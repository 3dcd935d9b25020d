//! Looks certificates up in revocation lists (decisions/speed.md#client-certificates-and-revocation).
//!
//! OpenSSL decides whether the lists cover a certificate: by their signature, dates and scope. That reads a whole list. So its verdict is
//! kept for all certificates of the same issuer and scope, and a handshake only searches for a serial number.

use std::collections::HashMap;

use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::error::ErrorStack;
use openssl::sha::Sha256;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::X509VerifyFlags;
use openssl::x509::{CrlStatus, X509, X509Crl, X509StoreContext, X509VerifyResult};
use openssl_sys as sys;
use parking_lot::Mutex;
use platform::Clock;
use x509_parser::oid_registry::OID_X509_EXT_CRL_DISTRIBUTION_POINTS;

use super::crl_update::has_issuer;
use super::ffi;

/// Maximum number of verdicts that are kept.
const SCOPES_MAX: usize = 4_096;

/// Full lists and delta lists.
#[derive(Default)]
pub(super) struct ListSet {
    pub lists: Vec<X509Crl>,
    /// The scopes that the lists cover, each with the time at which the next list expires.
    covered: Mutex<HashMap<[u8; 32], u64>>,
}

impl ListSet {
    pub fn new(lists: Vec<X509Crl>) -> ListSet {
        ListSet { lists, covered: Mutex::default() }
    }

    /// Returns whether a list revokes the certificate. A delta list only adds to the others, so a released certificate waits for
    /// the next full list.
    pub fn revokes(&self, certificate: &X509) -> bool {
        let now = Clock::epoch().0;
        let revokes = |list: &&X509Crl| matches!(list.get_by_cert(certificate), CrlStatus::Revoked(_));
        self.lists.iter().filter(revokes).any(|list| end_of(list) > now || !self.is_superseded(list))
    }

    /// True if the issuer has a list that is newer, and lasts longer. A delta list never takes the place of a full one.
    pub fn is_superseded(&self, list: &X509Crl) -> bool {
        let is_newer = |it: &&X509Crl| it.last_update() > list.last_update() && end_of(it) > end_of(list);
        let may_replace =
            |it: &X509Crl| has_issuer(it, list.issuer_name()) && (ffi::is_delta(list) || !ffi::is_delta(it));
        self.lists.iter().filter(is_newer).any(may_replace)
    }

    pub fn has_current_list(&self) -> bool {
        self.lists.iter().any(|list| end_of(list) > Clock::epoch().0)
    }

    /// Refuses a certificate that is revoked, or that no current full list covers. `issuer` has signed it.
    pub fn look_up(&self, certificate: &X509, issuer: &X509) -> Result<(), X509VerifyResult> {
        if self.revokes(certificate) {
            return Err(ffi::verify_result(sys::X509_V_ERR_CERT_REVOKED));
        }
        let (scope, now) = (scope_of(certificate, issuer), Clock::epoch().0);
        if scope.is_some_and(|scope| self.covered.lock().get(&scope).is_some_and(|until| now < *until)) {
            return Ok(());
        }
        self.ask_openssl(certificate, issuer).unwrap_or(Err(ffi::verify_result(sys::X509_V_ERR_UNSPECIFIED)))?;
        let (until, mut covered) = (self.lists.iter().map(end_of).filter(|end| *end > now).min(), self.covered.lock());
        if covered.len() == SCOPES_MAX {
            covered.clear();
        }
        covered.extend(scope.zip(until));
        Ok(())
    }

    fn ask_openssl(&self, certificate: &X509, issuer: &X509) -> Result<Result<(), X509VerifyResult>, ErrorStack> {
        let (mut store, chain) = (X509StoreBuilder::new()?, Stack::new()?);
        store.add_cert(issuer.clone())?;
        store.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::CRL_CHECK)?;
        // OpenSSL would take a delta list for a full one.
        self.lists
            .iter()
            .filter(|list| !ffi::is_delta(list))
            .try_for_each(|list| ffi::add_revocation_list(&mut store, list))?;
        X509StoreContext::new()?.init(&store.build(), certificate, &chain, |context| {
            Ok(if context.verify_cert()? { Ok(()) } else { Err(context.error()) })
        })
    }
}

/// A digest of all by which a list may cover one certificate and not another (RFC 5280, 5.2.5).
fn scope_of(certificate: &X509, issuer: &X509) -> Option<[u8; 32]> {
    let (der, mut digest) = (certificate.to_der().ok()?, Sha256::new());
    let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
    digest.update(&issuer.to_der().ok()?);
    digest.update(&[u8::from(parsed.is_ca())]);
    digest.update(parsed.get_extension_unique(&OID_X509_EXT_CRL_DISTRIBUTION_POINTS).ok()?.map_or(&[], |it| it.value));
    Some(digest.finish())
}

/// The time at which a list expires, in milliseconds since 1970.
pub(super) fn end_of(list: &X509Crl) -> u64 {
    list.next_update().map_or(u64::MAX, milliseconds)
}

pub(super) fn milliseconds(time: &Asn1TimeRef) -> u64 {
    let since = Asn1Time::from_unix(0).and_then(|start| start.diff(time));
    since.ok().and_then(|it| u64::try_from(i64::from(it.days) * 86_400 + i64::from(it.secs)).ok()).unwrap_or(0) * 1_000
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyIdMethod, KeyPair, date_time_ymd};

    use super::*;

    fn authority() -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    fn list_of(authority: &CertifiedIssuer<KeyPair>, revoked: u64) -> X509Crl {
        let since = date_time_ymd(2020, 1, 1);
        let params = rcgen::CertificateRevocationListParams {
            this_update: since,
            next_update: date_time_ymd(2999, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![rcgen::RevokedCertParams {
                serial_number: revoked.into(),
                revocation_time: since,
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        X509Crl::from_der(params.signed_by(authority).unwrap().der()).unwrap()
    }

    #[test]
    fn only_the_first_certificate_of_an_issuer_pays_for_the_signature_of_the_whole_list() {
        let ca = authority();
        let look_up = |set: &ListSet, serial: u64| {
            let mut params = CertificateParams::default();
            params.serial_number = Some(serial.into());
            params.distinguished_name.push(rcgen::DnType::CommonName, format!("device-{serial}"));
            let device = params.signed_by(&KeyPair::generate().unwrap(), &ca).unwrap();
            let [device, ca] = [device.der(), ca.der()].map(|der| X509::from_der(der).unwrap());
            set.look_up(&device, &ca).map_err(|why| why.as_raw())
        };
        let mut set = ListSet::new(vec![list_of(&ca, 9)]);
        assert_eq!([1, 9].map(|serial| look_up(&set, serial)), [Ok(()), Err(sys::X509_V_ERR_CERT_REVOKED)]);
        // The signature of this list is wrong, which only a new set finds out.
        set.lists = vec![list_of(&authority(), 9)];
        assert_eq!(look_up(&set, 2), Ok(()));
        assert!(look_up(&ListSet::new(set.lists), 2).is_err());
    }
}
