//! Fuzzing of the control socket: valid requests, changed at random. Each gets an answer of bounded length or ends its
//! connection. Nothing panics, and the next request is answered.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use node::ready::StartupReporter;
use serde_json::Value;

use crate::harness::{Random, fuzz};
use crate::ports::Ports;

/// Limit for an answer.
const ANSWER_BYTES_MAX: usize = 256 << 10;
/// The same for a page of a list, such as the audit, which grows with the requests.
const PAGE_BYTES_MAX: usize = 16 << 20;
/// The same for the OpenAPI document, which grows with the API.
const OPENAPI_BYTES_MAX: usize = 576 << 10;

/// Requests at the limits of HTTP, in addition to one for each endpoint.
const SAMPLES: [&str; 12] = [
    "GET /status HTTP/1.0\r\n\r\n",
    "GET /api/v4/clients?_page=2&_limit=18446744073709551615 HTTP/1.1\r\nhost: n\r\n\r\n",
    "GET /api/v4/clients?_page=%ff&_page=1 HTTP/1.1\r\nhost: n\r\n\r\n",
    "GET /api/v4/clients/%00%ff%2f.. HTTP/1.1\r\nhost: n\r\n\r\n",
    "GET http://[::1]:0/api/v4 HTTP/1.1\r\nhost: n\r\nconnection: keep-alive\r\n\r\nGET /status HTTP/1.1\r\n\r\n",
    "POST /api/v4/banned HTTP/1.1\r\nhost: n\r\ntransfer-encoding: chunked\r\n\r\n5\r\n{\"as\"\r\nffffffffffffffff\r\n",
    "POST /api/v4/mqtt/subscribe HTTP/1.1\r\nhost: n\r\ncontent-length: 99999999999999999999\r\n\r\n{}",
    "POST /api/v4/mqtt/subscribe HTTP/1.1\r\nhost: n\r\ncontent-length: 2\r\ncontent-length: 3\r\n\r\n{}x",
    "POST /api/v4/acl HTTP/1.1\r\nhost: n\r\nexpect: 100-continue\r\ncontent-length: 9\r\n\r\n{\"a\":1e9}",
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00",
    "OPTIONS * HTTP/1.1\r\nhost: n\r\nupgrade: websocket\r\nconnection: upgrade\r\n\r\n",
    "PUT /api/v4/log/level HTTP/1.1\r\nhost: n\r\ncontent-length: 40\r\n\r\n[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[",
];

/// [`SAMPLES`], and a valid request for each endpoint.
fn samples(data_dir: &Path) -> Vec<Vec<u8>> {
    let body = r#"{"clientid":"c1","topics":["t"],"topic":"t","qos":1,"node":"a@127.0.0.1","level":"info","enabled":true,"as":"clientid","who":"c","until":9,"password":"x","action":"pub","access":"allow"}"#;
    let index = String::from_utf8(answer(data_dir, b"GET /api/v4/openapi.json HTTP/1.0\r\n\r\n")).unwrap();
    let index: Value = index.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    let mut samples = SAMPLES.map(Vec::from).to_vec();
    for (path, methods) in index["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let line =
                format!("{} {}?_page=1", method.to_uppercase(), path.replace("{node}", "self").replace(['{', '}'], ""));
            samples.push(format!("{line} HTTP/1.1\r\nhost: n\r\ncontent-length: {}\r\n\r\n{body}", body.len()).into());
        }
    }
    samples
}

/// True if the request could make the node connect to another host or use a file outside of its directory.
fn reaches_outside(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request);
    [
        ["/cluster/join", "node"],
        ["/cluster/doctor?", "node"],
        ["/log/traces", "file"],
        ["/data/import", "path"],
        ["/plugins/", "load"],
        ["resources", "config"],
        ["resources", "bridge_mqtt"],
    ]
    .iter()
    .any(|words| words.iter().all(|word| text.contains(word)))
}

