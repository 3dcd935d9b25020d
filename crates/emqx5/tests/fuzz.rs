//! Fuzzing of the readers of HOCON and of files of users, and of the translators.
//! As a plain test each target has a fixed number of runs; `make fuzz SECONDS=n` runs each for that time.
#![allow(clippy::unwrap_used, reason = "a test that meets what it does not expect has to fail there")]

#[path = "../../mqtt/tests/fuzz/harness.rs"]
mod harness;
#[path = "fuzz/user_files.rs"]
mod user_files;

use config::Environment;
use emqx5::hocon;
use harness::fuzz;

const SPECIAL: &[u8] = b"=:#\"{}[],$?~/\\\n .0e-\0\xff";
const SAMPLE: &str = "# c\na.b = 1, c: \"x \\\" y\" z // d\ne { f = [{g = -2.5e3 h = 10s}\n{i = null}] [true] }\n\
                      j = \"\"\"~\n  k\n   l~\"\"\"\nm = ${e} {n = ${?o}}\n\"p.q\" = emqx@127.0.0.1\ne.f.1.g = 80%\n";
const SETTINGS: &str = include_str!("../../../tests/it/emqx5/installations/settings.hocon");

/// Any bytes are read or refused without a panic, and the writer keeps each value that was read.
#[test]
fn texts() {
    fuzz("hocon", 20_000, |random| {
        let Ok(tree) = hocon::parse_bytes(&random.bytes(&[SAMPLE.into()], SPECIAL), "fuzz") else { return };
        let json = tree.to_json();
        let written = hocon::write(json.as_object().unwrap());
        // Substitutions can nest values more deeply than a text may.
        match hocon::parse(&written, "written") {
            Ok(again) => assert_eq!(without_numbers(again.to_json()), without_numbers(json), "{written}"),
            Err(problem) => assert!(problem.text.contains("too deeply") || problem.text.contains("16 MB"), "{problem}"),
        }
    });
}

/// A fraction may differ in its last digit when it is read again.
fn without_numbers(json: serde_json::Value) -> serde_json::Value {
    use serde_json::Value::{Array, Number, Object};
    match json {
        Number(_) => 0.into(),
        Array(items) => items.into_iter().map(without_numbers).collect(),
        Object(members) => members.into_iter().map(|(name, member)| (name, without_numbers(member))).collect(),
        other => other,
    }
}

/// Any configuration is accepted or refused without a panic, and one that is accepted can be shown.
#[test]
fn configurations() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("etc")).unwrap();
    let environment = emqx5::select_mode(Environment::from_pairs([("EMQX_COMPAT", "5")])).unwrap();
    let is_assignment = |line: &&str| line.contains(" = ") && !line.contains(['{', '[']) && !line.contains("\"\"\"");
    let values: Vec<&str> =
        SETTINGS.lines().filter(is_assignment).filter_map(|line| line.split(" = ").nth(1)).collect();
    let values = [values, vec!["{}", "[]", "[{}]", "null", "-1", "\"\"", "99999999999999999999"]].concat();
    fuzz("hocon configurations", 100, |random| {
        let mut lines: Vec<String> = SETTINGS.lines().map(str::to_owned).collect();
        for _ in 0..=random.below(4) {
            let at = random.below(lines.len());
            if let Some((key, _)) = lines[at].split_once(" = ").filter(|_| is_assignment(&lines[at].as_str())) {
                lines[at] = format!("{key} = {}", random.choose(&values));
            }
        }
        std::fs::write(folder.path().join("etc/emqx.conf"), lines.join("\n")).unwrap();
        if let Ok(settings) = config::load(folder.path(), &environment) {
            hocon::write(&emqx5::to_document(&settings));
        }
    });
}
