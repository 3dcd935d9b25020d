//! A *source* is a resource that brings messages from another system (ADR 0044). It has no actions, and runs on each node while it is
//! stored. A check or a test only opens it.

pub(crate) mod election;
mod inlet;
mod publishing;
mod running;

use std::any::Any;
use std::sync::Arc;

use serde_json::Value;

use crate::delivery::{BoxFuture, Order, Outcome, Record, Sink, SinkLimits};
pub use inlet::{Inlet, Report, SourceMetrics};
pub(crate) use publishing::{publish_safely, publishable};
pub(crate) use running::{RunningSource, Sources};

/// Its futures run on the thread `sinks`, and may be dropped at any time.
pub trait Source: Send + Sync {
    /// Takes messages until [`Inlet::ending`], and then has a short time to leave in order. It is called when the listeners are open
    /// and the former version of the resource has ended. It recovers from all errors by itself.
    fn run<'a>(&'a self, inlet: &'a Arc<Inlet>) -> BoxFuture<'a, ()>;

    /// Tests the connection. It takes no message, and does not disturb a run on any node.
    fn check(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// Returns a source as the result of [`crate::component::Open`].
pub fn resource(source: impl Source + 'static) -> Arc<dyn Sink> {
    Arc::new(SourceResource(Arc::new(source)))
}

/// The inverse of [`resource`]. `None` for any other resource.
pub(crate) fn of(resource: &dyn Sink) -> Option<Arc<dyn Source>> {
    (resource as &dyn Any).downcast_ref().map(|SourceResource(source)| source.clone())
}

/// No action accepts its type, so it never gets a record.
struct SourceResource(Arc<dyn Source>);

impl Sink for SourceResource {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async { vec![Outcome::Retry("the resource is a source".into()); batch.len()] })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        self.0.check()
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: 1, order: Order::ByLane }
    }

    fn describe(&self, _: &[u8]) -> Value {
        serde_json::json!({"target": "", "payload": ""})
    }
}
