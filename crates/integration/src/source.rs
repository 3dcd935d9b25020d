//! A *source* is a resource that brings in messages from another system (decisions/rules.md#cluster-links). It has no actions, and runs on each node
//! for as long as the resource exists. Validating or testing the resource opens it, but does not run it.

mod channel;
mod election;
mod publishing;
mod running;

use std::any::Any;
use std::sync::Arc;

use crate::delivery::{BoxFuture, KeyOrdering, Outcome, Record, Sink, SinkLimits};
pub(crate) use channel::{RemoteMessages, SourceRules};
pub use channel::{SourceChannel, SourceMetrics};
pub use election::SourceReport;
pub(crate) use publishing::publish_until_confirmed;
pub(crate) use running::{RunningSource, Sources};

/// A resource that brings in messages. Its futures run on the thread `sinks`, and may be dropped at any time.
pub trait Source: Send + Sync {
    /// Consumes messages until [`SourceChannel::wait_for_stop`] returns, and then has a short time to disconnect cleanly. It
    /// is called when the listeners are open and the previous version of the resource has stopped. It must recover from all
    /// errors itself.
    fn run<'a>(&'a self, channel: &'a Arc<SourceChannel>) -> BoxFuture<'a, ()>;

    /// Tests the connection, without consuming a message or disturbing the running source on any node.
    fn check(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// Wraps a source as a resource, so that a [`crate::component::OpenResourceFn`] can return it.
pub fn into_resource(source: impl Source + 'static) -> Arc<dyn Sink> {
    Arc::new(SourceResource(Arc::new(source)))
}

/// Returns the source that [`into_resource`] has wrapped, or `None` for any other resource.
pub(crate) fn as_source(resource: &dyn Sink) -> Option<Arc<dyn Source>> {
    (resource as &dyn Any).downcast_ref().map(|SourceResource(source)| source.clone())
}

/// A source in the form of a sink. No action accepts its resource type, so it never gets a record.
struct SourceResource(Arc<dyn Source>);

impl Sink for SourceResource {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async { vec![Outcome::Retry("the resource is a source".into()); batch.len()] })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        self.0.check()
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: 1, order: KeyOrdering::ByLane }
    }
}
