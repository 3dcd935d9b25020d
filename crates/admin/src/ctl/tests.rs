//! Tests of the commands against canned HTTP answers. `tests/it/rest_api.rs` runs commands against a real node.

mod both_names;
mod groups;
mod rows;
mod texts;

use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::{Method, Uri};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::term::Program;
use super::{ControlledNode, flockmq, ping, run};
use crate::http::socket::SOCKET_NAME;
use crate::tests::ServerThread;

/// Each request is followed by a line with its answer. `…` stands for a time or a path.
const ANSWERS: &str = include_str!("tests/answers.txt");

const DONE: &str = r#"{"code":0,"data":{"result":"ok"}}"#;

/// Splits a request into its path, its sorted query and its body.
fn parts(request: &str) -> (&str, Vec<&str>, Value) {
    let (target, body) = request.split_at(request.find(" {").unwrap_or(request.len()));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut query = Vec::from_iter(query.split('&').filter(|pair| !pair.is_empty()));
    query.sort_unstable();
    (path, query, body.parse().unwrap_or_default())
}

fn canned_answer(answers: &str, request: &str) -> String {
    let fits = |line: &str| {
        let (expected, mut came) = (parts(line), parts(request));
        for (name, any) in super::term::pairs(&expected.2).filter(|(_, value)| *value == "…") {
            came.2.get_mut(name).into_iter().for_each(|value| *value = any.clone());
        }
        expected == came
    };
    answers.lines().skip_while(|line| !fits(line)).nth(1).unwrap_or_else(|| panic!("no answer to {request}")).to_owned()
}

fn node_in(data_dir: &Path) -> ControlledNode {
    ControlledNode { data_dir: data_dir.to_owned(), name: "emqx@s1.emqx.io".into() }
}

/// A socket to which the tests send commands.
struct Harness {
    node: ControlledNode,
    /// `METHOD PATH BODY` of each request so far.
    requests: Arc<Mutex<Vec<String>>>,
    // Before the directory, so that the thread has ended when that is removed.
    _thread: ServerThread,
    _root: TempDir,
}

impl Harness {
    fn canned(answers: &str) -> Harness {
        let answers = answers.to_owned();
        Harness::new(move |request| canned_answer(&answers, request))
    }

    fn new(answer: impl Fn(&str) -> String + Send + Sync + 'static) -> Harness {
        Harness::in_directory("data", answer)
    }

    fn in_directory(name: &str, answer: impl Fn(&str) -> String + Send + Sync + 'static) -> Harness {
        let (root, requests) = (TempDir::new().expect("a directory"), Arc::new(Mutex::new(Vec::new())));
        let (node, seen, answer) = (node_in(&root.path().join(name)), requests.clone(), Arc::new(answer));
        std::fs::create_dir_all(&node.data_dir).expect("a directory");
        let router = Router::new().fallback(move |method: Method, uri: Uri, body: String| async move {
            let request = format!("{method} {uri} {body}").trim_end().to_owned();
            seen.lock().push(request.clone());
            tokio::task::spawn_blocking(move || answer(&request)).await.expect("an answer")
        });
        Harness { _thread: ServerThread::start(&node.data_dir, router), node, requests, _root: root }
    }

    /// Returns exit status, stdout and stderr.
    fn run(&self, line: &str) -> (u8, String, String) {
        run_line(line, &self.node)
    }

    fn flockmq(&self, line: &str) -> (u8, String, String) {
        run_as(Program::Flockmq, line, &self.node)
    }

    /// Returns the exit status and the document of `--json`.
    fn run_json(&self, line: &str) -> (u8, Value) {
        let (status, out, err) = self.run(&format!("{line} --json"));
        assert_eq!(err, "", "{line}");
        assert!(out.ends_with('\n'), "{line}");
        (status, serde_json::from_str(&out).unwrap_or_else(|error| panic!("{line}: {error}: {out}")))
    }
}

/// Runs a command. `''` is the empty argument.
fn run_line(line: &str, node: &ControlledNode) -> (u8, String, String) {
    run_as(Program::EmqxCtl, line, node)
}

fn run_as(program: Program, line: &str, node: &ControlledNode) -> (u8, String, String) {
    let words: Vec<String> = line.split(' ').filter(|w| !w.is_empty()).map(|w| w.replace("''", "")).collect();
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let status = match program {
        Program::EmqxCtl => run(&words, node, &mut out, &mut err),
        Program::Flockmq => flockmq::run(&words, node, false, &mut out, &mut err),
    };
    (status, String::from_utf8(out).expect("text"), String::from_utf8(err).expect("text"))
}

const STATUS_LINE: &str = "Cluster status: [{running_nodes,['emqx@s1.emqx.io','emqx@s2.emqx.io']}]\n";

