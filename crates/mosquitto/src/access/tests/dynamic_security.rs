use auth::passwords::verify;
use serde_json::{Value, json};

use super::{OPEN, assert_verdicts, hash_of, user};
use crate::conf::testing::{assert_finding, assert_settings, convert_from, texts};
use crate::{Conversion, Version};

pub(super) fn with_json(text: &str) -> Conversion {
    from_version(Version::Unknown, text)
}

fn from_version(version: Version, text: &str) -> Conversion {
    let conf = format!("{OPEN}plugin /usr/lib/mosquitto_dynamic_security.so\nplugin_opt_config_file d.json");
    convert_from(version, &[("mosquitto.conf", &conf), ("d.json", text)])
}

/// Returns a file of 2.0 whose user `u` has one role.
fn with_role(entries: &[(&str, &str, bool)]) -> Value {
    let entry = |(kind, topic, allow): &(&str, &str, bool)| json!({"acltype": kind, "topic": topic, "allow": allow});
    json!({
        "clients": [{"username": "u", "roles": [{"rolename": "r"}]}],
        "roles": [{"rolename": "r", "acls": entries.iter().map(entry).collect::<Vec<_>>()}],
        "defaultACLAccess": {"unsubscribe": true},
    })
}

#[test]
fn clients_keep_their_passwords_and_ids_unless_they_are_disabled() {
    let [_, _, _, salt, hash] = hash_of("mid").split('$').collect::<Vec<_>>()[..] else { panic!() };
    let clients = json!({"clients": [
        {"username": "a", "textName": "A", "password": hash, "salt": salt, "iterations": 101, "clientid": "only"},
        {"username": "b", "encoded_password": hash_of("new")},
        {"username": "c", "encoded_password": hash_of("new"), "disabled": true},
        {"username": "d"},
    ]});
    let out = with_json(&format!("\u{feff}{clients}"));
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| user(&out, "", name));
    assert!(a.is_some_and(|a| verify(&a.hash, b"pw-mid") && a.client_id.as_deref() == Some("only")));
    assert!(b.is_some_and(|b| verify(&b.hash, b"pw-new")) && c.is_none() && d.is_none());
    assert_settings(&out, "acl_read_check = both\nmqtt.shared_subscription = false");
}

#[test]
fn the_version_of_the_file_decides_about_placeholders_and_dollar_topics() {
    let mut file = with_role(&[("subscribePattern", "#", true), ("publishClientSend", "%u/#", true)]);
    let verdicts =
        "1883 c u subscribe OLD $SYS/#\n1883 c u write OLD %u/a\n1883 c u write NEW u/a\n1883 c u read no $SYS/a";
    for (version, old, new) in
        [(Version::Before2_1, "yes", "no"), (Version::Since2_1, "no", "yes"), (Version::Unknown, "no", "no")]
    {
        assert_verdicts(&from_version(version, &file.to_string()), &verdicts.replace("OLD", old).replace("NEW", new));
    }
    file["changeIndex"] = json!(1);
    assert_verdicts(&with_json(&file.to_string()), &verdicts.replace("OLD", "no").replace("NEW", "yes"));
}

#[test]
fn shared_subscriptions_are_on_only_if_every_client_had_the_right() {
    let with_default = |entries: &[(&str, &str, bool)]| {
        let mut file = with_role(entries);
        file["defaultACLAccess"]["subscribe"] = json!(true);
        with_json(&file.to_string())
    };
    assert_settings(&with_default(&[]), "mqtt.shared_subscription = -");
    assert_settings(&with_default(&[("subscribePattern", "#", false)]), "mqtt.shared_subscription = false");
    let out = with_json(&with_role(&[("subscribePattern", "$share/g/jobs/#", true)]).to_string());
    assert_settings(&out, "mqtt.shared_subscription = false");
    assert_verdicts(&out, "1883 c u subscribe no jobs/+\n1883 c u subscribe no #");
    assert_finding(&out.notes, "the rights to $share/… are left out");
}

