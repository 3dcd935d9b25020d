//! The usage of each tenant in the cluster, as this node knows it, and this node's share of the limits (decisions/tenants.md#usage-and-limits).
//! `api/tenant_usage.rs` fetches the reports of the peers.

pub mod census;
pub mod history;
mod largest;
pub mod ledger;
pub mod report;
pub mod signals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use mqtt::Now;
use node::Node;
use node::tenants::{Limit, NodeUsage, TenantMeter};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use history::{History, UsageSample};
use largest::LargestTenants;
use ledger::{Ledgers, totals_of};
use report::{Changes, Cursor, Report, allowance};

/// Time between two reports of a node, and between two queries to each peer.
pub const ROUND_MS: u64 = 500;
/// A rate is the mean of this many rounds.
pub const RATE_ROUNDS: usize = 6;
/// An idle tenant gets only one of so many samples, as its retained messages change without its meter.
const IDLE_SAMPLES: usize = 20;
/// A tenant is at a limit for this time after the limit has refused or slowed a client.
const AT_LIMIT_MS: u64 = 10_000;
/// Maximum number of reports in a reply. Each has less than 900 bytes.
const REPORTS_MAX: usize = 1_000;
/// The memory of a session and of a subscription, besides their texts and messages.
const SESSION_BYTES: u64 = 500;
const SUBSCRIPTION_BYTES: u64 = 250;

/// The usage of a tenant on all running nodes. Messages and bytes count from its creation, also on nodes that are away.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TenantUsage")]
pub struct Usage {
    pub connections: u64,
    /// Sessions of connected and absent clients.
    pub sessions: u64,
    pub subscriptions: u64,
    pub retained_messages: u64,
    /// Topics, properties and payloads.
    pub retained_bytes: u64,
    pub messages_in: u64,
    pub messages_out: u64,
    /// Bytes of the published packets.
    pub bytes_in: u64,
    /// Bytes of all packets to the clients.
    pub bytes_out: u64,
    /// Published messages a second, in the last 3 s.
    pub publish_rate: f64,
    /// Published bytes a second, in the last 3 s.
    pub byte_rate: f64,
    /// The limits that are reached, or have refused or slowed a client in the last 10 s.
    pub at_limit: Vec<String>,
    /// Queued, retained and delayed messages, sessions and subscriptions.
    pub stored_bytes: u64,
}

/// The reports of all nodes about the tenants that have been used.
#[derive(Default)]
pub struct UsageTable {
    tenants: BTreeMap<Arc<str>, Box<TenantEntry>>,
    /// The last change of this node's reports.
    cursor: Cursor,
    peers: BTreeMap<String, PeerReports>,
    /// The tenants whose reports change by time alone. The others are *idle*, and wait for a change of their meter.
    active: BTreeMap<Arc<str>, Arc<TenantMeter>>,
    /// True if the next round has to visit the idle tenants too.
    needs_full_round: bool,
    /// The number of tenants with their own label.
    labels: usize,
    lacks_labels: bool,
    /// Selects the idle tenants of the next sample.
    sample_turn: usize,
    pub ledgers: Ledgers,
    /// For the memory and for the disk.
    largest: [LargestTenants; 2],
    /// The free and the total bytes of this node's disk, if they are known.
    pub disk_space: Option<(u64, u64)>,
    /// The tenants that a shortage refuses now.
    refused: Vec<Arc<str>>,
}

#[derive(Default)]
struct PeerReports {
    cursor: Cursor,
    /// Set if the next round has to fetch earlier changes again.
    retry_from: Option<Cursor>,
    reports: BTreeMap<String, Report>,
}

#[derive(Default)]
struct TenantEntry {
    own: Report,
    /// The number of the last change of `own`.
    change: u64,
    /// A join replaces it with one that counts from 0.
    meter: Weak<TenantMeter>,
    /// The received messages and bytes at the last rounds.
    readings: VecDeque<(Now, [u64; 2])>,
    at_limit_until: [Now; Limit::ALL.len()],
    /// Decided once, at the first use on this node, so that no counter moves between labels.
    has_label: Option<bool>,
    history: History,
    /// True if no report has changed since the last sample.
    is_sampled: bool,
}

