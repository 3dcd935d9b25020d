//! The parts of this crate in a running node.

use std::sync::Arc;

use node::Node;

use crate::delivery::Delivery;

/// A part that nobody has configured has no observer and no thread.
pub struct Integration {
    pub delivery: Delivery,
}

impl Integration {
    /// Starts the plugins that are switched on. Must be called on the control thread, before clients can connect.
    ///
    /// # Errors
    /// The plugin that cannot start, and the cause.
    pub fn start(node: &Arc<Node>) -> Result<Arc<Integration>, String> {
        let delivery = Delivery::new(node);
        Ok(Arc::new(Integration { delivery }))
    }

    /// Sends or stores the last records. The clients have left, and the shards still run.
    pub async fn stop(&self) {
        self.delivery.stop().await;
    }
}
