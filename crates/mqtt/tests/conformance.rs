//! Generates `docs/dev/conformance.md`, a table of all normative statements of MQTT and the tests that cover them.
//!
//! A test names a statement with a tag in its comment: `[MQTT-3.1.2-1]` for 5.0, `[MQTT-3.1.2-1] (3.1.1)` for 3.1.1.
//! This test fails for a statement that has neither a test nor, in `docs/dev/conformance/statements.tsv`, a reason why it
//! cannot be tested here. It also fails for a tag that names no statement. `UPDATE=1` writes the page, and removes the
//! reasons of statements that now have a test.
#![allow(clippy::unwrap_used, reason = "a test should panic on unexpected results")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Protocol version and number of a statement.
type Statement = (String, String);

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn sources(folder: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let path = entry.path();
        if path.is_dir() {
            sources(&path, into);
        } else if path.extension().is_some_and(|e| e == "rs") {
            into.push(path);
        }
    }
}

/// Returns the statements that a comment names.
fn tags(comment: &str) -> Vec<Statement> {
    let mut found = vec![];
    for part in comment.split("[MQTT-").skip(1) {
        let Some((number, rest)) = part.split_once(']') else { continue };
        if number.chars().all(|c| c.is_ascii_digit() || c == '.' || c == '-') {
            let version = if rest.trim_start().starts_with("(3.1.1)") { "3.1.1" } else { "5.0" };
            found.push((version.to_owned(), format!("MQTT-{number}")));
        }
    }
    found
}

/// Returns the tests of each statement. Of a source file with tests at its end, only the tests are searched.
fn tagged() -> BTreeMap<Statement, BTreeSet<String>> {
    let mut files = vec![];
    sources(&root().join("crates"), &mut files);
    sources(&root().join("tests"), &mut files);
    let mut all: BTreeMap<Statement, BTreeSet<String>> = BTreeMap::new();
    for file in files {
        let name = file.strip_prefix(root()).unwrap().to_string_lossy().into_owned();
        if name.ends_with("mqtt/tests/conformance.rs") {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        let is_test = name.starts_with("tests/") || name.contains("/tests/") || name.ends_with("/tests.rs");
        let from = if is_test { 0 } else { text.find("#[cfg(test)]").unwrap_or(text.len()) };
        let (mut comment, mut function) = (String::new(), String::new());
        for line in text[from..].lines().map(str::trim) {
            if line.starts_with("//") {
                comment.push_str(line.trim_start_matches(['/', '!']));
                comment.push('\n');
                continue;
            }
            if let Some((before, rest)) = line.split_once("fn ")
                && (before.is_empty() || before.starts_with("pub"))
            {
                function = rest.split(['(', '<']).next().unwrap_or_default().to_owned();
            }
            if !line.starts_with("#[") {
                for statement in tags(&comment) {
                    all.entry(statement).or_default().insert(format!("`{name}` {function}"));
                }
                comment.clear();
            }
        }
    }
    all
}

#[test]
fn every_statement_has_a_test_or_a_reason() {
    let place = root().join("docs/dev/conformance/statements.tsv");
    let table = fs::read_to_string(&place).unwrap();
    let tagged = tagged();
    let (mut known, mut faults) = (BTreeSet::new(), vec![]);
    let (mut rows, mut marks) = (String::new(), String::new());
    let (mut tests, mut clients) = (0, 0);
    for line in table.lines() {
        let mut cells = line.split('\t');
        let (Some(version), Some(number)) = (cells.next(), cells.next()) else {
            marks.push_str(&format!("{line}\n"));
            continue;
        };
        let mark = cells.next().unwrap_or_default();
        let statement = (version.to_owned(), number.to_owned());
        let reason = mark.strip_prefix("client: ");
        let (coverage, kept) = match (tagged.get(&statement), reason) {
            (Some(by), _) => {
                tests += 1;
                (by.iter().cloned().collect::<Vec<_>>().join(", "), "")
            }
            (None, Some(reason)) => {
                clients += 1;
                (format!("no test: {reason}"), mark)
            }
            (None, None) => {
                faults.push(format!("{version} {number} has neither a test nor a reason for its absence"));
                ("no test".to_owned(), mark)
            }
        };
        known.insert(statement);
        rows.push_str(&format!("| {version} | {number} | {coverage} |\n"));
        marks.push_str(format!("{version}\t{number}\t{kept}").trim_end());
        marks.push('\n');
    }
    for (version, number) in tagged.keys().filter(|s| !known.contains(*s)) {
        faults.push(format!("a test names {version} {number}, which does not exist"));
    }
    let page = format!(
        "# Conformance\n\nAll normative statements of MQTT 3.1.1 and 5.0, with the tests in this repository that cover them. \
         This page is generated from\ntags in the tests. Do not edit it; run \
         `UPDATE=1 cargo test -p flockmq-mqtt --test conformance`.\n\n{tests} statements have tests. The other \
         {clients} apply only to clients, or to features that the server does not offer.\n\n| version | statement | tests |\n|---|---|---|\n{rows}"
    );
    let target = root().join("docs/dev/conformance.md");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&target, page).unwrap();
        fs::write(&place, marks).unwrap();
    } else if fs::read_to_string(&target).unwrap_or_default() != page || marks != table {
        faults.push("docs/dev/conformance.md is stale: UPDATE=1 cargo test -p flockmq-mqtt --test conformance".into());
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
