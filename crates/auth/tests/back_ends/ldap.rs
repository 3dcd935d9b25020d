//! Authentication and ACL by a real directory: OpenLDAP's `slapd`.

use std::path::Path;

use model::access::Operation;

use crate::process::slapd::{self, server};
use crate::process::{certificates, connections, free_port};
use crate::requests::{authorize, back_end, client, documented, fault_of, login, login_in_time, try_back_end, within};

/// A user name, its password in the directory, and more lines of its entry.
const CLIENTS: &[(&str, &str, &str)] = &[
    (
        "ssha",
        "{SSHA}QMlUZLfqzdtVcq9UaP+xzbWxPzVzYWx0",
        "mqttPublishTopic: out/#\nmqttSubscriptionTopic: in/+\nmqttPubSubTopic: both\n",
    ),
    ("md5", "{MD5}gdyb21LQTcIANtvYMT7QVQ==", ""),
    (
        "five",
        "1234",
        concat!(
            r#"mqttAclRule: [{"permission": "allow", "action": "publish", "topic": "five/${clientid}", "qos": [0, 1], "retain": false}]"#,
            "\n",
            r#"mqttAclRule: {"permission": "allow", "action": "subscribe", "topic": "five/+", "qos": 2}"#,
            "\n",
        ),
    ),
    (
        "five-bad",
        "1234",
        "mqttAclRule: {\"permission\": \"deny\", \"action\": \"all\", \"topic\": \"#\", \"qos\": 3}\n",
    ),
    ("crypt", "{CRYPT}$1$x$y", ""),
    ("clear", "1234", ""),
    ("off", "{MD5}gdyb21LQTcIANtvYMT7QVQ==", "isEnabled: FALSE\n"),
    ("on", "{MD5}gdyb21LQTcIANtvYMT7QVQ==", "isEnabled: TRUE\n"),
    ("two", "{MD5}gdyb21LQTcIANtvYMT7QVQ==", "userPassword: other\n"),
    (r"a\,b=c", "{MD5}gdyb21LQTcIANtvYMT7QVQ==", ""),
    ("(x*)", "{MD5}gdyb21LQTcIANtvYMT7QVQ==", ""),
    ("zoë", "{MD5}gdyb21LQTcIANtvYMT7QVQ==", ""),
];

/// Fills the directory. All passwords are `1234`.
fn fill(dir: &Path, more_configuration: &str) {
    let mut entries = String::new();
    for (name, password, more) in CLIENTS {
        let uid = name.replace('\\', "");
        entries += &format!(
            "dn: uid={name},ou=device,dc=emqx,dc=io\nobjectClass: mqttDevice\nobjectClass: mqttUser\n\
             objectClass: mqttSecurity\nuid: {uid}\nuserPassword: {password}\n{more}\n"
        );
    }
    entries += "dn: uid=none,ou=device,dc=emqx,dc=io\nobjectClass: mqttDevice\nobjectClass: mqttUser\nuid: none\n\n";
    entries += &documented("Plugin for LDAP", "ldif");
    slapd::fill(dir, more_configuration, &entries);
}

fn settings(port: u16) -> String {
    format!(
        "auth.ldap.servers = 127.0.0.1\nauth.ldap.port = {port}\nauth.ldap.timeout = 30s\nauth.ldap.bind_password = public\n"
    )
}

