//! Shared parts of the unit tests. The endpoints are tested against real nodes, in `tests/it/rest_api.rs` and `tests/it/openapi.rs`.

use std::path::{Path, PathBuf};

use axum::Router;
use tower_service::Service;

use crate::http::socket;
use crate::rest::request::Request;

/// A thread that serves a Unix socket. Dropping it ends the thread.
pub(crate) struct ServerThread {
    stop: Option<tokio::sync::oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl ServerThread {
    pub fn start(data_dir: &Path, router: Router) -> ServerThread {
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let (ready, is_ready) = std::sync::mpsc::channel();
        let data_dir = data_dir.to_owned();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let socket = socket::bind(&data_dir).expect("the socket can be bound");
                ready.send(()).expect("the test waits");
                socket::serve(socket, router, async { drop(stopped.await) }).await;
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

/// Compares a generated page with the one in `docs/reference`. With `UPDATE=1` it writes the page.
pub(crate) fn check_reference_page(name: &str, page: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name);
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, page).expect("the page can be written");
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(written == page, "{} is stale: run the test with UPDATE=1", path.display());
}

/// A request on the Unix socket with this query string.
pub(crate) async fn request(query: &str) -> Request {
    let (sender, read) = std::sync::mpsc::channel();
    let handler = move |http| async move {
        sender.send(Request::read(http, "e@h".into(), 100).await.ok()).expect("the test waits")
    };
    let http = axum::http::Request::get(format!("/?{query}")).body(String::new()).expect("a valid query string");
    let _ = Router::new().route("/", axum::routing::get(handler)).call(http).await;
    read.recv().ok().flatten().expect("a valid request")
}
