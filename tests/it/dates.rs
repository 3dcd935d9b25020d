//! Each end of a CA or a revocation list is announced, and test certificates renew themselves.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use serde_json::{Value, json};

use crate::devices::{ACCEPTED, EC, LIBRARIES, answer, authority, issue, listener, openssl};
use crate::node::{Node, until};
use crate::plugins::{change, configure};
use crate::revocation::{index, serve};
use crate::rules::{active_alarm, data, get};

fn alarm(node: &Node, name: &str) -> String {
    active_alarm(node, name)["message"].as_str().unwrap_or_default().to_owned()
}

/// Serves a file of the folder by HTTP. Returns its URL without the scheme.
fn published(folder: &Path, name: &str) -> String {
    let (socket, file) = (TcpListener::bind("127.0.0.1:0").unwrap(), folder.join(name));
    let place = format!("{}/{name}", socket.local_addr().unwrap());
    std::thread::spawn(move || serve(&socket, &file));
    place
}

/// Writes a list of `ca.pem` that revokes one serial number.
fn write_list(folder: &Path, file: &str, serial: u8, options: &str, extensions: &str) {
    index(folder, "R", serial);
    let conf = format!("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrl_extensions=more\n[more]\n{extensions}\n");
    fs::write(folder.join("ca.cnf"), conf).unwrap();
    let list = openssl(folder, &format!("ca -gencrl -config ca.cnf -cert ca.pem -keyfile ca.key -md sha256 {options}"));
    fs::write(folder.join(file), list).unwrap();
}

#[test]
fn the_ends_of_a_chain_a_trusted_ca_and_a_list_are_announced_with_their_files() {
    let mut node = Node::new();
    let folder = authority(&node);
    openssl(&folder, "req -new -x509 -days 900 -keyout root.key -out root.pem -nodes -subj /CN=Root");
    issue(&folder, "middle", EC, "root", "-days 5", "basicConstraints=CA:TRUE");
    issue(&folder, "server", EC, "middle", "-days 400", "");
    let chain = ["server.pem", "middle.pem"].map(|file| fs::read_to_string(folder.join(file)).unwrap());
    fs::write(folder.join("chain.pem"), chain.concat()).unwrap();
    write_list(&folder, "list.pem", 9, "-crl_lastupdate 20200101000000Z -crldays 3", "");
    let files =
        [("certfile", "chain.pem"), ("keyfile", "server.key"), ("cacertfile", "ca.pem"), ("crlfile", "list.pem")];
    files.into_iter().for_each(|(key, file)| listener(&node, &[(key, &format!("etc/own/{file}"))]));
    listener(&node, &[("verify", "verify_peer")]);
    node.start();
    let about = |suffix: &str| alarm(&node, &format!("certificate_expires/mqtt:ssl:external{suffix}"));
    for (suffix, name, file) in
        [("", "CN=middle", "chain.pem"), ("/ca", "CN=Authority", "ca.pem"), ("/crl", "CN=Authority", "list.pem")]
    {
        until(file, || about(suffix).contains(name) && about(suffix).contains(file));
    }
    write_list(&folder, "list.pem", 9, "-crldays 3", "");
    until("a fresh list has no alarm, however short its life", || about("/crl").is_empty());
}

