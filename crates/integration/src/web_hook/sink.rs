//! The sink of the web hook. A record is only a body, so waiting events get a corrected token, and no header is ever on disk.

use std::time::Duration;

use crate::delivery::{BoxFuture, Outcome, Record, Sink, SinkLimits};
use crate::sinks::http::{Head, HttpOptions, HttpSink};

/// Time for a connection and for an answer, as in 4.4.
const TIME_LIMIT: Duration = Duration::from_secs(5);

pub(super) struct WebServer {
    head: Head,
    http: HttpSink,
}

impl WebServer {
    pub(super) fn new(settings: &config::WebHook) -> Result<WebServer, String> {
        let own = settings.headers.iter().map(|(name, value)| (name.as_str(), value.reveal()));
        let headers =
            own.filter(|(name, _)| *name != "content-type").chain([("content-type", "application/json")]);
        let options = HttpOptions {
            url: settings.url.reveal().to_owned(),
            tls: settings.tls.clone(),
            pool_size: settings.pool_size,
            connect_timeout: TIME_LIMIT,
            request_timeout: TIME_LIMIT,
            is_pipelining: settings.pipelining,
        };
        Ok(WebServer {
            head: Head::new("POST", headers).map_err(|why| format!("web.hook.headers: {why}"))?,
            http: HttpSink::new(&options).map_err(|why| format!("web.hook.url or web.hook.ssl: {why}"))?,
        })
    }

    fn request<'a>(&self, body: &[u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
        buffer.clear();
        self.head.encode(body, buffer);
        buffer
    }
}

impl Sink for WebServer {
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        let mut buffer = Vec::new();
        let requests: Vec<_> = batch
            .iter()
            .map(|it| Record::new(it.key, it.created, self.request(&it.data, &mut buffer)))
            .collect();
        Box::pin(async move { self.http.send(lane, &requests).await })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        self.http.check()
    }

    fn limits(&self) -> SinkLimits {
        self.http.limits()
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        self.http.describe(self.request(data, &mut Vec::new()))
    }
}
