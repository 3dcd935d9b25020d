//! Revocation lists from the addresses in verified client certificates (decisions/speed.md#client-certificates-and-revocation). Handshakes ask this
//! cache for lists, and a task of the node downloads them. Nothing here waits for the network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use openssl::x509::{X509, X509Crl, X509VerifyResult};
use openssl_sys as sys;
use parking_lot::Mutex;
use tokio::sync::Notify;
use x509_parser::prelude::{CRLDistributionPoints, DistributionPointName, FromDer, GeneralName, X509Extension};

use super::client_auth::parse_crls;
use super::crl_update::check_update;
use super::expiry::Expiry;
use super::ffi;
use super::revocation::ListSet;

/// Maximum size of one download.
pub const DOWNLOAD_BYTES_MAX: usize = 16 << 20;
/// Maximum size of all downloads in the cache.
const CACHE_BYTES_MAX: usize = 4 * DOWNLOAD_BYTES_MAX;
/// Maximum number of addresses that count in one certificate.
const POINTS_MAX: usize = 4;
/// Minimum time between a download and the next one that clients can cause.
const REQUEST_PAUSE: Duration = Duration::from_secs(5);
/// Time without a client after which a list raises no alarm, as its CA may have been retired.
const UNUSED_AFTER: Duration = Duration::from_secs(86_400);

/// The revocation lists of the distribution points that clients have used most recently.
#[derive(Default)]
pub struct CrlCache {
    state: Mutex<CacheState>,
    requested: Notify,
}

#[derive(Default)]
struct CacheState {
    entries: BTreeMap<DistributionPoint, CacheEntry>,
    capacity: usize,
    /// Number of downloads that have ended.
    downloads: u64,
    /// Number of downloads that have brought a new list.
    changes: u64,
}

/// The lists of one address, and the addresses of their delta lists.
#[derive(Default)]
pub struct Download {
    lists: ListSet,
    deltas: Vec<DistributionPoint>,
}

struct CacheEntry {
    lists: Arc<Download>,
    bytes: usize,
    /// True while handshakes wait for a download.
    is_requested: bool,
    has_failed: bool,
    tried_at: Instant,
    used_at: Instant,
}

/// The address of a list, and the authority that must have signed the list.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DistributionPoint {
    pub url: String,
    issuer: X509,
}

/// The revocation check of a client that has proved to own a trusted certificate.
pub(super) struct RevocationCheck {
    certificate: X509,
    points: Vec<DistributionPoint>,
    deltas: Vec<DistributionPoint>,
    /// [`CacheState::downloads`] when the check began to wait.
    waits_since: Option<u64>,
}

impl CrlCache {
    /// Sets the maximum number of distribution points.
    pub fn set_capacity(&self, capacity: usize) {
        let mut state = self.state.lock();
        state.capacity = capacity;
        while state.entries.len() > capacity && state.evict_one() {}
    }

    pub fn is_empty(&self) -> bool {
        self.state.lock().entries.is_empty()
    }

    pub fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    /// Waits until a handshake asks for a download.
    pub async fn next_request(&self) {
        self.requested.notified().await;
    }

    /// Returns the points to download, the requested ones first. `retry` is the interval after a failure.
    pub fn due(&self, every: Duration, retry: Duration) -> Vec<DistributionPoint> {
        let state = self.state.lock();
        let is_old = |entry: &CacheEntry| entry.tried_at.elapsed() >= if entry.has_failed { retry } else { every };
        let mut due: Vec<_> = state.entries.iter().filter(|(_, entry)| entry.is_requested || is_old(entry)).collect();
        due.sort_by_key(|(_, entry)| (!entry.is_requested, entry.tried_at));
        due.into_iter().map(|(point, _)| point.clone()).collect()
    }

    /// Stores the lists of a download, if they may replace the present ones. This takes a while for a long list.
    ///
    /// # Errors
    /// The reason why the download counts as failed.
    pub fn take_download(&self, point: &DistributionPoint, bytes: &[u8]) -> Result<(), String> {
        let mut lists = parse_crls(bytes).unwrap_or_default();
        lists.retain(|list| point.is_authentic(list));
        if lists.is_empty() {
            return Err("the answer has no list that the issuer has signed".into());
        }
        let present = self.state.lock().entries.get(point).map(|entry| entry.lists.clone()).unwrap_or_default();
        check_update(&lists, &present.lists.lists, std::slice::from_ref(&point.issuer))?;
        let der = lists[0].to_der().unwrap_or_default();
        let deltas = x509_parser::parse_x509_crl(&der).map(|(_, list)| delta_points(list.extensions(), &point.issuer));
        let is_new = present.lists.lists.first().and_then(|list| list.to_der().ok()).as_ref() != Some(&der);
        let download = Download { lists: ListSet::new(lists), deltas: deltas.unwrap_or_default() };
        self.finish_download(point, Some((download, bytes.len())));
        self.state.lock().changes += u64::from(is_new);
        Ok(())
    }

