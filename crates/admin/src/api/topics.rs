//! The list of all endpoint groups ("topics") of the REST API.

use management::query::{self, Responder};
use serde_json::Value;

use super::{
    absent, accounts, acl, alarms, audit, back_ends, bans, bridges, buffers, certificates, clients, cluster,
    cluster_traces, coordinator, dashboard_sessions, data, dead_letters, delayed, draining, drops, durable, explain,
    health, history, hook_servers, limits, links, listeners, log, lwm2m, measured, message_trace, metrics, modules,
    monitor, nodes, openapi, publish, resources, retained, rule_types, rules, settings, shared, subscriptions,
    telemetry, traces, users, web_hook,
};
use crate::rest::Endpoint;

/// A group of endpoints: its tag in the OpenAPI document, its endpoints, and its queries between nodes.
pub(super) struct EndpointGroup(pub &'static str, pub &'static [Endpoint], pub &'static [Responder]);

/// All endpoint groups, in the order of the API reference page.
pub(super) static TOPICS: &[EndpointGroup] = &[
    EndpointGroup("openapi", openapi::ENDPOINTS, &[]),
    EndpointGroup("nodes", nodes::ENDPOINTS, nodes::QUERIES),
    EndpointGroup("health", health::ENDPOINTS, &[]),
    EndpointGroup("metrics", metrics::ENDPOINTS, &[]),
    EndpointGroup("monitor", monitor::ENDPOINTS, monitor::QUERIES),
    EndpointGroup("drops", drops::ENDPOINTS, drops::QUERIES),
    EndpointGroup("clients", clients::ENDPOINTS, clients::QUERIES),
    EndpointGroup("devices", super::devices::ENDPOINTS, &[]),
    EndpointGroup("losses", &[], management::losses::QUERIES),
    EndpointGroup("departure", &[], management::losses::departure::QUERIES),
    EndpointGroup("sessions", absent::ENDPOINTS, absent::QUERIES),
    EndpointGroup("queues", super::queues::ENDPOINTS, management::queue_view::reader::QUERIES),
    EndpointGroup("declared_queues", super::streams::QUEUES, &[]),
    EndpointGroup("streams", super::streams::STREAMS, &[]),
    EndpointGroup("payload_schemas", super::schemas::ENDPOINTS, &[]),
    EndpointGroup("history", history::ENDPOINTS, history::QUERIES),
    EndpointGroup("durable", durable::ENDPOINTS, durable::QUERIES),
    EndpointGroup("limits", limits::ENDPOINTS, limits::QUERIES),
    EndpointGroup("subscriptions", subscriptions::ENDPOINTS, subscriptions::QUERIES),
    EndpointGroup("routes", &[], super::routes::QUERIES),
    EndpointGroup("shared", shared::ENDPOINTS, shared::QUERIES),
    EndpointGroup("publish", publish::ENDPOINTS, &[]),
    EndpointGroup("requests", super::requests::ENDPOINTS, &[]),
    EndpointGroup("listeners", listeners::ENDPOINTS, listeners::QUERIES),
    EndpointGroup("certificates", certificates::ENDPOINTS, certificates::QUERIES),
    EndpointGroup("retained", retained::ENDPOINTS, &[]),
    EndpointGroup("retained_tree", super::retained_tree::ENDPOINTS, &[]),
    EndpointGroup("watches", super::watches::ENDPOINTS, super::watches::QUERIES),
    EndpointGroup("delayed", delayed::ENDPOINTS, delayed::QUERIES),
    EndpointGroup("bans", bans::ENDPOINTS, &[]),
    EndpointGroup("users", users::ENDPOINTS, &[]),
    EndpointGroup("user_import", super::user_import::ENDPOINTS, &[]),
    EndpointGroup("login_keys", &[], management::access::login_keys::QUERIES),
    EndpointGroup("acl", acl::ENDPOINTS, acl::QUERIES),
    EndpointGroup("acl_lists", super::acl_lists::ENDPOINTS, &[]),
    EndpointGroup("acl_file", super::acl_file::ENDPOINTS, &[]),
    EndpointGroup("back_ends", back_ends::ENDPOINTS, back_ends::QUERIES),
    EndpointGroup("sources", super::auth_sources::ENDPOINTS, &[]),
    EndpointGroup("security", super::security::ENDPOINTS, super::security::QUERIES),
    EndpointGroup("explain", explain::ENDPOINTS, explain::QUERIES),
    EndpointGroup("tenants", super::tenants::ENDPOINTS, management::tenants::changes::QUERIES),
    EndpointGroup("tenant_deletion", &[], management::tenants::deletion::QUERIES),
    EndpointGroup("accounts", accounts::ENDPOINTS, &[]),
    EndpointGroup("sso", super::single_sign_on::ENDPOINTS, &[]),
    EndpointGroup("tenant_usage", super::tenant_usage::ENDPOINTS, super::tenant_usage::QUERIES),
    EndpointGroup("measured", measured::ENDPOINTS, measured::QUERIES),
    EndpointGroup("rules", rules::ENDPOINTS, rules::QUERIES),
    EndpointGroup("replays", super::replays::ENDPOINTS, &[]),
    EndpointGroup("buffers", buffers::ENDPOINTS, buffers::QUERIES),
    EndpointGroup("rules_rollout", &[], management::rule_engine::rollout::QUERIES),
    EndpointGroup("buffer_contents", &[], management::rule_engine::backlog::QUERIES),
    EndpointGroup("buffer_counts", &[], management::rule_engine::buffers::QUERIES),
    EndpointGroup("dead_letters", dead_letters::ENDPOINTS, dead_letters::QUERIES),
    EndpointGroup("resources", resources::ENDPOINTS, resources::QUERIES),
    EndpointGroup("rule_types", rule_types::ENDPOINTS, &[]),
    EndpointGroup("modules", modules::ENDPOINTS, modules::QUERIES),
    EndpointGroup("settings", settings::ENDPOINTS, settings::QUERIES),
    EndpointGroup("settings_rollout", &[], management::settings::rollout::QUERIES),
    EndpointGroup("telemetry", telemetry::ENDPOINTS, &[]),
    EndpointGroup("alarms", alarms::ENDPOINTS, alarms::QUERIES),
    EndpointGroup("log", log::ENDPOINTS, &[]),
    EndpointGroup("traces", traces::ENDPOINTS, &[]),
    EndpointGroup("cluster_traces", cluster_traces::ENDPOINTS, cluster_traces::QUERIES),
    EndpointGroup("follow", message_trace::ENDPOINTS, message_trace::QUERIES),
    EndpointGroup("cluster", cluster::ENDPOINTS, &[]),
    EndpointGroup("draining", draining::ENDPOINTS, draining::QUERIES),
    EndpointGroup("coordinator", &[], coordinator::QUERIES),
    EndpointGroup("web_hook", web_hook::ENDPOINTS, web_hook::QUERIES),
    EndpointGroup("lwm2m", lwm2m::ENDPOINTS, lwm2m::QUERIES),
    EndpointGroup("hook_servers", hook_servers::ENDPOINTS, &[]),
    EndpointGroup("bridges", bridges::ENDPOINTS, bridges::QUERIES),
    EndpointGroup("links", links::ENDPOINTS, links::QUERIES),
    EndpointGroup("data", data::ENDPOINTS, data::QUERIES),
    EndpointGroup("backup", super::backup::ENDPOINTS, management::backup::QUERIES),
    EndpointGroup("manifest", super::manifest::ENDPOINTS, management::manifest::settling::QUERIES),
    EndpointGroup("shared_files", &[], management::cluster_files::QUERIES),
    EndpointGroup("audit", audit::ENDPOINTS, audit::QUERIES),
    EndpointGroup("dashboard_sessions", &[], dashboard_sessions::QUERIES),
];

pub fn endpoints() -> impl Iterator<Item = &'static Endpoint> {
    TOPICS.iter().flat_map(|EndpointGroup(_, endpoints, _)| *endpoints)
}

