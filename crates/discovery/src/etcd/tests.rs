//! Tests against fake etcd servers with both API versions. `tests/lab/discover-etcd.sh` uses a real one.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use axum::Json;
use axum::http::{StatusCode, Uri};
use config::{ClientTls, Secret};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use prost::Message;
use serde_json::json;

use super::messages::{Lease, Lock, PutRequest, Token};
use super::*;

/// An answer, or the code and text of a refusal.
type Answer = Result<Vec<u8>, (u32, &'static str)>;

/// Starts a gRPC server and returns its URL. `answer` gets the method, the token and the message of each call.
async fn serve_v3<F: Future<Output = Answer> + Send>(
    answer: impl Fn(String, Option<String>, Vec<u8>) -> F + Clone + Send + Sync + 'static,
) -> String {
    let (listener, url) = listen().await;
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let answer = answer.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                let answer = answer.clone();
                async move { Ok::<_, Infallible>(respond(request, answer).await) }
            });
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(async move { builder.serve_connection(TokioIo::new(tcp), service).await });
        }
    });
    url
}

async fn respond<F: Future<Output = Answer>>(
    request: Request<Incoming>,
    answer: impl Fn(String, Option<String>, Vec<u8>) -> F,
) -> Response<Full<Bytes>> {
    let token = request.headers().get("token").and_then(|token| token.to_str().ok()).map(str::to_owned);
    let method = request.uri().path().trim_start_matches('/').to_owned();
    let message = request.into_body().collect().await.expect("a message").to_bytes();
    let (code, words, body) = match answer(method, token, message[5..].to_vec()).await {
        Ok(body) => (0, "", [&[0], (body.len() as u32).to_be_bytes().as_slice(), &body].concat()),
        Err((code, words)) => (code, words, Vec::new()),
    };
    let response = Response::builder().header("grpc-status", code).header("grpc-message", words);
    response.body(Full::new(body.into())).expect("a response")
}

async fn listen() -> (tokio::net::TcpListener, String) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    (listener, url)
}

fn keys() -> Keys {
    Keys { base: "emqxcl/emqxcl".into(), node: "emqx@h".into() }
}

/// Takes the lock for `node`. Returns false if another node holds it.
fn take_lock(holder: &Mutex<String>, node: &str) -> bool {
    let mut holder = holder.lock();
    if holder.is_empty() {
        *holder = node.to_owned();
    }
    *holder == node
}

/// Starts three servers with one lock. The first of them grants the lock, but never answers.
async fn three_v3_servers(holder: &Arc<Mutex<String>>) -> Client {
    let mut urls = Vec::new();
    for hangs in [true, false, false] {
        let holder = holder.clone();
        let answer = move |method: String, _, request: Vec<u8>| {
            let holder = holder.clone();
            async move {
                if method == "v3lockpb.Lock/Lock" {
                    let lock = Lock::decode(&*request).expect("a lock");
                    assert_eq!((lock.name.as_slice(), lock.lease), (b"emqxcl/emqxcl/lock".as_slice(), 7));
                    if !take_lock(&holder, "7") || hangs {
                        std::future::pending::<()>().await;
                    }
                }
                Ok(Lease { id: 7, ttl: 60 }.encode_to_vec())
            }
        };
        urls.push(serve_v3(answer).await);
    }
    Client::new(urls, None, ClientTls::default())
}

/// The same with API v2.
async fn three_v2_servers(holder: &Arc<Mutex<String>>) -> Client {
    let mut urls = Vec::new();
    for hangs in [true, false, false] {
        let holder = holder.clone();
        let answering = move |uri: Uri, form: String| async move {
            assert_eq!(uri.path(), "/v2/keys/emqxcl/emqxcl/lock");
            let was_free = holder.lock().is_empty();
            // The holder gets the lock again only if its request names it as the present holder.
            let is_granted = take_lock(&holder, "emqx%40h") && was_free != form.contains("prevValue=");
            if hangs && is_granted {
                std::future::pending::<()>().await;
            }
            let status = if is_granted { StatusCode::OK } else { StatusCode::PRECONDITION_FAILED };
            (status, Json(json!({ "cause": *holder.lock() })))
        };
        let (listener, url) = listen().await;
        let router = axum::Router::new().fallback(answering);
        tokio::spawn(async { axum::serve(listener, router).await });
        urls.push(url);
    }
    Client::new(urls, None, ClientTls::default())
}

#[tokio::test]
async fn a_lock_is_taken_although_its_answer_was_lost() {
    let (v2_client, v3_client) = (three_v2_servers(&Arc::default()).await, three_v3_servers(&Arc::default()).await);
    let keys = keys();
    assert_eq!(tokio::join!(v2::lock(&v2_client, &keys), v3::lock(&v3_client, &keys)), (Ok(()), Ok(7)));
}

