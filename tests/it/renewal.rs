//! Certificates, keys and revocation lists follow their files, in each way in which tools replace them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::authority::Authority;
use crate::carriers::client_config;
use crate::certificates::{can_connect, config, has_certificate_of, node_with_client_auth, numbered, over_tls};
use crate::node::{Node, until};
use crate::wire::Wire;

const FILES: [&str; 2] = ["server-cert.pem", "server-key.pem"];

/// Puts the files of the first folder into the second.
type Install = fn(&Path, &Path);

fn overwrite(from: &Path, to: &Path) {
    FILES.iter().for_each(|file| fs::write(to.join(file), fs::read(from.join(file)).unwrap()).unwrap());
}

fn rename(from: &Path, to: &Path) {
    FILES.iter().for_each(|file| fs::rename(from.join(file), to.join(file)).unwrap());
}

/// As `cp -p` and `tar` do.
fn overwrite_with_old_time(from: &Path, to: &Path) {
    overwrite(from, to);
    for file in FILES {
        fs::File::open(to.join(file)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }
}

fn link_as_certbot(from: &Path, to: &Path) {
    for file in FILES {
        let _ = fs::remove_file(to.join(file));
        symlink(from.join(file), to.join(file)).unwrap();
    }
}

/// The links of the files stay as they are. Only `..data` points elsewhere.
fn link_as_kubernetes(from: &Path, to: &Path) {
    symlink(from, to.join("..data_tmp")).unwrap();
    fs::rename(to.join("..data_tmp"), to.join("..data")).unwrap();
    for file in FILES.into_iter().filter(|file| !to.join(file).exists()) {
        symlink(Path::new("..data").join(file), to.join(file)).unwrap();
    }
}

/// Installs a certificate of a new authority in `etc/tls`.
fn renew(node: &Node, name: &str, install: Install) -> Authority {
    let [from, to] = [name, "tls"].map(|folder| node.root.join("etc").join(folder));
    [&from, &to].iter().for_each(|folder| fs::create_dir_all(folder).unwrap());
    let authority = Authority::new(&from, name);
    authority.issue("server", &["localhost"]);
    install(&from, &to);
    authority
}

/// The ports of MQTT, WebSocket and the HTTP API.
const PORTS: [u16; 3] = [2, 4, 7];

fn started(install: Install) -> (Node, Authority) {
    let mut node = Node::new();
    let authority = renew(&node, "old", install);
    let files = |listener: &str| {
        format!("{listener}.certfile = etc/tls/server-cert.pem\n{listener}.keyfile = etc/tls/server-key.pem\n")
    };
    node.line(&(files("listener.ssl.external") + &files("listener.wss.external")));
    let https = format!("management.listener.https = 127.0.0.1:{}\n", node.port(7));
    let conf = node.root.join("etc/plugins/emqx_management.conf");
    fs::write(&conf, fs::read_to_string(&conf).unwrap() + "\n" + &https + &files("management.listener.https")).unwrap();
    node.start();
    (node, authority)
}

fn serves(node: &Node, authority: &Authority) -> bool {
    PORTS.iter().all(|port| has_certificate_of(node, *port, &authority.file))
}

#[test]
fn renewed_certificates_are_served_without_a_command() {
    let ways: [Install; 5] = [overwrite, rename, overwrite_with_old_time, link_as_certbot, link_as_kubernetes];
    let renewed = ways.map(|install| {
        let (node, old) = started(install);
        assert!(serves(&node, &old));
        let early = Wire::on(over_tls(&node, 2, &client_config(&old.file, None))).login("early");
        (renew(&node, "new", install), node, early)
    });
    for (way, (new, node, mut early)) in renewed.into_iter().enumerate() {
        until(&format!("way {way} is noticed"), || serves(&node, &new));
        early.alive();
    }
}

#[test]
fn a_certificate_counts_only_when_its_key_has_come_too() {
    let (node, old) = started(overwrite);
    let new = renew(&node, "new", |from, to| drop(fs::copy(from.join(FILES[0]), to.join(FILES[0]))));
    until("each port says why", || node.console().matches("changed TLS files cannot be used").count() == PORTS.len());
    assert!(node.console().contains("server-key.pem: it is not the key of"), "{}", node.console());
    assert!(serves(&node, &old));
    overwrite(&node.root.join("etc/new"), &node.root.join("etc/tls"));
    until("both are in use", || serves(&node, &new));
}

#[test]
fn authorities_and_revocation_lists_follow_their_files() {
    // The list is missing, so the listener begins closed.
    let (node, root) = node_with_client_auth(&[("crlfile", "etc/lists.pem")]);
    let lists = node.root.join("etc/lists.pem");
    fs::write(&lists, root.revoke(&[72])).unwrap();
    until("it opens", || std::net::TcpStream::connect(("127.0.0.1", node.port(2))).is_ok());
    let other = Authority::new(&node.root, "other");
    let [first, second] = numbered(&root);
    let clients = [first, second, config(&root.file, &other.issue("guest", &[]))];
    let admitted = || clients.each_ref().map(|client| can_connect(&node, 2, client));
    assert_eq!(admitted(), [true, false, false]);
    fs::write(&lists, root.revoke(&[71]) + &other.revoke(&[])).unwrap();
    until("the lists count", || admitted() == [false, true, false]);
    fs::write(&root.file, [&root.file, &other.file].map(|file| fs::read(file).unwrap()).concat()).unwrap();
    until("the authority counts", || admitted() == [false, true, true]);
    fs::write(node.root.join("etc/server-key.pem"), "").unwrap();
    fs::write(&lists, root.revoke(&[71, 72]) + &other.revoke(&[])).unwrap();
    until("a list counts while the key is invalid", || admitted() == [false, false, true]);
}
