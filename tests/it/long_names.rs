//! Names of up to 65,535 bytes. With their prefixes they exceed the keys of the storage engine.

use serde_json::json;

use crate::node::{cluster, until};
use crate::tenants::{PASSWORD, add_tenant, platform};

#[test]
fn records_with_the_longest_names_reach_the_disks_of_all_nodes() {
    let mut nodes = cluster(2);
    add_tenant(&nodes[0], "acme");
    let (name, in_tenant) = ("x".repeat(65_535), "y".repeat(65_535 - "$tenants/acme/".len()));
    let rule = |kind: &str, name: &str| json!({kind: name, "topic": "t", "action": "pub", "access": "deny"});
    let records = [
        ("auth_username", "auth_username", json!({"username": name, "password": PASSWORD})),
        ("auth_clientid", "auth_clientid", json!({"clientid": name, "password": PASSWORD})),
        ("acl", "acl/username", rule("username", &name)),
        ("acl?_tenant=acme", "acl/clientid?_tenant=acme", rule("clientid", &in_tenant)),
        ("banned", "banned", json!({"who": name, "as": "username"})),
        ("banned?_tenant=acme", "banned?_tenant=acme", json!({"who": in_tenant, "as": "clientid"})),
    ];
    let has_all = |node: &_| {
        let listed = |path| platform(node, &format!("GET /api/v4/{path}"), "").to_string();
        records.iter().all(|(_, list, _)| listed(list).contains(if list.contains("acme") { &in_tenant } else { &name }))
    };
    nodes[0].client("device").publish_with(&name, "kept", 1, true, vec![]);
    let mut device = nodes[1].client("device");
    for (path, _, body) in &records {
        let answer = platform(&nodes[0], &format!("POST /api/v4/{path}"), &body.to_string());
        assert_eq!(answer["code"], 0, "{path}: {}", answer["message"]);
    }
    until("the other node has them", || has_all(&nodes[1]));
    assert!(device.publish_with("state", "on", 1, true, vec![]) < 0x80);
    nodes.iter_mut().for_each(|node| node.stop());
    assert!(has_all(nodes[1].start()));
    assert_eq!(nodes[1].retained().len(), 2);
}
