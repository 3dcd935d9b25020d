//! A user, ACL rule, ban, account or tenant gets the same verdict, whichever way it comes in. `ways_in/rules.rs` has the rules.

mod rules;

use std::fs;

use serde_json::{Value, json};

use crate::apply::apply;
use crate::emqx5::api::{Api, Reply};
use crate::node::{CommandOutput, Node};

const USERS_V5: &str = "authentication/password_based:built_in_database/users";
const ACL_V5: &str = "authorization/sources/built_in_database/rules/users";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Rest,
    /// A list of one item, or the list of all rules of a name.
    RestList,
    RestV5,
    Flockmq,
    EmqxCtl,
    Check,
    Apply,
    FileOfUsers,
    Import,
}

const WAYS: [Way; 9] = [
    Way::Check,
    Way::Rest,
    Way::RestList,
    Way::RestV5,
    Way::Flockmq,
    Way::EmqxCtl,
    Way::Apply,
    Way::FileOfUsers,
    Way::Import,
];

/// The text of a refusal.
type Verdict = Result<(), String>;

struct Cluster {
    node: Node,
    api: Api,
}

impl Cluster {
    fn start() -> Cluster {
        let mut node = Node::new();
        node.start().ctl(&["conf", "set", "dashboard.api_v5", "on"]).ok();
        node.ctl(&["tenants", "add", "acme"]).ok();
        let api = Api::admin(&node).with_header("Prefer", "format=extended, handling=strict");
        api.post("authentication", json!({"mechanism": "password_based", "backend": "built_in_database"})).expect(200);
        api.post("authorization/sources", json!({"type": "built_in_database"})).expect(204);
        Cluster { node, api }
    }

    fn dump(&self) -> Value {
        serde_json::from_str(self.node.flockmq(&["dump", "--json"]).ok()).unwrap()
    }

    /// Adds an entry that has the form of `apply`. Returns `None` if the way cannot express it.
    fn add(&self, way: Way, section: &str, entry: &Value) -> Option<Verdict> {
        let (Cluster { node, api }, text) = (self, |field: &str| entry[field].as_str().unwrap_or_default());
        let inside = entry["tenant"].as_str().map(|name| format!("?_tenant={name}")).unwrap_or_default();
        let path = match section {
            "users" => "auth_username".to_owned(),
            "acl" => format!("acl{inside}"),
            "bans" => format!("banned{inside}"),
            "accounts" => "users".to_owned(),
            "api_keys" => "apps".to_owned(),
            _ => section.to_owned(),
        };
        let manifest = json!({section: [entry]}).to_string();
        Some(match (way, section) {
            (Way::Rest, _) => answered(api.post(&format!("/api/v4/{path}"), entry.clone())),
            (Way::RestList, "users") => answered(api.post(&format!("/api/v4/{path}"), json!([entry]))),
            (Way::RestList, "acl") => {
                let name = Some(text("username")).filter(|name| !name.is_empty())?;
                answered(api.put(&format!("/api/v4/acl_lists/username/{name}{inside}"), json!({"rules": [entry]})))
            }
            (Way::RestV5, _) => {
                let (path, body) = to_version_5(section, entry)?;
                let is_inside = ["acl", "bans"].contains(&section);
                answered(api.post(&format!("{path}{}", if is_inside { &inside } else { "" }), body))
            }
            (Way::Flockmq, _) => said(node.flockmq(&to_command(section, entry)?)),
            (Way::EmqxCtl, _) => said(node.ctl(&to_command(section, entry)?)),
            (Way::Check, _) => said(apply(node, "entries", &manifest, &["--check"])),
            (Way::Apply, _) => said(apply(node, "entries", &manifest, &[])),
            (Way::FileOfUsers, "users") => {
                fs::write(node.root.join("users.json"), json!([entry]).to_string()).unwrap();
                said(node.flockmq(&[
                    "users",
                    "import",
                    "users.json",
                    "--type",
                    if entry["password"].is_null() { "hash" } else { "plain" },
                ]))
            }
            (Way::Import, _) => {
                let reply = api.post("/api/v4/data/import", to_export(section, entry)?);
                if reply.json()["data"]["skipped"] == json!({}) { Ok(()) } else { Err(reply.text()) }
            }
            _ => return None,
        })
    }
}

