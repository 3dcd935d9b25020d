//! Downloads the revocation lists that verified client certificates name (decisions/speed.md#client-certificates-and-revocation).

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use config::secrets::concealed_url;
use config::{ClientTls, RevocationPace};
use net::http;
use net::tls::distribution_points::{CrlCache, DOWNLOAD_BYTES_MAX, DistributionPoint};
use platform::task::spawn_blocking;
use tokio::task::JoinSet;

/// All listeners share the lists, which outlast a change of their settings.
pub(crate) static CACHE: LazyLock<Arc<CrlCache>> = LazyLock::new(Arc::default);

/// Maximum number of concurrent downloads.
const DOWNLOADS_MAX: usize = 8;
/// Maximum time until a failed download is repeated.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Time between two searches for lists that need a refresh.
const TICK: Duration = Duration::from_secs(1);

/// Downloads the lists for which handshakes wait, and refreshes the others.
pub(crate) async fn download_when_due(pace: RevocationPace) {
    CACHE.set_capacity(pace.capacity);
    let (mut downloads, mut running, every) = (JoinSet::new(), Vec::new(), pace.every.max(TICK));
    loop {
        for point in CACHE.due(every, every.min(RETRY_MAX)) {
            if running.len() == DOWNLOADS_MAX || running.contains(&point) {
                continue;
            }
            running.push(point.clone());
            downloads.spawn_local(async move {
                if let Err(why) = download(point.clone(), pace.limit).await {
                    tracing::warn!(url = concealed_url(&point.url), why, "a revocation list cannot be fetched");
                    CACHE.finish_download(&point, None);
                }
                point
            });
        }
        tokio::select! {
            () = CACHE.next_request() => {}
            Some(Ok(ended)) = downloads.join_next() => running.retain(|point| *point != ended),
            () = tokio::time::sleep(TICK), if !CACHE.is_empty() => {}
        }
    }
}

async fn download(point: DistributionPoint, limit: Duration) -> Result<(), String> {
    let client = http::Client::new(&point.url, &ClientTls::default())?;
    let answer = client.get(&point.url).timeout(limit).send().await?;
    let bytes = answer.require_success()?.body(DOWNLOAD_BYTES_MAX).await?;
    // Parsing a long list must not block the control thread.
    spawn_blocking(move || CACHE.take_download(&point, &bytes)).await.map_err(|why| why.to_string())?
}
