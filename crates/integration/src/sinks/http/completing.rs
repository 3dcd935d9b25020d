//! Adds the constant parts of a request when its record is sent. So waiting records get a corrected token, and none is on disk.

use std::sync::Arc;

use super::request::Head;
use crate::delivery::{BoxFuture, Outcome, Probed, Record, Sink, SinkLimits};

pub struct Completing {
    pub head: Head,
    /// Appends the request for the data of a record.
    pub complete: fn(&Head, &[u8], &mut Vec<u8>),
    pub http: Arc<dyn Sink>,
}

impl Completing {
    fn request<'a>(&self, data: &[u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
        buffer.clear();
        (self.complete)(&self.head, data, buffer);
        buffer
    }
}

impl Sink for Completing {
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

    fn probe(&self) -> BoxFuture<'_, Result<Probed, String>> {
        self.http.probe()
    }

    fn limits(&self) -> SinkLimits {
        self.http.limits()
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        self.http.describe(self.request(data, &mut Vec::new()))
    }
}
