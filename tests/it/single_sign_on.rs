//! Single sign-on: the checks of a login, the life of its session, and the limits towards the provider.

mod provider;

use std::net::TcpStream;
use std::time::Instant;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};

use self::provider::{DISCOVERY, Provider, new_key, parameter};
use crate::http_api::{Answer, DASHBOARD, exchange_with, send};
use crate::live;
use crate::node::{Node, cluster_with, until};

fn start(count: usize, more: &str) -> (Provider, Vec<Node>) {
    let provider = Provider::start();
    let lines = format!(
        "enable = on;issuer = {};client_id = mq;client_secret = s3cr3t;redirect_url = https://mq.example/broker/;\
         administrators = MQ admins;viewers = guests, staff{more}",
        provider.url
    );
    let nodes = cluster_with(count, |node| {
        let file = node.root.join("etc/plugins/emqx_dashboard.conf");
        let shipped = std::fs::read_to_string(&file).unwrap();
        std::fs::write(file, lines.split(';').fold(shipped, |text, line| text + "\ndashboard.sso." + line) + "\n")
            .unwrap();
    });
    (provider, nodes)
}

/// Sends a request with the cookie of an earlier answer.
fn ask(node: &Node, cookie: &str, request: &str, body: &Value) -> Answer {
    let stream = TcpStream::connect(("127.0.0.1", node.port(DASHBOARD))).unwrap();
    let header = format!("Cookie: {}\r\nX-Forwarded-Host: other.example", cookie.split(';').next().unwrap());
    exchange_with(stream, &header, &request.replacen(' ', " /api/v4/", 1), &body.to_string())
}

fn status(node: &Node, login: &Answer, request: &str) -> u16 {
    ask(node, &login.cookie, request, &json!({})).status
}

fn as_admin(node: &Node, request: &str, body: Value) -> Value {
    send(node, DASHBOARD, "admin:public", &request.replacen(' ', " /api/v4/", 1), &body.to_string()).json()
}

/// Returns the cookie of a new attempt, and the address at the provider.
fn begin(node: &Node) -> (String, String) {
    let answer = ask(node, "", "POST sso/login", &json!({}));
    let url = answer.json()["data"]["url"].as_str().expect(&answer.body).to_owned();
    (answer.cookie, url)
}

fn finish(node: &Node, cookie: &str, callback: &Value) -> Answer {
    let mut answer = None;
    until("the rate limit admits the code", || {
        answer.insert(ask(node, cookie, "POST sso/callback", callback)).status != 429
    });
    answer.unwrap()
}

fn log_in(provider: &Provider, node: &Node, claims: Value) -> Answer {
    let (cookie, url) = begin(node);
    finish(node, &cookie, &provider.authorize(&url, &claims))
}

#[track_caller]
fn is_refused(answer: &Answer, word: &str) {
    assert_eq!(answer.json(), json!({"message": word}));
    assert!(!answer.head.contains("emqx_dashboard"), "{}", answer.head);
}

