//! A key set (JWKS) by URL. It is fetched when the first token names a key, then at an interval, and when a token names an unknown key.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use config::{ClientTls, Secret};
use net::http::Client;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::jwk;
use super::keys::Key;
use crate::methods::http::named::Endpoint;

/// Maximum size of a downloaded key set, in bytes.
const BYTES_MAX: usize = 1 << 20;
/// Minimum time before a token can trigger another fetch, so that tokens with made-up key ids cannot flood the server.
const PAUSE: Duration = Duration::from_secs(5);

/// Keys by their ids.
type Keys = HashMap<String, Arc<[Key]>>;

pub(crate) struct KeySet {
    source: Arc<KeySetFetcher>,
    interval: Duration,
    /// The task that refetches the key set periodically. It starts with the first request and ends on drop.
    renewal: Mutex<JoinSet<()>>,
}

/// Result of the search for a key.
pub(crate) enum KeyLookup {
    Found(Arc<[Key]>),
    /// The set has no such key.
    Unknown,
    /// The key is not among the cached keys, and fetching the current key set has failed.
    NotRenewed,
    /// The key set has never been fetched successfully. The text is the last error.
    NeverFetched(String),
}

struct KeySetFetcher {
    /// The URL without credentials, path and query string, for log and error messages.
    shown: String,
    origin: Origin,
    /// Ids and problems of the keys in the last set. Each is logged once.
    problems: Mutex<BTreeSet<(String, String)>>,
    /// The cached keys; `None` until the first successful fetch.
    keys: Mutex<Option<Arc<Keys>>>,
    /// Time and outcome of the last fetch. The lock is held during a fetch, so that only one runs at a time.
    last: tokio::sync::Mutex<Option<(Instant, Result<(), String>)>>,
}

enum Origin {
    /// A URL, and the time limit of its download.
    Plugin(Client, Secret, Duration),
    Named(Endpoint),
}

impl KeySet {
    /// # Errors
    /// The system's CA certificates cannot be read.
    pub fn of_plugin(url: &Secret, interval: Duration, timeout: Duration) -> Result<KeySet, String> {
        let text = url.reveal();
        let client = Client::new(text, &ClientTls::default()).map_err(|why| format!("auth.jwt.jwks: {why}"))?;
        // Hide the URL's query, which may hold a secret. If it contains `@`, that may be the end of a password, so hide the
        // whole URL.
        let (address, query) = text.split_once('?').unwrap_or((text, ""));
        let shown =
            if query.contains('@') { "auth.jwt.jwks".to_owned() } else { config::secrets::concealed_url(address) };
        Ok(KeySet::new(shown, Origin::Plugin(client, url.clone(), timeout), interval))
    }

    pub fn of_named(endpoint: Endpoint, interval: Duration) -> KeySet {
        KeySet::new(endpoint.shown().to_owned(), Origin::Named(endpoint), interval)
    }

    fn new(shown: String, origin: Origin, interval: Duration) -> KeySet {
        let (problems, keys, last, renewal) = Default::default();
        KeySet { source: Arc::new(KeySetFetcher { shown, origin, problems, keys, last }), interval, renewal }
    }

    /// Returns the keys with this id, or else all keys.
    ///
    /// # Errors
    /// The key set has never been fetched.
    pub async fn candidates(&self, id: Option<&str>) -> Result<Vec<Arc<[Key]>>, String> {
        let is_fetched = self.source.keys.lock().is_some();
        if id.is_some() || !is_fetched {
            match self.find(id.unwrap_or_default()).await {
                KeyLookup::Found(keys) if id.is_some() => return Ok(vec![keys]),
                KeyLookup::NeverFetched(why) => return Err(why),
                _ => {}
            }
        }
        Ok(self.source.keys.lock().iter().flat_map(|keys| keys.values().cloned()).collect())
    }

