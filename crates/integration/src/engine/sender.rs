//! Turns the results of a rule into the records of an action.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use rules::{Escape, Template, Value};

use super::run::Run;
use crate::component::{Encoder, Origin};
use crate::delivery::{BoxFuture, Outcome, Probed, Record, Sink, SinkLimits, order_key};
use crate::form::Params;
use crate::record_id::RecordId;
use crate::sinks::data::{FOREIGN, Format, Reader, Writer};

const RECORD_ID: &str = "record_id";

pub(super) struct Sender {
    encoder: Box<dyn Encoder>,
    order_key: Option<Template>,
    /// A template has `${record_id}`.
    names_record_id: bool,
    pub sync_timeout: Option<Duration>,
}

impl Sender {
    pub fn new(encoder: Box<dyn Encoder>, params: &Params, resource: &Params) -> Result<Sender, String> {
        let order_key = Some(params.text("order_key")).filter(|text| !text.is_empty());
        Ok(Sender {
            encoder,
            order_key: order_key.map(|text| Template::new(text, Escape::Plain)).transpose()?,
            names_record_id: params.0.values().any(|value| value.to_string().contains(RECORD_ID)),
            sync_timeout: sync_timeout(params, resource),
        })
    }

    /// The sink for its records.
    pub fn sink(self: &Arc<Sender>, resource: Arc<dyn Sink>) -> Arc<dyn Sink> {
        Arc::new(Rendering { sender: self.clone(), sink: self.encoder.sink(resource) })
    }

    /// See [`Encoder::details`].
    pub fn details(&self, data: &[u8]) -> serde_json::Value {
        self.encoder.details(data)
    }

    /// Writes the data of a record, and returns its key.
    pub fn render(&self, run: &Run<'_>, record_id: RecordId, out: &mut Vec<u8>) -> Result<u64, String> {
        let (origin, mut result) = (Origin { record_id, ..run.origin }, Cow::Borrowed(run.result));
        if self.names_record_id
            && result.get(RECORD_ID).is_none()
            && let Value::Object(columns) = result.to_mut()
        {
            *columns.entry(RECORD_ID.as_bytes().into()) = origin.record_id.to_string().into();
        }
        let key = match &self.order_key {
            Some(template) => template.render(&result, out).map(|()| order_key(out.drain(..).as_slice()))?,
            None => order_key(origin.client_id.as_bytes()),
        };
        self.encoder.encode(&result, &origin, out).map(|()| key)
    }
}

/// The longest wait of an acknowledgement for the sink, if the action has the mode `sync`. With `at_least_once` it needs none.
fn sync_timeout(params: &Params, resource: &Params) -> Option<Duration> {
    match (params.text("insert_mode"), params.text("type")) {
        _ if params.is_at_least_once() => None,
        ("sync", _) => Some(Duration::from_millis(params.number("sync_timeout"))),
        (_, "sync") => Some(resource.duration("sync_timeout")),
        _ => None,
    }
}

/// The record of a result that its action cannot write. It has the result itself, so that it can be sent after a correction of the action.
pub(super) fn unrendered(run: &Run<'_>) -> Record {
    let mut data = Vec::new();
    let mut parts = Writer::new(Format::Unrendered, &mut data);
    parts.part(&run.encode());
    parts.part(&RecordId::next(run.now).0);
    Record::new(order_key(run.origin.client_id.as_bytes()), run.now, &data)
}

/// Renders such records with the latest version of their action, or rejects them.
struct Rendering {
    sender: Arc<Sender>,
    sink: Arc<dyn Sink>,
}

impl Rendering {
    fn render(&self, record: &Record) -> Result<Record, String> {
        let Some(mut parts) = Reader::new(Format::Unrendered, &record.data) else {
            return Ok(record.clone());
        };
        let (kept, mut data) = (parts.next().and_then(Value::decode).ok_or(FOREIGN)?, Vec::new());
        let id = parts.next().and_then(|bytes| bytes.try_into().ok()).ok_or(FOREIGN)?;
        self.sender.render(&Run::decode(&kept, record.created).ok_or(FOREIGN)?, RecordId(id), &mut data)?;
        Ok(Record::new(record.key, record.created, &data))
    }
}

impl Sink for Rendering {
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        if batch.iter().all(|record| Reader::new(Format::Unrendered, &record.data).is_none()) {
            return self.sink.send(lane, batch);
        }
        let mut rendered = Vec::new();
        let errors: Vec<_> = batch
            .iter()
            .map(|record| self.render(record).map(|record| rendered.push(record)).err())
            .collect();
        Box::pin(async move {
            let mut sent =
                if rendered.is_empty() { Vec::new() } else { self.sink.send(lane, &rendered).await }
                    .into_iter();
            errors
                .into_iter()
                .map(|error| error.map(Outcome::Rejected).or_else(|| sent.next()).unwrap_or(Outcome::Skipped))
                .collect()
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        self.sink.check()
    }

    fn probe(&self) -> BoxFuture<'_, Result<Probed, String>> {
        self.sink.probe()
    }

    fn limits(&self) -> SinkLimits {
        self.sink.limits()
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        let Some(mut parts) = Reader::new(Format::Unrendered, data) else { return self.sink.describe(data) };
        let kept = parts.next().and_then(Value::decode).unwrap_or_default();
        let result = Run::decode(&kept, mqtt::Epoch(0)).map(|run| run.result.to_json());
        serde_json::json!({ "target": "the result of the rule", "payload": result.unwrap_or_default() })
    }
}