impl TenantEntry {
    fn read_meter(&mut self, meter: &TenantMeter, now: Now) -> Report {
        let (usage, hits) = (meter.usage(), meter.take_hits());
        let received = [usage.messages_in, usage.bytes_in];
        if self.readings.is_empty() {
            self.readings.push_back((Now(now.0.saturating_sub(ROUND_MS)), [0; 2]));
        }
        if self.own.is_idle() {
            // The skipped rounds would have read the same counts.
            for ((at, _), rounds) in self.readings.iter_mut().rev().zip(1_u64..) {
                *at = Now(now.0.saturating_sub(rounds * ROUND_MS));
            }
        }
        let rates_since = |(at, before): (Now, [u64; 2])| {
            [0, 1].map(|n| received[n].saturating_sub(before[n]) as f64 * 1_000.0 / now.since(at).max(1) as f64)
        };
        let (rates, latest) = (rates_since(self.readings[0]), rates_since(self.readings[self.readings.len() - 1]));
        if self.readings.len() == RATE_ROUNDS {
            self.readings.pop_front();
        }
        self.readings.push_back((now, received));
        // A large message uses the rate long after it has passed.
        let repaid = meter.repayment_rates(now);
        let mut at_limit = 0;
        for (limit, until) in Limit::ALL.into_iter().zip(&mut self.at_limit_until) {
            if hits & limit.bit() != 0 {
                *until = now.plus(AT_LIMIT_MS);
            }
            at_limit |= if now < *until { limit.bit() } else { 0 };
        }
        Report {
            created_at: meter.created_at(),
            usage,
            rates,
            demands: [0, 1].map(|n| rates[n].max(latest[n]).max(repaid[n])),
            at_limit,
            is_refused: false,
            ledger: self.own.ledger,
            earlier: self.own.earlier,
        }
    }
}

impl UsageTable {
    /// Begins with the counts of the earlier runs. This blocks.
    pub fn load(node: &Node) -> UsageTable {
        let ledgers = Ledgers::load(&node.settings().node.data_dir);
        ledgers.names().for_each(|name| _ = node.open_tenant_meter(name));
        let cursor = Cursor { run: u64::from_be_bytes(platform::random::bytes()), change: 0 };
        UsageTable { cursor, needs_full_round: true, ledgers, ..UsageTable::default() }
    }

    /// Lets the next round visit all tenants, as their records have changed.
    pub fn note_changed_records(&mut self) {
        self.needs_full_round = true;
    }

    /// Renews the reports and the allowances of this node.
    pub fn measure(&mut self, node: &Node) {
        let (mut due, now) = (std::mem::take(&mut self.active), node.now());
        due.extend(node.take_changed_tenant_meters());
        if std::mem::take(&mut self.needs_full_round) {
            due = node.refresh_tenant_meters().into_iter().collect();
            self.tenants.retain(|name, _| due.contains_key(name));
            self.peers.values_mut().for_each(|peer| peer.reports.retain(|name, _| due.contains_key(name.as_str())));
            self.labels = self.tenants.values().filter(|entry| entry.has_label == Some(true)).count();
            self.ledgers.retain(|name| due.contains_key(name));
        }
        let labels_max = node.settings().access.tenant_labels_max;
        if self.labels < labels_max && self.lacks_labels {
            // The limit was raised.
            for entry in
                self.tenants.values_mut().filter(|it| it.has_label == Some(false)).take(labels_max - self.labels)
            {
                (entry.has_label, self.labels) = (Some(true), self.labels + 1);
            }
            self.lacks_labels = self.tenants.values().any(|entry| entry.has_label == Some(false));
        }
        for (name, meter) in due {
            self.renew_allowance(&name, &meter);
            let entry = self.tenants.entry(name.clone()).or_default();
            if entry.own.created_at != meter.created_at() || entry.meter.as_ptr() != Arc::as_ptr(&meter) {
                self.labels -= usize::from(std::mem::take(&mut **entry).has_label == Some(true));
                entry.meter = Arc::downgrade(&meter);
                let (ledger, earlier) = self.ledgers.own((&name, meter.created_at()));
                (entry.own.ledger, entry.own.earlier) = (Some(ledger), earlier);
            }
            let report = Report { is_refused: self.refused.contains(&name), ..entry.read_meter(&meter, now) };
            entry.is_sampled = false;
            if report != entry.own {
                self.cursor.change += 1;
                (entry.own, entry.change) = (report, self.cursor.change);
            }
            if entry.has_label.is_none() && report.usage != Default::default() {
                entry.has_label = Some(self.labels < labels_max);
                self.lacks_labels |= self.labels >= labels_max;
                self.labels += usize::from(self.labels < labels_max);
            }
            let totals = totals_of(&report.usage, report.earlier);
            self.ledgers.record_own((&name, report.created_at), report.ledger.unwrap_or_default(), totals);
            let is_full =
                meter.limits().max_stored_bytes.is_some_and(|max| self.usage(node, &name).stored_bytes >= max);
            let is_refused_by_peer = self.peer_reports(&name, report.created_at).any(|it| it.is_refused);
            meter.set_full(is_full || is_refused_by_peer);
            if is_full {
                meter.record_hit(Limit::StoredBytes);
            }
            if !report.is_idle() || is_full || is_refused_by_peer {
                self.active.insert(name, meter);
            }
        }
        self.name_largest(node);
    }