#[test]
fn json_documents_have_the_fields_of_the_rest_api() {
    let harness = Harness::canned(&[include_str!("tests/answers-with-a-stopped-node.txt"), ANSWERS].concat());
    let (s1, s2) = ("emqx@s1.emqx.io", "emqx@s2.emqx.io");
    let digests = json!({s1: {"routes": "00ff"}});
    let cases = [
        ("status", json!({"node": s1, "node_status": "Running", "version": "4.4.19"})),
        ("broker stats", json!({"a.long.name.of.thirty.letters": 12, "connections.count": 1})),
        (
            "cluster status",
            json!({"running_nodes": [s1, s2], "stopped_nodes": ["emqx@s3.emqx.io"], "digests": digests, "healthy": true, "problems": []}),
        ),
        (
            "cluster join emqx@s2.emqx.io",
            json!({"result": "ok", "running_nodes": [s1, s2], "stopped_nodes": ["emqx@s3.emqx.io"], "digests": digests}),
        ),
        ("cluster join emqx", json!({"result": "ignored"})),
        (
            "cluster join emqx@s9.emqx.io",
            json!({
                "error": "node_down",
                "message": "emqx@s9.emqx.io cannot be reached, or does not run",
                "node": "emqx@s9.emqx.io"
            }),
        ),
        (
            "cluster leave",
            json!({"error": "node_not_in_cluster", "message": "this node is not in a cluster with others"}),
        ),
        (
            "cluster join emqx@s2.emqx.io --dry-run",
            json!({
                "node": s2, "leaves": ["emqx@s3.emqx.io"], "clients": 12, "sessions": 4, "retained": 3,
                "delayed": 2, "records": 0, "backup": "/srv/emqx/data/backup"
            }),
        ),
        ("clients kick c1", json!({"result": "ok"})),
        ("clients kick c9", json!({"error": "not_found", "message": "Not Found."})),
        ("routes show u", json!([{"topic": "u", "node": s1}])),
        ("routes show none", json!([])),
        ("subscriptions show c2", json!([{"node": s1, "topic": "$share/g/t", "clientid": "c2", "qos": 1}])),
        ("subscriptions add c9 t 0", json!({"error": "not_found", "message": "Channel not found!"})),
        ("retainer info", json!({"retained": 3})),
        ("retainer clean", json!({"cleaned": 3})),
        ("vm io", json!({"max_fds": 1_048_576, "active_fds": 12})),
        ("cluster discovery off", json!({"strategy": "static", "enabled": false})),
    ];
    for (line, document) in cases {
        assert_eq!(harness.run_json(line).1, document, "emqx_ctl {line} --json");
    }
    let (_, list) = harness.run_json("clients list");
    assert_eq!(list.as_array().map(Vec::len), Some(2));
    assert_eq!((&list[0]["clientid"], &list[0]["subscriptions_cnt"]), (&json!("c1"), &json!(1)));
    assert_eq!(list[1]["clientid"], "gone\nline");
    let (_, found) = harness.run_json("cluster doctor emqx@s3.emqx.io");
    assert_eq!((&found["checks"][1]["result"], &found["error"]), (&json!("wrong"), &json!("something_is_wrong")));
    let status = harness.run("cluster status").1;
    let two = "Cluster status: [{running_nodes,['emqx@s1.emqx.io','emqx@s2.emqx.io']},\n {stopped_nodes,['emqx@s3.emqx.io']}]\n";
    assert_eq!(status, two);
}

#[test]
fn a_long_import_shows_its_progress() {
    // The import ends only after a request for its progress.
    let is_watched = std::sync::OnceLock::new();
    let harness = Harness::new(move |request| {
        if request.starts_with("GET") {
            is_watched.get_or_init(|| ());
        }
        is_watched.wait();
        canned_answer(ANSWERS, request)
    });
    // `emqx_ctl` holds this lock while it runs a command.
    let _held = std::io::stderr().lock();
    let (status, out, _) = harness.run("data import long.json");
    assert_eq!((status, out.as_str()), (0, "The emqx data has been imported successfully.\n"));
}

