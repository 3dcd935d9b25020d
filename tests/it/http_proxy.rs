//! The dashboard and the API behind nginx: one address for all clients, another `Host`, and any node for each request.

use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use crate::http_api::{API, Answer, DASHBOARD, exchange_with};
use crate::node::{Node, cluster_with, until};
use crate::process::{Process, free_port, nginx};

/// The headers of the dashboard's requests over plain HTTP.
const PAGE: &str = "Origin: http://admin.example\r\nX-Requested-With: dashboard";
const PASSWORD: &str = "own-password1";

/// An nginx that passes `/N/…` to the port with the index N.
struct Proxy {
    port: u16,
    _nginx: Process,
    _dir: tempfile::TempDir,
}

impl Proxy {
    fn start(ports: &[u16], directives: &str) -> Proxy {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        let location = |(n, port)| format!("location /{n}/ {{ proxy_pass http://127.0.0.1:{port}/; }}");
        let locations: String = ports.iter().enumerate().map(location).collect();
        let nginx = nginx::start(dir.path(), port, &format!("listen 127.0.0.1:{port}; {directives} {locations}"));
        Proxy { port, _nginx: nginx, _dir: dir }
    }

    fn send(&self, to: usize, headers: &[&str], request: &str, body: &str) -> Answer {
        let request = request.replacen(' ', &format!(" /{to}/api/v4/"), 1);
        exchange_with(TcpStream::connect(("127.0.0.1", self.port)).unwrap(), &headers.join("\r\n"), &request, body)
    }

    /// Returns the header with the cookie.
    fn log_in(&self, to: usize, name: &str) -> String {
        let login = self.send(to, &[PAGE], "POST auth", &json!({"username": name, "password": PASSWORD}).to_string());
        assert_eq!(login.json()["code"], 0, "{}", login.body);
        format!("Cookie: {}", login.cookie.split_once(';').unwrap().0)
    }
}

fn basic(login: &str) -> String {
    format!("Authorization: Basic {}", BASE64_STANDARD.encode(login))
}

#[test]
fn own_pages_pass_a_proxy_and_forms_of_other_sites_do_not() {
    let mut node = Node::new();
    node.start();
    let plain = Proxy::start(&[node.port(DASHBOARD)], "");
    let known = plain.send(0, &[PAGE], "POST auth", r#"{"username": "admin", "password": "public"}"#);
    assert!(known.cookie.is_empty() && known.body.contains("only on the host"), "{}", known.body);
    node.ctl(&["admins", "passwd", "admin", PASSWORD]).ok();
    let (password, of_proxy) = (basic(&format!("admin:{PASSWORD}")), basic("staff:of-the-proxy"));
    let (own, other) = ("Origin: http://admin.example", "Origin: http://other.example");
    for directives in ["", "proxy_set_header Host $host;", "proxy_http_version 1.1;"] {
        let proxy = Proxy::start(&[node.port(DASHBOARD)], directives);
        let cookie = proxy.log_in(0, "admin");
        for (headers, status) in [
            (&[PAGE, &cookie][..], 200),
            (&[PAGE, &cookie, &of_proxy], 200),
            (&[own, &password, "Content-Type: application/json; charset=UTF-8"], 200),
            (&[own, &password, "X-Requested-With: XMLHttpRequest"], 200),
            (&[own, &password, "X-Forwarded-Host: admin.example"], 200),
            (&[own, &cookie, "Sec-Fetch-Site: same-origin"], 200),
            (&[PAGE], 401),
            (&[other, &cookie], 403),
            (&[other, &cookie, "Content-Type: application/json"], 403),
            (&[other, &password, "Content-Type: application/x-www-form-urlencoded"], 403),
            (&[other, &password, "Content-Type: text/plain; application/json"], 403),
            (&["Origin: null", &cookie], 403),
            (&[PAGE, &cookie, "Sec-Fetch-Site: cross-site"], 403),
        ] {
            let answer = proxy.send(0, headers, "POST mqtt/publish", r#"{"topic": "t"}"#);
            assert_eq!(answer.status, status, "{directives} {headers:?}");
        }
        assert_eq!(proxy.send(0, &[own, &password], "DELETE clients/c1", "").status, 200);
        let preflight = proxy.send(0, &[other, "Access-Control-Request-Method: POST"], "OPTIONS auth", "");
        assert!(preflight.status >= 400 && !preflight.head.contains("access-control"), "{}", preflight.head);
    }
}

#[test]
fn a_login_holds_on_all_nodes_until_the_logout_or_a_new_password() {
    let mut nodes = cluster_with(2, |node| {
        let file = node.root.join("etc/plugins/emqx_dashboard.conf");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(file, format!("{text}\ndashboard.default_user.password = {PASSWORD}\n")).unwrap();
    });
    let ports = [nodes[0].port(DASHBOARD), nodes[1].port(DASHBOARD), nodes[1].port(API)];
    let proxy = Proxy::start(&ports, "proxy_set_header Host $host;");
    let status = |to, cookie: &str| proxy.send(to, &[PAGE, cookie], "GET banned", "").status;
    let (admin, leaving) = (proxy.log_in(0, "admin"), proxy.log_in(0, "admin"));
    assert_eq!([0, 1, 2].map(|to| status(to, &admin)), [200, 200, 401], "the port of applications has no sessions");
    assert_eq!(status(1, &format!("{admin}x")), 401);
    proxy.send(1, &[PAGE, &leaving], "DELETE auth", "");
    until("the logout holds on both", || [0, 1].map(|to| status(to, &leaving)) == [401; 2]);

    let user = json!({"username": "wall", "password": PASSWORD, "role": "viewer"}).to_string();
    assert_eq!(proxy.send(0, &[PAGE, &admin], "POST users", &user).json()["code"], 0);
    let viewer = proxy.log_in(0, "wall");
    until("the other node knows the user", || status(1, &viewer) == 200);
    for (request, status) in [("HEAD clients", 200), ("HEAD apps", 403), ("DELETE clients/c1", 403)] {
        assert_eq!(proxy.send(1, &[PAGE, &viewer], request, "").status, status, "{request}");
    }
    nodes[0].ctl(&["admins", "passwd", "wall", "another-1"]).ok();
    until("the new password ends the session", || status(1, &viewer) == 401);

    nodes[0].kill();
    assert_eq!(status(1, &admin), 200, "the node of the login is gone");
    nodes[0].start();
    until("the restarted node finds the session", || status(0, &admin) == 200);
    assert_eq!(status(0, &leaving), 401);
}

#[test]
fn wrong_secrets_do_not_lock_out_the_other_clients_of_a_proxy() {
    let mut node = Node::new();
    node.start();
    for app in ["exporter", "backend"] {
        node.ctl(&["mgmt", "insert", app, app]).ok();
        node.ctl(&["mgmt", "secret", app, "new"]).ok();
    }
    let proxy = Proxy::start(&[node.port(API)], "");
    let status = |login: &str| proxy.send(0, &[&basic(login)], "GET banned", "").status;
    for stale in ["removed:old", "exporter:old"] {
        assert!((0..12).any(|_| status(stale) == 429), "{stale}");
    }
    assert_eq!(status("exporter:new"), 200, "another client of the same account");
    assert!((0..12).any(|n| status(&format!("admin:wrong-{n}")) == 429), "different passwords pause an account");
    assert_eq!(status("backend:new"), 200);
    assert!((0..16).any(|n| status(&format!("name-{n}:wrong")) == 429), "different names pause the address");
    assert_eq!(status("backend:new"), 200, "it was admitted before");
}
