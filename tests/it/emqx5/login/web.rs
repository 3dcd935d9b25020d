//! Web services and tokens.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use super::{BAD_PASSWORD, NOT_AUTHORIZED, login, may_publish};
use crate::authority::Authority;
use crate::carriers::{client_config, tls};
use crate::client::Connect;
use crate::emqx5::api::Api;
use crate::emqx5::installation;
use crate::node::{Node, until};
use crate::process::{Process, free_port, openssl};
use crate::wire::Wire;

/// `/login` and `/acl` are those of the installations. `/echo` answers as its parameter `say` tells: `STATUS|TYPE|BODY`.
const SERVICE: &str = r#"
import json, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        url, text = urlsplit(self.path), self.rfile.read(int(self.headers["content-length"] or 0)).decode()
        asked = json.loads(text) if self.headers["content-type"] == "application/json" else dict(parse_qsl(text or url.query))
        with open("last.json", "w") as last:
            json.dump({"path": url.path, "asked": asked, "header": self.headers["x-shared"]}, last)
        is_allowed = asked.get("password") == "secret" or asked.get("topic", "").startswith("plant/")
        said = '200|json|{"result": "%s"}' % ("allow" if is_allowed else "deny")
        if url.path == "/keys":
            said = '200|json|{"keys": [{"kty": "oct", "k": "b2YtdGhlLXNldA"}]}' if self.headers["x-shared"] else "401||"
        status, kind, body = (asked["say"] if url.path == "/echo" else said).split("|")
        self.send_response(int(status))
        if kind:
            self.send_header("content-type", "application/" + kind)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    do_GET = do_POST

ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Service).serve_forever()
"#;

pub(super) fn service(node: &Node, port: u16) -> Process {
    Process::start("python3", &["-c", SERVICE, &port.to_string()], &node.root, "service").listening(port)
}

pub(super) fn last_request(node: &Node) -> Value {
    serde_json::from_slice(&fs::read(node.root.join("last.json")).unwrap()).unwrap()
}

