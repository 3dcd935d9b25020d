//! The components of this crate in a running node.

use std::sync::Arc;

use node::Node;

use crate::bridge::Bridges;
use crate::delivery::Delivery;
use crate::engine::Engine;
use crate::exhook::ExHook;
use crate::rewriting::{AutoSubscriber, Module, Rewriter};
use crate::schemas::{Certifier, Schemas};
use crate::web_hook::WebHook;

/// The rule engine, bridges, hooks and modules of a node. A component that is not configured has no observer and no thread.
pub struct Integration {
    pub bridges: Bridges,
    pub delivery: Delivery,
    pub engine: Arc<Engine>,
    pub exhook: Arc<ExHook>,
    pub rewriter: Module<Rewriter>,
    pub schemas: Arc<Schemas>,
    pub sparkplug: Module<Certifier>,
    pub subscriber: Module<AutoSubscriber>,
    pub web_hook: WebHook,
}

impl Integration {
    /// Starts the plugins that are switched on. Must be called on the control thread, before clients can connect.
    /// The queues of the plugins start sending after [`Delivery::resume`].
    ///
    /// # Errors
    /// A plugin cannot start. The error names the plugin and the cause.
    pub fn start(node: &Arc<Node>) -> Result<Arc<Integration>, String> {
        let delivery = Delivery::new(node);
        delivery.pause();
        let (web_hook, schemas) = (WebHook::start(node, &delivery), Schemas::start(node));
        let integration = Arc::new(Integration {
            engine: Engine::start(node, &delivery, &schemas),
            exhook: ExHook::start(node, &delivery)?,
            bridges: Bridges::new(node, &delivery),
            delivery,
            web_hook,
            rewriter: Module::start(node),
            schemas,
            sparkplug: Module::start(node),
            subscriber: Module::start(node),
        });
        let all = integration.clone();
        platform::task::spawn_local(async move { all.bridges.keep_covering_peers().await });
        Ok(integration)
    }

    /// The counters that the plugins add to the metrics of the node, as in EMQ X 4.4.
    pub fn counters(&self) -> Vec<(String, u64)> {
        [self.bridges.counters(), self.web_hook.counters(), self.exhook.counters()].concat()
    }

    /// Sends or stores the last records. Call this after the clients have disconnected, while the shards are still running.
    pub async fn stop(&self) {
        self.engine.sources.stop().await;
        self.web_hook.apply(None).await;
        self.exhook.apply(None).await;
        self.bridges.stop_forwarding().await;
        self.delivery.stop().await;
        self.bridges.disconnect().await;
    }
}
