//! Counts or removes the data of tenants on this node. The dry run and the deletion share this code, so they agree.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{AccountKind, Latch, TenantRecord};
use integration::schemas::{BIRTHS, SCHEMAS};
use mqtt::tenant;
use node::{Node, RecordKind};
use protocols::lwm2m::store::name_from_key;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streaming::records::declarations;
use streaming::{NodeLog, Overview};
use tokio::task::{JoinSet, yield_now};

use crate::ClientScan;
use crate::access::accounts::former_key_mark;
use crate::access::records;
use crate::losses::count_in_shared_groups;
use crate::refusal::run_blocking;
use crate::streams::writer::delete_of_tenants;
use crate::traces::TRACES;

/// Number of entries that are read under one lock.
const STEP: usize = 1_000;
/// Maximum number of delayed messages that are deleted at the same time.
const DELETIONS_MAX: usize = 32;

/// The amount of data of a tenant.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantData {
    pub connections: u64,
    /// Sessions of connected and absent clients.
    pub sessions: u64,
    pub queued_messages: u64,
    pub retained_messages: u64,
    pub delayed_messages: u64,
    pub users: u64,
    pub acl_rules: u64,
    pub bans: u64,
    /// Users of the dashboard, and API keys.
    pub accounts: u64,
    pub traces: u64,
    /// LwM2M registrations, and the topic ids of MQTT-SN sessions.
    pub gateway_records: u64,
    #[serde(default)]
    pub streams_and_queues: u64,
    /// The messages, jobs and dead letters in these.
    #[serde(default)]
    pub stored_messages: u64,
    #[serde(default)]
    pub schemas: u64,
}

impl TenantData {
    /// Adds the data of another node, except for that which all nodes have.
    pub fn add_node(&mut self, other: &TenantData) {
        self.connections += other.connections;
        self.sessions += other.sessions;
        self.queued_messages += other.queued_messages;
        self.delayed_messages += other.delayed_messages;
    }
}

/// The data that a sweep has found, by tenant. A tenant without data has no entry.
pub type Found = BTreeMap<String, TenantData>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SweepMode {
    Count,
    Remove,
}

/// One pass over the data of some tenants. Its steps return `None` if the node stops or its disk fails.
pub struct Sweep<'a> {
    node: &'a Arc<Node>,
    /// Each tenant with a time in milliseconds since 1970. Sessions and delayed messages from that time on are left alone.
    tenants: Arc<BTreeMap<String, u64>>,
    mode: SweepMode,
    found: Found,
}

