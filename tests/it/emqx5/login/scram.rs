//! The authenticator `scram:built_in_database`, and its users.

use std::fs;
use std::path::Path;

use serde_json::json;

use super::{NOT_AUTHORIZED, login};
use crate::emqx5::api::Api;
use crate::emqx5::{backups, installation, takeover};
use crate::node::Node;
use crate::scram::Device;

const SCRAM: &str = "authentication/scram:built_in_database";
const SHA_256: &str = "SCRAM-SHA-256";
const SHA_512: &str = "SCRAM-SHA-512";

fn enters(node: &Node, method: &'static str, name: &str, password: &str) -> bool {
    Device::new(node, method, name, password).log_in() == (0, true)
}

#[test]
fn users_of_the_api_log_in_by_the_method_of_their_authenticator_only() {
    let mut node = installation::with_conf(
        "authentication = [{ mechanism = scram, backend = built_in_database, algorithm = sha512 }]
         authorization { no_match = deny, sources = [] }",
    );
    node.start();
    let (api, users) = (Api::admin(&node), format!("{SCRAM}/users"));
    for (name, is_superuser) in [("pump", false), ("root", true)] {
        api.post(&users, json!({"user_id": name, "password": "secret", "is_superuser": is_superuser})).expect(201);
        let mut device = Device::new(&node, SHA_512, name, "secret");
        assert_eq!((device.log_in(), device.may_publish()), ((0, true), is_superuser));
    }
    for (method, name, password) in [(SHA_512, "pump", "x"), (SHA_512, "x", "secret"), (SHA_256, "pump", "secret")] {
        assert!(!enters(&node, method, name, password), "{method} {name}");
    }
    let metrics = &api.get(&format!("{SCRAM}/status")).expect(200)["metrics"];
    assert_eq!([&metrics["success"], &metrics["failed"]], [2, 3]);
    assert_eq!(node.connect("anonymous").refused(), NOT_AUTHORIZED);

    let passwords = json!({"mechanism": "password_based", "backend": "built_in_database", "precondition": ""});
    api.post("authentication", passwords).expect(200);
    api.post(takeover::USERS, json!({"user_id": "lamp", "password": "secret"})).expect(201);
    assert_eq!(["lamp", "pump"].map(|name| login(&node, name, "secret")), [0, NOT_AUTHORIZED]);
    assert!(!enters(&node, SHA_512, "lamp", "secret"));

    api.put(&format!("{users}/pump"), json!({"password": "new"})).expect(200);
    api.delete(&format!("{users}/root")).expect(204);
    assert!(enters(&node, SHA_512, "pump", "new") && !enters(&node, SHA_512, "pump", "secret"));
    assert!(!enters(&node, SHA_512, "root", "secret"));
    let mut document = api.get(SCRAM).expect(200);
    document["enable"] = false.into();
    api.put(SCRAM, document).expect(204);
    assert!(!enters(&node, SHA_512, "pump", "new"));
    assert_eq!(api.get(&users).expect(200)["data"], json!([{"user_id": "pump", "is_superuser": false}]));
}

/// Adds the user `old` to the file of a table. Python's `hashlib` has made the keys of `pencil` with 5,000 iterations.
fn add_old_user(table: &Path, record: &str) {
    let atom = |name: &str| [&[119, name.len() as u8], name.as_bytes()].concat();
    let binary = |bytes: &[u8]| [&[109, 0, 0, 0, bytes.len() as u8], bytes].concat();
    let key = |hex: &str| binary(&crate::wire::bytes(hex));
    let row = [
        vec![131, 104, 6],
        atom(record),
        [vec![104, 2], binary(b"scram:built_in_database"), binary(b"old")].concat(),
        key("34572566d25f5e8d9bd6217578c7b486fad4dfcdd1ced6684a45946d5ec85d28"),
        key("1981de9456054afd3ad4621c78dabcd84b92a8beca70ece047b91652463164e0"),
        binary(b"0123456789abcdef"),
        atom("false"),
    ]
    .concat();
    fs::write(table, [&fs::read(table).unwrap()[..], &(row.len() as u32).to_be_bytes(), b"bWLA", &row].concat())
        .unwrap();
}

#[test]
fn users_come_from_the_data_directory_from_a_backup_and_from_an_export() {
    let chain = "authentication = [{ mechanism = scram, backend = built_in_database, iteration_count = 5000 }]\n";
    let knows_it = |node: &Node| enters(node, SHA_256, "old", "pencil") && !enters(node, SHA_256, "old", "pen");
    let mut moved = takeover::with_volume();
    backups::append(moved.root.join("data/configs"), chain);
    add_old_user(&moved.root.join(takeover::DATABASE).join("emqx_authn_scram_mnesia.DCD"), "user_info");
    assert!(knows_it(moved.start()));

    let mut restored = takeover::node_at_recording();
    restored.start();
    backups::backup(&restored, |dir| {
        add_old_user(&dir.join("mnesia/emqx_authn_scram_mnesia"), "emqx_authn_scram_mnesia");
        backups::append(dir, &chain.replace("}]", "}, { mechanism = password_based, backend = built_in_database }]"));
    });
    restored.ctl(&["data", "import", "backup.tar.gz"]).ok();
    assert!(knows_it(&restored));

    let api = Api::admin(&restored);
    let export = api.send("POST", "data/export", b"").expect(200);
    api.delete(&format!("{SCRAM}/users/old")).expect(204);
    api.post("data/import", json!({"filename": export["filename"]})).expect(204);
    assert!(knows_it(&restored));
}
