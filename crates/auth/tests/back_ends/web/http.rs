//! Authentication and ACL by a web service.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::{BackEnd, Denial, Grant, LoginAnswer};
use connectors::Fault;
use futures_util::FutureExt;
use model::access::{Operation, Verdict};

use super::service::{Reaction, Service};
use super::{client, example};
use crate::process::nginx;
use crate::process::{Process, certificates, free_port};
use crate::requests::{eventually, login_in_time, within};

fn open(dir: &Path, lines: &str) -> Arc<dyn BackEnd> {
    super::open(dir, "emqx_auth_http", lines).unwrap()
}

/// Settings with a path for each of the three requests.
fn conf(url: &str, login: &str, superuser: &str, acl: &str) -> String {
    format!(
        "auth.http.auth_req.url = {url}{login}\nauth.http.auth_req.params = u=%u,p=%P\n\
         auth.http.super_req.url = {url}{superuser}\nauth.http.super_req.params = u=%u\n\
         auth.http.acl_req.url = {url}{acl}\nauth.http.acl_req.params = t=%t\n"
    )
}

async fn login(back_end: &dyn BackEnd) -> Result<LoginAnswer, Fault> {
    back_end.login(&client(Some("joe")), Some(b"secret")).await
}

fn allowed() -> Result<LoginAnswer, Fault> {
    Ok(LoginAnswer::Allow(Grant::default()))
}

#[tokio::test]
async fn each_status_of_nginx_has_the_meaning_of_4_4() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let statuses = [200, 201, 204, 301, 302, 400, 401, 403, 404, 429, 500, 502, 503, 504];
    let locations: String =
        statuses.iter().map(|status| format!("location = /{status} {{ return {status}; }}\n")).collect();
    let server = format!(
        "listen 127.0.0.1:{port}; location = /ignore {{ return 200 ignore; }}\n\
         location = /line {{ return 200 \"ignore\\n\"; }} {locations}"
    );
    let _nginx = nginx::start(dir.path(), port, &server);
    let url = format!("http://127.0.0.1:{port}/");
    use Denial::{BadUserNameOrPassword, Banned, NotAuthorized, ServerBusy, ServerUnavailable};
    use Verdict::{Allow, Deny};
    // `None` is a fault: the chain decides, and the client may come again.
    let cases = [
        ("200", Some(LoginAnswer::Allow(Grant::default())), Some(Some(Allow))),
        ("line", Some(LoginAnswer::Unknown), Some(None)),
        ("ignore", Some(LoginAnswer::Unknown), Some(None)),
        ("400", Some(LoginAnswer::Deny(BadUserNameOrPassword)), Some(Some(Deny))),
        ("401", Some(LoginAnswer::Deny(BadUserNameOrPassword)), Some(Some(Deny))),
        ("403", Some(LoginAnswer::Deny(NotAuthorized)), Some(Some(Deny))),
        ("429", Some(LoginAnswer::Deny(Banned)), Some(Some(Deny))),
        ("504", Some(LoginAnswer::Deny(ServerBusy)), None),
        ("502", None, None),
        ("503", None, None),
        ("201", Some(LoginAnswer::Deny(ServerUnavailable)), Some(Some(Deny))),
        ("204", Some(LoginAnswer::Deny(ServerUnavailable)), Some(Some(Deny))),
        ("301", Some(LoginAnswer::Deny(ServerUnavailable)), Some(Some(Deny))),
        ("302", Some(LoginAnswer::Deny(ServerUnavailable)), Some(Some(Deny))),
        ("404", Some(LoginAnswer::Deny(ServerUnavailable)), Some(Some(Deny))),
        ("500", Some(LoginAnswer::Deny(ServerUnavailable)), Some(Some(Deny))),
    ];
    for (path, expected, acl) in cases {
        let back_end = open(dir.path(), &conf(&url, path, "403", path));
        assert!(back_end.has_acl());
        // The second round uses the connection of the first.
        for _ in 0..2 {
            assert_eq!(login(&*back_end).await.ok(), expected, "{path}");
            let answer = back_end.authorize(&client(None), Operation::PUBLISH, "a").await;
            assert_eq!(answer.ok(), acl, "{path}");
        }
        let back_end = open(dir.path(), &conf(&url, "200", path, "200"));
        let is_superuser = path == "200";
        let grant = Grant { is_superuser, ..Grant::default() };
        assert_eq!(login(&*back_end).await, Ok(LoginAnswer::Allow(grant)), "{path}");
    }
    let back_end = open(dir.path(), &conf(&url, "503", "200", "200"));
    let why = login(&*back_end).await.unwrap_err().reason().to_owned();
    assert_eq!(why, format!("http://127.0.0.1:{port}/****** answered 503 Service Unavailable"));
}

