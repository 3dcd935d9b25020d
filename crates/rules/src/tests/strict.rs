//! Strict statements and templates write no made-up text.

use super::*;
use crate::{Escape, Template};

#[track_caller]
fn check_templates(escape: Escape, table: &str) {
    let result = Value::object([
        ("t", "a\"b".into()),
        ("none", Value::Null),
        ("json", r#"{"site": null}"#.into()),
        ("f", Value::Float(18.3)),
        ("codes", Value::array([Value::Int(72), Value::Int(80)])),
        ("o", Value::object([("gone", Value::Missing)])),
        ("bytes", vec![b'x', 0xff].into()),
        ("list", Value::array([vec![0xff].into()])),
    ]);
    check(table, |text| {
        let mut out = Vec::new();
        let rendered = Template::new(text.trim_matches('~'), escape).unwrap().strict().render(&result, &mut out);
        rendered.map_or_else(|error| format!("!{error}"), |()| String::from_utf8_lossy(&out).into())
    });
}

#[test]
fn a_missing_value_is_null_in_json_and_an_error_in_other_texts() {
    check_templates(
        Escape::Body,
        r#"
        {"a": ${gone}, "b": "${gone}","c":"${t}", "d": ${o}} => {"a": null, "b": null,"c":"a\"b", "d": {"gone":null}}
        ["${gone}","${f}", ${f}, "${codes}", "${o}"] => [null,"18.3", 18.3, "[72,80]", "{\"gone\":null}"]
        {"${t}": "\"${t}"} => {"a\"b": "\"a\"b"}
        ${f} ${codes} ${o} => 18.3 [72,80] {"gone":null}
        {"a": "of ${gone}"} => !${gone} has no value
        {"a": "${gone}${t}"} => !has no value
        {"${gone}": 1} => !has no value
        {"a": ${gone}000} => !has no value
        ${gone} => !has no value"#,
    );
    for escape in [Escape::Topic, Escape::UrlPath, Escape::HeaderValue, Escape::Plain] {
        check_templates(escape, "a/${f} => a/18.3\n a/${t.gone} => !${t.gone} has no value");
    }
}

#[test]
fn null_is_written_only_as_a_json_value() {
    check_templates(
        Escape::Body,
        r#"
        {"a": ${none}, "b": "${json.site}", "c": ${json}} => {"a": null, "b": null, "c": {"site": null}}
        ${none} => null
        {"a": "of ${none}"} => !${none} has no value
        {"${none}": 1} => !has no value
        t=${none} => !has no value"#,
    );
    for escape in [Escape::Topic, Escape::UrlPath, Escape::HeaderName, Escape::HeaderValue, Escape::Plain] {
        check_templates(escape, "${none} => !${none} has no value\n a-${json.site} => !${json.site} has no value");
    }
    let (result, mut out) = (Value::object([("none", Value::Null)]), Vec::new());
    Template::new("a/${none}", Escape::Topic).unwrap().render(&result, &mut out).unwrap();
    assert_eq!(out, b"a/null", "an action of EMQ X keeps its text");
}

#[test]
fn bytes_that_are_no_text_pass_only_outside_json() {
    check_templates(
        Escape::Body,
        r#"
        ${bytes} => x�
        ~ => !base64_encode
        {"a": ${bytes}} => !base64_encode
        {"a": "${bytes}"} => !base64_encode
        {"a": "-${bytes}"} => !base64_encode
        ${list} => !base64_encode"#,
    );
}

#[test]
fn a_text_that_is_made_from_a_missing_value_is_missing() {
    let table = r#"
        str(payload.gone) => null
        concat('a', payload.gone) => null
        concat(['a', payload.gone]) => null
        sprintf('~p', payload.gone) => null
        'a' + payload.gone => null
        coalesce(str(payload.gone), 'b') => "b"
        concat('a', json_decode('null')) => null
        concat(['a', json_decode('null')]) => null
        'a' + json_decode('null') => null
        str(json_decode('{"a":null}')) => "{\"a\":null}"
        coalesce(json_decode('null'), 'b') => "b"
        concat('a', payload.name) => "apump"
        json_encode([1, payload.gone]) => "[1,null]"
        json_encode(hexstr2bin('FF')) => !base64_encode"#;
    check(table, |expression| {
        let statement = Statement::compile_in(Dialect::Extended, &format!("SELECT {expression} AS v FROM t"));
        let ctx = Value::object([("topic", "t".into()), ("payload", PAYLOAD.into())]).to_json();
        match statement.unwrap().strict().test(&ctx, &mut TestHost::new()) {
            Ok(json) => json.unwrap().strip_prefix(r#"{"v":"#).unwrap().strip_suffix('}').unwrap().into(),
            Err(fault) => format!("!{fault}"),
        }
    });
}
