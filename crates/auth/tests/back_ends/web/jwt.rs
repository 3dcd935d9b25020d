//! Back end JWT. The tokens are signed by `openssl` and by PyJWT (`pyjwt.json`).

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use auth::{BackEnd, ClientProfile, Denial, Grant, LoginAnswer};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE, BASE64_URL_SAFE_NO_PAD};
use model::access::{Operation, Verdict};
use serde_json::{Value, json};

use super::service::{Reaction, Service};
use super::{client, example};
use crate::process::nginx;
use crate::process::{certificates, free_port, openssl};
use crate::requests::{eventually, within};

const REFUSED: LoginAnswer = LoginAnswer::Deny(Denial::NotAuthorized);
const UNAVAILABLE: LoginAnswer = LoginAnswer::Deny(Denial::ServerUnavailable);

/// Keys, and tokens that PyJWT has signed with them.
fn made() -> Value {
    serde_json::from_str(include_str!("pyjwt.json")).unwrap()
}

fn open(dir: &Path, lines: &str) -> Arc<dyn BackEnd> {
    super::open(dir, "emqx_auth_jwt", lines).unwrap()
}

fn allowed() -> LoginAnswer {
    LoginAnswer::Allow(Grant::default())
}

/// Leaves out the names that the token proves, and its end.
fn plain(answer: LoginAnswer) -> LoginAnswer {
    let LoginAnswer::Allow(grant) = answer else { return answer };
    LoginAnswer::Allow(Grant { has_unproved_username: false, has_proved_client_id: false, expires_at: None, ..grant })
}

/// An answer that a shard gets at once must be the same.
async fn login(back_end: &dyn BackEnd, token: &str) -> LoginAnswer {
    let answer = plain(back_end.login(&client(Some("joe")), Some(token.as_bytes())).await.unwrap());
    assert!(at_once(back_end, token).is_none_or(|quick| quick == answer), "{token}");
    answer
}

fn at_once(back_end: &dyn BackEnd, token: &str) -> Option<LoginAnswer> {
    back_end.try_login_inline(&client(Some("joe")), Some(token.as_bytes())).map(plain)
}

#[test]
fn a_shard_checks_only_tokens_that_take_little_time() {
    let dir = tempfile::tempdir().unwrap();
    let back_end = open(dir.path(), "auth.jwt.secret = ours");
    let token = |claims: &Value| sign(dir.path(), &json!({"alg": "HS256"}), claims, "-hmac ours");
    assert_eq!(at_once(&*back_end, &token(&json!({}))), Some(allowed()));
    assert_eq!(at_once(&*back_end, &token(&json!({"exp": 1}))), Some(REFUSED));
    assert_eq!(at_once(&*back_end, &token(&json!({"long": "x".repeat(4_000)}))), None);
    let slow = unsigned(&json!({"alg": "ES512"}), &json!({}));
    assert_eq!(at_once(&*back_end, &format!("{slow}.AAAA")), None);
}

/// Returns header and payload as they are signed.
fn unsigned(header: &Value, claims: &Value) -> String {
    let [header, claims] = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
    format!("{header}.{claims}")
}

/// Signs a token with `openssl`; `with` is its key.
fn sign(dir: &Path, header: &Value, claims: &Value, with: &str) -> String {
    let message = unsigned(header, claims);
    std::fs::write(dir.join("message"), &message).unwrap();
    let algorithm = header["alg"].as_str().unwrap();
    if algorithm.starts_with("Ed") {
        openssl(dir, &format!("pkeyutl -sign {with} -rawin -in message -out signature"));
    } else {
        openssl(dir, &format!("dgst -sha{} {with} -binary -out signature message", &algorithm[2..5]));
    }
    let mut signature = std::fs::read(dir.join("signature")).unwrap();
    if algorithm.starts_with("ES") {
        let length = if algorithm.starts_with("ES256") { 32 } else { 66 };
        signature = joined(&signature, length);
    }
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

/// Converts the two numbers of an ECDSA signature from DER to a fixed length.
fn joined(der: &[u8], length: usize) -> Vec<u8> {
    let mut at = if der[1] & 0x80 == 0 { 2 } else { 3 };
    let mut both = Vec::new();
    for _ in 0..2 {
        let end = at + 2 + usize::from(der[at + 1]);
        let digits = &der[at + 2..end];
        let digits = &digits[digits.iter().take_while(|digit| **digit == 0).count()..];
        both.resize(both.len() + length - digits.len(), 0);
        both.extend(digits);
        at = end;
    }
    both
}

fn with_secret(dir: &Path, claims: &Value) -> String {
    sign(dir, &json!({"alg": "HS256"}), claims, "-hmac s3cret")
}

fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64()
}

