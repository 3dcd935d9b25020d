//! Requests on the ports, roles, the audit, and invalid options.

use serde_json::json;

use super::*;
use crate::http_api::{API, DASHBOARD, send};

#[test]
fn only_an_administrator_evacuates_a_node_from_any_node_and_the_audit_has_the_options() {
    let nodes = cluster_in("memory", 2);
    let (node, asked) = (&nodes[0], &nodes[1]);
    let line = |action: &str| format!("POST /api/v4/load_rebalance/{}/{action}", node.name);
    let post = |action: &str, body: &str| send(asked, API, "admin:public", &line(action), body).json();
    let refusal = |message: &str| json!({"code": 400, "message": message});
    request(asked, "POST", "/api/v4/users", r#"{"username":"night","password":"shift-123","role":"operator"}"#);
    let as_operator = |line: &str| send(asked, DASHBOARD, "night:shift-123", line, "").status;
    assert_eq!(as_operator("GET /api/v4/load_rebalance/global_status"), 200);
    assert_eq!(["start", "stop", "evacuation/start", "evacuation/stop"].map(|it| as_operator(&line(it))), [403; 4]);

    assert_eq!(post("start", ""), refusal("nothing_to_balance"));
    assert_eq!(post("start", r#"{"speed":1}"#), refusal("invalid speed: a rebalance has no such option"));
    assert_eq!(post("evacuation/start", "[")["code"], 400);
    let body = json!({"wait_health_check": 600, "conn_evict_rate": 7, "migrate_to": [asked.name]}).to_string();
    assert_eq!(post("evacuation/start", &body), json!({"code": 0, "data": []}));
    assert_eq!(post("evacuation/start", "{}"), refusal("already_started"));
    let entry = get(asked, "load_rebalance/global_status")["evacuations"][0].take();
    assert_eq!(json!([entry["node"], entry["connection_eviction_rate"], entry["status"]]), json!([node.name, 7, null]));
    assert_eq!(post("stop", ""), refusal("not_started"));
    assert_eq!(post("evacuation/stop", ""), json!({"code": 0, "data": []}));
    assert_eq!(get(asked, "load_rebalance/global_status"), json!({"evacuations": [], "rebalances": []}));
    assert!(get(node, "audit").to_string().contains(r#""conn_evict_rate":7"#));
    let unknown = send(asked, API, "admin:public", "POST /api/v4/load_rebalance/no@127.0.0.1/start", "{}");
    assert_eq!(unknown.json(), refusal("no@127.0.0.1 is not a running member of this cluster"));
}

#[test]
fn an_invalid_option_starts_nothing_and_its_error_has_the_cause() {
    let nodes = cluster_in("memory", 2);
    evacuate(&nodes[1], "");
    let named = |text: &str| text.replace("SELF", &nodes[0].name).replace("OTHER", &nodes[1].name);
    for (options, cause) in [
        (
            "--evacuation --conn-evict-rate 0",
            "invalid --conn-evict-rate: it must be a whole number above 0, without a unit",
        ),
        (
            "--evacuation --migrate-to no@127.0.0.1",
            "invalid --migrate-to: no@127.0.0.1 is not a member of this cluster",
        ),
        ("--evacuation --migrate-to SELF", "invalid --migrate-to: SELF is the node to evacuate"),
        ("--evacuation --migrate-to OTHER", "invalid --migrate-to: OTHER takes no clients now"),
        ("--evacuation --migrate-to=", "invalid --migrate-to: it names no node"),
        ("--nodes SELF --nodes OTHER", "--nodes is given twice"),
        ("--nodes SELF,OTHER", "invalid --nodes: OTHER takes no clients now"),
        ("--rel-sess-threshold 1", "invalid --rel-sess-threshold: it must be a number above 1, such as 1.1"),
    ] {
        let said = ctl(&nodes[0], &format!("start {}", named(options)));
        assert_eq!(said.fails(), format!("Rebalance start error: {}", named(cause)));
    }
    for options in ["--evacuation --nodes SELF", "--evacuate", "--nodes SELF OTHER"] {
        ctl(&nodes[0], &format!("start {}", named(options)))
            .has("Rebalance start error: an unknown option or too many")
            .fails();
    }
    assert_eq!(ctl(&nodes[0], "wait").fails(), "Rebalance disabled");
    serves(&nodes[0]);
}
