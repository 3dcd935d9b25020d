//! The report of a comparison, as a Markdown page.

use std::fmt::Write;
use std::fs;
use std::process::Command;

use crate::compare::{Comparison, Row, faults, ratios, shares, short};
use crate::contender::Contender;

/// Returns the output of a program, or nothing if it fails.
fn output_of(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output();
    output.map(|o| String::from_utf8_lossy(&o.stdout).trim().to_owned()).unwrap_or_default()
}

/// Returns the processors and the kernel of this host.
pub(crate) fn machine() -> String {
    let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let models: Vec<&str> = cpuinfo
        .lines()
        .filter(|line| line.starts_with("model name"))
        .filter_map(|line| Some(line.split_once(':')?.1.trim()))
        .collect();
    let kernel = output_of("uname", &["-sr"]);
    format!("{} × {}, {kernel}", models.len(), models.first().unwrap_or(&"unknown processor"))
}

/// Returns the section about loads on two cores and on three nodes.
fn baselines(rows: &[Row]) -> String {
    let shares = shares(rows);
    if shares.is_empty() {
        return String::new();
    }
    let mut section = String::from(
        "\n## More cores, more nodes\n\n\
         FlockMQ compared with itself in each round. The share is the number of deliveries per CPU-second of all nodes, relative to one \
         node on one core. With two cores the total speed is twice the share.\n\n| load | against | share |\n|---|---|---|\n",
    );
    for (row, simpler, share) in shares {
        let (median, low, high) = share.spread();
        let (about, simpler) = (row.scenario.about, simpler.about);
        let _ = writeln!(section, "| {about} | {simpler} | {median:.2} ({low:.2}–{high:.2}) |");
    }
    section
}

/// Returns the whole page. `plots` has the file name and title of each chart.
pub fn write(
    comparison: &Comparison,
    contenders: &[Contender],
    rows: &[Row],
    plots: &[(&str, &str)],
) -> String {
    let mut page = introduction(comparison, contenders);
    page += &metrics(contenders, rows);
    page += &baselines(rows);
    page += &failures(contenders, rows);
    if let Some(directory) = comparison.out.as_ref().and_then(|out| out.file_stem()?.to_str()) {
        for (name, title) in plots {
            let _ = writeln!(page, "\n![{title}]({directory}/{name}.svg)");
        }
    }
    page
}

/// Returns the title, the conditions of the comparison, and an explanation of the metrics.
fn introduction(comparison: &Comparison, contenders: &[Contender]) -> String {
    let mut page = String::from("# Benchmarks\n\n");
    let names: Vec<String> = contenders.iter().map(|c| format!("{} {}", c.name, c.version)).collect();
    let sizes: Vec<String> =
        comparison.sizes.iter().map(|(name, value)| format!("--{name} {value}")).collect();
    let peers: Vec<String> = comparison.peers.iter().map(|peer| format!(" --peer {peer}")).collect();
    let ours = if comparison.ours.is_some() { " --ours RELEASE" } else { "" };
    let _ = write!(
        page,
        "`make bench` writes this page.\n\n\
         - date: {} (UTC)\n- machine: {}\n- brokers: {}\n- command: `emqx_bench compare{ours}{} --rounds {} {}`\n\n\
         Each load runs against a fresh process of each broker in turn, in {} rounds. The broker has one core and the load generator \
         another, and they talk over loopback. Brokers that can switch persistence off run without it. Windows hold 100 messages \
         (FlashMQ: 65,535, which also limits its queues); queues have no limit. Relay is not a broker: it only copies QoS 0 messages, \
         and shows how much time the network alone takes. The two clients that are timed during connects run at \
         real-time priority if the user may set it; with three nodes, the other two share the generator's core. A load with \
         a p99 is run up to three times if the host of a virtual machine takes more than 50 ms of its processors; the run with the least \
         stolen time counts.\n\n\
         The table shows medians, with the lowest and the highest value in brackets. CPU is user and system time of the broker's \
         process; memory is the growth of its resident set. Every payload is verified. The speed of the machine varies, so compare \
         ratios only: `×` says how many times better FlockMQ is, as the median of the ratios of each round.\n\n",
        output_of("date", &["-u", "+%F %R"]),
        machine(),
        names.join(", "),
        peers.concat(),
        comparison.rounds,
        sizes.join(" "),
        comparison.rounds,
    );
    page
}

/// Returns the table of all metrics, with a column for each contender and its ratio to the last one.
fn metrics(contenders: &[Contender], rows: &[Row]) -> String {
    let mut table = String::new();
    let heads: Vec<&str> = contenders.iter().map(|c| c.name).collect();
    let others = &heads[..heads.len().saturating_sub(1)];
    let against: String = others.iter().map(|name| format!(" × {name} |")).collect();
    let _ = writeln!(table, "| load | figure | {} |{against}", heads.join(" | "));
    let _ = writeln!(table, "|---|---|{}", "---|".repeat(heads.len() + others.len()));
    for row in rows {
        for metric in row.scenario.metrics {
            let series = row.series(metric.metric);
            let cells: Vec<String> = series
                .iter()
                .map(|one| match one.spread() {
                    _ if one.0.is_empty() => "–".to_owned(),
                    (median, low, high) => format!("{} ({}–{})", short(median), short(low), short(high)),
                })
                .collect();
            let ratios: String = ratios(&series, metric.goal)
                .into_iter()
                .map(|ratio| ratio.map_or(" – |".to_owned(), |ratio| format!(" {ratio:.2} |")))
                .collect();
            let (about, words) = (row.scenario.about, metric.words);
            let _ = writeln!(table, "| {about} | {words} | {} |{ratios}", cells.join(" | "));
        }
    }
    table
}

/// Returns the section about faulty deliveries and failed runs.
fn failures(contenders: &[Contender], rows: &[Row]) -> String {
    let mut section = String::from("\n## Lost or changed messages\n\n");
    let wrong: Vec<String> = rows
        .iter()
        .filter(|row| faults(row).iter().any(|n| *n > 0.0))
        .map(|row| {
            let cells: Vec<String> = faults(row).iter().map(|n| format!("{n:.0}")).collect();
            format!("| {} | {} |\n", row.scenario.about, cells.join(" | "))
        })
        .collect();
    let heads: Vec<&str> = contenders.iter().map(|c| c.name).collect();
    if wrong.is_empty() {
        section += "No message was lost, duplicated, reordered or changed.\n";
    } else {
        let _ = writeln!(section, "Messages lost, duplicated, reordered or changed, over all rounds:\n");
        let _ = writeln!(section, "| load | {} |\n|---|{}", heads.join(" | "), "---|".repeat(heads.len()));
        section += &wrong.concat();
    }
    for failure in rows.iter().flat_map(|row| &row.failures) {
        let _ = writeln!(section, "\nA run failed: {failure}");
    }
    section
}
