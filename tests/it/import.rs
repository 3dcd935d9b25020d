//! `emqx import-4.4` with a database that cannot be read. `tests/install/moving.sh` has a real one.

use std::fs;

use crate::node::Node;

const EXPORT: &str = r#"{"version": "4.4", "rules": [{"id": "rule:1"}],
    "auth_mnesia": [{"login": "joe", "type": "username", "created_at": 1,
        "password": "c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY="}]}"#;

#[test]
fn a_node_does_not_start_before_it_has_the_users_of_emqx_4_4() {
    let mut node = Node::new();
    let data = node.conf().with_file_name("../data");
    let database = data.join("mnesia/emqx@127.0.0.1");
    fs::create_dir_all(&database).expect("made");
    for file in ["schema.DAT", "emqx_user.DCD"] {
        fs::write(database.join(file), [0; 100]).expect("written");
    }
    let export = data.join("export.json");
    fs::write(&export, EXPORT).expect("written");
    let export = export.to_str().expect("text");

    node.emqx(&["start"]).has("`emqx import-4.4` takes them over").fails();
    node.emqx(&["import-4.4"]).has("emqx_user.DCD cannot be read").fails();
    node.emqx(&["import-4.4", "--yes"])
        .has("Nothing was changed")
        .has("emqx_user.DCD cannot be read")
        .fails();
    node.emqx(&["import-4.4", export])
        .has("users (no effect, as the plugin emqx_auth_mnesia is off): joe")
        .ok();

    fs::write(data.join("loaded_plugins"), "{emqx_auth_mnesia, true}.\n{emqx_retainer, true}.\n")
        .expect("written");
    let report = node.emqx(&["import-4.4", "--json", export]);
    let report: serde_json::Value = serde_json::from_str(report.ok()).expect("JSON");
    assert_eq!((&report["found"]["users"], &report["stored"]), (&1.into(), &serde_json::Value::Null));
    assert_eq!(report["left_out"]["rules (they cannot run here)"][0], "rule:1 (rawsql is missing)");
    node.emqx(&["start"]).fails();

    let done = node.emqx(&["import-4.4", "--yes", export]);
    done.has("Taken over:\n  users: 1\n")
        .has("emqx_user.DCD cannot be read")
        .has(" can start: emqx start")
        .ok();
    let unfinished = data.join("import-unfinished");
    fs::write(&unfinished, "").expect("written");
    node.emqx(&["start"]).has("did not finish").fails();
    fs::remove_file(&unfinished).expect("deleted");
    node.start();
    node.connect("a").login("joe", "public").open();
    node.emqx(&["import-4.4", "--yes", export]).has("This node runs").fails();
}

#[test]
fn wrong_arguments_are_explained() {
    let node = Node::new();
    node.emqx(&["import-4.4"]).has("There is no database of EMQ X 4.4").fails();
    node.emqx(&["import-4.4", "--force"]).has("Usage: ").fails();
    node.emqx(&["import-4.4", "/no/such/dir"]).has("/no/such/dir is no directory and no file").fails();
    node.emqx(&["import-4.4", "/tmp", "/tmp"]).has("There is no /tmp/emqx.conf").fails();
    let conf = node.conf();
    let conf = conf.to_str().expect("text");
    node.emqx(&["import-4.4", conf]).has("it is not JSON").fails();
}