impl Sweep<'_> {
    /// Sweeps all data except the records of the tenants themselves.
    pub async fn all(node: &Arc<Node>, names: Vec<String>, mode: SweepMode) -> Option<Found> {
        let tenants = Arc::new(names.into_iter().map(|name| (name, u64::MAX)).collect());
        let mut sweep = Sweep { node, tenants, mode, found: Found::new() };
        // Sessions come first, as their wills become delayed and retained messages.
        sweep.sessions().await?;
        sweep.delayed().await?;
        for name in sweep.tenants.clone().keys() {
            sweep.retained(name).await;
            let topic_ids = sweep.records_of_clients(gateways::TOPIC_IDS, name).await?;
            if topic_ids > 0 {
                sweep.found.entry(name.clone()).or_default().gateway_records += topic_ids;
            }
            sweep.records_of_clients(BIRTHS, name).await?;
        }
        sweep.registrations().await?;
        sweep.declared().await?;
        sweep.records().await?;
        Some(sweep.found)
    }

    /// Removes the sessions and delayed messages that are older than the time of their tenant.
    pub async fn remove_older(node: &Arc<Node>, tenants: BTreeMap<String, u64>) -> Option<Found> {
        let mut sweep = Sweep { node, tenants: Arc::new(tenants), mode: SweepMode::Remove, found: Found::new() };
        sweep.sessions().await?;
        sweep.delayed().await?;
        Some(sweep.found)
    }

    /// Returns the counts of the tenant of a qualified name.
    fn counts(&mut self, qualified: &str) -> &mut TenantData {
        self.found.entry(tenant::of(qualified).unwrap_or_default().to_owned()).or_default()
    }

    async fn sessions(&mut self) -> Option<()> {
        let counted = self.tenants.keys().filter(|_| self.mode == SweepMode::Count).cloned();
        for name in Vec::from_iter(counted) {
            let owner = name.clone();
            let shared = count_in_shared_groups(self.node, move |it| tenant::of(it.identity.client_id) == Some(&owner));
            self.found.entry(name).or_default().queued_messages += shared.await?;
        }
        let tenants = self.tenants.clone();
        let mut scan = ClientScan::new(self.node, move |it| {
            let id = it.identity.client_id;
            is_selected(&tenants, id, it.created_at).then(|| (Arc::<str>::from(id), it.connected, it.waiting))
        });
        while let Some((shard, found)) = scan.next_batch().await.ok()? {
            for (id, is_connected, queued) in &found {
                let counts = self.counts(id);
                counts.sessions += 1;
                counts.connections += u64::from(*is_connected);
                counts.queued_messages += *queued as u64;
                if self.mode == SweepMode::Remove && *is_connected {
                    self.node.kick_client(id).await;
                }
            }
            if self.mode == SweepMode::Remove {
                self.node.end_absent_sessions(shard, found.into_iter().map(|(id, ..)| id).collect()).await?;
            }
        }
        Some(())
    }

    async fn delayed(&mut self) -> Option<()> {
        let mut next = Some(0);
        while let Some(first) = next {
            let (batch, mut deletions);
            ((batch, next), deletions) = (self.node.scan_delayed(first).await?, JoinSet::new());
            for (key, message) in batch {
                let view = message.view();
                if !is_selected(&self.tenants, view.topic, view.created.0) {
                    continue;
                }
                self.counts(view.topic).delayed_messages += 1;
                if self.mode == SweepMode::Remove {
                    // Each deletion waits for the Raft log, so several run together.
                    if deletions.len() == DELETIONS_MAX {
                        deletions.join_next().await;
                    }
                    let node = self.node.clone();
                    deletions.spawn(async move { node.delete_delayed(key).await });
                }
            }
            while deletions.join_next().await.is_some() {}
        }
        Some(())
    }

    async fn retained(&mut self, name: &str) {
        let prefix = tenant::qualify(name, "");
        let mut topics = Vec::from_iter(self.node.retained().find(&prefix).map(|_| prefix.clone()));
        let mut after = prefix.clone();
        loop {
            let next = self.node.retained().messages_after(Some(&after), STEP);
            topics.extend(next.iter().map(|it| it.view().topic.to_owned()).take_while(|it| it.starts_with(&prefix)));
            let Some(last) = topics.last() else { return };
            after.clone_from(last);
            self.counts(&prefix).retained_messages += topics.len() as u64;
            let batch = std::mem::take(&mut topics);
            if self.mode == SweepMode::Remove {
                self.node.delete_retained(batch).await;
            }
            yield_now().await;
        }
    }

    /// Returns the number of a tenant's records of one kind.
    async fn records_of_clients(&mut self, kind: RecordKind, name: &str) -> Option<u64> {
        let prefix = tenant::qualify(name, "");
        let (mut after, mut count) = (Arc::<str>::from(prefix.as_str()), 0);
        loop {
            let mut ids = self.node.records(kind).ids_after(&after, STEP);
            ids.retain(|id| id.starts_with(&prefix));
            let Some(last) = ids.last() else { return Some(count) };
            (after, count) = (last.clone(), count + ids.len() as u64);
            self.remove_records(ids.iter().map(|id| kind.key(id)).collect()).await?;
        }
    }

    async fn registrations(&mut self) -> Option<()> {
        let mut first = String::new();
        loop {
            let keys: Vec<String> = self
                .node
                .registrations()
                .iter_from_key(first.as_bytes())
                .take(STEP)
                .map(|it| it.0.to_owned())
                .collect();
            let Some(last) = keys.last() else { return Some(()) };
            first = format!("{last}\0");
            let mut written = None;
            for key in keys {
                if is_selected(&self.tenants, name_from_key(&key), 0) {
                    self.counts(name_from_key(&key)).gateway_records += 1;
                    written = (self.mode == SweepMode::Remove).then(|| self.node.write_registration(key.into(), None));
                }
            }
            match written {
                Some(written) => written.await.ok()?.then_some(())?,
                None => yield_now().await,
            }
        }
    }

    async fn declared(&mut self) -> Option<()> {
        let own =
            Vec::from_iter(declarations(self.node).into_iter().filter(|it| is_selected(&self.tenants, &it.name, 0)));
        if own.is_empty() {
            return Some(());
        }
        let overview = Overview::of(&NodeLog(self.node.clone()), own.iter().map(|it| it.id()).collect()).await;
        for declaration in &own {
            let (parts, counts) = (overview.parts(declaration).into_iter().flatten(), self.counts(&declaration.name));
            counts.streams_and_queues += 1;
            counts.stored_messages += parts.map(|it| it.count()).sum::<u64>();
        }
        if self.mode == SweepMode::Remove {
            delete_of_tenants(self.node, |name| self.tenants.contains_key(name)).await.ok()?;
        }
        Some(())
    }

    async fn records(&mut self) -> Option<()> {
        let (snapshot, tenants) = (self.node.snapshot_records().await.ok()?, self.tenants.clone());
        let traces = self.node.records(TRACES).all();
        let select = move || {
            let parsed = snapshot.entries().filter_map(|(key, value)| Some((key, TenantRecord::parse(key, value)?)));
            let own = parsed.filter(|(_, (name, it))| *it != TenantRecord::Tenant && tenants.contains_key(name));
            Vec::from_iter(own.map(|(key, parsed)| (key.to_vec(), parsed)))
        };
        let (mut keys, mut marks) = (Vec::new(), Vec::new());
        for (key, (name, content)) in run_blocking(select).await.ok()? {
            let counts = self.found.entry(name).or_default();
            match content {
                TenantRecord::Tenant => {}
                TenantRecord::User => counts.users += 1,
                TenantRecord::Account(_) => counts.accounts += 1,
                TenantRecord::Ban => counts.bans += 1,
                TenantRecord::Acl(rules) => counts.acl_rules += rules as u64,
            }
            if content == TenantRecord::Account(AccountKind::Application) && self.mode == SweepMode::Remove {
                marks.push((former_key_mark(&key), Some(b"{}".to_vec())));
            }
            keys.push(key);
        }
        records::write_many(self.node, marks).await.ok()?;
        for name in traces.keys() {
            if is_selected(&self.tenants, name, 0) {
                self.counts(name).traces += 1;
                keys.push(TRACES.key(name));
            }
        }
        for name in self.node.records(SCHEMAS).all().keys() {
            if is_selected(&self.tenants, name, 0) {
                self.counts(name).schemas += 1;
                keys.push(SCHEMAS.key(name));
            }
        }
        let closed =
            Vec::from_iter(self.node.access_control().lists().latches.tenants_with_closed_acl().map(str::to_owned));
        keys.extend(
            closed.iter().filter(|name| self.tenants.contains_key(*name)).map(|name| Latch::Acl(Some(name)).key()),
        );
        self.remove_records(keys).await
    }

    async fn remove_records(&self, keys: Vec<Vec<u8>>) -> Option<()> {
        if self.mode == SweepMode::Count {
            return Some(());
        }
        let removals = keys.into_iter().map(|key| (key, None)).collect();
        records::write_many(self.node, removals).await.ok()
    }
}

/// True if a name belongs to one of the tenants, and is older than its time.
fn is_selected(tenants: &BTreeMap<String, u64>, qualified: &str, created_at: u64) -> bool {
    tenant::of(qualified).and_then(|name| tenants.get(name)).is_some_and(|end| created_at < *end)
}
