//! The sink of the web hook. A record is only a body, so waiting events get a corrected token, and no header is ever on disk.

use std::sync::Arc;
use std::time::Duration;

use crate::sinks::http::{Completing, Head, HttpOptions, HttpSink};

/// Time for a connection, as in 4.4.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

pub(super) fn open(settings: &config::WebHook) -> Result<Completing, String> {
    if settings.request_timeout.is_zero() {
        return Err("web.hook.request_timeout must be longer than 0".into());
    }
    let own = settings.headers.iter().map(|(name, value)| (name.as_str(), value.reveal()));
    let headers =
        own.filter(|(name, _)| *name != "content-type").chain([("content-type", "application/json")]);
    let options = HttpOptions {
        url: settings.url.reveal().to_owned(),
        tls: settings.tls.clone(),
        pool_size: settings.pool_size,
        connect_timeout: CONNECT_LIMIT,
        request_timeout: settings.request_timeout,
        is_pipelining: settings.pipelining,
    };
    Ok(Completing {
        head: Head::new("POST", headers).map_err(|why| format!("web.hook.headers: {why}"))?,
        complete: Head::encode,
        http: Arc::new(
            HttpSink::new(&options).map_err(|why| format!("web.hook.url or web.hook.ssl: {why}"))?,
        ),
    })
}