    /// Stores the lists of a download with its size. After a failure the previous lists stay until they expire.
    pub fn finish_download(&self, point: &DistributionPoint, download: Option<(Download, usize)>) {
        let mut state = self.state.lock();
        state.downloads += 1;
        let Some(entry) = state.entries.get_mut(point) else { return };
        (entry.tried_at, entry.has_failed) = (Instant::now(), download.is_none());
        if std::mem::take(&mut entry.is_requested) {
            entry.used_at = entry.tried_at;
        }
        if let Some((lists, bytes)) = download {
            (entry.lists, entry.bytes) = (lists.into(), bytes);
        }
        while state.entries.values().map(|entry| entry.bytes).sum::<usize>() > CACHE_BYTES_MAX && state.evict_one() {}
    }

    /// Returns whether a list in the cache revokes the first certificate of a verified path. Requests no download.
    pub(super) fn revokes(&self, path: &[X509]) -> bool {
        let Some(check) = RevocationCheck::new(path) else { return false };
        let full = Vec::from_iter(check.points.iter().filter_map(|point| self.lists_of(point)));
        let deltas =
            full.iter().flat_map(|it| &it.deltas).chain(&check.deltas).filter_map(|point| self.lists_of(point));
        full.iter().cloned().chain(deltas).any(|it| it.lists.revokes(&check.certificate))
    }

    /// Returns the ends of the lists, and the addresses that have failed to give a current one.
    pub fn expiries_and_missing(&self, user: &str) -> (Vec<Expiry>, Vec<String>) {
        let (state, mut ends, mut missing) = (self.state.lock(), Vec::new(), Vec::new());
        for (point, entry) in state.entries.iter().filter(|(_, entry)| entry.used_at.elapsed() < UNUSED_AFTER) {
            // An address that certificates carry is no secret.
            let url = point.url.clone();
            ends.extend(Expiry::of_lists(user, &entry.lists.lists, std::iter::repeat(url.clone())));
            missing.extend((entry.has_failed && !entry.lists.lists.has_current_list()).then_some(url));
        }
        (ends, missing)
    }

    fn lists_of(&self, point: &DistributionPoint) -> Option<Arc<Download>> {
        let mut state = self.state.lock();
        let entry = state.entries.get_mut(point)?;
        entry.used_at = Instant::now();
        Some(entry.lists.clone())
    }

    /// Asks for a download. Returns false if none will come.
    fn request(&self, point: &DistributionPoint) -> bool {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if !state.entries.contains_key(point) && state.entries.len() >= state.capacity && !state.evict_one() {
            return false;
        }
        let entry = state.entries.entry(point.clone()).or_insert_with(|| CacheEntry {
            lists: Arc::default(),
            bytes: 0,
            is_requested: true,
            has_failed: false,
            tried_at: now,
            used_at: now,
        });
        entry.is_requested |= entry.tried_at.elapsed() >= REQUEST_PAUSE;
        if entry.is_requested {
            self.requested.notify_one();
        }
        entry.is_requested
    }
}

impl std::fmt::Debug for CrlCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CrlCache").finish_non_exhaustive()
    }
}

impl CacheState {
    /// Removes the least recently used entry for which no handshake waits. Returns false if there is none.
    fn evict_one(&mut self) -> bool {
        let idle = self.entries.iter().filter(|(_, entry)| !entry.is_requested);
        let oldest = idle.min_by_key(|(_, entry)| entry.used_at).map(|(point, _)| point.clone());
        oldest.is_some_and(|point| self.entries.remove(&point).is_some())
    }
}

impl DistributionPoint {
    /// Returns whether the issuer has signed a list.
    pub fn is_authentic(&self, list: &X509Crl) -> bool {
        self.issuer.public_key().and_then(|key| list.verify(&key)).unwrap_or(false)
    }
}

impl RevocationCheck {
    /// `path` is verified, and begins with the client's certificate.
    pub fn new(path: &[X509]) -> Option<RevocationCheck> {
        let certificate = path.first()?;
        let (issuer, named) = (path.get(1).unwrap_or(certificate), certificate.crl_distribution_points());
        let names = named.iter().flatten().filter_map(|point| point.distpoint()?.fullname()).flatten();
        let der = certificate.to_der().ok()?;
        let deltas = x509_parser::parse_x509_certificate(&der).map(|(_, it)| delta_points(it.extensions(), issuer));
        Some(RevocationCheck {
            certificate: certificate.clone(),
            points: points_at(names.filter_map(|name| name.uri()), issuer),
            deltas: deltas.unwrap_or_default(),
            waits_since: None,
        })
    }

