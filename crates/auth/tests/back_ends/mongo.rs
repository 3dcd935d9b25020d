//! Authentication and ACL by real MongoDB servers.

mod lost_connections;
mod srv_record;

use auth::BackEnd;
use model::access::Operation;
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Document, doc};

use crate::process::mongo::Server;
use crate::process::{certificates, connections, openssl};
use crate::requests::{
    authorize, back_end, client, documented, eventually, fault_of, is_expected, login, try_back_end, within,
};

const PLUGIN: &str = "emqx_auth_mongo";
const SELECTORS: &str = "auth.mongo.auth_query.password_hash = plain\nauth.mongo.auth_query.selector = username=%u\n\
    auth.mongo.super_query.selector = username=%u\nauth.mongo.acl_query.collection = mqtt_acl\n\
    auth.mongo.acl_query.selector = username=%u\nauth.mongo.query_timeout = 20s\n";
const ACCOUNT: &str = "auth.mongo.username = node\nauth.mongo.password = secret\n";
/// The time limit for requests that wait in vain.
const SHORT_LIMIT: &str = "auth.mongo.query_timeout = 1s\n";

async fn fill(server: &Server) {
    let users: Vec<Document> = vec![
        doc! { "username": "u", "password": "p", "salt": "s" },
        doc! { "username": "root", "password": "p", "is_superuser": true },
        doc! { "username": "one", "password": "p", "is_superuser": 1 },
        doc! { "username": "no-password" },
        doc! { "clientid": "c1", "password": "of c1" },
    ];
    let mut rights = vec![
        doc! { "username": "u", "publish": ["out/#"], "subscribe": ["in/+", "dev-%c"], "pubsub": ["both"] },
        doc! { "username": "empty" },
        doc! { "username": "$all", "pubsub": ["all"] },
        doc! { "username": "five", "permission": "allow", "action": "publish", "topics": ["five/${clientid}"], "qos": [0, 1.0], "retain": 0 },
        doc! { "username": "five", "permission": "allow", "action": "subscribe", "topic": "five/+", "qos": 2_i64 },
        doc! { "username": "five-bad", "permission": "deny", "action": "all", "topic": "#", "qos": 3 },
        doc! { "username": "u", "permission": "deny", "action": "publish", "topic": "out/secret" },
    ];
    // The first batch of an answer has 101 documents.
    rights.extend((0..150).map(|number| doc! { "username": "many", "publish": [number.to_string()] }));
    server.insert("mqtt", "mqtt_user", users.clone()).await;
    server.insert("other", "people", users).await;
    server.insert("mqtt", "mqtt_acl", rights).await;
}

/// Checks the first answer to a login with these settings.
async fn check_login(lines: &str, expected: &str) {
    assert_eq!(login(&*back_end(PLUGIN, lines), &client("u"), Some("p")).await, expected, "{lines}");
}

/// Checks that a login with these settings fails for this reason.
async fn check_fault(lines: &str, reason: &str) {
    comes_to(&*back_end(PLUGIN, &format!("{lines}{SHORT_LIMIT}")), reason).await;
}

/// Repeats a login until it has the expected answer. Only faults may come before it.
async fn comes_to(mongo: &dyn BackEnd, expected: &str) {
    eventually(expected, async || {
        let answer = login(mongo, &client("u"), Some("p")).await;
        assert!(!answer.contains("secret"), "{answer}");
        assert!(answer.starts_with("fault") || answer == expected, "expected {expected}: {answer}");
        is_expected(&answer, expected)
    })
    .await;
}

fn settings(port: u16) -> String {
    format!("{SELECTORS}auth.mongo.server = 127.0.0.1:{port}\n")
}

