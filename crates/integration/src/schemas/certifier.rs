//! The module `emqx_mod_sparkplug`, which makes the broker *aware* (Sparkplug 3.0, chapter 10): it retains each birth as a certificate.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use broker::{ClientNames, Event, EventKind, InvalidRewrite, Rewritable, Rewritten, Selector, SelectorScope};
use mqtt::{Epoch, Message, MessageRef};
use node::{Node, Observer};
use schemas::sparkplug::{CERTIFICATES, NAMESPACE, Topic};

use crate::rewriting::ModuleObserver;

/// Maximum number of the levels of a mountpoint.
const MOUNT_LEVELS_MAX: usize = 4;

#[derive(Clone)]
pub struct Certifier {
    node: Weak<Node>,
    pending: VecDeque<Message>,
}

impl ModuleObserver for Certifier {
    const NAME: &str = "emqx_mod_sparkplug";

    fn new(_: &config::Rewriting) -> Result<Self, String> {
        Ok(Certifier { node: Weak::new(), pending: VecDeque::new() })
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
        let Some(birth) = Topic::parse(message.topic).filter(|it| it.is_birth() && !it.prefix.contains(CERTIFICATES))
        else {
            return;
        };
        let topic = &birth.certificate();
        let certificate = MessageRef { topic, retain: true, expiry: None, publisher: b"", ..**message };
        let is_refused = |node: Arc<Node>| node.retained().in_memory().check_limits(&certificate).is_err();
        // The earlier birth would give wrong names to the aliases, so it is deleted then.
        let payload = if self.node.upgrade().is_some_and(is_refused) { &[] } else { message.payload };
        self.pending
            .extend((topic.len() <= usize::from(u16::MAX)).then(|| MessageRef { payload, ..certificate }.to_message()));
    }

    /// Only the node itself, and an operator through the REST API, have no client id.
    fn rewrite(&self, original: Rewritable<'_>, by: ClientNames<'_>) -> Rewritten {
        match original {
            Rewritable::Topic(topic) if !by.client_id.is_empty() && topic.contains(CERTIFICATES) => Err(InvalidRewrite),
            _ => Ok(None),
        }
    }

    fn next_follow_up(&mut self) -> Option<Message> {
        self.pending.pop_front()
    }
}
