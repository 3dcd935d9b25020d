//! The built-in database of an installation: users, their import and bootstrap file, ACL rules and bans.

use serde_json::{Value, json};

use super::api::Api;
use super::installation::{self, write};
use crate::node::{Node, until};

const BANNED: u8 = 0x8A;
const BAD_LOGIN: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;

const USERS: &str = "authentication/password_based%3Abuilt_in_database/users";
const IMPORT: &str = "authentication/password_based:built_in_database/import_users";
const RULES: &str = "authorization/sources/built_in_database/rules";

const CONF: &str = r#"
authentication = [{
  mechanism = password_based, backend = built_in_database, user_id_type = username
  password_hash_algorithm { name = sha256, salt_position = suffix }
}]
authorization { no_match = deny, sources = [{type = built_in_database, max_rules = 3}] }
"#;

fn started(conf: &str) -> (Node, Api) {
    let mut node = installation::with_conf(conf);
    let api = Api::admin(node.start());
    (node, api)
}

fn may_publish(node: &Node, user: &str, password: &str, topic: &str) -> bool {
    node.connect("publisher").login(user, password).open().publish_with(topic, "x", 1, false, vec![]) != NOT_AUTHORIZED
}

fn rule(permission: &str, action: &str, topic: &str) -> Value {
    json!({"topic": topic, "permission": permission, "action": action, "qos": [0, 1, 2], "retain": "all"})
}

#[test]
fn bootstrap_files_add_missing_users_at_each_start() {
    let mut node = installation::from_input("05-bootstrap-files", &[]);
    node.start();
    assert!(may_publish(&node, "home", "home-secret", "a") && !may_publish(&node, "lamp", "lamp-secret", "a"));
    assert_eq!(node.connect("c").login("lamp", "home-secret").refused(), BAD_LOGIN);
    assert_eq!(node.connect("lamp").login("nobody", "lamp-secret").refused(), NOT_AUTHORIZED);
    assert_eq!(node.connect("c").username("nobody").refused(), BAD_LOGIN);
    let api = Api::key(&node, "tool:tool-secret");
    until("the key exists", || api.get("nodes").status == 200);
    api.put(&format!("{USERS}/home"), json!({"password": "changed"})).expect(200);
    api.delete(&format!("{USERS}/lamp")).expect(204);
    node.stop();
    node.start();
    assert!(may_publish(&node, "home", "changed", "a") && !may_publish(&node, "lamp", "lamp-secret", "a"));

    node.stop();
    write(&node, "etc/users.json", "[{\"user_id\": \"new\", \"password\": \"x\"},\n{\"user_id\": \"other\"}]");
    node.start().logs("users.json, line 2: password is missing");
    assert_eq!(node.connect("c").login("new", "x").refused(), NOT_AUTHORIZED);
}

#[test]
fn a_table_in_a_code_page_stops_an_import_and_a_start() {
    let (mut node, api) = started(CONF);
    let (table, advice) = (b"user_id,password\n\xc8\xe2\xe0\xed,p", "line 2 is not UTF-8 text. Save the file as UTF-8");
    let message = api.upload(IMPORT, "a.csv", table).refused(400, "BAD_REQUEST");
    assert!(message.contains(advice), "{message}");
    assert_eq!(api.get(USERS).expect(200)["meta"]["count"], 0);
    node.stop();
    std::fs::write(node.root.join("etc/auth-built-in-db-bootstrap.csv"), table).unwrap();
    node.emqx(&["start"]).has(advice).fails();
}

#[test]
fn only_the_word_true_makes_a_superuser() {
    let mut node = installation::with_conf(CONF);
    let rows = "user_id,password,is_superuser\nroot,p,true\na,p,TRUE\nb,p,1\nc,p,yes\nd,p,N\ne,p,\"true\"";
    write(&node, "etc/auth-built-in-db-bootstrap.csv", rows);
    node.emqx(&["check_conf"]).has("Line 3 makes no superuser").ok();
    let api = Api::admin(node.start());
    api.upload(IMPORT, "a.csv", b"user_id,password,superuser\nf,p,true").expect(200);
    api.post(IMPORT, json!([{"user_id": "g", "password": "p", "isSuperuser": true}])).expect(200);
    for (n, value) in [json!(0), json!(1), json!("false"), json!(" true"), json!([1.5])].iter().enumerate() {
        api.post(IMPORT, json!([{"user_id": format!("i{n}"), "password": "p", "is_superuser": value}])).expect(200);
        let row = json!({"username": format!("v{n}"), "password": "p", "is_superuser": value});
        assert_eq!(api.post("/api/v4/auth_username", row).json()["code"], 0, "{value}");
    }
    assert_eq!(api.get(USERS).expect(200)["meta"]["count"], 18);
    let superusers = api.get(&format!("{USERS}?is_superuser=true")).expect(200);
    assert_eq!(superusers["data"], json!([{"user_id": "root", "is_superuser": true}]));
}