#[tokio::test]
async fn entries_of_the_directory_decide() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    fill(dir.path(), "");
    let directory = server(dir.path(), "ldap", port);
    let compared = back_end("emqx_auth_ldap", &settings(port));
    let bound = back_end("emqx_auth_ldap", &format!("{}auth.ldap.bind_as_user = true\n", settings(port)));

    // The user name, the password, and the answers by comparison and by a bind.
    let cases = [
        ("ssha", Some("1234"), ["in", "in"]),
        ("ssha", Some("12345"), ["BadUserNameOrPassword", "NotAuthorized"]),
        ("ssha", Some(""), ["BadUserNameOrPassword", "BadUserNameOrPassword"]),
        ("ssha", None, ["BadUserNameOrPassword", "BadUserNameOrPassword"]),
        ("md5", Some("1234"), ["in", "in"]),
        ("crypt", Some("1234"), ["fault", "NotAuthorized"]),
        ("clear", Some("1234"), ["BadUserNameOrPassword", "in"]),
        ("off", Some("1234"), ["NotAuthorized", "NotAuthorized"]),
        ("on", Some("1234"), ["in", "in"]),
        ("two", Some("1234"), ["in", "in"]),
        ("none", Some("1234"), ["unknown", "NotAuthorized"]),
        ("nobody", Some("1234"), ["unknown", "unknown"]),
        ("nobody", None, ["unknown", "unknown"]),
        ("", Some("1234"), ["unknown", "unknown"]),
        // Names are neither a part of the path nor of a filter.
        ("a,b=c", Some("1234"), ["in", "in"]),
        ("(x*)", Some("1234"), ["in", "in"]),
        ("zoë", Some("1234"), ["in", "in"]),
        ("*", Some("1234"), ["unknown", "unknown"]),
        ("ssha,ou=device", Some("1234"), ["unknown", "unknown"]),
        ("x)(uid=ssha", Some("1234"), ["unknown", "unknown"]),
    ];
    for (name, password, expected) in cases {
        for (back_end, expected) in [&compared, &bound].into_iter().zip(expected) {
            let answer = login(&**back_end, &client(name), password).await;
            assert_eq!(answer.split(':').next(), Some(expected), "{name:?} {password:?}: {answer}");
        }
    }
    let rights = [
        ("ssha", Operation::PUBLISH, "out/a/b", "allow"),
        ("ssha", Operation::SUBSCRIBE, "out/a", "none"),
        ("ssha", Operation::SUBSCRIBE, "in/1", "allow"),
        ("ssha", Operation::SUBSCRIBE, "in/#", "none"),
        ("ssha", Operation::PUBLISH, "in/1", "none"),
        ("ssha", Operation::PUBLISH, "both", "allow"),
        ("ssha", Operation::SUBSCRIBE, "both", "allow"),
        ("md5", Operation::PUBLISH, "both", "none"),
        ("nobody", Operation::PUBLISH, "both", "none"),
        ("", Operation::PUBLISH, "both", "none"),
    ];
    for (name, operation, topic, expected) in rights {
        assert_eq!(
            authorize(&*compared, &client(name), operation, topic).await,
            expected,
            "{name} {operation:?} {topic}"
        );
    }

    crate::requests::check_qos_and_retain(&*compared, "none").await;

    // One connection is for all searches, and `pool` of them are for binds.
    let before = connections(port);
    let lines = format!("{}auth.ldap.bind_as_user = true\nauth.ldap.pool = 2\n", settings(port));
    let (pooled, user) = (back_end("emqx_auth_ldap", &lines), client("ssha"));
    let many = (0..20).map(|_| login(&*pooled, &user, Some("1234")));
    assert!(futures_util::future::join_all(many).await.iter().all(|answer| answer == "in"));
    assert_eq!(connections(port) - before, 3);

    // A directory that hangs is given up after the time limit, and asked again when it answers.
    for binds in [false, true] {
        let lines = format!("{}auth.ldap.timeout = 1s\nauth.ldap.bind_as_user = {binds}\n", settings(port));
        let hasty = back_end("emqx_auth_ldap", &lines);
        assert_eq!(login_in_time(&*hasty, &client("ssha"), Some("1234")).await, "in");
        directory.signal("STOP");
        let fault = within(20, login(&*hasty, &client("ssha"), Some("1234"))).await;
        assert!(fault.starts_with("fault: the directory does not answer"), "{fault}");
        directory.signal("CONT");
        assert_eq!(login_in_time(&*hasty, &client("ssha"), Some("1234")).await, "in");
    }
    drop(directory);
    let fault = login(&*compared, &client("ssha"), Some("1234")).await;
    assert!(fault.contains(&format!("127.0.0.1:{port}")) && fault.contains("refused"), "{fault}");
    assert!(authorize(&*compared, &client("ssha"), Operation::PUBLISH, "both").await.starts_with("fault"));
    let _directory = server(dir.path(), "ldap", port);
    assert_eq!(login(&*compared, &client("ssha"), Some("1234")).await, "in");
    assert_eq!(login(&*bound, &client("ssha"), Some("1234")).await, "in");
}

