//! MariaDB and MySQL.

use model::access::Operation;

use super::{check_acl, check_acl_of_4_4, check_kinds_of_faults, check_login};
use crate::process::free_port;
use crate::process::mysql::Server;
use crate::requests::{authorize, back_end, client, documented, is_expected, login, login_in_time, try_back_end};

const PLUGIN: &str = "emqx_auth_mysql";
const AUTH: &str = "auth.mysql.auth_query = select password from mqtt_user where username = '%u' limit 1\n\
                    auth.mysql.password_hash = plain\n";
const SUPER: &str = "auth.mysql.super_query = select is_superuser from mqtt_user where username = '%u' limit 1\n";
const ACL: &str = "auth.mysql.acl_query = select allow, ipaddr, username, clientid, access, topic from mqtt_acl \
                   where ipaddr = '%a' or username = '%u' or username = '$all' or clientid = '%c'\n";

fn settings(port: u16) -> String {
    format!("auth.mysql.server = localhost:{port}\nauth.mysql.username = broker\nauth.mysql.password = secret\n")
}

#[tokio::test]
async fn answers_of_mariadb_decide() {
    check_answers(&Server::mariadb()).await;
}

/// One server does for all, as MySQL takes seconds to create its data.
#[tokio::test]
async fn mysql_works_like_mariadb() {
    let Some(mut server) = Server::mysql() else { return };
    check_answers(&server).await;
    check_faults(&mut server).await;
    check_example(&server).await;
}

async fn check_answers(server: &Server) {
    server.sql(
        "use mqtt; create table odd (name varchar(9) character set utf8mb4, number int, hash enum('p'), bytes varbinary(9),
            day date, part float, small smallint unsigned, big bigint);
         insert into odd values ('ü', 7, 'p', 'p', '2024-01-01', 1.5, 1, 1)",
    );
    let shipped = back_end(PLUGIN, &format!("{}{AUTH}{SUPER}{ACL}", settings(server.port)));
    check_acl_of_4_4(&*shipped).await;
    for (name, password, expected) in [
        ("u", Some("p"), "in"),
        ("u", Some("x"), "NotAuthorized"),
        ("u", None, "NotAuthorized"),
        ("root", Some("p"), "superuser"),
        ("o'x", Some("p"), "in"),
        ("%u", Some("p"), "in"),
        ("zoë", Some("p"), "in"),
        ("нет 😀", Some("p"), "unknown"),
        ("no password", Some(""), "NotAuthorized"),
        ("nobody", Some("p"), "unknown"),
        ("' or '1' = '1", Some("p"), "unknown"),
        ("a\0b", Some("p"), "unknown"),
    ] {
        assert_eq!(login(&*shipped, &client(name), password).await, expected, "{name}");
    }

    check_unknown_characters(server).await;
    check_procedures_and_types(server).await;

    let mut known = client("undefined");
    known.username = None;
    known.common_name = Some("7".into());
    // The query for the password, the password hash, the query for superusers, and the answer or a part of the error.
    for (auth, hash, superuser, expected) in [
        ("select sha2('sp', 256) as password, 's' as salt", "salt,sha256", "", "in"),
        ("select sha2('sp', 256) as password, 's' as salt", "sha256,salt", "", "NotAuthorized"),
        ("select sha2('p', 256) as password", "salt,sha256", "", "needs a salt"),
        ("select 'p' as password from odd where number = '%C' and '%d' = '%u'", "plain", "", "in"),
        ("select hash as password from odd", "plain", "", "in"),
        ("select bytes as password from odd", "plain", "", "in"),
        ("select 'p' as password", "plain", "select 1", "superuser"),
        ("select 'p' as password", "plain", "select small from odd", "superuser"),
        ("select 'p' as password", "plain", "select big from odd", "superuser"),
        ("select 'p' as password", "plain", "select '1'", "in"),
        ("select 'p' as password", "plain", "select 2", "in"),
        ("select 'p' as password", "plain", "select 1 from odd where false", "in"),
        ("select 'p' as password", "plain", "select missing from odd", "in"),
        ("select 'p' as password", "plain", "select 1, 1", "super_query must return one row"),
        ("select 'p' as password union all select 'p'", "plain", "", "limit 1"),
        ("select 'p' as PASSWORD", "plain", "", "must be named password"),
        ("select 's' as salt, 'p' as password", "plain", "", "must be named password"),
        ("select number as password from odd", "plain", "", "another type"),
        ("select day as password from odd", "plain", "", "the column password is no text"),
        ("select part as password from odd", "plain", "", "NotAuthorized"),
        ("select repeat('p', 300) as password", "plain", "", "NotAuthorized"),
        ("select repeat('p', 2000000) as password", "plain", "", "more than"),
        ("select password from missing", "plain", "", "missing' doesn't exist"),
        ("select password from mqtt_user where username = %u", "plain", "", "error in your SQL syntax"),
        ("select password from mqtt_user where username = ?", "plain", "", "question mark"),
        (
            "select 'p' as password from mqtt_acl a, mqtt_acl b, mqtt_acl c, mqtt_acl d, mqtt_acl e, mqtt_acl f",
            "plain",
            "",
            "more than 10000 rows",
        ),
        ("set @a = 1", "plain", "", "unknown"),
    ] {
        let lines = format!("{}auth.mysql.pool = 1\nauth.mysql.password_hash = {hash}\n", settings(server.port));
        check_login(PLUGIN, lines, [auth, superuser], &known, expected).await;
    }
    server.sql("insert into mqtt.mqtt_acl (allow, username, access, topic) values (1, 'u', 4, 'a')");
    let fault = authorize(&*shipped, &client("u"), Operation::PUBLISH, "a").await;
    assert!(fault.contains("acl_query: a row has access = 4"), "{fault}");
}

