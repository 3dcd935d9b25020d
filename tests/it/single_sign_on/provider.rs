//! An identity provider that can answer wrongly. `tests/clients/dashboard_sso.sh` has a real one.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use openssl::pkey::{PKey, Private};
use openssl::sign::Signer;
use serde_json::{Value, json};

pub const DISCOVERY: &str = "/.well-known/openid-configuration";

pub struct Provider {
    pub url: String,
    state: Arc<Mutex<State>>,
}

pub struct State {
    /// The status line and the body for each path. Other paths never answer.
    pub answers: HashMap<&'static str, (&'static str, Value)>,
    /// Paths and bodies.
    pub requests: Vec<(String, String)>,
    pub key: PKey<Private>,
    pub algorithm: &'static str,
    /// A text that the request for tokens has to contain.
    pub client_login: &'static str,
}

impl Provider {
    pub fn start() -> Provider {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = State {
            answers: HashMap::new(),
            requests: Vec::new(),
            key: new_key(),
            algorithm: "EdDSA",
            client_login: "",
        };
        let provider = Provider { url, state: Arc::new(Mutex::new(state)) };
        provider.answer(DISCOVERY, provider.description());
        provider.publish_key();
        let state = provider.state.clone();
        std::thread::spawn(move || {
            let _unanswered: Vec<_> = listener.incoming().filter_map(|stream| serve(stream.ok()?, &state)).collect();
        });
        provider
    }

    pub fn description(&self) -> Value {
        let at = |path: &str| format!("{}/{path}", self.url);
        json!({
            "issuer": self.url, "authorization_endpoint": at("auth"), "token_endpoint": at("token"), "jwks_uri": at("keys"),
            "userinfo_endpoint": at("me"), "response_types_supported": ["code"], "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["EdDSA", "HS256", "none"],
        })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn answer(&self, path: &'static str, body: Value) {
        self.state().answers.insert(path, ("200 OK", body));
    }

    pub fn bodies(&self, path: &str) -> Vec<String> {
        self.state().requests.iter().filter(|(asked, _)| asked == path).map(|(_, body)| body.clone()).collect()
    }

    pub fn publish_key(&self) {
        let x = BASE64.encode(self.state().key.raw_public_key().unwrap());
        for path in ["/keys", "/keys?appid=mq"] {
            self.answer(path, json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}]}));
        }
    }

    pub fn sign(&self, claims: &Value) -> String {
        let signed =
            [&json!({"alg": self.state().algorithm}), claims].map(|it| BASE64.encode(it.to_string())).join(".");
        let key = self.state().key.clone();
        let signature = Signer::new_without_digest(&key).unwrap().sign_oneshot_to_vec(signed.as_bytes()).unwrap();
        format!("{signed}.{}", BASE64.encode(signature))
    }

    /// Lets Ann log in at this address, with changed claims. Returns the callback.
    pub fn authorize(&self, url: &str, changes: &Value) -> Value {
        let mut claims = json!({
            "iss": self.url, "aud": "mq", "sub": "id-7", "iat": 1, "exp": 99_999_999_999_u64, "nonce": parameter(url, "nonce"),
            "email": "ann@example.com", "email_verified": true, "groups": ["MQ admins"],
        });
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let token = self.sign(&claims);
        self.answer("/token", json!({"access_token": "s3cr3t-access", "token_type": "Bearer", "id_token": token}));
        json!({"code": "s3cr3t-code", "state": parameter(url, "state")})
    }
}

pub fn new_key() -> PKey<Private> {
    PKey::generate_ed25519().unwrap()
}

/// Returns a parameter of a URL or a form, as it is written.
pub fn parameter<'a>(text: &'a str, name: &str) -> &'a str {
    text.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).expect(name)
}

/// Answers one request. Returns the connection if it has to stay open.
fn serve(mut stream: TcpStream, state: &Mutex<State>) -> Option<TcpStream> {
    let mut reader = BufReader::new(&stream);
    let head: Vec<_> = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let (path, mut body) = (head.first()?.split(' ').nth(1)?, String::new());
    reader.take(length.unwrap_or(0)).read_to_string(&mut body).ok()?;
    let is_known = path != "/token" || (head.concat() + &body).contains(state.lock().unwrap().client_login);
    state.lock().unwrap().requests.push((path.to_owned(), body));
    let Some((status, body)) = state.lock().unwrap().answers.get(path).cloned() else { return Some(stream) };
    let (status, body) = if is_known { (status, body) } else { ("403 Forbidden", "".into()) };
    let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
    let answer = format!("HTTP/1.1 {status}\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n{body}");
    stream.write_all(answer.as_bytes()).ok()?;
    None
}