#[tokio::test]
async fn settings_say_where_a_client_is() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    fill(dir.path(), "");
    let _directory = server(dir.path(), "ldap", port);
    // Another server, which ends each connection.
    let broken = std::net::TcpListener::bind(("127.0.0.2", port)).unwrap();
    std::thread::spawn(move || broken.incoming().for_each(drop));
    // More lines of the file, and the answer for a user whose password is right.
    let cases = [
        ("auth.ldap.device_dn = ou=other,dc=emqx,dc=io\n", "unknown"),
        ("auth.ldap.match_objectclass = person\n", "unknown"),
        ("auth.ldap.match_objectclass = mqttDevice\n", "in"),
        ("auth.ldap.username.attributetype = cn\n", "unknown"),
        ("auth.ldap.password.attributetype = uid\n", "BadUserNameOrPassword"),
        ("auth.ldap.custom_base_dn = ${device_dn}\n", "fault"),
        (
            "auth.ldap.custom_base_dn = ${device_dn}\nauth.ldap.filters.1.key = uid\nauth.ldap.filters.1.value = ${user}\n",
            "in",
        ),
        (
            "auth.ldap.custom_base_dn = ${device_dn}\nauth.ldap.filters.1.key = uid\nauth.ldap.filters.1.value = ${user}\n\
          auth.ldap.filters.1.op = and\nauth.ldap.filters.2.key = isEnabled\nauth.ldap.filters.2.value = TRUE\n",
            "unknown",
        ),
        (
            "auth.ldap.custom_base_dn = ${device_dn}\nauth.ldap.filters.1.key = uid\nauth.ldap.filters.1.value = nobody\n\
          auth.ldap.filters.1.op = or\nauth.ldap.filters.2.key = uid\nauth.ldap.filters.2.value = ${user}\n",
            "in",
        ),
        ("auth.ldap.filters.1.key = ${username_attr}\nauth.ldap.filters.1.value = ${user}\n", "in"),
        ("auth.ldap.filters.1.key = ${username_attr}\nauth.ldap.filters.1.value = other\n", "unknown"),
        ("auth.ldap.bind_dn = cn=other\n", "fault"),
        ("auth.ldap.bind_password = pw-x\n", "fault"),
        ("auth.ldap.servers = 127.0.0.2,127.0.0.1\n", "in"),
    ];
    for (lines, expected) in cases {
        let directory = back_end("emqx_auth_ldap", &format!("{}{lines}", settings(port)));
        let answer = login(&*directory, &client("ssha"), Some("1234")).await;
        assert_eq!(answer.split(':').next(), Some(expected), "{lines}: {answer}");
        assert!(!answer.contains("pw-x"), "{answer}");
    }
    // A user name in a key is the name of an attribute, or matches nothing.
    let lines = "auth.ldap.custom_base_dn = ${device_dn}\nauth.ldap.filters.1.key = ${user}\nauth.ldap.filters.1.value = ssha\n";
    let by_key = back_end("emqx_auth_ldap", &(settings(port) + lines));
    for (name, expected) in
        [("uid", "in"), ("cn", "unknown"), ("uid~", "unknown"), ("a)(", "unknown"), ("7a", "unknown")]
    {
        assert_eq!(login(&*by_key, &client(name), Some("1234")).await, expected, "{name}");
    }
    // The example of the manual.
    let lines = documented("Plugin for LDAP", "conf").replace("389", &port.to_string());
    let directory = back_end("emqx_auth_ldap", &lines);
    assert_eq!(login(&*directory, &client("pump-7"), Some("secret")).await, "in");
    assert_eq!(authorize(&*directory, &client("pump-7"), Operation::SUBSCRIBE, "plant/alarm").await, "allow");

    let wrong = [
        ("auth.ldap.filters.1.key = ${other}\nauth.ldap.filters.1.value = a\n", "${other}"),
        ("auth.ldap.filters.1.key = uid\n", "auth.ldap.filters.1.value"),
        (
            "auth.ldap.filters.1.key = a\nauth.ldap.filters.1.value = b\nauth.ldap.filters.1.op = or\n",
            "auth.ldap.filters.1.op",
        ),
        ("auth.ldap.ssl = true\nauth.ldap.ssl.verify = verify_peer\nauth.ldap.ssl.cacertfile = x.pem\n", "x.pem"),
    ];
    for (lines, cause) in wrong {
        let why = try_back_end("emqx_auth_ldap", lines).map(|_| ()).unwrap_err();
        assert!(why.contains(cause), "{lines}: {why}");
    }
}