#[tokio::test]
async fn the_time_limit_for_the_lock_applies_to_all_servers_together() {
    let holder = Arc::new(Mutex::new("another".to_owned()));
    let (v2_client, v3_client) = (three_v2_servers(&holder).await, three_v3_servers(&holder).await);
    let (keys, started) = (keys(), std::time::Instant::now());
    let (v2_lock, v3_lock) = tokio::join!(v2::lock(&v2_client, &keys), v3::lock(&v3_client, &keys));
    assert_eq!(v2_lock, Err("held by another node: another".to_owned()));
    assert!(v3_lock.is_err() && started.elapsed() < 2 * LOCK_WAIT, "{:?}", started.elapsed());
}

/// State of a fake server with logins.
#[derive(Default)]
struct Fake {
    keys: BTreeSet<Vec<u8>>,
    /// Revision of the permissions, and the token that is valid now.
    revision: u32,
    logins: u32,
    /// Refusal for all other tokens. `None`: logins are disabled.
    refusal: Option<(u32, &'static str)>,
}

async fn serve_with_logins(fake: &Arc<Mutex<Fake>>) -> String {
    let fake = fake.clone();
    let answer = move |method: String, token: Option<String>, request: Vec<u8>| {
        let mut fake = fake.lock();
        let revision = fake.revision.to_string();
        let refusal = fake.refusal.filter(|_| token.as_deref() != Some(revision.as_str()));
        let answer = match (method.as_str(), refusal) {
            ("etcdserverpb.Auth/Authenticate", None) if fake.refusal.is_none() => {
                Err((9, "etcdserver: authentication is not enabled"))
            }
            ("etcdserverpb.Auth/Authenticate", _) => {
                fake.logins += 1;
                Ok(Token { token: revision }.encode_to_vec())
            }
            (_, Some(refusal)) => Err(refusal),
            ("etcdserverpb.KV/Put", None) => {
                fake.keys.insert(PutRequest::decode(&*request).expect("a key").key);
                Ok(Vec::new())
            }
            _ => Ok(Lease { id: 7, ttl: 60 }.encode_to_vec()),
        };
        std::future::ready(answer)
    };
    serve_v3(answer).await
}

#[tokio::test]
async fn a_registration_is_renewed_after_its_key_was_deleted_and_its_login_has_expired() {
    let fake = Arc::new(Mutex::new(Fake::default()));
    let login = Some(("emqx".into(), Secret::new("secret".into())));
    let client = Client::new(vec![serve_with_logins(&fake).await], login, ClientTls::default());
    let (keys, lease) = (keys(), Cell::default());
    for refusal in [
        None,
        // Logins were enabled after the registration.
        Some((3, "etcdserver: user name is empty")),
        Some((16, "etcdserver: invalid auth token")),
        Some((3, "etcdserver: revision of auth store is old")),
        Some((2, "auth: revision of auth store is old")),
    ] {
        let logins = {
            let mut fake = fake.lock();
            fake.refusal = refusal;
            fake.revision += 1;
            fake.logins
        };
        renew(&client, &keys, Api::V3, 60, &lease).await.expect("registered");
        let mut fake = fake.lock();
        assert_eq!(std::mem::take(&mut fake.keys).len(), 1, "{refusal:?}");
        assert_eq!(fake.logins - logins, u32::from(refusal.is_some()), "{refusal:?}");
    }
}

#[tokio::test]
async fn another_server_is_tried_if_one_is_stopping_learning_or_without_a_leader() {
    let good = serve_v3(|_, _, _| std::future::ready(Ok(Lease { id: 7, ttl: 60 }.encode_to_vec()))).await;
    for refusal in [
        (14, "etcdserver: rpc not supported for learner"),
        (9, "etcdserver: rpc not supported for learner"),
        (14, "etcdserver: no leader"),
        (14, "etcdserver: server stopped"),
    ] {
        let bad = serve_v3(move |_, _, _| std::future::ready(Err(refusal))).await;
        let client = Client::new(vec![bad.clone(), good.clone()], None, ClientTls::default());
        assert_eq!(v3::grant_lease(&client, 60).await, Ok(7), "{refusal:?}");
        let alone = Client::new(vec![bad], None, ClientTls::default());
        assert!(v3::grant_lease(&alone, 60).await.is_err_and(|why| why.contains(refusal.1)));
    }
    // All servers would refuse this, so the second one is not tried.
    let denied = serve_v3(|_, _, _| std::future::ready(Err((7, "etcdserver: permission denied")))).await;
    let client = Client::new(vec![denied, good], None, ClientTls::default());
    assert_eq!(v3::grant_lease(&client, 60).await, Err("etcdserver: permission denied".to_owned()));
}