#[test]
fn the_certificates_of_outgoing_connections_are_watched_until_they_are_renewed_or_unused() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "own", EC, "ca", "-days 3", "");
    let (port, [cert, key]) =
        (node.port(6), ["own.pem", "own.key"].map(|file| folder.join(file).display().to_string()));
    openssl(&folder, "req -new -x509 -days 5 -keyout far.key -out far.pem -nodes -subj /CN=Far");
    let files = format!("certfile = {cert}\nP.keyfile = {key}\nP.cacertfile = etc/own/far.pem\nP.verify = true");
    let bridge = format!("P.address = 127.0.0.1:{port}\nP.ssl = on\nP.forwards = up/#\nP.start_type = auto\nP.{files}");
    configure(&node, "emqx_bridge_mqtt", &bridge.replace("P.", "bridge.mqtt.up."));
    let login = format!("auth.http.auth_req.url = https://127.0.0.1:{port}/\nP.{files}");
    configure(&node, "emqx_auth_http", &login.replace("P.", "auth.http.ssl."));
    let hook = format!("web.hook.url = https://127.0.0.1:{port}/\nP.{files}");
    configure(&node, "emqx_web_hook", &hook.replace("P.", "web.hook.ssl."));
    node.start();
    let plugins = ["emqx_bridge_mqtt", "emqx_auth_http", "emqx_web_hook"];
    plugins.iter().for_each(|plugin| _ = change(&node, "load", plugin).ok());
    let upload = |file: &str| json!({"file": fs::read_to_string(file).unwrap(), "filename": "x"});
    for (id, cert, key) in [("path", json!(cert), json!(key)), ("upload", upload(&cert), upload(&key))] {
        let config = json!({"url": format!("https://127.0.0.1:{port}"), "certfile": cert, "keyfile": key});
        data(&node, "POST resources", json!({"id": id, "type": "web_hook", "config": config}));
    }
    let about = |user: &str| alarm(&node, &format!("certificate_expires/{user}"));
    let is_listed = |user: &str| get(&node, "certificates").as_array().unwrap().iter().any(|it| it["listener"] == user);
    let with_paths = ["bridge.mqtt.up", "auth.http", "web.hook", "resource:path"];
    for user in with_paths {
        until(user, || about(user).contains("own.pem") && is_listed(user));
    }
    until("the upload is watched", || about("resource:upload").contains("the uploaded certfile"));
    until("the CA is watched", || ["bridge.mqtt.up/ca", "web.hook/ca"].iter().all(|it| about(it).contains("CN=Far")));

    fs::write(&cert, "no certificate").unwrap();
    until("the old file stays", || !alarm(&node, "tls_file_invalid/bridge.mqtt.up").is_empty());
    issue(&folder, "own", EC, "ca", "-days 400", "");
    for user in with_paths {
        until(user, || about(user).is_empty() && alarm(&node, &format!("tls_file_invalid/{user}")).is_empty());
    }
    assert!(is_listed("resource:path") && !about("resource:upload").is_empty());
    data(&node, "DELETE resources/upload", Value::Null);
    plugins.iter().for_each(|plugin| _ = change(&node, "unload", plugin).ok());
    for user in ["resource:upload", "bridge.mqtt.up", "auth.http", "web.hook"] {
        until(user, || !is_listed(user) && about(user).is_empty() && about(&format!("{user}/ca")).is_empty());
    }
    change(&node, "load", "emqx_web_hook").ok();
    until("it is watched again", || about("web.hook/ca").contains("CN=Far"));
}

#[test]
fn a_missing_list_has_an_alarm_and_a_delta_list_counts() {
    let mut node = Node::new();
    let folder = authority(&node);
    let [full, delta] = ["full", "delta"].map(|name| format!("URI:HTTP://{}", published(&folder, name)));
    for (name, serial) in [("good", 1), ("stolen", 2)] {
        issue(
            &folder,
            name,
            EC,
            "ca",
            &format!("-days 9 -set_serial {serial}"),
            &format!("crlDistributionPoints={full}"),
        );
    }
    listener(
        &node,
        &[
            ("cacertfile", "etc/own/ca.pem"),
            ("verify", "verify_peer"),
            ("enable_crl_check", "true"),
            ("crl_from_certificates", "true"),
        ],
    );
    node.start();
    let gets_in = |name: &str| answer(&folder, node.port(2), &format!("-cert {name}.pem -key {name}.key")) == ACCEPTED;
    assert!(!gets_in("good"));
    until("the alarm names the list", || alarm(&node, "crl_missing/distribution_points").contains("/full"));
    write_list(&folder, "delta", 2, "-crldays 1", "2.5.29.27=critical,ASN1:INTEGER:1");
    write_list(&folder, "full", 9, "-crldays 9", &format!("freshestCRL={delta}"));
    until("the list is fetched", || gets_in("good"));
    assert!(!gets_in("stolen"));
    node.logs("CN=stolen");
    until("the alarm is over", || alarm(&node, "crl_missing/distribution_points").is_empty());
}

#[test]
fn a_delta_list_counts_in_a_file_and_at_a_configured_address() {
    for has_file in [true, false] {
        let mut node = Node::new();
        let folder = authority(&node);
        issue(&folder, "good", EC, "ca", "-days 9 -set_serial 1", "");
        issue(&folder, "stolen", EC, "ca", "-days 9 -set_serial 2", "");
        write_list(&folder, "full", 9, "-crldays 9", "");
        write_list(&folder, "delta", 2, "-crldays 1", "2.5.29.27=critical,ASN1:INTEGER:1");
        listener(&node, &[("cacertfile", "etc/own/ca.pem"), ("verify", "verify_peer")]);
        if has_file {
            crate::revocation::join(&folder, "both", &["full", "delta"]);
            listener(&node, &[("crlfile", "etc/own/both")]);
        } else {
            let urls = ["delta", "full"].map(|name| format!("http://{}", published(&folder, name)));
            listener(&node, &[("enable_crl_check", "true")]);
            listener(&node, &[("crl_cache_urls", &urls.join(","))]);
        }
        node.start();
        let gets_in = |name| answer(&folder, node.port(2), &format!("-cert {name}.pem -key {name}.key")) == ACCEPTED;
        until("both lists count", || gets_in("good") && !gets_in("stolen"));
        node.logs("CN=stolen");
    }
}