#[tokio::test]
async fn directories_use_tls() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    certificates(dir.path());
    let tls = "TLSCACertificateFile ca.pem\nTLSCertificateFile server.pem\nTLSCertificateKeyFile key.pem\n";
    fill(dir.path(), tls);
    let directory = server(dir.path(), "ldaps", port);
    let path = |name: &str| dir.path().join(name).display().to_string();
    let checked = format!("auth.ldap.ssl.verify = verify_peer\nauth.ldap.ssl.cacertfile = {}\n", path("ca.pem"));
    let with = |more: &str| back_end("emqx_auth_ldap", &format!("{}auth.ldap.ssl = true\n{more}", settings(port)));
    let user = client("ssha");
    let named = format!("{checked}auth.ldap.ssl.server_name_indication = localhost\n");
    for lines in ["auth.ldap.ssl.verify = verify_none\n", &named, &format!("{named}auth.ldap.bind_as_user = true\n")] {
        assert_eq!(login(&*with(lines), &user, Some("1234")).await, "in", "{lines}");
    }
    let refused = login(&*with(&checked), &user, Some("1234")).await;
    assert!(refused.starts_with("fault") && refused.contains("NotValidForName"), "{refused}");
    for lines in [named.replace("ca.pem", "self.pem"), String::new()] {
        let refused = login(&*with(&lines), &user, Some("1234")).await;
        assert!(refused.contains("certificate is refused"), "{refused}");
    }

    // The directory wants a certificate.
    drop(directory);
    let configuration = std::fs::read_to_string(path("slapd.conf")).unwrap();
    std::fs::write(path("slapd.conf"), format!("TLSVerifyClient demand\n{configuration}")).unwrap();
    let _directory = server(dir.path(), "ldaps", port);
    let own = format!("auth.ldap.ssl.certfile = {}\nauth.ldap.ssl.keyfile = {}\n", path("server.pem"), path("key.pem"));
    let own = named.clone() + &own;
    assert_eq!(login(&*with(&own), &user, Some("1234")).await, "in");
    assert!(login(&*with(&named), &user, Some("1234")).await.starts_with("fault"));
}

#[tokio::test]
async fn the_second_server_answers_while_the_first_is_in_trouble() {
    let ([dir, other], port) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), free_port());
    // The first server answers requests about these users with these codes.
    let troubles = [("md5", 51), ("on", 52), ("two", 80), ("off", 50), ("none", 34)];
    fill(dir.path(), "");
    let mut lines = std::fs::read_to_string(dir.path().join("slapd.conf")).unwrap();
    lines += "moduleload retcode\noverlay retcode\nretcode-parent ou=device,dc=emqx,dc=io\n";
    lines.extend(troubles.map(|(name, code)| format!("retcode-item uid={name} {code}\n")));
    fill(other.path(), "");
    let arguments = ["-d", "0", "-f", "slapd.conf", "-h", &format!("ldap://127.0.0.2:{port}/")];
    let _second = crate::process::Process::start("/usr/sbin/slapd", &arguments, other.path(), "slapd");
    crate::process::wait_for("the second server", || std::net::TcpStream::connect(("127.0.0.2", port)).is_ok());
    let alone = format!("{}auth.ldap.timeout = 1h\n", settings(port));
    let both = format!("{alone}auth.ldap.servers = 127.0.0.1,127.0.0.2\nauth.ldap.bind_as_user = true\n");

    let first = server(dir.path(), "ldap", port);
    let directory = back_end("emqx_auth_ldap", &both);
    assert_eq!(login(&*directory, &client("ssha"), Some("1234")).await, "in");
    first.signal("STOP");
    assert_eq!(login(&*directory, &client("ssha"), Some("1234")).await, "in");
    assert_eq!(authorize(&*directory, &client("ssha"), Operation::PUBLISH, "both").await, "allow");
    drop(first);

    std::fs::write(dir.path().join("slapd.conf"), lines).unwrap();
    let _first = server(dir.path(), "ldap", port);
    for ((name, _), concerns) in troubles.into_iter().zip(["server", "server", "server", "query", "client"]) {
        assert_eq!(fault_of(&*back_end("emqx_auth_ldap", &alone), name).await, concerns, "{name}");
        if concerns == "server" {
            assert_eq!(login(&*back_end("emqx_auth_ldap", &both), &client(name), Some("1234")).await, "in", "{name}");
        }
    }
}
