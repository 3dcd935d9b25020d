//! Counts the instructions of the hot path with callgrind. The counts are the same in each run, so they show small changes that
//! the noise of time measurements would hide.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::Fallible;
use crate::hot::{CASES, Case, Cluster};

/// Largest accepted growth of a case without sockets, and of a whole node, whose timers make its counts vary.
const GROWTH_MAX: f64 = 0.02;
const NODE_GROWTH_MAX: f64 = 0.05;
/// Messages of each case. There are so many that the first ones, which fill caches and buffers, do not matter.
const MESSAGES: usize = 20_000;
/// Functions that callgrind counts, with everything that they call.
const MEASURED: &str = "*instruction_count::hot::process_*";

/// Runs a case and prints the number of deliveries. callgrind counts this process.
pub fn work(name: &str) -> Fallible<()> {
    let case = CASES.iter().find(|case| case.name == name).ok_or_else(|| format!("no case {name}"))?;
    println!("{}", Cluster::new(*case).run(MESSAGES));
    Ok(())
}

/// Returns the instructions per delivery of a case.
fn count(case: &Case) -> Fallible<f64> {
    let file = std::env::temp_dir().join(format!("emqx_bench-{}-{}.callgrind", std::process::id(), case.name));
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--collect-atstart=no"])
        .arg(format!("--toggle-collect={MEASURED}"))
        .arg(format!("--callgrind-out-file={}", file.display()))
        .arg(std::env::current_exe()?)
        .args(["guard", "--work", case.name])
        .output()
        .map_err(|e| format!("valgrind (apt-get install valgrind): {e}"))?;
    if !output.status.success() {
        return Err(format!("{}: {}", case.name, String::from_utf8_lossy(&output.stderr)).into());
    }
    let deliveries: f64 = String::from_utf8_lossy(&output.stdout).trim().parse()?;
    let profile = fs::read_to_string(&file)?;
    fs::remove_file(&file)?;
    let instructions = total(&profile).ok_or("callgrind counted nothing")?;
    Ok(instructions / deliveries)
}

/// Returns the total of a callgrind profile.
pub fn total(profile: &str) -> Option<f64> {
    let line = profile.lines().rev().find_map(|line| line.strip_prefix("totals:"))?;
    line.trim().parse().ok().filter(|sum| *sum > 0.0)
}

/// Parses a table with lines of `name<TAB>instructions`, and comments after `#`.
fn read(table: &str) -> Vec<(String, f64)> {
    let row = |line: &str| {
        let (name, count) = line.split_once('\t')?;
        Some((name.to_owned(), count.trim().parse().ok()?))
    };
    table.lines().filter(|line| !line.starts_with('#')).filter_map(row).collect()
}

/// Counts the cases of a whole node, and reports each with its name.
pub type NodeCases<'a> = &'a dyn Fn(&mut dyn FnMut(&str, f64)) -> Fallible<()>;

/// Counts all cases and compares them with the table in `file`. With `write` the counts replace the table.
///
/// # Errors
/// A case has grown by more than 2 %, or 5 % for a whole node, or is not in the table.
pub fn run(file: &Path, node_cases: Option<NodeCases<'_>>, write: bool) -> Fallible<()> {
    if write && node_cases.is_none() {
        return Err("--write needs --ours, as the table also has the cases of a whole node".into());
    }
    let before = match fs::read_to_string(file) {
        Ok(text) => read(&text),
        Err(_) if write => Vec::new(),
        Err(e) => return Err(format!("{}: {e}", file.display()).into()),
    };
    let mut table = String::from(
        "# Instructions in user space per delivery on the hot path (decode, session, routes, encode), without sockets.\n\
         # The cases node-… count a whole node with its transport.\n\
         # Counted by callgrind in the release build: emqx_bench guard --ours _rel/emqx; --write renews this table.\n",
    );
    let mut grown = Vec::new();
    let mut compare = |name: &str, count: f64| {
        let old = before.iter().find(|(other, _)| other == name).map(|(_, count)| *count);
        let change = old.map_or("new".to_owned(), |old| format!("{:+.1} %", (count / old - 1.0) * 100.0));
        println!("{name:18} {count:10.1}  {change}");
        let growth_max = if name.starts_with("node-") { NODE_GROWTH_MAX } else { GROWTH_MAX };
        if old.is_none_or(|old| count > old * (1.0 + growth_max)) {
            grown.push(name.to_owned());
        }
        let _ = writeln!(table, "{name}\t{count:.1}");
    };
    match node_cases {
        Some(count) => count(&mut compare)?,
        None => {
            println!("The cases of a whole node are left out, as they need a release: make bench-guard-all, or --ours.")
        }
    }
    for pair in CASES.chunks(2) {
        let counts = std::thread::scope(|scope| {
            let threads =
                Vec::from_iter(pair.iter().map(|case| scope.spawn(|| count(case).map_err(|e| e.to_string()))));
            Vec::from_iter(threads.into_iter().map(|thread| thread.join().expect("a count does not panic")))
        });
        for (case, count) in pair.iter().zip(counts) {
            compare(case.name, count?);
        }
    }
    if write {
        fs::write(file, table)?;
        return Ok(());
    }
    if grown.is_empty() { Ok(()) } else { Err(format!("grown too much, or new: {}", grown.join(", ")).into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_and_tables_are_parsed() {
        assert_eq!(total("events: Ir\nfn=x\n1 2\n\ntotals: 1234\n"), Some(1234.0));
        assert_eq!(total("totals: 0\n"), None);
        assert_eq!(read("# a\nx\t12.5\ny\t3\nnoise\n"), [("x".to_owned(), 12.5), ("y".to_owned(), 3.0)]);
    }
}
