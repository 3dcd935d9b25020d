//! OCSP stapling (RFC 6960): the authority's response about a listener's certificate is fetched regularly and sent along with the
//! certificate, so that clients need not ask. If a fetch fails, the previous response stays until it expires.

use std::time::{Duration, SystemTime};

use config::ClientTls;
use config::secrets::concealed_url;
use openssl::asn1::{Asn1GeneralizedTimeRef, Asn1Time};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::ocsp::{OcspBasicResponse, OcspCertId, OcspCertStatus, OcspFlag, OcspRequest, OcspResponse};
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::X509VerifyFlags;
use openssl::x509::{X509, X509VerifyResult};

use super::certificates::{openssl_error_text, read_chain};
use super::ffi;
use super::listener::OcspStapling;
use crate::http;

/// Maximum time until a failed fetch is repeated.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Seconds by which the clock of a responder may be ahead.
const SKEW_SECONDS: u32 = 300;
/// Lifetime assumed for an OCSP response without `nextUpdate`.
const OPEN_ENDED: Duration = Duration::from_secs(86_400);

/// Keeps a listener's OCSP response fresh: fetches it periodically, before it expires, and for each new certificate.
pub async fn run_refresh_loop(stapling: OcspStapling) {
    let mut certificates = stapling.staple.certificate.subscribe();
    loop {
        let certificate = certificates.borrow_and_update().clone();
        let wait = match fetch(&stapling, certificate).await {
            Ok(lifetime) => lifetime / 2,
            Err(why) => {
                let url = concealed_url(&stapling.url);
                tracing::warn!(url, why, "the state of a certificate cannot be had");
                RETRY_MAX
            }
        };
        let wait = wait.min(stapling.every).max(Duration::from_secs(1));
        let _ = tokio::time::timeout(wait, certificates.changed()).await;
    }
}

/// Fetches and stores an OCSP response. Returns the time until it expires.
async fn fetch(stapling: &OcspStapling, certificate: Option<X509>) -> Result<Duration, String> {
    let certificate = certificate.ok_or("the listener has no usable certificate")?;
    let issuers = read_chain(&stapling.issuer).map_err(|why| why.to_string())?;
    let issuer = issuers.into_iter().find(|it| it.issued(&certificate) == X509VerifyResult::OK);
    let issuer = issuer.ok_or_else(|| format!("{} is not the issuer of the certificate", stapling.issuer.display()))?;
    let query = OcspQuery { certificate, issuer };
    let request = query.encode_request().map_err(|why| openssl_error_text(&why))?;
    let client = http::Client::new(&stapling.url, &ClientTls::default())?;
    let post = client.post(&stapling.url).header("content-type", "application/ocsp-request").timeout(stapling.limit);
    let answer = post.body(request).send().await?;
    let response = answer.require_success()?.body(http::BODY_BYTES_MAX).await?;
    let lifetime = query.check_response(&response)?;
    stapling.staple.store_response(query.certificate, response, SystemTime::now() + lifetime);
    Ok(lifetime)
}

struct OcspQuery {
    certificate: X509,
    issuer: X509,
}

impl OcspQuery {
    /// The issuer is identified by SHA-1 hashes, which all responders understand.
    fn certificate_id(&self) -> Result<OcspCertId, ErrorStack> {
        OcspCertId::from_cert(MessageDigest::sha1(), &self.certificate, &self.issuer)
    }

    fn encode_request(&self) -> Result<Vec<u8>, ErrorStack> {
        let mut request = OcspRequest::new()?;
        request.add_id(self.certificate_id()?)?;
        request.to_der()
    }

    /// Checks a response as a client would (RFC 6960 §3.2), and returns the time until it expires.
    fn check_response(&self, der: &[u8]) -> Result<Duration, String> {
        let response = OcspResponse::from_der(der).map_err(|_| "the answer is no OCSP response")?;
        let refused = |_| format!("the responder refuses the request with status {}", response.status().as_raw());
        let response = response.basic().map_err(refused)?;
        self.verify_signer(&response)
            .map_err(|why| format!("the issuer has not signed the response: {}", openssl_error_text(&why)))?;
        let id = self.certificate_id().map_err(|why| openssl_error_text(&why))?;
        let found = response.find_status(&id).ok_or("the response is about another certificate")?;
        if found.status == OcspCertStatus::UNKNOWN {
            return Err("the responder does not know the certificate".into());
        }
        found
            .check_validity(SKEW_SECONDS, None)
            .map_err(|why| format!("the response is not current: {}", openssl_error_text(&why)))?;
        let lifetime = found.next_update().map_or(Some(OPEN_ENDED), time_until).ok_or("the response has expired")?;
        // A "revoked" response is stapled too: keeping the last good response would hide the revocation from clients.
        if found.status == OcspCertStatus::REVOKED {
            tracing::error!("the authority has revoked the certificate of a listener");
        }
        Ok(lifetime)
    }

    /// Verifies that the signer is the issuer, or a responder that the issuer has named.
    fn verify_signer(&self, response: &OcspBasicResponse) -> Result<(), ErrorStack> {
        let (mut store, mut known) = (X509StoreBuilder::new()?, Stack::new()?);
        store.add_cert(self.issuer.clone())?;
        store.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        known.push(self.issuer.clone())?;
        response.verify(&known, &store.build(), OcspFlag::TRUST_OTHER | OcspFlag::NO_EXPLICIT)
    }
}

/// Returns the duration until `time`; `None` if it has passed. The current second counts as elapsed.
fn time_until(time: &Asn1GeneralizedTimeRef) -> Option<Duration> {
    let left = Asn1Time::days_from_now(0).and_then(|now| now.diff(ffi::as_asn1_time(time))).ok()?;
    u64::try_from(i64::from(left.days) * 86_400 + i64::from(left.secs) - 1).ok().map(Duration::from_secs)
}
