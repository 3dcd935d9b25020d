//! The usage and the limits of tenants on this node (decisions/tenants.md#usage-and-limits).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use broker::CountedSession;
use broker::retained::counted_bytes;
use mqtt::{Message, MessageRef};

use super::Node;
use crate::shard::message::ShardCommand;
use crate::shard::view::ShardView;
use crate::tenants::{Limit, SessionCount, TenantMeter};

/// Slots that a shard visits between two turns.
const STEP_SLOTS: u32 = 1_024;

type SessionCounts = BTreeMap<String, SessionCount>;

/// The memory for the copy of a delayed message. Its content is on disk.
const DELAYED_MEMORY_BYTES: u64 = 150;

impl Node {
    /// Returns the meter of a tenant, and creates it if needed; `None` if there is no such tenant.
    pub fn open_tenant_meter(&self, tenant: &str) -> Option<Arc<TenantMeter>> {
        self.shared.tenants.open(tenant, &self.shared.access_control)
    }

    /// The condition that the limits of a tenant set for a login now.
    pub fn login_condition(&self, tenant: &str) -> Option<broker::LoginCondition> {
        Some(self.open_tenant_meter(tenant)?.login_condition(self.shared.memory.is_short()))
    }

    /// Returns the meter of a tenant that has been used.
    pub fn tenant_meter(&self, tenant: &str) -> Option<Arc<TenantMeter>> {
        self.shared.tenants.find(tenant)
    }

    /// Gives all meters the present limits of their tenants, and returns them, sorted by name.
    pub fn refresh_tenant_meters(&self) -> Vec<(Arc<str>, Arc<TenantMeter>)> {
        self.shared.tenants.refresh(&self.shared.access_control)
    }

    /// Returns the meters whose usage may have changed since the last call. So only one task may call this.
    pub fn take_changed_tenant_meters(&self) -> Vec<(Arc<str>, Arc<TenantMeter>)> {
        self.shared.tenants.take_changed()
    }

    /// Counts the persistent sessions and the subscriptions of all tenants into their meters, with the bytes that their `buffers` have in
    /// memory and on disk. Returns the number of slots that each shard has visited.
    pub async fn count_tenant_sessions(&self, buffers: Vec<(Box<str>, [u64; 2])>) -> u32 {
        self.shared.tenants.begin_census();
        let (mut all, mut from, mut has_more) = (SessionCounts::new(), 0, true);
        while std::mem::take(&mut has_more) {
            for (counts, goes_on) in
                self.query_all_shards(move |view| count_sessions(view, from..from + STEP_SLOTS)).await
            {
                has_more |= goes_on;
                counts.iter().for_each(|(tenant, count)| add_count(&mut all, tenant, *count));
            }
            from += STEP_SLOTS;
        }
        let delayed = self.shared.delayed.totals_of_tenants();
        let delayed = delayed.map(|(tenant, total)| (tenant, [total.messages * DELAYED_MEMORY_BYTES, total.bytes]));
        for (tenant, [memory_bytes, disk_bytes]) in delayed.chain(buffers) {
            add_count(&mut all, &tenant, SessionCount { memory_bytes, disk_bytes, ..SessionCount::default() });
        }
        self.shared.tenants.end_census(&all, &self.shared.access_control);
        from
    }

    /// Gives all sessions the present queue limits of their tenants.
    pub async fn renew_tenant_queues(&self) {
        self.refresh_tenant_meters();
        let mut from = 0;
        while self.ask_all(|reply| ShardCommand::RenewQueueLimits(from..from + STEP_SLOTS, reply)).await.contains(&true)
        {
            from += STEP_SLOTS;
        }
    }

    /// Counts messages that a feature is about to publish for a tenant. Their topics are qualified.
    ///
    /// # Errors
    /// The limit that refuses all of them. Nothing was counted.
    pub fn admit_tenant_messages(&self, tenant: &str, messages: &[Message]) -> Result<(), Limit> {
        let Some(meter) = self.open_tenant_meter(tenant) else { return Ok(()) };
        let views = || messages.iter().map(Message::view);
        let is_delayed = |message: &MessageRef<'_>| broker::delayed::stored_target(message.topic).is_some();
        let retained = views().filter(|message| message.retain && !is_delayed(message));
        let cost = cost_of(messages);
        let refusal = if meter.refuses_growth(self.shared.memory.is_short()) {
            Some(Limit::StoredBytes)
        } else if meter.limits().max_retained_bytes.is_some_and(|max| !self.retained().fits(tenant, retained, max)) {
            Some(Limit::RetainedBytes)
        } else if views().filter(is_delayed).count() as u64 > self.shared.delayed.capacity_of(tenant) {
            Some(Limit::DelayedMessages)
        } else {
            meter.exhausted_rate(cost, self.now())
        };
        if let Some(limit) = refusal {
            meter.record_hit(limit);
            return Err(limit);
        }
        meter.charge(cost);
        Ok(())
    }

    /// The same for messages that no limit may hold up.
    pub fn count_tenant_messages(&self, tenant: &str, messages: &[Message]) {
        self.open_tenant_meter(tenant).inspect(|meter| meter.charge(cost_of(messages)));
    }

    /// The memory limit of this node, and whether the largest tenants have to stop growing now.
    pub fn memory_for_tenants(&self) -> (u64, bool) {
        (self.shared.memory.used_and_limit().1, self.shared.memory.is_short())
    }
}

fn cost_of(messages: &[Message]) -> [u64; 2] {
    [messages.len() as u64, messages.iter().map(|message| counted_bytes(&message.view())).sum()]
}

/// Counts the sessions in `slots` of a shard and its replicas. Also returns whether higher slots remain.
fn count_sessions(view: ShardView<'_>, slots: Range<u32>) -> (SessionCounts, bool) {
    let mut counts = SessionCounts::new();
    let mut count = |session: CountedSession<'_>| {
        let one = SessionCount {
            persistent: session.is_persistent.into(),
            subscriptions: session.subscriptions as u64,
            memory_bytes: session.mailbox_bytes + (session.subscriptions * session.filter_bytes) as u64,
            replicated_bytes: session.replicated_bytes,
            disk_bytes: 0,
        };
        add_count(&mut counts, session.tenant, one);
    };
    let in_shard = view.shard.subscriptions().count_tenant_sessions(slots.clone(), &mut count, view.shard.directory());
    let in_replica = view.replica.is_some_and(|replica| replica.count_tenant_sessions(slots, &mut count));
    (counts, in_shard || in_replica)
}

fn add_count(counts: &mut SessionCounts, tenant: &str, more: SessionCount) {
    if let Some(count) = counts.get_mut(tenant) {
        count.persistent += more.persistent;
        count.subscriptions += more.subscriptions;
        count.memory_bytes += more.memory_bytes;
        count.replicated_bytes += more.replicated_bytes;
        count.disk_bytes += more.disk_bytes;
    } else {
        counts.insert(tenant.to_owned(), more);
    }
}
