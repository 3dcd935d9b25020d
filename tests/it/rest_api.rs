//! Tests of the REST API on the Unix socket, and of the commands whose texts come from it. `openapi.rs` calls every path.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::client::Level;
use crate::http_api::{Answer, exchange_with};
use crate::node::{Node, cluster, until};

fn started() -> Node {
    let mut node = Node::new();
    node.start();
    node
}

/// Sends `METHOD PATH BODY`. A path that does not begin with a slash is below `/api/v4`.
fn send(node: &Node, request: &str) -> Answer {
    let (method, rest) = request.split_once(' ').unwrap();
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let prefix = if path.starts_with('/') { "" } else { "/api/v4/" };
    // The path of the directory may be too long for the address of a socket.
    let data = File::open(node.root.join("data")).unwrap();
    let socket = UnixStream::connect(format!("/proc/self/fd/{}/ctl.sock", data.as_raw_fd())).unwrap();
    exchange_with(socket, "Accept: */*", &format!("{method} {prefix}{path}"), body)
}

fn data(node: &Node, path: &str) -> Value {
    send(node, &format!("GET {path}")).json()["data"].take()
}

/// Runs lines of `REQUEST => PATTERN`. A request without a pattern must succeed. SELF is the name of the node, VERSION its version.
fn check(node: &Node, script: &str) {
    let script = script.replace("VERSION", env!("CARGO_PKG_VERSION"));
    for line in script.replace("SELF", &node.name).trim().lines().map(str::trim) {
        let (request, pattern) = line.split_once(" => ").unwrap_or((line, r#"{"code":0}"#));
        let answer = send(node, request);
        assert!(answer.status == 200 && fits(&answer.json(), &pattern.parse().expect(line)), "{line}\n{}", answer.body);
    }
}

/// Compares JSON with a pattern. An object may have further fields, unless its pattern is empty.
fn fits(value: &Value, pattern: &Value) -> bool {
    match (value, pattern) {
        (_, Value::Object(fields)) if !fields.is_empty() => {
            fields.iter().all(|(name, field)| value.get(name).is_some_and(|value| fits(value, field)))
        }
        (Value::Array(values), Value::Array(items)) => {
            values.len() == items.len() && values.iter().zip(items).all(|(value, item)| fits(value, item))
        }
        _ => value == pattern,
    }
}

/// Runs lines of `COMMAND => OUTPUT`, all with this exit code.
fn check_commands(node: &Node, code: i32, script: &str) {
    for line in script.replace("SELF", &node.name).trim().lines().map(str::trim) {
        let (command, text) = line.split_once(" => ").unwrap();
        let said = node.ctl(&command.split(' ').collect::<Vec<_>>());
        assert_eq!((said.code, said.out, said.err), (code, format!("{text}\n"), String::new()), "{command}");
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

#[test]
fn invalid_requests_are_refused_with_a_code_and_a_message() {
    let node = started();
    for (request, status, code) in [
        ("GET /nothing", 404, 102),
        ("PUT clients", 405, 102),
        ("GET clients?_page=x", 200, 108),
        ("GET clients?_limit=x", 200, 108),
        ("DELETE retainer?unknown=1", 200, 108),
        ("GET clients/%ff", 400, 108),
        ("DELETE clients/none", 200, 112),
        ("GET subscriptions?qos=3", 200, 108),
        ("GET monitor?since=x", 200, 108),
        ("GET retainer/topics?_match_topic=b%23", 200, 115),
        ("POST mqtt/subscribe {", 200, 109),
        (r#"POST mqtt/subscribe {"topic":"t"}"#, 200, 108),
        (r#"POST mqtt/subscribe {"clientid":1,"topic":"t"}"#, 200, 108),
        (r#"POST mqtt/subscribe {"clientid":"c1","topic":"t","qos":3}"#, 200, 116),
        (r#"POST mqtt/subscribe {"clientid":"c1","topic":""}"#, 200, 115),
        (r#"POST mqtt/subscribe {"clientid":"c9","topic":"t"}"#, 200, 112),
        (r#"PUT log/level {"level":"loud"}"#, 200, 108),
        ("PUT log/handlers/file {}", 200, 107),
        (r#"POST cluster/join {"node":""}"#, 200, 108),
        (&format!("POST cluster/join {}", "x".repeat(8_000_001)), 413, 108),
    ] {
        let answer = send(&node, request);
        let json = answer.json();
        assert_eq!((answer.status, &json["code"]), (status, &json!(code)), "{request:.80}: {json}");
        assert!(json["message"].as_str().is_some_and(|text| !text.is_empty()) && json["error"].is_string());
    }
    check_commands(
        &node,
        1,
        r"
        banned add host c => Error: host is none of clientid, username, peerhost, peerhost_net, clientid_re, username_re, certificate
        banned del clientid d => Not Found.
        users update jim x => Error: noexisted
        users del jim => Not Found.
        mgmt insert -ci Builds => Error: required: ^[A-Za-z0-9]+[A-Za-z0-9-_]*$
        admins passwd night another-one-2 => Error: Username Not Found
        acl add _all t/#/x sub deny => Error: t/#/x is no topic filter
        acl del _all none => Not Found.
        acl cache-clean c9 => Not Found.
        subscriptions add c1 t/#/x 1 => Error: that is not a topic filter
        telemetry enable => FlockMQ never sends usage data
        log primary-level x => [error] x is no level of the log; there are debug, info, notice, warning, error, critical, alert, emergency
        alarms deactivate x => [error] there is no alarm x
        traces delete none => [error] Del cluster_trace none: not_found
        trace stop client c2 => [error] stop tracing clientid c2: there is no trace of clientid c2
        ",
    );
}

#[test]
fn a_node_describes_itself() {
    let node = started();
    let _client = node.client("c1");
    assert_eq!(send(&node, "GET /status").body, format!("Node {} is started\nemqx is running", node.name));
    let row = json!({"path": "/nodes/:node/clients", "method": "GET"});
    assert!(data(&node, "/api/v4").as_array().unwrap().iter().any(|one| fits(one, &row)));
    check(
        &node,
        r#"
        GET brokers => {"data":[{"node_status":"Running"}]}
        GET brokers/SELF => {"data":{"version":"VERSION"}}
        GET brokers/none@127.0.0.1 => {"code":102,"error":"nodedown"}
        GET stats => {"data":[{"stats":{"connections.count":1}}]}
        GET nodes/self/stats => {"data":{"connections.count":1}}
        GET emqx_prometheus => {"code":0,"data":{"stats":{"emqx_connections_count":1}}}
        GET emqx_prometheus?type=json => {"code":0,"data":{"stats":{"emqx_connections_count":1}}}
        GET cluster/links => {"meta":{"silent":[]}}
        GET cluster => {"data":{"running_nodes":["SELF"],"healthy":true,"problems":[]}}
        POST cluster/join {"node":"SELF"} => {"data":{"result":"ignored"}}
        POST cluster/join {"node":"SELF","dry_run":true} => {"data":{"result":"ignored"}}
        POST cluster/force-leave {"node":"SELF"} => {"data":{"result":"ignored"}}
        PUT telemetry/status {"enabled":true} => {"error":"not_supported"}
        PUT telemetry/status {} => {"error":"missing_required_params"}
        GET telemetry/data => {"data":{"emqx_version":"VERSION","nodes_uuid":[]}}
        "#,
    );
    let (report, modules) = (data(&node, "telemetry/data"), data(&node, "modules"));
    let active = modules.as_array().unwrap().iter().filter(|module| module["active"] == true);
    assert_eq!(report["active_modules"], active.map(|module| module["name"].clone()).collect::<Value>());
    assert!(report["active_modules"][0] == "emqx_mod_acl_internal" && report["up_time"].is_u64());
    let types = |request| send(&node, request).body.lines().filter(|line| line.starts_with('#')).collect::<String>();
    assert_eq!(types("GET /metrics"), types("GET emqx_prometheus?type=prometheus"));
    let unknown = send(&node, "GET emqx_prometheus?type=xml");
    assert_eq!((unknown.status, &*unknown.body), (500, "Internal Error"));
}

#[test]
fn lists_have_pages_and_clients_have_the_fields_of_4_4() {
    let (node, before) = (started(), now() - 1);
    let mut clients = ["a/b c", "z"].map(|id| node.connect(id).level(Level::V5).username("joe").open());
    clients[0].subscribe("t", 1);
    check(
        &node,
        r#"
        GET clients?_page=2&_limit=1 => {"data":[{"clientid":"z"}],"meta":{"page":2,"limit":1,"count":2,"hasnext":false}}
        GET clients?_limit=1 => {"meta":{"hasnext":true}}
        GET clients?_page=9 => {"data":[]}
        GET clients/none => {"data":[]}
        GET clients?proto_ver=x => {"code":108,"message":"Can't convert <<\"x\">> to integer type"}
        "#,
    );
    let (one, after) = (&data(&node, "clients/a%2Fb%20c")[0], now() + 2);
    assert!((before..after).contains(&(one["connected_at_ms"].as_u64().unwrap() / 1_000)));
    assert_eq!(one["connected_at"].as_str().map(str::len), Some(19));
    assert_eq!((&one["subscriptions_cnt"], one.get("disconnected_at")), (&json!(1), None));
    for (query, count) in [
        ("_like_clientid=b", 1),
        ("_like_clientid=B", 0),
        ("username=joe&conn_state=connected&proto_ver=5&clean_start=true&ip_address=127.0.0.1", 2),
        ("conn_state=idle", 0),
        (&format!("_gte_connected_at={before}&_lte_connected_at={after}"), 2),
        (&format!("_gte_connected_at={after}"), 0),
        (&format!("_lte_connected_at={}", before - 1), 0),
        ("_gte_mqueue_len=1", 0),
        ("_=1", 2),
    ] {
        assert_eq!(send(&node, &format!("GET clients?{query}")).json()["meta"]["count"], count, "{query}");
    }
    for id in ["ä/../%2f?#&;+ \u{1F600}", "--c"] {
        let _client = node.client(id);
        assert_eq!(node.ctl(&["clients", "kick", id]).ok(), "ok");
    }
}

#[test]
fn clients_are_sorted_across_nodes_and_pages() {
    let mut nodes = cluster(2);
    let mut clients = Vec::new();
    for (at, (id, user)) in [("a", "y"), ("b", "z"), ("c", "x"), ("d", "x"), ("e", "w"), ("f", "y")].iter().enumerate()
    {
        clients.push(nodes[at % 2].connect(id).username(user).open());
    }
    clients[3].subscribe("1", 0).subscribe("2", 0);
    clients[0].subscribe("1", 0);
    let ids = |node: &Node, path: &str| -> String {
        data(node, path).as_array().unwrap().iter().map(|one| &one["clientid"].as_str().unwrap()[..1]).collect()
    };
    for (query, expected) in [
        ("clientid", "abcdef"),
        ("clientid&_order=DESC&_limit=2", "fe"),
        ("username", "ecdafb"),
        ("username&_limit=1", "e"),
        ("username&_limit=2&_page=2", "da"),
        ("username&_limit=0", ""),
        ("ip_address&username=y&_order=desc", "fa"),
        ("subscriptions_cnt&_order=desc&_limit=2", "da"),
    ] {
        for node in &nodes {
            assert_eq!(ids(node, &format!("clients?_sort={query}")), expected, "{query}");
        }
    }
    assert_eq!(ids(&nodes[0], "nodes/self/clients?_sort=username"), "eca");
    check(
        &nodes[0],
        r#"
        GET clients?_sort=node&_limit=1 => {"meta":{"count":6,"hasnext":true}}
        GET clients?_sort=node&_limit=100&_page=100 => {"data":[],"meta":{"hasnext":false}}
        GET clients?_sort=node&_limit=100&_page=101 => {"code":108}
        GET clients?_sort=colour => {"code":108}
        GET clients?_sort=node&_order=up => {"message":"_order must be asc or desc, not up"}
        GET clients?_order=asc => {"message":"_order needs _sort"}
        "#,
    );
    // These ranks exceed the limit of one reply.
    clients.extend(('A'..='Z').map(|letter| nodes[1].client(&letter.to_string().repeat(50_000))));
    assert_eq!(ids(&nodes[0], "clients?_sort=clientid"), String::from_iter(('A'..='Z').chain('a'..='f')));
    nodes[1].kill();
    assert_eq!(ids(&nodes[0], "clients?_sort=username"), "eca");
    assert_eq!(send(&nodes[0], "GET clients?_sort=username").json()["meta"]["silent"], json!([nodes[1].name]));
}

#[test]
fn subscriptions_are_found_by_the_filters_of_4_4_and_clients_are_changed() {
    let node = started();
    let (mut first, mut second) = (node.connect("c1").keep_alive(600).open(), node.client("c2"));
    first.subscribe("t/1", 1).subscribe("t/2", 1);
    second.subscribe("$share/g/t", 1);
    for (query, count) in [
        ("clientid=c1", 2),
        ("topic=t/1", 1),
        ("topic=t%252F1", 1),
        ("topic=t&share=g", 1),
        ("share=other", 0),
        ("_match_topic=t", 1),
        ("_match_topic=t&clientid=c1", 0),
        ("_match_topic=t&clientid=c2&qos=1", 1),
        ("qos=2", 0),
    ] {
        let answer = send(&node, &format!("GET subscriptions?{query}")).json();
        assert_eq!(answer["meta"]["count"], count, "{query}");
    }
    let list = r##"[{"clientid":"c1","topic":"a"},{"clientid":"c9","topics":"a,b"},{"clientid":"c1","topic":"#/a"}]"##;
    let results = json!([
        {"clientid": "c1", "topic": "a", "code": 0},
        {"clientid": "c9", "topic": "a,b", "code": 112},
        {"clientid": "c1", "topic": "#/a", "code": 115},
    ]);
    for word in ["subscribe_batch", "unsubscribe_batch"] {
        assert_eq!(send(&node, &format!("POST mqtt/{word} {list}")).json()["data"], results);
    }
    check(
        &node,
        r#"
        POST clients/c1/ratelimit {}
        POST clients/none/ratelimit {}
        POST clients/none/quota {}
        PUT clients/c1/keepalive {} => {"code":107}
        PUT clients/c1/keepalive {"interval":"soon"} => {"code":108}
        PUT clients/c1/keepalive {"interval":65536} => {"code":102}
        PUT clients/c1/keepalive {"interval":-1} => {"code":102}
        GET clients/c1 => {"data":[{"keepalive":600}]}
        PUT clients/c1/keepalive {"interval":"30"}
        GET clients/c1 => {"data":[{"keepalive":30}]}
        POST clients/c1/ratelimit {"conn_bytes_in":"1KB,1s"}
        POST clients/c1/ratelimit {"conn_bytes_in":"much"} => {"code":108}
        DELETE clients/none/quota => {"code":112}
        "#,
    );
}

#[test]
fn messages_are_published_retained_delayed_and_counted() {
    let node = started();
    send(&node, "PUT modules/emqx_mod_delayed/load");
    check(
        &node,
        r#"
        POST topic-metrics {} => {"error":"missing_required_params"}
        POST topic-metrics {"topic":"a/#"} => {"error":"invalid_topic_name"}
        GET topic-metrics => {"data":[]}
        POST topic-metrics {"topic":"b/c"}
        "#,
    );
    let mut client = node.client("c1");
    for topic in ["a", "b/c", "c/ä"] {
        client.retain(topic, "hi");
        client.publish("$delayed/600/t", "hi", 1);
    }
    client.subscribe("d", 0);
    until("the messages are retained", || node.retained().len() == 3);
    check(
        &node,
        r##"
        GET topic-metrics => {"data":[{"topic":"b/c","metrics":{"messages.in.count":1}}]}
        GET topic-metrics/b%2Fc => {"data":{"messages.in.count":1}}
        GET topic-metrics/other => {"data":{}}
        GET topic-metrics/a%2F%2B => {"error":"invalid_topic_name"}
        GET retainer/topics?_match_topic=b/%23 => {"data":["b/c"],"meta":{"count":-1}}
        GET retainer/messages/b%2Fc => {"data":{"topic":"b/c"}}
        GET retainer/messages/none => {"error":"not_found"}
        GET delayed?_limit=2 => {"meta":{"page":1,"limit":2,"count":3,"hasnext":true,"silent":[]}}
        DELETE delayed/7 => {"error":"not_found"}
        POST mqtt/publish_batch [{"topic":"d"},{"topic":"#"},5] => {"data":[{"code":0},{"code":115},{"code":108}]}
        GET slow_subscriptions => {"error":"module_not_loaded"}
        DELETE slow_subscriptions => {"error":"module_not_loaded"}
        PUT modules/emqx_mod_slow_subs/load => {"data":{"result":"ok"}}
        PUT plugins/emqx_retainer/load => {"error":"already_started"}
        PUT plugins/emqx_unknown/load => {"error":"not_found"}
        PUT plugins/emqx_retainer/paint => {"error":"not_found"}
        "##,
    );
    assert_eq!(client.message().topic, "d");
    check(&node, &format!("DELETE delayed/{}", data(&node, "delayed")[0]["id"].as_str().unwrap()));
    check_commands(&node, 0, "retainer clean +/ä/# --yes => Cleaned 1 retained messages");
}

#[test]
fn accounts_are_added_changed_and_removed_as_in_4_4() {
    let node = started();
    let made = send(&node, r#"POST apps {"app_id":"ci","name":"CI","expired":"undefined"}"#).json();
    assert_eq!(made["data"]["secret"].as_str().map(str::len), Some(32));
    let expected = json!({"app_id": "ci", "name": "CI", "desc": "undefined", "status": true, "expired": "undefined", "role": "administrator"});
    assert_eq!(data(&node, "apps/ci"), expected);
    check(
        &node,
        r#"
        POST apps {"app_id":"ci"} => {"message":"already_existed"}
        PUT apps/ci {"name":"CI","status":"true","expired":5,"role":"viewer"}
        GET apps => {"data":[{"status":false,"expired":5},{"app_id":"admin"}]}
        DELETE apps/ci
        GET apps/ci => {"data":{}}
        POST users {"username":"night","password":"short1"} => {"code":102,"message":"The password length: 8-64"}
        POST users {"username":"night","password":"only-letters"}
        PUT change_pwd/night {"new_pwd":"another-1"}
        GET users => {"data":[{"username":"night"},{"username":"admin"}]}
        DELETE users/night
        DELETE users/night => {"message":"Username Not Found"}
        "#,
    );
    assert!(node.ctl(&["admins", "add", "night", "onlyletters"]).fails().starts_with("Error: The password must"));
    let made = node.ctl(&["mgmt", "insert", "ci", "Builds"]);
    assert!(made.ok().starts_with("AppSecret: ") && made.out.len() == 44, "{made:?}");
    let line = "app_id: ci, secret: ******, name: Builds, desc: Application user, status: true, expired: undefined, role: administrator";
    assert_eq!(node.ctl(&["mgmt", "list"]).ok().lines().next(), Some(line));
    check_commands(
        &node,
        0,
        r"
        mgmt role ci viewer => update successfully.
        mgmt update ci false => update successfully.
        mgmt secret ci another => update successfully.
        mgmt lookup ci => app_id: ci, secret: ******, name: Builds, desc: Application user, status: false, expired: undefined, role: viewer
        admins add night watch-the-lake => ok
        admins passwd night another-one-2 => ok
        admins del night => ok
        ",
    );
}

#[test]
fn users_and_acl_rules_are_selected_and_their_changes_are_in_the_audit() {
    let (node, before) = (started(), now());
    check(
        &node,
        r#"
        POST auth_username {"username":"joe","password":"x"}
        POST auth_username [{"username":"ann","password":"x"},{"username":"joe","password":"x"}] => {"data":{"ann":"ok","joe":"existed"}}
        GET auth_username/jo => {"data":{}}
        GET auth_username?_like_username=x => {"data":[]}
        POST acl [{"username":"joe","topic":"t/#","action":"pub","access":"deny"},{"topic":"t/#","action":"pub","access":"deny"}]
        GET acl?topic=t%2F%23 => {"meta":{"count":2}}
        GET acl?_like_username=jo&access=deny => {"meta":{"count":1}}
        GET acl?access=allow => {"meta":{"count":0}}
        GET acl/$all => {"data":[{"all":"$all"}]}
        DELETE auth_username/joe?password=secret
        DELETE auth_username/%0Anobody => {"code":108}
        POST mqtt/publish {"topic":"t"}
        "#,
    );
    assert!((before..=now()).contains(&(data(&node, "auth_username/ann")["created_at"].as_u64().unwrap() / 1_000)));
    send(&node, "POST none");
    let meta = send(&node, "GET audit?_limit=2").json()["meta"].take();
    assert_eq!(meta, json!({"page": 1, "limit": 2, "count": 6, "hasnext": true}));
    check(
        &node,
        r#"
        GET audit?_limit=1 => {"data":[{"path":"/api/v4/none","status":404,"code":102}]}
        GET audit?_limit=1&_page=2 => {"data":[{"path":"/api/v4/auth_username/%0Anobody","status":200,"code":108}]}
        GET audit?_limit=1&_page=3 => {"data":[{"path":"/api/v4/auth_username/joe","code":0,"from":"socket","node":"SELF"}]}
        "#,
    );
    assert_ne!(data(&node, "audit")[2]["account"].as_str().unwrap(), "");
}

#[test]
fn traces_are_listed_and_their_files_are_read_in_parts() {
    let mut node = Node::new();
    node.env("TZ", "UTC");
    node.start();
    check(
        &node,
        r#"
        POST trace {"name":"meter","type":"clientid","clientid":"c1"}
        POST trace {"name":"meter","type":"clientid","clientid":"c9"} => {"error":"ALREADY_EXISTED"}
        POST trace {"name":"site","type":"ip_address","ip_address":"10.0.0","start_at":"2100-01-01T01:00:00+01:00"}
        PUT trace/site/stop
        GET trace => {"data":[{"name":"site","status":"stopped","start_at":"2100-01-01T00:00:00+00:00"},{"clientid":"c1","status":"running"}]}
        GET trace/meter/log?node=none@127.0.0.1 => {"error":"NOT_FOUND"}
        GET trace/none/log => {"message":"none NOT FOUND"}
        POST log/traces {"type":"clientid","name":"c","file":"log/c.log"}
        GET log/traces => {"data":[{"type":"clientid","name":"c","level":"all"}]}
        DELETE log/traces/clientid/c
        POST messages/trace {} => {"code":108}
        POST messages/trace {"topic":"a","clientid":"c"} => {"code":108}
        POST messages/trace {"topic":"a/#/b"} => {"code":108}
        POST messages/trace {"topic":"a","seconds":601} => {"code":108}
        POST messages/trace {"topic":"a","seconds":0} => {"code":108}
        GET messages/trace => {"data":{"running":false,"until":0}}
        POST messages/trace {"clientid":"c","topic":"","seconds":600} => {"data":{"running":true,"clientid":"c","topic":null}}
        "#,
    );
    assert!(data(&node, "messages/trace")["until"].as_u64().unwrap() > (now() + 500) * 1_000);
    let mut client = node.client("c1");
    client.ping();
    let file = std::fs::read_dir(node.root.join("data/trace")).unwrap().next().unwrap().unwrap().path();
    let whole = || std::fs::read_to_string(&file).unwrap();
    until("the last packet is in the file", || whole().contains("PINGRESP") && whole().ends_with('\n'));
    let (mut text, mut position) = (String::new(), json!(0));
    loop {
        let mut part = data(&node, &format!("trace/meter/log?position={position}&bytes=30"));
        if part["items"] == "" {
            break;
        }
        text.push_str(part["items"].as_str().unwrap());
        position = part["meta"]["position"].take();
    }
    assert_eq!(text, whole());
    assert_eq!(data(&node, "trace")[1]["log_size"], json!({&node.name: text.len()}));
}

#[test]
fn an_import_is_by_name_by_path_by_node_or_the_json_itself() {
    let nodes = cluster(2);
    let export = json!({"version": "4.4", "rules": [{"id": "rule:1"}, {"id": "rule:2"}]}).to_string();
    let file = json!({"filename": "a.json", "file": export});
    check(&nodes[1], &format!("POST data/file {file}"));
    assert_eq!(send(&nodes[1], "GET data/file/a.json").json(), file, "there is no envelope");
    let script = r#"
        POST data/file {} => {"message":"missing_required_params"}
        POST data/import {"version":"4.4","apps":[]}
        POST data/import {"filename":"a.json"} => {"error":"not_found"}
        POST data/import {"filename":"a.json","node":"OTHER"} => {"data":{"skipped":{"rules":["rule:1 (rawsql is missing)","rule:2 (rawsql is missing)"]}}}
        POST data/import {"filename":"a.json","path":"FILE","env":{"rules":[{"id":"rule:3"}]}} => {"data":{"skipped":{"rules":["rule:3 (rawsql is missing)"]}}}
        "#;
    let path = nodes[1].root.join("data/backup/a.json");
    check(&nodes[0], &script.replace("OTHER", &nodes[1].name).replace("FILE", path.to_str().unwrap()));
}

#[test]
fn silent_and_stopped_members_are_named_beside_the_others() {
    let mut nodes = cluster(2);
    let (mut other, node) = (nodes.remove(1), nodes.remove(0));
    let name = other.name.clone();
    let check = |script: &str| check(&node, &script.replace("OTHER", &name));
    let find = |list: &Value, pattern: Value| {
        let found = list.as_array().unwrap().iter().find(|item| fits(item, &pattern));
        found.unwrap_or_else(|| panic!("no {pattern} in {list}")).clone()
    };
    check("PUT nodes/self/listeners/mqtt:ws:external/stop");
    let alarm = json!({"name": "listener_stopped/mqtt:ws:external"});
    let own = find(&data(&node, "alarms/activated"), json!({"node": node.name}));
    assert_eq!(find(&own["alarms"], alarm.clone())["deactivate_at"], "infinity");
    check(
        r#"
        GET alarms => {"data":[{"node":"SELF"}]}
        POST alarms/deactivated {"name":"listener_stopped/mqtt:ws:external","node":"OTHER"} => {"error":"not_found"}
        POST alarms/deactivated {"name":"listener_stopped/mqtt:ws:external","node":"self"}
        "#,
    );
    assert!(!data(&node, "alarms").to_string().contains("listener_stopped"));
    let past = find(&data(&node, "nodes/self/alarms/deactivated"), alarm);
    assert_eq!(past["duration"], past["deactivate_at"].as_u64().unwrap() - past["activate_at"].as_u64().unwrap());

    other.signal("STOP");
    let (alarms, links) = std::thread::scope(|scope| {
        let alarms = scope.spawn(|| data(&node, "alarms/activated"));
        let links = data(&node, "cluster/links");
        (alarms.join().unwrap(), links)
    });
    assert!(find(&alarms, json!({"node": name, "alarms": []}))["error"].is_string());
    find(&links[0]["links"], json!({"node": name, "round_trip_ms": null}));

    other.kill();
    node.sees(&[&node], &[&other]);
    assert_eq!(data(&node, "nodes")[1], json!({"name": name, "node": name, "node_status": "Stopped"}));
    check(
        r#"
        GET durable_sessions => {"data":[{"node":"SELF","enabled":true,"sessions":0}],"meta":{"silent":["OTHER"]}}
        GET monitor?since=9999999999999 => {"data":[{"series":{"cpu":[]}}],"meta":{"silent":["OTHER"]}}
        "#,
    );
}
