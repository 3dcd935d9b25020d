//! The report of all loads: tables for the terminal, and a Markdown page with plots.

mod capacity;
mod curves;
mod goals;
mod markup;
mod sizing;
pub(crate) mod timeline;

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use crate::daemon::output_of;
use crate::load::{Goal, Load};
use crate::results::Results;
use crate::series::{SPREAD_MAX, Series, short};
use crate::tables;
pub(crate) use goals::section as goals;
use markup::section;

/// Writes the page, all values as JSON beside it, and the plots into a directory of the same name.
pub(crate) fn write(results: &Results, file: &Path) -> io::Result<()> {
    let directory = file.with_extension("");
    fs::create_dir_all(&directory)?;
    fs::write(file.with_extension("json"), serde_json::to_string(results)?)?;
    let image = |name: &str, title: &str, drawing: Option<String>| -> io::Result<String> {
        let Some(drawing) = drawing else { return Ok(String::new()) };
        fs::write(directory.join(format!("{name}.svg")), drawing)?;
        Ok(format!("\n![{title}]({}/{name}.svg)\n", file.file_stem().unwrap_or_default().display()))
    };
    let mut page = introduction(results) + &sizing::table(results);
    page += &image("sizing", "Cores by message rate, and memory by clients", sizing::plot(results))?;
    page += &image("capacity", "Rate and backlog by the number of nodes", capacity::plot(results))?;
    page += &sizing::inputs(results);
    page += &goals(results);
    let mut loads: Vec<&Load> = results.loads().collect();
    while let Some(title) = loads.first().map(|load| load.section()) {
        page += &table(results, title, &Vec::from_iter(loads.extract_if(.., |load| load.section() == title)));
    }
    page += &kernel(results);
    let problems = problems(results, tables::all());
    let none = "No run failed, and no message was lost, duplicated, reordered or changed.\n";
    fs::write(file, format!("{page}\n## Failures\n\n{}", if problems.is_empty() { none } else { &problems }))
}

fn introduction(results: &Results) -> String {
    let brokers: Vec<String> = results.brokers.iter().map(|(name, version)| format!("{name} {version}")).collect();
    format!(
        "# Benchmarks\n\n- machine: {}\n- brokers: {}\n- {}\n\n\
         `docs/dev/benchmarks/comparison.md` describes the method. Figures are medians of the rounds, with their range. A column `×` says how \
         many times better {} is, and `÷ baseline` divides its figure by that of the simpler load. \
         The brackets of a ratio have its spread and its number of rounds. The spread is the width of the median's 90 % confidence \
         interval, relative to the median. † marks a ratio whose spread did not fall below {:.0} %.\n",
        machine(),
        brokers.join(", "),
        results.commands.join("\n- "),
        results.subject(),
        SPREAD_MAX * 100.0,
    )
}

/// Returns the figures of these loads with all brokers, and their ratios. Columns without a value are left out.
pub(crate) fn table(results: &Results, title: &str, loads: &[&Load]) -> String {
    let mut heads = Vec::from_iter(["load", "figure"].into_iter().chain(results.names()).map(str::to_owned));
    heads.extend(results.peers().map(|peer| format!("× {peer}")).chain(["÷ baseline".to_owned()]));
    let mut rows = Vec::new();
    for load in loads {
        let mut about = format!("{} (`{}`)", load.about, load.name);
        for metric in load.metrics {
            let mut row = vec![std::mem::take(&mut about), metric.words.to_owned()];
            let shown =
                |series: Series| if metric.goal == Goal::Ratio { series.with_spread() } else { series.to_string() };
            row.extend(results.names().map(|broker| shown(results.series(load.name, broker, metric.metric))));
            row.extend(results.peers().map(|peer| results.lead(load.name, peer, metric).with_spread()));
            row.push(results.share(load, metric.metric).with_spread());
            rows.push(row);
        }
    }
    let used = Vec::from_iter((0..heads.len()).filter(|&at| rows.iter().any(|row| row[at] != "–")));
    let cells = |row: &Vec<String>| Vec::from_iter(used.iter().map(|&at| row[at].clone()));
    section(title, &cells(&heads).join(" | "), rows.iter().map(cells))
}

/// Returns the figures that show whether the kernel is the limit.
fn kernel(results: &Results) -> String {
    let row = |load: &Load| {
        let mut row = vec![load.about.to_owned()];
        for metric in ["cpu_us_per_message", "kernel_share", "page_faults"] {
            let median = |broker| results.series(load.name, broker, metric).median().map(short).unwrap_or_default();
            row.extend([results.subject(), "Relay"].map(median));
        }
        row
    };
    let loads =
        results.loads().filter(|load| load.suits_relay && load.metrics.iter().any(|m| m.metric == "kernel_share"));
    let heads = "load | µs of CPU per delivery | relay | kernel's share | relay | page faults per delivery | relay";
    section("Time in the kernel", heads, loads.map(row))
}

/// Returns a list of the failed runs and faulty deliveries of these loads.
pub(crate) fn problems<'l>(results: &Results, loads: impl Iterator<Item = &'l Load>) -> String {
    loads
        .flat_map(|load| results.problems(load.name).into_iter().map(|it| format!("- `{}`: {it}\n", load.name)))
        .collect()
}

/// Returns the time and the command line of this run.
pub(crate) fn command() -> String {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let time = output_of(Command::new("date").args(["-u", "+%F %R"])).unwrap_or_default();
    format!("{} UTC: `emqx_bench {}`", time.trim(), words.join(" "))
}

/// Returns the processors and the kernel of this host.
fn machine() -> String {
    let [cpuinfo, kernel] = ["cpuinfo", "sys/kernel/osrelease"]
        .map(|file| fs::read_to_string(Path::new("/proc").join(file)).unwrap_or_default());
    let lines = cpuinfo.lines().filter(|line| line.starts_with("model name"));
    let models: Vec<&str> = lines.filter_map(|line| Some(line.split_once(':')?.1.trim())).collect();
    format!("{} × {}, Linux {}", models.len(), models.first().unwrap_or(&"unknown processor"), kernel.trim())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::speeds;

    #[test]
    fn a_table_relates_a_load_to_its_peers_and_its_baseline_and_has_no_empty_column() {
        let rows: [(_, _, &[f64]); 4] = [
            ("idle", "absent", &[1.0]),
            ("rule-none", "peer", &[2.0]),
            ("rule-none", "ours", &[6.0]),
            ("rule-web", "ours", &[3.0]),
        ];
        let text = table(&speeds(&rows), "Rules", &["rule-none", "rule-web"].map(|name| tables::named(name).unwrap()));
        assert!(text.contains("| load | figure | ours | peer | × peer | ÷ baseline |\n"), "{text}");
        assert!(
            text.contains("(`rule-none`) | messages per CPU-second | 6.00 | 2.00 | 3.00 † (n=1) | – |\n"),
            "{text}"
        );
        assert!(text.ends_with("(`rule-web`) | messages per CPU-second | 3.00 | – | – | 0.50 † (n=1) |\n"), "{text}");
    }
}