#[test]
fn a_restriction_that_cannot_be_kept_stops_the_import() {
    let mut strict = with_role(&[("subscribeLiteral", "a/#", true), ("subscribePattern", "b", true)]);
    strict["roles"][0]["allowwildcardsubs"] = json!(false);
    assert_verdicts(&with_json(&strict.to_string()), "1883 c u subscribe no a/#\n1883 c u subscribe yes b");
    strict["defaultACLAccess"]["subscribe"] = json!(true);
    for (text, cause) in [
        (strict.to_string(), "has allowwildcardsubs = false"),
        (with_role(&[("subscribePattern", "$share/#", false)]).to_string(), "cannot be denied here"),
        (with_role(&[("publishClientSend", "a/#/b", false)]).to_string(), "is no valid filter"),
        (with_role(&[("unsubscribeLiteral", "a", false)]).to_string(), "remove that denial from the role \"r\""),
        (r#"{"defaultACLAccess": {"subscribe": true}}"#.into(), "set \"unsubscribe\": true"),
        (with_role(&[("other", "a", false)]).to_string(), "the acltype \"other\" is unknown"),
        (r#"{"clients": [{"username": "a"}, {"username": "a"}]}"#.into(), "is there twice"),
        (r#"{"clients": [{"username": "a", "Disabled": true}]}"#.into(), "unknown field `Disabled`"),
        ("{\"clients\":\n[{\"iterations\": \"s3cret\"}]}".into(), "d.json:2: this is no valid file"),
        (String::new(), "this is no valid file"),
    ] {
        let out = with_json(&text);
        assert_finding(&out.faults, cause);
        assert!(!texts(&out.faults).contains("s3cret"));
    }
}

#[test]
fn beside_a_password_file_the_first_source_that_knows_a_name_decides() {
    let file = json!({"defaultACLAccess": {"publishClientSend": true}, "clients": [
        {"username": "both", "encoded_password": hash_of("mid")},
        {"username": "off", "disabled": true},
        {"username": "bound", "clientid": "only"},
    ]});
    let passwords = ["both", "off", "bound", "plain"].map(|name| format!("{name}:{}\n", hash_of("old"))).concat();
    let with = |first: &str| {
        let conf = format!("{OPEN}{first}\nplugin mosquitto_dynamic_security.so\nplugin_opt_config_file d\nlistener 2");
        convert_from(Version::Unknown, &[("mosquitto.conf", &conf), ("d", &file.to_string()), ("p", &passwords)])
    };
    let out = with("password_file p");
    let [both, off, bound, plain] = ["both", "off", "bound", "plain"].map(|name| user(&out, "", name));
    assert!(verify(&both.unwrap().hash, b"pw-mid") && off.is_none() && verify(&plain.unwrap().hash, b"pw-old"));
    assert!(bound.is_some_and(|it| verify(&it.hash, b"pw-old") && it.client_id.as_deref() == Some("only")));
    assert_verdicts(&out, "1883 only bound write yes a\n2 c both write yes a\n1883 c plain write no a");
    assert_settings(&out, "zone.port1883.user_group = -\nzone.port2.user_group = -");
    assert_finding(&out.notes, "decides first, as in Mosquitto: 2");
    let out = with("plugin mosquitto_password_file.so\nplugin_opt_password_file p");
    assert!(verify(&user(&out, "", "both").unwrap().hash, b"pw-old"));
}

#[test]
fn rules_count_against_the_limit_even_if_none_of_them_is_kept() {
    let mut file = with_role(&[("publishClientSend", &"a".repeat(60_000), false)]);
    file["clients"] = (0..10_000).map(|n| json!({"username": format!("u{n}"), "roles": [{"rolename": "r"}]})).collect();
    assert_finding(&with_json(&file.to_string()).faults, "more than 512 MB");
}

#[test]
fn each_kind_of_acl_is_indexed_beside_the_others() {
    let mut file = with_role(&[("publishClientSend", "a", true)]);
    file["clients"] = (0..50).map(|n| json!({"username": format!("u{n}"), "roles": [{"rolename": "r"}]})).collect();
    let acl: Vec<String> =
        (0..50).map(|n| format!("user u{n}\ntopic m/{n}\npattern read +/r{n}\npattern +/w{n}\n")).collect();
    let conf = "per_listener_settings true\nlistener 1\nacl_file a\nlistener 2\nacl_file a\nmount_point m/\n\
                listener 3\nplugin mosquitto_dynamic_security.so\nplugin_opt_config_file d";
    let out =
        convert_from(Version::Unknown, &[("mosquitto.conf", conf), ("d", &file.to_string()), ("a", &acl.concat())]);
    let text = str::from_utf8(&out.files["imported_acl.conf"].bytes).unwrap();
    assert!(auth::acl_file::parse(text).unwrap().index.is_some());
    assert_verdicts(&out, "1 c u7 write yes m/7\n2 c u7 write yes 7\n2 c u7 write no 8\n2 c u7 write yes w8");
    assert_verdicts(&out, "3 c u7 write yes a\n3 c u7 write no m/7\n1 c u7 write no a");
}

#[test]
fn an_acl_file_decides_what_the_plugin_leaves_open() {
    let plugin = "plugin mosquitto_dynamic_security.so\nplugin_opt_config_file d\n";
    let acl = "user u\ntopic file/#\ntopic deny role\nuser other\ntopic read $x/a\npattern read own/%u/#";
    let with = |conf: &str, entries: &[(&str, &str, bool)]| {
        let (conf, json) = (format!("{OPEN}{conf}"), with_role(entries).to_string());
        convert_from(Version::Before2_1, &[("mosquitto.conf", &conf), ("d", &json), ("a", acl)])
    };
    let entries = [
        ("publishClientSend", "role", true),
        ("publishClientSend", "file/no", false),
        ("publishClientReceive", "own/u/no", false),
        ("subscribeLiteral", "other", true),
        ("subscribePattern", "#", false),
    ];
    let [open, strict] = [&entries[..4], &entries[..]].map(|entries| with(&format!("acl_file a\n{plugin}"), entries));
    for (out, check) in [(&open, "delivery"), (&strict, "both")] {
        assert_settings(out, &format!("acl_read_check = {check}"));
        assert_verdicts(out, "1883 c u write yes role\n1883 c u write yes file/a\n1883 c u write no file/no");
        assert_verdicts(out, "1883 c u read yes own/u/a\n1883 c u read no own/u/no\n1883 c u read no other");
        assert_verdicts(out, "1883 c other read yes $x/a\n1883 c other read no $x/b\n1883 + u read no own/u/a");
    }
    assert_verdicts(&strict, "1883 c u subscribe yes other\n1883 c u subscribe no file/a\n1883 c u subscribe no $x/a");
    assert_verdicts(&strict, "1883 c other subscribe yes #\n1883 c other subscribe yes $x/#");
    let in_front = with(&format!("plugin mosquitto_acl_file.so\nplugin_opt_acl_file a\n{plugin}"), &entries);
    assert_finding(&in_front.faults, "also takes its ACL from");
}
