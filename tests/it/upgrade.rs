//! Tests of the upgrade request of WebSockets: the check of the origin, and the client address in the headers of a proxy.

use std::net::{SocketAddr, TcpStream};

use tungstenite::client::IntoClientRequest;

use crate::carriers::{Web, client_config, tls};
use crate::node::Node;
use crate::timing::on_a_quiet_machine;
use crate::wire::Wire;

fn connected(node: &Node, port: u16) -> TcpStream {
    TcpStream::connect(SocketAddr::from(([127, 0, 0, 1], node.port(port)))).unwrap()
}

fn status(node: &Node, port: u16, headers: &[(&'static str, &str)]) -> Result<(), u16> {
    if port == 4 {
        let config = client_config(&node.root.join("etc/certs/cacert.pem"), None);
        return Web::upgrade_with(tls(connected(node, port), &config).unwrap(), headers).map(drop);
    }
    Web::upgrade_with(connected(node, port), headers).map(drop)
}

#[test]
fn check_origins_admits_only_the_listed_web_pages() {
    let mut node = Node::new();
    let page = "https://flock.example";
    for kind in ["ws.external", "wss.external"] {
        node.set(&format!("listener.{kind}.check_origins"), "http://localhost:18083, https://flock.example");
    }
    node.start();
    assert_eq!(status(&node, 3, &[("origin", "https://evil.example")]), Ok(()), "the check is off");
    node.stop();
    for kind in ["ws.external", "wss.external"] {
        node.set(&format!("listener.{kind}.check_origin_enable"), "true");
    }
    node.start();
    for port in [3, 4] {
        assert_eq!(status(&node, port, &[("origin", page)]), Ok(()));
        assert_eq!(status(&node, port, &[]), Ok(()), "a program that is no browser");
        for wrong in ["https://evil.example", "http://flock.example", "https://flock.example.evil", "null"] {
            assert_eq!(status(&node, port, &[("origin", wrong)]), Err(403), "{wrong}");
        }
    }
    node.stop();
    node.set("listener.ws.external.allow_origin_absence", "false");
    node.start();
    assert_eq!(status(&node, 3, &[]), Err(403));
    assert_eq!(status(&node, 3, &[("origin", page)]), Ok(()));
}

/// Returns the address that the node lists for a client with these headers.
fn peer(node: &Node, id: &str, headers: &[(&'static str, &str)]) -> String {
    let tcp = connected(node, 3);
    let own = tcp.local_addr().unwrap();
    let _wire = Wire::on(Web::upgrade_with(tcp, headers).unwrap()).login(id);
    let document = node.json(&["clients", "show", id]);
    let peer = format!("{}:{}", document["ip_address"].as_str().unwrap(), document["port"]);
    peer.replace(&format!(":{}", own.port()), ":own")
}

#[test]
fn the_headers_of_an_http_proxy_set_the_address_of_the_client() {
    let mut node = Node::new();
    node.set("node.trusted_proxies", "127.0.0.1, 10.0.0.0/24");
    node.start();
    let cases: [(&[(&str, &str)], &str); 6] = [
        (&[("x-forwarded-for", "10.1.2.3"), ("x-forwarded-port", "4711")], "10.1.2.3:4711"),
        (&[("x-forwarded-for", "fd77::5, 10.0.0.1"), ("x-forwarded-port", "4711, 80")], "fd77::5:4711"),
        (&[("x-forwarded-for", "10.1.2.3")], "10.1.2.3:own"),
        (&[("x-forwarded-for", "unknown"), ("x-forwarded-port", "99999")], "0.0.0.0:own"),
        (&[("x-forwarded-for", "127.0.0.1, 10.1.2.5")], "10.1.2.5:own"),
        (&[], "127.0.0.1:own"),
    ];
    for (n, (headers, expected)) in cases.iter().enumerate() {
        assert_eq!(peer(&node, &format!("c{n}"), headers), *expected, "{headers:?}");
    }
    node.ctl(&["banned", "add", "peerhost", "10.1.2.3"]).ok();
    let mut banned = Wire::on(Web::upgrade_with(connected(&node, 3), cases[0].0).unwrap());
    banned.send("10 * 'MQTT' 04 02 003c 'banned'").gets("20 02 00 05").ends();
    node.stop();
    node.set("listener.ws.external.proxy_address_header", "X-Real-IP");
    node.set("listener.ws.external.proxy_port_header", "X-None");
    node.start();
    let both = [("x-forwarded-for", "10.1.2.9"), ("x-real-ip", "10.1.2.4"), ("x-forwarded-port", "4711")];
    assert_eq!(peer(&node, "other", &both), "10.1.2.4:own");
}

#[test]
fn an_unnamed_proxy_and_a_foreign_page_are_not_local_and_pass_no_ban() {
    let mut node = Node::new();
    node.start();
    let cases: [(&[(&str, &str)], &str); 7] = [
        (&[("x-forwarded-for", "10.1.2.3"), ("x-forwarded-port", "4711")], "0.0.0.0:own"),
        (&[("x-forwarded-for", "127.0.0.1")], "0.0.0.0:own"),
        (&[("forwarded", "for=10.1.2.3")], "0.0.0.0:own"),
        (&[("x-real-ip", "10.1.2.3")], "0.0.0.0:own"),
        (&[("origin", "https://shop.example")], "0.0.0.0:own"),
        (&[("origin", "http://localhost:18083")], "127.0.0.1:own"),
        (&[], "127.0.0.1:own"),
    ];
    for (n, (headers, expected)) in cases.iter().enumerate() {
        assert_eq!(peer(&node, &format!("c{n}"), headers), *expected, "{headers:?}");
    }
    node.ctl(&["banned", "add", "peerhost", "127.0.0.1"]).ok();
    let mut banned = Wire::on(Web::upgrade_with(connected(&node, 3), cases[0].0).unwrap());
    banned.send("10 * 'MQTT' 04 02 003c 'banned'").gets("20 02 00 05").ends();
    node.ctl(&["banned", "del", "peerhost", "127.0.0.1"]).ok();
    // A line that names the header counts as in EMQ X.
    node.ctl(&["conf", "set", "listener.ws.external.proxy_address_header", "X-Forwarded-For"]).ok();
    assert_eq!(peer(&node, "named", cases[0].0), "10.1.2.3:4711");
}

#[test]
fn as_shipped_only_a_page_of_this_host_gets_in_without_a_login() {
    let mut node = Node::as_shipped();
    node.env("EMQX_PLUGINS__ENABLED", "emqx_stomp");
    node.env("EMQX_STOMP__LISTENER", &format!("127.0.0.1:{}", node.port(6)));
    node.env("EMQX_STOMP__WEBSOCKET", &format!("127.0.0.1:{}", node.port(7)));
    node.start();
    for (header, is_local) in [
        (("origin", "http://localhost:18083"), true),
        (("origin", "https://shop.example"), false),
        (("x-forwarded-for", "127.0.0.1"), false),
    ] {
        let mut mqtt = Wire::on(Web::upgrade_with(connected(&node, 3), &[header]).unwrap());
        mqtt.send("10 * 'MQTT' 04 02 003c 'page'").gets(if is_local { "20 02 00 00" } else { "20 02 00 05" });

        let mut request = format!("ws://127.0.0.1:{}/stomp", node.port(7)).into_client_request().unwrap();
        request.headers_mut().insert(header.0, header.1.parse().unwrap());
        let (mut stomp, _) = tungstenite::client(request, connected(&node, 7)).unwrap();
        stomp.send("CONNECT\naccept-version:1.2\n\n\0".into()).unwrap();
        assert_eq!(stomp.read().unwrap().into_data().starts_with(b"CONNECTED"), is_local, "{header:?}");
    }
}

#[test]
fn a_silent_websocket_is_closed_after_the_idle_timeout() {
    let mut node = Node::new();
    node.set("listener.ws.external.idle_timeout", "1s");
    node.start();
    let from = std::time::Instant::now();
    let mut upgraded = Wire::on(Web::upgrade(connected(&node, 3)));
    let mut silent = Wire::on(connected(&node, 3));
    upgraded.ends();
    silent.ends();
    let took = from.elapsed();
    assert!(took.as_millis() >= 900, "{took:?}");
    on_a_quiet_machine(took, std::time::Duration::from_secs(5));
}
