//! The counters of ACL decisions.

use serde_json::json;

use super::may_publish;
use crate::emqx5::api::Api;
use crate::emqx5::installation;

const NAMES: [&str; 4] = ["matched.allow", "matched.deny", "nomatch", "superuser"];

fn totals(api: &Api) -> [u64; 4] {
    let all = api.get("metrics?aggregate=true").expect(200);
    NAMES.map(|name| all[format!("authorization.{name}")].as_u64().unwrap())
}

fn of_source(api: &Api, kind: &str) -> [u64; 3] {
    let status = api.get(&format!("authorization/sources/{kind}/status")).expect(200);
    ["allow", "deny", "nomatch"].map(|name| status["metrics"][name].as_u64().unwrap())
}

#[test]
fn each_decision_that_is_not_cached_is_counted_for_the_node_and_for_its_sources() {
    let mut node = installation::with_conf(
        r#"authentication { mechanism = password_based, backend = built_in_database }
           authorization { no_match = deny, sources = [
             { type = built_in_database }
             { type = file, rules = "{allow, all, publish, [\"a\", \"b\"]}." }
           ] }"#,
    );
    node.start();
    let api = Api::admin(&node);
    for name in ["root", "u"] {
        let user = json!({"user_id": name, "password": "p", "is_superuser": name == "root"});
        api.post("authentication/password_based:built_in_database/users", user).expect(201);
    }
    let denial = json!({"rules": [{"permission": "deny", "action": "all", "topic": "no"}]});
    api.post("authorization/sources/built_in_database/rules/all", denial).expect(204);
    let [mut root, mut user] = ["root", "u"].map(|name| node.connect(name).login(name, "p").open());
    for _ in 0..3 {
        assert_eq!(["a", "b", "no", "other"].map(|topic| may_publish(&mut user, topic)), [true, true, false, false]);
        assert!(may_publish(&mut root, "no"));
    }
    assert_eq!(totals(&api), [2, 1, 1, 1]);
    assert!(api.get("prometheus/stats").text().contains("emqx_authorization_matched_allow 2"));
    api.post("authorization/sources/file/move", json!({"position": "front"})).expect(204);
    assert_eq!([of_source(&api, "built_in_database"), of_source(&api, "file")], [[0, 1, 3], [2, 0, 1]]);
}

#[test]
fn a_verdict_for_all_topics_is_counted_once() {
    let mut node = installation::with_conf(r#"authorization.sources = [{ type = file, rules = "{allow, all}." }]"#);
    node.start();
    let (api, mut client) = (Api::admin(&node), node.client("c"));
    assert!(["a", "a", "b"].iter().all(|topic| may_publish(&mut client, topic)));
    assert_eq!((totals(&api), of_source(&api, "file")), ([1, 0, 0, 0], [1, 0, 0]));
}
