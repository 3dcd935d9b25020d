//! The parts of this crate in a running node.

use std::sync::Arc;

use node::Node;

use crate::delivery::Delivery;
use crate::rewriting::{Module, Rewriter, Subscriber};

/// A part that nobody has configured has no observer and no thread.
pub struct Integration {
    pub delivery: Delivery,
    pub rewriter: Module<Rewriter>,
    pub subscriber: Module<Subscriber>,
}

impl Integration {
    /// Starts the plugins that are switched on. Must be called on the control thread, before clients can connect.
    ///
    /// # Errors
    /// The plugin that cannot start, and the cause.
    pub fn start(node: &Arc<Node>) -> Result<Arc<Integration>, String> {
        let delivery = Delivery::new(node);
        Ok(Arc::new(Integration { delivery, rewriter: Module::start(node), subscriber: Module::start(node) }))
    }

    /// Sends or stores the last records. The clients have left, and the shards still run.
    pub async fn stop(&self) {
        self.delivery.stop().await;
    }
}