#[tokio::test]
async fn tokens_of_py_jwt_are_accepted_and_changed_ones_refused() {
    let made = made();
    let set = made.to_string();
    let service = Service::start(move |_, _| Reaction::Answer("200 OK", set.clone())).await;
    let dir = tempfile::tempdir().unwrap();
    let secret = "a shared secret of more than sixty-four bytes, so that it is long enough";
    let lines = format!("auth.jwt.jwks = http://127.0.0.1:{}/keys\nauth.jwt.secret = {secret}\n", service.port);
    let back_end = open(dir.path(), &lines);
    let tokens = made["tokens"].as_object().unwrap();
    assert_eq!(tokens.len(), 12);
    for (algorithm, token) in tokens {
        let token = token.as_str().unwrap();
        assert_eq!(login(&*back_end, token).await, allowed(), "{algorithm}");
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let (header, _) = signed.split_once('.').unwrap();
        let other = BASE64_URL_SAFE_NO_PAD.encode(r#"{"sub":"admin"}"#);
        assert_eq!(login(&*back_end, &format!("{header}.{other}.{signature}")).await, REFUSED, "{algorithm}");
        assert_eq!(login(&*back_end, &format!("{signed}.")).await, REFUSED, "{algorithm}");
    }
    assert_eq!(service.requests.lock().len(), 1);
}

#[tokio::test]
async fn a_key_serves_its_own_algorithms_only() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    openssl(path, "req -x509 -newkey rsa:2048 -nodes -subj /CN=tokens -keyout rsa.key -out certificate.pem");
    openssl(path, "rsa -in rsa.key -pubout -out rsa.pem");
    openssl(path, "rsa -in rsa.key -RSAPublicKey_out -out pkcs1.pem");
    openssl(path, "ecparam -name secp521r1 -genkey -noout -out ec.key");
    openssl(path, "ec -in ec.key -pubout -out ec.pem");
    let claims = json!({"exp": now() + 60.0});
    let rsa = ["RS256", "RS384", "RS512"].map(|name| sign(path, &json!({"alg": name}), &claims, "-sign rsa.key"));
    let ec = sign(path, &json!({"alg": "ES512"}), &claims, "-sign ec.key");
    for file in ["rsa.pem", "pkcs1.pem", "certificate.pem", "rsa.key"] {
        // The shipped secret does not count beside a public key.
        let back_end = open(path, &format!("auth.jwt.pubkey = {file}\nauth.jwt.secret = emqxsecret\n"));
        for token in &rsa {
            assert_eq!(login(&*back_end, token).await, allowed(), "{file}");
        }
        assert_eq!(login(&*back_end, &ec).await, REFUSED);
        let shipped = sign(path, &json!({"alg": "HS256"}), &claims, "-hmac emqxsecret");
        assert_eq!(login(&*back_end, &shipped).await, REFUSED);
        // The public key is no secret: a token that is signed with its text is forged.
        let key: String = std::fs::read(path.join(file)).unwrap().iter().map(|byte| format!("{byte:02x}")).collect();
        let forged = format!("-mac HMAC -macopt hexkey:{key}");
        assert_eq!(login(&*back_end, &sign(path, &json!({"alg": "HS256"}), &claims, &forged)).await, REFUSED);
        let none = unsigned(&json!({"alg": "none"}), &claims) + ".";
        assert_eq!(login(&*back_end, &none).await, REFUSED);
    }
    let back_end = open(path, "auth.jwt.pubkey = ec.pem\n");
    assert_eq!(login(&*back_end, &ec).await, allowed());
    assert_eq!(login(&*back_end, &rsa[0]).await, REFUSED);

    let back_end = open(path, "auth.jwt.secret = emqxsecret\n");
    let header = json!({"alg": "HS512", "kid": "any"});
    assert_eq!(login(&*back_end, &sign(path, &header, &claims, "-hmac emqxsecret")).await, allowed());
    let header = json!({"alg": "HS512", "crit": ["x"], "x": 1});
    assert_eq!(login(&*back_end, &sign(path, &header, &claims, "-hmac emqxsecret")).await, REFUSED);

    openssl(path, "genrsa -out short.key 512");
    openssl(path, "rsa -in short.key -pubout -out short.pem");
    for (file, cause) in [
        ("short.pem", "short.pem: it is no key for RSA with 1,024 to"),
        ("message", "message: it has no public key in PEM format"),
        ("no.pem", "no.pem: No such file"),
    ] {
        let why = super::open(path, "emqx_auth_jwt", &format!("auth.jwt.pubkey = {file}\n")).err().unwrap();
        assert!(why.starts_with("auth.jwt.pubkey: ") && why.contains(cause), "{why}");
    }
}

