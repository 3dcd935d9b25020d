//! `--prune` removes only the entries that its set has lost.

use std::fs;
use std::os::unix::fs::symlink;

use super::{started, user_names};
use crate::http_api::{API, send};
use crate::node::{CommandOutput, Node, until};

const SETTING: &str = "settings: {zone.external.max_inflight: 64}\n";

fn write(node: &Node, path: &str, text: &str) {
    let path = node.root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn users(names: &str) -> String {
    let entry = |name| {
        format!(
            "- {{username: {name}, password: {name}-0123456789012345678901234567890123, password_is_random: true}}\n"
        )
    };
    format!("users:\n{}", String::from_iter(names.split_whitespace().map(entry)))
}

fn prune(node: &Node, path: &str) -> CommandOutput {
    node.flockmq(&["apply", path, "--prune"])
}

#[test]
fn a_part_of_a_set_removes_nothing_unasked() {
    let node = started();
    write(&node, "site/main.yaml", &format!("name: north\n{}", users("a b c")));
    write(&node, "site/more/users.yaml", &format!("name: north\n{}", users("d")));
    write(&node, "site/old.yaml", &users("e"));
    write(&node, "users/users.yaml", &users("f g"));
    write(&node, "users/guests.yaml", &users("h"));
    for set in ["site", "users"] {
        prune(&node, set).ok();
    }
    for part in ["site/main.yaml", "site/more", "users/users.yaml"] {
        prune(&node, part).has("may be a part of it").has("--yes").fails();
        node.flockmq(&["apply", part]).has("may be a part of it").ok();
        prune(&node, part).has("--yes").fails();
    }
    assert_eq!(user_names(&node).len(), 8);

    // A link that leads nowhere, and an empty mount point.
    write(&node, "linked/main.yaml", &users("i j"));
    write(&node, "shared/users.yaml", &users("k"));
    symlink("../shared", node.root.join("linked/common")).unwrap();
    prune(&node, "linked").has("3 added").ok();
    fs::rename(node.root.join("shared"), node.root.join("moved")).unwrap();
    node.flockmq(&["apply", "linked"]).has("may be a part of it").ok();
    prune(&node, "linked").has("--yes").fails();
    fs::create_dir(node.root.join("shared")).unwrap();
    prune(&node, "linked").has("--yes").fails();

    // A file that is really gone needs no consent.
    fs::remove_file(node.root.join("site/old.yaml")).unwrap();
    prune(&node, "./users/../site/").has("- users      e").has("1 removed").ok();
    node.flockmq(&["apply", "users/users.yaml", "--prune", "--yes"]).has("- users      h").ok();
    write(&node, "users/users.yaml", &users("f"));
    prune(&node, "users/users.yaml").has("- users      g").ok();
}

#[test]
fn another_directory_of_the_same_name_removes_nothing_unasked() {
    let node = started();
    write(&node, "one/mqtt/main.yaml", &format!("{SETTING}{}", users("shared-1 shared-2 a")));
    write(&node, "two/mqtt/main.yaml", &format!("{SETTING}{}", users("shared-1 shared-2 b")));
    prune(&node, "one/mqtt").ok();
    prune(&node, "two/mqtt").has("one/mqtt").has("--name").fails();
    node.flockmq(&["apply", "two/mqtt"]).has("another set").ok();
    prune(&node, "two/mqtt").has("one/mqtt").fails();
    prune(&node, "one/mqtt").has("two/mqtt").fails();
    assert_eq!(user_names(&node), ["a", "b", "shared-1", "shared-2"]);

    write(&node, "one/team.yaml", &users("both-1 both-2 c d"));
    write(&node, "two/team.yaml", &users("both-1 both-2 c e"));
    prune(&node, "one/team.yaml").ok();
    prune(&node, "two/team.yaml").has("one/team.yaml").fails();
    write(&node, "copy/team.yaml", &users("both-1 both-2 c"));
    prune(&node, "copy/team.yaml").has("- users      d").ok();

    // An export has the sources.
    let (export, new) = (node.json(&["data", "export"]), started());
    let file = node.root.join("data/backup").join(export["filename"].as_str().unwrap());
    new.flockmq(&["data", "import", file.to_str().unwrap()]).ok();
    prune(&new, node.root.join("one/mqtt").to_str().unwrap()).has("two/mqtt").fails();
}

#[test]
fn a_directory_prunes_a_set_without_a_stored_source_only_with_consent() {
    let node = started();
    let posted = ["a", "b", "c"].map(|name| serde_json::json!({"username": name, "password": "pw"}));
    let body = serde_json::json!({"name": "site", "manifest": {"users": posted}}).to_string();
    assert_eq!(send(&node, API, "admin:public", "POST /api/v4/manifest/apply", &body).json()["code"], 0);
    write(&node, "site/users.yaml", "users: [{username: a}, {username: b}]");
    prune(&node, "site").has("--yes").fails();
    node.flockmq(&["apply", "site", "--prune", "--yes"]).has("- users      c").ok();
    write(&node, "site/users.yaml", "users: [{username: a}]");
    prune(&node, "site").has("- users      b").ok();
}

#[test]
fn a_link_a_clone_and_a_named_set_may_move() {
    let node = started();
    let point = |target: &str| {
        drop(fs::remove_file(node.root.join("current")));
        symlink(target, node.root.join("current")).unwrap();
    };
    write(&node, "4f1c2aa/users.yaml", &users("a b c"));
    write(&node, "9be03d7/users.yaml", &users("a"));
    point("4f1c2aa");
    prune(&node, "current").has("current: 3 added").ok();
    point("9be03d7");
    prune(&node, "current").has("2 removed").ok();
    let mut inside = node.command("flockmq");
    inside.current_dir(node.root.join("current")).env("PWD", node.root.join("current")).args(["apply", "."]);
    assert!(String::from_utf8(inside.output().unwrap().stdout).unwrap().starts_with("current: nothing to change"));

    let clone = |directory: &str, url: &str, names: &str| {
        write(&node, &format!("{directory}/.git/config"), &format!("[remote \"origin\"]\n\turl = {url}\n"));
        write(&node, &format!("{directory}/mqtt/users.yaml"), &users(names));
        prune(&node, &format!("{directory}/mqtt"))
    };
    clone("laptop", "git@example.com:acme/plant.git", "d e f").ok();
    clone("runner", "https://ci:token@example.com/acme/plant", "d").has("2 removed").ok();
    clone("runner", "https://example.com/acme/office", "d g").ok();
    clone("laptop", "git@example.com:acme/plant.git", "d").has("acme/office/mqtt").fails();

    let named = |path: &str, text: &str| {
        write(&node, path, text);
        node.flockmq(&["apply", path, "--prune", "--name", "named"])
    };
    named("build-1/v1.yaml", &format!("{SETTING}{}", users("h i"))).ok();
    named("build-2/v2.yaml", &format!("{SETTING}{}", users("h"))).has("- users      i").ok();
    named("foreign/v2.yaml", &format!("{SETTING}{}", users("j"))).has("--yes").fails();
}

#[test]
fn a_large_dump_is_streamed_whole_and_changes_nothing() {
    let node = started();
    let acl = String::from_iter(
        (0..5_000).map(|n| format!("- {{username: u{}, topic: t/{n}, action: pub, access: deny}}\n", n % 2_500)),
    );
    let names = String::from_iter((0..8_001).map(|n| format!("u{n} ")));
    write(&node, "fleet.yaml", &format!("{SETTING}{}acl:\n{acl}", users(&names)));
    prune(&node, "fleet.yaml").has("10502 added").ok();
    for options in [&["dump"][..], &["dump", "--json"]] {
        let dump = node.flockmq(options).ok().to_owned();
        assert_eq!(dump.matches("username").count(), 13_002);
        write(&node, "fleet.yaml", &dump);
        prune(&node, "fleet.yaml").has("nothing to change").ok();
    }
}

#[test]
fn runs_on_two_nodes_at_once_forget_no_entry() {
    let (node, other) = (started(), started());
    other.join(&node);
    let names = |prefix: &str, count| String::from_iter((0..count).map(|n| format!("{prefix}{n} ")));
    let slow = String::from_iter((0..60).map(|n| format!("- {{username: slow{n}, password: p{n}}}\n")));
    let run = |node: &Node, text: &str| {
        let file = other.root.join("fleet.yaml");
        fs::write(&file, text).unwrap();
        node.flockmq(&["apply", file.to_str().unwrap(), "--prune", "--yes"]).ok().to_owned()
    };
    run(&node, &users("base"));
    std::thread::scope(|scope| {
        let long = scope.spawn(|| run(&node, &format!("tenants: [{{name: acme}}]\n{}{slow}", users("base"))));
        until("the long run writes", || other.json(&["tenants", "list"]) != serde_json::json!([]));
        run(&other, &format!("tenants: [{{name: acme}}]\n{}", users(&format!("base {}", names("guest", 40)))));
        long.join().unwrap();
    });
    run(&node, &users("base"));
    assert_eq!(user_names(&other), ["base"]);
}
