//! A login that names an unknown tenant is refused, so that it never lands outside of all tenants.

use std::fs;

use serde_json::json;

use super::{PASSWORD, add_tenant, ctl, platform};
use crate::node::cluster;

#[test]
fn a_user_of_an_unknown_tenant_is_refused_also_before_the_first_tenant() {
    let nodes = cluster(1);
    let (node, user) = (&nodes[0], json!({"username": "joe", "password": PASSWORD, "tenant": "acme"}));
    for command in ["users add joe", "admins add joe", "mgmt insert joe"] {
        ctl(node, &format!("{command} {PASSWORD} --tenant acme")).has("no tenant acme").fails();
    }
    for (request, body) in [
        ("POST /api/v4/auth_username", user.clone()),
        ("POST /api/v4/auth_import", json!({"content": json!([user]).to_string()})),
        ("POST /api/v4/auth_import", json!({"tenant": "acme", "content": "user_id,password\na,x"})),
    ] {
        let answer = platform(node, request, &body.to_string());
        assert!(answer.to_string().contains("there is no tenant acme"), "{request} {body}: {answer}");
    }
    let batch = platform(node, "POST /api/v4/auth_username", &json!([user]).to_string());
    assert_eq!(batch["data"]["joe"], "{error,bad_parameter}");
    assert_eq!(ctl(node, "users list").ok(), "");
    add_tenant(node, "acme");
    assert_eq!(platform(node, "POST /api/v4/auth_username", &user.to_string()), json!({"code": 0}));
    assert_eq!(ctl(node, "users list --tenant acme").ok(), "joe");
}

#[test]
fn a_file_moves_a_user_into_its_tenant_only_with_overwrite() {
    let nodes = cluster(1);
    let (node, file) = (&nodes[0], nodes[0].root.join("users.csv"));
    fs::write(&file, "user_id,password,tenant\nearly,x,acme").unwrap();
    let import = |option: &str| ctl(node, &format!("users import {} {option}", file.display()));
    import("").has("no tenant acme").fails();
    ctl(node, &format!("users add early {PASSWORD}")).ok();
    add_tenant(node, "acme");
    import("").has("line 2 exists, and stays outside").ok();
    import("--overwrite").ok();
    assert_eq!(ctl(node, "users list --tenant acme").ok(), "early");
}
