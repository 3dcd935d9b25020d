//! Measures the cost of rules and their actions. Each case has a node of its own with one shard, and the cases take turns.

mod devices;
mod formats;
mod nginx;

use std::time::Duration;

use serde_json::{Value, json};

use crate::durable::{Cluster, Kind, Options, PUBLISHES, Part, Setup, median, retry};
use crate::{Fallible, process};
pub(crate) use devices::{DIGITS, Devices, READING};
use nginx::Nginx;

pub(crate) const PARTS: &[(&str, Part)] =
    &[("cpu", cpu), ("formats", formats::compare), ("hang", hang), ("instructions", instructions)];

const FILTERING: &str = r#"SELECT clientid, payload.temp AS t FROM "in/+" WHERE t > 30 OR payload.hum > 90"#;
const PASSING: &str = r#"SELECT clientid, payload FROM "in/+" WHERE payload.temp < 30 AND payload.hum < 90"#;
/// Messages in a second, of all devices.
const RATE: u64 = 20_000;
const WARM: Duration = Duration::from_millis(500);
const BUFFER_MB: u64 = 64;

/// One node with one shard.
pub(crate) fn setup(options: &Options) -> Setup {
    Setup { settings: "node.shards = 1\nmqtt.ignore_loop_deliver = false\n", ..Setup::ours(options, Kind::Memory, 1) }
}

/// A node with its load.
struct Case {
    devices: Devices,
    cluster: Cluster,
}

impl Case {
    fn start(options: &Options, nginx: &Nginx, rule: Option<(&str, Value)>, filter: Option<&str>) -> Fallible<Case> {
        let cluster = Cluster::start(options, &setup(options))?;
        if let Some((sql, action)) = rule {
            let (node, config) = (&cluster.nodes[0], json!({"url": format!("http://127.0.0.1:{}", nginx.port)}));
            node.control(&["resources", "create", "web_hook", "-i", "web", "-c", &config.to_string()])?;
            node.control(&["rules", "create", sql, &json!([action]).to_string(), "-i", "rule"])?;
        }
        let mut devices = Devices::connect(&cluster, filter, RATE)?;
        devices.run(WARM)?;
        Ok(Case { devices, cluster })
    }

    /// Waits until a counter of the rule has all messages.
    fn verify(&self, pointer: &str) -> Fallible<()> {
        await_count(&self.cluster, pointer, self.devices.sent)
    }
}

fn await_count(cluster: &Cluster, pointer: &str, count: u64) -> Fallible<()> {
    retry(|| {
        let rule: Value = serde_json::from_slice(&cluster.nodes[0].control(&["rules", "show", "rule", "--json"])?)?;
        let is_complete = rule.pointer(pointer) == Some(&count.into());
        is_complete.then_some(()).ok_or_else(|| format!("{pointer} is not {count}: {rule}").into())
    })
}

fn to_web_server() -> Option<(&'static str, Value)> {
    let params = json!({"$resource": "web", "path": "/${clientid}", "body": "${payload}", "delivery": "best_effort",
        "max_buffer_bytes": BUFFER_MB << 20});
    Some((PASSING, json!({"name": "data_to_webserver", "params": params})))
}