/// Runs a node in this process, so that libFuzzer sees its coverage. It ends with the process.
fn start_node(root: &Path, Ports { base, .. }: &Ports) {
    let name = format!("node.name = emqx{}@127.0.0.1\nnode.cookie = cookie-of-the-tests", base - 4370);
    std::fs::create_dir_all(root.join("etc/plugins")).unwrap();
    std::fs::create_dir(root.join("data")).unwrap();
    for (file, text) in [
        ("emqx.conf", format!("{name}\nlistener.tcp.external = 127.0.0.1:{}\n", base + 1)),
        ("plugins/emqx_management.conf", format!("management.listener.http = 127.0.0.1:{}\n", base + 2)),
        ("plugins/emqx_dashboard.conf", format!("dashboard.listener.http = 127.0.0.1:{}\n", base + 3)),
    ] {
        std::fs::write(root.join("etc").join(file), text).unwrap();
    }
    let none: [(String, String); 0] = [];
    let settings = config::load(root, &config::Environment::from_pairs(none)).unwrap();
    let (started, waiter) = std::io::pipe().unwrap();
    let ready = StartupReporter::to_pipe(std::os::fd::OwnedFd::from(waiter).into());
    std::thread::spawn(move || server::run::run(settings, ready).unwrap());
    assert!(std::io::read_to_string(started).unwrap().ends_with("ready\n"));
}

fn request(random: &mut Random, samples: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = random.bytes(samples, b" \r\n:;/?%{}[]\"\\,0\x00\x80\xff");
    if random.below(6) == 0 {
        let (at, long) = (random.below(bytes.len()), 1 << random.below(18));
        bytes.splice(at..at, std::iter::repeat_n(random.choose(b"a0[{/%\""), long));
    }
    bytes
}

/// Sends bytes, shuts down the sending half, and reads until the node closes the connection.
fn answer(data_dir: &Path, bytes: &[u8]) -> Vec<u8> {
    let mut stream = UnixStream::connect(data_dir.join("ctl.sock")).expect("the node listens");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a timeout can be set");
    stream.set_write_timeout(Some(Duration::from_secs(20))).expect("a timeout can be set");
    // The node may close the connection before it has read everything.
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(Shutdown::Write);
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer) {
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
            panic!("the node keeps the connection")
        }
        _ => answer,
    }
}

#[test]
fn the_control_socket_survives_any_bytes() {
    static PANICS: AtomicUsize = AtomicUsize::new(0);
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        before(panic);
    }));
    let (root, ports) = (tempfile::tempdir().unwrap(), Ports::take());
    start_node(root.path(), &ports);
    let data_dir = &root.path().join("data");
    let samples = samples(data_dir);
    let check = |bytes: &[u8]| {
        if reaches_outside(bytes) {
            return;
        }
        let got = answer(data_dir, bytes);
        let has = |text: &str| String::from_utf8_lossy(&got).contains(text);
        let larger_limit = || match () {
            () if has(r#""openapi":"3."#) => OPENAPI_BYTES_MAX,
            () if has(r#""hasnext":true"#) || has(r#""hasnext":false"#) => PAGE_BYTES_MAX,
            () => ANSWER_BYTES_MAX,
        };
        assert!(
            got.len() <= ANSWER_BYTES_MAX || got.len() <= larger_limit(),
            "{} bytes for {:?}",
            got.len(),
            String::from_utf8_lossy(bytes)
        );
        assert_eq!(PANICS.load(Ordering::Relaxed), 0, "{:?}", String::from_utf8_lossy(bytes));
    };
    for sample in &samples {
        check(sample);
        for cut in (0..sample.len()).step_by(7) {
            check(&sample[..cut]);
        }
    }
    fuzz("control socket", 2_000, |random| check(&request(random, &samples)));
    let last = answer(data_dir, b"GET /status HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n");
    assert!(last.starts_with(b"HTTP/1.1 200"), "{:?}", String::from_utf8_lossy(&last));
}
