//! Keys in the paths, queries, headers and bodies of requests reach neither viewers nor logs.

use serde_json::json;

use crate::emqx5::api::Api;
use crate::emqx5::installation;
use crate::node::until;
use crate::rules::receiver::Receiver;

#[test]
fn both_apis_and_the_logs_hide_the_constants_of_requests() {
    let service = Receiver::start();
    let url = format!("{}/hooks/k3y@k3y?site=k3y", service.url);
    let mut node = installation::with_conf(&format!(
        r#"log.console.level = info
           authorization.sources = [{{type = http, method = post, url = "{url}"}}]
           connectors.http.web {{ url = "{}/k3y", headers.x-customer = k3y }}
           actions.http.web {{ connector = web, parameters {{ path = "/k3y", body = "site k3y" }} }}"#,
        service.url
    ));
    let admin = Api::admin(node.start());
    let action =
        json!({"name": "data_to_webserver", "params": {"$resource": "w", "path": "/k3y", "headers": {"x-a": "k3y"}}});
    for (method, path, body) in [
        ("POST", "users", json!({"username": "wall", "password": "screen-1", "role": "viewer"})),
        ("POST", "resources", json!({"id": "w", "type": "web_hook", "enabled": 1, "config": {"url": url}})),
        ("POST", "rules", json!({"id": "r", "rawsql": r#"SELECT * FROM "t""#, "actions": [action]})),
        ("PUT", "settings", json!({"set": {"acl.source.http.url": format!("{url}2")}})),
    ] {
        let answer = admin.send_json(method, &format!("/api/v4/{path}"), &body).json();
        assert_eq!(answer["code"], 0, "{answer}");
    }
    let (viewer, mut client) = (Api::user(&node, "wall", "screen-1"), node.client("c"));
    for (api, code) in [(&admin, 0), (&viewer, 400)] {
        assert_eq!(
            admin.put("/api/v4/resources/w", api.get("/api/v4/resources/w").json()["data"].take()).json()["code"],
            code
        );
    }
    service.answer_with(400);
    client.publish("t", "x", 1);
    until("the record is refused", || admin.get("/api/v4/rules/r/dead_letters").text().contains("hooks/k3y"));
    service.answer_with(500);
    (0..5).for_each(|n| client.publish(&format!("a/{n}"), "x", 1));
    until("the alarm is raised", || admin.get("alarms").text().contains("login_back_end_down"));

    let of_4 = "resources resources/w rules rules/r/dead_letters settings settings/cluster sources".split(' ');
    let of_5 = "connectors actions bridges configs authorization/sources".split(' ');
    for path in of_4.map(|path| format!("/api/v4/{path}")).chain(of_5.map(str::to_owned)) {
        let shown = viewer.get(&path).text();
        assert!(admin.get(&path).text().contains("k3y"), "{path}");
        assert!(shown.contains("******") && !shown.contains("k3y"), "{path}: {shown}");
    }
    let reports = ["alarms", "/api/v4/back_ends", "/api/v4/audit"].map(|path| admin.get(path).text());
    for text in reports.into_iter().chain([node.console()]) {
        assert!(text.contains("/******") && !text.contains("k3y"), "{text}");
    }
}