fn cpu(options: &Options) -> Fallible<()> {
    let nginx = Nginx::start(&options.dir)?;
    let republish = json!({"name": "republish", "params": {"target_topic": "out/${clientid}", "target_qos": 1}});
    let alert =
        json!({"name": "republish", "params": {"target_topic": "out", "target_qos": 1, "payload_tmpl": "${t}"}});
    let start = |rule, filter| Case::start(options, &nginx, rule, filter);
    let mut cases = [
        ("no rule, one subscriber", start(None, Some("in/+"))?),
        ("WHERE is false (goal 0.9)", start(Some((FILTERING, alert)), Some("in/+"))?),
        ("republish (goal 0.7)", start(Some((PASSING, republish)), Some("out/+"))?),
        ("data_to_webserver (goal 0.35)", start(to_web_server(), None)?),
    ];
    let round = |_| cases.iter_mut().map(|(_, case)| Ok(case.devices.run(options.measure)?.cpu)).collect();
    let rounds = (0..options.rounds).map(round).collect::<Fallible<Vec<Vec<f64>>>>()?;
    cases[1].1.verify("/metrics/0/no_result")?;
    cases[3].1.verify("/actions/0/metrics/0/success")?;
    println!("CPU time for a message, and the messages per CPU-second in relation to the first row:");
    for (at, (name, _)) in cases.iter().enumerate() {
        let (time, ratio) =
            (median(rounds.iter().map(|all| all[at])), median(rounds.iter().map(|all| all[0] / all[at])));
        println!("- {name}: {time:.1}µs, ratio {ratio:.2}");
    }
    Ok(())
}

fn hang(options: &Options) -> Fallible<()> {
    let (answering, hanging) = (Nginx::start(&options.dir)?, Nginx::start(&options.dir)?);
    let start = |nginx| Case::start(options, nginx, to_web_server(), Some("in/+"));
    let mut cases = [start(&answering)?, start(&hanging)?];
    let pid = cases[1].cluster.nodes[0].pid();
    let (before, seconds) = (process::resident(pid)?, options.scaled(60));
    hanging.hang()?;
    println!("A receiver hangs through {seconds} s of load:");
    let second = |_| {
        cases.iter_mut().map(|case| Ok(case.devices.run(Duration::from_secs(1))?.p99.as_secs_f64() * 1e3)).collect()
    };
    let turns = (0..seconds).map(second).collect::<Fallible<Vec<Vec<f64>>>>()?;
    let [usual, hung] = [0, 1].map(|side| median(turns.iter().map(|turn| turn[side])));
    println!(
        "- p99 of a subscriber: {hung:.2} ms; with a receiver that answers {usual:.2} ms, ratio {:.2} (goal 1.2)",
        hung / usual
    );
    println!(
        "- memory grows by {} MB, with a buffer of {BUFFER_MB} MB",
        process::resident_peak(pid)?.saturating_sub(before) >> 20
    );
    cases[1].verify("/actions/0/metrics/0/taken")
}

fn instructions(options: &Options) -> Fallible<()> {
    let count_all = |program, rules: usize| -> Fallible<Vec<f64>> {
        let cluster = Cluster::start(options, &Setup { program, is_counted: true, ..setup(options) })?;
        let node = &cluster.nodes[0];
        for number in 0..rules {
            node.control(&["rules", "create", &format!(r#"SELECT * FROM "bench/other{number}/#""#), "[]"])?;
        }
        count_publishes(options, &cluster)
    };
    let (base, rules) = (options.against.as_ref().unwrap_or(&options.ours), options.scaled(1_000));
    println!("Instructions in user space, in relation to {} without rules (goal 1.01):", base.display());
    let (base, none) = (count_all(base.clone(), 0)?, count_all(options.ours.clone(), 0)?);
    let many = count_all(options.ours.clone(), rules)?;
    for (at, (name, ..)) in PUBLISHES.iter().enumerate() {
        println!(
            "- {name}: {:.0}; no rule {:.3}; {rules} other rules {:.3}",
            base[at],
            none[at] / base[at],
            many[at] / base[at]
        );
    }
    Ok(())
}

/// Returns the instructions of a node under callgrind for a message of each of [`PUBLISHES`].
pub(crate) fn count_publishes(options: &Options, cluster: &Cluster) -> Fallible<Vec<f64>> {
    let node = &cluster.nodes[0];
    node.take_instructions()?;
    let mut counts = Vec::new();
    for (_, count, load) in PUBLISHES {
        load(node, options.scaled(count))?;
        counts.push(node.take_instructions()? / options.scaled(count) as f64);
    }
    Ok(counts)
}
