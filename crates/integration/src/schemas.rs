//! The compiled schemas of the cluster, and the aliases of Sparkplug's births, for rules and for the views of operators.

mod certifier;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, Guard};
pub use certifier::{Certifier, delete_certificates, records_births};
use mqtt::{Epoch, Message};
use node::{Node, RecordKind, RecordMap};
use parking_lot::Mutex;
use rules::Aliases;
use schemas::{Definition, Registry, Schema};

/// The id of a record is the qualified name, and its value a [`Definition`] as JSON.
pub const SCHEMAS: RecordKind = RecordKind("schemas1");
/// The cache of decoded births is emptied at this size. Each counts with its payload, its aliases and a fixed amount.
const BIRTHS_BYTES_MAX: usize = 32 << 20;
const BIRTH_BYTES: usize = 512;
/// A larger payload is not decoded for a view.
pub const VIEW_BYTES_MAX: usize = 1 << 20;

pub struct Schemas {
    node: Weak<Node>,
    registry: ArcSwap<Registry>,
    /// The records that `registry` has. Locked during a compilation.
    compiled: Mutex<RecordMap>,
    births: Mutex<Births>,
    unknown_metrics: AtomicU64,
}

#[derive(Default)]
struct Births {
    /// By the topic of the certificate.
    known: HashMap<String, (Message, Arc<Aliases>)>,
    bytes: usize,
}

impl Schemas {
    /// Has the stored schemas when it returns, and follows their changes.
    pub(crate) fn start(node: &Arc<Node>) -> Arc<Schemas> {
        let (changed, (registry, compiled, births, unknown_metrics)) =
            (node.watch_records(&[SCHEMAS]), Default::default());
        let schemas = Arc::new(Schemas { node: Arc::downgrade(node), registry, compiled, births, unknown_metrics });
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
        let (stored, mut all) = (node.records(SCHEMAS).all(), BTreeMap::new());
        for (name, value) in stored.iter() {
            let known = before.0.get(&**name).filter(|_| compiled.get(name) == Some(value)).cloned();
            let compile = || {
                let definition = serde_json::from_slice::<Definition>(value).map_err(|error| error.to_string())?;
                Schema::compile(definition).map(Arc::new).map_err(|(_, why)| why)
            };
            match known.map_or_else(compile, Ok) {
                Ok(schema) => drop(all.insert(name.to_string(), schema)),
                Err(why) => tracing::error!(schema = &**name, why, "a schema has no effect on this node"),
            }
        }
        self.registry.store(Arc::new(Registry(all)));
        *compiled = stored;
    }

    #[inline]
    pub fn registry(&self) -> Guard<Arc<Registry>> {
        self.registry.load()
    }

    /// The aliases of the birth that is retained at this topic. A birth does not hold for a message that was `received` before it.
    pub(crate) fn aliases(&self, certificate: &str, received: Option<Epoch>) -> Option<Arc<Aliases>> {
        let node = self.node.upgrade().filter(|node| records_births(&node.settings()))?;
        let (birth, _) = node.retained().find(certificate)?;
        if received.is_some_and(|at| at.0 < birth.view().created.0) {
            return None;
        }
        // The cache holds the message, so no other one has its address.
        let is_current = |(known, _): &&(Message, _)| std::ptr::eq(known.as_bytes(), birth.as_bytes());
        if let Some((_, aliases)) = self.births.lock().known.get(certificate).filter(is_current) {
            return Some(aliases.clone());
        }
        let decoded = Aliases::of_birth(birth.view().payload)
            .inspect_err(|why| tracing::warn!(certificate, %why, "a birth of Sparkplug does not decode"));
        let (aliases, mut births) = (Arc::new(decoded.unwrap_or_default()), self.births.lock());
        if births.bytes > BIRTHS_BYTES_MAX {
            *births = Births::default();
        }
        births.bytes += BIRTH_BYTES + birth.as_bytes().len() + aliases.bytes();
        births.known.insert(certificate.to_owned(), (birth, aliases.clone()));
        Some(aliases)
    }

    /// Logs the total each time that it has doubled.
    pub(crate) fn count_unknown_metrics(&self, topic: &str, count: u64) {
        let before = self.unknown_metrics.fetch_add(count, Ordering::Relaxed);
        let total = before + count;
        if total.leading_zeros() < before.leading_zeros() {
            tracing::warn!(
                topic,
                total,
                "metrics of Sparkplug have no name or no value: ask their edge node for a rebirth"
            );
        }
    }

    /// Returns a payload as JSON, or the reason why it does not decode. `None` if its topic has no schema.
    pub fn as_json(&self, topic: &str, payload: &[u8], received: Epoch) -> Option<Result<String, String>> {
        (payload.len() <= VIEW_BYTES_MAX).then_some(())?;
        let outcome = rules::payload_as_json(&self.registry(), topic, payload, |it| self.aliases(it, Some(received)))?;
        Some(outcome.map_err(|fault| fault.to_string()))
    }
}
