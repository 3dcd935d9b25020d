//! Traces of this node. They are opened here, and the shards write them.

use std::path::Path;
use std::sync::Arc;

use crate::api::traces::{TraceJson, Traces};
use crate::api::{Code, Refusal, Result};
use tokio::sync::MutexGuard;

use super::Operator;
use super::cluster_traces::AppliedTraces;
use super::follow::LastFollowed;
use node::measure::Measuring;
use node::shard::message::ShardCommand;
use node::trace::{Subject, TRACES_MAX, Trace};

/// The traces that this node writes.
#[derive(Default)]
pub(super) struct OpenTraces {
    /// Started on this node alone.
    own: Vec<Arc<Trace>>,
    /// Started on all nodes.
    pub cluster: AppliedTraces,
    /// The messages that an operator follows, or has followed last.
    pub followed: Option<LastFollowed>,
    /// The topics and subscriptions that are measured.
    pub measuring: Arc<Measuring>,
}

impl Traces for Operator {
    async fn traces(&self) -> Vec<TraceJson> {
        self.traces.lock().await.own.iter().map(|trace| trace_json(trace)).collect()
    }

    async fn start_trace(&self, wanted: TraceJson) -> Result<TraceJson> {
        let subject = Subject::parse(&wanted.kind, &wanted.name).map_err(Refusal::bad_parameter)?;
        let level = wanted.level.parse().map_err(|error: String| Refusal::bad_parameter(error))?;
        if wanted.file.is_empty() {
            return Err(Refusal::bad_parameter("a trace needs a file"));
        }
        let refusal = |error: &str, message: String| Refusal::new(Code::Unknown, error, message);
        let mut traces = self.traces.lock().await;
        if traces.own.iter().any(|trace| trace.subject == subject) {
            return Err(refusal("already", format!("{subject} is traced already")));
        }
        if traces.own.len() == TRACES_MAX {
            return Err(refusal("failed", format!("there are {TRACES_MAX} traces, and no more at a time")));
        }
        let trace = Trace::open(subject, level, Path::new(&wanted.file))
            .map_err(|error| refusal("failed", error.to_string()))?;
        let json = trace_json(&trace);
        traces.own.push(Arc::new(trace));
        self.send_traces(traces).await;
        Ok(json)
    }

    async fn stop_trace(&self, kind: String, name: String) -> Result<bool> {
        let subject = Subject::parse(&kind, &name).map_err(Refusal::bad_parameter)?;
        let mut traces = self.traces.lock().await;
        let before = traces.own.len();
        traces.own.retain(|trace| trace.subject != subject);
        let is_found = traces.own.len() < before;
        if is_found {
            self.send_traces(traces).await;
        }
        Ok(is_found)
    }
}

impl Operator {
    /// Sends the list of traces to all shards, and keeps it locked until they have it.
    pub(super) async fn send_traces(&self, traces: MutexGuard<'_, OpenTraces>) {
        let of_cluster = traces.cluster.running.values().filter_map(|(_, open)| open.clone());
        let all: Vec<_> = traces.own.iter().cloned().chain(of_cluster).collect();
        let following = traces.followed.as_ref().and_then(|last| last.following.clone());
        let command = |reply| ShardCommand::Trace {
            traces: all.clone(),
            following: following.clone(),
            measuring: traces.measuring.clone(),
            reply,
        };
        self.ask_all(command).await;
    }
}

fn trace_json(trace: &Trace) -> TraceJson {
    TraceJson {
        kind: trace.subject.kind().to_owned(),
        name: trace.subject.to_string(),
        level: trace.level.word().to_owned(),
        file: trace.path.display().to_string(),
    }
}
