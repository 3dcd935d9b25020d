//! The list of all topics of the REST API.

use serde_json::Value;

use super::{
    absent, accounts, acl, alarms, audit, back_ends, bans, bridges, buffers, certificates, clients, cluster,
    cluster_traces, coordinator, dashboard_sessions, data, dead_letters, delayed, draining, drops, durable,
    explain, health, history, hook_servers, limits, links, listeners, log, lwm2m, measured, message_trace,
    metrics, modules, monitor, nodes, openapi, publish, resources, retained, rule_types, rules, settings,
    shared, subscriptions, telemetry, traces, users, web_hook,
};
use crate::rest::Endpoint;
use crate::rest::query::{self, Responder};

/// The tag of a topic in the OpenAPI document, its endpoints, and its queries.
pub(super) struct Topic(pub &'static str, pub &'static [Endpoint], pub &'static [Responder]);

/// In the order of the reference page.
pub(super) static TOPICS: &[Topic] = &[
    Topic("openapi", openapi::ENDPOINTS, &[]),
    Topic("nodes", nodes::ENDPOINTS, nodes::QUERIES),
    Topic("health", health::ENDPOINTS, &[]),
    Topic("metrics", metrics::ENDPOINTS, &[]),
    Topic("monitor", monitor::ENDPOINTS, monitor::QUERIES),
    Topic("drops", drops::ENDPOINTS, drops::QUERIES),
    Topic("clients", clients::ENDPOINTS, clients::QUERIES),
    Topic("sessions", absent::ENDPOINTS, absent::QUERIES),
    Topic("history", history::ENDPOINTS, history::QUERIES),
    Topic("durable", durable::ENDPOINTS, durable::QUERIES),
    Topic("limits", limits::ENDPOINTS, limits::QUERIES),
    Topic("subscriptions", subscriptions::ENDPOINTS, subscriptions::QUERIES),
    Topic("shared", shared::ENDPOINTS, shared::QUERIES),
    Topic("publish", publish::ENDPOINTS, &[]),
    Topic("listeners", listeners::ENDPOINTS, listeners::QUERIES),
    Topic("certificates", certificates::ENDPOINTS, certificates::QUERIES),
    Topic("retained", retained::ENDPOINTS, &[]),
    Topic("delayed", delayed::ENDPOINTS, delayed::QUERIES),
    Topic("bans", bans::ENDPOINTS, &[]),
    Topic("users", users::ENDPOINTS, &[]),
    Topic("acl", acl::ENDPOINTS, acl::QUERIES),
    Topic("back_ends", back_ends::ENDPOINTS, back_ends::QUERIES),
    Topic("explain", explain::ENDPOINTS, explain::QUERIES),
    Topic("accounts", accounts::ENDPOINTS, &[]),
    Topic("measured", measured::ENDPOINTS, measured::QUERIES),
    Topic("rules", rules::ENDPOINTS, rules::QUERIES),
    Topic("buffers", buffers::ENDPOINTS, buffers::QUERIES),
    Topic("dead_letters", dead_letters::ENDPOINTS, dead_letters::QUERIES),
    Topic("resources", resources::ENDPOINTS, resources::QUERIES),
    Topic("rule_types", rule_types::ENDPOINTS, &[]),
    Topic("modules", modules::ENDPOINTS, modules::QUERIES),
    Topic("settings", settings::ENDPOINTS, settings::QUERIES),
    Topic("settings_rollout", &[], settings::rollout::RESPONDERS),
    Topic("telemetry", telemetry::ENDPOINTS, &[]),
    Topic("alarms", alarms::ENDPOINTS, alarms::QUERIES),
    Topic("log", log::ENDPOINTS, &[]),
    Topic("traces", traces::ENDPOINTS, &[]),
    Topic("cluster_traces", cluster_traces::ENDPOINTS, cluster_traces::QUERIES),
    Topic("follow", message_trace::ENDPOINTS, message_trace::QUERIES),
    Topic("cluster", cluster::ENDPOINTS, &[]),
    Topic("draining", draining::ENDPOINTS, draining::QUERIES),
    Topic("coordinator", &[], coordinator::QUERIES),
    Topic("web_hook", web_hook::ENDPOINTS, web_hook::QUERIES),
    Topic("lwm2m", lwm2m::ENDPOINTS, lwm2m::QUERIES),
    Topic("hook_servers", hook_servers::ENDPOINTS, &[]),
    Topic("bridges", bridges::ENDPOINTS, bridges::QUERIES),
    Topic("links", links::ENDPOINTS, links::QUERIES),
    Topic("data", data::ENDPOINTS, data::QUERIES),
    Topic("audit", audit::ENDPOINTS, audit::QUERIES),
    Topic("dashboard_sessions", &[], dashboard_sessions::QUERIES),
];

pub fn endpoints() -> impl Iterator<Item = &'static Endpoint> {
    TOPICS.iter().flat_map(|Topic(_, endpoints, _)| *endpoints)
}

fn responders() -> impl Iterator<Item = &'static Responder> {
    TOPICS.iter().flat_map(|Topic(.., queries)| *queries)
}

