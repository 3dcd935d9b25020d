//! Certificate revocation lists that listeners fetch by HTTP: at the start, and then regularly. If a fetch fails, the previous
//! list stays in force until it expires.

use std::sync::Arc;
use std::time::Duration;

use config::value::without_login;
use config::{ClientTls, RevocationPace};
use net::http;
use net::tls::client_auth::parse_lists;
use tokio::task::JoinSet;

use crate::listeners::Listeners;

/// Maximum length of a list. Large authorities have tens of megabytes.
const LIST_BYTES_MAX: usize = 256 << 20;
/// Maximum time until a failed fetch is repeated.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Fetches all lists once and at the same time, as one silent server must not delay the others. Returns whether all succeeded.
pub async fn fetch(listeners: &Arc<Listeners>, pace: RevocationPace) -> bool {
    let mut fetching = JoinSet::new();
    for (at, url) in listeners.revocation_urls() {
        let (listeners, url) = (listeners.clone(), url.to_owned());
        fetching.spawn_local(async move {
            match download(&url, pace.limit).await {
                Ok(bytes) => listeners.update_revocation_list(at, &url, bytes).await,
                Err(why) => {
                    tracing::warn!(url = without_login(&url).0, why, "a revocation list cannot be fetched");
                    false
                }
            }
        });
    }
    fetching.join_all().await.into_iter().all(|fetched| fetched)
}

/// Fetches the lists regularly.
pub async fn refresh(listeners: Arc<Listeners>, pace: RevocationPace, mut is_complete: bool) {
    while listeners.revocation_urls().next().is_some() {
        let every = pace.every.max(Duration::from_secs(1));
        tokio::time::sleep(if is_complete { every } else { every.min(RETRY_MAX) }).await;
        is_complete = fetch(&listeners, pace).await;
    }
}

async fn download(url: &str, limit: Duration) -> Result<Vec<u8>, String> {
    let client = http::Client::new(url, &ClientTls::default())?;
    let answer = client.get(url).timeout(limit).send().await?;
    let bytes = answer.successful()?.body(LIST_BYTES_MAX).await?;
    // Parsing a long list must not block the control thread.
    let checked = tokio::task::spawn_blocking(move || parse_lists(&bytes).map(|_| bytes)).await;
    checked.ok().flatten().ok_or_else(|| "what comes is no revocation list".into())
}