fn responders() -> impl Iterator<Item = &'static Responder> {
    TOPICS.iter().flat_map(|EndpointGroup(.., queries)| *queries)
}

/// Returns the responder for a query of another node, with the fields of the query.
pub fn find_responder(query: &[u8]) -> Option<(&'static Responder, Value)> {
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
            r#""NodeDetails""#,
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
            r#"{"TenantUsage1":{"run":7,"change":1}}"#,
            r#""BackEnds""#,
            r#""Links""#,
            r#"{"History":"c"}"#,
            r#""Settings""#,
            r#""SettingsDigest""#,
            r#"{"ComparedSettings":"zone."}"#,
            r#"{"SettingsJob":{"Check":{"log.level":{"old":null,"new":"info"}}}}"#,
            r#"{"ChangeSettings":[{"Edit":{"set":{"a":"1"},"unset":[],"remove":[]}},{"node":"e@h","account":"joe"},"DryRun"]}"#,
            r#""Certificates""#,
            r#""Security""#,
            r#""LoginKey1""#,
            r#"{"ApplyTenant1":["acme","suspended"]}"#,
            r#"{"TenantData1":"acme"}"#,
            r#"{"AwaitApply1":["e@h",7]}"#,
            r#"{"DisconnectUsers1":[["username","joe"]]}"#,
            r#"{"DeletingTenants1":["acme"]}"#,
            r#"{"SweepTenants1":["acme"]}"#,
            &format!(r#"{{"Delayed":{part}}}"#),
            r#"{"DeleteDelayed":"7"}"#,
            &format!(r#"{{"DelayedOfTenant1":["acme",{part}]}}"#),
            r#"{"DeleteDelayedOfTenant1":["acme","7"]}"#,
            r#"{"QueueParts1":{"queue":{"Queued":"c"},"unsent":{"from":1,"except":[2]},"after":null,"limit":1}}"#,
            r#"{"ReadQueue1":[{"Shard":0},{"queue":{"Shared":"$queue/t"},"unsent":null,"after":{"rank":0,"chunk":1,"offset":2,"id":3},"limit":1},0]}"#,
            r#"{"SharedMembers":["$share/g/t"]}"#,
            r#"{"ReplicatedRoutes":[{"topic":"t","only_shared":false},["a","e@h"]]}"#,
            &json!({"DashboardSession": [vec![7; 32], null]}).to_string(),
            r#"{"SourceReport":["resource:1",7]}"#,
            r#"{"FirstStamps":["resource:1",[7]]}"#,
            r#"{"BridgeEchoes":{"broker":1,"listener":{"name":"e@h/b","filters":["t"]},"echoes":[2]}}"#,
            r#"{"BridgeRole":"b"}"#,
            r#"{"BridgeRelay":{"bridge":"b","from":"e@h","offset":0,"bytes":"AAAAAA==","is_last":true}}"#,
            r#"{"TakeRecords1":{"bridge":"r/a","from":"e@h","offset":0,"bytes":"AAAAAA==","is_last":true}}"#,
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
            r#"{"ReadWatch1":[{"id":"7","namespace":"acme","filter":"a/+"},null]}"#,
            r#"{"EndWatch1":"7"}"#,
            r#""ReadClock""#,
            r#"{"ReadTrace":["pump",0,1000]}"#,
            r#"{"PluginWarnings":"emqx_stomp"}"#,
            r#""ExportFiles""#,
            r#"{"ImportFile":["a.json",{}]}"#,
            r#"{"ExportFilePart":["a.json",0]}"#,
            r#"{"DeleteExportFile":"a.json"}"#,
            r#"{"PlaceFiles":["certs/a"]}"#,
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
            let (responder, fields) = find_responder(json.as_bytes()).expect(json);
            assert_eq!(String::from_utf8_lossy(&responder.round_trip(fields)), json);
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
        let mark = |audience| if audience == crate::rest::endpoint::Audience::Tenants { "open" } else { "" };
        let mut page = String::from(
            "# The paths of the REST API\n\n\
             Generated from the tables in `crates/admin/src/api/`. `make docs` updates this page.\n\n\
             A successful request returns `{\"code\":0,\"data\":…}`. Lists take `_page` and `_limit` (at most 10,000) and add `meta`.\n\
             A refused request returns `{\"code\":N,\"message\":…,\"error\":…}`. In a path `self` is the name of the node that \
             answers.\n\
             The API is served on the Unix socket `ctl.sock` in the data directory, only to the owner of the node. If the file system \
             has no sockets, `ctl.sock` is a file that names the directory with the socket.\n\
             [The HTTP API](../guide/http-api.md) has the same paths on ports, with a login and the answers of EMQ X 4.4.\n\n\
             The accounts of [tenants](../guide/http-api.md#accounts-of-tenants) can use only the routes that are marked as open to them.\n\n\
             | method | path | tenants | description |\n|---|---|---|---|\n",
        );
        for row in endpoints() {
            assert!(row.description.ends_with('.'), "{}", row.description);
            page.push_str(&format!(
                "| {} | `{}` | {} | {} |\n",
                row.method,
                row.path,
                mark(row.audience),
                row.description
            ));
        }
        page.push_str(
            "\n## The API of EMQX 5\n\n\
             The dashboard's port serves these routes if [`dashboard.api_v5`](../guide/http-api.md#the-api-of-emqx-5) is on.\n\n\
             | method | path | tenants | for | description |\n|---|---|---|---|---|\n",
        );
        for row in crate::v5::routes::routes() {
            assert!(row.description.ends_with('.'), "{}", row.description);
            let (method, path, callers) = (&row.method, row.path.replace('*', ""), row.access.callers());
            page.push_str(&format!(
                "| {method} | `/api/v5/{path}` | {} | {callers} | {} |\n",
                mark(row.audience),
                row.description
            ));
        }
        check_reference_page("rest-api.md", &page);
    }
}
