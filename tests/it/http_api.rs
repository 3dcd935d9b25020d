//! Tests of the HTTP API on its ports: login, roles, and the form of the answers.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use base64::Engine;
use serde_json::{Value, json};

use crate::carriers::{client_config, tls};
use crate::client::{LIMIT, prop};
use crate::node::{Node, PUBLIC_KEY};

/// Ports of a node.
pub const API: u16 = 8;
pub const DASHBOARD: u16 = 9;

pub struct Answer {
    pub status: u16,
    pub head: String,
    pub body: String,
    /// The cookie that a browser would keep.
    pub cookie: String,
}

impl Answer {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|why| panic!("{why}: {} {}", self.status, self.body))
    }
}

/// Sends a request with this login, `name:password`.
pub fn send(node: &Node, port: u16, login: &str, request: &str, body: &str) -> Answer {
    exchange(TcpStream::connect(("127.0.0.1", node.port(port))).unwrap(), login, request, body)
}

fn exchange(stream: impl Read + Write, login: &str, request: &str, body: &str) -> Answer {
    let login = base64::engine::general_purpose::STANDARD.encode(login);
    exchange_with(stream, &format!("Authorization: Basic {login}"), request, body)
}

/// Sends a request with this header.
pub fn exchange_with(mut stream: impl Read + Write, header: &str, request: &str, body: &str) -> Answer {
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.1\r\nHost: localhost\r\n{header}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).unwrap();
    let text = String::from_utf8_lossy(&bytes);
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")).unwrap_or_default();
    Answer { status, head: head.to_lowercase(), body: body.to_owned(), cookie: cookie.to_owned() }
}

