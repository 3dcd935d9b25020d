//! Whole backups of one node. The stories `lose-cluster` and their neighbours have clusters, traffic and faults.

use super::*;

/// A backup of format 1 with the data of [`fill`]. Each release has to restore it.
const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/quorum/backup-1.tar.zst");

fn succeeds(node: &Node, words: &[&str]) -> String {
    let output = node.flockmq(words);
    assert_eq!(output.code, 0, "{words:?}: {}{}", output.out, output.err);
    output.out
}

fn fill(node: &Node) {
    succeeds(node, &["streams", "create", "meters", "t", "--max-age", "36500d"]);
    let mut away = node.connect("away").expiry(u32::MAX).open();
    away.subscribe("t", 1);
    away.close();
    publish(node, 1..=3);
    node.client("writer").retain("kept", "yes");
    succeeds(node, &["users", "add", "pump", "secret"]);
}

fn restored(file: &str) -> Node {
    let mut node = Node::new();
    replicating(&node);
    assert!(succeeds(&node, &["backup", "restore", file, "--no-start"]).contains("flockmq cluster join"));
    node.start();
    node
}

fn has_all(node: &Node) {
    assert_eq!(succeeds(node, &["users", "list", "--json"]).matches("\"pump\"").count(), 1);
    assert!(succeeds(node, &["retainer", "topics"]).contains("kept"));
    assert_eq!(succeeds(node, &["streams", "read", "meters", "t", "--json"]).matches("\"topic\"").count(), 3);
    gets(node, &mut resumed(node, "away"), 1..=3);
}

#[test]
fn a_file_of_a_running_node_restores_it_under_another_name() {
    let old = quorum(1).remove(0);
    fill(&old);
    absent(&old, "waiter", "later", 1);
    old.client("writer").publish("$delayed/8/later", "due", 1);
    let file = old.root.join("all.tar.zst").to_string_lossy().into_owned();
    succeeds(&old, &["backup", "create", &file]);
    assert!(succeeds(&old, &["backup", "verify", &file]).ends_with("It is whole.\n"));
    assert!(old.flockmq(&["backup", "restore", &file]).err.contains("this node has data"));

    let mut new = restored(&file);
    has_all(&new);
    assert!(resumed(&new, "waiter").lines_until("due").is_empty());
    new.kill();
    new.start();
    until("the pause outlasts a restart", || has_alarm(&new, "restore_paused"));
    assert!(new.flockmq(&["cluster", "join", &old.name]).err.contains("restored from a backup"));
    assert!(old.flockmq(&["cluster", "join", &new.name]).err.contains("restored from a backup"));
    succeeds(&new, &["backup", "resume"]);
    until("the pause ends", || !has_alarm(&new, "restore_paused") && !new.root.join("data/restored").exists());
}

#[test]
fn a_stored_backup_of_format_1_is_restored() {
    has_all(&restored(STORED));
}

#[test]
fn a_target_needs_a_public_key_and_a_place() {
    let node = quorum(1).remove(0);
    let file = node.root.join("key");
    let key = succeeds(&node, &["backup", "key", &file.to_string_lossy()]);
    let secret = std::fs::read_to_string(file).unwrap().lines().last().unwrap().to_owned();
    let refusal = |key: &str, value: &str| node.flockmq(&["conf", "set", key, value]).err;
    assert!(refusal("backup.target", "/mnt/vault").contains("needs backup.key"));
    let said = refusal("backup.key", &secret);
    assert!(said.contains("must be a public key") && !said.contains(&secret), "{said}");
    succeeds(&node, &["conf", "set", "backup.key", key.trim()]);
    assert!(refusal("backup.target", "vault").contains("absolute path"));
    succeeds(&node, &["conf", "set", "backup.target", "s3:absent/plant"]);
    until("the cause is shown", || succeeds(&node, &["backup", "list"]).contains("there is no resource absent"));

    let vault = node.root.join("vault");
    succeeds(&node, &["conf", "set", "backup.target", &vault.to_string_lossy()]);
    until("an absent directory is named", || succeeds(&node, &["backup", "list"]).contains("No such file"));
    std::fs::create_dir(&vault).unwrap();
    until("the backup begins", || succeeds(&node, &["backup", "list"]).contains("cluster-"));
}