    /// Returns the verdict of the first current list. Without such a list the client waits for a download, or is refused.
    pub fn poll(&mut self, cache: &CrlCache) -> Poll<Result<(), X509VerifyResult>> {
        let downloads = Some(cache.state.lock().downloads);
        if self.waits_since == downloads {
            return Poll::Pending;
        }
        let mut refusal = ffi::verify_result(sys::X509_V_ERR_UNABLE_TO_GET_CRL);
        for point in &self.points {
            let Some(found) = cache.lists_of(point) else { continue };
            match found.lists.look_up(&self.certificate, &point.issuer) {
                Err(why) if why.as_raw() != sys::X509_V_ERR_CERT_REVOKED => refusal = why,
                Err(why) => return Poll::Ready(Err(why)),
                Ok(()) => return self.poll_deltas(&found, cache),
            }
        }
        let requests = self.points.iter().filter(|point| cache.request(point)).count();
        // A download that has ended since the look-up may have brought the list.
        if requests == 0 && downloads == Some(cache.state.lock().downloads) {
            return Poll::Ready(Err(refusal));
        }
        self.waits_since = downloads;
        Poll::Pending
    }

    /// Waits only for the first download of a delta list. If that fails, the full list decides (RFC 5280, 6.3.3).
    fn poll_deltas(&self, full: &Download, cache: &CrlCache) -> Poll<Result<(), X509VerifyResult>> {
        let mut verdict = Poll::Ready(Ok(()));
        for point in self.deltas.iter().chain(&full.deltas) {
            let is_tried = cache.state.lock().entries.get(point).is_some_and(|entry| !entry.is_requested);
            if !is_tried && cache.request(point) {
                verdict = Poll::Pending;
            } else if cache.lists_of(point).is_some_and(|delta| delta.lists.revokes(&self.certificate)) {
                return Poll::Ready(Err(ffi::verify_result(sys::X509_V_ERR_CERT_REVOKED)));
            }
        }
        verdict
    }
}

/// Keeps the web addresses. The case of their scheme does not count (RFC 5280, 7.4).
fn points_at<'a>(urls: impl Iterator<Item = &'a str>, issuer: &X509) -> Vec<DistributionPoint> {
    let point = |url: &str| {
        let (scheme, rest) = url.split_once("://")?;
        let scheme = ["http", "https"].into_iter().find(|it| it.eq_ignore_ascii_case(scheme))?;
        Some(DistributionPoint { url: format!("{scheme}://{rest}"), issuer: issuer.clone() })
    };
    urls.filter_map(point).take(POINTS_MAX).collect()
}

/// Returns the addresses in the extension Freshest CRL of a certificate or a list.
fn delta_points(extensions: &[X509Extension<'_>], issuer: &X509) -> Vec<DistributionPoint> {
    let freshest = extensions.iter().find(|it| it.oid.to_id_string() == "2.5.29.46");
    let Some(Ok((_, named))) = freshest.map(|it| CRLDistributionPoints::from_der(it.value)) else { return Vec::new() };
    let names = named.iter().flat_map(|point| match &point.distribution_point {
        Some(DistributionPointName::FullName(names)) => &names[..],
        _ => &[],
    });
    points_at(names.filter_map(|name| if let GeneralName::URI(url) = name { Some(*url) } else { None }), issuer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_limits_its_entries_its_bytes_and_its_downloads() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
        let issuer = X509::from_der(made.cert.der()).unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|url| DistributionPoint { url: url.into(), issuer: issuer.clone() });
        let cache = CrlCache::default();
        cache.set_capacity(2);
        assert_eq!([&a, &a, &b, &c].map(|point| cache.request(point)), [true, true, true, false]);
        assert_eq!(cache.due(Duration::MAX, Duration::MAX).len(), 2);
        cache.finish_download(&a, None);
        assert!(!cache.request(&a), "a failed server gets a pause");
        assert!(cache.request(&c) && cache.lists_of(&a).is_none());
        cache.finish_download(&b, Some((Download::default(), CACHE_BYTES_MAX)));
        cache.finish_download(&c, Some((Download::default(), 1)));
        assert_eq!([&b, &c].map(|point| cache.lists_of(point).is_some()), [false, true]);
    }
}