#[test]
fn a_login_crosses_nodes_and_ends_on_all_of_them() {
    let (provider, nodes) = start(2, "");
    let (a, b) = (&nodes[0], &nodes[1]);
    assert!(as_admin(a, "GET security", json!({})).to_string().contains(r#"["admins","sso"]"#));
    let (cookie, url) = begin(a);
    assert_eq!(parameter(&url, "redirect_uri"), "https%3A%2F%2Fmq.example%2Fbroker%2F");
    assert!(cookie.starts_with("__Host-") && cookie.ends_with("HttpOnly; SameSite=Strict; Max-Age=600; Secure"));
    let callback = provider.authorize(&url, &json!({}));
    is_refused(&finish(b, "", &callback), "sso_wrong_state");
    is_refused(&finish(b, &begin(b).0, &callback), "sso_wrong_state");
    assert!(provider.bodies("/token").is_empty());
    let ann = finish(b, &cookie, &callback);
    assert_eq!(ann.json()["data"], json!({"username": "sso:ann@example.com", "role": "administrator"}));
    assert!(ann.cookie.ends_with("; Secure"));
    let challenge = openssl::sha::sha256(parameter(&provider.bodies("/token")[0], "code_verifier").as_bytes());
    assert_eq!(BASE64_URL_SAFE_NO_PAD.encode(challenge), parameter(&url, "code_challenge"));

    assert_eq!(status(a, &ann, "DELETE clients/c"), 200);
    let audit = as_admin(a, "GET audit", json!({}))["data"].take();
    let own: Vec<_> = audit.as_array().unwrap().iter().filter(|it| it["account"] == "sso:ann@example.com").collect();
    assert_eq!(own.len(), 2, "{audit}");
    assert!(own.iter().any(|it| it["details"]["items"] == json!([{"role": "administrator", "id": "id-7"}])), "{audit}");

    let statuses = |login: &Answer| [a, b].map(|node| status(node, login, "GET nodes"));
    live::set(a, "dashboard.sso.client_secret", "s3cr3t-2");
    assert_eq!(statuses(&ann), [200; 2]);
    status(a, &ann, "DELETE auth");
    assert_eq!(statuses(&ann), [401; 2]);
    for (key, values) in [("dashboard.sso.enable", ["off", "on"]), ("dashboard.sso.administrators", ["x", "MQ admins"])]
    {
        let ann = log_in(&provider, a, json!({}));
        assert_eq!(statuses(&ann), [200; 2]);
        for value in values {
            live::set(b, key, value);
            assert_eq!(statuses(&ann), [401; 2], "{key} = {value}");
        }
    }
    live::set(a, "dashboard.sso.session_lifetime", "1s");
    let ann = log_in(&provider, a, json!({}));
    assert_eq!(ann.json()["code"], 0);
    until("the session expires although it is used", || statuses(&ann) == [401; 2]);
    for path in ["GET audit", "GET settings", "GET settings/cluster", "GET settings/history"] {
        assert!(!as_admin(a, path, json!({})).to_string().contains("s3cr3t"), "{path}");
    }
}

#[test]
fn only_a_valid_token_with_a_matching_claim_gives_access() {
    let (provider, nodes) = start(1, "");
    let node = &nodes[0];
    live::set(node, "log.level", "debug");
    let login = |claims| log_in(&provider, node, claims);
    let wrong = json!([{"aud": "x"}, {"aud": ["mq", "x"]}, {"azp": "x"}, {"iss": "https://x.example"}, {"exp": 2}, {"nbf": 99_999_999_998_u64}, {"nonce": "x"}, {"nonce": null}]);
    for claims in wrong.as_array().unwrap() {
        is_refused(&login(claims.clone()), "sso_invalid_token");
    }
    provider.state().key = new_key();
    is_refused(&login(json!({})), "sso_invalid_token");
    provider.publish_key();
    assert_eq!(login(json!({})).json()["code"], 0, "a new key counts at once");
    for algorithm in ["none", "HS256"] {
        provider.state().algorithm = algorithm;
        is_refused(&login(json!({})), "sso_invalid_token");
    }
    provider.state().algorithm = "EdDSA";

    provider.answer("/me", json!({"sub": "id-7", "groups": "staff"}));
    is_refused(&login(json!({"groups": ["MQ"]})), "sso_no_access");
    assert_eq!(login(json!({"email_verified": false})).json()["data"]["username"], "sso:id-7");
    let viewer = login(json!({"groups": null, "email": "admin"}));
    assert_eq!(viewer.json()["data"], json!({"username": "sso:admin", "role": "viewer"}));
    let requests = ["GET clients", "GET users", "PUT change_pwd/admin", "POST sso/test"];
    assert_eq!(requests.map(|request| status(node, &viewer, request)), [200, 403, 403, 403]);
    provider.answer("/me", json!({"sub": "somebody else", "groups": "staff"}));
    is_refused(&login(json!({"groups": null})), "sso_provider_down");

    for (field, value) in [("access_token", "s3cr3t\n"), ("id_token", "s3cr3t")] {
        let (cookie, url) = begin(node);
        let callback = provider.authorize(&url, &json!({"groups": null}));
        provider.state().answers.get_mut("/token").unwrap().1[field] = json!(value);
        is_refused(&finish(node, &cookie, &callback), "sso_provider_down");
    }
    live::set(node, "dashboard.default_user.login", "sso:admin");
    assert_eq!(status(node, &viewer, "GET clients"), 401);
    is_refused(&login(json!({"email": "admin"})), "sso_no_access");
    node.logs("a local account has the name sso:admin");
    assert!(!node.console().contains("s3cr3t") && !node.console().contains("eyJ"), "{}", node.console());
}

#[test]
fn the_forms_of_real_providers_give_access() {
    let (provider, nodes) = start(1, ";client_secret = a+b/c=;tenant_claim = organization");
    let node = &nodes[0];
    node.ctl(&["tenants", "add", "acme"]).ok();
    let login = |claims: Value| {
        let (cookie, url) = begin(node);
        let callback = provider.authorize(&url, &claims);
        provider.state().answers.get_mut("/token").unwrap().1["expires_in"] = "3599".into();
        finish(node, &cookie, &callback)
    };
    let odd = json!({"aud": ["mq", "project"], "azp": "mq", "organization": {"acme": {"id": "42"}}, "address": "Main Street 1"});
    for client_login in ["client_secret=a%2Bb%2Fc%3D", "Basic bXE6YStiL2M9", "Basic bXE6YSUyQmIlMkZjJTNE"] {
        provider.state().client_login = client_login;
        assert_eq!(login(odd.clone()).json()["data"]["tenant"], "acme", "{client_login}");
    }
    provider.state().client_login = "another secret";
    is_refused(&login(odd.clone()), "sso_refused");
    node.logs("HTTP 403. Check the client id and the secret, or set dashboard.sso.client_auth_method");
    provider.state().client_login = "";

    let user_info = json!({"sub": "id-7", "iss": provider.url, "organization": "acme"});
    provider.answer("/me", provider.sign(&user_info).into());
    until("a signed UserInfo counts", || login(json!({})).json()["data"]["tenant"] == "acme");
    let published = provider.state().answers["/keys"].clone();
    provider.state().key = new_key();
    provider.publish_key();
    let own = provider.state().answers.insert("/keys", published).unwrap();
    provider.state().answers.insert("/keys?appid=mq", own);
    until("the key of the application counts", || login(odd.clone()).json()["code"] == 0);
    let signed = provider.sign(&user_info);
    provider.answer("/me", format!("{}.AAAA", signed.rsplit_once('.').unwrap().0).into());
    until("a forged UserInfo is refused", || login(json!({})).body.contains("sso_provider_down"));
}

#[test]
fn a_person_of_a_tenant_stays_inside_it_and_goes_with_it() {
    let (provider, nodes) = start(1, ";tenant_claim = org.name;platform_value = us");
    let node = &nodes[0];
    provider.answer("/me", json!({"sub": "id-7"}));
    let login = |name: Value| log_in(&provider, node, json!({"org": {"name": name}}));
    node.ctl(&["tenants", "add", "acme"]).ok();
    for name in [json!(null), json!(""), json!("bolt"), json!(["acme", "us"])] {
        is_refused(&login(name), "sso_no_access");
    }
    let (ann, staff) = (login(json!("acme")), login(json!("us")));
    let requests = ["GET clients", "GET nodes", "POST sso/test"];
    assert_eq!(requests.map(|request| status(node, &ann, request)), [200, 403, 403]);
    assert_eq!(requests.map(|request| status(node, &staff, request)), [200; 3]);
    assert_eq!(ask(node, "", "GET emqx_prometheus", &json!({})).status, 401, "the metrics name tenants");
    for (command, expected) in [("suspend", 401), ("resume", 200)] {
        node.ctl(&["tenants", command, "acme"]).ok();
        assert_eq!(status(node, &ann, "GET clients"), expected);
    }
    node.ctl(&["tenants", "delete", "acme", "--yes"]).ok();
    assert_eq!(status(node, &ann, "GET clients"), 401);
    until("the name is free", || as_admin(node, "POST tenants", json!({"name": "acme"}))["code"] == 0);
    assert_eq!(status(node, &ann, "GET clients"), 401, "this is another customer");
    node.ctl(&["tenants", "add", "us"]).ok();
    is_refused(&login(json!("us")), "sso_no_access");
}

#[test]
fn the_provider_gets_few_requests_and_local_accounts_do_not_wait_for_it() {
    let (provider, nodes) = start(1, "");
    let (node, began) = (&nodes[0], Instant::now());
    let refusal = json!({"error": "invalid_grant", "error_description": "s3cr3t-code is unknown"});
    provider.state().answers.insert("/token", ("400 Bad Request", refusal));
    for _ in 0..40 {
        let (cookie, url) = begin(node);
        let answer =
            ask(node, &cookie, "POST sso/callback", &json!({"code": "s3cr3t-code", "state": parameter(&url, "state")}));
        is_refused(&answer, if answer.status == 429 { "sso_busy" } else { "sso_refused" });
    }
    node.logs("invalid_grant (*** is unknown)");
    let seconds = began.elapsed().as_secs() as usize;
    assert!(provider.bodies(DISCOVERY).len() <= 1 + seconds / 5);
    assert!(provider.bodies("/token").len() <= 5 * (1 + seconds));

    provider.state().answers.clear();
    provider.state().requests.clear();
    live::set(node, "dashboard.sso.client_id", "new");
    std::thread::scope(|scope| {
        scope.spawn(|| is_refused(&ask(node, "", "POST sso/login", &json!({})), "sso_provider_down"));
        until("the provider hangs", || provider.bodies(DISCOVERY).len() == 1);
        let local = ask(node, "", "POST auth", &json!({"username": "admin", "password": "public"}));
        assert_eq!(status(node, &local, "GET nodes"), 200);
    });
    node.logs("no answer in time");
    assert!(!node.console().contains("s3cr3t"));
}

#[test]
fn a_test_shows_claims_and_faults_and_saves_nothing() {
    let (provider, nodes) = start(1, "");
    let node = &nodes[0];
    let test = |body| as_admin(node, "POST sso/test", body);
    provider.answer("/me", json!({"sub": "id-7", "team": "night"}));
    let set = json!({"dashboard.sso.role_claim": "team", "dashboard.sso.operators": "night"});
    let first = test(json!({"set": set}))["data"].take();
    let callback = provider.authorize(first["url"].as_str().unwrap(), &json!({}));
    let second = test(json!({"set": set, "attempt": first["attempt"], "callback": callback}))["data"].take();
    assert_eq!(second["person"]["role"], "operator", "{second}");
    assert_eq!(second["claims"]["user_info"], json!({"sub": "id-7", "team": "night"}));
    assert_eq!(log_in(&provider, node, json!({})).json()["data"]["role"], "administrator");

    let other = Provider::start();
    for (field, value, text) in [
        ("issuer", other.url.as_str(), "a stored secret does not follow"),
        ("client_secret", "file://etc/emqx.conf", "takes only certificates"),
        ("redirect_url", "https://mq.example/broker", "must end with a slash"),
        ("client_id", "", "single sign-on needs it"),
        ("platform_value", "us", "needs dashboard.sso.tenant_claim"),
    ] {
        for request in ["POST sso/test", "PUT settings"] {
            let answer = as_admin(node, request, json!({"set": {format!("dashboard.sso.{field}"): value}}));
            assert!(answer["message"].to_string().contains(text), "{request} {field}: {answer}");
        }
    }
    node.ctl(&["conf", "set", "dashboard.sso.issuer", "http://localhost.example"]).has("needs https");
    let mut scripted = provider.description();
    scripted["authorization_endpoint"] = json!("javascript:x");
    for (answer, text) in [
        (("302 Found\r\nlocation: /keys", json!({})), "the answer is 302"),
        (("200 OK", json!("x".repeat((1 << 20) + 1))), "longer than 1 MB"),
        (("200 OK", other.description()), "unexpected issuer"),
        (("200 OK", scripted), "an endpoint without https"),
    ] {
        provider.state().answers.insert(DISCOVERY, answer);
        let answer = test(json!({}));
        assert!(answer["data"]["cause"].to_string().contains(text), "{answer}");
    }
    let set = json!({"dashboard.sso.issuer": other.url, "dashboard.sso.client_secret": "typed"});
    assert_eq!(as_admin(node, "PUT settings", json!({"set": set}))["code"], 0);
    let unset = |keys: &[&str]| as_admin(node, "PUT settings", json!({"unset": keys}))["code"].take();
    assert_eq!(unset(&["dashboard.sso.client_secret"]), 400, "the secret of the file would go to the other issuer");
    assert_eq!(unset(&["dashboard.sso.client_secret", "dashboard.sso.issuer"]), 0);
    assert!(other.state().requests.is_empty());
}

#[test]
fn names_with_commas_and_odd_claims_work_and_a_refusal_is_audited() {
    let (provider, nodes) = start(1, r#";operators = "Ops, Paris, night", day"#);
    let node = &nodes[0];
    provider.answer("/me", json!({"sub": "id-7", "groups": "Ops, Paris, night", "address": "here", "phone_number": 1}));
    assert_eq!(log_in(&provider, node, json!({"groups": null})).json()["data"]["role"], "operator");
    for _ in 0..2 {
        is_refused(&log_in(&provider, node, json!({"groups": "Paris"})), "sso_no_access");
    }
    let audit = as_admin(node, "GET audit", json!({}))["data"].take();
    let refused =
        audit.as_array().unwrap().iter().filter(|it| it["account"] == "sso:ann@example.com" && it["code"] != 0);
    let details: Vec<_> = refused.map(|it| it["details"]["items"][0].clone()).collect();
    assert_eq!(details, [json!({"id": "id-7", "reason": "no value of the claim groups has a role"})]);

    let test = |set: Value| as_admin(node, "POST sso/test", json!({"set": set}))["data"]["cause"].to_string();
    let [slash, document] = ["/", DISCOVERY].map(|end| format!("{}{end}", provider.url));
    assert!(test(json!({"dashboard.sso.issuer": slash})).contains("unexpected issuer"), "a slash needs no new secret");
    assert!(test(json!({"dashboard.sso.issuer": document, "dashboard.sso.client_secret": "x"})).contains("must end"));
}

#[test]
fn an_undo_takes_no_secret_to_another_server() {
    let (provider, nodes) = start(1, "");
    let (node, other) = (&nodes[0], Provider::start());
    let set = |set: Value| {
        let answer = as_admin(node, "PUT settings", json!({"set": set}));
        answer["data"]["id"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()
    };
    let undo = |id: &str| as_admin(node, "POST settings/undo", json!({"id": id}));
    let stays = |id: &str| assert!(undo(id)["message"].to_string().contains("a stored secret does not follow"));
    let [first, second] = ["1", "2"].map(|secret| json!({"authorization": secret}).to_string());
    set(json!({"auth.source.a.type": "http", "auth.source.a.url": provider.url}));
    set(json!({"auth.source.a.headers": json!({"authorization": "0"}).to_string()}));
    for (server, secret) in
        [("dashboard.sso.issuer", "dashboard.sso.client_secret"), ("auth.source.a.url", "auth.source.a.headers")]
    {
        let replaced = set(json!({secret: first}));
        let moved = set(json!({server: other.url, secret: first}));
        stays(&replaced);
        let rotated = set(json!({secret: second}));
        stays(&moved);
        node.ctl(&["conf", "undo", &moved, "--dry-run"]).ok();
        for id in [rotated, moved, replaced] {
            assert_eq!(undo(&id)["code"], 0, "{secret}: the reverse order is safe");
        }
    }
}

#[test]
fn one_address_cannot_take_all_places_at_a_slow_provider() {
    let (provider, nodes) = start(1, "");
    let node = &nodes[0];
    node.ctl(&["conf", "set", "node.trusted_proxies", "127.0.0.1"]).ok();
    let (cookie, url) = begin(node);
    let callback = json!({"code": "x", "state": parameter(&url, "state")});
    std::thread::scope(|scope| {
        for count in 1..=8 {
            scope.spawn(|| is_refused(&finish(node, &cookie, &callback), "sso_provider_down"));
            until("the provider has the code", || provider.bodies("/token").len() == count);
        }
        until("the address has no place left", || {
            ask(node, "", "POST sso/login", &json!({})).body.contains("sso_busy")
        });
        let stream = TcpStream::connect(("127.0.0.1", node.port(DASHBOARD))).unwrap();
        let other = exchange_with(stream, "X-Forwarded-For: 10.0.0.1", "POST /api/v4/sso/login", "{}");
        assert_eq!(other.json()["code"], 0);
    });
}