/// Starts a node and the service, whose address is `SERVICE` in the configuration.
fn with_service(conf: &str) -> (Node, Process) {
    let (mut node, port) = (installation::new(), free_port());
    installation::write(&node, "etc/emqx.conf", &conf.replace("SERVICE", &format!("http://127.0.0.1:{port}")));
    let service = service(&node, port);
    node.start();
    (node, service)
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

#[test]
fn an_installation_with_a_web_service_goes_on() {
    let port = free_port();
    let mut node = installation::from_input("03-http-service", &[(8099, port)]);
    let _service = service(&node, port);
    node.start();
    assert_eq!(login(&node, "a\"b", "wrong"), NOT_AUTHORIZED);
    let asked = json!({"username": "a\"b", "password": "wrong", "clientid": "device"});
    assert_eq!(last_request(&node), json!({"path": "/login", "asked": asked, "header": "example"}));
    assert_eq!(node.connect("nobody").refused(), NOT_AUTHORIZED);
    let mut client = node.connect("c").login("u", "secret").open();
    assert!(may_publish(&mut client, "plant/a"));
    client.send_publish("other", b"x", 0, false, vec![]);
    assert_eq!(client.ended(), Some(NOT_AUTHORIZED));
}

#[test]
fn the_result_of_an_answer_decides_and_all_else_passes_on() {
    let (node, mut service) = with_service(
        r#"authentication = [
             { mechanism = password_based, backend = http, method = get, url = "SERVICE/echo", body.say = "${password}"
               body.user = "${username}" }
             { mechanism = password_based, backend = built_in_database, bootstrap_file = "etc/none.csv" }
           ]
           authorization { no_match = deny, cache.enable = false, sources = [
             { type = http, method = post, url = "SERVICE/echo", body.say = "${username}"
               headers.content-type = "application/x-www-form-urlencoded" }
             { type = file, rules = "{allow, all, publish, [\"next\"]}." }
           ] }"#,
    );
    crate::emqx5::api::Api::admin(&node)
        .post("authentication/password_based:built_in_database/users", json!({"user_id": "next", "password": "p"}))
        .expect(201);
    // The next authenticator knows the user, and has another code than the service.
    let (allow, deny, next) = (Some(true), Some(false), None);
    for (answer, of_login, of_acl) in [
        (r#"200|json|{"result":"allow"}"#, allow, allow),
        ("200|x-www-form-urlencoded|result=allow", allow, allow),
        (r#"200|json|{"result":"deny"}"#, deny, deny),
        (r#"200|json|{"result":"ignore"}"#, next, next),
        ("200|json|{}", next, next),
        ("200|text|allow", next, next),
        ("200||", next, next),
        (r#"200||{"result":"allow"}"#, next, allow),
        ("204||", allow, allow),
        (r#"201|json|{"result":"allow"}"#, next, next),
        ("401||", next, next),
        ("503||", next, next),
    ] {
        let code = of_login.map_or(BAD_PASSWORD, |is_allowed| if is_allowed { 0 } else { NOT_AUTHORIZED });
        assert_eq!(login(&node, "next", answer), code, "{answer}");
        let mut client = node.connect("c").login(answer, "204||").open();
        let found = [may_publish(&mut client, "next"), may_publish(&mut client, "other")];
        assert_eq!(found, [of_acl.unwrap_or(true), of_acl.unwrap_or(false)], "{answer}");
    }
    for _ in 0..10 {
        assert_eq!(login(&node, "stranger", "503||"), NOT_AUTHORIZED);
    }
    assert_eq!(login(&node, "stranger", "204||"), 0, "errors of one client do not make others skip the service");
    service.kill();
    assert_eq!([login(&node, "next", "p"), login(&node, "stranger", "204||")], [0, NOT_AUTHORIZED]);
    assert_eq!(node.connect("c").username("stranger").refused(), BAD_PASSWORD, "a database needs a password");
}

#[test]
fn an_answer_brings_a_superuser_attributes_rules_and_an_end() {
    let (node, _service) = with_service(
        r#"authentication { mechanism = password_based, backend = http, method = post, url = "SERVICE/echo", body.say = "${password}" }
           authorization { no_match = deny, sources = [
             { type = http, method = get, url = "SERVICE/acl/${client_attrs.site}/${clientid}?topic=${topic}&qos=${qos}" }
           ] }"#,
    );
    let answer = |mut fields: Value| {
        fields["result"] = "allow".into();
        format!("200|json|{fields}")
    };
    let open = |fields: Value| node.connect("a/b ?").login("u", &answer(fields)).open();
    assert!(may_publish(&mut open(json!({"is_superuser": true})), "other"));
    let rules = json!([
        {"permission": "deny", "action": "all", "topic": "plant/valve"},
        {"permission": "allow", "action": "pub", "topic": "site/${client_attrs.site}"},
    ]);
    let mut client = open(json!({"client_attrs": {"site": "7"}, "acl": rules}));
    let topics = ["plant/valve", "site/7", "site/8", "plant/a&qos=2"];
    assert_eq!(topics.map(|topic| may_publish(&mut client, topic)), [false, true, false, true]);
    let asked = json!({"topic": "plant/a&qos=2", "qos": "1"});
    assert_eq!(last_request(&node), json!({"path": "/acl/7/a%2Fb%20%3F", "asked": asked, "header": null}));
    for fields in [json!({"acl": [{}]}), json!({"expire_at": 1}), json!({"expire_at": now() * 1_000})] {
        assert_eq!(login(&node, "u", &answer(fields)), BAD_PASSWORD);
    }
    assert_eq!(open(json!({"expire_at": now() + 5})).ended(), Some(NOT_AUTHORIZED));
}

#[test]
fn a_request_can_have_the_certificate_of_the_client() {
    let (mut node, [port, secure]) = (installation::new(), [(); 2].map(|()| free_port()));
    let authority = Authority::new(&node.root.join("etc"), "root");
    let (own, device) = (authority.issue("server", &["localhost"]), authority.issue("device", &[]));
    let conf = format!(
        r#"authentication {{ mechanism = password_based, backend = http, method = post, url = "http://127.0.0.1:{port}/login"
             body {{ password = secret, certificate = "${{cert_pem}}" }} }}
           listeners.ssl.own {{ bind = "127.0.0.1:{secure}"
             ssl_options {{ verify = verify_peer, cacertfile = {:?}, certfile = {:?}, keyfile = {:?} }} }}"#,
        authority.file(),
        own.cert(),
        own.key()
    );
    installation::write(&node, "etc/emqx.conf", &conf);
    let _service = service(&node, port);
    node.start();
    let config = client_config(authority.file().as_ref(), device.files());
    let stream = tls(TcpStream::connect(("127.0.0.1", secure)).unwrap(), &config).unwrap();
    assert_eq!(Wire::on(stream).send("10 * 'MQTT' 04 c2 003c 'c' 'u' 'p'").packet(), [0x20, 2, 0, 0]);
    let pem = fs::read_to_string(&device.cert).unwrap();
    let base64: String = pem.lines().skip(1).take_while(|line| !line.starts_with("-----")).collect();
    assert_eq!(last_request(&node)["asked"]["certificate"], base64);
    assert_eq!(login(&node, "u", "p"), 0);
    assert_eq!(last_request(&node)["asked"]["certificate"], "");
}

/// Signs the claims with `openssl dgst` and these options.
fn token(node: &Node, algorithm: &str, options: &str, claims: &Value) -> String {
    let [header, claims] = [&json!({"alg": algorithm}), claims].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string()));
    fs::write(node.root.join("signed"), format!("{header}.{claims}")).unwrap();
    let mut command = Command::new("openssl");
    let output = command.args(["dgst", "-sha256", "-binary"]).args(options.split(' ')).arg("signed");
    let signature = output.current_dir(&node.root).output().unwrap().stdout;
    format!("{header}.{claims}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

#[test]
fn each_listener_has_its_own_keys_for_tokens() {
    let (mut node, port) = (installation::new(), free_port());
    let [of_key, of_set, open, quick] = [(); 4].map(|()| free_port());
    openssl(&node.root, "genrsa -out signer.key 2048");
    openssl(&node.root, "rsa -in signer.key -pubout -out signer.pem");
    let (pem, secret) = (fs::read_to_string(node.root.join("signer.pem")).unwrap(), BASE64_STANDARD.encode("shared"));
    let conf = format!(
        r#"authentication {{ mechanism = jwt, use_jwks = false, algorithm = hmac-based, secret = "{secret}"
             secret_base64_encoded = true, verify_claims.sub = "user-${{username}}" }}
           authorization {{ no_match = deny, sources = [{{ type = file, rules = "{{allow, all, all, [\"open\"]}}." }}] }}
           listeners.tcp {{
             key {{ bind = "127.0.0.1:{of_key}", authentication {{ mechanism = jwt, algorithm = public-key, public_key = """{pem}""" }} }}
             set {{ bind = "127.0.0.1:{of_set}", authentication {{ mechanism = jwt, use_jwks = true, from = username
               endpoint = "http://127.0.0.1:{port}/keys", headers.x-shared = yes }} }}
             open {{ bind = "127.0.0.1:{open}", enable_authn = false }}
             quick {{ bind = "127.0.0.1:{quick}", enable_authn = quick_deny_anonymous
               authentication {{ mechanism = jwt, enable = false, algorithm = hmac-based, secret = s }} }}
           }}"#
    );
    fs::write(node.root.join("etc/emqx.conf"), conf).unwrap();
    let _service = service(&node, port);
    node.start();
    let signed = |claims: Value| token(&node, "HS256", "-hmac shared", &claims);
    for (claims, code) in [
        (json!({"sub": "user-u", "iat": now() + 900}), 0),
        (json!({"sub": "user-v"}), BAD_PASSWORD),
        (json!({}), BAD_PASSWORD),
        (json!({"sub": "user-u", "exp": 1}), BAD_PASSWORD),
        (json!({"sub": "user-u", "nbf": now() + 900}), BAD_PASSWORD),
        (json!({"sub": "user-u", "acl": [{"permission": "allow"}]}), BAD_PASSWORD),
    ] {
        assert_eq!(login(&node, "u", &signed(claims.clone())), code, "{claims}");
    }
    assert_eq!(login(&node, "u", &token(&node, "HS256", "-hmac other", &json!({"sub": "user-u"}))), NOT_AUTHORIZED);
    let rule = json!([{"permission": "allow", "action": "publish", "topic": "own"}]);
    for (acl, expected) in [(rule, [true, true]), (json!({"pub": ["own"]}), [true, false])] {
        let mut client = node.connect("c").login("u", &signed(json!({"sub": "user-u", "acl": acl}))).open();
        assert_eq!(["own", "open"].map(|topic| may_publish(&mut client, topic)), expected);
    }
    let at = |port: u16| Connect::new(([127, 0, 0, 1], port).into(), "c");
    at(of_key).login("u", &token(&node, "RS256", "-sign signer.key", &json!({}))).open();
    assert_eq!(at(of_key).login("u", &signed(json!({"sub": "user-u"}))).refused(), NOT_AUTHORIZED);
    at(of_set).username(&token(&node, "HS256", "-hmac of-the-set", &json!({}))).open();
    assert!(!may_publish(&mut at(open).open(), "own"), "the ACL still applies");
    assert_eq!(at(quick).refused(), NOT_AUTHORIZED);
    at(quick).username("anybody").open();
    let ending = signed(json!({"sub": "user-u", "exp": now() + 5}));
    assert_eq!(node.connect("c").login("u", &ending).open().ended(), Some(NOT_AUTHORIZED));
}

#[test]
fn a_gateway_asks_only_its_own_authenticator() {
    let stomp = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let (_node, _service) = with_service(&format!(
        r#"authentication {{ mechanism = password_based, backend = built_in_database }}
           gateway.stomp {{ listeners.tcp.default.bind = "{stomp}"
             authentication {{ mechanism = password_based, backend = http, method = post, url = "SERVICE/login"
               body.password = "${{password}}" }} }}"#
    ));
    for (headers, is_admitted) in
        [("login:u\npasscode:secret\n", true), ("login:guest\npasscode:guest\n", false), ("", false)]
    {
        assert_eq!(is_admitted_by_stomp(stomp, headers), is_admitted, "{headers}");
    }
}

#[test]
fn a_gateway_without_an_authenticator_admits_any_login_and_raises_an_alarm() {
    let stomp = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let mut node = installation::with_conf(&format!(
        r#"authentication {{ mechanism = password_based, backend = built_in_database }}
           gateway.stomp.listeners.tcp.default.bind = "{stomp}""#
    ));
    node.start();
    assert!(["", "login:u\npasscode:p\n"].iter().all(|headers| is_admitted_by_stomp(stomp, headers)));
    let api = Api::admin(&node);
    until("the alarm is raised", || api.get("alarms").text().contains("open_access/emqx_stomp"));
}

fn is_admitted_by_stomp(address: SocketAddr, headers: &str) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(crate::client::LIMIT)).unwrap();
    stream.write_all(format!("CONNECT\naccept-version:1.2\n{headers}\n\0").as_bytes()).unwrap();
    let mut first = [0; 5];
    stream.read_exact(&mut first).unwrap();
    &first == b"CONNE"
}

#[test]
fn a_gateway_that_is_loaded_later_stays_closed_if_it_had_an_authenticator_and_else_causes_a_warning() {
    let stomp = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let mut node = installation::with_conf(&format!(
        r#"authentication {{ mechanism = password_based, backend = built_in_database }}
           gateway.stomp {{ enable = false, authentication {{ mechanism = password_based, backend = built_in_database }} }}
           gateway.mqttsn.enable = false
           flockmq.stomp.listener = "{stomp}""#
    ));
    node.start();
    let api = Api::admin(&node);
    let warnings = |plugin: &str| api.get(&format!("/api/v4/nodes/{}/plugins/{plugin}/warnings", node.name)).text();
    assert!(warnings("emqx_sn").contains("MQTT-SN admits everybody"), "{}", warnings("emqx_sn"));
    assert!(!warnings("emqx_stomp").contains("admits everybody"));
    api.put("/api/v4/plugins/emqx_stomp/load", json!({})).expect(200);
    until("STOMP listens", || TcpStream::connect(stomp).is_ok());
    for headers in ["", "login:guest\npasscode:guest\n", "login:u\npasscode:p\n"] {
        assert!(!is_admitted_by_stomp(stomp, headers), "{headers}");
    }
}