#[test]
fn applications_log_in_and_get_the_answers_of_4_4() {
    let mut node = Node::new();
    node.start();
    let get = |login: &str, path: &str| send(&node, API, login, &format!("GET {path}"), "");
    let refused = get("admin:wrong", "/api/v4/no-such-path");
    assert_eq!((refused.status, refused.body.as_str()), (401, "UNAUTHORIZED"));
    assert!(refused.head.contains("www-authenticate: basic realm=\"minirest-server\""), "{}", refused.head);
    assert_eq!(get("", "/status").status, 200, "health checks have no login");

    // The password that everybody knows counts only on the host of the node. Here a proxy sends the request.
    let outside = get("admin:public", "/api/v4/brokers HTTP/1.1\r\nX-Forwarded-For: 10.0.0.1\r\nIgnored:");
    assert!(outside.status == 401 && outside.body.contains("flockmq mgmt secret admin NEW"), "{}", outside.body);

    let brokers = get("admin:public", "/api/v4//brokers/");
    assert_eq!(brokers.json()["data"][0]["node"], node.name);
    assert!(brokers.head.contains("x-content-type-options: nosniff"), "{}", brokers.head);
    assert_eq!((get("admin:public", "/api/v4/none").status, get("admin:public", "/api/v4/apps").status), (404, 404));
    assert_eq!(get("admin:public", "/api/v4/none").body, "Not found.");
    let sent = |request: &str, body: &str| send(&node, API, "admin:public", request, body);
    assert_eq!(sent("POST /api/v4/mqtt/subscribe", "{").status, 400);
    assert_eq!(sent("PUT /api/v4/nodes/self/listeners/none/restart", "").status, 200);
    let added = sent("POST /api/v4/auth_username", r#"{"username": "joe", "password": "secret"}"#);
    assert_eq!(added.json(), json!({"code": 0}));
    let again = sent("POST /api/v4/auth_username", r#"{"username": "joe", "password": "secret"}"#);
    assert_eq!(again.json(), json!({"message": "existed"}));
    assert_eq!(sent("DELETE /api/v4/clients/nobody", "").json(), json!({"code": 0}));
    assert_eq!(
        sent("DELETE /api/v4/clients/nobody/acl_cache", "").json(),
        json!({"code": 112, "message": "not_found"})
    );
    let ban = |until: &str| {
        let body = format!(r#"{{"as": "clientid", "who": "spam", "reason": "test"{until}}}"#);
        sent("POST /api/v4/banned", &body).json()["data"].take()
    };
    let short = ban("");
    assert_eq!(short["until"].as_u64(), short["at"].as_u64().map(|at| at + 300), "{short}");
    assert_eq!((ban(r#", "until": null"#)["until"].clone(), &short["by"]), (Value::Null, &json!("user")));
    let revoked = sent("POST /api/v4/banned", &json!({"as": "certificate", "who": "ab".repeat(32)}).to_string()).json();
    assert_eq!((&revoked["code"], &revoked["data"]["until"]), (&json!(0), &Value::Null), "{revoked}");
    let mut subscriber = node.client("c1");
    subscriber.subscribe("from/#", 1);
    let body = r#"{"topic": "from/api", "payload": "hi", "qos": 1, "clientid": "script"}"#;
    assert_eq!(sent("POST /api/v4/mqtt/publish", body).json(), json!({"code": 0}));
    assert_eq!(subscriber.message().text(), "hi");
    let client = &get("admin:public", "/api/v4/clients/c1").json()["data"][0];
    assert_eq!((&client["username"], &client["mountpoint"]), (&json!("undefined"), &json!("undefined")));
    let found = get("admin:public", "/api/v4/clients?_like_clientid=c&conn_state=connected&_limit=1").json();
    assert_eq!(found["meta"], json!({"page": 1, "limit": 1, "count": -1, "hasnext": false}));
    assert_eq!(found["data"][0]["clientid"], "c1");
    assert_eq!(sent("POST /api/v4/log/traces", "{}").status, 404, "it could write any file");

    let down = get("admin:public", "/api/v4/nodes/emqx@10.255.255.1").json();
    assert_eq!(down, json!({"code": 0, "data": {"node": "emqx@10.255.255.1", "error": "nodedown"}}));
    let down = get("admin:public", "/api/v4/nodes/emqx@10.255.255.1/stats").json();
    assert_eq!(down, json!({"message": "nodedown"}));
    let restarted = sent("PUT /api/v4/nodes/self/listeners/mqtt:tcp:external/restart", "").json();
    assert_eq!(restarted["data"].as_array().unwrap()[..4], [76, 105, 115, 116], "the characters of a text, as in 4.4");
    let right = r#"[{"clientid": "c1", "topic": "t", "action": "pub", "access": "allow"}]"#;
    assert_eq!(sent("POST /api/v4/acl", right).json()["data"][0]["result"], "ok");
    assert_eq!(sent("PUT /api/v4/auth_username/joe?password=other", "").json(), json!({"code": 0}));
}

#[test]
fn requests_without_a_login_have_a_limit_for_each_address() {
    let mut node = Node::new();
    node.start();
    let ask = |head: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", node.port(API))).unwrap();
        let request = format!("{head} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic YWRtaW46cHVibGlj\r\n");
        let requests = format!("{request}\r\n").repeat(299) + &format!("{request}Connection: close\r\n\r\n");
        std::thread::scope(|scope| {
            let mut reader = stream.try_clone().unwrap();
            let answers = scope.spawn(move || {
                let mut answers = String::new();
                reader.read_to_string(&mut answers).map(|_| answers).unwrap()
            });
            stream.write_all(requests.as_bytes()).unwrap();
            answers.join().unwrap()
        })
    };
    // A busy machine may answer more slowly than the limit for a while.
    let limited = (0..20).map(|_| ask("GET /status")).find(|answers| answers.contains("HTTP/1.1 429"));
    let answers = limited.expect("some requests are refused");
    assert!(answers.contains("HTTP/1.1 200"), "{answers}");
    assert!(answers.contains("retry-after: 1"), "{answers}");
    let answers = ask("GET /api/v4/brokers");
    assert_eq!(answers.matches("HTTP/1.1 200").count(), 300, "scripts that log in have no limit");
}

#[test]
fn clients_have_the_numbers_of_their_messages_packets_and_bytes() {
    let mut node = Node::new();
    node.start();
    let shown = |id: &str| {
        let answer = send(&node, API, "admin:public", &format!("GET /api/v4/clients/{id}"), "").json();
        answer["data"][0].clone()
    };
    let mut socket = TcpStream::connect(node.mqtt()).unwrap();
    let mut answer = [0; 4];
    socket.write_all(b"\x10\x0f\0\x04MQTT\x04\x02\0\0\0\x03raw").unwrap();
    socket.read_exact(&mut answer).unwrap();
    socket.write_all(b"\xc0\0").unwrap();
    socket.read_exact(&mut answer[..2]).unwrap();
    let raw = shown("raw");
    let fields = ["recv_oct", "recv_cnt", "recv_pkt", "send_oct", "send_cnt", "send_pkt", "recv_msg"];
    assert_eq!(fields.map(|field| raw[field].as_u64().unwrap()), [19, 2, 2, 6, 2, 2, 0]);

    let right = r#"[{"clientid": "c1", "topic": "forbidden", "action": "pub", "access": "deny"}]"#;
    assert_eq!(send(&node, API, "admin:public", "POST /api/v4/acl", right).status, 200);
    let mut client = node.connect("c1").prop(prop::PACKET_SIZE_MAX, prop::u32(100)).open();
    client.subscribe("mine", 2);
    for (payload, qos) in [("a", 0), ("b", 1), ("c", 1), ("d", 2)] {
        client.publish("mine", payload, qos);
        assert_eq!(client.message().text(), payload);
    }
    client.publish("mine", &"large".repeat(100), 0);
    assert_eq!(client.publish_with("forbidden", "e", 1, false, vec![]), 0x87);
    client.ping();
    let shown = shown("c1");
    for (field, expected) in [
        ("recv_msg", 6),
        ("recv_msg.qos0", 2),
        ("recv_msg.qos1", 3),
        ("recv_msg.qos2", 1),
        ("recv_msg.dropped", 1),
        ("send_msg", 4),
        ("send_msg.qos0", 1),
        ("send_msg.qos1", 2),
        ("send_msg.qos2", 1),
        ("send_msg.dropped", 1),
        ("send_msg.dropped.expired", 0),
        ("send_msg.dropped.queue_full", 0),
        ("send_msg.dropped.too_large", 1),
        // CONNECT, SUBSCRIBE, PINGREQ; 6 PUBLISH, PUBREL; 2 PUBACK, PUBREC, PUBCOMP.
        ("recv_pkt", 14),
        // CONNACK, SUBACK, PINGRESP; 4 PUBLISH, PUBREL; 3 PUBACK, PUBREC, PUBCOMP.
        ("send_pkt", 13),
    ] {
        assert_eq!(shown[field], expected, "{field}: {shown}");
    }
}

#[test]
fn the_last_administrator_stays_one_and_resets_the_password_of_another_user() {
    let mut node = Node::new();
    node.start();
    let ask = |login: &str, request: &str, body: Value| send(&node, DASHBOARD, login, request, &body.to_string());
    let (viewer, reset) = (json!({"role": "viewer"}), json!({"new_pwd": "screen-2"}));
    let refusal = ask("admin:public", "PUT /api/v4/users/admin", viewer.clone()).json();
    assert!(refusal["message"].as_str().unwrap().contains("only administrator"), "{refusal}");
    ask("admin:public", "POST /api/v4/users", json!({"username": "ann", "password": "screen-1"}));
    assert_ne!(ask("ann:screen-1", "PUT /api/v4/change_pwd/ann", reset.clone()).json()["code"], 0);
    assert_eq!(ask("admin:public", "PUT /api/v4/change_pwd/ann", reset.clone()).json()["code"], 0);
    assert_eq!(ask("ann:screen-2", "PUT /api/v4/users/admin", viewer.clone()).json()["code"], 0);
    assert_eq!(ask("admin:public", "PUT /api/v4/change_pwd/ann", reset).status, 403);
    assert_ne!(ask("ann:screen-2", "PUT /api/v4/users/ann", viewer).json()["code"], 0);
    assert_ne!(ask("ann:screen-2", "DELETE /api/v4/users/ann", json!({})).json()["code"], 0);
    let wrong = ask("ann:screen-2", "POST /api/v4/queues", json!({"name": "q", "filter": "t", "max_jobs": -1})).json();
    assert!(wrong["message"].as_str().unwrap().starts_with("`-1` is not a whole number"), "{wrong}");
}

#[test]
fn accounts_have_roles_and_a_new_password_ends_the_old_one() {
    let mut node = Node::new();
    node.start();
    let ask = |login: &str, request: &str, body: Value| send(&node, DASHBOARD, login, request, &body.to_string());
    let viewer = json!({"username": "wall", "password": "screen-1", "role": "viewer"});
    assert_eq!(ask("admin:public", "POST /api/v4/users", viewer).json(), json!({"code": 0}));
    assert_eq!(ask("wall:screen-1", "GET /api/v4/clients", json!({})).status, 200);
    for request in ["DELETE /api/v4/clients/x", "GET /api/v4/apps", "POST /api/v4/cluster/leave"] {
        assert_eq!(ask("wall:screen-1", request, json!({})).status, 403, "{request}");
    }
    let change = json!({"old_pwd": "screen-1", "new_pwd": "screen-2"});
    assert_eq!(ask("wall:screen-1", "PUT /api/v4/change_pwd/wall", change).json()["code"], 0);
    assert_eq!(ask("wall:screen-1", "GET /api/v4/clients", json!({})).status, 401);
    assert_eq!(ask("wall:screen-2", "GET /api/v4/clients", json!({})).status, 200);
    let login = |password: &str| ask("", "POST /api/v4/auth", json!({"username": "wall", "password": password})).json();
    assert_eq!(login("screen-2")["code"], 0);
    assert_eq!(login("screen-1"), json!({"message": "Username/Password error"}));
    for _ in 0..6 {
        ask("wall:guess", "GET /api/v4/clients", json!({}));
    }
    assert_eq!(ask("wall:guess", "GET /api/v4/clients", json!({})).status, 429);
    assert_eq!(ask("wall:screen-2", "GET /api/v4/clients", json!({})).status, 200, "a known login still counts");
}

#[test]
fn the_api_is_also_served_over_tls_and_may_ask_for_certificates() {
    let mut node = Node::new();
    let conf = node.root.join("etc/plugins/emqx_management.conf");
    let https = format!(
        "management.listener.https = 127.0.0.1:{}\nmanagement.listener.https.keyfile = etc/certs/key.pem\n\
         management.listener.https.certfile = etc/certs/cert.pem\nmanagement.listener.https.cacertfile = etc/certs/cacert.pem\n{PUBLIC_KEY}",
        node.port(7)
    );
    std::fs::write(&conf, &https).unwrap();
    node.start();
    let connect = |node: &Node| {
        let config = client_config(&node.root.join("etc/certs/cacert.pem"), None);
        tls(TcpStream::connect(("127.0.0.1", node.port(7))).unwrap(), &config).unwrap()
    };
    assert_eq!(exchange(connect(&node), "admin:public", "GET /api/v4/brokers", "").status, 200);
    node.stop();
    let strict =
        "management.listener.https.verify = verify_peer\nmanagement.listener.https.fail_if_no_peer_cert = true\n";
    std::fs::write(&conf, https + strict).unwrap();
    node.start();
    let mut refused = connect(&node);
    let outcome = refused.write_all(b"GET /status HTTP/1.1\r\n\r\n").and_then(|()| refused.read(&mut [0; 16]));
    assert!(!matches!(outcome, Ok(1..)), "a client without a certificate got an answer");
}

#[test]
fn further_connections_wait_until_others_end() {
    let mut node = Node::new();
    let conf = format!(
        "management.listener.http = 127.0.0.1:{}\nmanagement.listener.http.max_clients = 1\n{PUBLIC_KEY}",
        node.port(API)
    );
    std::fs::write(node.root.join("etc/plugins/emqx_management.conf"), conf).unwrap();
    node.start();
    let connect = || TcpStream::connect(("127.0.0.1", node.port(API))).unwrap();
    let first = connect();
    let mut second = connect();
    second.write_all(b"GET /status HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
    second.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    assert!(second.read(&mut [0; 16]).is_err(), "it is served beside the first one");
    drop(first);
    second.set_read_timeout(Some(LIMIT)).unwrap();
    assert!(second.read(&mut [0; 16]).unwrap() > 0);
}

#[test]
fn a_browser_gets_the_pages_and_logs_in_once() {
    let mut node = Node::new();
    node.start();
    let send = |header: &str, request: &str, body: &str| {
        let stream = TcpStream::connect(("127.0.0.1", node.port(DASHBOARD))).unwrap();
        exchange_with(stream, header, request, body)
    };
    let page = send("X: y", "GET /", "");
    assert!(page.status == 200 && page.body.contains("./static/main.js"), "{}", page.body);
    assert!(page.head.contains("content-security-policy: default-src 'self';"), "{}", page.head);
    let tag = page.head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    assert_eq!(send(&format!("If-None-Match: {tag}"), "GET /", "").status, 304);
    assert_eq!(send("X: y", "GET /static/main.js", "").status, 200);
    assert_eq!(send("X: y", "GET /static/..%2fCargo.toml", "").status, 404);

    // A browser would ask for a password in a window of its own if the header were there.
    let refused = send("X-Requested-With: dashboard", "GET /api/v4/nodes", "");
    assert!(refused.status == 401 && !refused.head.contains("www-authenticate"), "{}", refused.head);
    assert_eq!(send("X: y", "GET /api/v4/auth", "").json()["data"], Value::Null);
    let login = send("X: y", "POST /api/v4/auth", r#"{"username":"admin","password":"public"}"#);
    assert_eq!(login.json()["data"]["role"], "administrator");
    let (key, rules) = login.cookie.split_once(';').unwrap();
    assert_eq!(rules, " Path=/; HttpOnly; SameSite=Strict");
    let cookie = format!("Cookie: {key}");
    assert_eq!(send(&cookie, "GET /api/v4/nodes", "").json()["code"], 0);
    assert_eq!(send(&cookie, "GET /api/v4/auth", "").json()["data"]["username"], "admin");
    let elsewhere = format!("{cookie}\r\nSec-Fetch-Site: cross-site");
    assert_eq!(send(&elsewhere, "DELETE /api/v4/clients/c1", "").status, 403, "another site's page");
    assert_eq!(send(&cookie, "DELETE /api/v4/auth", "").status, 200);
    assert_eq!(send(&cookie, "GET /api/v4/nodes", "").status, 401);
}

#[test]
fn a_client_that_does_not_read_is_closed() {
    let mut node = Node::new();
    let conf = format!(
        "management.listener.http = 127.0.0.1:{}\nmanagement.listener.http.max_clients = 1\nmanagement.listener.http.send_timeout = 1s\n{PUBLIC_KEY}",
        node.port(API)
    );
    std::fs::write(node.root.join("etc/plugins/emqx_management.conf"), conf).unwrap();
    node.start();
    let mut lazy = TcpStream::connect(("127.0.0.1", node.port(API))).unwrap();
    lazy.set_nonblocking(true).unwrap();
    // Answers fill the buffers of the system until the node cannot write.
    while lazy.write_all(&b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(100)).is_ok() {}
    // Only one client is served at a time.
    assert_eq!(send(&node, API, "", "GET /status", "").status, 200);
}

/// The requests of exporters for Prometheus and of the Kubernetes operator, and the way in which they read the answers.
#[test]
fn programs_for_4_4_find_what_they_read() {
    let mut node = Node::new();
    node.start();
    let client = node.client("c1");
    let get = |path: &str| {
        let answer = send(&node, API, "admin:public", &format!("GET /api/v4/{path}"), "");
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        let json = answer.json();
        assert_eq!(json["code"], 0, "{path}");
        json["data"].clone()
    };
    let info = get(&format!("nodes/{}", node.name));
    let number = |text: &Value| text.as_str().unwrap().trim_end_matches(['K', 'M', 'G']).parse::<f64>().unwrap();
    assert!(["load1", "load5", "load15", "memory_total", "memory_used"].iter().all(|name| number(&info[name]) >= 0.0));
    assert!(info["uptime"].as_str().unwrap().ends_with(" seconds") && info["max_fds"].is_u64(), "{info}");
    assert_eq!((&info["node_status"], &info["live_connections"]), (&json!("Running"), &json!(1)));
    for (path, name) in [("metrics", "client.connected"), ("stats", "connections.count")] {
        let figures = get(&format!("nodes/{}/{path}/", node.name));
        assert!(figures.as_object().unwrap().values().all(Value::is_u64), "{figures}");
        assert_eq!(figures[name], 1);
    }
    for path in ["license", "monitor/current_metrics"] {
        let enterprise = send(&node, API, "admin:public", &format!("GET /api/v4/{path}"), "");
        assert_eq!(enterprise.status, 404, "{path} exists in the enterprise edition only");
    }

    let listeners = get("listeners");
    let protocols = listeners[0]["listeners"].as_array().unwrap().iter().map(|one| one["protocol"].as_str().unwrap());
    let web_socket = protocols.into_iter().find_map(|protocol| protocol.strip_prefix("mqtt:ws:")).unwrap();
    assert!(web_socket.parse::<u16>().is_ok(), "{web_socket}");
    let plugins = get("plugins");
    let plugins = plugins[0]["plugins"].as_array().unwrap();
    let is_on = |name: &str| plugins.iter().any(|plugin| plugin["name"] == name && plugin["active"] == true);
    assert!(is_on("emqx_management") && is_on("emqx_retainer"), "{plugins:?}");
    let reload = format!("PUT /api/v4/nodes/{}/plugins/emqx_management/reload", node.name);
    assert_eq!(send(&node, API, "admin:public", &reload, "").json()["code"], 0);
    drop(client);
}