#[tokio::test]
async fn a_verdict_in_the_body_counts_for_all_three_requests() {
    let (denied, passed) = (LoginAnswer::Deny(Denial::NotAuthorized), LoginAnswer::Unknown);
    let admitted = LoginAnswer::Allow(Grant::default());
    for (body, expected, verdict, is_superuser) in [
        (r#"{"result":"deny","is_superuser":true}"#, &denied, Some(Verdict::Deny), false),
        (r#"{"result":false}"#, &denied, Some(Verdict::Deny), false),
        ("result=deny", &denied, Some(Verdict::Deny), false),
        (r#"{"result":"ignore"}"#, &passed, None, false),
        (r#"{"result":"allow","is_superuser":false}"#, &admitted, Some(Verdict::Allow), false),
        (r#"{"result":"allow","is_superuser":true}"#, &admitted, Some(Verdict::Allow), true),
        (r#"{"result":"ok"}"#, &admitted, Some(Verdict::Allow), true),
    ] {
        let service = Service::start(move |path, _| match path {
            "/yes" => Reaction::Answer("200 OK", String::new()),
            "/no" => Reaction::Answer("403 Forbidden", r#"{"result":"allow"}"#.to_owned()),
            _ => Reaction::Answer("200 OK", body.to_owned()),
        })
        .await;
        let (dir, url) = (tempfile::tempdir().unwrap(), format!("http://127.0.0.1:{}/", service.port));
        let back_end = open(dir.path(), &conf(&url, "body", "no", "body"));
        assert_eq!(login(&*back_end).await.as_ref(), Ok(expected), "{body}");
        assert_eq!(back_end.authorize(&client(None), Operation::PUBLISH, "a").await, Ok(verdict), "{body}");
        let back_end = open(dir.path(), &conf(&url, "yes", "body", "yes"));
        let grant = Grant { is_superuser, ..Grant::default() };
        assert_eq!(login(&*back_end).await, Ok(LoginAnswer::Allow(grant)), "{body}");
    }
}

#[tokio::test]
async fn a_compressed_answer_counts_and_an_unreadable_one_admits_nobody() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let server = format!(
        r#"listen 127.0.0.1:{port}; gzip on; gzip_min_length 1; gzip_types *;
        location = /yes {{ return 200 '{{"result":"allow"}}'; }} location = /no {{ return 200 '{{"result":"deny"}}'; }}
        location = /br {{ gzip off; add_header Content-Encoding br; return 200 unreadable; }}"#
    );
    let _nginx = nginx::start(dir.path(), port, &server);
    let headers = ["auth", "super", "acl"].map(|it| format!("\nauth.http.{it}_req.headers.accept_encoding = gzip"));
    let open_with = |login, others| {
        open(dir.path(), &(conf(&format!("http://127.0.0.1:{port}/"), login, others, others) + &headers.concat()))
    };
    for (path, expected, verdict) in [
        ("yes", Some(LoginAnswer::Allow(Grant { is_superuser: true, ..Grant::default() })), Some(Some(Verdict::Allow))),
        ("no", Some(LoginAnswer::Deny(Denial::NotAuthorized)), Some(Some(Verdict::Deny))),
        ("br", None, None),
    ] {
        let back_end = open_with(path, path);
        assert_eq!(login(&*back_end).await.ok(), expected, "{path}");
        assert_eq!(back_end.authorize(&client(None), Operation::PUBLISH, "a").await.ok(), verdict, "{path}");
        let grant = Grant { is_superuser: path == "yes", ..Grant::default() };
        assert_eq!(login(&*open_with("yes", path)).await, Ok(LoginAnswer::Allow(grant)), "{path}");
    }
}

#[tokio::test]
async fn a_service_may_be_away_for_a_while() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let server = format!("listen 127.0.0.1:{port}; location / {{ return 200; }}");
    let back_end = open(dir.path(), &conf(&format!("http://localhost:{port}/"), "", "no", ""));
    let expected = || Ok(LoginAnswer::Allow(Grant { is_superuser: true, ..Grant::default() }));
    assert!(login(&*back_end).await.unwrap_err().reason().contains("cannot be reached: Connection refused"));
    let running = nginx::start(dir.path(), port, &server);
    assert_eq!(login(&*back_end).await, expected());
    drop(running);
    assert!(login(&*back_end).await.is_err());
    let running = nginx::start(dir.path(), port, &server);
    assert_eq!(login(&*back_end).await, expected());
    // The connections of before the restart are still in the pool.
    drop(running);
    let _nginx = nginx::start(dir.path(), port, &server);
    assert_eq!(login(&*back_end).await, expected());
}

#[tokio::test]
async fn certificates_are_checked_if_the_settings_say_so() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    certificates(path);
    for (certificate, authority, other) in [("self", "self", "ca"), ("server", "ca", "self")] {
        let port = free_port();
        let server = format!(
            "listen 127.0.0.1:{port} ssl; ssl_certificate {certificate}.pem; ssl_certificate_key key.pem;\n\
             location / {{ return 200; }} location /no {{ return 403; }}"
        );
        let _nginx = nginx::start(path, port, &server);
        let verify =
            |authority: &str| format!("auth.http.ssl.verify = true\nauth.http.ssl.cacertfile = {authority}.pem\n");
        let named = |name: &str| format!("auth.http.ssl.server_name_indication = {name}\n");
        let cases = [
            ("localhost", String::new(), Some("certificate")),
            ("localhost", "auth.http.ssl.verify = false\n".to_owned(), None),
            ("localhost", verify(authority), None),
            ("localhost", verify(other), Some("certificate")),
            ("localhost", "auth.http.ssl.verify = true\n".to_owned(), Some("certificate")),
            ("127.0.0.1", verify(authority), Some("certificate")),
            ("127.0.0.1", verify(authority) + &named("localhost"), None),
            ("127.0.0.1", verify(authority) + &named("disable"), None),
            ("localhost", verify(authority) + &named("other"), Some("certificate")),
        ];
        for (host, tls, fault) in cases {
            let back_end = open(path, &(conf(&format!("https://{host}:{port}/"), "", "no", "") + &tls));
            let answer = login(&*back_end).await;
            match fault {
                None => assert_eq!(answer, allowed(), "{certificate} {host} {tls}"),
                Some(word) => {
                    let why = answer.unwrap_err().reason().to_owned();
                    assert!(why.contains(word) && why.contains("TLS failed"), "{certificate} {host} {tls}: {why}");
                }
            }
        }
    }

    let port = free_port();
    let server = format!(
        "listen 127.0.0.1:{port} ssl; ssl_certificate self.pem; ssl_certificate_key key.pem;\n\
         ssl_verify_client on; ssl_client_certificate ca.pem; location / {{ return 200; }}"
    );
    let _nginx = nginx::start(path, port, &server);
    let lines = format!("auth.http.auth_req.url = https://127.0.0.1:{port}/\n");
    assert!(login(&*open(path, &lines)).await.unwrap_err().reason().contains("certificate is refused"));
    let lines = lines + "auth.http.ssl.verify = false\n";
    let answer = login(&*open(path, &lines)).await;
    assert_eq!(answer, Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword)), "nginx says 400");
    let own = "auth.http.ssl.certfile = ca.pem\nauth.http.ssl.keyfile = key.pem\n";
    assert_eq!(login(&*open(path, &(lines + own))).await, allowed());

    // A server that accepts connections, but never says a word.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}/", silent.local_addr().unwrap());
    let lines = format!("auth.http.auth_req.url = {url}\nauth.http.connect_timeout = 200ms\n");
    let why = login(&*open(path, &lines)).await.unwrap_err().reason().to_owned();
    assert_eq!(why, format!("{url} took no connection within 200ms"));

    let missing = "auth.http.auth_req.url = https://localhost/\nauth.http.ssl.certfile = no.pem\nauth.http.ssl.keyfile = no.key\n";
    let why = super::open(path, "emqx_auth_http", missing).err().unwrap();
    assert!(why.contains("auth.http.auth_req.url") && why.contains("no.pem"), "{why}");
}

#[tokio::test]
async fn a_login_in_the_url_is_sent_unless_a_header_is_set() {
    let service = Service::start(|_, _| Reaction::Answer("200 OK", String::new())).await;
    let dir = tempfile::tempdir().unwrap();
    let port = service.port;
    let url =
        format!("auth.http.auth_req.url = http://u:p%40@127.0.0.1:{port}/a@b\nauth.http.auth_req.params = u=%u\n");
    for (line, expected) in
        [("", "Basic dTpwQA=="), ("auth.http.auth_req.headers.authorization = Bearer t\n", "Bearer t")]
    {
        assert_eq!(login(&*open(dir.path(), &(url.clone() + line))).await, allowed());
        let request = service.requests.lock().pop().unwrap();
        assert!(request.lines().filter_map(|line| line.strip_prefix("authorization: ")).eq([expected]), "{request}");
    }
}

#[tokio::test]
async fn requests_look_as_in_4_4() {
    let service = Service::start(|_, _| Reaction::Answer("200 OK", String::new())).await;
    let dir = tempfile::tempdir().unwrap();
    let port = service.port;
    let all = "u=%u,c=%c,P=%P,a=%a,r=%r,p=%p,C=%C,d=%d,m=%m,A=%A,t=%t,x=x-%u,Ä=é b";
    let lines = format!(
        "auth.http.auth_req.url = http://user:hidden@127.0.0.1:{port}/login?key=1\nauth.http.auth_req.params = {all}\n\
         auth.http.auth_req.headers.x_api_key = hidden\n\
         auth.http.acl_req.url = http://127.0.0.1:{port}/right?key=1\nauth.http.acl_req.params = {all}\n"
    );
    let form = "auth.http.auth_req.headers.content_type = application/x-www-form-urlencoded\n";
    let json = "auth.http.auth_req.headers.Content_Type = application/json\nauth.http.acl_req.headers.content-type = application/json\n";
    let get = "auth.http.auth_req.method = get\nauth.http.acl_req.method = get\nauth.http.auth_req.headers.content-type = application/json\n";
    let odd = "a\"b\\ c,+&=%u*ü";
    let mut full = client(Some(odd));
    full.peer = "[2001:db8::1]:5".parse().unwrap();
    full.common_name = Some("n".into());
    full.subject = Some("CN=n,O=o".into());
    full.mountpoint = Some("m/".into());
    let last = || service.requests.lock().last().unwrap().clone();
    let body = || last().split_once("\r\n\r\n").unwrap().1.to_owned();

    let back_end = open(dir.path(), &(lines.clone() + form));
    assert_eq!(back_end.login(&client(None), None).await, allowed());
    let expected = "u=undefined&c=pump+7&P=undefined&a=192.0.2.7&r=mqtt&p=1883&C=null&d=null&m=undefined&A=null&t=null&x=x-%25u&%C3%84=%C3%A9+b";
    let head = format!(
        "POST /login?key=1 HTTP/1.1\r\nhost: 127.0.0.1:{port}\r\ncontent-type: application/x-www-form-urlencoded\r\n\
         authorization: Basic dXNlcjpoaWRkZW4=\r\nx-api_key: hidden\r\ncontent-length: {}\r\n\r\n{expected}",
        expected.len()
    );
    assert_eq!(last(), head);
    assert_eq!(back_end.login(&full, Some(b"\xff ")).await, allowed());
    let names = "u=a%22b%5C+c%2C%2B%26%3D%25u%2A%C3%BC&c=pump+7&P=%FF+&a=2001%3Adb8%3A%3A1&r=mqtt&p=1883&C=n&d=CN%3Dn%2CO%3Do&m=m%2F&";
    assert!(body().starts_with(names), "{}", body());
    assert_eq!(back_end.authorize(&full, Operation::SUBSCRIBE, "a/#").await, Ok(Some(Verdict::Allow)));
    assert!(body().contains("&P=null&") && body().contains("&A=1&t=a%2F%23&"), "{}", body());

    let back_end = open(dir.path(), &(lines.clone() + json));
    assert_eq!(back_end.login(&full, Some(b"1")).await, allowed());
    let start = r#"{"u":"a\"b\\ c,+&=%u*ü","c":"pump 7","P":"1","a":"2001:db8::1","r":"mqtt","p":"1883","C":"n","d":"CN=n,O=o","m":"m/","A":"null","t":"null","#;
    assert_eq!(body(), format!(r#"{start}"x":"x-%u","Ä":"é b"}}"#));
    assert_eq!(back_end.authorize(&full, Operation::PUBLISH, "\"").await, Ok(Some(Verdict::Allow)));
    assert!(body().contains(r#""A":"2","t":"\"","#), "{}", body());
    let before = service.requests.lock().len();
    let answer = back_end.login(&full, Some(b"\xff")).await;
    assert_eq!(answer, Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword)));
    assert_eq!(service.requests.lock().len(), before, "JSON has no such text, so the service is not asked");

    let back_end = open(dir.path(), &(lines + get));
    assert_eq!(back_end.login(&client(Some(odd)), Some(b"1")).await, allowed());
    assert!(last().starts_with("GET /login?key=1?u=a%22b%5C+c%2C%2B%26%3D%25u%2A%C3%BC&c=pump+7&P=1&"), "{}", last());
    assert!(!last().contains("content-type") && body().is_empty(), "{}", last());

    let url = format!("http://127.0.0.1:{port}");
    let mut lines = format!("auth.http.auth_req.url = {url}\n");
    for (request, param) in [("super_req", "p=%P"), ("acl_req", "t=%t")] {
        lines += &format!(
            "auth.http.{request}.url = {url}/{request}\nauth.http.{request}.method = get\n\
             auth.http.{request}.headers.x = of {request}\nauth.http.{request}.params = {param}\n"
        );
    }
    let back_end = open(dir.path(), &lines);
    let superuser = LoginAnswer::Allow(Grant { is_superuser: true, ..Grant::default() });
    assert_eq!(login(&*back_end).await, Ok(superuser));
    let rest = |request: &str| format!(" HTTP/1.1\r\nhost: 127.0.0.1:{port}\r\nx: of {request}\r\n\r\n");
    assert_eq!(last(), format!("GET /super_req?p=secret{}", rest("super_req")));
    assert_eq!(back_end.authorize(&full, Operation::PUBLISH, "a b").await, Ok(Some(Verdict::Allow)));
    assert_eq!(last(), format!("GET /acl_req?t=a+b{}", rest("acl_req")));
}

#[tokio::test]
async fn odd_answers_are_refused_and_name_the_cause() {
    let service = Service::start(|path, number| {
        let ok = |body: &str| Reaction::Answer("200 OK", body.to_owned());
        match path {
            "/mount" => ok(r#"{"mountpoint":"t1/%c/","more":1}"#),
            "/wild" => ok(r#"{"mountpoint":"+/"}"#),
            "/number" => ok(r#"{"mountpoint":1}"#),
            "/hang" => Reaction::Hang,
            "/cut" => Reaction::Cut,
            "/second" if number % 2 == 0 => Reaction::Cut,
            "/rubbish" => Reaction::Answer("nothing", String::new()),
            _ => ok(""),
        }
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let url = format!("http://127.0.0.1:{}/", service.port);
    let limited = |login: &str, superuser: &str, limit: &str| {
        let more = format!("auth.http.timeout = {limit}\nauth.http.pool_size = 1\n");
        open(dir.path(), &(conf(&url, login, superuser, "hang") + &more))
    };
    let back_end = |login: &str, superuser: &str| {
        limited(login, superuser, if [login, superuser].contains(&"hang") { "300" } else { "1m" })
    };
    let granted = |mountpoint: Option<&str>| {
        let mountpoint = mountpoint.map(str::to_owned);
        Ok(LoginAnswer::Allow(Grant { is_superuser: true, mountpoint, ..Grant::default() }))
    };
    assert_eq!(login(&*back_end("mount", "")).await, granted(Some("t1/%c/")));
    assert_eq!(login(&*back_end("number", "")).await, granted(None));
    assert_eq!(login(&*back_end("wild", "")).await, Ok(LoginAnswer::Deny(Denial::NotAuthorized)));
    // A good login stays one if nobody can tell whether the client is a superuser.
    assert_eq!(login(&*back_end("", "cut")).await, allowed());
    assert_eq!(login_in_time(&*back_end("", "hang"), &client(Some("joe")), Some("secret")).await, "in");
    for (path, cause) in [
        ("hang", "gave no answer within 300ms"),
        ("cut", "gave no valid answer: connection closed before message completed"),
        ("rubbish", "gave no valid answer: invalid HTTP"),
    ] {
        let why = login(&*back_end(path, "")).await.unwrap_err().reason().to_owned();
        assert!(why.starts_with(&format!("{url}****** {cause}")), "{path}: {why}");
    }
    // A connection that the service closes costs a new attempt, not the login.
    let closing = back_end("second", "no");
    service.requests.lock().clear();
    for _ in 0..4 {
        assert_eq!(login(&*closing).await, granted(None));
    }
    // A request that hangs ends in time, and the next one gets a new connection.
    let hanging = limited("", "", "300");
    assert!(within(3, hanging.authorize(&client(None), Operation::PUBLISH, "a")).await.is_err());
    eventually("a login in time", async || login(&*hanging).await == granted(None)).await;
    // Neither a connection nor its task outlives the back end.
    drop((hanging, closing));
    eventually("the end of the connections", async || service.open.load(Ordering::Relaxed) == 0).await;
}

#[tokio::test]
async fn a_slow_service_answers_one_after_the_other() {
    let service = Service::start(|_, _| Reaction::Late(Duration::from_millis(50))).await;
    let dir = tempfile::tempdir().unwrap();
    let limited = |limit: &str| {
        let url = format!("http://127.0.0.1:{}/", service.port);
        open(
            dir.path(),
            &format!("auth.http.auth_req.url = {url}\nauth.http.timeout = {limit}\nauth.http.pool_size = 1\n"),
        )
    };
    // The time limit does not run while a login waits for the connection. The first one keeps that, as it is not polled again.
    let back_end = limited("1s");
    let (mut first, mut second) = (Box::pin(login(&*back_end)), Box::pin(login(&*back_end)));
    assert_eq!((first.as_mut().now_or_never(), second.as_mut().now_or_never()), (None, None));
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert_eq!(second.as_mut().now_or_never(), None);
    drop(first);
    assert_eq!(second.now_or_never(), None, "its time has only just begun");

    let back_end = limited("1m");
    let logins: Vec<_> = (0..6)
        .map(|_| {
            let back_end = back_end.clone();
            tokio::spawn(async move { login(&*back_end).await })
        })
        .collect();
    for login in logins {
        assert_eq!(login.await.unwrap(), allowed());
    }
}

#[tokio::test]
async fn many_logins_share_a_few_connections() {
    let service = Service::start(|_, _| Reaction::Answer("200 OK", String::new())).await;
    let dir = tempfile::tempdir().unwrap();
    let lines = format!(
        "auth.http.auth_req.url = http://127.0.0.1:{}/\nauth.http.auth_req.params = c=%c\nauth.http.pool_size = 3\n",
        service.port
    );
    let back_end = open(dir.path(), &lines);
    assert!(!back_end.has_acl());
    let logins: Vec<_> = (0..500)
        .map(|_| {
            let back_end = back_end.clone();
            tokio::spawn(async move { login(&*back_end).await })
        })
        .collect();
    for login in logins {
        assert_eq!(login.await.unwrap(), allowed());
    }
    assert_eq!(service.requests.lock().len(), 500);
    assert_eq!(service.connections.load(Ordering::Relaxed), 3);
}

#[test]
fn settings_without_a_sense_stop_the_start_and_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let url = "auth.http.auth_req.url = http://h/\n";
    for (line, cause) in [
        ("auth.http.auth_req.url = h/auth", "auth.http.auth_req.url invalid, must begin with http:// or https://"),
        ("auth.http.auth_req.url = http://", "auth.http.auth_req.url"),
        ("auth.http.auth_req.params = a", "auth.http.auth_req.params invalid, must be a list of NAME=VALUE"),
        ("auth.http.auth_req.headers.content_type = text/plain", "must be application/x-www-form-urlencoded or"),
        (
            "auth.http.auth_req.headers.content_length = 5",
            "auth.http.auth_req.headers.content_length invalid, is set by the node",
        ),
        ("auth.http.auth_req.headers.x = a\tb\u{1}", "auth.http.auth_req.url: header x: failed to parse header value"),
        ("auth.http.pool_size = 0", "auth.http.pool_size invalid, must be at least 1"),
        ("auth.http.timeout = 0", "auth.http.timeout invalid, must be more than 0"),
    ] {
        let lines = if line.contains(".url") { line.to_owned() } else { format!("{url}{line}\n") };
        let why = super::open(dir.path(), "emqx_auth_http", &lines).err().unwrap_or_default();
        assert!(why.contains(cause), "{line}: {why}");
    }
}

#[tokio::test]
async fn the_example_of_the_manual_works() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let [program, lines] =
        ["python", "conf"].map(|language| example("Plugin for HTTP", language).replace("8099", &port.to_string()));
    std::fs::write(dir.path().join("service.py"), program).unwrap();
    let _service = Process::start("python3", &["service.py"], dir.path(), "service").listening(port);
    let back_end = open(dir.path(), &lines);
    let pump = client(Some("pump-7"));
    assert_eq!(back_end.login(&pump, Some(b"secret")).await, allowed());
    assert_eq!(back_end.login(&pump, Some(b"other")).await, Ok(LoginAnswer::Deny(Denial::NotAuthorized)));
    for (topic, verdict) in [("plant/pump-7/state", Verdict::Allow), ("plant/pump-8/state", Verdict::Deny)] {
        assert_eq!(back_end.authorize(&pump, Operation::PUBLISH, topic).await, Ok(Some(verdict)), "{topic}");
    }
}

#[tokio::test]
async fn the_status_decides_at_any_length() {
    let service = Service::start(|path, _| {
        let (kind, length) = path[1..].split_once('-').unwrap();
        let filler = "x".repeat(length.parse().unwrap());
        match kind {
            "yes" => Reaction::Answer("200 OK", filler),
            "no" => Reaction::Answer("403 Forbidden", filler),
            "headers" => Reaction::Answer(format!("403 Forbidden{}", "\r\nx: y".repeat(filler.len())).leak(), filler),
            "broken" => Reaction::Answer("403 Forbidden\r\ntransfer-encoding: chunked", filler),
            _ => Reaction::Answer("200 OK", format!(r#"{{"more":"{filler}","mountpoint":"m/"}}"#)),
        }
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let refused = Some(LoginAnswer::Deny(Denial::NotAuthorized));
    let mounted = LoginAnswer::Allow(Grant { mountpoint: Some("m/".into()), ..Grant::default() });
    for (path, expected, verdict) in [
        ("yes-100000", allowed().ok(), Verdict::Allow),
        ("yes-9000000", allowed().ok(), Verdict::Allow),
        ("no-100000", refused.clone(), Verdict::Deny),
        ("no-9000000", refused.clone(), Verdict::Deny),
        ("headers-300", refused.clone(), Verdict::Deny),
        ("broken-0", refused.clone(), Verdict::Deny),
        ("broken-5", refused, Verdict::Deny),
        ("json-100000", Some(mounted), Verdict::Allow),
        ("json-9000000", None, Verdict::Allow),
    ] {
        let url = format!("http://127.0.0.1:{}/{path}", service.port);
        let back_end = open(
            dir.path(),
            &format!("auth.http.auth_req.url = {url}\nauth.http.acl_req.url = {url}\nauth.http.timeout = 1m\n"),
        );
        for _ in 0..2 {
            let answer = login(&*back_end).await;
            assert!(!matches!(answer, Err(Fault::NoAnswer(_))), "{path}: {answer:?}");
            assert_eq!(answer.ok(), expected, "{path}");
        }
        assert_eq!(back_end.authorize(&client(None), Operation::PUBLISH, "a").await, Ok(Some(verdict)), "{path}");
    }
}
