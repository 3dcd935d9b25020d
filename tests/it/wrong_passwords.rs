//! Tests of guessed passwords, and of the rotation of passwords.

use std::fs;
use std::time::{Duration, Instant};

use crate::http_api::{API, send};
use crate::node::{Node, cluster_with, until};

const BAD_LOGIN: u8 = 0x86;

fn node_with(users: &str) -> Node {
    let node = cluster_with(1, |node| {
        node.set("allow_anonymous", "false");
    })
    .remove(0);
    fs::write(node.root.join("users.csv"), users).unwrap();
    node.ctl(&["users", "import", "users.csv"]).ok();
    node
}

#[test]
fn a_guesser_that_does_not_wait_is_logged_and_gets_no_quick_answer() {
    let node = node_with("user_id,password\nguessed-user,secret\nother,secret\n");
    node.connect("c").login("guessed-user", "secret").open().close();
    let guesses = Vec::from_iter((0..400).map(|_| node.connect("c").login("guessed-user", "wrong").send()));
    assert_eq!(node.connect("d").login("other", "typo").refused(), BAD_LOGIN);
    let metric = |name: &str| {
        send(&node, API, "admin:public", "GET /api/v4/metrics", "").json()["data"][0]["metrics"][name].take()
    };
    // A connection that ends before its CONNECT is read has no check, and so no failure.
    until("all guesses are judged", || metric("client.auth.unhashed_refusals").as_u64() >= Some(400));
    drop(guesses);
    node.logs("its connection ended before the refusal");
    until("each wrong password is counted once", || metric("client.auth.failure") == 401);
    assert_eq!(node.connect("c").login("guessed-user", "wrong").refused(), BAD_LOGIN);
    let began = Instant::now();
    node.connect("c").login("guessed-user", "secret").open().close();
    assert!(began.elapsed() >= Duration::from_millis(100));
}

#[test]
fn a_rotation_keeps_superusers_and_its_file_can_be_imported() {
    let node = node_with("user_id,password,is_superuser\n+4917,old,true\n");
    for (file, names, end) in [
        ("1.csv", "user_id\n+4917\n", ",true,true\n"),
        ("2.csv", "user_id,is_superuser\n+4917,\n", ",true,true\n"),
        ("3.csv", "user_id,is_superuser\n+4917,false\n", ",false,true\n"),
    ] {
        fs::write(node.root.join("names.csv"), names).unwrap();
        node.ctl(&["users", "import", "names.csv", "--generate", file, "--overwrite"]).ok();
        let saved = fs::read_to_string(node.root.join(file)).unwrap();
        assert!(saved.ends_with(end), "{saved}");
    }
    node.ctl(&["users", "import", "1.csv", "--overwrite"]).has("0 new users; 1 overwritten").ok();
}
