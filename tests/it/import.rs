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
    node.emqx(&["import-4.4", "--yes"]).has("Nothing was changed").has("emqx_user.DCD cannot be read").fails();
    node.emqx(&["import-4.4", export]).has("users (no effect, as the plugin emqx_auth_mnesia is off): joe").ok();

    fs::write(data.join("loaded_plugins"), "{emqx_auth_mnesia, true}.\n{emqx_retainer, true}.\n").expect("written");
    let report = node.emqx(&["import-4.4", "--json", export]);
    let report: serde_json::Value = serde_json::from_str(report.ok()).expect("JSON");
    assert_eq!((&report["found"]["users"], &report["stored"]), (&1.into(), &serde_json::Value::Null));
    assert_eq!(report["left_out"]["rules (they cannot run here)"][0], "rule:1 (rawsql is missing)");
    node.emqx(&["start"]).fails();

    let done = node.emqx(&["import-4.4", "--yes", export]);
    done.has("Taken over:\n  users: 1\n").has("emqx_user.DCD cannot be read").has(" can start: emqx start").ok();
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
    node.emqx(&["import-4.4", conf]).has("it is not JSON: expected value at line 1").fails();
}

#[test]
fn the_copied_files_keep_the_weaker_tls_that_decides_who_may_connect() {
    let (old, node) = (Node::new(), Node::new());
    old.set("listener.ssl.external.verify", "verify_peer");
    crate::plugins::configure(&old, "emqx_auth_http", "auth.http.auth_req.url = https://127.0.0.1:1/");
    fs::write(old.root.join("data/loaded_plugins"), "{emqx_auth_http, true}.\n").expect("written");
    let [etc, data] = ["etc", "data"].map(|dir| old.root.join(dir).display().to_string());
    let said = node.emqx(&["import-4.4", "--yes", &etc, &data]);
    for (file, line) in [
        ("etc/emqx.conf", "node.weak_tls = allow"),
        ("etc/plugins/emqx_auth_http.conf", "auth.http.ssl.verify = false"),
    ] {
        said.has(line);
        assert!(fs::read_to_string(node.root.join(file)).expect("copied").contains(line), "{said:?}");
    }
}

#[test]
fn a_named_database_comes_with_the_files_of_its_data_directory() {
    let old = Node::new();
    old.set("acl_file", old.root.join("data/rules.conf").to_str().expect("text"));
    let write = |path: &str, text: &str| {
        fs::create_dir_all(old.root.join(path).parent().expect("a folder")).expect("made");
        fs::write(old.root.join(path), text).expect("written");
    };
    write("etc/plugins/emqx_auth_jwt.conf", "auth.jwt.secret = secret-of-the-test\n");
    write("data/rules.conf", "{deny, all}.\n");
    write("data/loaded_plugins", "{emqx_auth_jwt, true}.\n");
    write("data/loaded_modules", "{emqx_mod_acl_internal, true}.\n{emqx_mod_delayed, true}.\n");
    ["data/mnesia/a@h", "data/mnesia/b@h", "copy"].iter().for_each(|dir| write(&format!("{dir}/schema.DAT"), ""));
    let import = |node: &Node, etc: &Node, data: &str| {
        let dirs = [etc.root.join("etc"), old.root.join(data)].map(|dir| dir.display().to_string());
        node.emqx(&["import-4.4", "--yes", &dirs[0], &dirs[1]])
    };
    let has_copy = |node: &Node, file: &str| {
        let [copy, original] = [node, &old].map(|node| fs::read(node.root.join("data").join(file)).ok());
        assert_eq!(copy, original, "{file}");
    };

    let mut node = Node::new();
    for data in ["data", "data/mnesia"] {
        import(&node, &old, data).has("Name one of these directories: a@h, b@h").fails();
    }
    assert!(!import(&node, &old, "data/mnesia/b@h").ok().contains("was not found"));
    ["loaded_plugins", "loaded_modules", "rules.conf"].iter().for_each(|file| has_copy(&node, file));
    node.start();
    let forged = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJ4In0.MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE";
    assert_eq!(old.connect("stranger").login("x", forged).refused(), 0x87);
    node.stop();

    // The operator has copied the settings by hand.
    let node = Node::new();
    import(&node, &node, "data/mnesia/b@h").ok();
    has_copy(&node, "loaded_plugins");
    let node = Node::new();
    import(&node, &old, "copy").has("Nothing was changed. data/loaded_plugins was not found").fails();
    assert!(!node.root.join("data/store").exists());
    write("copy/loaded_plugins", "{emqx_auth_jwt, true}.\n");
    import(&node, &old, "copy").has("data/loaded_modules was not found");
    has_copy(&node, "loaded_plugins");
}
