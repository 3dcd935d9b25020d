//! Certificate revocation lists that listeners fetch by HTTP: at the start, and then regularly. If a fetch fails, the previous
//! list stays in force until it expires.

use std::sync::Arc;
use std::time::Duration;

use config::secrets::concealed_url;
use config::{ClientTls, RevocationPace};
use net::http;
use net::tls::client_auth::ClientAuth;
use tokio::task::JoinSet;

use super::Listeners;
use super::tls::ListenerTlsState;

/// Maximum size of a certificate revocation list. The lists of large authorities have tens of megabytes.
const LIST_BYTES_MAX: usize = 256 << 20;
/// Maximum time until a failed fetch is repeated.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Fetches all revocation lists concurrently, so that a silent server does not delay others. Returns whether all succeeded.
pub async fn fetch_all_crls(listeners: &Arc<Listeners>, pace: RevocationPace) -> bool {
    let mut fetching = JoinSet::new();
    let urls_of = |tls: Arc<ListenerTlsState>| {
        let urls = tls.revocation_lists().map(|lists| lists.urls.clone()).unwrap_or_default();
        urls.into_iter().map(move |url| (tls.id.clone(), tls.client_auth().cloned(), url))
    };
    for (id, rules, url) in listeners.tls_states().flat_map(urls_of) {
        let listeners = listeners.clone();
        fetching.spawn_local(async move {
            match download(&url, rules, pace.limit).await {
                Ok(bytes) => install_crl(&listeners, &id, &url, bytes.into()).await,
                Err(why) => {
                    tracing::warn!(url = concealed_url(&url), why, "a revocation list cannot be fetched");
                    false
                }
            }
        });
    }
    fetching.join_all().await.into_iter().all(|fetched| fetched)
}

/// Fetches the certificate revocation lists periodically.
pub async fn refresh_crls_periodically(listeners: Arc<Listeners>, pace: RevocationPace, mut is_complete: bool) {
    loop {
        let every = pace.every.max(Duration::from_secs(1));
        tokio::time::sleep(if is_complete { every } else { every.min(RETRY_MAX) }).await;
        is_complete = fetch_all_crls(&listeners, pace).await;
    }
}

/// Loads the revocation lists for new TLS settings, because valid clients would be refused without the lists. Lists that the
/// old TLS state `before` has are reused.
pub(super) async fn preload_crls(
    tls: &ListenerTlsState,
    before: Option<&ListenerTlsState>,
    limit: Duration,
) -> Result<(), String> {
    let Some(lists) = tls.revocation_lists() else { return Ok(()) };
    for url in &lists.urls {
        let failed = |why| format!("the revocation list {} cannot be fetched: {why}", concealed_url(url));
        let list = match before.and_then(|before| before.revocation_lists()?.fetched.crl_for_url(url)) {
            Some(list) => list,
            None => download(url, tls.client_auth().cloned(), limit).await.map_err(failed)?.into(),
        };
        lists.fetched.put(url, Some(list));
    }
    Ok(())
}

/// Installs a fetched revocation list. Returns false if a TLS file of the listener is unusable.
async fn install_crl(listeners: &Listeners, id: &str, url: &String, list: Arc<[u8]>) -> bool {
    let _changing = listeners.changing.lock().await;
    // The settings may have changed during the download.
    let Some(tls) = listeners.tls_states().find(|tls| tls.id == id) else { return true };
    let Some(lists) = tls.revocation_lists().filter(|lists| lists.urls.contains(url)) else { return true };
    if lists.fetched.put(url, Some(list.clone())) == Some(list) {
        return true;
    }
    let outcome = tls.reload().await;
    if let Err(why) = &outcome {
        let url = concealed_url(url);
        tracing::warn!(listener = %id, url, %why, "a revocation list may not count, as a file cannot be used");
    }
    outcome.is_ok()
}

async fn download(url: &str, rules: Option<ClientAuth>, limit: Duration) -> Result<Vec<u8>, String> {
    let client = http::Client::new(url, &ClientTls::default())?;
    let answer = client.get(url).timeout(limit).send().await?;
    let bytes = answer.require_success()?.body(LIST_BYTES_MAX).await?;
    // Parsing a long list must not block the control thread.
    let (url, rules) = (url.to_owned(), rules.unwrap_or_default());
    let checked = platform::task::spawn_blocking(move || rules.check_fetched(&url, &bytes).map(|()| bytes));
    checked.await.map_err(|why| why.to_string())?
}