/// An export has hashes in place of passwords. Its accounts may have names that a new one cannot have.
fn to_export(section: &str, entry: &Value) -> Option<Value> {
    let stored = |field: &str| match entry["tenant"].as_str() {
        Some(tenant) => json!(format!("$tenants/{tenant}/{}", entry[field].as_str().unwrap())),
        None => entry[field].clone(),
    };
    let (list, row) = match section {
        "users" if entry["password"] == "pump-1234" => {
            let user = json!({"hash": "emqx4:plain:73616c7478", "created_at": 1, "tenant": entry["tenant"]});
            ("users", json!({"group": "", "type": "username", "login": entry["username"], "user": user}))
        }
        "acl" => {
            let mut row = entry.clone();
            (row["type"], row["type_value"]) = ("username".into(), stored("username"));
            ("restricted_rights", row)
        }
        "bans" => {
            ("ban_rules", json!({"type": entry["as"], "who": stored("who"), "ban": {"by": "", "reason": "", "at": 1}}))
        }
        "tenants" => {
            let limits = entry.get("limits").cloned().unwrap_or(json!({}));
            let tenant = json!({"description": "", "state": "active", "limits": limits, "created_at": 1});
            ("tenant_records1", json!({"key": ["tenant1", "all", entry["name"]], "value": tenant}))
        }
        _ => return None,
    };
    Some(json!({"version": "4.4", "flockmq": {list: [row]}}))
}

fn answered(reply: Reply) -> Verdict {
    // The answer to a list has the status 207 if an item is refused.
    if matches!(reply.status, 200 | 201 | 204) { Ok(()) } else { Err(reply.text()) }
}

fn said(output: CommandOutput) -> Verdict {
    if output.code == 0 { Ok(()) } else { Err(format!("{output:?}")) }
}

fn to_version_5(section: &str, entry: &Value) -> Option<(&'static str, Value)> {
    let mut body = entry.clone();
    let fields = body.as_object_mut().unwrap();
    let mut rename = |old: &str, new: &str| fields.remove(old).map(|value| fields.insert(new.to_owned(), value));
    match section {
        "users" if entry["password_hash"].is_null() => rename("username", "user_id").and(Some((USERS_V5, body))),
        // Version 5 ignores the retain flag of a right to subscribe.
        "acl" if entry["retain"].is_null() => {
            let rule =
                json!({"topic": entry["topic"], "action": "publish", "permission": "allow", "qos": entry["qos"]});
            Some((ACL_V5, json!([{"username": entry["username"], "rules": [rule]}])))
        }
        "bans" => Some(("banned", json!({"as": entry["as"], "who": entry["who"]}))),
        "accounts" => Some(("users", body)),
        // Version 5 makes the secret itself.
        "api_keys" if entry["secret"] == "key-1234" => Some(("api_key", json!({"name": entry["app_id"]}))),
        _ => None,
    }
}

fn to_command<'a>(section: &str, entry: &'a Value) -> Option<Vec<&'a str>> {
    let text = |field: &str| entry[field].as_str().filter(|it| !it.contains('\0'));
    let mut words = match section {
        "users" => vec!["users", "add", text("username")?, text("password")?],
        "acl" if entry["qos"].is_null() => {
            vec!["acl", "add", "username", text("username")?, text("topic")?, text("action")?, "allow"]
        }
        "bans" => vec!["banned", "add", text("as")?, text("who")?],
        "accounts" => vec!["admins", "add", text("username")?, text("password")?],
        "api_keys" if entry["secret"] == "key-1234" => vec!["mgmt", "insert", text("app_id")?, "Key"],
        "tenants" if entry["limits"].is_null() => vec!["tenants", "add", text("name")?],
        _ => return None,
    };
    words.extend((entry["retain"] == true).then_some("retained"));
    words.extend((entry["is_platform"] == true).then_some("--platform"));
    words.extend(text("tenant").into_iter().flat_map(|name| ["--tenant", name]));
    Some(words)
}