    /// The memory of a tenant on this node, its part of the disk, and the part of that which no shortage can cut.
    fn sizes_of(&self, node: &Node, name: &str, own: &Report) -> [u64; 3] {
        // Each node has all retained messages and routes, and most have the replicated sessions.
        let (all, retained) = (self.peer_reports(name, own.created_at).chain([own]), node.retained().total_of(name));
        let sum = |part: fn(&NodeUsage) -> u64| all.clone().map(|report| part(&report.usage)).sum::<u64>();
        let memory =
            sum(bytes_of_sessions) + own.usage.memory_bytes + retained.bytes + retained.messages * SUBSCRIPTION_BYTES;
        let kept = sum(|usage| usage.disk_bytes) + retained.bytes;
        [memory, kept + sum(|usage| usage.replicated_bytes), kept]
    }

    fn name_largest(&mut self, node: &Node) {
        let all = BTreeMap::from_iter(self.tenants.iter().map(|(name, it)| (name, self.sizes_of(node, name, &it.own))));
        let sizes = [0, 1].map(|at| {
            Vec::from_iter(all.iter().filter(|(_, it)| it[at] > 0).map(|(name, it)| ((*name).clone(), it[at])))
        });
        let memory = node.memory_for_tenants();
        let disk = largest::disk_for_tenants(self.disk_space, sizes[1].iter().map(|(_, size)| size).sum());
        let before = Vec::from_iter(self.largest.iter().flat_map(|it| it.named.clone()));
        let [in_memory, on_disk] = &mut self.largest;
        in_memory.update(&sizes[0], memory, node.now());
        on_disk.update(&sizes[1], disk, node.now());
        let mut refused = BTreeSet::new();
        for name in before.iter().chain(&in_memory.named).chain(&on_disk.named) {
            // A tenant whose queues fill the disk goes on, as they are cut.
            let keeps_much = all.get(name).is_some_and(|[.., kept]| largest::is_large(*kept, disk.0));
            let (is_largest, lacks_disk) =
                (in_memory.named.contains(name), disk.1 && keeps_much && on_disk.named.contains(name));
            node.tenant_meter(name).inspect(|meter| meter.set_largest(is_largest, lacks_disk));
            refused.extend((lacks_disk || (is_largest && memory.1)).then(|| name.clone()));
        }
        self.active.extend(refused.iter().filter_map(|name| Some((name.clone(), node.tenant_meter(name)?))));
        self.refused = refused.into_iter().collect();
    }

