//! Tests through the public interface. Most are tables with one case on each line: an input, `=>`, and its outcome.

mod dialect;
mod functions;
mod host;
mod language;
mod limits;
mod payloads;
mod reference;
mod strict;
mod templates;

use host::TestHost;

use crate::{Column, Columns, Dialect, EventType, Host, Input, KeyValueStore, MemoryScope, Statement, Value};

const PAYLOAD: &str = r#"{"rpm": 900, "volt": 3.25, "name": "pump", "code": "12", "on": true, "none": null, "at": 2,
    "list": [4, 5, 6], "gps": {"lat": 48, "lon": 11}, "inner": "{\"x\": [7]}", "cells": [{"v": 1}, {"v": 2}, {}]}"#;

/// A published message with this payload.
struct Published<'a>(&'a [u8]);

impl<'a> Columns<'a> for Published<'a> {
    fn event(&self) -> EventType {
        EventType::MessagePublish
    }

    fn column(&self, column: Column) -> Value<'a> {
        match column {
            Column::Payload => self.0.into(),
            Column::Topic => "plant/3".into(),
            Column::ClientId => "gw".into(),
            Column::Qos => Value::Int(2),
            _ => Value::Missing,
        }
    }
}

/// Returns the results as JSON, `none`, or an error behind `!`.
fn outcome(sql: &str, payload: impl AsRef<[u8]>) -> String {
    outcome_in(Dialect::Classic, sql, payload)
}

fn outcome_in(dialect: Dialect, sql: &str, payload: impl AsRef<[u8]>) -> String {
    let statement = match Statement::compile_in(dialect, sql) {
        Ok(statement) => statement,
        Err(error) => return format!("!{error}"),
    };
    match statement.run(&Input::new(&Published(payload.as_ref())), "rule:1", &mut TestHost::new()) {
        Ok(results) if results.is_empty() => "none".into(),
        Ok(results) => results.iter().map(Value::to_json).collect::<Vec<_>>().join(" "),
        Err(fault) => format!("!{fault}"),
    }
}

fn value_of(expression: &str, payload: impl AsRef<[u8]>) -> String {
    let outcome = outcome(&format!("SELECT {expression} AS v FROM t"), payload);
    outcome.strip_prefix(r#"{"v":"#).map_or(outcome.clone(), |rest| rest[..rest.len() - 1].into())
}

/// Checks each line of a table. An expected outcome that begins with `!` is a part of an error.
#[track_caller]
fn check(table: &str, outcome_of: impl Fn(&str) -> String) {
    let mut wrong = Vec::new();
    for line in table.trim().lines() {
        let (input, expected) = line.trim().split_once(" => ").unwrap();
        let found = outcome_of(input);
        if !expected.strip_prefix('!').map_or(found == expected, |part| found.starts_with('!') && found.contains(part))
        {
            wrong.push(format!("{}\n    found {found:.300}", line.trim()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[track_caller]
fn check_values(table: &str) {
    check(table, |expression| value_of(expression, PAYLOAD));
}