#[test]
fn users_are_imported_from_a_body_or_an_upload_and_listed_in_pages() {
    let (node, api) = started(CONF);
    let table: String =
        (0..2_500).map(|n| format!("dev-{n:04}\tsecret-{n}\t{}\r\n", if n == 7 { "true" } else { "TRUE" })).collect();
    let utf16 = |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let upload = |text: &str| api.upload(&format!("{IMPORT}?type=plain"), "fleet.csv", &utf16(text));
    let file = format!("user_id\tpassword\tis_superuser\r\n{table}");
    let message = upload(&format!("{file}last\r\n")).refused(400, "BAD_REQUEST");
    assert_eq!(message, "fleet.csv, line 2502: password is missing");
    assert_eq!(api.get(USERS).expect(200)["meta"]["count"], 0);
    let counts = |total, success, over, skipped| json!({"total": total, "success": success, "override": over, "skipped": skipped, "failed": 0});
    let mut expected = counts(2_500, 2_500, 0, 0);
    expected["notes"] = json!(["Line 2 makes no superuser: is_superuser must be exactly true."]);
    assert_eq!(upload(&file).expect(200), expected);
    assert!(may_publish(&node, "dev-0007", "secret-7", "a") && !may_publish(&node, "dev-2499", "secret-2499", "a"));

    let hash = "ddc8d9109a394dd99927619aedd47ee91253eefef7e37b0de80991f6ab3140cb";
    let hashed = json!([{"user_id": "dev-0007", "password_hash": hash, "salt": "523f8a38eda03604006e2fb5f673804c"}]);
    assert_eq!(api.post(IMPORT, hashed.clone()).expect(200), counts(1, 0, 1, 0));
    assert_eq!(api.post(&format!("{IMPORT}?type=hash"), hashed).expect(200), counts(1, 0, 0, 1));
    assert!(!may_publish(&node, "dev-0007", "secret", "a"));
    api.post(IMPORT, json!([])).refused(400, "BAD_REQUEST");

    let page = api.get(&format!("{USERS}?like_user_id=v-001&limit=9&page=2")).expect(200);
    let last = json!([{"user_id": "dev-0010", "is_superuser": false}]);
    assert_eq!(page, json!({"data": last, "meta": {"page": 2, "limit": 9, "hasnext": false}}));
    assert_eq!(api.get(&format!("{USERS}?is_superuser=true")).expect(200)["meta"]["count"], 0);
    api.get("authentication/jwt/users").refused(404, "NOT_FOUND");
}

#[test]
fn the_users_of_a_listener_are_apart_and_may_be_client_ids() {
    let own = "listeners.tcp.default.authentication = [{mechanism = password_based, backend = built_in_database\n\
               user_id_type = clientid, password_hash_algorithm {name = pbkdf2, mac_fun = sha256, iterations = 10}}]";
    let (node, api) = started(&format!("{CONF}{own}"));
    let of_listener = format!("listeners/tcp:default/{USERS}");
    api.post(USERS, json!({"user_id": "global", "password": "x"})).expect(201);
    api.post(&of_listener, json!({"user_id": "own", "password": "x"})).expect(201);
    node.connect("own").login("any", "x").open();
    assert_eq!(node.connect("own").login("any", "y").refused(), BAD_LOGIN);
    assert_eq!(node.connect("c").login("own", "x").refused(), NOT_AUTHORIZED);
    assert_eq!(node.connect("global").login("global", "x").refused(), NOT_AUTHORIZED);
    api.get(&format!("{USERS}/own")).refused(404, "NOT_FOUND");
    assert_eq!(api.get("/api/v4/auth_clientid?group=tcp:default").expect(200)["data"][0]["clientid"], "own");
}

