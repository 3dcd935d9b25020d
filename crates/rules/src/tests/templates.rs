//! Harmless values give the bytes of EMQ X 4.4, and no value changes the structure around it.

use super::*;
use crate::fault::Budget;
use crate::{Escape, Template, json};

const RESULT: &str = r#"{"payload": "{\"t\": 1.5}", "topic": "a/b c", "n": 7, "f": 18.3, "codes": [72, 80], "empty": [], "o": {"a": 18.3, "b": null},
    "quote": "\",\"x\":\"", "comma": "1,2", "line": "a\r\nb: c", "up": "../x?y=1#", "dot": ".", "sys": "$SYS", "again": "${n}", "名": "Length"}"#;

#[track_caller]
fn check_templates(escape: Escape, table: &str) {
    let result = json::parse(RESULT.as_bytes(), &mut Budget::new(0)).unwrap();
    check(table, |text| {
        let mut out = b"kept".to_vec();
        let rendered = Template::new(text, escape).and_then(|template| template.render(&result, &mut out));
        assert!(rendered.is_ok() || out == b"kept");
        rendered.map_or_else(|error| format!("!{error}"), |()| String::from_utf8_lossy(&out[4..]).into())
    });
}

#[test]
fn a_body_that_is_not_json_gets_the_plain_values() {
    check_templates(
        Escape::Body,
        r#"
        ${payload} => {"t": 1.5}
        ${topic} => a/b c
        ${payload.t} ${topic.t} ${payload.u} ${gone} => 1.5 undefined undefined undefined
        ${f} ${o} ${codes}${empty} => 18.30000000000000072 {"b":null,"a":18.3} HP
        [${n}] "${quote}" => [7] "","x":""
        ${again} $n ${名} ${n => ${n} $n Length ${n
    "#,
    );
    let mut out = Vec::new();
    Template::new("", Escape::Body).unwrap().render(&Value::object([("a", true.into())]), &mut out).unwrap();
    assert_eq!(out, br#"{"a":true}"#);
}

#[test]
fn a_json_body_keeps_its_structure() {
    check_templates(
        Escape::Body,
        r#"
        {"p": ${payload}, "t": ${payload.t}, "n": "${n}"} => {"p": {"t": 1.5}, "t": 1.5, "n": "7"}
        {"m": "\"${quote}", "${line}": 1} => {"m": "\"\",\"x\":\"", "a\r\nb: c": 1}
        [${comma}, ${gone}, ${codes}, ${empty}] => ["1,2", "undefined", [72,80], []]
        {${n}: ${n}000, "x": -${n}.${n}} => {"7": 7000, "x": -7.7}
        [${comma}000] => !does not fit into a number
    "#,
    );
}

#[test]
fn urls_headers_and_topics_escape_or_refuse() {
    check_templates(
        Escape::UrlPath,
        r"
        /in box/${topic}/${up}?n=${n}&d=/${dot} => /in%20box/a/b%20c/..%2Fx%3Fy%3D1%23?n=7&d=/.
        /a/${dot}${dot}/b => !segment
        /a/%2E${dot} => !segment
    ",
    );
    check_templates(Escape::HeaderName, "x-${n} => x-7\n x-${topic} => !token\n Content-${名} => !frames");
    check_templates(Escape::HeaderValue, "${topic} => a/b c\n ${line} => !control character");
    check_templates(
        Escape::Topic,
        r"
        $delayed/${n}/${topic}/${sys} => $delayed/7/a/b c/$SYS
        ${empty}${sys}/x => !begin the topic
        out/${up} => !wildcard
        ${empty} => !empty
    ",
    );
    assert!(Template::new("out/+/${n}", Escape::Topic).is_err());
}

#[test]
fn the_output_has_a_limit() {
    let result = Value::object([("p", vec![0; 1 << 20].into())]);
    let error = Template::new(&"${p}".repeat(9999), Escape::Plain)
        .unwrap()
        .render(&result, &mut Vec::new())
        .unwrap_err();
    assert!(error.contains("more than"), "{error}");
}
