//! PostgreSQL, also behind PgBouncer.

use model::access::Operation;

use super::{check_acl, check_acl_of_4_4, check_kinds_of_faults, check_login};
use crate::process::postgresql::Server;
use crate::process::{free_port, wait_for};
use crate::requests::{authorize, back_end, client, documented, eventually, is_expected, login, try_back_end};

const PLUGIN: &str = "emqx_auth_pgsql";
const AUTH: &str = "auth.pgsql.auth_query = select password from mqtt_user where username = '%u' limit 1\n\
                    auth.pgsql.password_hash = plain\n";
const SUPER: &str = "auth.pgsql.super_query = select is_superuser from mqtt_user where username = '%u' limit 1\n";
const ACL: &str = "auth.pgsql.acl_query = select allow, ipaddr, username, clientid, access, topic from mqtt_acl \
                   where ipaddr = '%a' or username = '%u' or username = '$all' or clientid = '%c'\n";

fn settings(port: u16) -> String {
    format!(
        "auth.pgsql.server = localhost:{port}\nauth.pgsql.username = broker\nauth.pgsql.password = secret\n\
         auth.pgsql.database = postgres\n"
    )
}

#[tokio::test]
async fn answers_of_postgresql_decide() {
    let server = Server::new();
    server.sql(
        "create extension citext;
         create type hash as enum ('p');
         create table odd (name text, uid uuid, number integer, address inet, hash hash, text citext, bytes bytea, fixed char(1));
         insert into odd values ('u', '6ec0bd7f-11c0-43da-975e-2a8ad9ebae0b', 7, '127.0.0.1', 'p', 'p', 'p', 'p');
         grant select on odd to broker",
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
        ("no password", Some(""), "NotAuthorized"),
        ("nobody", Some("p"), "unknown"),
        ("' or '1' = '1", Some("p"), "unknown"),
        ("a\0b", Some("p"), "unknown"),
    ] {
        assert_eq!(login(&*shipped, &client(name), password).await, expected, "{name}");
    }
    let mut nameless = client("u");
    nameless.username = None;
    assert_eq!(login(&*shipped, &nameless, Some("p")).await, "unknown");

    let mut known = client("u");
    known.client_id = "6ec0bd7f-11c0-43da-975e-2a8ad9ebae0b".into();
    known.common_name = Some("7".into());
    let salt = "select md5('s' || 'p'), 's'";
    // The query for the password, the password hash, the query for superusers, and the answer or a part of the error.
    for (auth, hash, superuser, expected) in [
        (salt, "salt,md5", "", "in"),
        (salt, "md5,salt", "", "NotAuthorized"),
        (salt, "md5", "", "NotAuthorized"),
        ("select md5('p')", "salt,md5", "", "needs a salt"),
        ("select 'p' from odd where uid = '%c'", "plain", "", "in"),
        ("select 'p' from odd where number = '%C'", "plain", "", "in"),
        ("select 'p' from odd where number = '%d'", "plain", "", "unknown"),
        ("select 'p' from odd where address = '%a'", "plain", "", "in"),
        ("select hash from odd", "plain", "", "in"),
        ("select text from odd", "plain", "", "in"),
        ("select bytes from odd", "plain", "", "in"),
        ("select fixed from odd", "plain", "", "in"),
        ("select 'p'", "plain", "select true", "superuser"),
        ("select 'p'", "plain", "select 1", "in"),
        ("select 'p'", "plain", "select 't'", "in"),
        ("select 'p'", "plain", "select true where false", "in"),
        ("select 'p'", "plain", "select missing from odd", "in"),
        ("select 'p'", "plain", "select true, true", "super_query must return one row"),
        ("select 'p'", "plain", "select true union all select true", "super_query must return one row"),
        ("select 'p' union all select 'p'", "plain", "", "limit 1"),
        ("select 'p', 's', 1", "plain", "", "one column with the password hash"),
        ("select 1", "plain", "", "another type"),
        ("select count(*)::numeric from odd", "plain", "", "another type"),
        ("select 1.5::float8", "plain", "", "another type"),
        ("select true as secret", "plain", "", "the column secret must be text"),
        ("select repeat('p', 2000000)", "plain", "", "a row has more than"),
        ("select password from missing", "plain", "", "relation \"missing\" does not exist"),
        ("select password from mqtt_user where username = %u", "plain", "", "syntax error"),
        ("select repeat('p', 9) from generate_series(1, 1000000)", "plain", "", "more than 10000 rows"),
        ("", "plain", "select true as is_superuser", "unknown"),
    ] {
        let lines = format!("{}auth.pgsql.pool = 1\nauth.pgsql.password_hash = {hash}\n", settings(server.port));
        check_login(PLUGIN, lines, [auth, superuser], &known, expected).await;
    }
    // A client id that is no number must not hide the rows of the user.
    let query = "select 0, null, name, null, 3, 'a' from odd where number = '%c' or name = '%u'";
    let numeric = back_end(PLUGIN, &format!("{}{AUTH}auth.pgsql.acl_query = {query}\n", settings(server.port)));
    assert_eq!(authorize(&*numeric, &known, Operation::PUBLISH, "a").await, "deny");
    server.sql("insert into mqtt_acl (allow, username, access, topic) values (1, 'u', 4, 'a')");
    let fault = authorize(&*shipped, &client("u"), Operation::PUBLISH, "a").await;
    assert!(fault.contains("acl_query: a row has access = 4"), "{fault}");
}