    /// Adds the present usage to the histories of the tenants that have changed, and of some others in turn.
    pub fn sample(&mut self, node: &Node, unix_secs: u64) {
        self.sample_turn = (self.sample_turn + 1) % IDLE_SAMPLES;
        let all = self.tenants.iter().enumerate();
        let due = all.filter(|(n, (_, entry))| !entry.is_sampled || n % IDLE_SAMPLES == self.sample_turn);
        for (name, usage) in Vec::from_iter(due.map(|(_, (name, _))| (name.clone(), self.usage(node, name)))) {
            let entry = self.tenants.get_mut(&name).expect("the name comes from this map");
            entry.history.add(usage.sample(unix_secs));
            entry.is_sampled = true;
        }
    }

    fn peer_reports<'a>(&'a self, name: &'a str, created_at: u64) -> impl Iterator<Item = &'a Report> + Clone {
        let reports = self.peers.values().filter_map(move |peer| peer.reports.get(name));
        reports.filter(move |report| report.created_at == created_at)
    }

    fn renew_allowance(&self, name: &str, meter: &TenantMeter) {
        meter.set_allowance(allowance(&meter.limits(), self.peer_reports(name, meter.created_at())));
    }

    /// Returns this node's reports that have changed after `known`, the earliest changes first.
    pub fn changes_after(&self, known: Cursor) -> Changes {
        let known = if known.run == self.cursor.run { known.change } else { 0 };
        let mut changed: Vec<_> = self.tenants.iter().filter(|(_, entry)| entry.change > known).collect();
        changed.sort_unstable_by_key(|(_, entry)| entry.change);
        let has_more = changed.len() > REPORTS_MAX;
        changed.truncate(REPORTS_MAX);
        let cursor = Cursor { change: changed.last().map_or(known, |(_, entry)| entry.change), ..self.cursor };
        Changes {
            cursor,
            has_more,
            reports: changed.iter().map(|(name, entry)| (name.to_string(), entry.own)).collect(),
        }
    }

    /// Returns the cursor with which a round begins to fetch from a peer.
    pub fn begin_fetch(&mut self, peer: &str) -> Cursor {
        let Some(known) = self.peers.get_mut(peer) else { return Cursor::default() };
        known.cursor = known.retry_from.take().unwrap_or(known.cursor);
        known.cursor
    }

    pub fn apply_changes(&mut self, node: &Node, peer: &str, changes: Changes) {
        let known = self.peers.entry(peer.to_owned()).or_default();
        let before = std::mem::replace(&mut known.cursor, changes.cursor);
        if before.run != changes.cursor.run {
            known.reports.clear();
            self.needs_full_round = true;
        }
        known.reports.extend(changes.reports.iter().cloned());
        let mut unknown = Vec::new();
        for (name, report) in &changes.reports {
            if let Some(entry) = self.tenants.get_mut(name.as_str()) {
                entry.is_sampled = false;
            }
            match node.open_tenant_meter(name) {
                Some(meter) => {
                    self.renew_allowance(name, &meter);
                    if report.created_at == meter.created_at() {
                        let ledger = report.ledger.unwrap_or(changes.cursor.run);
                        self.ledgers.record(
                            (name, report.created_at),
                            ledger,
                            totals_of(&report.usage, report.earlier),
                        );
                    }
                    self.active.insert(name.as_str().into(), meter);
                }
                None => unknown.push(name),
            }
        }
        // A report may come before the record of its tenant. It is fetched again, until one of the two nodes has caught up.
        if let Some(known) = self.peers.get_mut(peer).filter(|_| !unknown.is_empty()) {
            unknown.into_iter().for_each(|name| _ = known.reports.remove(name));
            known.retry_from.get_or_insert(before);
        }
    }

    /// Forgets the reports of all other peers.
    pub fn keep_peers(&mut self, running: &BTreeSet<String>) {
        self.needs_full_round |= self.peers.keys().any(|peer| !running.contains(peer));
        self.peers.retain(|peer, _| running.contains(peer));
    }

