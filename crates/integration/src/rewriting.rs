//! The modules `emqx_mod_rewrite` and `emqx_mod_subscription`. Each registers an observer while it is enabled.

mod rewriter;
mod subscriber;

use std::sync::Arc;

use config::Modules;
use node::{Node, Observer, ObserverHandle};
use parking_lot::Mutex;

pub use rewriter::Rewriter;
pub use subscriber::AutoSubscriber;

/// An observer that is built from the settings of a module.
pub trait ModuleObserver: Observer + Clone {
    /// The name of the module.
    const NAME: &str;

    /// Builds the observer from the settings. An error names the key of the invalid setting.
    fn new(settings: &config::Rewriting) -> Result<Self, String>;

    /// Gives it the node on which it runs.
    fn attach(self, _node: &Arc<Node>) -> Self {
        self
    }
}

/// A module that runs as an observer.
pub struct Module<O: ModuleObserver> {
    node: Arc<Node>,
    running: Mutex<Option<ObserverHandle<O>>>,
}

impl<O: ModuleObserver> Module<O> {
    /// Starts the module with the current settings. Invalid settings are logged, and do not keep the node from starting.
    pub fn start(node: &Arc<Node>) -> Self {
        let module = Module { node: node.clone(), running: Mutex::default() };
        match module.prepare(&node.settings().modules) {
            Ok(observer) => module.apply(observer),
            Err(why) => tracing::error!(module = O::NAME, why, "a module has no effect until it is reloaded"),
        }
        module
    }

    /// Validates the settings and builds the observer, without applying it. Returns `None` if the module is off.
    pub fn prepare(&self, modules: &Modules) -> Result<Option<O>, String> {
        modules.loaded.is_on(O::NAME).then(|| Ok(O::new(&modules.rewriting)?.attach(&self.node))).transpose()
    }

    /// Applies the result of [`Module::prepare`]. Each shard switches from the old to the new settings atomically.
    pub fn apply(&self, observer: Option<O>) {
        match (&mut *self.running.lock(), observer) {
            (Some(running), Some(new)) => running.update(|old| *old = new),
            (running, new) => *running = new.map(|observer| self.node.add_observer(observer)),
        }
    }
}

/// True if inserting a client id or user name at this offset of a filter could match topics of other clients or of the
/// broker.
fn could_widen_filter(name: &str, offset: usize) -> bool {
    name.contains(['+', '#', '/', '\0']) || (offset == 0 && name.starts_with('$'))
}
