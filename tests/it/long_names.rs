//! Names of up to 65,535 bytes. With their prefixes they exceed the keys of the storage engine.

use serde_json::json;

use crate::node::{cluster, until};
use crate::tenants::{PASSWORD, add_tenant, platform};

#[test]
fn records_with_the_longest_names_reach_the_disks_of_all_nodes() {
    let mut nodes = cluster(2);
    add_tenant(&nodes[0], "acme");
    let name = "x".repeat(65_535);
    let records = [
        ("auth_username", "auth_username", json!({"username": name, "password": PASSWORD})),
        ("auth_clientid", "auth_clientid", json!({"clientid": name, "password": PASSWORD})),
        ("acl", "acl/username", json!({"username": name, "topic": "t", "action": "pub", "access": "deny"})),
        ("banned", "banned", json!({"who": name, "as": "username"})),
    ];
    let has_all = |node: &_| {
        records
            .iter()
            .all(|(_, list, _)| platform(node, &format!("GET /api/v4/{list}"), "").to_string().contains(&name))
    };
    nodes[0].client("device").publish_with(&name, "kept", 1, true, vec![]);
    let mut device = nodes[1].client("device");
    for (path, _, body) in &records {
        let answer = platform(&nodes[0], &format!("POST /api/v4/{path}"), &body.to_string());
        assert_eq!(answer["code"], 0, "{path}: {}", answer["message"]);
        let in_tenant = body.to_string().replace(&name, &name["$tenants/acme/".len()..]);
        let answer = platform(&nodes[0], &format!("POST /api/v4/{path}?_tenant=acme"), &in_tenant);
        // The rules and bans of a tenant have lower limits.
        assert_eq!(answer["code"] == 0, path.starts_with("auth_"), "{path}: {}", answer["message"]);
    }
    until("the other node has them", || has_all(&nodes[1]));
    assert!(device.publish_with("state", "on", 1, true, vec![]) < 0x80);
    nodes.iter_mut().for_each(|node| node.stop());
    assert!(has_all(nodes[1].start()));
    assert_eq!(nodes[1].retained().len(), 2);
}
