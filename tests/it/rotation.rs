//! Revoked keys, signing requests, and old passwords beside new ones (decisions/speed.md#client-certificates-and-revocation).

use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::devices::{ACCEPTED, EC, LIBRARIES, answer, issue, listener, openssl};
use crate::node::{Node, cluster, until};
use crate::wire::bytes;

/// Connects the persistent client `pump` with a certificate, and returns its process and its CONNACK.
fn connect(folder: &Path, node: &Node, name: &str) -> (Child, [u8; 4]) {
    let mut device = Command::new("openssl")
        .args(
            format!("s_client -quiet -connect 127.0.0.1:{} -cert {name}.pem -key {name}.key", node.port(2)).split(' '),
        )
        .current_dir(folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    device.stdin.as_mut().unwrap().write_all(&bytes("10 * 'MQTT' 04 00 0000 'pump'")).unwrap();
    let mut connack = [0; 4];
    device.stdout.as_mut().unwrap().read_exact(&mut connack).unwrap();
    (device, connack)
}

#[test]
fn a_revoked_key_stays_out_of_all_nodes_and_the_next_certificate_gets_the_session() {
    let [mut first, mut second] = [Node::new(), Node::new()];
    let folder = crate::devices::authority(&first);
    for node in [&first, &second] {
        listener(node, &[("cacertfile", folder.join("ca.pem").to_str().unwrap()), ("verify", "verify_peer")]);
    }
    for name in ["old", "new"] {
        issue(&folder, name, EC, "ca", "-days 9", "");
    }
    first.start();
    second.start().join(&first);
    let (mut stolen, connack) = connect(&folder, &second, "old");
    assert_eq!(connack, ACCEPTED);

    crate::revocation::join(&folder, "chain.pem", &["ca.pem", "old.pem"]);
    crate::revocation::join(&folder, "both.pem", &["new.pem", "old.pem"]);
    let revoke = |file: &str| first.flockmq(&["cert", "revoke", folder.join(file).to_str().unwrap()]);
    for unusable in ["old.key", "ca.pem", "both.pem", "absent.pem"] {
        revoke(unusable).has("Nothing is revoked").fails();
    }
    revoke("chain.pem").has("Revoked the key of CN=old").ok();
    until("the connection ends", || stolen.try_wait().unwrap().is_some());

    let (mut renewed, connack) = connect(&folder, &second, "new");
    assert_eq!(connack, [0x20, 2, 1, 0], "the session is present");
    openssl(&folder, "x509 -req -in old.csr -CA ca.pem -CAkey ca.key -days 8 -out again.pem");
    let gets_in = |node: &Node, cert: &str, library: &str| {
        answer(&folder, node.port(2), &format!("-cert {cert}.pem -key old.key {library}")) == ACCEPTED
    };
    for (node, library) in [&first, &second].into_iter().cycle().zip(LIBRARIES) {
        assert!(!gets_in(node, "old", library) && !gets_in(node, "again", library), "{library}");
    }
    assert!(renewed.try_wait().unwrap().is_none());
    renewed.kill().unwrap();
    renewed.wait().unwrap();

    openssl(&folder, "pkey -in old.key -pubout -outform der -out old.der");
    let hash = openssl(&folder, "dgst -sha256 -r old.der")[..64].to_uppercase();
    let export = first.json(&["data", "export"]);
    first.ctl(&["banned", "del", "certificate", &hash]).ok();
    assert!(gets_in(&first, "old", ""));
    first.ctl(&["data", "import", export["filename"].as_str().unwrap()]).ok();
    assert!(!gets_in(&first, "old", ""));
    first.ctl(&["banned", "add", "certificate", "AB:CD"]).has("cert revoke").fails();
}

#[test]
fn a_signing_request_gets_a_certificate_for_its_key_and_nothing_else() {
    let node = Node::new();
    let request = |name: &str, key: &str| {
        let more = "-nodes -subj /O=Plant/CN=pump-7 -addext basicConstraints=CA:TRUE";
        openssl(&node.root, &format!("req -new -newkey {key} -keyout {name}.key -out {name}.csr {more}"))
    };
    request("own", "rsa:2048");
    request("weak", "rsa:1024");
    let issue =
        |words: &str| node.emqx(&Vec::from_iter(["cert", "issue", "plant"].into_iter().chain(words.split(' '))));
    issue("--csr weak.csr").has("weak key").fails();
    issue("--csr own.key").has("no certificate signing request").fails();
    issue("a b --csr own.csr").has("one client").fails();
    issue("--csr own.csr").has("for the name pump-7").ok();
    issue("--csr own.csr").has("--renew").fails();
    issue("pump-7").has("Kept 1").ok();
    assert!(!node.root.join("plant/clients/pump-7.key").exists());
    issue("pump-8 --csr own.csr").ok();

    let show = |what: &str| openssl(&node.root, &format!("x509 -in plant/clients/pump-8.pem -noout {what}"));
    assert_eq!(show("-pubkey"), openssl(&node.root, "pkey -in own.key -pubout"));
    assert_eq!(show("-subject -nameopt RFC2253").trim(), "subject=CN=pump-8");
    assert!(show("-ext basicConstraints").contains("CA:FALSE"));
    openssl(&node.root, "verify -CAfile plant/client-ca.pem -purpose sslclient plant/clients/pump-8.pem");

    let has = |file: &str| node.root.join("plant/clients").join(file).exists();
    issue("pump-9").ok();
    openssl(&node.root, "req -new -key plant/clients/pump-9.key -subj /CN=pump-9 -out same.csr");
    issue("--csr same.csr --renew").ok();
    assert_eq!([has("pump-9.key"), has("pump-9.key.old1")], [true, false]);
    issue("pump-9 --csr own.csr --renew").ok();
    assert_eq!([has("pump-9.key"), has("pump-9.key.old1")], [false, true]);
}

#[test]
fn an_old_password_counts_for_its_time_or_until_the_next_change() {
    let mut node = cluster(1).remove(0);
    let users = |node: &Node, words: &str| node.flockmq(&Vec::from_iter(["users"].into_iter().chain(words.split(' '))));
    let admits = |node: &Node, password: &str| node.connect("pump").login("pump", password).attempt().is_some();
    users(&node, "add pump first").ok();
    users(&node, "update pump second --keep-old 7").has("needs a unit").fails();
    for _ in 0..2 {
        users(&node, "update pump second --keep-old 7d").ok();
    }
    users(&node, "superuser pump on").ok();
    users(&node, "list").has("OLD_PASSWORD_ENDS_AT").ok();
    node.stop();
    node.start();
    for _ in 0..2 {
        assert_eq!(["first", "second", "wrong"].map(|it| admits(&node, it)), [true, true, false]);
    }
    let third = users(&node, "update pump --generate --keep-old 1h").ok().to_owned();
    assert_eq!(["first", "second", &third].map(|it| admits(&node, it)), [false, true, true]);
    users(&node, "update pump fourth --keep-old 1h").ok();
    assert_eq!(["second", &third, "fourth"].map(|it| admits(&node, it)), [false, true, true]);
    users(&node, "update pump fifth").ok();
    assert_eq!([&third, "fourth", "fifth"].map(|it| admits(&node, it)), [false, false, true]);
    let manifest = node.root.join("users.yaml");
    std::fs::write(&manifest, "users: [{username: pump, password: applied, keep_old: 1h}]").unwrap();
    for _ in 0..2 {
        node.flockmq(&["apply", manifest.to_str().unwrap()]).ok();
        assert_eq!(["fifth", "applied"].map(|it| admits(&node, it)), [true, true]);
    }
    users(&node, "update pump sixth --keep-old 1s").ok();
    until("the old password ends", || !admits(&node, "applied"));
    assert!(admits(&node, "sixth"));
}
