//! The web hook's sink. A record holds only the body, so queued events use the current headers, which are never on disk.

use std::sync::Arc;
use std::time::Duration;

use super::body::WITHHELD;
use crate::sinks::http::{ConstantHeadersSink, HttpOptions, HttpSink, RequestHead};

/// Timeout for opening a connection, as in EMQ X 4.4.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
const NO_TEXT: &str = "the payload is not UTF-8: set web.hook.body.encoding_of_payload_field = base64";

pub(super) fn open(settings: &config::WebHook) -> Result<ConstantHeadersSink, String> {
    if settings.request_timeout.is_zero() {
        return Err("web.hook.request_timeout must be longer than 0".into());
    }
    let own = settings.headers.iter().map(|(name, value)| (name.as_str(), value.reveal()));
    let headers = own.filter(|(name, _)| *name != "content-type").chain([("content-type", "application/json")]);
    let options = HttpOptions {
        url: settings.url.reveal().to_owned(),
        tls: settings.tls.clone(),
        pool_size: settings.pool_size,
        connect_timeout: CONNECT_LIMIT,
        request_timeout: settings.request_timeout,
        is_pipelining: settings.pipelining,
    };
    Ok(ConstantHeadersSink {
        head: RequestHead::new("POST", headers).map_err(|why| format!("web.hook.headers: {why}"))?,
        complete: RequestHead::encode,
        refused: (settings.encoding != config::PayloadEncoding::Base64).then_some((WITHHELD, NO_TEXT)),
        http: Arc::new(HttpSink::new(&options).map_err(|why| format!("web.hook.url or web.hook.ssl: {why}"))?),
    })
}