#[test]
fn users_rules_and_bans_reach_a_second_node_and_last() {
    let ((mut first, _), (mut second, _)) = (started(CONF), started(CONF));
    second.join(&first);
    let api = Api::admin(&first);
    api.post(USERS, json!({"user_id": "pump", "password": "secret"})).expect(201);
    let rules = json!([rule("deny", "publish", "plant/pump/valve"), rule("allow", "all", "plant/${username}/#")]);
    api.post(&format!("{RULES}/users"), json!([{"username": "pump", "rules": rules}])).expect(204);
    api.post(&format!("{RULES}/all"), json!({"rules": [rule("allow", "publish", "news")]})).expect(204);
    api.post("banned", json!({"as": "clientid_re", "who": "^test-"})).expect(200);
    until("the second node has the ban", || second.ctl(&["banned", "list"]).ok().contains("^test-"));
    second.stop();
    first.stop();
    first.start();
    second.start();
    let allowed = ["plant/pump/state", "news", "plant/pump/valve", "plant/other/state"];
    assert_eq!(allowed.map(|topic| may_publish(&second, "pump", "secret", topic)), [true, true, false, false]);
    assert_eq!(second.connect("test-1").login("pump", "secret").refused(), BANNED);
    second.ctl(&["acl", "add", "username", "pump", "news", "pubsub", "deny"]).ok();
    let list = Api::admin(&second).get(&format!("{RULES}/users/pump")).expect(200);
    assert_eq!(list["rules"], json!([rule("deny", "all", "news"), rules[0], rules[1]]));
}

#[test]
fn a_request_with_one_bad_list_changes_no_rule() {
    let (_node, api) = started(CONF);
    let (clients, good) = (format!("{RULES}/clients"), rule("allow", "all", "a"));
    api.put(&format!("{clients}/known"), json!({"clientid": "known", "rules": []})).expect(204);
    for (status, bad) in [
        (409, json!({"clientid": "known", "rules": [good]})),
        (400, json!({"clientid": "z", "rules": [good, good, good, good]})),
        (400, json!({"clientid": "z", "rules": [rule("allow", "pubsub", "a")]})),
        (400, json!({"clientid": "z", "rules": [rule("deny", "all", "a/#/b")]})),
        (400, json!({"username": "z", "rules": [good]})),
    ] {
        api.post(&clients, json!([{"clientid": "a", "rules": [good]}, bad])).expect(status);
    }
    api.put(&format!("{clients}/a"), json!({"clientid": "b", "rules": [good]})).expect(400);
    assert_eq!(api.get(&clients).expect(200)["data"], json!([{"clientid": "known", "rules": []}]));
    api.delete(RULES).refused(400, "BAD_REQUEST");
    api.put("authorization/sources/built_in_database", json!({"type": "built_in_database", "enable": false}))
        .expect(204);
    api.delete(RULES).expect(204);
    assert_eq!(api.get(&clients).expect(200)["data"], json!([]));
}

#[test]
fn bans_are_filtered_and_ended() {
    let (_node, api) = started("");
    for (kind, who) in
        [("clientid", "a-1"), ("clientid_re", "^a-"), ("username", "a-1"), ("peerhost_net", "192.0.2.9/24")]
    {
        api.post("banned", json!({"as": kind, "who": who})).expect(200);
    }
    for bad in [json!({"as": "peerhost", "who": "a"}), json!({"as": "clientid", "who": "b", "until": 1})] {
        api.post("banned", bad).refused(400, "BAD_REQUEST");
    }
    let count = |query: &str| api.get(&format!("banned?{query}")).expect(200)["data"].as_array().unwrap().len();
    assert_eq!(["clientid=a-1", "like_clientid=a-", "like_peerhost_net=2.0/", "limit=3"].map(count), [1, 2, 1, 3]);
    api.get("banned?clientid=a&username=a").refused(400, "BAD_REQUEST");
    api.delete("banned/peerhost_net/192.0.2.0%2F24").expect(204);
    api.delete("banned/peerhost_net/192.0.2.0/24").refused(404, "NOT_FOUND");
    api.delete("banned").expect(204);
    assert_eq!(count(""), 0);
}
