//! Logins and ACL rules in OpenLDAP.

use super::{BAD_PASSWORD, NOT_AUTHORIZED, login, may_publish};
use crate::emqx5::api::Api;
use crate::emqx5::installation;
use crate::process::{free_port, slapd};

/// Returns an entry with the password `secret`.
fn entry(name: &str, more: &str) -> String {
    format!(
        "dn: uid={name},ou=device,dc=emqx,dc=io\nobjectClass: mqttDevice\nobjectClass: mqttUser\nobjectClass: extensibleObject\n\
         uid: {name}\nuserPassword: {{SSHA}}gVK8WC9YyFT1gMsQHTGCgT3sSv5zYWx0\n{more}\n\n"
    )
}

#[test]
fn a_directory_decides_by_a_hash_or_a_bind_and_has_the_acl() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let schema = "attributetype ( 1.3.6.1.4.1.32473.1 NAME 'isSuperuser' SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )\n";
    let topics = "mqttPublishTopic: up/+\nmqttSubscriptionTopic: down/#\nmqttPubSubTopic: both";
    let flags = [
        ("root", "isSuperuser: TRUE"),
        ("one", "isSuperuser: 1"),
        ("zero", "isSuperuser: 0"),
        ("off", "isEnabled: FALSE"),
    ];
    let entries = [vec![entry("pump", topics)], flags.map(|(name, flag)| entry(name, flag)).into()].concat();
    slapd::fill(dir.path(), schema, &entries.concat());
    let _server = slapd::server(dir.path(), "ldap", port);
    let server = format!(r#"server = "127.0.0.1:{port}", username = "cn=root,dc=emqx,dc=io", password = public"#);
    let by_name = r#"base_dn = "uid=${username},ou=device,dc=emqx,dc=io""#;
    let by_filter = r#"base_dn = "dc=emqx,dc=io", filter = "(& (objectClass=mqttUser) (uid=${username}))""#;
    for (search, method, has_superusers) in [
        (by_name, "method.type = hash", true),
        (by_filter, "password_attribute = userPassword", true),
        (by_filter, r#"method { type = bind, bind_password = "${password}" }"#, false),
    ] {
        let mut node = installation::with_conf(&format!(
            "authentication = [{{ mechanism = password_based, backend = ldap, {server}, {search}, {method} }}]
             authorization {{ no_match = deny, sources = [{{ type = ldap, {server}, {search} }}] }}"
        ));
        node.start();
        assert_eq!(
            ["secret", "wrong", ""].map(|it| login(&node, "pump", it)),
            [0, BAD_PASSWORD, BAD_PASSWORD],
            "{method}"
        );
        for name in ["stranger", "off", "pu*", "pump)(uid=pump", "pump,ou=device", ""] {
            assert_eq!(login(&node, name, "secret"), NOT_AUTHORIZED, "{method}: {name}");
        }
        let (api, path) = (Api::admin(&node), "authentication/password_based:ldap");
        let document = api.get(path).expect(200);
        assert_eq!(document["password"], "******");
        api.put(path, document).expect(204);
        let mut pump = node.connect("p").login("pump", "secret").open();
        assert_eq!(["up/a", "both", "down/a"].map(|topic| may_publish(&mut pump, topic)), [true, true, false]);
        assert_eq!(
            ["down/+", "both", "up/a"].map(|filter| pump.subscribe_code(filter, 0, vec![])),
            [0, 0, NOT_AUTHORIZED]
        );
        assert_eq!(may_publish(&mut node.connect("r").login("root", "secret").open(), "other"), has_superusers);
        let is_superuser = |name| may_publish(&mut node.connect("r").login(name, "secret").open(), "other");
        assert_eq!(["one", "zero"].map(is_superuser), [has_superusers, false]);
    }
}
