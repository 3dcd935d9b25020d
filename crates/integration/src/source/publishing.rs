//! Publishes the messages of another system, for sources and bridges.

use std::time::Duration;

use auth::TenantState;
use broker::delayed;
use mqtt::Message;
use node::{FullQueuePolicy, LifecyclePhase, Node, Publisher};
use tokio::time::sleep;

use super::channel::SourceChannel;
use crate::record_kinds::{RESOURCES, RULES};

const BUSY_PAUSE: Duration = Duration::from_millis(20);
const TENANT_PAUSE: Duration = Duration::from_millis(100);
/// Delay before a retry after a failed write. It is long, as connected subscribers get the messages again with each attempt.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

impl SourceChannel {
    /// Returns the messages that may be published. The others count as failed.
    pub(super) fn filter_publishable(&self, messages: &[Message]) -> Vec<Message> {
        let delays = self.node.settings().modules.delayed;
        let is_publishable = |message: &&Message| {
            let message = message.view();
            let topic = delayed::target_topic(message.topic).unwrap_or(message.topic);
            let why = if topic.split('/').next() == Some("$SYS") || broker::device_records::is_record_topic(topic) {
                "only this cluster publishes to $SYS: set a mount point"
            } else if mqtt::topic::has_discouraged_characters(topic) {
                "the topic has a control character, at which many subscribers close their connection"
            } else if delays && delayed::is_malformed(message.topic, message.created) {
                "the topic is no valid $delayed/SECONDS/TOPIC"
            } else {
                return true;
            };
            self.count_failed(format!("{:.200}: {why}", message.topic));
            false
        };
        messages.iter().filter(is_publishable).cloned().collect()
    }

    /// Like [`publish_until_confirmed`], and counts the messages for tenants in their usage (decisions/tenants.md#a-shortage-falls-on-one-tenant).
    ///
    /// A source that is set up for a tenant waits for that tenant: at its limits, and while it is not active. Any other source
    /// may serve many tenants, and must not stop for one. Its messages for a suspended tenant count as failed.
    pub(super) async fn publish_for_tenants(&self, messages: &[Message]) {
        fn owner(message: &Message) -> Option<&str> {
            mqtt::tenant::reserved_target(message.view().topic).and_then(mqtt::tenant::of)
        }
        let (node, publisher, mut admitted) = (&*self.node, &self.publisher, Vec::new());
        for mut run in messages.chunk_by(|first, second| owner(first) == owner(second)) {
            let Some(tenant) = owner(&run[0]) else {
                admitted.extend_from_slice(run);
                continue;
            };
            if !self.is_set_up_for(tenant) {
                if node.access_control().lists().tenant(tenant).is_some_and(|it| it.state != TenantState::Active) {
                    run.iter().for_each(|_| self.count_failed(format!("the tenant {tenant} is not active")));
                } else {
                    node.count_tenant_messages(tenant, run);
                    admitted.extend_from_slice(run);
                }
                continue;
            }
            publish_until_confirmed(node, publisher, &std::mem::take(&mut admitted)).await;
            while !run.is_empty() {
                let record =
                    node.access_control().lists().tenant(tenant).map(|it| (it.state, it.limits.max_publish_rate));
                let rate = record.and_then(|(_, rate)| rate).unwrap_or(u64::MAX);
                let (part, rest) = run.split_at(rate.min(run.len() as u64) as usize);
                if matches!(record, Some((TenantState::Active, _))) && node.admit_tenant_messages(tenant, part).is_ok()
                {
                    publish_until_confirmed(node, publisher, part).await;
                    run = rest;
                } else {
                    sleep(TENANT_PAUSE).await;
                }
            }
        }
        publish_until_confirmed(node, publisher, &admitted).await;
    }

    /// The prefix of a tenant is in the settings of a bridge, in those of a resource, or in a rule that republishes its messages.
    fn is_set_up_for(&self, tenant: &str) -> bool {
        let prefix = mqtt::tenant::qualify(tenant, "");
        if self.rules.is_none() {
            let own = format!("{}.", self.id);
            return self
                .node
                .settings()
                .values
                .iter()
                .any(|(key, value)| key.starts_with(&own) && value.contains(&prefix));
        }
        let has = |record: &[u8], text: &str| String::from_utf8_lossy(record).contains(text);
        self.node.records(RESOURCES).get(&self.id).is_some_and(|record| has(&record, &prefix))
            || self.node.records(RULES).all().values().any(|rule| has(rule, &prefix) && has(rule, &self.id))
    }
}

/// Retries publishing until all messages are confirmed. A starting, joining or stopping node accepts no messages, so the
/// external system keeps them meanwhile.
pub(crate) async fn publish_until_confirmed(node: &Node, publisher: &Publisher, mut messages: &[Message]) {
    let mut count = messages.len();
    while !messages.is_empty() {
        let (part, rest) = messages.split_at(count.min(messages.len()));
        if node.phase() != LifecyclePhase::Running || node.is_joining() {
            sleep(BUSY_PAUSE).await;
        } else if let Ok(receipt) = publisher.publish(part.to_vec(), FullQueuePolicy::New).await {
            if receipt.confirmed().await {
                (messages, count) = (rest, 2 * part.len());
            } else {
                sleep(FAILURE_PAUSE).await;
            }
        } else if part.len() > 1 && part.iter().any(|message| delayed::stored_target(message.view().topic).is_some()) {
            // Halves the batch, because the store of delayed messages may never have capacity for the whole batch.
            count = part.len() / 2;
        } else {
            sleep(BUSY_PAUSE).await;
        }
    }
}