    /// Finds the keys with this id. An unknown id triggers a fetch, unless the last fetch was less than [`PAUSE`] ago.
    pub async fn find(&self, id: &str) -> KeyLookup {
        self.start_renewal();
        if let Some(keys) = self.source.get(id) {
            return KeyLookup::Found(keys);
        }
        let outcome = self.source.fetch(PAUSE).await;
        match (self.source.get(id), outcome) {
            (Some(keys), _) => KeyLookup::Found(keys),
            (None, Ok(())) => KeyLookup::Unknown,
            (None, Err(_)) if self.source.keys.lock().is_some() => KeyLookup::NotRenewed,
            (None, Err(why)) => KeyLookup::NeverFetched(why),
        }
    }

    /// Returns the cached keys with this id, without a fetch.
    pub fn cached_keys(&self, id: &str) -> Option<Arc<[Key]>> {
        self.source.get(id)
    }

    fn start_renewal(&self) {
        let mut renewal = self.renewal.lock();
        if renewal.is_empty() {
            let (source, interval) = (self.source.clone(), self.interval);
            renewal.spawn(async move {
                loop {
                    tokio::time::sleep(interval).await;
                    let _ = source.fetch(Duration::ZERO).await;
                }
            });
        }
    }
}

impl KeySetFetcher {
    fn get(&self, id: &str) -> Option<Arc<[Key]>> {
        self.keys.lock().as_ref()?.get(id).cloned()
    }

    /// Fetches the set, unless that was tried less than `pause` ago. Returns the outcome of the last fetch.
    async fn fetch(&self, pause: Duration) -> Result<(), String> {
        let mut last = self.last.lock().await;
        if let Some((at, outcome)) = &*last
            && at.elapsed() < pause
        {
            return outcome.clone();
        }
        let outcome = match self.download().await {
            Ok(keys) => {
                *self.keys.lock() = Some(Arc::new(keys));
                Ok(())
            }
            Err(why) => {
                let why = format!("the key set {} cannot be fetched: {why}", self.shown);
                tracing::warn!("{why}. Known keys stay in use");
                Err(why)
            }
        };
        *last = Some((Instant::now(), outcome.clone()));
        outcome
    }

    async fn download(&self) -> Result<Keys, String> {
        let body = match &self.origin {
            Origin::Plugin(client, url, timeout) => {
                client.get(url.reveal()).timeout(*timeout).send().await?.require_success()?.body(BYTES_MAX).await?
            }
            Origin::Named(endpoint) => endpoint.download().await?,
        };
        let set: Value = serde_json::from_slice(&body).map_err(|_| "the answer is no JSON")?;
        let entries = set.get("keys").and_then(Value::as_array).ok_or("the answer has no list `keys`")?;
        Ok(self.parse_entries(entries))
    }

    /// Reads the entries of a set, and logs new problems with them.
    fn parse_entries(&self, entries: &[Value]) -> Keys {
        let mut keys: HashMap<String, Vec<Key>> = HashMap::new();
        let mut problems = BTreeSet::new();
        for entry in entries {
            // The plugin never uses keys without an id, as in 4.4. A named source keeps them under the empty id.
            let Some(id) = entry["kid"].as_str().or(matches!(self.origin, Origin::Named(_)).then_some("")) else {
                problems.insert((String::new(), "it is not used: it has no kid".to_owned()));
                continue;
            };
            let found = jwk::parse_keys(entry).unwrap_or_else(|why| {
                problems.insert((id.to_owned(), format!("it is not used: {why}")));
                Vec::new()
            });
            if found.iter().any(Key::is_short_rsa_key) {
                problems.insert((id.to_owned(), "it has less than 2,048 bits and should be replaced".into()));
            }
            keys.entry(id.to_owned()).or_default().extend(found);
        }
        let mut logged = self.problems.lock();
        for (kid, problem) in problems.difference(&logged) {
            tracing::warn!(url = self.shown, kid, problem, "a key of the key set has a problem");
        }
        *logged = problems;
        keys.into_iter().map(|(id, keys)| (id, keys.into())).collect()
    }
}
