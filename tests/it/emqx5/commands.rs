//! `emqx ctl` in the mode.

use serde_json::json;

use super::accounts::two_nodes;
use super::api::Api;
use super::installation;

#[test]
fn commands_have_the_words_and_texts_of_version_5() {
    let mut node = installation::new();
    node.start();
    let ctl = |line: &str| node.emqx(&[&["ctl"], &line.split(' ').collect::<Vec<_>>()[..]].concat());
    for (line, text) in
        [("clients list", "No clients."), ("subscriptions list", "No subscriptions."), ("topics list", "No topics.")]
    {
        assert_eq!(ctl(line).ok(), text);
    }
    let mut client = node.client("c1");
    client.subscribe("$share/g/jobs/#", 1).retain("state", "on");
    let name = &node.name;
    for (line, text) in [
        ("status", format!("Node '{name}' 5.8.9 is started")),
        ("broker", "\nversion   : 5.8.9\ndatetime  : 20".into()),
        ("clients list", "Client(c1, username=undefined, ".into()),
        ("subscriptions show c1", "c1 -> topic:$share/g/jobs/# qos:1 nl:0 rh:0 rap:0".into()),
        ("topics list", format!("$share/g/jobs/# -> {name}")),
        ("listeners", format!("tcp:default\n  listen_on       : 127.0.0.1:{}\n", node.port(0))),
        ("listeners", "  current_conn    : 1\n  max_conns       : infinity\n".into()),
        ("listeners stop ws:default", "Stop ws:default listener successfully.".into()),
        ("listeners start ws:default", "Started ws:default listener successfully.".into()),
        ("authz cache-clean all", "Authorization cache drain started on all nodes OK".into()),
        ("authz cache-clean c1", "Drain c1 authz cache OK".into()),
        ("retainer info", "Number of retained messages: ".into()),
        ("retainer topics 1 1000", "state".into()),
        ("log set-level info", "info".into()),
        ("trace start client c1 log/c1.log", "successfully".into()),
        ("admins add night night-secret1 Shift", "ok".into()),
        ("admins passwd night other-secret1", "ok".into()),
        ("cluster doctor", "Nothing is wrong".into()),
        ("help", "authz cache-clean all".into()),
    ] {
        ctl(line).has(&text).ok();
    }
    Api::user(&node, "night", "other-secret1");
    assert_eq!(ctl("admins del night").ok(), "ok");
    assert_eq!(ctl("admins passwd admin short").fails(), "Error: The range of password length is 8~64");
    for line in ["clients show none", "subscriptions show none", "authz cache-clean none"] {
        assert_eq!(ctl(line).fails(), "Not Found.");
    }
    for line in ["nothing", "listeners stop tcp:none", "admins passwd nobody other-secret1"] {
        ctl(line).fails();
    }
}

#[test]
fn the_cluster_commands_print_the_members_as_a_map() {
    let mut nodes = two_nodes();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let [first, second] = &nodes;
    let members = |names: &str| format!("Cluster status: #{{running_nodes => [{names}],stopped_nodes => []}}");
    let both = members(&format!("'{}','{}'", first.name, second.name));
    assert_eq!(second.ctl(&["cluster", "join", &first.name]).ok(), format!("Join the cluster successfully.\n{both}"));
    assert_eq!(second.ctl(&["cluster", "status"]).ok(), both);
    let lists = json!({"running_nodes": [first.name, second.name], "stopped_nodes": []});
    assert_eq!(second.json(&["cluster", "status"]), lists);
    second.ctl(&["cluster", "leave"]).has(&members(&format!("'{}'", second.name))).ok();
    second.join(first);
    first.ctl(&["cluster", "force-leave", &second.name]).has(&members(&format!("'{}'", first.name))).ok();
}
