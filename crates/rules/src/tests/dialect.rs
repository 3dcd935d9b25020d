//! The differences between the dialects.

use super::*;
use crate::{Escape, Template};

#[test]
fn operators_and_texts_depend_on_the_dialect() {
    let table = r#"
        SELECT payload.other != 1 AS v FROM t => {"v":true} | {"v":false}
        SELECT payload.rpm != 1 AS v FROM t => {"v":true} | {"v":true}
        SELECT 'n' + payload.rpm AS v FROM t => fault | {"v":"n900"}
        SELECT concat(18.3, true) AS v FROM t => fault | {"v":"18.3true"}
        SELECT str(18.3) AS v FROM t => {"v":"18.30000000000000072"} | {"v":"18.3"}
        SELECT [-1, qos + 1, [upper('a')]] AS v FROM t => fault | {"v":[-1,3,["A"]]}
        SELECT mget('rpm', payload) AS v FROM t => fault | {"v":900}
        SELECT qos FROM t WHERE true => fault | {"qos":2}
    "#;
    check(table, |sql| {
        let outcomes = [Dialect::Classic, Dialect::Extended].map(|dialect| outcome_in(dialect, sql, PAYLOAD));
        outcomes.map(|it| if it.starts_with('!') { "fault".into() } else { it }).join(" | ")
    });
}

#[test]
fn the_star_has_the_columns_of_its_dialect() {
    let has = |dialect| {
        let result = outcome_in(dialect, "SELECT * FROM t", "");
        ["headers", "peername", "client_attrs"].map(|name| result.contains(name))
    };
    assert_eq!([has(Dialect::Classic), has(Dialect::Extended)], [[true, false, false], [false, true, true]]);
}

#[test]
fn wildcards_select_no_event_that_was_added_later() {
    let selected = |topic| EventType::ALL[1..].iter().filter(|event| event.is_selected_by(topic)).count();
    assert_eq!(
        ["$events/#", "$events/sys/#", "$events/sys/alarm_activated", "$bridges/mqtt:a"].map(selected),
        [10, 0, 1, 1]
    );
}

#[test]
fn a_statement_names_the_features_that_it_lacks() {
    let statement = Statement::compile(r#"SELECT jq('.', payload) AS a, nth(1) AS b FROM "$events/x", "$sources/y""#);
    assert_eq!(statement.unwrap().missing_features(), ["there is no function `jq`", "there is no event \"$events/x\""]);
}

#[test]
fn extended_templates_have_further_placeholders() {
    let result = Value::object([("t", Value::Float(18.3)), ("p", r#"{"a-b": "x\""}"#.into())]);
    let render = |template: Template| {
        let mut out = Vec::new();
        template.render(&result, &mut out).map(|()| String::from_utf8(out).unwrap()).unwrap()
    };
    let template = |text: &str| Template::new_in(Dialect::Extended, text, Escape::Body).unwrap();
    let table = r#"
        ${.} => {"t":18.3,"p":"{\"a-b\": \"x\\\"\"}"}
        ${.t} ${t} ${other} => 18.3 18.3 undefined
        {"t": ${t}, "s": "${p.'a-b'}", "d": "${$}{t}"} => {"t": 18.3, "s": "x\"", "d": "${t}"}
    "#;
    check(table, |text| render(template(text)));
    assert_eq!([render(template("${''}")), render(template("a${other}").hiding_missing_values())], ["", "a"]);
}
