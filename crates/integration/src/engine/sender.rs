//! Turns the results of a rule into the records of an action.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use rules::{Escape, Template, Value};

use super::run::ActionInput;
use crate::component::{Encoder, ResultOrigin};
use crate::delivery::{BoxFuture, Outcome, ProbeResult, Record, Sink, SinkLimits, order_key};
use crate::form::Params;
use crate::record_id::RecordId;
use crate::sinks::data::{FOREIGN, Format, PartReader, PartWriter};

const RECORD_ID: &str = "record_id";

pub(super) struct RecordRenderer {
    pub encoder: Box<dyn Encoder>,
    order_key: Option<Template>,
    /// Whether a template of the action uses `${record_id}`.
    names_record_id: bool,
    pub sync_timeout: Option<Duration>,
}

impl RecordRenderer {
    pub fn new(encoder: Box<dyn Encoder>, params: &Params, resource: &Params) -> Result<RecordRenderer, String> {
        let order_key = Some(params.text("order_key")).filter(|text| !text.is_empty());
        Ok(RecordRenderer {
            encoder,
            order_key: order_key.map(|text| Template::new(text, Escape::Plain)).transpose()?,
            names_record_id: params.0.values().any(|value| value.to_string().contains(RECORD_ID)),
            sync_timeout: sync_timeout(params, resource),
        })
    }

    /// Returns the sink for the records of this action, which wraps the sink of the resource.
    pub fn sink(self: &Arc<RecordRenderer>, resource: Arc<dyn Sink>) -> Arc<dyn Sink> {
        Arc::new(LateRenderingSink { sender: self.clone(), sink: self.encoder.sink(resource) })
    }

    /// Writes the data of a record to `out`, and returns the order key of the record.
    pub fn render(&self, run: &ActionInput<'_>, record_id: RecordId, out: &mut Vec<u8>) -> Result<u64, String> {
        let (origin, mut result) = (ResultOrigin { record_id, ..run.origin }, Cow::Borrowed(run.result));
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

/// Maximum time that an acknowledgement waits for the sink in the mode `sync`. With `at_least_once` it does not wait for the
/// sink.
fn sync_timeout(params: &Params, resource: &Params) -> Option<Duration> {
    match (params.text("insert_mode"), params.text("type")) {
        _ if params.is_at_least_once() => None,
        ("sync", _) => Some(Duration::from_millis(params.number("sync_timeout"))),
        (_, "sync") => Some(resource.duration("sync_timeout")),
        _ => None,
    }
}

/// Creates the record for a result that the action cannot render. It stores the result, to be sent once the action is fixed.
pub(super) fn unrendered_record(run: &ActionInput<'_>, place: &str) -> Record {
    let mut data = Vec::new();
    let mut parts = PartWriter::new(Format::Unrendered, &mut data);
    parts.write_part(&run.encode());
    parts.write_part(&run.origin.new_record_id(place, run.now).0);
    Record::new(order_key(run.origin.client_id.as_bytes()), run.now, &data)
}

/// A sink wrapper that retries failed template rendering with the action's current version, or rejects the record.
struct LateRenderingSink {
    sender: Arc<RecordRenderer>,
    sink: Arc<dyn Sink>,
}

impl LateRenderingSink {
    fn render(&self, record: &Record) -> Result<Record, String> {
        let Some(mut parts) = PartReader::new(Format::Unrendered, &record.data) else {
            return Ok(record.clone());
        };
        let (kept, mut data) = (parts.next().and_then(Value::decode).ok_or(FOREIGN)?, Vec::new());
        let id = parts.next().and_then(|bytes| bytes.try_into().ok()).ok_or(FOREIGN)?;
        self.sender.render(&ActionInput::decode(&kept, record.created).ok_or(FOREIGN)?, RecordId(id), &mut data)?;
        Ok(Record::new(record.key, record.created, &data))
    }
}

impl Sink for LateRenderingSink {
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        if batch.iter().all(|record| PartReader::new(Format::Unrendered, &record.data).is_none()) {
            return self.sink.send(lane, batch);
        }
        let mut rendered = Vec::new();
        let errors: Vec<_> =
            batch.iter().map(|record| self.render(record).map(|record| rendered.push(record)).err()).collect();
        Box::pin(async move {
            let mut sent =
                if rendered.is_empty() { Vec::new() } else { self.sink.send(lane, &rendered).await }.into_iter();
            errors
                .into_iter()
                .map(|error| error.map(Outcome::Rejected).or_else(|| sent.next()).unwrap_or(Outcome::Skipped))
                .collect()
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        self.sink.check()
    }

    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        self.sink.probe()
    }

    fn limits(&self) -> SinkLimits {
        self.sink.limits()
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        unrendered_input(data).map_or_else(|| self.sink.describe(data), describe_unrendered)
    }
}

/// Returns the value for [`ActionInput::decode`] that [`unrendered_record`] has stored.
pub(super) fn unrendered_input(data: &[u8]) -> Option<Value<'_>> {
    PartReader::new(Format::Unrendered, data)?.next().and_then(Value::decode)
}

pub(super) fn describe_unrendered(mut kept: Value<'_>) -> serde_json::Value {
    kept.replace_missing();
    serde_json::json!({ "target": "the result of the rule", "payload": kept.get("result").map(Value::to_json) })
}
