//! The module `emqx_mod_sparkplug`, which makes the broker *aware* (Sparkplug 3.0, chapter 10): it retains each birth as a certificate.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use broker::{ClientNames, Event, EventKind, InvalidRewrite, Rewritable, Rewritten, Selector, SelectorScope};
use mqtt::{Epoch, Message, MessageRef};
use node::{Node, Observer};
use schemas::sparkplug::{CERTIFICATES, NAMESPACE, Topic};

use super::Schemas;
use crate::rewriting::ModuleObserver;

/// Maximum number of the levels of a mountpoint.
const MOUNT_LEVELS_MAX: usize = 4;
/// Number of retained messages that are read under one lock.
const SCAN_STEP: usize = 1_000;

#[derive(Clone)]
pub struct Certifier {
    node: Weak<Node>,
    pending: VecDeque<Message>,
    /// The certificate that was published last, until it is known to be retained.
    published: Option<Message>,
}

impl ModuleObserver for Certifier {
    const NAME: &str = "emqx_mod_sparkplug";

    fn new(_: &config::Rewriting) -> Result<Self, String> {
        Ok(Certifier { node: Weak::new(), pending: VecDeque::new(), published: None })
    }

    fn attach(self, node: &Arc<Node>) -> Self {
        Certifier { node: Arc::downgrade(node), ..self }
    }
}

/// The filters behind any mountpoint, in any tenant.
fn everywhere(filters: &[String]) -> SelectorScope {
    let mounted = (0..=MOUNT_LEVELS_MAX).flat_map(|levels| filters.iter().map(move |it| "+/".repeat(levels) + it));
    SelectorScope::Topics(mounted.flat_map(|it| [mqtt::tenant::qualify("+", &it), it]).collect())
}

impl Observer for Certifier {
    fn selector(&self) -> Selector {
        let births = [format!("{NAMESPACE}+/NBIRTH/+"), format!("{NAMESPACE}+/DBIRTH/+/+")];
        Selector::new(&[EventKind::Published], everywhere(&births))
            .and(&[EventKind::Publishing], everywhere(&[format!("{CERTIFICATES}#"), "$delayed/#".to_owned()]))
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        let Event::Published { message, .. } = event else { return };
        let Some(birth) = Topic::of_original(message.topic).filter(Topic::is_birth) else { return };
        let topic = &birth.certificate();
        // A lifetime of its own exempts it from `retainer.expiry_interval`.
        let certificate = MessageRef { topic, retain: true, expiry: Some(u32::MAX), publisher: b"", ..**message };
        self.pending.extend((topic.len() <= usize::from(u16::MAX)).then(|| certificate.to_message()));
    }

    /// Only the node itself, and an operator through the REST API, have no client id.
    fn rewrite(&self, original: Rewritable<'_>, by: ClientNames<'_>) -> Rewritten {
        match original {
            Rewritable::Topic(topic) if !by.client_id.is_empty() && topic.contains(CERTIFICATES) => Err(InvalidRewrite),
            _ => Ok(None),
        }
    }

    fn next_follow_up(&mut self) -> Option<Message> {
        if let Some(deletion) = self.published.take().and_then(|it| self.deletion_if_refused(&it.view())) {
            return Some(deletion);
        }
        self.published = self.pending.pop_front();
        self.published.clone()
    }
}

impl Certifier {
    /// An earlier birth that has stayed retained would give wrong names to the aliases.
    fn deletion_if_refused(&self, certificate: &MessageRef<'_>) -> Option<Message> {
        let (retained, _) = self.node.upgrade()?.retained().find(certificate.topic)?;
        (retained.view().payload != certificate.payload)
            .then(|| MessageRef { payload: &[], ..*certificate }.to_message())
    }
}

/// True if these settings retain each birth.
pub fn keeps_certificates(settings: &config::Settings) -> bool {
    settings.retainer.enabled && settings.modules.loaded.is_on(Certifier::NAME)
}

/// Deletes all certificates. Once births are not retained, nobody can tell whether they are the latest. The records take over
/// the births that they lack.
pub async fn delete_certificates(node: &Node, schemas: &Schemas) {
    let mut last = None::<Message>;
    loop {
        let mut batch = node.retained().messages_after(last.as_ref().map(|it| it.view().topic), SCAN_STEP);
        let mut topics = Vec::new();
        for certificate in batch.iter().filter(|it| it.view().topic.contains(CERTIFICATES)) {
            let topic = certificate.view().topic;
            if let Err(why) = schemas.births.adopt(certificate) {
                schemas.count_unrecorded_birth(topic, &why);
            }
            topics.push(topic.to_owned());
        }
        if !topics.is_empty() {
            schemas.births.write().await;
        }
        node.delete_retained(topics).await;
        let Some(next) = batch.pop() else { return };
        last = Some(next);
    }
}
