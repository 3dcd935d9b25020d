//! Fuzzing of the input of a node other than MQTT: the control socket, configurations, Erlang terms, and the handshake between nodes.
//! As a plain test each target has a fixed number of runs; `make fuzz SECONDS=n` runs each for that time.
#![allow(clippy::unwrap_used, reason = "a test that meets what it does not expect has to fail there")]

#[path = "fuzz/acl.rs"]
mod acl;
#[path = "fuzz/control_socket.rs"]
mod control_socket;
#[path = "../../mqtt/tests/fuzz/harness.rs"]
mod harness;
#[path = "../../auth/tests/back_ends/process/ports.rs"]
#[allow(dead_code, reason = "other tests use the rest")]
mod ports;

use std::path::Path;

use cluster::bus::handshake::{ConnectionPurpose, Handshake, HandshakeIdentity, HandshakeProgress};
use cluster::{ClusterId, NodeId, NodeName, Now};
use config::{Environment, load};
use harness::{Random, fuzz};

/// Bytes with a meaning in configurations or terms.
const SPECIAL: &[u8] = b"=#\"{}[],%\\\n.\0\xff";

/// Makes a line of a configuration from the lines of the distributed one.
fn line(random: &mut Random, lines: &[&str]) -> Vec<u8> {
    let mut any = || lines[random.below(lines.len())].trim_start_matches(['#', ' ']);
    let (line, other) = (any(), any());
    let (key, _) = line.split_once('=').unwrap();
    let (_, value) = other.split_once('=').unwrap();
    let mut line = match random.below(6) {
        0 | 1 => random.bytes(&[line.into()], SPECIAL),
        // A key with the value of another one.
        2 => format!("{key}={value}").into_bytes(),
        _ => line.into(),
    };
    line.push(b'\n');
    line
}

/// Any configuration is accepted or refused without a panic.
#[test]
fn configurations() {
    let folder = tempfile::tempdir().unwrap();
    let etc = folder.path().join("etc");
    std::fs::create_dir_all(&etc).unwrap();
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../release/etc/emqx.conf");
    let text = std::fs::read_to_string(shipped).unwrap();
    let lines: Vec<&str> = text.lines().filter(|l| l.contains('=')).collect();
    let none: [(String, String); 0] = [];
    let environment = Environment::from_pairs(none);
    fuzz("configurations", 200, |random| {
        let conf = random.rest().unwrap_or_else(|| random.list(20, |random| line(random, &lines)).concat());
        std::fs::write(etc.join("emqx.conf"), &conf).unwrap();
        let _ = load(folder.path(), &environment);
    });
}

#[test]
fn terms() {
    let sample = "{allow, {user, \"dashboard\"}, subscribe, [\"$SYS/#\", {eq, \"a\"}]}.\n{deny, all}. % end\n[{'a b', 1.5}, <<\"x\">>].\n";
    fuzz("terms", 20_000, |random| {
        let _ = config::erlang_term::parse(&String::from_utf8_lossy(&random.bytes(&[sample.into()], SPECIAL)));
    });
}

/// Any bytes on the cluster port are refused without a panic, and with a short answer.
#[test]
fn handshakes() {
    let local = |byte: u8| HandshakeIdentity {
        id: NodeId([byte; 16]),
        name: NodeName::parse(&format!("n{byte}@127.0.0.1")).unwrap(),
        incarnation: 1,
        cluster: ClusterId { born_at: 9, id: NodeId([byte; 16]) },
        cookies: vec![b"cookie".to_vec()],
        capabilities: control::wire_ids::CAPABILITIES,
        standing: Default::default(),
    };
    let accept = || Handshake::accept(local(2), [2; 32], Now::new(0, 0));
    // All bytes that a valid peer sends, with its proof.
    let (mut sent, mut back, mut out) = (Vec::new(), Vec::new(), Vec::new());
    let seeks = NodeName::parse("n2@127.0.0.1").unwrap();
    let mut peer = Handshake::dial(local(1), seeks, ConnectionPurpose::Probe, [1; 32], Now::new(0, 0), &mut sent);
    let mut side = accept();
    side.receive(&sent, &mut back);
    peer.receive(&back, &mut out);
    assert!(matches!(side.receive(&out, &mut back), HandshakeProgress::Done { .. }), "the peer is let in");
    sent.extend(out);
    fuzz("handshakes", 20_000, |random| {
        let (mut side, mut out, piece) = (accept(), Vec::new(), 1 + random.below(999));
        for bytes in random.bytes(&[sent.clone()], SPECIAL).chunks(piece) {
            side.receive(bytes, &mut out);
        }
        assert!(out.len() < 4096, "a stranger gets {} bytes", out.len());
    });
}