#[test]
fn a_delta_list_does_not_stand_in_for_its_full_list() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "good", EC, "ca", "-days 9 -set_serial 1", "");
    issue(&folder, "stolen", EC, "ca", "-days 9 -set_serial 2", "");
    write_list(&folder, "expired", 2, "-crl_lastupdate 20200101000000Z -crl_nextupdate 20210101000000Z", "");
    write_list(&folder, "ending", 2, "-crl_lastupdate 20220101000000Z -crldays 1", "");
    write_list(&folder, "delta", 9, "-crldays 5", "2.5.29.27=critical,ASN1:INTEGER:1");
    listener(&node, &[("cacertfile", "etc/own/ca.pem"), ("verify", "verify_peer"), ("crlfile", "etc/own/lists")]);
    let port = node.port(2);
    let admitted = || {
        ["good", "stolen"].map(|name| answer(&folder, port, &format!("-cert {name}.pem -key {name}.key")) == ACCEPTED)
    };
    let install = |lists: &[&str]| {
        crate::revocation::join(&folder, "next", lists);
        fs::rename(folder.join("next"), folder.join("lists")).unwrap();
    };
    install(&["expired", "delta"]);
    node.start();
    assert_eq!(admitted(), [false, false]);
    node.stop();

    install(&["delta"]);
    node.start();
    assert_eq!(admitted(), [false, false]);
    install(&["ending", "delta"]);
    until("the full list counts, although it is older than the delta", || admitted() == [true, false]);
    until("its end is announced", || !alarm(&node, "certificate_expires/mqtt:ssl:external/crl").is_empty());
    install(&["delta"]);
    node.logs("a delta list needs the full list");
    assert_eq!(admitted(), [true, false]);
}

#[test]
fn a_refused_certificate_is_logged_with_its_subject() {
    let mut node = Node::new();
    let folder = authority(&node);
    openssl(&folder, "req -new -x509 -days 9 -keyout other.key -out other.pem -nodes -subj /CN=Other");
    listener(&node, &[("cacertfile", "etc/own/ca.pem"), ("verify", "verify_peer")]);
    node.start();
    drop(std::net::TcpStream::connect(("127.0.0.1", node.port(2))).unwrap());
    for (at, library) in LIBRARIES.iter().enumerate() {
        issue(&folder, &format!("pump-{at}"), EC, "other", "-days 9", "");
        assert!(answer(&folder, node.port(2), &format!("-cert pump-{at}.pem -key pump-{at}.key {library}")).is_empty());
        node.logs(&format!("CN=pump-{at}"));
    }
    assert_eq!(node.console().matches("handshake").count(), LIBRARIES.len(), "{}", node.console());
}

#[test]
fn expired_test_certificates_are_replaced_at_a_start_and_others_are_not() {
    for (issuer, is_replaced) in [("FlockMQ installation", true), ("Company", false)] {
        let mut node = Node::new();
        let folder = node.root.join("etc/certs");
        fs::create_dir_all(&folder).unwrap();
        let authority = crate::authority::Authority::ending_in(&folder, issuer, 2020);
        let pair = authority
            .issue_with("Server", &["localhost"], |params| params.not_after = rcgen::date_time_ymd(2020, 1, 1));
        for (from, to) in [(authority.file(), "cacert.pem"), (pair.cert(), "cert.pem"), (pair.key(), "key.pem")] {
            fs::rename(from, folder.join(to)).unwrap();
        }
        let read = |file: &str| fs::read(folder.join(file)).ok();
        let old = ["cacert.pem", "cert.pem", "key.pem"].map(|file| (file, read(file)));
        node.start();
        for (file, content) in old {
            assert_eq!(read(file) != content, is_replaced, "{file}");
            assert_eq!(read(&format!("{file}.old1")) == content, is_replaced, "{file}");
        }
        let verified = answer(&folder, node.port(2), "-CAfile cacert.pem -verify_return_error");
        assert_eq!(verified == ACCEPTED, is_replaced);
    }
}
