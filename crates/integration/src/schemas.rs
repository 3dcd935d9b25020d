//! The compiled schemas of the cluster, and the aliases of Sparkplug's births, for rules and for the views of operators.

mod births;
mod certifier;
mod history;
mod recorder;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, Guard};
pub use births::BIRTHS;
use births::Births;
pub use certifier::{Certifier, delete_certificates, keeps_certificates};
pub(crate) use history::Received;
use mqtt::Epoch;
use node::{Node, RecordKind, RecordMap};
use parking_lot::Mutex;
use recorder::Recorder;
use rules::Aliases;
use schemas::sparkplug::Topic;
use schemas::{Definition, Registry, Schema};

/// The id of a record is the qualified name, and its value a [`Definition`] as JSON.
pub const SCHEMAS: RecordKind = RecordKind("schemas1");
/// A larger payload is not decoded for a view.
pub const VIEW_BYTES_MAX: usize = 1 << 20;

pub struct Schemas {
    node: Weak<Node>,
    registry: ArcSwap<Registry>,
    /// The records that `registry` has. Locked during a compilation.
    compiled: Mutex<RecordMap>,
    /// The reasons why stored schemas are not in `registry`.
    errors: Mutex<BTreeMap<String, String>>,
    births: Arc<Births>,
    unknown_values: AtomicU64,
    unrecorded_births: AtomicU64,
}

impl Schemas {
    /// Has the stored schemas when it returns, and follows their changes. It records births from then on.
    pub(crate) fn start(node: &Arc<Node>) -> Arc<Schemas> {
        let changed = node.watch_records(&[SCHEMAS]);
        let schemas = Arc::new(Schemas {
            node: Arc::downgrade(node),
            registry: ArcSwap::default(),
            compiled: Mutex::default(),
            errors: Mutex::default(),
            births: Births::start(node),
            unknown_values: AtomicU64::new(0),
            unrecorded_births: AtomicU64::new(0),
        });
        node.add_observer(Recorder::new(&schemas)).detach();
        schemas.compile_changes();
        let own = schemas.clone();
        platform::task::spawn_local(async move {
            loop {
                changed.notified().await;
                own.update().await;
            }
        });
        schemas
    }

    /// Returns when the present records are in effect.
    pub async fn update(self: &Arc<Self>) {
        let (own, stored) = (self.clone(), self.node.upgrade().map(|node| node.records(SCHEMAS).all()));
        if self.compiled.try_lock().zip(stored).is_none_or(|(compiled, stored)| *compiled != stored) {
            drop(tokio::task::spawn_blocking(move || own.compile_changes()).await);
        }
    }

    fn compile_changes(&self) {
        let mut compiled = self.compiled.lock();
        let (Some(node), before) = (self.node.upgrade(), self.registry.load_full()) else { return };
        let (stored, mut all, mut errors) = (node.records(SCHEMAS).all(), BTreeMap::new(), BTreeMap::new());
        for (name, value) in stored.iter() {
            let known = before.0.get(&**name).filter(|_| compiled.get(name) == Some(value)).cloned();
            let compile = || {
                let definition = serde_json::from_slice::<Definition>(value).map_err(|error| error.to_string())?;
                Schema::compile(definition).map(Arc::new).map_err(|(_, why)| why)
            };
            match known.map_or_else(compile, Ok) {
                Ok(schema) => drop(all.insert(name.to_string(), schema)),
                Err(why) => {
                    tracing::error!(schema = &**name, why, "a schema has no effect on this node");
                    errors.insert(name.to_string(), why);
                }
            }
        }
        self.registry.store(Arc::new(Registry(all)));
        (*self.errors.lock(), *compiled) = (errors, stored);
    }

    #[inline]
    pub fn registry(&self) -> Guard<Arc<Registry>> {
        self.registry.load()
    }

    /// The reason why a stored schema has no effect on this node.
    pub fn error(&self, name: &str) -> Option<String> {
        self.errors.lock().get(name).cloned()
    }

    /// The aliases for a message to this topic that comes now, or that was `received` earlier.
    pub(crate) fn aliases(&self, topic: Topic<'_>, received: Option<Received>) -> Option<Arc<Aliases>> {
        self.births.aliases(topic, received)
    }

    pub(crate) fn count_unknown_values(&self, topic: &str, count: u64) {
        if let Some(total) = add_and_see_doubled(&self.unknown_values, count) {
            let advice = "values of payloads have no name, content or time: check their schema, or ask their edge node for a rebirth";
            tracing::warn!(topic, total, "{advice}");
        }
    }

    fn count_unrecorded_birth(&self, topic: &str, why: &str) {
        if let Some(total) = add_and_see_doubled(&self.unrecorded_births, 1) {
            tracing::warn!(topic, why, total, "a birth of Sparkplug is not recorded");
        }
    }

    /// The number of values that the decoders of rules have left without their name, content or time.
    pub fn unknown_values(&self) -> u64 {
        self.unknown_values.load(Ordering::Relaxed)
    }

    pub fn unrecorded_births(&self) -> u64 {
        self.unrecorded_births.load(Ordering::Relaxed)
    }

    /// Returns a payload as JSON, or the reason why it does not decode. `None` if its topic has no schema.
    pub fn as_json(&self, topic: &str, payload: &[u8], received: Epoch) -> Option<Result<String, String>> {
        (payload.len() <= VIEW_BYTES_MAX).then_some(())?;
        let aliases = |topic: Topic<'_>| self.aliases(topic, Some(Received::new(received, payload)));
        let outcome = rules::payload_as_json(&self.registry(), topic, payload, aliases)?;
        Some(outcome.map_err(|fault| fault.to_string()))
    }
}

/// Returns the total each time that it has doubled, so that the log stays short.
fn add_and_see_doubled(counter: &AtomicU64, count: u64) -> Option<u64> {
    let before = counter.fetch_add(count, Ordering::Relaxed);
    Some(before + count).filter(|total| total.leading_zeros() < before.leading_zeros())
}
