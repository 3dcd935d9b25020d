//! Adds the constant parts of a request at send time. So buffered records use an updated token, and no token is stored on
//! disk.

use std::sync::Arc;

use super::request::RequestHead;
use crate::delivery::{BoxFuture, Outcome, ProbeResult, Record, Sink, SinkLimits};

pub struct ConstantHeadersSink {
    pub head: RequestHead,
    /// Builds the full request from the data of a record, and appends it to the buffer.
    pub complete: fn(&RequestHead, &[u8], &mut Vec<u8>),
    /// A record that begins with this byte is rejected with this cause.
    pub refused: Option<(u8, &'static str)>,
    pub http: Arc<dyn Sink>,
}

impl ConstantHeadersSink {
    fn build_full_request<'a>(&self, data: &[u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
        buffer.clear();
        (self.complete)(&self.head, data, buffer);
        buffer
    }
}

impl Sink for ConstantHeadersSink {
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        let mut buffer = Vec::new();
        let requests: Vec<_> = batch
            .iter()
            .take_while(|it| self.refused.is_none_or(|(mark, _)| it.data.first() != Some(&mark)))
            .map(|it| Record::new(it.key, it.created, self.build_full_request(&it.data, &mut buffer)))
            .collect();
        Box::pin(async move {
            let mut outcomes = match self.refused.filter(|_| requests.is_empty()) {
                Some((_, cause)) => vec![Outcome::Rejected(cause.into())],
                None => self.http.send(lane, &requests).await,
            };
            outcomes.resize(batch.len(), Outcome::Skipped);
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        self.http.check()
    }

    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        self.http.probe()
    }

    fn limits(&self) -> SinkLimits {
        self.http.limits()
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        self.http.describe(self.build_full_request(data, &mut Vec::new()))
    }
}