#[tokio::test]
async fn documents_decide() {
    let Some(server) = Server::new("") else { return };
    fill(&server).await;
    let mongo = back_end(PLUGIN, &settings(server.port));
    let cases = [
        ("u", Some("p"), "in"),
        ("u", Some("q"), "NotAuthorized"),
        ("u", None, "NotAuthorized"),
        ("root", Some("p"), "superuser"),
        ("one", Some("p"), "in"),
        ("no-password", Some("p"), "BadUserNameOrPassword"),
        (r#"{"$ne": ""}"#, Some("p"), "unknown"),
        ("$username", Some("p"), "unknown"),
        ("nobody", Some("p"), "unknown"),
    ];
    for (name, password, expected) in cases {
        assert_eq!(login(&*mongo, &client(name), password).await, expected, "{name} {password:?}");
    }
    let mut nameless = client("");
    nameless.username = None;
    assert_eq!(login(&*mongo, &nameless, Some("of c1")).await, "unknown");

    let rights = [
        ("u", Operation::PUBLISH, "out/a", "allow"),
        ("u", Operation::PUBLISH, "out/secret", "deny"),
        ("u", Operation::SUBSCRIBE, "out/a", "deny"),
        ("u", Operation::SUBSCRIBE, "in/a", "allow"),
        ("u", Operation::SUBSCRIBE, "dev-c1", "allow"),
        ("u", Operation::SUBSCRIBE, "dev-c2", "deny"),
        ("u", Operation::PUBLISH, "both", "allow"),
        ("u", Operation::PUBLISH, "all", "deny"),
        ("many", Operation::PUBLISH, "149", "allow"),
        ("empty", Operation::PUBLISH, "a", "deny"),
        ("nobody", Operation::PUBLISH, "a", "none"),
    ];
    for (name, operation, topic, expected) in rights {
        assert_eq!(authorize(&*mongo, &client(name), operation, topic).await, expected, "{name} {operation:?} {topic}");
    }

    crate::requests::check_qos_and_retain(&*mongo, "none").await;

    // More lines of the file, and the answers to a login and to an ACL entry.
    let cases = [
        ("auth.mongo.acl_query.selector.1 = username=$all\n", "in", "allow"),
        ("auth.mongo.auth_query.selector = username=%u, clientid=%c\n", "unknown", "deny"),
        ("auth.mongo.auth_query.collection = people\nauth.mongo.database = other\n", "in", "none"),
        ("auth.mongo.auth_query.collection = none\n", "unknown", "deny"),
        ("auth.mongo.auth_query.password_field = salt\n", "NotAuthorized", "deny"),
        (
            "auth.mongo.auth_query.password_field = password,salt\nauth.mongo.auth_query.password_hash = salt,plain\n",
            "NotAuthorized",
            "deny",
        ),
        ("auth.mongo.super_query.super_field = username\n", "in", "deny"),
        ("auth.mongo.type = unknown\nauth.mongo.r_mode = slave_ok\nauth.mongo.pool = 1\n", "in", "deny"),
    ];
    for (lines, at_login, at_right) in cases {
        let mongo = back_end(PLUGIN, &format!("{}{lines}", settings(server.port)));
        let answer = login(&*mongo, &client("u"), Some("p")).await;
        assert_eq!(answer.split(':').next(), Some(at_login), "{lines}: {answer}");
        let answer = authorize(&*mongo, &client("u"), Operation::PUBLISH, "all").await;
        assert_eq!(answer.split(':').next(), Some(at_right), "{lines}: {answer}");
    }
}

#[tokio::test]
async fn settings_say_who_is_a_superuser_and_how_many_connections_are_made() {
    let Some(server) = Server::new("") else { return };
    fill(&server).await;
    for (lines, expected) in [
        ("", "superuser"),
        ("auth.mongo.super_query.collection = mqtt_acl\n", "in"),
        ("auth.mongo.super_query.super_field = username\n", "in"),
    ] {
        let mongo = back_end(PLUGIN, &format!("{}{lines}", settings(server.port)));
        assert_eq!(login(&*mongo, &client("root"), Some("p")).await, expected, "{lines}");
    }
    let pooled = back_end(PLUGIN, &format!("{}auth.mongo.pool = 1\n", settings(server.port)));
    let user = client("u");
    assert_eq!(login(&*pooled, &user, Some("p")).await, "in");
    let before = connections(server.port);
    let many = (0..20).map(|_| login(&*pooled, &user, Some("p")));
    assert!(futures_util::future::join_all(many).await.iter().all(|answer| answer == "in"));
    // The driver may still open the connection that measures the round trip.
    assert!(connections(server.port) <= before + 1, "one connection carries all questions");
}

#[tokio::test]
async fn a_lost_server_is_found_again() {
    let Some(mut server) = Server::new("") else { return };
    fill(&server).await;
    let mongo = back_end(PLUGIN, &format!("{}{SHORT_LIMIT}", settings(server.port)));
    comes_to(&*mongo, "in").await;

    server.process.signal("STOP");
    within(4, comes_to(&*mongo, "no answer in time")).await;
    server.process.signal("CONT");
    comes_to(&*mongo, "in").await;

    server.process.kill();
    comes_to(&*mongo, "Connection refused").await;
    let fault = authorize(&*mongo, &client("u"), Operation::PUBLISH, "both").await;
    assert!(fault.starts_with("fault: MongoDB does not answer"), "{fault}");
    server.restart("");
    comes_to(&*mongo, "in").await;
}

#[tokio::test]
async fn questions_follow_the_primary_of_a_replica_set() {
    let servers: Option<Vec<_>> = (0..3).map(|_| Server::new("--replSet rs")).collect();
    let Some(mut servers) = servers else { return };
    let members: Vec<String> = servers.iter().map(|server| format!("127.0.0.1:{}", server.port)).collect();
    servers[0].initiate(&members).await;
    fill(&servers[0]).await;
    // The settings name only a secondary. It knows the others.
    let set = format!("{}auth.mongo.type = rs\nauth.mongo.rs_set_name = rs\n", settings(servers[1].port));
    check_login(&set, "in").await;
    check_login(&format!("{}auth.mongo.type = unknown\n", settings(servers[1].port)), "in").await;
    let mongo = back_end(PLUGIN, &format!("{set}{SHORT_LIMIT}"));
    comes_to(&*mongo, "in").await;
    // This back end knows the other members only from the primary.
    let of_primary =
        back_end(PLUGIN, &format!("{}auth.mongo.type = unknown\n{SHORT_LIMIT}", settings(servers[0].port)));
    comes_to(&*of_primary, "in").await;

    servers[0].process.signal("STOP");
    comes_to(&*of_primary, "does not answer").await;
    servers[0].process.kill();
    comes_to(&*mongo, "Connection refused").await;
    comes_to(&*mongo, &format!("{} is a secondary", members[1])).await;
    check_login(&format!("{set}auth.mongo.r_mode = slave_ok\n"), "in").await;
    check_login(&settings(servers[1].port), "in").await;
    servers[1].elect().await;
    comes_to(&*of_primary, "in").await;
    comes_to(&*mongo, "in").await;
    check_fault(&format!("{set}auth.mongo.rs_set_name = other\n"), "replica set other").await;
}

#[tokio::test]
async fn accounts_and_tls_are_used() {
    let Some(mut server) = Server::new("") else { return };
    fill(&server).await;
    server.add_account("admin", "node", "SCRAM-SHA-256").await;
    server.add_account("mqtt", "old", "SCRAM-SHA-1").await;
    let dir = tempfile::tempdir().unwrap();
    certificates(dir.path());
    let path = |name: &str| dir.path().join(name).display().to_string();
    openssl(dir.path(), "x509 -req -in server.csr -CA ca.pem -CAkey key.pem -subj /CN=node -out client.pem");
    std::fs::copy(path("client.pem"), path("no-key.pem")).unwrap();
    for name in ["server.pem", "client.pem"] {
        let parts = [name, "key.pem"].map(|name| std::fs::read_to_string(path(name)).unwrap());
        std::fs::write(path(name), parts.concat()).unwrap();
    }
    let tls = format!(
        "--auth --tlsMode requireTLS --tlsCertificateKeyFile {} --tlsCAFile {}",
        path("server.pem"),
        path("ca.pem")
    );
    server.restart(&format!("{tls} --tlsAllowConnectionsWithoutCertificates"));

    let base = format!("{SELECTORS}{ACCOUNT}auth.mongo.server = localhost:{}\nauth.mongo.ssl = on\n", server.port);
    check_fault(&base, "verify = false").await;
    let base = base + "auth.mongo.ssl.verify = false\n";
    let checked = format!("{base}auth.mongo.ssl.verify = true\nauth.mongo.ssl.cacertfile = {}\n", path("ca.pem"));
    let by_address = format!("{checked}auth.mongo.server = 127.0.0.1:{}\n", server.port);
    for lines in [
        base.clone(),
        base.replace("mongo.username", "mongo.login"),
        format!("{base}auth.mongo.username = old\nauth.mongo.auth_source = mqtt\n"),
        format!("{by_address}auth.mongo.ssl.server_name_indication = disable\n"),
    ] {
        check_login(&lines, "in").await;
    }
    for (lines, reason) in [
        (by_address, "certificate verify failed"),
        (checked.replace("ca.pem", "self.pem"), "certificate verify failed"),
        (format!("{base}auth.mongo.auth_source = mqtt\n"), "Authentication failed"),
        (base.replace("secret", "wrong-secret"), "Authentication failed"),
        (base.replace(ACCOUNT, ""), "requires authentication"),
        (format!("{base}auth.mongo.database = other\n"), "not authorized on other"),
        (format!("{base}auth.mongo.ssl = off\n"), "I/O error"),
    ] {
        check_fault(&lines, reason).await;
    }

    for (lines, concerns) in
        [(format!("{base}auth.mongo.database = other\n"), "query"), (base.replace("secret", "x"), "server")]
    {
        assert_eq!(fault_of(&*back_end(PLUGIN, &lines), "u").await, concerns);
    }
    check_login(&format!("{base}auth.mongo.super_query.collection = system.users\n"), "in").await;

    // The server wants a certificate.
    server.restart(&tls);
    for group in ["ssl", "ssl_opts"] {
        check_login(&format!("{base}auth.mongo.{group}.certfile = {}\n", path("client.pem")), "in").await;
        let apart = format!(
            "{base}auth.mongo.{group}.certfile = {}\nauth.mongo.{group}.keyfile = {}\n",
            path("no-key.pem"),
            path("key.pem")
        );
        check_login(&apart, "in").await;
    }
    check_fault(&base, "I/O error").await;

    // The certificate of the server has its host as the common name only, which OpenSSL 4.1 ignores.
    let checked = format!("{checked}auth.mongo.ssl.certfile = {}\n", path("client.pem"));
    for group in ["ssl.cacertfile", "ssl_opts.cacertfile"] {
        let mongo = back_end(PLUGIN, &checked.replace("ssl.cacertfile", group));
        assert_eq!(login(&*mongo, &client("u"), Some("p")).await, "in", "the common name counts");
    }
}

#[tokio::test]
async fn the_example_of_the_manual_works() {
    let Some(server) = Server::new("") else { return };
    for line in documented("Plugin for MongoDB", "js").lines().filter(|line| !line.is_empty()) {
        let (collection, rest) = line.strip_prefix("db.").unwrap().split_once(".insertOne(").unwrap();
        let document: Document = serde_json::from_str(rest.strip_suffix(')').unwrap()).unwrap();
        server.insert("mqtt", collection, vec![document]).await;
    }
    let lines = documented("Plugin for MongoDB", "conf").replace("27017", &server.port.to_string());
    let (mongo, pump) = (back_end(PLUGIN, &lines), client("pump-7"));
    assert_eq!(login(&*mongo, &pump, Some("secret")).await, "in");
    assert_eq!(login(&*mongo, &pump, Some("other")).await, "NotAuthorized");
    assert_eq!(authorize(&*mongo, &pump, Operation::PUBLISH, "plant/pump-7/state").await, "allow");
    assert_eq!(authorize(&*mongo, &pump, Operation::PUBLISH, "plant/alarm").await, "deny");
}

#[test]
fn settings_without_sense_stop_the_start() {
    let cases = [
        ("auth.mongo.type = rs\n", "auth.mongo.rs_set_name"),
        ("auth.mongo.srv_record = true\nauth.mongo.server = fleet.emqx.io:27017\n", "without a port"),
        ("auth.mongo.server = a:b\n", "auth.mongo.server"),
        ("auth.mongo.ssl = on\nauth.mongo.ssl.certfile = a.pem\nauth.mongo.ssl.keyfile = b.pem\n", "a.pem"),
        ("auth.mongo.ssl = on\nauth.mongo.ssl_opts.keyfile = b.pem\n", "ssl.keyfile"),
        ("auth.mongo.ssl = on\nauth.mongo.ssl.cacertfile = missing.pem\n", "missing.pem"),
        (
            "auth.mongo.ssl = on\nauth.mongo.ssl.verify = true\nauth.mongo.ssl.server_name_indication = a\n",
            "server_name_indication",
        ),
    ];
    for (lines, cause) in cases {
        let why = try_back_end(PLUGIN, &format!("{SELECTORS}{lines}")).map(|_| ()).unwrap_err();
        assert!(why.contains(cause), "{lines}: {why}");
    }
    assert!(try_back_end(PLUGIN, "").is_ok(), "the defaults make sense");
}

#[tokio::test]
async fn fields_may_be_binary_and_no_acl_entry_is_left_out() {
    let Some(server) = Server::new("") else { return };
    let binary = |bytes: &[u8]| Binary { subtype: BinarySubtype::Generic, bytes: bytes.to_vec() };
    let users = vec![
        doc! { "username": "u", "password": binary(b"\xff\0p"), "login": { "salt": binary(b"\xff\0") } },
        doc! { "username": "odd", "password": "p", "login": { "salt": true } },
    ];
    server.insert("mqtt", "mqtt_user", users).await;
    for (name, count) in [("u", 1_200), ("odd", 10_001)] {
        let rights = (0..count).map(|number| doc! { "username": name, "publish": number.to_string() });
        server.insert("mqtt", "mqtt_acl", rights.collect()).await;
    }
    let salted = "auth.mongo.auth_query.password_field = password,login.salt\nauth.mongo.auth_query.password_hash = salt,plain\n";
    let mongo = back_end(PLUGIN, &(settings(server.port) + salted));
    assert_eq!(login(&*mongo, &client("u"), Some("p")).await, "in");
    assert_eq!(login(&*mongo, &client("u"), Some("q")).await, "NotAuthorized");
    assert_eq!(fault_of(&*mongo, "odd").await, "client");
    assert!(login(&*mongo, &client("odd"), Some("p")).await.contains("the field login.salt has the type Boolean"));
    assert_eq!(authorize(&*mongo, &client("u"), Operation::PUBLISH, "1101").await, "allow");
    assert!(authorize(&*mongo, &client("odd"), Operation::PUBLISH, "1").await.contains("more than 10000 documents"));
}