#[tokio::test]
async fn lost_and_silent_servers_are_faults_until_they_answer_again() {
    let mut server = Server::new();
    let lines = format!("{}{AUTH}auth.pgsql.pool = 3\n", settings(server.port));
    let database = back_end(PLUGIN, &lines);
    let u = client("u");
    let ask = || async { login(&*database, &u, Some("p")).await };

    // Many requests share few connections.
    let many: Vec<_> = (0..50).map(|_| ask()).collect();
    for answer in futures_util::future::join_all(many).await {
        assert_eq!(answer, "in");
    }
    assert_eq!(server_connections(&server), 3);

    // The connections are ended one by one by the administrator.
    server.sql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'broker'");
    assert_eq!(ask().await, "in");

    for mode in ["fast", "immediate"] {
        server.stop(mode);
        let fault = ask().await;
        assert!(fault.starts_with("fault") && fault.contains("refused"), "{fault}");
        server.start();
        assert_eq!(ask().await, "in");
    }

    // The server hangs. A request that is given up closes its connection.
    let slow = back_end(
        PLUGIN,
        &format!(
            "{lines}auth.pgsql.auth_query = select 'p' from pg_sleep(case when '%u' = 'slow' then 3600 else 0 end)\n"
        ),
    );
    let sleeper = client("slow");
    let hangs = async || server.sql("select count(*) from pg_stat_activity where wait_event = 'PgSleep'") == "1";
    tokio::select! {
        answer = login(&*slow, &sleeper, Some("p")) => panic!("{answer}"),
        () = eventually("the hanging query", hangs) => {}
    }
    assert_eq!(login(&*slow, &u, Some("p")).await, "in");
    drop((slow, database));
    // Only the sleeper's connection is left in the server.
    wait_for("the end of the connections", || server_connections(&server) == 1);
}

/// Counts the connections of the broker.
fn server_connections(server: &Server) -> usize {
    server.sql("select count(*) from pg_stat_activity where usename = 'broker'").parse().expect("a number")
}

#[tokio::test]
async fn a_silent_server_is_given_up() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let database = back_end(PLUGIN, &format!("{AUTH}{}", settings(silent.local_addr().unwrap().port())));
    let fault = login(&*database, &client("u"), Some("p")).await;
    assert!(fault.starts_with("fault: localhost:") && fault.contains("no connection in 5 s"), "{fault}");
}