/// A valid entry of each section, with this name.
fn valid(section: &str, name: &str) -> Value {
    match section {
        "users" => json!({"username": name, "password": "pump-1234"}),
        "acl" => json!({"username": name, "topic": "a/#", "action": "pub", "access": "allow"}),
        "bans" => json!({"as": "clientid", "who": name}),
        "accounts" => json!({"username": name, "password": "wall-1234", "role": "viewer"}),
        "api_keys" => json!({"app_id": name, "secret": "key-1234", "role": "viewer"}),
        _ => json!({"name": name}),
    }
}

/// The section, the fields that spoil a valid entry, and words of which each refusal has one.
fn bad_entries() -> Vec<(&'static str, Value, &'static [&'static str])> {
    vec![
        ("users", json!({"username": ""}), &["1 to 65535", "login"]),
        ("users", json!({"username": "a\0b"}), &["NUL", "login"]),
        ("users", json!({"username": "a".repeat(65_536)}), &["65535", "login"]),
        ("users", json!({"password": ""}), &["password"]),
        ("users", json!({"password": "a".repeat(4_097)}), &["4096", "bad_parameter"]),
        ("users", json!({"password": null, "password_hash": "bm8gaGFzaCBhdCBhbGw="}), &["hash", "bad_parameter"]),
        ("users", json!({"tenant": "No Tenant"}), &["tenant", "bad_parameter"]),
        ("users", json!({"tenant": "acme", "is_platform": true}), &["platform", "bad_parameter"]),
        ("acl", json!({"username": ""}), &["1 to 65535"]),
        ("acl", json!({"topic": "a/#/b"}), &["no topic filter", "bad_topic"]),
        ("acl", json!({"qos": [3]}), &["0, 1"]),
        ("acl", json!({"action": "sub", "retain": true}), &["retain flag"]),
        ("acl", json!({"tenant": "acme", "topic": "a".repeat(513)}), &["512 bytes"]),
        ("bans", json!({"as": "host"}), &["clientid, username, peerhost"]),
        ("bans", json!({"who": ""}), &["1 to 65535"]),
        ("bans", json!({"as": "peerhost", "who": "10.0.0"}), &["no address"]),
        ("bans", json!({"as": "peerhost_net", "who": "10.0.0.0/33"}), &["no network"]),
        ("bans", json!({"as": "clientid_re", "who": "(a"}), &["(a", "unclosed"]),
        ("bans", json!({"tenant": "acme", "who": "a".repeat(2_049)}), &["2048 bytes"]),
        ("accounts", json!({"username": "ops@acme"}), &["A-Za-z0-9", "letters, digits"]),
        ("accounts", json!({"password": "wall-1"}), &["password length"]),
        ("accounts", json!({"password": "onlyletters"}), &["two different kind"]),
        ("api_keys", json!({"app_id": "ci@acme"}), &["A-Za-z0-9", "letters, digits"]),
        ("api_keys", json!({"secret": "a".repeat(4_097)}), &["4096"]),
        ("tenants", json!({"name": "Bolt"}), &["lower-case"]),
        ("tenants", json!({"limits": {"max_conections": 5}}), &["max_conections"]),
        ("tenants", json!({"limits": {"max_connections": 0}}), &["from 1"]),
        ("tenants", json!({"limits": {"max_byte_rate": "1MBit"}}), &["1MBit"]),
        ("tenants", json!({"limits": {"max_stored_bytes": "plenty"}}), &["plenty"]),
    ]
}

#[test]
fn a_bad_entry_is_refused_by_every_way_in_and_changes_nothing() {
    let cluster = Cluster::start();
    let (before, mut faults) = (cluster.dump(), Vec::new());
    for (section, fields, causes) in bad_entries() {
        let mut entry = valid(section, "bad");
        entry.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        entry.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        for way in WAYS {
            match cluster.add(way, section, &entry) {
                // An import names the entry or the field of its file.
                Some(Err(_)) if way == Way::Import => {}
                Some(Err(text)) if causes.iter().any(|cause| text.contains(cause)) => {}
                Some(verdict) => faults.push(format!(
                    "{way:?}, {section} {:.80}: {:.400}",
                    fields.to_string(),
                    format!("{verdict:?}")
                )),
                None => {}
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(cluster.dump(), before);
}

#[test]
fn a_valid_entry_is_taken_by_every_way_in() {
    let cluster = Cluster::start();
    for section in ["users", "acl", "bans", "accounts", "api_keys", "tenants"] {
        for (number, way) in WAYS.into_iter().enumerate() {
            let name = format!("entry-{number}");
            let Some(verdict) = cluster.add(way, section, &valid(section, &name)) else { continue };
            assert_eq!(verdict, Ok(()), "{way:?} {section}");
            assert_eq!(cluster.dump()[section].to_string().contains(&name), way != Way::Check, "{way:?} {section}");
        }
    }
}

#[test]
fn the_items_of_a_list_see_each_other_and_fail_alone() {
    let Cluster { node, api } = Cluster::start();
    let user = |name: &str, password: &str| json!({"username": name, "password": password});
    let users = json!([user("a", "first"), user("b", ""), user("a", "second"), user("c", "third")]);
    assert_eq!(api.post("/api/v4/auth_username", users).json()["data"], json!({"a": "ok", "b": "password", "c": "ok"}));
    assert_eq!(node.connect("a").login("a", "second").refused(), 0x86);

    let rule = |topic: &str, access: &str| json!({"username": "a", "topic": topic, "action": "pub", "access": access});
    api.post(
        "/api/v4/acl",
        json!([rule("z/#", "allow"), rule("#/x", "deny"), rule("z/a", "deny"), rule("a", "allow")]),
    );
    let rules = api.get("/api/v4/acl_lists/username/a").expect(200)["data"]["rules"].take();
    assert_eq!(Vec::from_iter(rules.as_array().unwrap().iter().map(|it| &it["topic"])), ["a", "z/a", "z/#"]);
    node.connect("a").login("a", "first").open().ping();
}

#[test]
fn a_file_of_users_changes_only_the_fields_that_it_has() {
    let Cluster { node, api } = Cluster::start();
    api.post("/api/v4/auth_username", json!({"username": "root", "password": "old", "is_superuser": true})).expect(200);
    for (file, is_superuser) in
        [("user_id,password\nroot,new\n", true), ("user_id,password,is_superuser\nroot,new,no\n", false)]
    {
        fs::write(node.root.join("users.csv"), file).unwrap();
        node.flockmq(&["users", "import", "users.csv", "--overwrite"]).ok();
        assert_eq!(api.get(&format!("{USERS_V5}/root")).expect(200)["is_superuser"], is_superuser, "{file}");
    }
}

#[test]
fn a_command_takes_a_placeholder_as_its_secret_only_on_request() {
    let Cluster { node, .. } = Cluster::start();
    node.ctl(&["mgmt", "insert", "ci", "CI"]).ok();
    for line in [
        "users add ann ${PW}",
        "admins add ops $ADMIN_PW_1",
        "mgmt secret ci {{secret}}",
        "conf set auth.jwt.secret=${JWT}",
    ] {
        let words = Vec::from_iter(line.split(' '));
        node.flockmq(&words).has("is a placeholder").fails();
        node.flockmq(&[&words[..], &["--literal"]].concat()).ok();
    }
    node.connect("ann").login("ann", "${PW}").open().ping();
    assert!(node.ctl(&["users", "add", "bob", "${PW}"]).has("is a placeholder").code == 0);
    assert_eq!(node.flockmq(&["users", "add", "eve", "pa$$word"]).err, "");
}

#[test]
fn the_end_of_a_ban_is_a_duration_or_a_time() {
    let Cluster { node, .. } = Cluster::start();
    let ban = |end| node.flockmq(&["banned", "add", "clientid", "pump", end]);
    for end in ["2090-01-01T00:00:00Z", "3786912000"] {
        ban(end).ok();
        assert_eq!(node.json(&["banned", "list"])[0]["until"], 3_786_912_000_u64);
    }
    ban("31536000").ok();
    let shown = node.json(&["banned", "list"])[0].take();
    assert!((31_535_990..31_536_010).contains(&(shown["until"].as_u64().unwrap() - shown["at"].as_u64().unwrap())));
    ["20300101", "2020-01-01", "6M"].into_iter().for_each(|end| drop(ban(end).fails().to_owned()));
}
