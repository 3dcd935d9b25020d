//! Changes of sources at run time, by both APIs.

use std::fs;

use serde_json::{Value, json};

use super::web::{last_request, service};
use super::{BAD_PASSWORD, NOT_AUTHORIZED, login, may_publish};
use crate::emqx5::api::Api;
use crate::emqx5::installation;
use crate::http_api::{DASHBOARD, send};
use crate::node::{Node, until};
use crate::process::free_port;

const HTTP: &str = "authentication/password_based:http";

fn ids(api: &Api) -> Vec<String> {
    let all = api.get("authentication").expect(200);
    all.as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn changes_of_the_chain_last_and_reach_a_second_node() {
    let (mut first, mut second, port) = (installation::new(), installation::new(), free_port());
    let _service = service(&first, port);
    first.start();
    second.start().join(&first);
    let api = Api::admin(&first);
    let both_run =
        || api.get("nodes").json().as_array().unwrap().iter().filter(|it| it["node_status"] == "running").count() == 2;
    until("both nodes run", both_run);
    assert_eq!(login(&second, "u", "any"), 0, "an empty chain admits everybody");
    let http = json!({
        "mechanism": "password_based", "backend": "http", "method": "post", "url": format!("http://127.0.0.1:{port}/login"),
        "headers": {"X-Shared": "s3cret"}, "body": {"password": "${password}"},
    });
    let mut shown = api.post("authentication", http.clone()).expect(200);
    assert_eq!((&shown["headers"]["x-shared"], &shown["body"]), (&json!("******"), &http["body"]));
    api.post("authentication", http).refused(409, "ALREADY_EXISTS");
    assert_eq!([login(&second, "u", "any"), login(&second, "u", "secret")], [NOT_AUTHORIZED, 0]);
    let status = api.get(&format!("{HTTP}/status")).expect(200);
    assert_eq!((&status["status"], &status["metrics"]["success"]), (&json!("connected"), &json!(1)));

    shown["body"]["id"] = "${clientid}".into();
    api.put(HTTP, shown.clone()).expect(204);
    assert_eq!(login(&second, "u", "secret"), 0);
    assert_eq!(
        (&last_request(&first)["header"], &last_request(&first)["asked"]["id"]),
        (&json!("s3cret"), &json!("device"))
    );
    shown["url"] = format!("http://127.0.0.1:{}/login", first.port(6)).into();
    assert!(api.put(HTTP, shown).refused(400, "BAD_REQUEST").contains("enter the secrets"));

    let users = json!({"mechanism": "password_based", "backend": "built_in_database", "user_id_type": "username"});
    api.post("authentication", users.clone()).expect(200);
    api.post("authentication/password_based:built_in_database/users", json!({"user_id": "u", "password": "p"}))
        .expect(201);
    api.put(&format!("{HTTP}/position/rear"), json!({})).expect(204);
    assert_eq!([login(&first, "u", "p"), login(&first, "u", "secret")], [0, BAD_PASSWORD]);

    // A source that the operator adds later counts beside those of the API.
    second.stop();
    installation::write(
        &second,
        "etc/emqx.conf",
        "authentication { mechanism = jwt, algorithm = hmac-based, secret = s }",
    );
    second.start();
    until("both nodes run", both_run);
    assert_eq!(ids(&Api::admin(&second)), ["jwt", "password_based:built_in_database", "password_based:http"]);
    assert_eq!([login(&second, "u", "p"), login(&second, "v", "secret")], [0, 0]);

    api.post("listeners/tcp:default/authentication", users).expect(200);
    assert_eq!(login(&first, "u", "p"), NOT_AUTHORIZED, "the listener has users of its own");
    api.delete("listeners/tcp:default/authentication/password_based:built_in_database").expect(204);
    for id in ids(&Api::admin(&second)) {
        Api::admin(&second).delete(&format!("authentication/{id}")).expect(204);
    }
    api.get(HTTP).refused(404, "NOT_FOUND");
    assert_eq!([login(&first, "v", "any"), login(&second, "v", "any")], [0, 0]);
}

#[test]
fn the_acl_file_and_its_place_can_be_changed() {
    let mut node = installation::new();
    fs::remove_file(node.root.join("etc/acl.conf")).unwrap();
    node.start();
    let (api, file) = (Api::admin(&node), "authorization/sources/file");
    assert!(api.get(file).expect(200)["rules"].as_str().unwrap().ends_with("{allow, all}."));
    let rules = format!("{}{{allow, all, publish, [\"a\", \"b\"]}}.\n", "% a long comment\n".repeat(20_000));
    api.put(file, json!({"type": "file", "rules": "{allow, al"})).refused(400, "BAD_REQUEST");
    api.put(file, json!({"type": "file", "enable": true, "rules": rules})).expect(204);
    let settings = api.put("authorization/settings", json!({"no_match": "deny"})).expect(200);
    assert_eq!((&settings["no_match"], &settings["cache"]["max_size"]), (&json!("deny"), &json!(32)));
    api.post("authorization/sources", json!({"type": "built_in_database"})).expect(204);
    let denial = json!({"rules": [{"permission": "deny", "action": "all", "topic": "b"}]});
    api.post("authorization/sources/built_in_database/rules/all", denial).expect(204);
    let allowed = |node: &Node| ["a", "b", "c"].map(|topic| may_publish(&mut node.client("c"), topic));
    assert_eq!(allowed(&node), [true, false, false], "a new source goes first");
    api.post(&format!("{file}/move"), json!({"position": "before:built_in_database"})).expect(204);
    node.stop();
    node.start();
    let api = Api::admin(&node);
    assert_eq!((allowed(&node), &api.get(file).expect(200)["rules"]), ([true, true, false], &json!(rules)));
    api.delete(file).expect(204);
    assert_eq!(allowed(&node), [false; 3]);
    api.post("authorization/sources", json!({"type": "file", "rules": "{allow, all, all, [\"c\"]}."})).expect(204);
    assert_eq!(allowed(&node), [false, false, true]);
}

#[test]
fn named_sources_work_without_the_mode_and_keep_their_secrets() {
    let (mut node, port) = (Node::new(), free_port());
    let _service = service(&node, port);
    let url = format!("http://127.0.0.1:{port}/login");
    let (headers, body) = (r#"{"x-shared":"s3cret"}"#, r#"{"password":"${password}"}"#);
    for (field, value) in [("type", "http"), ("url", url.as_str()), ("headers", headers), ("body", body)] {
        node.set(&format!("auth.source.portal.{field}"), value);
    }
    fs::write(node.root.join("data/loaded_plugins"), "{emqx_management, true}.\n{emqx_dashboard, true}.\n").unwrap();
    node.start();
    let call = |method: &str, path: &str, body: Value| {
        send(&node, DASHBOARD, "admin:public", &format!("{method} /api/v4/{path}"), &body.to_string()).json()
    };
    assert_eq!([login(&node, "u", "any"), login(&node, "u", "secret")], [NOT_AUTHORIZED, 0]);
    assert_eq!(call("GET", "source_types", json!({}))["data"].as_array().unwrap().len(), 17);
    for path in ["sources", "settings"] {
        assert!(!call("GET", path, json!({})).to_string().contains("s3cret"), "{path}");
    }
    let mut shown = call("GET", "sources", json!({}))["data"][0]["settings"].clone();
    let trial = |settings: &Value| {
        call(
            "POST",
            "source_test/auth",
            json!({"name": "portal", "settings": settings, "username": "u", "password": "secret"}),
        )
    };
    assert_eq!([&trial(&Value::Null)["data"]["result"], &trial(&shown)["data"]["result"]], ["allow"; 2]);
    assert_eq!(last_request(&node)["header"], "s3cret");

    let closed = format!("http://127.0.0.1:{}/login", node.port(6));
    shown["url"] = closed.clone().into();
    assert_eq!(trial(&shown)["code"], 400);
    assert_eq!(call("PUT", "sources/auth/portal", json!({"settings": shown}))["code"], 400);
    assert_eq!(call("PUT", "settings", json!({"set": {"auth.source.portal.url": closed}}))["code"], 400);
    shown["headers"] = "file://etc/emqx.conf".into();
    assert_eq!(trial(&shown)["code"], 400);
    shown["headers"] = json!({"x-shared": "other"});
    let failure = trial(&shown);
    assert!(failure["data"]["cause"].as_str().unwrap().contains("cannot be reached"), "{failure}");

    assert_eq!(call("POST", "sources/auth", json!({"name": "spare", "settings": shown}))["code"], 0);
    assert_eq!(call("POST", "sources/auth/spare/move", json!({"to": "before:portal"}))["code"], 0);
    assert_eq!(call("GET", "back_ends", json!({}))["data"][0]["authentication"][0]["name"], "auth.source.spare");
    assert_eq!(login(&node, "u", "secret"), 0);
    assert_eq!(call("DELETE", "sources/auth/portal", json!({}))["code"], 0);
    assert_eq!(login(&node, "u", "secret"), 0x88, "auth.on_error is deny");
    let rules = json!({"type": "file", "rules": "{deny, all, publish, [\"${clientid}/x\"]}."});
    let answer = call("POST", "source_test/acl", json!({"settings": rules, "clientid": "c", "topic": "c/x"}));
    assert_eq!(answer["data"]["result"], "deny", "{answer}");
}

#[test]
fn a_listener_that_a_removed_authenticator_leaves_open_raises_an_alarm() {
    const USERS: &str = "authentication/password_based:built_in_database";
    let users = json!({"mechanism": "password_based", "backend": "built_in_database", "enable": false});
    let mut node =
        installation::with_conf("authentication { mechanism = password_based, backend = built_in_database }");
    node.start();
    let has_alarm = |api: &Api| api.get("alarms").text().contains("open_access/removed_source");
    let api = Api::admin(&node);
    assert!(!has_alarm(&api));
    api.put(USERS, users).expect(204);
    until("switching off raises the alarm", || has_alarm(&api));
    api.post("authentication", json!({"mechanism": "jwt", "algorithm": "hmac-based", "secret": "s"})).expect(200);
    until("another authenticator ends it", || !has_alarm(&api));
    api.delete("authentication/jwt").expect(204);
    api.delete(USERS).expect(204);
    node.stop();
    node.emqx(&["check_conf"]).has("flockmq conf unset auth.source.built_in");
    node.start();
    let api = Api::admin(&node);
    until("the alarm is back", || has_alarm(&api));
    assert_eq!(login(&node, "u", "any"), 0);
    node.ctl(&["conf", "unset", "auth.source.built_in"]).ok();
    until("the remedy ends it", || !has_alarm(&api));
    assert_eq!(login(&node, "u", "any"), NOT_AUTHORIZED);
}

#[test]
fn an_authenticator_of_the_cluster_outlives_its_listener() {
    let listener = format!(r#"listeners.tcp.extra.bind = "127.0.0.1:{}""#, free_port());
    let mut node = installation::with_conf(&listener);
    node.start();
    let users = json!({"mechanism": "password_based", "backend": "built_in_database"});
    Api::admin(&node).post("listeners/tcp:extra/authentication", users).expect(200);
    let mistyped = json!({"name": "a", "settings": {"type": "built_in", "listener": "mqtt:tcp:exrta"}});
    let answer = Api::admin(&node).post("/api/v4/sources/auth", mistyped).text();
    assert!(answer.contains("has no listener mqtt:tcp:exrta"), "{answer}");
    node.stop();
    for conf in [format!("{listener}\nlisteners.tcp.extra.enable = false"), "mqtt.max_inflight = 5".to_owned()] {
        installation::write(&node, "etc/emqx.conf", &conf);
        node.emqx(&["check_conf"]).has("has no listener mqtt:tcp:extra").ok();
    }
    node.start();
    Api::admin(&node).put("authorization/settings", json!({"no_match": "deny"})).expect(200);

    let plain = Node::new();
    plain.set("auth.source.a.type", "built_in");
    plain.set("auth.source.a.listener", "mqtt:tcp:exrta");
    plain.emqx(&["check_conf"]).has("or a listener such as").fails();
}

#[test]
fn only_an_administrator_sees_the_constants_of_requests() {
    let url = format!("http://127.0.0.1:{}", free_port());
    let request = format!(r#"method = post, url = "{url}", body {{ site = c0nstant, user = "${{username}}" }}"#);
    let mut node = installation::with_conf(&format!(
        r#"authentication {{ mechanism = password_based, backend = http, {request} }}
           authorization.sources = [{{ type = http, {request} }}]
           connectors.http.web {{ url = "{url}", headers.x-site = c0nstant }}
           actions.http.web {{ connector = web, parameters.headers.x-plant = c0nstant }}"#
    ));
    node.start();
    let admin = Api::admin(&node);
    let others = ["viewer", "operator"].map(|role| {
        admin.post("users", json!({"username": role, "password": "secret-123", "role": role})).expect(200);
        Api::user(&node, role, "secret-123")
    });
    let lists = "authentication authorization/sources connectors actions bridges configs /api/v4/sources";
    for path in lists.split(' ').chain([HTTP, "authorization/sources/http", "connectors/http:web", "actions/http:web"])
    {
        assert!(admin.get(path).text().contains("c0nstant"), "{path}");
        for reply in others.iter().map(|api| api.get(path)) {
            assert!(reply.status == 200 && !reply.text().contains("c0nstant"), "{path}: {}", reply.text());
        }
    }
    assert_eq!(others[0].get(HTTP).expect(200)["body"], json!({"site": "******", "user": "${username}"}));
}

#[test]
fn a_source_without_tls_keeps_its_choice_of_verification() {
    for verify in ["verify_peer", "verify_none"] {
        let mut node = installation::with_conf(&format!(
            "authentication = [{{ mechanism = password_based, backend = http, method = post, ssl.verify = {verify} }}]"
        ));
        node.env("EMQX_AUTHENTICATION__1__URL", &format!("http://127.0.0.1:{}/", node.port(8)));
        let shown = Api::admin(node.start()).get("authentication/password_based:http").expect(200);
        assert_eq!(shown["ssl"], json!({"enable": false, "verify": verify}));
    }
}