    pub fn usage(&self, node: &Node, name: &str) -> Usage {
        let retained = node.retained().total_of(name);
        let mut all = Usage {
            retained_messages: retained.messages,
            retained_bytes: retained.bytes,
            stored_bytes: retained.bytes,
            ..Usage::default()
        };
        let Some(meter) = node.tenant_meter(name) else { return all };
        let own = Report { usage: meter.usage(), ..self.tenants.get(name).map(|entry| entry.own).unwrap_or_default() };
        let mut at_limit = 0;
        for report in self.peer_reports(name, meter.created_at()).chain([&own]) {
            all.add(report);
            at_limit |= report.at_limit;
        }
        let tenant = (name, meter.created_at());
        let known = own.ledger.filter(|_| own.created_at == tenant.1);
        let (ledger, earlier) = known.map_or_else(|| self.ledgers.own(tenant), |ledger| (ledger, own.earlier));
        let (here, others) = (totals_of(&own.usage, earlier), self.ledgers.sum_of_others(tenant, ledger));
        [all.messages_in, all.messages_out, all.bytes_in, all.bytes_out] =
            std::array::from_fn(|at| here[at].saturating_add(others[at]));
        let limits = meter.limits();
        for (limit, max, count) in [
            (Limit::Connections, limits.max_connections, all.connections),
            (Limit::Sessions, limits.max_sessions, all.sessions),
            (Limit::RetainedBytes, limits.max_retained_bytes, all.retained_bytes),
            (Limit::StoredBytes, limits.max_stored_bytes, all.stored_bytes),
            (Limit::Subscriptions, limits.max_subscriptions, all.subscriptions),
        ] {
            at_limit |= if max.is_some_and(|max| count >= max) { limit.bit() } else { 0 };
        }
        Usage { at_limit: report::limit_names(at_limit).map(str::to_owned).collect(), ..all }
    }

    pub fn history(&self, name: &str, unix_secs: u64) -> Vec<UsageSample> {
        self.tenants.get(name).map(|entry| entry.history.samples_until(unix_secs)).unwrap_or_default()
    }

    /// The tenants that a limit has lately slowed or refused on this node, with the bits of those limits.
    fn tenants_at_limit(&self) -> impl Iterator<Item = (&str, u8)> {
        let active = self.active.keys().filter_map(|name| Some((&**name, self.tenants.get(name)?.own.at_limit)));
        active.filter(|(_, bits)| *bits != 0)
    }

    /// This node's report about each tenant, with whether the tenant has its own label.
    pub fn own_reports(&self) -> impl Iterator<Item = (&str, &Report, Option<bool>)> + Clone {
        self.tenants.iter().map(|(name, entry)| (&**name, &entry.own, entry.has_label))
    }
}

fn bytes_of_sessions(usage: &NodeUsage) -> u64 {
    usage.sessions * SESSION_BYTES + usage.subscriptions * SUBSCRIPTION_BYTES
}

impl Usage {
    fn add(&mut self, Report { usage, rates, .. }: &Report) {
        self.connections += usage.connections;
        self.sessions += usage.sessions;
        self.subscriptions += usage.subscriptions;
        self.stored_bytes += bytes_of_sessions(usage) + usage.memory_bytes + usage.replicated_bytes + usage.disk_bytes;
        self.publish_rate = history::rounded(self.publish_rate + rates[0]);
        self.byte_rate = history::rounded(self.byte_rate + rates[1]);
    }

    pub fn sample(&self, time: u64) -> UsageSample {
        let Usage { connections, sessions, publish_rate, byte_rate, retained_bytes, .. } = *self;
        UsageSample { time, connections, sessions, publish_rate, byte_rate, retained_bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_gets_each_change_once_and_all_again_after_a_restart() {
        let mut table = UsageTable::default();
        for change in 1..=REPORTS_MAX as u64 + 2 {
            table
                .tenants
                .insert(format!("{change:064}").into(), Box::new(TenantEntry { change, ..TenantEntry::default() }));
        }
        let first = table.changes_after(Cursor::default());
        let second = table.changes_after(first.cursor);
        assert_eq!(
            (first.reports.len(), first.has_more, second.reports.len(), second.has_more),
            (REPORTS_MAX, true, 2, false)
        );
        assert!(table.changes_after(second.cursor).reports.is_empty());
        table.cursor.run ^= 1;
        assert_eq!(table.changes_after(second.cursor).reports, first.reports);
    }
}