#[tokio::test]
async fn claims_decide_as_in_4_4() {
    let dir = tempfile::tempdir().unwrap();
    let back_end = open(dir.path(), "auth.jwt.secret = s3cret\n");
    let now = now();
    for (claims, expected) in [
        (json!({}), allowed()),
        (json!({"exp": now + 60.5, "iat": now - 1.5, "nbf": (now - 1.0) as u64}), allowed()),
        (json!({"exp": (now + 60.0).to_string(), "iat": "1700000000"}), allowed()),
        (json!({"exp": now - 1.0}), REFUSED),
        (json!({"exp": "tomorrow"}), REFUSED),
        (json!({"exp": "inf"}), REFUSED),
        (json!({"exp": null}), REFUSED),
        (json!({"iat": now + 60.0}), REFUSED),
        (json!({"nbf": now + 60.0}), REFUSED),
        (json!({"nbf": "NaN"}), REFUSED),
        (json!([1]), REFUSED),
    ] {
        assert_eq!(login(&*back_end, &with_secret(dir.path(), &claims)).await, expected, "{claims}");
    }
    let other = open(dir.path(), "auth.jwt.secret = s3cret\nauth.jwt.acl_claim_name = rights\n");
    let token = with_secret(dir.path(), &json!({"acl": {"pub": ["a"]}, "rights": {"pub": ["b"]}}));
    assert_eq!(allowed_topics(&login(&*other, &token).await), "b |");
    for text in ["", "secret", "a.b", "a.b.c", "a.b.c.d", "e30.e30.", "\u{1F511}.."] {
        assert_eq!(login(&*back_end, text).await, LoginAnswer::Unknown, "{text} is no token");
    }
    assert_eq!(back_end.login(&client(None), None).await, Ok(LoginAnswer::Unknown));
    assert_eq!(login(&*open(dir.path(), ""), &with_secret(dir.path(), &json!({}))).await, LoginAnswer::Unknown);
    assert!(!back_end.has_acl());
}

/// Returns which of the topics `a`, `b`, `c` and `me/x` a client called `me` may publish to and subscribe.
fn allowed_topics(answer: &LoginAnswer) -> String {
    let LoginAnswer::Allow(Grant { acl: Some(rights), .. }) = answer else { panic!("{answer:?}") };
    let client = ClientProfile::new("me".into(), None, ([127, 0, 0, 1], 1).into());
    let allowed = |operation| {
        let is_allowed =
            |topic: &&str| rights.verdict(&client.as_subject(), operation, topic, now()) == Some(Verdict::Allow);
        ["a", "b", "c", "me/x"].into_iter().filter(is_allowed).collect::<Vec<_>>().join(" ")
    };
    format!("{} | {}", allowed(Operation::PUBLISH), allowed(Operation::SUBSCRIBE)).trim().to_owned()
}

