//! A node for the tests of the API and of `emqx_ctl`. It returns fixed answers and records the changes that it is asked for.
//!
//! Each topic implements its trait for [`FakeNode`] next to its tests.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use auth::{Account, AccountKind};
use parking_lot::Mutex;
use serde_json::Value;

use super::audit::Change;
use super::clients::{Client, ClientCounts};
use super::{Endpoint, Node, connect};

/// A member with the name `emqx@s1.emqx.io`.
#[derive(Default)]
pub(crate) struct FakeNode {
    pub clients: Vec<Client>,
    pub stopped: Vec<String>,
    pub accounts: Mutex<BTreeMap<(AccountKind, String), Account>>,
    pub changes: Mutex<Vec<Change>>,
    /// Notified when the progress of an import is requested.
    pub progress_requested: tokio::sync::Notify,
    requests: Mutex<Vec<String>>,
}

impl FakeNode {
    pub fn with_clients(clients: Vec<Client>) -> FakeNode {
        FakeNode { clients, ..FakeNode::default() }
    }

    pub fn own_name(&self) -> String {
        Node::name(self)
    }

    pub fn record(&self, request: String) {
        self.requests.lock().push(request);
    }

    /// The recorded requests.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }

    pub fn forget_requests(&self) {
        self.requests.lock().clear();
        self.changes.lock().clear();
    }
}

impl Node for FakeNode {
    fn name(&self) -> String {
        "emqx@s1.emqx.io".into()
    }

    fn row_limit(&self) -> usize {
        10_000
    }
}

pub(crate) fn client(id: &str) -> Client {
    Client {
        node: "emqx@s1.emqx.io".into(),
        clientid: id.into(),
        username: Some("joe".into()),
        proto_name: "MQTT".into(),
        proto_ver: 5,
        ip_address: "127.0.0.1".into(),
        port: 64826,
        connected: true,
        created_at_ms: 1_582_249_657_001,
        connected_at_ms: 1_582_249_657_002,
        clean_start: true,
        keepalive: 60,
        expiry_interval: 7200,
        zone: "external".into(),
        counts: ClientCounts {
            subscriptions_cnt: 1,
            inflight: 2,
            awaiting_rel: 3,
            send_msg: 4,
            mqueue_len: 5,
            mqueue_dropped: 6,
            ..ClientCounts::default()
        },
        ..Client::default()
    }
}

/// Sends a request to each endpoint of a topic, and expects success. `example` has a valid value for each path parameter and
/// each field of the bodies.
pub(crate) fn check_endpoints(endpoints: &[Endpoint<FakeNode>], example: Value) {
    let server = Server::start(FakeNode::with_clients(vec![client("c1")]));
    for Endpoint { method, path, description, .. } in endpoints {
        let path =
            example.as_object().into_iter().flatten().fold((*path).to_owned(), |path, (name, value)| {
                path.replace(&format!("{{{name}}}"), value.as_str().unwrap_or_default())
            });
        let (status, answer) = server.send(method.as_str(), &path, &example.to_string());
        assert_eq!(status, 200, "{method} {path}: {answer}");
        assert!(!path.starts_with("/api/") || answer["code"] == 0, "{method} {path}: {answer}");
        assert!(description.ends_with('.'), "{description}");
    }
}

/// A directory in the system's temporary one. Dropping it removes the directory.
pub(crate) struct TempDir(pub PathBuf);

impl TempDir {
    pub fn new() -> TempDir {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("flockmq-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let path = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&path).expect("a temporary directory can be created");
        TempDir(path)
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// A thread that serves the API of a node. Dropping it ends the thread.
pub(crate) struct ServerThread {
    stop: Option<tokio::sync::oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl ServerThread {
    pub fn start(data_dir: &Path, node: Arc<FakeNode>) -> ServerThread {
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let (ready, is_ready) = std::sync::mpsc::channel();
        let data_dir = data_dir.to_owned();
        let thread = std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let socket = super::bind(&data_dir).expect("the socket can be bound");
                ready.send(()).expect("the test waits");
                super::serve(socket, super::router(node), async { drop(stopped.await) }).await;
            });
        });
        is_ready.recv().expect("the server starts");
        ServerThread { stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the server does not panic");
        }
    }
}

/// A node that serves its API in a data directory of its own.
pub(crate) struct Server {
    pub node: Arc<FakeNode>,
    // Before `data_dir`, so that the thread has ended when the directory is removed.
    pub thread: ServerThread,
    pub data_dir: TempDir,
}

impl Server {
    pub fn start(node: FakeNode) -> Server {
        let (data_dir, node) = (TempDir::new(), Arc::new(node));
        Server { thread: ServerThread::start(&data_dir.0, Arc::clone(&node)), node, data_dir }
    }

    /// The JSON, or else the text, of a GET request's answer.
    pub fn get(&self, path: &str) -> Value {
        self.send("GET", path, "").1
    }

    /// Status, and JSON or text, of a request's answer.
    pub fn send(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        send(&self.data_dir.0, method, path, body)
    }
}

pub(crate) fn send(data_dir: &Path, method: &str, path: &str, body: &str) -> (u16, Value) {
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: node\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
    );
    let answer = exchange(data_dir, format!("{head}{body}").as_bytes());
    let (head, body) = answer.split_once("\r\n\r\n").expect("an answer has a head");
    let status = head.split(' ').nth(1).and_then(|word| word.parse().ok()).expect("a status");
    (status, serde_json::from_str(body).unwrap_or_else(|_| Value::String(body.into())))
}

/// Sends bytes, and reads until the node closes the connection.
pub(crate) fn exchange(data_dir: &Path, bytes: &[u8]) -> String {
    let mut stream = connect(data_dir).expect("the node runs");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a timeout can be set");
    // The node may close the connection before it has read everything.
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

/// Compares a generated page with the one in `docs/reference`. With `UPDATE=1` it writes the page.
pub(crate) fn check_reference_page(name: &str, page: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name);
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, page).expect("the page can be written");
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(written == page, "{} is stale: run the test with UPDATE=1", path.display());
}
