//! The accounts of a tenant reach only its own data, in both APIs (decisions/tenants.md#requests-act-in-a-namespace).

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{PASSWORD, add_account, add_api_key, add_tenant, add_user, await_user, ctl, device};
use crate::client::Client;
use crate::http_api::{Answer, DASHBOARD, exchange_with};
use crate::node::{Node, cluster_with, until};

const BUILT_IN: &str = "password_based:built_in_database";

/// An account that sends requests to the port of the dashboard.
pub struct Caller<'a> {
    node: &'a Node,
    authorization: String,
}

impl<'a> Caller<'a> {
    fn basic(node: &'a Node, login: &str) -> Caller<'a> {
        Caller { node, authorization: format!("Basic {}", STANDARD.encode(login)) }
    }

    pub fn with_token(node: &'a Node, login: &str) -> Caller<'a> {
        let (username, password) = login.split_once(':').unwrap();
        let answer = Caller::basic(node, "").ok("POST v5/login", json!({"username": username, "password": password}));
        Caller { node, authorization: format!("Bearer {}", answer["token"].as_str().unwrap()) }
    }

    /// Sends a request such as `GET v4/clients` or `GET /metrics`.
    fn send(&self, request: &str, body: Value) -> Answer {
        let stream = TcpStream::connect(("127.0.0.1", self.node.port(DASHBOARD))).unwrap();
        let header = format!("Authorization: {}\r\nContent-Type: application/json", self.authorization);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        exchange_with(stream, &header, &request.replacen(" v", " /api/v", 1), &body)
    }

    #[track_caller]
    pub fn ok(&self, request: &str, body: Value) -> Value {
        let answer = self.send(request, body);
        let json: Value = serde_json::from_str(&answer.body).unwrap_or_default();
        assert!(answer.status < 300 && (request.contains(" v5/") || json["code"] == 0), "{request}: {}", answer.body);
        json
    }

    #[track_caller]
    fn is_refused(&self, request: &str, body: Value, cause: &str) {
        let answer = self.send(request, body);
        assert!(answer.body.contains(cause), "{request}: {} {}", answer.status, answer.body);
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET {path}"), Value::Null)
    }

    /// Returns one field of all items of a list, and checks that its count includes no others.
    #[track_caller]
    fn column(&self, path: &str, field: &str) -> Vec<String> {
        let answer = self.get(path);
        let items = answer["data"].as_array().unwrap();
        assert!(answer["meta"]["count"].as_u64().is_none_or(|count| count == items.len() as u64), "{path}: {answer}");
        items.iter().map(|item| item.get(field).unwrap_or(item).as_str().unwrap().to_owned()).collect()
    }
}

fn encode(name: &str) -> String {
    name.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

/// Starts nodes with both APIs and the tenants `acme` and `bolt`, each with a user such as `acme-user`.
fn start(count: usize, configure: impl Fn(&Node)) -> Vec<Node> {
    let nodes = cluster_with(count, configure);
    ctl(&nodes[0], "conf set dashboard.api_v5 on").ok();
    for node in &nodes {
        ctl(node, "modules load emqx_mod_delayed").ok();
    }
    let platform = Caller::with_token(&nodes[0], "admin:public");
    platform.ok("POST v5/authentication", json!({"mechanism": "password_based", "backend": "built_in_database"}));
    platform.ok("POST v5/authorization/sources", json!({"type": "built_in_database"}));
    for tenant in ["acme", "bolt"] {
        add_tenant(&nodes[0], tenant);
        add_user(&nodes[0], tenant, &format!("{tenant}-user"));
    }
    await_user(&nodes, "bolt-user");
    nodes
}

fn administrator(node: &Node) -> Caller<'_> {
    Caller::with_token(node, &add_account(node, "acme", "acme-admin", "administrator"))
}

/// Creates data of each kind that has the text `mark`. `query` selects the tenant. Returns the client `pump` on the last node.
fn plant(nodes: &[Node], caller: &Caller<'_>, query: &str, mark: &str) -> Client {
    let post = |path: &str, body| caller.ok(&format!("POST v4/{path}{query}"), body);
    post("trace", json!({"name": "pump", "type": "topic", "topic": "#"}));
    post("trace", json!({"name": mark, "type": "clientid", "clientid": "pump"}));
    post("banned", json!({"as": "username", "who": "pump", "reason": mark, "until": null}));
    post("acl", json!({"topic": mark, "action": "pub", "access": "allow"}));
    post("acl", json!({"username": "pump", "topic": mark, "action": "pub", "access": "deny"}));
    post("acl", json!({"clientid": "pump", "topic": mark, "action": "pub", "access": "allow"}));
    post("auth_username", json!({"username": mark, "password": PASSWORD}));
    await_user(nodes, mark);
    let node = nodes.last().unwrap();
    device(node, mark, mark).keep().expiry(3600).open().close();
    let mut client = device(node, mark, "pump").open();
    client.retain("pump", mark);
    client.retain(mark, mark);
    client.publish(&format!("$delayed/3600/{mark}"), mark, 1);
    client.subscribe(&format!("{mark}/in"), 1).subscribe(&format!("$share/{mark}/pump"), 1);
    until("the first node has it all", || {
        ["retainer/topics", "shared", "delayed"]
            .iter()
            .all(|it| caller.get(&format!("v4/{it}{query}")).to_string().contains(mark))
    });
    client
}

/// Returns all data outside the tenant `acme`, as the platform sees it.
fn data_of_others(platform: &Caller<'_>) -> Vec<String> {
    let lists = "clients subscriptions retainer/topics delayed banned acl acl?_tenant=bolt auth_username auth_clientid trace users apps \
        streams queues payload_schemas";
    let mut rows = Vec::new();
    for list in lists.split(' ') {
        for mut row in platform.get(&format!("v4/{list}"))["data"].as_array().unwrap().clone() {
            if let Some(fields) = row.as_object_mut() {
                fields.retain(|name, _| !["log_size", "recv_", "send_"].iter().any(|it| name.starts_with(it)));
            }
            rows.push(format!("{list} {row}"));
        }
    }
    rows.extend(
        ["", "?_tenant=bolt"].map(|query| platform.get(&format!("v4/retainer/messages/pump{query}")).to_string()),
    );
    rows.retain(|row| !row.contains("acme"));
    rows
}

/// Returns method, path and openness of all routes, from the page that a unit test keeps equal to the tables.
fn all_routes() -> Vec<(String, String, bool)> {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/rest-api.md")).unwrap();
    let route = |line: &str| {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let path = cells.get(2)?.strip_prefix('`')?.strip_suffix('`')?;
        Some((cells[1].to_owned(), path.to_owned(), cells[3] == "open"))
    };
    page.lines().filter_map(route).collect()
}

fn fill_path(path: &str, node: &Node, name: &str) -> String {
    let fill = |part: &str| match part {
        "{node}" => node.name.clone(),
        "{kind}" | "{as}" => "username".to_owned(),
        "{id}" if path.contains("authentication") => BUILT_IN.to_owned(),
        "{msgid}" => encode(name.split('@').next().unwrap()),
        _ if part.starts_with('{') => encode(name),
        _ => part.to_owned(),
    };
    Vec::from_iter(path.split('/').map(fill)).join("/")
}

/// Returns a valid body that aims at a name. A new open route needs its arm.
fn body_for(method: &str, path: &str, name: &str) -> Value {
    let is_v5 = path.starts_with("/api/v5");
    let rules = json!([{"topic": "#", "action": "all", "permission": "deny"}]);
    let has = |word| path.contains(word);
    let body = match () {
        () if matches!(method, "GET" | "DELETE") || has("/stop") => return Value::Null,
        () if has("/resend") => return Value::Null,
        () if (has("/queues") || has("/streams")) && method == "PUT" => json!({"max_bytes": "2MB"}),
        () if has("/queues") || has("/streams") => json!({"name": name, "filter": name}),
        () if has("payload_schemas") => json!({"name": name, "type": "cbor", "topic": name}),
        () if has("logout") => json!({"username": name}),
        () if has("change_pwd") => json!({"old_pwd": PASSWORD, "new_pwd": "Changed-7"}),
        () if has("keepalive") => json!({"interval": 777}),
        () if has("sessions/end") => json!({"dry_run": false}),
        () if has("tree/delete") => json!({"topic": format!("{name}/#"), "dry_run": false}),
        () if has("watches") => json!({"topic": name}),
        () if has("kickout") => json!(name),
        () if has("mqtt/request") => json!({"topic": name, "payload": "asked", "timeout": "1s"}),
        () if has("publish") => json!({"topic": name, "payload": "changed", "retain": true}),
        () if has("subscribe") && is_v5 => json!({"topic": name}),
        () if has("subscribe") => json!({"clientid": name, "topic": name}),
        () if has("banned") => json!({"as": "clientid", "who": name}),
        () if has("/trace") => json!({"name": name, "type": "clientid", "clientid": name}),
        () if has("acl_lists") => json!({"rules": []}),
        () if has("/acl") => json!({"username": name, "topic": "#", "action": "pubsub", "access": "deny"}),
        () if has("rules/all") => json!({"rules": rules}),
        () if has("rules/users") => json!({"username": name, "rules": rules}),
        () if has("rules/clients") => json!({"clientid": name, "rules": rules}),
        () if has("auth_import") => json!({"content": format!("user_id,password\n{name},x"), "overwrite": true}),
        () if has("/auth_") => json!({"username": name, "password": "x"}),
        () if has("{user_id}") => json!({"password": "x"}),
        () if has("authentication") => json!({"user_id": name, "password": "x"}),
        () => panic!("{method} {path} is open to tenants, and has no body here"),
    };
    let is_list = ["bulk", "batch", "import_users", "rules/users", "rules/clients"].iter().any(|it| path.ends_with(it));
    if is_list { json!([body]) } else { body }
}

#[test]
fn no_route_shows_or_changes_the_data_of_others() {
    let nodes = start(2, |_| {});
    let platform = Caller::with_token(&nodes[0], "admin:public");
    let key = Caller::basic(&nodes[0], &add_api_key(&nodes[0], "acme", "acme-key", "administrator"));
    let (user, of_bolt) = (administrator(&nodes[0]), add_account(&nodes[0], "bolt", "bolt-user", "viewer"));
    platform.ok("PUT v4/tenants/bolt", json!({"description": "MARKED"}));
    let _own = plant(&nodes, &user, "", "own");
    let others = [plant(&nodes, &platform, "?_tenant=bolt", "MARKED-b"), plant(&nodes, &platform, "", "MARKED-p")];
    for (query, mark) in [("?_tenant=bolt", "MARKED-b"), ("", "MARKED-p")] {
        for kind in ["streams", "queues"] {
            platform.ok(&format!("POST v4/{kind}{query}"), json!({"name": "pump", "filter": format!("{mark}/kept")}));
        }
        platform.ok(&format!("POST v4/payload_schemas{query}"), json!({"name": "pump", "type": "cbor", "topic": mark}));
    }
    let before = data_of_others(&platform);
    assert!(before.iter().filter(|row| row.contains("MARKED")).count() >= 30, "{before:#?}");
    let delayed = platform.column("v4/delayed?_tenant=bolt", "id").remove(0);
    let names = ["pump", "$tenants/bolt/pump", "../bolt/pump", "#", "$tenants/+/#", "bolt", "bolt-user", &delayed];
    let mut routes = all_routes();
    assert!(routes.len() > 400 && routes.iter().filter(|it| it.2).count() > 100, "{}", routes.len());
    // Read before the tenant's own data is deleted.
    routes.sort_by_key(|(method, ..)| (method != "GET", method == "DELETE"));
    for (method, path, is_open) in &routes {
        let is_public = ["/status", "/ready", "/api/v5/status", "/api/v5/login"].contains(&path.as_str())
            || path.ends_with("availability_check");
        for caller in [&user, &key] {
            for name in &names[..if *is_open { names.len() } else { 1 }] {
                let consent = if method == "GET" { "" } else { "?yes=true" };
                let request = format!("{method} {}{consent}", fill_path(path, &nodes[1], name));
                let Answer { status, body, .. } =
                    caller.send(&request, if *is_open { body_for(method, path, name) } else { Value::Null });
                assert!(!body.contains("MARKED") && !body.contains(&STANDARD.encode("MARKED")), "{request}: {body}");
                let is_unanswered = status == 504 && path.ends_with("mqtt/request");
                assert!(
                    !body.contains("$tenants/acme") && (status < 500 || is_unanswered),
                    "{request}: {status} {body}"
                );
                assert!(method != "GET" || name.contains("bolt") || !body.contains("bolt"), "{request}: {body}");
                let is_closed = status == 403
                    || body.contains("API_KEY_NOT_ALLOW")
                    || (status == 404 && path.contains("log/traces"));
                assert!(*is_open || is_public || is_closed, "{request}: {status} {body}");
            }
        }
        if *is_open {
            let request = format!("{method} {}?_tenant=bolt", fill_path(path, &nodes[1], "pump"));
            assert_eq!(user.send(&request, Value::Null).status, 403, "{request}");
        }
    }
    assert_eq!(data_of_others(&platform), before);
    Caller::basic(&nodes[0], &of_bolt).get("v4/clients");
    for (mut client, topic) in others.into_iter().zip(["MARKED-b/in", "MARKED-p/in"]) {
        client.publish(topic, "first", 1);
        assert_eq!(client.message().text(), "first");
    }
}

#[test]
fn a_tenant_manages_its_data_under_the_names_of_its_devices() {
    let nodes = start(2, |_| {});
    let (platform, acme) = (Caller::with_token(&nodes[0], "admin:public"), administrator(&nodes[0]));
    let (mut own, mut other) = (plant(&nodes, &acme, "", "own"), plant(&nodes, &platform, "?_tenant=bolt", "other"));
    platform.ok("POST v4/mqtt/publish", json!({"topic": "$tenants/acme", "payload": "x", "retain": true}));
    for (paths, field, expected) in [
        ("v4/clients v5/clients v4/clients?_sort=clientid v4/clients/username/own", "clientid", "own pump"),
        ("v4/clients/pump v4/clients/pump?_sort=node v5/clients?clientid=pump", "clientid", "pump"),
        ("v4/clients?_like_clientid=acme v4/clients/username/other v4/clients/other", "clientid", ""),
        ("v4/subscriptions v4/subscriptions/pump v5/subscriptions v5/topics", "topic", "$share/own/pump own/in"),
        ("v4/subscriptions?_match_topic=own/in v4/routes/own%2Fin", "topic", "own/in"),
        ("v4/shared", "topic", "pump"),
        ("v4/retainer/topics v5/mqtt/retainer/messages?topic=%23", "topic", "own pump"),
        ("v4/delayed v5/mqtt/delayed/messages v4/acl/$all v4/acl/username/pump", "topic", "own"),
        ("v4/delayed", "publisher", "pump"),
        ("v4/banned v5/banned", "who", "pump"),
        ("v4/auth_username", "username", "acme-user own"),
        ("v4/clients/pump/history", "event", "connected"),
    ] {
        for path in paths.split(' ') {
            assert_eq!(acme.column(path, field).join(" "), expected, "{path}");
        }
    }
    assert_eq!(acme.get("v4/retainer")["data"]["retained"], 2);
    assert_eq!(platform.column("v4/clients/$tenants%2Fbolt%2Fpump", "tenant"), ["bolt"]);

    acme.ok("POST v4/mqtt/publish", json!({"topic": "own/in", "payload": "4"}));
    assert_eq!(own.message().text(), "4");
    acme.ok("POST v5/publish", json!({"topic": "$delayed/0/own/in", "payload": "5"}));
    assert_eq!(own.message().text(), "5");
    own.publish("last", "x", 1);
    for name in ["pump", "own"] {
        let log = || acme.get(&format!("v4/trace/{name}/log?bytes=99999&node={}", nodes[1].name)).to_string();
        until("the trace has the last message", || log().contains("last"));
        assert!(log().contains(" pump@") && !log().contains("other") && !log().contains("$tenants"), "{}", log());
    }

    acme.ok(&format!("DELETE v4/delayed/{}", acme.column("v4/delayed", "id")[0]), Value::Null);
    until("the delayed message is deleted", || acme.column("v4/delayed", "id").is_empty());
    assert_eq!(acme.ok("DELETE v4/retainer?yes=true", Value::Null)["data"]["cleaned"], 2);
    acme.ok("POST v4/acl", json!({"topic": "closed", "action": "pub", "access": "deny"}));
    until("the rule applies", || own.publish_with("closed", "x", 1, false, Vec::new()) == 0x87);
    for (query, result) in [
        ("username=own&topic=closed", "deny"),
        ("username=other&topic=closed", "allow"),
        ("topic=$tenants/acme/a", "deny"),
    ] {
        assert_eq!(platform.get(&format!("v4/explain?action=publish&{query}"))["data"]["result"], result, "{query}");
    }
    acme.ok("POST v5/banned", json!({"as": "peerhost_net", "who": "127.0.0.9/8"}));
    own.ended();
    other.publish("closed", "x", 1);
    acme.ok("DELETE v5/banned/peerhost_net/127.0.0.0/8", Value::Null);
}

#[test]
fn subscriptions_change_by_their_listed_names_also_below_a_mount_point() {
    for mount in ["", "site/"] {
        let nodes = start(1, |node| {
            if !mount.is_empty() {
                node.set("zone.external.mountpoint", mount)
            }
        });
        let (platform, acme) = (Caller::with_token(&nodes[0], "admin:public"), administrator(&nodes[0]));
        let mut client = device(&nodes[0], "acme-user", "pump").keep().expiry(3600).open();
        client.subscribe("a/#", 1).subscribe("$share/g/b", 1).subscribe("$queue/c", 1);
        let renew_all =
            |caller: &Caller<'_>, id: &str| {
                let listed = || caller.column("v4/subscriptions", "topic");
                until("all are listed", || listed().len() == 3);
                let before = listed();
                for is_v5 in [false, true] {
                    for (change, expected) in [("unsubscribe", &[][..]), ("subscribe", &before[..])] {
                        for topic in &before {
                            match is_v5 {
                                true => caller
                                    .ok(&format!("POST v5/clients/{}/{change}", encode(id)), json!({"topic": topic})),
                                false => caller
                                    .ok(&format!("POST v4/mqtt/{change}"), json!({"clientid": id, "topic": topic})),
                            };
                        }
                        until(change, || listed() == expected);
                    }
                }
            };
        renew_all(&acme, "pump");
        renew_all(&platform, "$tenants/acme/pump");
        acme.ok("POST v5/publish", json!({"topic": format!("{mount}a/1"), "payload": "x"}));
        assert_eq!(client.message().topic, "a/1");
        client.close();
        until("the client is absent", || acme.get("v4/clients")["data"][0]["connected"] == false);
        renew_all(&acme, "pump");

        platform.ok("POST v4/auth_username", json!({"username": "plain", "password": PASSWORD}));
        let mut plain = device(&nodes[0], "plain", "plain").open();
        plain.subscribe("d", 1);
        platform.ok("POST v4/mqtt/unsubscribe", json!({"clientid": "plain", "topic": format!("{mount}d")}));
        assert!(platform.column("v4/subscriptions/plain", "topic").is_empty());
    }
}

#[test]
fn a_tenant_neither_takes_nor_hides_the_login_of_another() {
    let nodes = start(1, |_| {});
    let (platform, acme) = (Caller::with_token(&nodes[0], "admin:public"), administrator(&nodes[0]));
    platform.ok("POST v4/auth_clientid", json!({"clientid": "by-id", "password": "x"}));
    for (path, mut body, cause) in [
        ("auth_username", json!({"username": "bolt-user"}), "existed"),
        ("auth_username", json!({"username": "by-id"}), "existed"),
        ("auth_username", json!({"username": "new", "tenant": "bolt"}), "another tenant"),
        ("auth_username?tenant=", json!({"username": "new"}), "another tenant"),
        ("auth_username", json!({"username": "new", "is_platform": true}), "client of the platform"),
        ("auth_username?group=inner", json!({"username": "new"}), "only the platform"),
        ("auth_clientid", json!({"clientid": "pump"}), "only the platform"),
    ] {
        body["password"] = "x".into();
        acme.is_refused(&format!("POST v4/{path}"), body, cause);
    }
    acme.is_refused("PUT v4/auth_username/acme-user", json!({"is_platform": true}), "client of the platform");
    let file = |row: &str| json!({"content": format!("user_id,password,tenant,is_platform\nfirst,x,,\n{row}"), "overwrite": true});
    for row in ["bolt-user,x,,", "new,x,bolt,", "new,x,,true"] {
        acme.is_refused("POST v4/auth_import", file(row), "line 3");
    }
    platform.is_refused("POST v4/auth_import", file("new,x,nobody,"), "no tenant nobody");
    assert_eq!(platform.column("v4/auth_username", "username"), ["acme-user", "bolt-user"]);

    acme.ok("POST v4/auth_import", file(""));
    platform.ok("POST v4/auth_import", file("new,x,bolt,"));
    platform.ok("PUT v4/auth_username/acme-user", json!({"password": "y"}));
    platform.ok(&format!("PUT v5/authentication/{BUILT_IN}/users/new"), json!({"password": "y"}));
    assert_eq!(platform.column("v4/auth_username", "tenant"), ["acme", "bolt", "acme", "bolt"]);

    let tokens = json!({"mechanism": "jwt", "use_jwks": false, "algorithm": "hmac-based", "secret": PASSWORD});
    platform.ok("POST v5/authentication", tokens);
    acme.is_refused("POST v4/auth_username", json!({"username": "in-a-token", "password": "x"}), "end with @acme");
    acme.ok("POST v4/auth_username", json!({"username": "pump@acme", "password": "x"}));
}

#[test]
fn an_account_keeps_its_tenant_and_works_only_while_that_is_active() {
    let nodes = start(1, |_| {});
    let node = &nodes[0];
    let (platform, nobody) = (Caller::with_token(node, "admin:public"), Caller::basic(node, ""));
    assert_eq!(nobody.send("GET /metrics", Value::Null).status, 200);
    let (user, key) = (administrator(node), Caller::basic(node, &add_api_key(node, "acme", "acme-key", "viewer")));
    for request in ["GET /metrics", "GET v4/emqx_prometheus", "GET v5/prometheus/stats"] {
        assert_eq!([&nobody, &user, &platform].map(|it| it.send(request, Value::Null).status), [401, 403, 200]);
    }
    platform.ok("PUT v4/users/acme-admin", json!({"tags": "x"}));
    platform.ok("PUT v4/apps/acme-key", json!({"status": true}));
    assert_eq!(platform.ok("PUT v5/users/acme-admin", json!({}))["tenant"], "acme");
    assert_eq!(platform.ok("PUT v5/api_key/acme-key", json!({}))["tenant"], "acme");
    platform.is_refused("PUT v4/users/acme-admin", json!({"tenant": ""}), "empty");
    platform.is_refused("PUT v4/users/admin", json!({"tenant": "acme"}), "default account");
    for query in ["_tenant=", "_tenant=nobody"] {
        assert_eq!(platform.send(&format!("DELETE v4/retainer?{query}"), Value::Null).status, 400);
    }
    assert_eq!(key.send("DELETE v4/retainer", Value::Null).status, 403, "the role counts too");
    assert_eq!(platform.get("v4/audit")["data"][0]["tenant"], "acme");
    for (command, status) in [("suspend", 401), ("resume", 200)] {
        ctl(node, &format!("tenants {command} acme")).ok();
        for request in ["GET v4/clients", "GET v5/clients"] {
            assert_eq!([&user, &key].map(|it| it.send(request, Value::Null).status), [status; 2], "{command}");
        }
    }
    user.ok("PUT v4/change_pwd/acme-admin", json!({"old_pwd": PASSWORD, "new_pwd": "Changed-7"}));
    let login = nobody.ok("POST v4/auth", json!({"username": "acme-admin", "password": "Changed-7"}));
    assert_eq!(login["data"]["tenant"], "acme");
}

#[test]
fn a_tenant_at_its_bounds_leaves_others_their_own() {
    let nodes = start(1, |_| {});
    let (platform, acme) = (Caller::with_token(&nodes[0], "admin:public"), administrator(&nodes[0]));
    let fill = |request: &str, most: usize, body: fn(String) -> Value| {
        (0..most).for_each(|number| drop(acme.ok(request, body(format!("n{number}")))));
        acme.is_refused(request, body("more".into()), &format!(" {most} "));
        platform.ok(request, body("more".into()));
        platform.ok(&format!("{request}?_tenant=bolt"), body("more".into()));
    };
    fill("POST v4/trace", 5, |name| json!({"name": name, "type": "clientid", "clientid": name}));
    fill("POST v4/banned", 20, |name| json!({"as": "clientid_re", "who": name}));
    ctl(&nodes[0], "tenants update acme --max-retained-bytes 1000").ok();
    let large = json!({"topic": "t", "payload": "x".repeat(2_000), "retain": true});
    acme.is_refused("POST v4/mqtt/publish", large.clone(), "quota_exceeded");
    assert_eq!(acme.send("POST v5/publish", large).status, 429);
    let rule = |number: usize| json!({"topic": number.to_string(), "action": "all", "permission": "allow"});
    let list = |number: usize| json!({"username": number.to_string(), "rules": Vec::from_iter((0..100).map(rule))});
    acme.is_refused(
        "POST v5/authorization/sources/built_in_database/rules/users",
        (0..1_001).map(list).collect(),
        "100000 ACL rules",
    );
    let content = format!("user_id,password\n{}", "a,x\n".repeat(10_001));
    acme.is_refused("POST v4/auth_import", json!({"content": content}), "10000 users");
    acme.is_refused(
        "POST v4/mqtt/publish",
        json!({"topics": "t,".repeat(2_000), "payload": "x".repeat(10_000)}),
        "16 MB",
    );
}

#[test]
fn no_rewriting_leads_a_published_message_out_of_its_tenant() {
    let nodes = start(1, |node| node.set("module.rewrite.pub.rule.1", "# old/(.+)$ $1"));
    ctl(&nodes[0], "modules load emqx_mod_rewrite").ok();
    let (platform, acme) = (Caller::with_token(&nodes[0], "admin:public"), administrator(&nodes[0]));
    for topic in ["old/a", "old/$tenants/bolt/b", "$delayed/0/$tenants/bolt/c", "$SYS/d"] {
        acme.ok("POST v4/mqtt/publish", json!({"topic": topic, "payload": "x", "retain": true}));
    }
    until("all are retained", || acme.column("v4/retainer/topics", "").len() == 4);
    assert_eq!(acme.column("v4/retainer/topics", ""), ["$SYS/d", "$tenants/bolt/b", "$tenants/bolt/c", "a"]);
    assert!(platform.column("v4/retainer/topics?_tenant=bolt", "").is_empty());
}

#[test]
fn a_misplaced_tenant_does_not_widen_a_request_to_the_platform() {
    let nodes = start(1, |_| {});
    let platform = Caller::with_token(&nodes[0], "admin:public");
    let _others = [plant(&nodes, &platform, "?_tenant=bolt", "MARKED-b"), plant(&nodes, &platform, "", "MARKED-p")];
    let before = data_of_others(&platform);
    for (request, body) in [
        ("DELETE v5/mqtt/retainer/messages?tenant=acme", Value::Null),
        ("DELETE v5/banned", json!({"_tenant": "acme"})),
        ("GET v4/clients?tenant=acme", Value::Null),
        ("POST v4/data/export?tenant=acme", Value::Null),
        ("POST v4/acl", json!([{"topic": "#", "action": "pub", "access": "deny", "tenant": "acme"}])),
        ("POST v4/users", json!({"username": "new", "password": PASSWORD, "tennant": "acme"})),
        ("POST v4/apps", json!({"app_id": "new", "_tenant": "acme"})),
        ("POST v5/api_key?tenant=acme", json!({"name": "new"})),
    ] {
        platform.is_refused(request, body, "has no effect here");
    }
    platform.ok("POST v5/api_key", json!({"name": "new", "tenant": "acme"}));
    platform.ok("POST v4/auth_username?tenant=acme", json!({"username": "new", "password": PASSWORD}));
    assert_eq!(data_of_others(&platform), before);
}

#[test]
fn no_key_of_the_bootstrap_file_belongs_to_a_tenant() {
    let mut nodes = start(1, |node| {
        let conf = node.root.join("etc/plugins/emqx_management.conf");
        let text = std::fs::read_to_string(&conf).unwrap() + "\nmanagement.bootstrap_apps_file = etc/apps\n";
        std::fs::write(conf, text).unwrap();
        std::fs::write(node.root.join("etc/apps"), "boot:secret").unwrap();
    });
    let (node, change) = (&nodes[0], json!({"tenant": "acme", "status": true}));
    let platform = Caller::with_token(node, "admin:public");
    until("the key exists", || ctl(node, "mgmt list").ok().contains("boot"));
    platform.is_refused("PUT v4/apps/boot", change.clone(), "remove its line");
    let key = Caller::basic(node, &add_api_key(node, "acme", "acme-key", "viewer"));
    std::fs::write(node.root.join("etc/apps"), "acme-key:other").unwrap();
    ctl(node, "conf reload").ok();
    node.logs("remove its line");
    key.get("v5/clients");
    platform.ok("PUT v4/apps/boot", change);

    ctl(node, "mgmt delete boot").ok();
    ctl(node, "tenants delete acme --yes").ok();
    until("the tenant is gone", || !ctl(node, "tenants list").ok().contains("acme"));
    std::fs::write(node.root.join("etc/apps"), "acme-key:other\nboot:secret\nlast:secret").unwrap();
    nodes[0].stop();
    nodes[0].start();
    let is_listed = |id: &str| ctl(&nodes[0], "mgmt list").ok().contains(&format!("app_id: {id},"));
    until("the file is read", || is_listed("last"));
    assert_eq!(["acme-key", "boot"].map(is_listed), [false; 2], "a removed key does not return as the platform's");
}

#[test]
fn the_audit_log_has_the_limits_of_a_tenant_and_marks_a_dry_run() {
    let nodes = start(1, |_| {});
    let platform = Caller::with_token(&nodes[0], "admin:public");
    for (command, field, value) in
        [("update acme --max-sessions 7", "max_sessions", json!(7)), ("delete acme", "dry_run", json!("true"))]
    {
        ctl(&nodes[0], &format!("tenants {command}")).ok();
        let entry = &platform.get("v4/audit")["data"][0];
        assert_eq!((&entry["tenant"], &entry["details"]["items"][0][field]), (&json!("acme"), &value));
    }
}

#[test]
fn too_many_requests_are_refused_only_for_their_tenant() {
    let nodes = start(1, |_| {});
    let (platform, acme) = (Caller::with_token(&nodes[0], "admin:public"), administrator(&nodes[0]));
    let bolt = Caller::basic(&nodes[0], &add_api_key(&nodes[0], "bolt", "bolt-key", "viewer"));
    for path in ["v4/banned", "v5/banned"] {
        let is_refused = AtomicBool::new(false);
        let send_until_refused = || {
            for _ in (0..200).take_while(|_| !is_refused.load(Ordering::Relaxed)) {
                let Answer { status, body, .. } = acme.send(&format!("GET {path}"), Value::Null);
                if status != 200 {
                    assert!(status == 429 && body.contains("of this tenant"), "{status} {body}");
                    bolt.get(path);
                    platform.get(&format!("{path}?_tenant=acme"));
                    is_refused.store(true, Ordering::Relaxed);
                }
            }
        };
        std::thread::scope(|scope| (0..80).for_each(|_| drop(scope.spawn(send_until_refused))));
        assert!(is_refused.into_inner(), "{path}");
        (0..100).for_each(|_| drop(acme.get(path)));
    }
}