#[tokio::test]
async fn rights_in_a_claim_are_lists_or_rules() {
    let dir = tempfile::tempdir().unwrap();
    let back_end = open(dir.path(), "auth.jwt.secret = s3cret\n");
    for (acl, expected) in [
        (json!({"pub": ["a", "%c/#"], "sub": ["b"], "all": ["c"]}), "a c me/x | b c"),
        (json!({"pub": "a", "sub": [1, "b"]}), "| b"),
        (json!({}), "|"),
        (json!("all"), "|"),
        (json!([{"permission": "allow", "action": "publish", "topic": "a"}]), "a |"),
        (
            json!([
                {"permission": "deny", "action": "subscribe", "topic": "a", "qos": [0, 1]},
                {"permission": "deny", "action": "all", "topic": "b", "qos": 1},
                {"permission": "deny", "action": "publish", "topic": "c", "retain": false},
                {"permission": "allow", "action": "all", "topic": "+", "retain": "all"},
                {"permission": "allow", "action": "all", "topic": "eq me/+"},
            ]),
            "a b | b c",
        ),
        (json!([{"permission": "allow", "action": "all", "topic": "#"}, {"permission": "allow"}]), "|"),
        (json!([{"permission": "allow", "action": "all", "topic": "#", "qos": [3]}]), "|"),
    ] {
        let token = with_secret(dir.path(), &json!({"exp": 9_999_999_999_u64, "acl": acl}));
        assert_eq!(allowed_topics(&login(&*back_end, &token).await), expected, "{acl}");
    }
}

#[tokio::test]
async fn claims_of_the_settings_must_be_there() {
    let dir = tempfile::tempdir().unwrap();
    let wanted =
        "auth.jwt.verify_claims.sub = %u\nauth.jwt.verify_claims.id = %c\nauth.jwt.verify_claims.of = it's us\n";
    let on = open(dir.path(), &format!("auth.jwt.secret = s3cret\nauth.jwt.verify_claims = on\n{wanted}"));
    let off = open(dir.path(), &format!("auth.jwt.secret = s3cret\n{wanted}"));
    for (claims, expected) in [
        (json!({"sub": "joe", "id": "pump 7", "of": "it's us"}), allowed()),
        (json!({"sub": "ann", "id": "pump 7", "of": "it's us"}), REFUSED),
        (json!({"sub": "joe", "id": 7, "of": "it's us"}), REFUSED),
        (json!({"sub": "joe", "id": "pump 7"}), REFUSED),
    ] {
        let token = with_secret(dir.path(), &claims);
        assert_eq!(login(&*on, &token).await, expected, "{claims}");
        assert_eq!(login(&*off, &token).await, allowed(), "{claims}");
    }
    let token = with_secret(dir.path(), &json!({"id": "pump 7", "of": "it's us"}));
    let answer = on.login(&client(None), Some(token.as_bytes())).await;
    assert_eq!(answer, Ok(REFUSED), "a client without a name has no claim to one");

    let by_name = open(dir.path(), "auth.jwt.secret = s3cret\nauth.jwt.from = username\n");
    assert_eq!(by_name.login(&client(Some(&token)), Some(b"any")).await, Ok(allowed()));
    assert_eq!(by_name.login(&client(Some("joe")), Some(token.as_bytes())).await, Ok(LoginAnswer::Unknown));
    let why = super::open(dir.path(), "emqx_auth_jwt", "auth.jwt.from = clientid\n").err().unwrap();
    assert!(why.contains("auth.jwt.from invalid, must be password or username"), "{why}");
}

/// Starts the source of a key set. At stage 0 it is out of order; later it has the key of this number in `pyjwt.json`.
async fn key_source(stage: &Arc<AtomicUsize>) -> Arc<Service> {
    let keys = made()["keys"].clone();
    let stage = stage.clone();
    Service::start(move |_, _| match stage.load(Ordering::Relaxed) {
        0 => Reaction::Answer("500 Internal Server Error", String::new()),
        stage => Reaction::Answer("200 OK", json!({"keys": [keys[stage]]}).to_string()),
    })
    .await
}