async fn check_procedures_and_types(server: &Server) {
    server.sql(
        "use mqtt; grant execute on mqtt.* to broker; create table flag (yes bit(1), no bit(9)); insert into flag values (1, 0);
         create procedure hash_of(who varchar(9)) select password from mqtt_user where username = who;
         create procedure is_root(who varchar(9)) select who = 'root';
         create procedure nothing() do 1;
         create procedure fail(code int) signal sqlstate 'HY000' set mysql_errno = code;\ndelimiter //
         create procedure twice() begin select 'p' as password; select 1, 2; end//
         create procedure late_error() begin select 'p' as password; select 1 from missing; end//
         create procedure rights() begin select 1, null, '7', null, 3, 'a'; select 0, null, '7', null, 3, 'a'; end//",
    );
    let lines = format!("{}{AUTH}auth.mysql.pool = 1\n", settings(server.port));
    let binary = "select sha2(concat(x'ff00c3', 'p'), 256) as password, x'ff00c3' as salt";
    for (queries, hash, name, expected) in [
        (["call hash_of('%u')", "call is_root('%u')"], "plain", "u", "in"),
        (["call hash_of('%u')", "call is_root('%u')"], "plain", "root", "superuser"),
        (["call hash_of('%u')", ""], "plain", "nobody", "unknown"),
        (["call hash_of('%u')", ""], "plain", "😀", "unknown"),
        (["call nothing()", ""], "plain", "u", "unknown"),
        (["call twice()", "call late_error()"], "plain", "u", "in"),
        (["call late_error()", ""], "plain", "u", "doesn't exist"),
        ([binary, "select sum(1)"], "salt,sha256", "u", "superuser"),
        ([binary, ""], "sha256,salt", "u", "NotAuthorized"),
        (["select '-42p' as password, -42 as salt", "select yes from flag"], "salt,plain", "u", "in"),
        (["select concat(~0, 'p') as password, ~0 as salt", ""], "salt,plain", "u", "in"),
    ] {
        let lines = format!("{lines}auth.mysql.password_hash = {hash}\n");
        check_login(PLUGIN, lines, queries, &client(name), expected).await;
    }
    let rights = [
        ("call rights()", "deny"),
        ("select yes, null, 7, null, 3.00, 'a' from flag", "allow"),
        ("select no, null, '7', null, 2e0, x'61' from flag", "deny"),
        ("select 1, null, null, x'ff', 3, 'a'", "the column clientid is not UTF-8"),
    ];
    check_acl(PLUGIN, &lines, &rights).await;
    let faults = [
        ("call fail(1047)", "server"),
        ("call fail(1205)", "server"),
        ("call missing()", "query"),
        ("select user from mysql.user", "query"),
        ("call fail(1644)", "client"),
        ("select repeat('p', 2000000) as password", "client"),
    ];
    check_kinds_of_faults(PLUGIN, &lines, &faults).await;
}

#[tokio::test]
async fn the_second_server_answers_while_the_first_hangs() {
    let [first, second] = [Server::mariadb(), Server::mariadb()];
    let servers = format!("auth.mysql.server = 127.0.0.1:{},127.0.0.1:{}\n", first.port, second.port);
    let database = back_end(PLUGIN, &format!("{}{AUTH}{servers}auth.mysql.query_timeout = 1h\n", settings(first.port)));
    assert_eq!(login(&*database, &client("u"), Some("p")).await, "in");
    first.process.signal("STOP");
    assert_eq!(login(&*database, &client("u"), Some("p")).await, "in");
    first.process.signal("CONT");
    drop(second);
    assert_eq!(login(&*database, &client("u"), Some("p")).await, "in");
}