#[test]
fn the_usage_has_the_format_of_4_4() {
    let data_dir = TempDir::new().expect("a directory");
    let node = node_in(data_dir.path());
    let (status, text, err) = run_line("cluster help", &node);
    assert_eq!((status, err.as_str()), (0, ""));
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0], format!("{:<70}# Join the cluster", "cluster join <Node>"));
    assert_eq!(lines[1], format!("{:<70}# Leave the cluster", "cluster leave"));
    assert_eq!(lines[2], format!("{:<70}# Force the node leave from cluster", "cluster force-leave <Node>"));
    assert_eq!(lines[3], format!("{:<70}# Cluster status", "cluster status"));
    for line in ["cluster -h", "cluster join --help", "help cluster"] {
        assert_eq!(run_line(line, &node), (0, text.clone(), String::new()), "{line}");
    }
    for (line, why) in [
        ("cluster", "`cluster` is incomplete"),
        ("cluster foo", "`cluster` has no such subcommand"),
        ("cluster jion a", "`cluster jion` is no command; the nearest is `cluster join`"),
        ("cluster join", "`cluster join` is incomplete"),
        ("cluster join a b", "`cluster join <Node>` has no such subcommand"),
        ("cluster join --force", "`cluster join` is incomplete"),
        ("cluster status x", "`cluster status` takes no further words"),
    ] {
        assert_eq!(run_line(line, &node), (1, text.clone(), format!("Error: {why}. Nothing was done.\n")));
    }
    assert_eq!(run_line("status now", &node).1, format!("{:<70}# Show broker status\n", "status"));

    let (status, all, _) = run_line("", &node);
    assert_eq!(status, 0);
    assert_eq!(run_line("help", &node), (0, all.clone(), String::new()));
    let cluster = " Did you mean `cluster`?";
    for (word, hint) in [("nosuch", ""), ("clsuter", cluster), ("CLUSTER", cluster)] {
        let text = format!("Unknown command `{word}`.{hint}\n`emqx_ctl help` lists all commands.\n");
        assert_eq!(run_line(word, &node), (1, text, String::new()));
    }
    let rule = "-".repeat(110);
    let status = format!("{:<70}# Show broker status", "status");
    assert!(all.starts_with(&format!("Usage: emqx_ctl\n{rule}\n{status}\n{rule}\nbroker ")), "{all}");
    let listed = super::help::listed(&super::parser(Program::EmqxCtl, &[])).into_iter();
    let first_words: std::collections::BTreeSet<_> = listed.map(|command| command.group()).collect();
    assert_eq!(all.matches(&rule).count(), first_words.len(), "one rule before each first word");
    assert!(all.contains(&format!("{rule}\n{text}{rule}\n")));

    let (status, out, _) = run_line("nosuch --json", &node);
    let document: Value = serde_json::from_str(&out).expect("a document");
    assert_eq!((status, &document["error"]), (1, &json!("unknown_command")));
    let (status, out, _) = run_line("retainer help --json", &node);
    let document: Value = serde_json::from_str(&out).expect("a document");
    assert_eq!((status, &document["usage"][0]["command"]), (0, &json!("retainer info")));
}

#[test]
fn a_stopped_node_is_reported_on_stderr() {
    let data_dir = TempDir::new().expect("a directory");
    let node = node_in(data_dir.path());
    let err = "Node 'emqx@s1.emqx.io' not responding to pings.\nERROR: node_is_not_running!\n";
    assert_eq!(run_line("cluster status", &node), (1, String::new(), err.into()));
    assert!(!ping(&node));
    // The socket of a killed node.
    drop(std::os::unix::net::UnixListener::bind(data_dir.path().join(SOCKET_NAME)).expect("a socket"));
    assert_eq!(run_line("clients list", &node), (1, String::new(), err.into()));
    let (status, out, err) = run_line("clients show c1 --json", &node);
    let document: Value = serde_json::from_str(&out).expect("a document");
    let expected =
        json!({"error": "node_is_not_running", "message": "Node 'emqx@s1.emqx.io' not responding to pings."});
    assert_eq!((status, document, err.as_str()), (1, expected, ""));
    // A failed list is a complete document, too.
    let (_, out, _) = run_line("clients list --json", &node);
    assert!(serde_json::from_str::<Value>(&out).is_ok_and(|document| document["error"].is_string()), "{out}");
}

#[test]
fn broken_connections_and_invalid_answers_are_reported_on_stderr() {
    for (answer, words) in [
        ("", "the node ended the conversation"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nnot json!", "the answer is not understood"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 90\r\n\r\n{", "the node ended the conversation"),
    ] {
        let data_dir = TempDir::new().expect("a directory");
        let listener = std::os::unix::net::UnixListener::bind(data_dir.path().join(SOCKET_NAME)).expect("a socket");
        let node = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a caller");
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let _ = std::io::Write::write_all(&mut stream, answer.as_bytes());
        });
        let (status, out, err) = run_line("cluster leave", &node_in(data_dir.path()));
        assert_eq!((status, out.as_str()), (1, ""));
        assert!(err.starts_with("RPC to 'emqx@s1.emqx.io' failed: ") && err.contains(words), "{err}");
        node.join().expect("it ends");
    }
}

