//! Traces: files with all packets of a client, an address or a topic.

use std::path::Path;

use management::Admin;
use observe::packet_trace::{TRACES_MAX, Trace, TraceTarget};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/log/traces" traces, "Lists the traces of this node." -> Vec<TraceJson>;
    POST "/api/v4/log/traces" start, "Writes all packets of a client, an address or a topic to a file. Fields: type (clientid, topic, ip_address), name, file, level." (TraceJson) -> TraceJson;
    DELETE "/api/v4/log/traces/{type}/{name}" stop, "Stops a trace. Its file remains." -> Done;
};

/// `GET /log/traces`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TraceJson {
    /// `clientid`, `topic` or `ip_address`.
    #[serde(rename = "type")]
    pub kind: String,
    pub name: String,
    /// The lowest level that is written. Packets have the level `debug`.
    #[serde(default = "all_levels")]
    pub level: String,
    pub file: String,
}

fn all_levels() -> String {
    "all".into()
}

async fn traces(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::items(admin.traces.lock().await.own.iter().map(|(trace, _)| trace_json(trace)))
}

async fn start(admin: &Admin, request: Request) -> Result<Answer> {
    let wanted: TraceJson = request.body()?;
    let subject = TraceTarget::parse(&wanted.kind, &wanted.name).map_err(Refusal::bad_parameter)?;
    let level = wanted.level.parse().map_err(|error: String| Refusal::bad_parameter(error))?;
    if wanted.file.is_empty() {
        return Err(Refusal::bad_parameter("a trace needs a file"));
    }
    let refusal = |error: &str, message: String| Refusal::new(Code::Unknown, error, message);
    let mut traces = admin.traces.lock().await;
    if traces.own.iter().any(|(trace, _)| trace.subject == subject) {
        return Err(refusal("already", format!("{subject} is traced already")));
    }
    if traces.own.len() == TRACES_MAX {
        return Err(refusal("failed", format!("there are {TRACES_MAX} traces, and no more at a time")));
    }
    let trace =
        Trace::open(subject, level, Path::new(&wanted.file)).map_err(|error| refusal("failed", error.to_string()))?;
    let json = trace_json(&trace);
    traces.own.push((trace.clone(), admin.node.add_observer(trace)));
    Answer::data(&json)
}

async fn stop(admin: &Admin, request: Request) -> Result<Answer> {
    let (kind, name) = (request.path_part("type"), request.path_part("name"));
    let subject = TraceTarget::parse(&kind, &name).map_err(Refusal::bad_parameter)?;
    let mut traces = admin.traces.lock().await;
    let before = traces.own.len();
    traces.own.retain(|(trace, _)| trace.subject != subject);
    let is_found = traces.own.len() < before;
    Answer::ok_if(is_found, Refusal::not_found(format!("there is no trace of {kind} {name}")))
}

fn trace_json(trace: &Trace) -> TraceJson {
    TraceJson {
        kind: trace.subject.kind().to_owned(),
        name: trace.subject.to_string(),
        level: trace.level.as_str().to_owned(),
        file: trace.path.display().to_string(),
    }
}