/// Asks until the answer is the expected one.
async fn until(back_end: &dyn BackEnd, token: &str, expected: LoginAnswer) {
    eventually(&format!("{expected:?}"), async || login(back_end, token).await == expected).await;
}

#[tokio::test]
async fn an_unknown_key_causes_a_fetch_every_few_seconds() {
    let stage = Arc::new(AtomicUsize::new(0));
    let service = key_source(&stage).await;
    let dir = tempfile::tempdir().unwrap();
    let lines = format!("auth.jwt.jwks = http://joe:hidden@127.0.0.1:{}/keys?hidden\n", service.port);
    let [p256, p384] = ["ES256", "ES384"].map(|algorithm| made()["tokens"][algorithm].as_str().unwrap().to_owned());
    let why =
        open(dir.path(), &lines).login(&client(None), Some(p256.as_bytes())).await.unwrap_err().reason().to_owned();
    assert!(why.contains("/****** cannot be fetched: the answer is 500") && !why.contains("hidden"), "{why}");
    let shipped = open(dir.path(), &format!("{lines}auth.jwt.secret = emqxsecret\n"));
    let token = sign(dir.path(), &json!({"alg": "HS256"}), &json!({}), "-hmac emqxsecret");
    assert_eq!(login(&*shipped, &token).await, LoginAnswer::Unknown, "the shipped secret does not count");
    service.requests.lock().clear();

    // Fixed keys vouch for tokens until there is a set.
    let back_end = &*open(dir.path(), &(lines + "auth.jwt.secret = s3cret\n"));
    let by_secret = sign(dir.path(), &json!({"alg": "HS256", "kid": "x"}), &json!({}), "-hmac s3cret");
    assert_eq!(login(back_end, &by_secret).await, allowed());
    assert_eq!(login(back_end, &p256).await, UNAVAILABLE);
    stage.store(1, Ordering::Relaxed);
    until(back_end, &p256, allowed()).await;
    assert_eq!(login(back_end, &p384).await, LoginAnswer::Unknown);
    assert_eq!(login(back_end, &by_secret).await, LoginAnswer::Unknown, "the set has no such key");
    stage.store(2, Ordering::Relaxed);
    until(back_end, &p384, allowed()).await;
    assert_eq!(login(back_end, &p256).await, LoginAnswer::Unknown, "the key is no longer in the set");
    // Hundreds of requests have caused three fetches.
    assert_eq!(service.requests.lock().len(), 3);
}

#[tokio::test]
async fn a_key_set_is_renewed_and_stays_while_its_source_is_away() {
    let stage = Arc::new(AtomicUsize::new(1));
    let service = key_source(&stage).await;
    let dir = tempfile::tempdir().unwrap();
    let lines = format!(
        "auth.jwt.jwks = http://127.0.0.1:{}/\nauth.jwt.jwks.refresh_interval = 1s\nauth.jwt.secret = s3cret\n",
        service.port
    );
    let back_end = open(dir.path(), &lines);
    let [p256, p384] = ["ES256", "ES384"].map(|algorithm| made()["tokens"][algorithm].as_str().unwrap().to_owned());
    assert_eq!(login(&*back_end, &p256).await, allowed());
    stage.store(2, Ordering::Relaxed);
    until(&*back_end, &p256, LoginAnswer::Unknown).await;
    stage.store(0, Ordering::Relaxed);
    until(&*back_end, &p256, UNAVAILABLE).await;
    assert_eq!(login(&*back_end, &p384).await, allowed());
    assert_eq!(login(&*back_end, &with_secret(dir.path(), &json!({}))).await, allowed());
    drop(back_end);
    eventually("the end of the renewal", async || service.open.load(Ordering::Relaxed) == 0).await;
}

