//! Exports that went through a script or a spreadsheet: a value is read, or the import names its field.

use serde_json::{Value, json};

use crate::node::Node;
use crate::rest_of_4_4::{ask, column};

const END: u64 = 4_102_444_800;

fn export(time: &Value) -> Value {
    let right = |topic, at| json!({"type": "all", "topic": topic, "action": "pub", "access": "deny", "created_at": at});
    json!({
        "version": "4.4",
        "blacklist": [{"who": {"clientid": "noisy"}, "at": time, "until": time}],
        "apps": [{"id": "ci", "secret": "s", "status": true, "expired": time}],
        "auth_mnesia": [{"login": "joe", "type": "username", "password": "c2Fs\ndDE=\n", "created_at": time}],
        "acl_mnesia": [right("newer", time.clone()), right("older", json!(5))],
        "flockmq": {
            "roles": {"apps": {"ci": "viewer"}},
            "retained": [{"topic": "t", "payload": "eA==", "qos": "1", "created_at": time, "expiry": time}],
        },
    })
}

#[test]
fn times_are_read_in_any_notation_of_a_number() {
    let mut node = Node::new();
    node.start();
    for time in
        ["4102444800", "\"4102444800\"", "4102444800.0", "4102444800.7", "\" 4102444800 \"", "\"4.1024448E+09\""]
    {
        let done = ask(&node, "POST data/import", export(&time.parse().unwrap()));
        assert_eq!(done["data"]["skipped"], json!({}), "{time}: {done}");
        assert_eq!(column(&ask(&node, "GET banned", ""), "until"), json!([END]), "{time}");
        assert_eq!(ask(&node, "GET apps/ci", "")["data"]["expired"], END, "{time}");
        assert_eq!(ask(&node, "GET auth_username/joe", "")["data"]["created_at"], END, "{time}");
        assert_eq!(column(&ask(&node, "GET acl", ""), "topic"), json!(["newer", "older"]), "{time}");
    }
}

#[test]
fn an_unreadable_value_is_named_and_never_replaced_by_a_default() {
    let mut node = Node::new();
    node.start();
    let edited = |pointer: &str, value: Value| {
        let mut export = export(&json!(END));
        *export.pointer_mut(pointer).unwrap() = value;
        export
    };
    let file = node.root.join("edited.json");
    for (pointer, value, field) in [
        ("/blacklist/0/until", json!("2100-01-01"), "until"),
        ("/blacklist/0/until", json!(-1), "until"),
        ("/blacklist/0/until", json!(""), "until"),
        ("/blacklist/0/until", json!(1e30), "until"),
        ("/blacklist", json!({"who": {"clientid": "noisy"}}), "blacklist"),
        ("/apps/0/expired", json!(true), "expired"),
        ("/apps/0/status", json!("TRUE"), "status"),
        ("/acl_mnesia/0/created_at", json!("today"), "created_at"),
        ("/flockmq/roles/apps/ci", json!("Viewer"), "roles"),
        ("/flockmq/retained/0/expiry", json!("1h"), "expiry"),
    ] {
        let (export, text) = (edited(pointer, value), format!("the field {field} "));
        let answer = ask(&node, "POST data/import", &export);
        assert!(answer["code"] == 108 && answer.to_string().contains(&text), "{pointer}: {answer}");
        std::fs::write(&file, export.to_string()).unwrap();
        node.ctl(&["data", "import", file.to_str().unwrap()]).has(&text).fails();
    }
    assert_eq!(ask(&node, "GET auth_username", "")["data"], json!([]), "nothing has changed");
    for (pointer, value, note) in [
        ("/auth_mnesia/0/login", json!(7), "user 7 (field login)"),
        ("/acl_mnesia/0/access", json!("no"), "right newer (field access)"),
        ("/apps/0/secret", json!(""), "account ci (field secret)"),
        ("/blacklist/0/who", json!({"peerhost": "10.1"}), r#"ban {"peerhost":"10.1"} (field who)"#),
    ] {
        let answer = ask(&node, "POST data/import", edited(pointer, value));
        assert_eq!(answer["data"]["skipped"], json!({"entries that are not valid": [note]}));
    }
}

#[test]
fn a_mistake_in_a_denial_opens_nothing_and_a_misspelt_list_is_named() {
    let mut node = Node::new();
    let rule = |name, topic, access| json!({"type": "username", "type_value": name, "topic": topic, "action": "sub", "access": access});
    let mut rules = vec![
        rule("v", "v/#", "allow"),
        rule("w", "w/#/x", "deny"),
        rule("w", "w/#/y", "allow"),
        rule("w", "w", "allow"),
    ];
    // The denial is in a later batch than the rule that it limits.
    rules.extend((0..1_000).map(|_| rule("w", "w", "allow")));
    rules.push(rule("v", "v/secret", "Deny"));
    let done =
        ask(node.start(), "POST data/import", json!({"version": "4.4", "acl_mnesia": rules, "auth_mnesa": [{}]}));
    let skipped = &done["data"]["skipped"];
    assert_eq!(
        skipped["allowing ACL rules beside an unreadable one that may deny"],
        json!(["username v v/#"]),
        "{done}"
    );
    assert_eq!(skipped["unknown fields"], json!(["auth_mnesa (did you mean auth_mnesia?)"]), "{done}");
    assert_eq!(column(&ask(&node, "GET acl/username/v", ""), "topic"), json!([]));
    assert_eq!(column(&ask(&node, "GET acl/username/w", ""), "topic"), json!(["w/#/x", "w"]));
}
