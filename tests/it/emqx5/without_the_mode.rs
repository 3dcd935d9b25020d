//! A node with the variables or the data directory of EMQX 5.

use std::fs;

use crate::node::Node;

const CHAIN: &str = "authentication = [{mechanism = jwt, secret = \"s3cret\"}]\n";
/// A table of Mnesia without rows.
const EMPTY_TABLE: &[u8] = &[1, 2, 3, 4, 99, 88, 77, 11];

fn write_data(node: &Node, settings: &str) {
    let data = node.root.join("data");
    ["configs", "mnesia/emqx@h"].iter().for_each(|dir| fs::create_dir_all(data.join(dir)).expect("made"));
    fs::write(data.join("configs/cluster.hocon"), settings).expect("written");
    for file in ["schema.DAT", "emqx_authn_mnesia.DCD"] {
        fs::write(data.join("mnesia/emqx@h").join(file), EMPTY_TABLE).expect("written");
    }
}

/// The second start shows that the earlier commands have left no data that would excuse it.
fn is_refused(node: &Node, cause: &str) {
    for command in [&["start"][..], &["check_conf"], &["import-4.4", "--yes"], &["foreground"]] {
        let said = node.emqx(command);
        said.has("settings of EMQX 5 would not be applied").has(cause).fails();
        assert!(!format!("{said:?}").contains("s3cret"), "{said:?}");
    }
}

#[test]
fn variables_that_would_leave_the_node_open_prevent_its_start() {
    let mut node = Node::new();
    node.env("EMQX_AUTHENTICATION__1__SECRET", "s3cret");
    node.env("EMQX_AUTHORIZATION__NO_MATCH", "deny");
    is_refused(&node, "environment EMQX_AUTHENTICATION__1__SECRET sets authentication");
    node.env("EMQX_AUTHENTICATION__1__ENABLE", "false");
    is_refused(&node, "environment EMQX_AUTHORIZATION__NO_MATCH sets an ACL");
    node.set("acl_nomatch", "deny");
    node.emqx(&["check_conf"]).ok();
    assert!(!node.start().ctl(&["alarms", "list"]).ok().contains("access_settings_ignored"));
}

#[test]
fn a_data_directory_with_authentication_is_neither_started_nor_imported() {
    let (old, node) = (Node::new(), Node::new());
    write_data(&old, CHAIN);
    is_refused(&old, "data/configs/cluster.hocon sets authentication");
    for data in ["data", "data/mnesia/emqx@h"] {
        let dirs = ["etc", data].map(|dir| old.root.join(dir).display().to_string());
        node.emqx(&["import-4.4", "--yes", &dirs[0], &dirs[1]]).has("cluster.hocon sets authentication").fails();
    }
    assert!(!node.root.join("data/store").exists());
}

#[test]
fn a_first_start_that_has_failed_leaves_no_excuse() {
    let node = Node::new();
    fs::write(node.root.join("etc/acl.conf"), "{allow").expect("written");
    node.emqx(&["foreground"]).has("acl.conf").fails();
    assert!(node.root.join("data/store").exists());
    write_data(&node, CHAIN);
    node.emqx(&["foreground"]).has("settings of EMQX 5 would not be applied").fails();
}

#[test]
fn a_directory_with_data_of_the_node_starts_with_an_alarm() {
    let mut node = Node::new();
    write_data(&node, "authentication = []\nlog.console.level = info\n");
    node.emqx(&["check_conf"]).ok();
    node.start().logs("the node starts without the data of EMQX 5");
    node.stop();
    write_data(&node, CHAIN);
    node.emqx(&["check_conf"]).has("WARNING: ").has("cluster.hocon sets authentication").ok();
    let alarms = node.start().ctl(&["alarms", "list"]);
    assert!(!alarms.has("access_settings_ignored").has("cluster.hocon").ok().contains("s3cret"));
    node.client("device").ping();
}
