//! Measures one rule on the same reading as JSON, Protobuf and CBOR. The messages come in a stream, so the rule has most of the cost.

use std::fs;

use super::{READING, setup};
use crate::durable::{Cluster, Options, Setup, await_packets, median, open};
use crate::fleet::ClientSpec;
use crate::wire::{Packet, PublishTemplate, Version};
use crate::{Fallible, process};

const SCHEMA: &str = "syntax = 'proto3'; message Reading {
    string at = 1; string device = 2; double temp = 3; int32 hum = 4; double battery = 5; string state = 6; string firmware = 7; }";
const PROTOBUF: &[u8] = b"\x0A\x100000000000000000\x12\x0Bsensor-0001\x19\0\0\0\0\0\x80\x35\x40\x20\x30\
    \x29\x52\xB8\x1E\x85\xEB\x51\x0A\x40\x32\x07running\x3A\x041.24";
const CBOR: &[u8] = b"\xA7\x62at\x700000000000000000\x66device\x6Bsensor-0001\x64temp\xF9\x4D\x60\x63hum\x18\x30\
    \x67battery\xFB\x40\x0A\x51\xEB\x85\x1E\xB8\x52\x65state\x67running\x68firmware\x641.24";
/// The name of each case, its decoder and its payload.
const CASES: [(&str, &str, &[u8]); 4] = [
    ("JSON by json_decode", "json_decode(payload)", READING.as_bytes()),
    ("JSON by paths into the payload", "payload", READING.as_bytes()),
    ("Protobuf", "schema_decode('reading', payload)", PROTOBUF),
    ("CBOR", "cbor_decode(payload)", CBOR),
];
const WINDOW: u16 = 1_000;

fn start(options: &Options, setup: &Setup, decoder: &str) -> Fallible<Cluster> {
    let cluster = Cluster::start(options, setup)?;
    let (node, file) = (&cluster.nodes[0], cluster.nodes[0].home().join("reading.proto"));
    fs::write(&file, SCHEMA)?;
    node.control(&["schemas", "create", "reading", "--protobuf", &file.to_string_lossy()])?;
    let sql = format!(r#"SELECT {decoder} AS r, r.device AS device FROM "in/+" WHERE r.temp < 30 AND r.hum < 90"#);
    let sql = sql.replace("payload AS r, ", "").replace(" r.", if decoder == "payload" { " payload." } else { " r." });
    node.control(&["rules", "create", &sql, "[]", "-i", "rule"])?;
    Ok(cluster)
}

/// Returns the number of messages.
fn send(cluster: &Cluster, payload: &[u8], windows: usize) -> Fallible<f64> {
    let mut connection = open(cluster.nodes[0].address(), &ClientSpec::clean("gateway".into()), None)?;
    let message = PublishTemplate::new(Version::V4, "in/1", 1, false, payload);
    for _ in 0..windows {
        (1..=WINDOW).for_each(|id| _ = message.write(&mut connection.out, id));
        await_packets(&mut connection, WINDOW.into(), |packet| matches!(packet, Packet::Ack { .. }))?;
    }
    Ok(windows as f64 * f64::from(WINDOW))
}

fn count_instructions(options: &Options, decoder: &str, payload: &[u8]) -> Fallible<f64> {
    let cluster = start(options, &Setup { is_counted: true, ..setup(options) }, decoder)?;
    cluster.nodes[0].take_instructions()?;
    let count = send(&cluster, payload, options.scaled(30))?;
    let instructions = cluster.nodes[0].take_instructions()?;
    super::await_count(&cluster, "/metrics/0/passed", count as u64)?;
    Ok(instructions / count)
}

pub(super) fn compare(options: &Options) -> Fallible<()> {
    let clusters = CASES.iter().map(|(_, decoder, _)| start(options, &setup(options), decoder));
    let clusters = clusters.collect::<Fallible<Vec<_>>>()?;
    let micros = |(cluster, (.., payload)): (&Cluster, (_, _, _))| -> Fallible<f64> {
        let before = process::cpu(cluster.nodes[0].pid())?;
        let count = send(cluster, payload, options.scaled(300))?;
        Ok(process::cpu(cluster.nodes[0].pid())?.saturating_sub(before).as_secs_f64() * 1e6 / count)
    };
    let rounds = (0..options.rounds).map(|_| clusters.iter().zip(CASES).map(micros).collect());
    let rounds = rounds.collect::<Fallible<Vec<Vec<f64>>>>()?;
    println!("A message of a stream with one rule, and its speed in relation to the first row (goal 1):");
    for (at, (name, decoder, payload)) in CASES.into_iter().enumerate() {
        let (time, ratio) =
            (median(rounds.iter().map(|all| all[at])), median(rounds.iter().map(|all| all[0] / all[at])));
        println!(
            "- {name}: {time:.2} µs, ratio {ratio:.2}; {:.0} instructions",
            count_instructions(options, decoder, payload)?
        );
    }
    Ok(())
}
