//! Clusters without `node.cookie`: joins before and after the first login, `cluster invite`, and the encryption of links.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use crate::node::{Node, quoted, until};

/// Creates a node whose file has the cookie that counts as none.
fn without_cookie() -> Node {
    let node = Node::new();
    node.set("node.cookie", "emqxsecretcookie");
    node
}

fn started<const N: usize>() -> [Node; N] {
    [(); N].map(|()| {
        let mut node = without_cookie();
        node.start();
        node
    })
}

#[track_caller]
fn assert_refused(joiner: &Node, member: &Node) {
    let said = joiner.ctl(&["cluster", "join", &member.name]);
    said.has(&format!("Failed to join the cluster: {{not_invited,{}}}\n", quoted(&member.name)));
    said.has(&format!("`flockmq cluster invite {}`", joiner.name)).fails();
}

fn add_user(on: &Node, others: &[&Node]) {
    on.ctl(&["users", "add", "pump-7", "secret-7"]).ok();
    for node in others {
        until("the user has arrived", || node.ctl(&["users", "list"]).out.contains("pump-7"));
    }
}

#[test]
fn after_the_first_user_a_node_needs_an_invitation_for_each_join() {
    let [a, b, c] = started();
    b.join(&a);
    add_user(&a, &[&b]);
    c.client("own").retain("of/c", "kept");
    assert_refused(&c, &b);
    assert_eq!(c.retained().len(), 1, "a refusal deletes nothing");
    let command = format!("flockmq cluster invite {}", c.name);
    b.logs(&command);
    c.ctl(&["cluster", "doctor", &b.name]).has(&command).fails();
    b.flockmq(&["cluster", "doctor", &c.name]).has(&format!(" cluster invite {}", c.name)).fails();
    assert_eq!(a.ctl(&["cluster", "invite", &b.name]).ok(), "Ignore.");
    a.ctl(&["cluster", "invite", "no name"]).fails();

    for (node, removal) in [(&c, &["cluster", "leave"][..]), (&b, &["cluster", "force-leave", &c.name])] {
        b.ctl(&["cluster", "invite", &c.name]).has("Invite the node successfully.").ok();
        c.join(&b);
        a.sees(&[&a, &b, &c], &[]);
        c.ctl(&["users", "list"]).has("pump-7");
        assert!(!node.ctl(removal).ok().contains("could not be told"));
        c.sees(&[&c], &[]);
        a.sees(&[&a, &b], &[]);
        assert_refused(&c, &a);
    }
    a.ctl(&["users", "del", "pump-7"]).ok();
    assert_refused(&c, &a);
}

#[test]
fn the_first_user_closes_the_cluster_at_once() {
    let [a, b] = started();
    b.ctl(&["cluster", "join", &a.name, "--dry-run"]).ok();
    add_user(&a, &[]);
    assert_refused(&b, &a);
}

#[test]
fn a_node_that_has_left_a_cluster_with_users_takes_others_in_again() {
    let [a, b, c] = started();
    b.join(&a);
    add_user(&a, &[&b]);
    b.ctl(&["cluster", "leave"]).ok();
    c.join(&b);
    b.sees(&[&b, &c], &[]);
    assert_refused(&c, &a);
}

#[test]
fn a_member_returns_with_its_secret_and_without_its_disk() {
    let [a, mut b] = started();
    b.join(&a);
    add_user(&a, &[&b]);
    b.kill();
    b.start();
    b.sees(&[&a, &b], &[]);
    b.kill();
    std::fs::remove_dir_all(b.root.join("data")).unwrap();
    std::fs::create_dir(b.root.join("data")).unwrap();
    b.start().join(&a);
    b.ctl(&["users", "list"]).has("pump-7");
}

#[test]
fn a_cookie_admits_without_an_invitation_and_no_node_without_it() {
    let (mut a, mut b, [c]) = (Node::new(), Node::new(), started());
    add_user(a.start(), &[]);
    b.start().join(&a);
    a.ctl(&["cluster", "invite", &c.name]).has("node.cookie").fails();
    c.ctl(&["cluster", "join", &a.name]).has("bad_cookie").fails();
    b.ctl(&["cluster", "join", &c.name]).has("bad_cookie").fails();
}

/// Relays the connections to a node's name, and returns all bytes that have passed. The node itself listens on another address.
fn tap(node: &Node) -> Arc<Mutex<Vec<u8>>> {
    node.set("node.dist_use_interface", "127.0.0.2");
    let (port, seen) = (node.port(5), Arc::new(Mutex::new(Vec::new())));
    let (listener, all) = (TcpListener::bind(("127.0.0.1", port)).unwrap(), seen.clone());
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(("127.0.0.2", port)) else { continue };
            for (mut from, mut to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                let all = all.clone();
                std::thread::spawn(move || {
                    let mut buffer = [0; 16 << 10];
                    while let Ok(count @ 1..) = from.read(&mut buffer) {
                        all.lock().unwrap().extend_from_slice(&buffer[..count]);
                        let _ = to.write_all(&buffer[..count]);
                    }
                    let _ = to.shutdown(std::net::Shutdown::Write);
                });
            }
        }
    });
    seen
}

#[test]
fn users_and_the_passwords_of_resources_cannot_be_read_between_nodes() {
    for create in [without_cookie, Node::new] {
        let (mut a, mut b) = (create(), create());
        let taps = [tap(&a), tap(&b)];
        a.start();
        b.start().join(&a);
        add_user(&a, &[&b]);
        let config = r#"{"url": "http://127.0.0.1:1/private-token"}"#;
        a.ctl(&["resources", "create", "web_hook", "-i", "sink", "-c", config]).ok();
        until("the resource has arrived", || b.ctl(&["resources", "list"]).out.contains("sink"));
        let seen = taps.map(|it| it.lock().unwrap().clone()).concat();
        let has = |text: &str| seen.windows(text.len()).any(|it| it == text.as_bytes());
        assert!(has(&a.name), "the tap has seen the handshake");
        assert!(!has("pump-7") && !has("private"));
    }
}