/// A name that the columns cannot hold fits no row, and the other rows still count.
async fn check_unknown_characters(server: &Server) {
    let listed = ACL.replace("username = '%u' or username = '$all'", "username in ('%u', '$all')");
    for character_set in ["latin1", "utf8mb3"] {
        server.sql(&format!("alter table mqtt.mqtt_acl convert to character set {character_set}"));
        for query in [ACL, &listed] {
            let database = back_end(PLUGIN, &format!("{}{AUTH}{query}", settings(server.port)));
            for (name, id, expected) in [
                ("u", "😀", "deny"),
                ("😀", "c1", "deny"),
                ("😀", "😀", "deny"),
                ("dashboard", "😀", "allow"),
                ("zoë", "😀", "fault"),
            ] {
                let mut who = client(name);
                who.client_id = id.into();
                let answer = authorize(&*database, &who, Operation::SUBSCRIBE, "$SYS/x").await;
                assert!(answer.starts_with(expected), "{character_set} {name} {id} {query}: {answer}");
            }
        }
    }
}

#[tokio::test]
async fn lost_and_hanging_servers_are_faults_until_they_answer_again() {
    check_faults(&mut Server::mariadb()).await;
}

async fn check_faults(server: &mut Server) {
    let lines = format!("{}{AUTH}auth.mysql.pool = 3\nauth.mysql.query_timeout = 1m\n", settings(server.port));
    let database = back_end(PLUGIN, &lines);
    let u = client("u");
    let ask = || async { login(&*database, &u, Some("p")).await };
    for answer in futures_util::future::join_all((0..50).map(|_| ask())).await {
        assert_eq!(answer, "in");
    }
    let kills = server.sql("select concat('kill ', id, ';') from information_schema.processlist where user = 'broker'");
    assert_eq!(kills.lines().count(), 3);
    server.sql(&kills);
    assert_eq!(ask().await, "in");

    let hasty = back_end(PLUGIN, &format!("{lines}auth.mysql.query_timeout = 500ms\n"));
    assert_eq!(login_in_time(&*hasty, &u, Some("p")).await, "in");
    server.process.signal("STOP");
    assert_eq!(login(&*hasty, &u, Some("p")).await, format!("fault: localhost:{}: no answer in 0.5 s", server.port));
    server.process.signal("CONT");
    assert_eq!(login_in_time(&*hasty, &u, Some("p")).await, "in");

    server.process.kill();
    let fault = ask().await;
    assert!(fault.starts_with("fault: localhost:") && fault.contains("refused"), "{fault}");
    server.restart();
    assert_eq!(ask().await, "in");
}

#[tokio::test]
async fn tls_and_accounts_are_used() {
    let server = Server::mariadb();
    server.sql(
        "create user tls identified by 'secret' require x509; grant select on mqtt.* to tls; create user empty;
         grant select on mqtt.* to empty; install soname 'auth_ed25519'; create user modern identified via ed25519 using password('secret')",
    );
    let u = client("u");
    let answer = async |lines: &str| {
        login(&*back_end(PLUGIN, &format!("{AUTH}{}{lines}", settings(server.port))), &u, Some("p")).await
    };
    let verified = |key: &str, authority: &str| {
        format!(
            "auth.mysql.ssl = on\nauth.mysql.ssl.verify = true\nauth.mysql.ssl.{key} = {}\n",
            server.path(authority)
        )
    };
    let own = format!(
        "auth.mysql.username = tls\n{}auth.mysql.ssl.certfile = {}\nauth.mysql.ssl.keyfile = {}\n",
        verified("cacertfile", "ca.pem"),
        server.path("server.pem"),
        server.path("key.pem")
    );
    for (lines, expected) in [
        (verified("cacertfile", "ca.pem"), "in"),
        (verified("cafile", "ca.pem"), "in"),
        (verified("cacertfile", "self.pem"), "certificate is refused"),
        (
            verified("cacertfile", "ca.pem") + "auth.mysql.ssl.server_name_indication = db.example.org\n",
            "NotValidForName",
        ),
        ("auth.mysql.ssl = on\n".into(), "certificate is refused"),
        ("auth.mysql.ssl = on\nauth.mysql.ssl.verify = false\n".into(), "in"),
        (format!("auth.mysql.server = 127.0.0.1:{}, localhost:{}\n", free_port(), server.port), "in"),
        (own, "in"),
        ("auth.mysql.username = tls\n".into(), "Access denied"),
        ("auth.mysql.password = pw-x\n".into(), "Access denied"),
        ("auth.mysql.username = empty\n".into(), "Access denied"),
        ("auth.mysql.username = modern\n".into(), "client_ed25519"),
        ("auth.mysql.database = missing\n".into(), "missing"),
    ] {
        let answer = answer(&lines).await;
        assert!(is_expected(&answer, expected) && !answer.contains("pw-x"), "{lines}: {answer}");
    }
    let address = format!("auth.mysql.server = localhost:{}\n{AUTH}", server.port);
    assert_eq!(
        login(&*back_end(PLUGIN, &format!("{address}auth.mysql.username = empty\n")), &u, Some("p")).await,
        "in"
    );
}

