//! Metrics of authenticators, ACL sources, rules, actions and connectors. They come from the routes of these objects.

use std::sync::Arc;

use axum::http::Method;
use management::Admin;
use observe::metrics::{Kind, Labels, Metric, Values, prometheus_text};
use platform::Clock;
use serde_json::{Value, json};

use super::{Mode, add_to_group};
use crate::ctl::api_client::percent_encode;
use crate::rest::Page;
use crate::v5::routes::find_route;
use crate::v5::{Reply, Request, Result};

/// A kind of object that has metrics.
struct Family {
    /// The first word of the metrics' names, and the group in JSON.
    names: (&'static str, &'static str),
    /// The route that lists the objects, and the field of its answer that has the list, if it is no bare list.
    list: (&'static str, &'static str),
    /// The label, and the fields of an object that make its text.
    label: (&'static str, &'static [&'static str]),
    /// The last segment of the route with an object's counters.
    details: &'static str,
    counters: &'static str,
}

const AUTHENTICATORS: Family = Family {
    names: ("authn", "emqx_authn"),
    list: ("authentication", ""),
    label: ("id", &["id"]),
    details: "status",
    counters: "total success failed nomatch",
};
const ACL_SOURCES: Family = Family {
    names: ("authz", "emqx_authz"),
    list: ("authorization/sources", "sources"),
    label: ("type", &["type"]),
    details: "status",
    counters: "total allow deny nomatch",
};
const RULES: Family = Family {
    names: ("rule", "rules"),
    list: ("rules", "data"),
    label: ("id", &["id"]),
    details: "metrics",
    counters: "matched passed failed failed.exception failed.no_result actions.total actions.success actions.failed \
               actions.failed.out_of_service actions.failed.unknown actions.discarded",
};
const ACTIONS: Family = Family {
    names: ("action", "actions"),
    list: ("actions", ""),
    label: ("id", &["type", "name"]),
    details: "metrics",
    counters: "matched success failed received retried late_reply inflight queuing dropped dropped.resource_stopped \
               dropped.resource_not_found dropped.queue_full dropped.other dropped.expired",
};
const CONNECTORS: Family = Family {
    names: ("connector", "connectors"),
    list: ("connectors", ""),
    label: ("id", &["type", "name"]),
    details: "",
    counters: "",
};

/// The metrics of a page, each with its group in JSON.
#[derive(Default)]
struct MetricsPage(Vec<(&'static str, Metric)>);

impl MetricsPage {
    fn add(&mut self, group: &'static str, name: String, labels: Labels, value: f64) {
        let series = (labels, Values::One(value));
        if let Some((_, Metric { values: Values::Series(all), .. })) = self.0.iter_mut().find(|(_, it)| it.name == name)
        {
            return all.push(series);
        }
        let is_gauge = ["enable", "status", "count", "inflight", "queuing"].iter().any(|end| name.ends_with(end));
        let kind = if is_gauge { Kind::Gauge } else { Kind::Counter };
        let help = format!("The value `{name}` of the REST API.");
        self.0.push((group, Metric::new(name, kind, help, Values::Series(vec![series]))));
    }

    /// Adds the metrics of all objects of a kind, and returns the number of objects.
    async fn add_family(&mut self, admin: &Arc<Admin>, request: &Request, family: &Family) -> Result<usize> {
        let (mode, (prefix, group), (path, field)) = (Mode::of(request)?, family.names, family.list);
        let list = read(admin, request, path).await?;
        let objects = if field.is_empty() { &list } else { &list[field] }.as_array().map_or(&[][..], Vec::as_slice);
        for object in objects {
            let id = family.label.1.iter().filter_map(|field| object[*field].as_str()).collect::<Vec<_>>().join(":");
            let labels = vec![(family.label.0, id.clone())];
            // An object that was just deleted, or that is switched off, may have no details.
            let details = read(admin, request, &format!("{path}/{}/{}", percent_encode(&id), family.details)).await;
            let details = details.unwrap_or_default();
            self.add(group, format!("{prefix}.enable"), labels.clone(), f64::from(object["enable"] == true));
            if let Some(status) = details["status"].as_str().or(object["status"].as_str()) {
                self.add(group, format!("{prefix}.status"), labels.clone(), f64::from(status == "connected"));
            }
            for (node, counters) in counters_for_mode(&details, mode, admin.node.name()) {
                let labels: Labels = labels.iter().cloned().chain(node.map(|node| ("node", node.to_owned()))).collect();
                for name in family.counters.split_whitespace() {
                    let Some(value) = counters[name].as_f64() else { continue };
                    self.add(group, format!("{prefix}.{name}"), labels.clone(), value);
                }
            }
        }
        Ok(objects.len())
    }

    fn into_reply(self, request: &Request, mut json: Value) -> Result<Reply> {
        if !request.accepts_json() {
            return Reply::text(prometheus_text(&self.0.into_iter().map(|(_, metric)| metric).collect::<Vec<_>>()));
        }
        for (group, metric) in &self.0 {
            add_to_group(&mut json[*group], &metric.prometheus_name(), &Labels::new(), &metric.values);
        }
        Reply::ok(&json)
    }
}

/// Returns the counters that a mode wants from the details of an object, each with the node for its label.
fn counters_for_mode<'a>(details: &'a Value, mode: Mode, own_name: &str) -> Vec<(Option<&'a str>, &'a Value)> {
    let of_nodes = details["node_metrics"].as_array().into_iter().flatten();
    match mode {
        Mode::Sums => vec![(None, &details["metrics"])],
        Mode::ThisNode => of_nodes.filter(|it| it["node"] == own_name).map(|it| (None, &it["metrics"])).collect(),
        Mode::EachNode => of_nodes.map(|it| (it["node"].as_str(), &it["metrics"])).collect(),
    }
}

/// Returns the answer of a route with the method GET; `null` if there is no such route.
async fn read(admin: &Arc<Admin>, request: &Request, path: &str) -> Result<Value> {
    let Ok((route, parameters)) = find_route(&Method::GET, path) else { return Ok(Value::Null) };
    let mut request = request.with_path(parameters);
    request.query.push(("limit".to_owned(), Page::LIMIT_MAX.to_string()));
    Ok((route.handler)(admin, request).await?.into_json())
}

pub(super) async fn access_control(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let mut page = MetricsPage::default();
    page.add_family(admin, &request, &AUTHENTICATORS).await?;
    page.add_family(admin, &request, &ACL_SOURCES).await?;
    let bans = admin.node.access_control().lists().bans(Clock::epoch_secs()).len();
    page.add("emqx_banned", "banned.count".to_owned(), Labels::new(), bans as f64);
    page.into_reply(&request, json!({"emqx_authn": [], "emqx_authz": []}))
}

pub(super) async fn data_integration(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let mut page = MetricsPage::default();
    for family in [&RULES, &ACTIONS, &CONNECTORS] {
        let count = page.add_family(admin, &request, family).await?;
        page.add("data_integration_overview", format!("{}.count", family.names.1), Labels::new(), count as f64);
    }
    page.into_reply(&request, json!({"rules": [], "actions": [], "connectors": []}))
}