#[test]
fn long_lists_are_requested_page_by_page() {
    let one: Value = serde_json::from_str(&canned_answer(ANSWERS, "GET /api/v4/nodes/self/clients/c1")).expect("JSON");
    let client = one["data"][0].to_string();
    let request = |page| format!("GET /api/v4/nodes/self/clients?_page={page}&_limit=5000");
    let harness = Harness::new(move |wanted| {
        let page = (1..=3).find(|page| request(*page) == wanted).expect(wanted);
        let numbers = (0..12_001).skip((page - 1) * 5_000).take(5_000);
        let clients: Vec<_> = numbers.map(|n| client.replace("c1", &format!("c{n:05}"))).collect();
        format!(r#"{{"code":0,"data":[{}],"meta":{{"hasnext":{}}}}}"#, clients.join(","), page < 3)
    });
    let (status, out, _) = harness.run("clients list");
    assert_eq!((status, out.lines().count()), (0, 12_001));
    let first_words = |n: usize| out.lines().nth(n).map(|line| line[..13].to_owned());
    assert_eq!(first_words(5_000).as_deref(), Some("Client(c05000"));
    assert_eq!(first_words(12_000).as_deref(), Some("Client(c12000"));
    let requests = [1, 2, 3].map(request);
    assert_eq!(*harness.requests.lock(), requests);
    assert_eq!(harness.run_json("clients list").1.as_array().map(Vec::len), Some(12_001));
}

#[test]
fn a_list_continues_after_the_node_has_closed_the_idle_connection() {
    let data_dir = TempDir::new().expect("a directory");
    let listener = std::os::unix::net::UnixListener::bind(data_dir.path().join(SOCKET_NAME)).expect("a socket");
    let node = std::thread::spawn(move || {
        for (topic, more) in [("a", true), ("b", false)] {
            let (mut stream, _) = listener.accept().expect("a caller");
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let body = json!({"code": 0, "data": [topic], "meta": {"hasnext": more}}).to_string();
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
            let _ = std::io::Write::write_all(&mut stream, format!("{head}{body}").as_bytes());
        }
    });
    assert_eq!(run_line("retainer topics", &node_in(data_dir.path())), (0, "a\nb\n".into(), String::new()));
    node.join().expect("it ends");
}

#[test]
fn client_ids_and_topics_may_have_any_characters() {
    let id = "ä/../%2f?#&;+ \u{1F600}";
    let harness = Harness::new(|_| json!({"data": {"result": "ok", "cleaned": 1}}).to_string());
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let words = ["clients", "kick", id].map(str::to_owned);
    assert_eq!(run(&words, &harness.node, &mut out, &mut err), 0);
    let words = ["retainer", "clean", "+/ä/#"].map(str::to_owned);
    assert_eq!(run(&words, &harness.node, &mut out, &mut err), 0);
    let requests = [
        "DELETE /api/v4/clients/%C3%A4%2F%2E%2E%2F%252f%3F%23%26%3B%2B%20%F0%9F%98%80",
        "DELETE /api/v4/retainer/topics/%2B%2F%C3%A4%2F%23",
    ];
    assert_eq!(*harness.requests.lock(), requests);
}

#[test]
fn clients_with_ids_like_flags_can_be_kicked_and_banned() {
    let harness = Harness::new(|_| DONE.into());
    assert_eq!(harness.run("clients kick --c").1, "ok\n");
    assert_eq!(harness.run("banned add clientid --c").1, "ok\n");
    // The name of an option is a client id only after `--`.
    assert_eq!(harness.run("clients kick --json -- --json").1, "{\"result\":\"ok\"}\n");
    let requests = harness.requests.lock().clone();
    assert_eq!([&requests[0], &requests[2]], ["DELETE /api/v4/clients/--c", "DELETE /api/v4/clients/--json"]);
    assert!(harness.run("cluster join --force").1.starts_with("cluster join <Node> "), "a flag is not a node");
}

#[test]
fn the_data_directory_may_have_a_path_of_any_length() {
    let deep = format!("{}/{}", "d".repeat(200), "e".repeat(200));
    let harness = Harness::in_directory(&deep, |_| canned_answer(ANSWERS, "GET /api/v4/cluster?problems=false"));
    assert!(ping(&harness.node));
    assert_eq!(harness.run("cluster status").1, STATUS_LINE);
}

#[test]
fn a_closed_output_does_not_panic() {
    struct Closed;
    impl std::io::Write for Closed {
        fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
            Err(std::io::ErrorKind::BrokenPipe.into())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let harness = Harness::canned(ANSWERS);
    let words = ["clients", "list"].map(str::to_owned);
    assert_eq!(run(&words, &harness.node, &mut Closed, &mut Closed), 1);
}

#[test]
fn a_command_takes_less_than_50_ms() {
    let harness = Harness::canned(ANSWERS);
    // A busy machine delays many attempts. A slow command delays all.
    let mut times = (0..200).map(|_| {
        let began = Instant::now();
        harness.run("cluster status");
        began.elapsed()
    });
    assert!(times.any(|took| took < Duration::from_millis(50)));
}