#[tokio::test]
async fn login_methods_of_mysql_work_with_and_without_tls() {
    let Some(server) = Server::mysql() else { return };
    let check = async |lines: &str, expected: &str| {
        let lines =
            format!("{AUTH}auth.mysql.server = localhost:{}\nauth.mysql.username = broker\n{lines}", server.port);
        let answer = login(&*back_end(PLUGIN, &lines), &client("u"), Some("p")).await;
        assert!(is_expected(&answer, expected) && !answer.contains("pw-x"), "{lines}: {answer}");
    };
    // MySQL 9 has no mysql_native_password.
    let methods = server.sql("select plugin_name from information_schema.plugins where plugin_type = 'authentication'");
    assert!(methods.contains("caching_sha2_password"), "{methods}");
    for method in methods.lines() {
        for password in ["secret", "longer-than-the-20-bytes-of-the-nonce-ü", ""] {
            server.sql(&format!("alter user broker identified with {method} by '{password}'"));
            for tls in ["off", "on"] {
                let base = format!("# {method}\nauth.mysql.ssl = {tls}\nauth.mysql.ssl.verify = false\n");
                let line =
                    if password.is_empty() { String::new() } else { format!("auth.mysql.password = {password}\n") };
                // This empties the cache of caching_sha2_password. The first round fills it for the second.
                server.sql("flush privileges");
                for _ in 0..2 {
                    check(&format!("{base}auth.mysql.password = pw-x\n"), "Access denied").await;
                    check(&format!("{base}{line}"), "in").await;
                }
            }
        }
    }

    // The certificates are those that the server has created. They do not have the name of its host.
    server.sql("alter user broker identified with caching_sha2_password by 'secret' require x509");
    let (tls, data) =
        ("auth.mysql.password = secret\nauth.mysql.ssl = on\nauth.mysql.ssl.verify = false\n", server.path("data"));
    let own = format!(
        "{tls}auth.mysql.ssl.certfile = {data}/client-cert.pem\nauth.mysql.ssl.keyfile = {data}/client-key.pem\n"
    );
    let verified = format!("{own}auth.mysql.ssl.verify = true\nauth.mysql.ssl.cacertfile = {data}/ca.pem\n");
    check(tls, "Access denied").await;
    check(&own, "in").await;
    check(&verified, "NotValidForName").await;
    check(&format!("{verified}auth.mysql.ssl.server_name_indication = disable\n"), "in").await;
    server.sql("alter user broker password expire");
    check(&own, "password has expired").await;
}

#[tokio::test]
async fn the_example_of_the_manual_works() {
    check_example(&Server::mariadb()).await;
}

async fn check_example(server: &Server) {
    server.sql("drop database mqtt; drop user broker");
    server.sql(&documented("Plugin for MySQL", "sql"));
    let lines = documented("Plugin for MySQL", "conf").replace("3306", &server.port.to_string());
    let database = back_end(PLUGIN, &lines);
    let pump = client("pump-7");
    assert_eq!(login(&*database, &pump, Some("secret")).await, "in");
    assert_eq!(login(&*database, &pump, Some("other")).await, "NotAuthorized");
    assert_eq!(authorize(&*database, &pump, Operation::PUBLISH, "plant/pump-7/state").await, "allow");
    assert_eq!(authorize(&*database, &pump, Operation::PUBLISH, "plant/pump-8/state").await, "none");
}

#[test]
fn settings_without_sense_stop_the_start() {
    for (lines, cause) in [
        ("auth.mysql.server = a:b\n", "auth.mysql.server"),
        ("auth.mysql.pool = -1\n", "auth.mysql.pool"),
        ("auth.mysql.query_timeout = soon\n", "auth.mysql.query_timeout"),
        ("auth.mysql.password_hash = rot13\n", "auth.mysql.password_hash: rot13"),
        ("auth.mysql.ssl = on\nauth.mysql.ssl.verify = true\nauth.mysql.ssl.cacertfile = x.pem\n", "x.pem"),
    ] {
        let why = try_back_end(PLUGIN, &format!("{AUTH}{lines}")).map(|_| ()).unwrap_err();
        assert!(why.contains(cause), "{lines}: {why}");
    }
}
