//! The modules `emqx_mod_rewrite` and `emqx_mod_subscription`. Each has an observer while it is on.

mod rewriter;
mod subscriber;

use std::sync::Arc;

use config::Modules;
use node::{Node, Observation, Observer};
use parking_lot::Mutex;

pub use rewriter::Rewriter;
pub use subscriber::Subscriber;

/// An observer that the settings of a module describe.
pub trait Configured: Observer + Clone {
    /// The name of the module.
    const NAME: &str;

    /// Compiles the settings. An error names its key.
    fn new(settings: &config::Rewriting) -> Result<Self, String>;
}

/// One of the two modules in a running node.
pub struct Module<O: Configured> {
    node: Arc<Node>,
    running: Mutex<Option<Observation<O>>>,
}

impl<O: Configured> Module<O> {
    /// Applies the settings of the start. Invalid ones do not keep the node from starting.
    pub fn start(node: &Arc<Node>) -> Self {
        let module = Module { node: node.clone(), running: Mutex::default() };
        match module.prepare(&node.settings().modules) {
            Ok(observer) => module.apply(observer),
            Err(why) => tracing::error!(module = O::NAME, why, "a module has no effect until it is reloaded"),
        }
        module
    }

    /// Checks the settings, and changes nothing. `None`: the module is off.
    pub fn prepare(&self, modules: &Modules) -> Result<Option<O>, String> {
        modules.loaded.is_on(O::NAME).then(|| O::new(&modules.rewriting)).transpose()
    }

    /// Puts the result of [`Module::prepare`] in force. A shard goes from the old settings to the new ones in one step.
    pub fn apply(&self, observer: Option<O>) {
        match (&mut *self.running.lock(), observer) {
            (Some(running), Some(new)) => running.update(|old| *old = new),
            (running, new) => *running = new.map(|observer| self.node.observe(observer)),
        }
    }
}

/// True if a name at this offset of a filter could reach the topics of other clients, or those of the broker.
fn widens_filter(name: &str, offset: usize) -> bool {
    name.contains(['+', '#', '/', '\0']) || (offset == 0 && name.starts_with('$'))
}