#[tokio::test]
async fn tls_and_accounts_are_used() {
    let mut server = Server::new();
    let u = client("u");
    let answer = async |lines: &str| {
        login(&*back_end(PLUGIN, &format!("{AUTH}{}{lines}", settings(server.port))), &u, Some("p")).await
    };
    let verified = |ssl: &str, key: &str, authority: &str| {
        let path = server.path(authority);
        format!("auth.pgsql.ssl = {ssl}\nauth.pgsql.ssl.verify = true\nauth.pgsql.{key}.cacertfile = {path}\n")
    };
    for (lines, expected) in [
        (verified("on", "ssl", "ca.pem"), "in"),
        (verified("true", "ssl_opts", "ca.pem"), "in"),
        (verified("on", "ssl", "self.pem"), "certificate is refused"),
        (
            verified("on", "ssl", "ca.pem") + "auth.pgsql.ssl.server_name_indication = db.example.org\n",
            "NotValidForName",
        ),
        ("auth.pgsql.ssl = on\n".into(), "certificate is refused"),
        ("auth.pgsql.ssl = on\nauth.pgsql.ssl.verify = false\n".into(), "in"),
        (format!("auth.pgsql.server = 127.0.0.1:{}, localhost:{}\n", free_port(), server.port), "in"),
        ("auth.pgsql.password = pw-x\n".into(), "password authentication failed"),
        ("auth.pgsql.database = missing\n".into(), "\"missing\" does not exist"),
        ("auth.pgsql.username = nobody\n".into(), "\"nobody\""),
    ] {
        let answer = answer(&lines).await;
        assert!(is_expected(&answer, expected), "{lines}: {answer}");
        assert!(!answer.contains("pw-x"), "{answer}");
    }

    // The server wants TLS, and a certificate of the client.
    let rules = "hostssl all all 127.0.0.1/32 scram-sha-256 clientcert=verify-ca\n";
    std::fs::write(server.dir.path().join("data/pg_hba.conf"), format!("local all all trust\n{rules}")).unwrap();
    std::fs::write(server.dir.path().join("data/postgresql.auto.conf"), "ssl_ca_file = '../ca.pem'\n").unwrap();
    server.stop("fast");
    server.start();
    let (certificate, key) = (server.path("server.pem"), server.path("key.pem"));
    let answer = async |lines: &str| {
        login(&*back_end(PLUGIN, &format!("{AUTH}{}{lines}", settings(server.port))), &u, Some("p")).await
    };
    let lax = "auth.pgsql.ssl = on\nauth.pgsql.ssl.verify = false\n";
    for group in ["ssl", "ssl_opts"] {
        let lines = format!("{lax}auth.pgsql.{group}.certfile = {certificate}\nauth.pgsql.{group}.keyfile = {key}\n");
        assert_eq!(answer(&lines).await, "in", "{group}");
    }
    let refused = answer(lax).await;
    assert!(refused.contains("certificate"), "{refused}");
    let refused = answer("").await;
    assert!(refused.contains("no encryption"), "{refused}");
}

#[tokio::test]
async fn pgbouncer_may_be_between() {
    let server = Server::new();
    let port = free_port();
    let _proxy = server.pgbouncer(port);
    let database = back_end(PLUGIN, &format!("{}{AUTH}{SUPER}{ACL}", settings(port)));
    let (u, root) = (client("u"), client("root"));
    let many: Vec<_> =
        (0..100).map(|number| login(&*database, if number % 2 == 0 { &u } else { &root }, Some("p"))).collect();
    for (number, answer) in futures_util::future::join_all(many).await.into_iter().enumerate() {
        assert_eq!(answer, if number % 2 == 0 { "in" } else { "superuser" });
    }
    check_acl_of_4_4(&*database).await;
    check_types(&server, port).await;
    server.sql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'broker'");
    assert_eq!(login(&*database, &u, Some("p")).await, "in");
}

#[tokio::test]
async fn the_example_of_the_manual_works() {
    let server = Server::new();
    server.sql("drop table mqtt_user, mqtt_acl; drop role broker");
    server.sql(&documented("Plugin for PostgreSQL", "sql"));
    let lines = documented("Plugin for PostgreSQL", "conf").replace("5432", &server.port.to_string());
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
        ("auth.pgsql.server = a:b\n", "auth.pgsql.server"),
        ("auth.pgsql.pool = -1\n", "auth.pgsql.pool"),
        ("auth.pgsql.password_hash = rot13\n", "auth.pgsql.password_hash: rot13"),
        ("auth.pgsql.ssl = on\nauth.pgsql.ssl.verify = true\nauth.pgsql.ssl.cacertfile = x.pem\n", "x.pem"),
    ] {
        let lines = format!("{AUTH}auth.pgsql.username = u\n{lines}");
        let why = try_back_end(PLUGIN, &lines).map(|_| ()).unwrap_err();
        assert!(why.contains(cause), "{lines}: {why}");
    }
    assert!(try_back_end(PLUGIN, "").is_ok(), "the defaults make sense");
}

