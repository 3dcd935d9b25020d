//! The alarms and metrics about the tenants on this node. Their number does not grow with that of the tenants.

use std::collections::BTreeMap;

use node::tenants::NodeUsage;
use node::{AlarmKind, Node};
use observe::metrics::{Kind, Metric, Values};
use serde_json::json;

use super::UsageTable;
use super::report::limit_names;

/// Maximum number of tenants with an alarm.
const ALARMS_MAX: usize = 32;
/// The label of the sum of all tenants without their own. No tenant can have this name.
const OTHERS: &str = "_other";

/// The tenants that have an alarm, with the bits of their limits.
pub type Alarmed = BTreeMap<String, u8>;

pub fn update_alarms(node: &Node, table: &UsageTable, alarmed: &mut Alarmed) {
    let present: BTreeMap<&str, u8> = table.tenants_at_limit().collect();
    for (tenant, _) in alarmed.extract_if(.., |tenant, _| !present.contains_key(tenant.as_str())) {
        node.alarms().deactivate(AlarmKind::TenantLimit.of(tenant));
    }
    for (tenant, bits) in present {
        if alarmed.get(tenant).map_or(alarmed.len() < ALARMS_MAX, |known| *known != bits) {
            alarmed.insert(tenant.to_owned(), bits);
            let names: Vec<&str> = limit_names(bits).collect();
            let (details, limits) = (json!({"tenant": tenant, "limits": names}), names.join(", "));
            let message = format!("The tenant {tenant} is slowed or refused by {limits}");
            node.alarms().update(AlarmKind::TenantLimit.of(tenant), details, message);
        }
    }
}

/// Raises or ends the alarms that concern several tenants. `raised` has the texts of the active ones.
pub fn update_shared_alarms(node: &Node, table: &UsageTable, raised: &mut [Option<String>; 2]) {
    let refused = (!table.refused.is_empty()).then(|| {
        let names = table.refused.join(", ");
        format!(
            "Memory or disk is short, so the largest tenants that grow get no new messages, subscriptions and sessions: {names}"
        )
    });
    let labels = table
        .lacks_labels
        .then(|| format!("Some tenants share the label {OTHERS} in the metrics. Raise tenants.max_metric_labels"));
    let alarms = [(AlarmKind::TenantRefused, refused), (AlarmKind::TenantLabelsFull, labels)];
    for ((alarm, message), raised) in alarms.into_iter().zip(raised).filter(|((_, message), raised)| message != *raised)
    {
        match message.clone() {
            Some(message) => node.alarms().update(alarm, json!({}), message),
            None => node.alarms().deactivate(alarm),
        }
        *raised = message;
    }
}

pub fn metrics(node: &Node, table: &UsageTable) -> Vec<Metric> {
    let metric = |name: &'static str, kind, help: &'static str, value: &dyn Fn(&str, &NodeUsage) -> u64| {
        let mut sums = BTreeMap::<&str, u64>::new();
        for (tenant, report, has_label) in table.own_reports() {
            if let Some(has_label) = has_label {
                *sums.entry(if has_label { tenant } else { OTHERS }).or_default() += value(tenant, &report.usage);
            }
        }
        let series = sums.into_iter().map(|(label, sum)| (vec![("tenant", label.to_owned())], Values::One(sum as f64)));
        Metric::new(name, kind, help, Values::Series(series.collect()))
    };
    let at_limit = table.tenants_at_limit().take(ALARMS_MAX).flat_map(|(tenant, bits)| {
        limit_names(bits).map(move |limit| (vec![("tenant", tenant.into()), ("limit", limit.into())], Values::One(1.0)))
    });
    let retained = |tenant: &str, _: &NodeUsage| node.retained().total_of(tenant).bytes;
    vec![
        metric("tenant.connections", Kind::Gauge, "Connections of a tenant.", &|_, it| it.connections),
        metric("tenant.sessions", Kind::Gauge, "Sessions of a tenant.", &|_, it| it.sessions),
        metric("tenant.subscriptions", Kind::Gauge, "Subscriptions of a tenant.", &|_, it| it.subscriptions),
        metric("tenant.retained_bytes", Kind::Gauge, "Retained bytes of a tenant in the cluster.", &retained),
        metric("tenant.messages_in", Kind::Counter, "Messages from a tenant.", &|_, it| it.messages_in),
        metric("tenant.messages_out", Kind::Counter, "Messages to a tenant.", &|_, it| it.messages_out),
        metric("tenant.bytes_in", Kind::Counter, "Bytes that a tenant has published.", &|_, it| it.bytes_in),
        metric("tenant.bytes_out", Kind::Counter, "Bytes to a tenant.", &|_, it| it.bytes_out),
        Metric::new(
            "tenant.at_limit",
            Kind::Gauge,
            "1 while a limit slows or refuses a tenant.",
            Values::Series(at_limit.collect()),
        ),
    ]
}