#[tokio::test]
async fn the_source_of_a_key_set_needs_a_certificate_that_the_system_trusts() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    certificates(dir.path());
    let server = format!(
        "listen 127.0.0.1:{port} ssl; ssl_certificate self.pem; ssl_certificate_key key.pem; location / {{ return 200 '{{\"keys\": []}}'; }}"
    );
    let _nginx = nginx::start(dir.path(), port, &server);
    let back_end = open(dir.path(), &format!("auth.jwt.jwks = https://localhost:{port}/\n"));
    let token = made()["tokens"]["ES256"].as_str().unwrap().to_owned();
    let why = back_end.login(&client(None), Some(token.as_bytes())).await.unwrap_err().reason().to_owned();
    assert!(why.contains("certificate"), "{why}");
}

#[tokio::test]
async fn the_example_of_the_manual_works() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("etc")).unwrap();
    let heading = "Plugin for JWT";
    let script = Command::new("bash").arg("-ec").arg(example(heading, "sh")).current_dir(dir.path()).output();
    let token = String::from_utf8(script.unwrap().stdout).unwrap();
    let back_end = open(dir.path(), &example(heading, "conf"));
    let answer = back_end.login(&client(Some("pump-7")), Some(token.trim().as_bytes())).await;
    let Ok(LoginAnswer::Allow(Grant { acl: Some(rights), .. })) = answer else { panic!("{answer:?}") };
    let may = |operation, topic| rights.verdict(&client(Some("pump-7")).as_subject(), operation, topic, now());
    assert_eq!(may(Operation::PUBLISH, "plant/pump-7/state"), Some(Verdict::Allow));
    assert_eq!(may(Operation::PUBLISH, "plant/alarm"), Some(Verdict::Deny));
    assert_eq!(may(Operation::SUBSCRIBE, "plant/alarm"), Some(Verdict::Allow));
    assert_eq!(back_end.login(&client(Some("pump-8")), Some(token.trim().as_bytes())).await, Ok(REFUSED));
}

