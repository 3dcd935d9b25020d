//! Generates `docs/reference/rule-sql.md` from `reference.md.in` and the tables, and runs its examples.

use super::*;
use crate::fault::{BYTES_MAX, DEPTH_MAX, PAYLOAD_FACTOR, STEPS_MAX};
use crate::functions::GROUPS;
use crate::run::RESULT_STEPS;
use crate::syntax::{FIELDS_MAX, NESTING_MAX, SQL_BYTES_MAX};
use crate::value::number::INTEGER_BITS_MAX;

const TEXT: &str = include_str!("reference.md.in");

fn functions() -> String {
    let sections = GROUPS.map(|(heading, functions)| {
        let rows = functions
            .iter()
            .map(|it| format!("| `{}` | {} | `{}` | `{}` |", it.signature, it.description, it.example.0, it.example.1));
        format!(
            "### {heading}\n\n| function | result | example | value |\n|---|---|---|---|\n{}",
            rows.collect::<Vec<_>>().join("\n")
        )
    });
    sections.join("\n\n")
}

fn event(event: EventType) -> String {
    let from =
        if event == EventType::MessagePublish { "a topic filter".into() } else { format!("`\"{}\"`", event.topic()) };
    let columns: Vec<_> = event.columns().iter().map(|column| column.name()).collect();
    let added: Vec<_> = event.added_columns().iter().map(|column| format!("`{}`", column.name())).collect();
    format!("| {from} | {} | `{}` | {} |", event.description()[0], columns.join(" "), added.join(" "))
}

#[test]
fn the_reference_page_is_up_to_date() {
    let parts = [
        ("@FUNCTIONS", functions()),
        ("@EVENTS", EventType::ALL.map(event).join("\n")),
        ("@COLUMNS", Column::ALL.map(|it| format!("| `{}` | {} |", it.name(), it.description())).join("\n")),
        ("@SQL_KB", (SQL_BYTES_MAX >> 10).to_string()),
        ("@FIELDS", FIELDS_MAX.to_string()),
        ("@NESTING", NESTING_MAX.to_string()),
        ("@DEPTH", DEPTH_MAX.to_string()),
        ("@BITS", INTEGER_BITS_MAX.to_string()),
        ("@STEPS", format!("{} million", STEPS_MAX / 1_000_000)),
        ("@RESULT_STEPS", RESULT_STEPS.to_string()),
        ("@MB", (BYTES_MAX >> 20).to_string()),
        ("@FACTOR", PAYLOAD_FACTOR.to_string()),
    ];
    let page = parts.iter().fold(TEXT.to_owned(), |page, (name, text)| page.replace(name, text));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/rule-sql.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap_or_default() == page,
        "docs/reference/rule-sql.md is out of date: make docs"
    );
}

#[test]
fn each_function_gives_the_value_of_its_example() {
    let mut host = TestHost::new();
    for function in GROUPS.iter().flat_map(|(_, functions)| *functions) {
        let (example, value) = function.example;
        assert!(example.contains(&format!("{}(", function.name())), "{example}");
        let result = Statement::compile(&format!("SELECT {example} AS v FROM '#'")).unwrap().test("{}", &mut host);
        assert_eq!(result, Ok(Some(format!(r#"{{"v":{value}}}"#))), "{example}");
    }
}

#[test]
fn each_statement_gives_the_results_in_its_comments() {
    for block in TEXT.split("```sql\n").skip(1) {
        let (sql, _) = block.split_once("```").unwrap();
        let comment = |prefix| sql.lines().find_map(|line| line.strip_prefix(prefix)).unwrap();
        assert_eq!(outcome(sql, comment("-- payload: ")), comment("-- gives:   "));
        assert!(Statement::compile(sql).unwrap().warnings().is_empty(), "{sql}");
    }
}