/// Returns the responder for a query of another node, with the fields of the query.
pub fn responder(query: &[u8]) -> Option<(&'static Responder, Value)> {
    let (name, fields) = query::decode(query)?;
    Some((responders().find(|responder| responder.name == name)?, fields))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tests::check_reference_page;

    #[test]
    fn queries_keep_the_format_of_earlier_versions() {
        let part = r#"{"skip":0,"limit":1,"bytes":18446744073709551615}"#;
        for json in [
            r#""Broker""#,
            r#""Node""#,
            r#""Stats""#,
            r#""Metrics""#,
            &format!(r#"{{"Clients":["c",null,{part}]}}"#),
            r#"{"Kick":"c"}"#,
            &format!(r#"{{"Subscriptions":[null,{part}]}}"#),
            r#"{"Subscribe":["c","t",1]}"#,
            r#"{"Unsubscribe":["c","t"]}"#,
            r#""Listeners""#,
            r#"{"ChangeListener":["mqtt:tcp:external","Stop"]}"#,
            r#""RereadCertificates""#,
            r#"{"CleanAclCache":null}"#,
            r#"{"Alarms":"Past"}"#,
            r#"{"DeactivateAlarm":"a"}"#,
            r#""ClearPastAlarms""#,
            r#"{"Monitor":7}"#,
            r#""LoadTicks1""#,
            r#"{"LoadTimeline1":"e@h"}"#,
            r#""Drops""#,
            r#""BackEnds""#,
            r#""Links""#,
            r#"{"History":"c"}"#,
            r#""Settings""#,
            r#""SettingsDigest""#,
            r#"{"ComparedSettings":"zone."}"#,
            r#"{"SettingsJob":{"Check":{"log.level":{"old":null,"new":"info"}}}}"#,
            r#"{"ChangeSettings":[{"Edit":{"set":{"a":"1"},"unset":[],"remove":[]}},{"node":"e@h","account":"joe"},"DryRun"]}"#,
            r#""Certificates""#,
            &format!(r#"{{"Delayed":{part}}}"#),
            r#"{"DeleteDelayed":"7"}"#,
            r#"{"SharedMembers":["$share/g/t"]}"#,
            &json!({"DashboardSession": [vec![7; 32], null]}).to_string(),
            r#"{"SourceReport":["resource:1",7]}"#,
            r#"{"FirstStamps":["resource:1",[7]]}"#,
            r#"{"BridgeEchoes":{"broker":1,"listener":{"name":"e@h/b","filters":["t"]},"echoes":[2]}}"#,
            r#""Echo""#,
            r#"{"Lwm2mChannels":7}"#,
            r#"{"Lwm2mAnswer":["e","read","/3"]}"#,
            r#""DrainReport""#,
            r#"{"StartEvacuation":{"wait_takeover":1}}"#,
            r#"{"ReleaseDonor":7}"#,
            r#""ApplyTraces""#,
            r#""ApplyRules""#,
            r#"{"RuleStatuses":["r"]}"#,
            r#""TraceFiles""#,
            r#"{"FollowMessages":{"topic":"a/#","clientid":null,"seconds":60}}"#,
            r#""EndFollowing""#,
            r#""FollowedMessages""#,
            r#""ReadClock""#,
            r#"{"ReadTrace":["pump",0,1000]}"#,
            r#"{"PluginWarnings":"emqx_stomp"}"#,
            r#""ExportFiles""#,
            r#"{"ImportFile":["a.json",{}]}"#,
            r#""Changes""#,
            r#"{"AclCache":"c"}"#,
            r#""ApplyMeasuring""#,
            r#""TopicMetrics""#,
            r#""SlowSubscriptions""#,
            r#""DurableSessions""#,
            r#"{"LimitClient":["c",{"KeepAlive":7}]}"#,
            r#"{"Modules":"Plugins"}"#,
            r#"{"ChangeModule":["Modules","m","Load"]}"#,
        ] {
            let (responder, fields) = responder(json.as_bytes()).expect(json);
            assert_eq!(String::from_utf8_lossy(&(responder.round_trip)(fields)), json);
        }
    }

    #[test]
    fn each_query_has_a_name_of_its_own() {
        for Responder { name, .. } in responders() {
            assert_eq!(responders().filter(|other| other.name == *name).count(), 1, "{name}");
        }
    }

    #[test]
    fn the_reference_page_lists_all_endpoints() {
        let mut page = String::from(
            "# The paths of the REST API\n\n\
             Generated from the tables in `crates/admin/src/api/`. `make docs` updates this page.\n\n\
             A successful request returns `{\"code\":0,\"data\":…}`. Lists take `_page` and `_limit` (at most 10,000) and add `meta`.\n\
             A refused request returns `{\"code\":N,\"message\":…,\"error\":…}`. In a path `self` is the name of the node that \
             answers.\n\
             The API is served on the Unix socket `ctl.sock` in the data directory, only to the owner of the node. If the file system \
             has no sockets, `ctl.sock` is a file that names the directory with the socket.\n\
             [The HTTP API](../guide/http-api.md) has the same paths on ports, with a login and the answers of EMQ X 4.4.\n\n\
             | method | path | description |\n|---|---|---|\n",
        );
        for row in endpoints() {
            assert!(row.description.ends_with('.'), "{}", row.description);
            page.push_str(&format!("| {} | `{}` | {} |\n", row.method, row.path, row.description));
        }
        check_reference_page("rest-api.md", &page);
    }
}
