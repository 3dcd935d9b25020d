//! The chains of client certificates that count after a move from Mosquitto or EMQX 5.

use std::fs;
use std::io::{Read, Write};

use crate::authority::{Authority, Pair};
use crate::carriers::tls;
use crate::certificates::{config, connected};
use crate::client::LIMIT;
use crate::devices::{ACCEPTED, LIBRARIES, answer};
use crate::emqx5::installation;
use crate::imported_access::import_and_start;
use crate::node::Node;

/// Writes `ca.pem` with a root, its intermediate, and an intermediate of another root. Returns the root and three clients: one of
/// each intermediate, and one of the first with `nsCertType = server`.
fn issue_certificates(node: &Node) -> (Authority, [Pair; 3]) {
    let root = Authority::new(&node.root, "root");
    let (own, foreign) = (root.intermediate("own"), Authority::new(&node.root, "public").intermediate("foreign"));
    let all = [&root, &own, &foreign].map(|it| fs::read_to_string(&it.file).unwrap());
    fs::write(node.root.join("ca.pem"), all.concat()).unwrap();
    root.issue("server", &["localhost"]);
    let for_servers = rcgen::CustomExtension::from_oid_content(&[2, 16, 840, 1, 113_730, 1, 1], vec![3, 2, 6, 0x40]);
    let web = own.issue_with("web", &[], |params| params.custom_extensions.push(for_servers));
    (root, [own.issue("pump", &[]), foreign.issue("stranger", &[]), web])
}

#[track_caller]
fn assert_admitted(node: &Node, clients: &[Pair; 3], expected: [bool; 3]) {
    for library in LIBRARIES {
        let options = |it: &Pair| format!("{library} -cert {} -key {}", it.cert(), it.key());
        let admitted = clients.each_ref().map(|it| answer(&node.root, node.port(2), &options(it)) == ACCEPTED);
        assert_eq!(admitted, expected, "{library}");
    }
}

#[test]
fn after_an_import_all_ports_need_a_chain_to_a_root() {
    let mut node = Node::new();
    let (root, clients) = issue_certificates(&node);
    let files = "cafile ca.pem\ncertfile server-cert.pem\nkeyfile server-key.pem";
    import_and_start(&mut node, &format!("listener @2\n{files}\nrequire_certificate true\nallow_anonymous true"));
    assert_admitted(&node, &clients, [true, false, false]);

    node.stop();
    for (key, port) in [("stomp.listener", 3), ("management.listener.https", 7)] {
        let variable = |name: &str| format!("EMQX_{key}{name}").replace('.', "__").to_uppercase();
        node.env(&variable(""), &format!("127.0.0.1:{}", node.port(port)));
        for (name, value) in [
            (".cacertfile", "ca.pem"),
            (".certfile", "server-cert.pem"),
            (".keyfile", "server-key.pem"),
            (".verify", "verify_peer"),
        ] {
            node.env(&variable(name), value);
        }
    }
    node.env("EMQX_STOMP__LISTENER__SSL", "on");
    node.start().ctl(&["plugins", "load", "emqx_stomp"]).ok();
    let are_answered = |node: &Node, client: &Pair| {
        [(3, "CONNECT\n\n\0"), (7, "GET /status HTTP/1.1\r\n\r\n")].map(|(port, request)| {
            let answer = tls(connected(node, port), &config(&root.file, client)).and_then(|mut stream| {
                stream.sock.set_read_timeout(Some(LIMIT))?;
                stream.write_all(request.as_bytes())?;
                stream.read_exact(&mut [0])
            });
            answer.is_ok()
        })
    };
    assert_eq!([are_answered(&node, &clients[0]), are_answered(&node, &clients[1])], [[true; 2], [false; 2]]);

    // Both checks can be switched off.
    node.stop();
    let conf = fs::read_to_string(node.conf()).unwrap();
    fs::write(node.conf(), conf.replace("node.client_cert_purpose", "#")).unwrap();
    node.set("node.partial_chains", "allow");
    assert_admitted(node.start(), &clients, [true; 3]);
    assert_eq!(are_answered(&node, &clients[1]), [true; 2]);
}

#[test]
fn each_partial_chain_of_emqx_5_keeps_its_meaning() {
    for (line, expected) in [
        ("", [true, false, true]),
        ("partial_chain = false", [true, false, true]),
        ("partial_chain = true", [false, true, false]),
        ("partial_chain = cacert_from_cacertfile", [false, true, false]),
        ("partial_chain = two_cacerts_from_cacertfile", [true; 3]),
    ] {
        let options = format!("cacertfile = \"ca.pem\", verify = verify_peer, fail_if_no_peer_cert = true\n{line}");
        let mut node = installation::with_conf(&format!("listeners.ssl.default.ssl_options {{ {options} }}"));
        let (_, clients) = issue_certificates(&node);
        assert_admitted(node.start(), &clients, expected);
    }
}