/// Each case opens new connections to `port`, as a restarted node does.
async fn check_types(server: &Server, port: u16) {
    server.sql(
        "create extension citext; create type filter as enum ('a'); create domain salt as bytea;
         create procedure hash_of(name text, inout hash text) language plpgsql as $$ begin raise notice 'x'; hash = 'p'; end $$",
    );
    let lines = format!("{}{AUTH}", settings(port));
    let rights = [
        ("select 1, null, '7'::citext, null, 3, 'a' from generate_series(1, 5000)", "allow"),
        ("select 0, null, '7'::name, null, 3, 'a'::filter", "deny"),
        ("select 1, null, null, '%c'::uuid, 3, 'a'", "allow"),
        ("select 1, null, null, md5('')::uuid, 3, 'a'", "none"),
        ("select 1::numeric, null, 7::numeric, null, 3.00, 'a', 0.0, false", "allow"),
        ("select false, null, 7::bigint, null, 2::real, 'a'", "deny"),
        ("select b'1', '127.0.0.1'::inet, null, null, '3'::char(2), 'a'", "allow"),
        ("select 1, '127.0.0.0/8'::cidr, null, null, 3, 'a'::bytea", "allow"),
        ("select 1, null, '7', null, 2.5, 'a'", "access = 2.5"),
        ("select 1, null, '7', null, 3, decode('ff', 'hex')", "the column topic is not UTF-8"),
    ];
    check_acl(PLUGIN, &lines, &rights).await;
    let binary = "select md5(s || 'p'::bytea), s::salt from decode('5c78ff00c35c41', 'hex') s";
    for (query, hash) in [
        (binary, "salt,md5"),
        (&format!("{binary}, set_config('bytea_output', 'escape', true)"), "salt,md5"),
        ("select md5('p' || s), s from cast(md5('') as uuid) s", "md5,salt"),
        ("select md5('42p'), 42", "salt,md5"),
        ("call hash_of('%u', null)", "plain"),
    ] {
        let lines = format!("{lines}auth.pgsql.password_hash = {hash}\n");
        check_login(PLUGIN, lines, [query, ""], &client("u"), "in").await;
    }
}

#[tokio::test]
async fn columns_may_have_any_type_and_accounts_any_kind_of_password() {
    let mut server = Server::new();
    check_types(&server, server.port).await;
    server.sql("set password_encryption = md5; alter role broker password 'secret'");
    for method in ["md5", "password", "trust"] {
        let rules = format!("local all all trust\nhost all all 127.0.0.1/32 {method}\n");
        std::fs::write(server.path("data/pg_hba.conf"), rules).unwrap();
        server.stop("fast");
        server.start();
        check_login(PLUGIN, settings(server.port) + AUTH, ["", ""], &client("u"), "in").await;
    }
}

#[tokio::test]
async fn the_second_server_answers_while_the_first_is_in_trouble() {
    let [first, second] = [Server::new(), Server::new()];
    let function = "create function hash(code text) returns text language plpgsql as";
    first.sql(&format!(
        "{function} $$ begin if code = 'hang' then perform pg_sleep(3600); end if; raise using errcode = code; end $$"
    ));
    second.sql(&format!("{function} $$ begin return 'p'; end $$"));
    let lines = settings(first.port) + AUTH;
    let faults = [
        ("select hash('disk_full')", "server"),
        ("select pg_terminate_backend(pg_backend_pid())", "server"),
        ("select hash('hang')\nauth.pgsql.query_timeout = 100ms", "server"),
        ("select 'p' from missing", "query"),
        ("select rolpassword from pg_authid", "query"),
        ("select hash('raise_exception')", "client"),
        ("select (select password from mqtt_user)", "client"),
    ];
    check_kinds_of_faults(PLUGIN, &lines, &faults).await;
    let both = format!("{lines}auth.pgsql.server = 127.0.0.1:{},127.0.0.1:{}\n", first.port, second.port);
    for trouble in ["hang", "out_of_memory", "query_canceled", "lock_not_available", "io_error", "40001"] {
        check_login(PLUGIN, both.clone(), ["select hash('%u')", ""], &client(trouble), "in").await;
    }
}
