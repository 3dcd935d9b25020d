//! Adds the constant headers of an action when its records are sent. So waiting records get a corrected token, and none is on disk.

use std::sync::Arc;

use super::request::Head;
use crate::delivery::{BoxFuture, Outcome, Record, Sink, SinkLimits};

pub(super) struct WithHeaders {
    pub head: Head,
    pub http: Arc<dyn Sink>,
}

impl Sink for WithHeaders {
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        let complete = |it: &Record| Record {
            data: self.head.complete(&it.data).into(),
            fallback: Box::default(),
            ..*it
        };
        let requests: Vec<_> = batch.iter().map(complete).collect();
        Box::pin(async move { self.http.send(lane, &requests).await })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        self.http.check()
    }

    fn limits(&self) -> SinkLimits {
        self.http.limits()
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        self.http.describe(data)
    }
}