#[tokio::test]
async fn tokens_may_have_padding_and_several_audiences() {
    let dir = tempfile::tempdir().unwrap();
    let lines = "auth.jwt.secret = s3cret\nauth.jwt.verify_claims = on\nauth.jwt.verify_claims.aud = mqtt\nauth.jwt.verify_claims.sub = %u\n";
    let back_end = open(dir.path(), lines);
    for (claims, expected) in [
        (json!({"sub": "joe", "aud": "mqtt", "x": "???>>>"}), allowed()),
        (json!({"sub": "joe", "aud": ["account", "mqtt"]}), allowed()),
        (json!({"sub": "joe", "aud": ["account", ["mqtt"]]}), REFUSED),
        (json!({"sub": "joe", "aud": []}), REFUSED),
        (json!({"sub": ["joe"], "aud": "mqtt"}), REFUSED),
    ] {
        for encoding in [BASE64_URL_SAFE_NO_PAD, BASE64_URL_SAFE, BASE64_STANDARD] {
            let message = [r#"{"alg": "HS256"}"#, &claims.to_string()].map(|part| encoding.encode(part)).join(".");
            std::fs::write(dir.path().join("message"), &message).unwrap();
            openssl(dir.path(), "dgst -sha256 -hmac s3cret -binary -out signature message");
            let token = format!("{message}.{}", encoding.encode(std::fs::read(dir.path().join("signature")).unwrap()));
            assert_eq!(login(&*back_end, &token).await, expected, "{token}");
        }
    }
}

#[tokio::test]
async fn keys_of_all_kinds_serve_the_purposes_that_they_name() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    openssl(path, "genrsa -out rsa.key 1024");
    openssl(path, "genpkey -algorithm ed25519 -out ed.key");
    openssl(path, "genpkey -algorithm ed448 -out ed448.key");
    openssl(path, "ecparam -name secp256k1 -genkey -noout -out ec.key");
    // The numbers of a public key are at the end of its DER.
    let number = |name: &str, from_end: usize, length: usize| {
        openssl(path, &format!("pkey -in {name}.key -pubout -outform der -out public"));
        let der = std::fs::read(path.join("public")).unwrap();
        BASE64_URL_SAFE.encode(&der[der.len() - from_end..][..length])
    };
    let rsa = json!({"kty": "RSA", "n": number("rsa", 133, 128), "e": "AQAB"});
    let ed = json!({"kty": "OKP", "crv": "Ed25519", "x": number("ed", 32, 32)});
    let ec = json!({"kty": "EC", "crv": "secp256k1", "x": number("ec", 64, 32), "y": number("ec", 32, 32)});
    let oct = json!({"kty": "oct", "k": BASE64_URL_SAFE.encode(b"\0k")});
    let (by_rsa, by_ed, by_oct) = ("-sign rsa.key", "-inkey ed.key", "-mac HMAC -macopt hexkey:006b");
    let by_pss = "-sign rsa.key -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:-1";
    for (key, more, algorithm, signer, expected) in [
        (&rsa, json!({}), "RS384", by_rsa, allowed()),
        (&rsa, json!({}), "PS256", by_pss, allowed()),
        (&rsa, json!({}), "PS256", by_rsa, REFUSED),
        (&rsa, json!({"use": "sig", "alg": "RS256", "key_ops": ["verify"]}), "RS256", by_rsa, allowed()),
        (&rsa, json!({"use": "enc"}), "RS256", by_rsa, REFUSED),
        (&rsa, json!({"alg": "RSA-OAEP"}), "RS256", by_rsa, REFUSED),
        (&rsa, json!({"alg": "RS512"}), "RS256", by_rsa, REFUSED),
        (&rsa, json!({"key_ops": ["wrapKey"]}), "RS256", by_rsa, REFUSED),
        (&ed, json!({}), "EdDSA", by_ed, allowed()),
        (&ed, json!({"alg": "EdDSA"}), "Ed25519", by_ed, allowed()),
        (&ed, json!({"crv": "Ed448", "x": number("ed448", 57, 57)}), "EdDSA", "-inkey ed448.key", allowed()),
        (&ed, json!({"crv": "X25519"}), "EdDSA", by_ed, REFUSED),
        (&ec, json!({}), "ES256K", "-sign ec.key", allowed()),
        (&ec, json!({}), "ES256", "-sign ec.key", REFUSED),
        (&oct, json!({}), "HS512", by_oct, allowed()),
        (&oct, json!({"k": ""}), "HS256", "-mac HMAC -macopt hexkey:00", REFUSED),
    ] {
        let mut key = key.clone();
        key["kid"] = "k".into();
        key.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let set = json!({"keys": [{"kid": "other", "kty": "new"}, key]}).to_string();
        let service = Service::start(move |_, _| Reaction::Answer("200 OK", set.clone())).await;
        let back_end = open(path, &format!("auth.jwt.jwks = http://127.0.0.1:{}/\n", service.port));
        let token = sign(path, &json!({"alg": algorithm, "kid": "k"}), &json!({}), signer);
        assert_eq!(login(&*back_end, &token).await, expected, "{algorithm} {key}");
        assert_eq!(login(&*back_end, &token.replace(".e30.", ".eyB9.")).await, REFUSED, "{algorithm} {key}");
    }
    for (name, algorithm, signer) in [("rsa", "RS256", by_rsa), ("ed", "EdDSA", by_ed)] {
        openssl(path, &format!("pkey -in {name}.key -pubout -out public.pem"));
        let token = sign(path, &json!({"alg": algorithm}), &json!({}), signer);
        assert_eq!(login(&*open(path, "auth.jwt.pubkey = public.pem\n"), &token).await, allowed(), "{name}");
    }
}

#[tokio::test]
async fn a_handshake_may_take_the_whole_time_limit_of_the_key_set() {
    let (dir, silent) = (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let lines = format!("auth.jwt.jwks = https://{}/\nauth.jwt.jwks.timeout = 2s\n", silent.local_addr().unwrap());
    let (back_end, began) = (open(dir.path(), &lines), Instant::now());
    let answer = within(10, back_end.login(&client(None), made()["tokens"]["ES256"].as_str().map(str::as_bytes))).await;
    assert!(answer.unwrap_err().reason().contains("no answer in time"));
    assert!(began.elapsed() >= Duration::from_secs(2), "{:?}", began.elapsed());
}
