//! Fuzz tests of statements, functions, payloads, patterns and templates. None may panic, hang or exhaust the memory.
//!
//! An ordinary test run uses a fixed number of random inputs. `make fuzz SECONDS=n` searches for more.
#![allow(clippy::disallowed_types, reason = "only the crate itself must not read the clock")]
#![allow(clippy::unwrap_used, reason = "a test should panic on unexpected results")]

#[path = "../../mqtt/tests/fuzz/harness.rs"]
mod harness;
#[path = "../src/tests/host.rs"]
mod host;
#[path = "fuzz/patterns.rs"]
mod patterns;

use harness::{Random, fuzz};
use host::TestHost;
use rules::{
    Column, Columns, Escape, EventType, Fault, Host, Input, KeyValueStore, MemoryScope, Statement, Template, Value,
};

/// Number of random inputs in an ordinary test run.
const RUNS: u64 = 5000;
const PAYLOAD: &str =
    r#"{"a": [1, -2.5e3, {"b": null}], "s": "x\u00e9\ud83c\udf21\n°", "j": "{\"k\": [true]}", "i": 2}"#;
const NAMES: &str =
    "x y item topic payload payload.a payload.s payload.j.k payload.a[i] payload.a[-1].b x.k x[0] x[-0] x[y] y[1].k";
const CONSTANTS: &str = r"0 1 -1 7 64 300 9223372036854775807 -9223372036854775808 99999999999999999999 0.0 -0.5 1.7e308 5.0e-324 true
    '' 'é' 'a.b' [] [1..3] [x,y] x[2..-1] 'nanosecond' 'bits' 'float' 'both' '%N%::z' '~*.*e' '~-9.3g' '~p~w' hexstr2bin('FF00')";

/// An event in which each column has the same bytes.
struct Event<'a>(&'a [u8]);

impl<'a> Columns<'a> for Event<'a> {
    fn event(&self) -> EventType {
        EventType::MessagePublish
    }

    fn column(&self, _: Column) -> Value<'a> {
        self.0.into()
    }
}

/// Runs a statement, and checks that its results can be printed and stored.
fn run(statement: &Statement, payload: &[u8]) -> Result<Vec<String>, Fault> {
    let event = Event(payload);
    let input = Input::new(&event);
    let results = statement.run(&input, "rule", &mut TestHost::new())?;
    for result in &results {
        let mut bytes = Vec::new();
        result.encode(&mut bytes);
        assert_eq!(Value::decode(&bytes).as_ref(), Some(result));
    }
    Ok(results.iter().map(Value::to_json).collect())
}

fn compile_and_run(sql: &str) {
    match Statement::compile(sql) {
        Ok(statement) => drop(run(&statement, PAYLOAD.as_bytes())),
        Err(error) => {
            assert!(error.line <= sql.split('\n').count() && error.message.starts_with("expected"), "{error}")
        }
    }
}

/// Returns the examples of the reference, so that a new function is fuzzed too.
fn examples() -> Vec<&'static str> {
    let rows =
        include_str!("../../../docs/reference/rule-sql.md").lines().map(|row| row.split(" | ").collect::<Vec<_>>());
    rows.filter(|cells| cells.len() == 4).filter_map(|cells| cells[2].strip_prefix('`')?.strip_suffix('`')).collect()
}

fn word(random: &mut Random, words: &'static str) -> &'static str {
    random.choose(&words.split_whitespace().collect::<Vec<_>>())
}

fn expression(random: &mut Random, examples: &[&str], depth: usize) -> String {
    let inner = |random: &mut Random| expression(random, examples, depth - 1);
    match random.below(if depth == 0 { 2 } else { 7 }) {
        0 => word(random, NAMES).into(),
        1 => word(random, CONSTANTS).into(),
        2 => format!("str({} {} {})", inner(random), word(random, "+ - * / div = < >= =~"), inner(random)),
        3 => format!("str(CASE WHEN {} > 0 OR x IN (1) THEN {} END)", inner(random), inner(random)),
        _ => {
            // Most arguments of the example stay, so that the call passes the checks of their types.
            let pieces = random.choose(examples).split_inclusive(['(', ',', ')']);
            let change = |piece: &str| match piece.strip_suffix([',', ')']) {
                Some(old) if !old.is_empty() && !old.contains(['[', ']']) && random.below(3) == 0 => {
                    inner(random) + &piece[old.len()..]
                }
                _ => piece.into(),
            };
            pieces.map(change).collect()
        }
    }
}

fn statement(random: &mut Random, examples: &[&str]) -> String {
    let fields = |random: &mut Random| {
        let fields = (0..=random.below(3)).map(|_| match random.below(8) {
            0 => "*".into(),
            1 => word(random, NAMES).into(),
            kind => format!("{} AS {}", expression(random, examples, kind % 3), word(random, NAMES)),
        });
        fields.collect::<Vec<_>>().join(", ")
    };
    let head = match random.below(3) {
        0 => {
            format!("FOREACH {}, payload.a DO {} INCASE {} != []", fields(random), fields(random), word(random, NAMES))
        }
        _ => format!("SELECT {}", fields(random)),
    };
    format!("{head} FROM \"t/#\" WHERE NOT {} = []", word(random, NAMES))
}

#[test]
fn any_text_is_compiled_or_refused() {
    let (examples, mut seeded) = (examples(), Random::of(Vec::new()));
    let samples: Vec<Vec<u8>> = (0..300).map(|_| statement(&mut seeded, &examples).into()).collect();
    fuzz("rule syntax", RUNS, |random| {
        // A valid beginning lets the guided search reach every state of the parser.
        let sample = &samples[random.below(samples.len())];
        let (head, tail) = sample.split_at(random.below(sample.len()));
        let sql = [head, &random.bytes(&[tail.into()], b"'\"()[].,-\n")].concat();
        compile_and_run(&String::from_utf8_lossy(&sql));
    });
}

#[test]
fn any_statement_gives_results_or_a_fault() {
    let examples = examples();
    fuzz("rule evaluation", RUNS, |random| compile_and_run(&statement(random, &examples)));
}

#[test]
fn functions_that_parse_take_any_bytes() {
    let calls = [
        (r"regex_replace('aab ab', payload, '\1&')", &br"(?i)(a|b*?)+(?<!x{2})[^\d-z]\1(?>\b|$){1,3}"[..]),
        ("regex_replace('ab', '(a)|c', payload)", br"\g{1}\2&\\"),
        ("sprintf(payload, 0.95, 7, 'x')", b"~9.2.0f~-4.16B~ts"),
        ("rfc3339_to_unix_ts(payload, 'nanosecond')", b"2024-02-29T01:02:03.25+01:00"),
        ("date_to_unix_ts('second', '%Y%m%d%N%:z', payload)", b"20240229123456789-01:00"),
        ("term_decode(payload)", b"\x83t\0\0\0\x01d\0\x01kh\x02n\x01\x01\x07M\0\0\0\x01\x03\xE0"),
        ("int(payload)", b"-12.5e+3"),
        ("substr(payload, 1, 2)", "e\u{301}🇩🇪\r\n".as_bytes()),
    ];
    let calls = calls
        .map(|(call, sample)| (Statement::compile(&format!("SELECT {call} AS v FROM t")).unwrap(), [sample.to_vec()]));
    fuzz("rule functions", RUNS, |random| {
        let (statement, samples) = &calls[random.below(calls.len())];
        let bytes = random.bytes(samples, b"\\()[]{}*?~.-0");
        drop((run(statement, &bytes), Value::decode(&bytes)));
    });
}

#[test]
fn json_is_read_as_serde_reads_it_and_templates_keep_their_structure() {
    let statement = Statement::compile("SELECT json_decode(payload) AS v, payload.a[-1].b AS b FROM t").unwrap();
    let template = Template::new(r#"["<${p}>", ${p}, ${p.a}, {${p}: 1}]"#, Escape::Body).unwrap();
    let samples = [PAYLOAD.into(), br#"{"a": "${p}", "b": ${p.a}0}"#.into(), br#""\"""#.into()];
    let parse = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text);
    fuzz("rule JSON and templates", RUNS, |random| {
        let escape = random.choose(&[Escape::Body, Escape::UrlPath, Escape::HeaderName, Escape::Topic]);
        let mut bytes = random.bytes(&samples, b"\"\\,:[]{}0e \0\xC3");
        // Longer texts reach limits of depth and digits that differ from those of serde_json.
        bytes.truncate(200);
        assert_eq!(run(&statement, &bytes).is_ok(), parse(&bytes).is_ok(), "{}", bytes.escape_ascii());
        let (result, mut out) = (Value::object([("p", bytes[..].into())]), Vec::new());
        if template.render(&result, &mut out).is_ok() {
            let body = parse(&out).unwrap();
            assert_eq!(body.as_array().unwrap().len(), 4);
            assert_eq!(body[0], format!("<{}>", String::from_utf8_lossy(&bytes)));
        }
        drop(Template::new(&String::from_utf8_lossy(&bytes), escape).and_then(|it| it.render(&result, &mut out)));
    });
}

/// Decodes any bytes. A value that comes out has to survive being encoded and decoded again.
fn fuzz_decoder(name: &str, [decode, encode]: [&str; 2], source: &str, json: &str) {
    let schemas = host::registry(source);
    let [decode, encode] =
        [decode, encode].map(|call| Statement::compile(&format!("SELECT {call} AS v FROM t")).unwrap());
    let result = |statement: &Statement, payload: &[u8]| {
        let event = Event(payload);
        let mut input = Input::new(&event);
        input.schemas = &schemas;
        let mut host = TestHost::new();
        let results = statement.run(&input, "rule", &mut host);
        results.map(|all| (all[0].get("v").unwrap().clone().into_owned(), host.unknown_values))
    };
    let encoded = |json: &str| result(&encode, json.as_bytes()).map(|(it, _)| it.as_bytes().unwrap().to_vec());
    let samples = [encoded(json).unwrap()];
    fuzz(name, 4 * RUNS, |random| {
        let Ok((value, unknown)) = result(&decode, &random.bytes(&samples, b"\0\x01\x0A\x12\x7F\x80\x9F\xBF\xC2\xFF"))
        else {
            return;
        };
        // The JSON of a very large number is refused, and so is a field of Sparkplug that does not fit its datatype.
        let again = match encoded(&value.to_json()) {
            Ok(again) => result(&decode, &again).unwrap().0,
            Err(fault) if unknown > 0 && fault.to_string().contains("has no value of the datatype") => return,
            Err(_) => return assert!(value.to_json().len() > 200, "{value:?}"),
        };
        // Proto3 cannot encode that a field of another type has no value.
        if unknown == 0 || !source.contains("proto3") {
            assert_eq!(again.to_json(), value.to_json());
        }
    });
}

const NO_TYPES: &str = "message None {}";

#[test]
fn protobuf_takes_any_bytes() {
    let source = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; enum E { A = 0; B = 1; }
        message M { M inner = 1; repeated sint64 list = 2; map<string, M> more = 3; google.protobuf.Timestamp at = 4; float f = 5;
            oneof one { E e = 6; bytes raw = 7; } fixed64 large = 8; map<bool, double> flags = 9; repeated string texts = 10; }";
    let json = r#"{"inner": {"raw": "/wA=", "list": [-1, 7]}, "more": {"a": {"e": "B"}}, "at": "2026-01-01T00:00:00.5Z", "f": 1.1,
        "large": 18446744073709551615, "flags": {"true": "NaN"}, "texts": ["é"]}"#;
    let calls = ["schema_decode('reading', payload)", "schema_encode('reading', json_decode(payload))"];
    fuzz_decoder("Protobuf", calls, source, json);
}

#[test]
fn cbor_takes_any_bytes() {
    fuzz_decoder("CBOR", ["cbor_decode(payload)", "cbor_encode(json_decode(payload))"], NO_TYPES, PAYLOAD);
}

#[test]
fn sparkplug_takes_any_bytes() {
    let json = r#"{"seq": 1, "metrics": [{"name": "a", "alias": 1, "datatype": 1, "value": -1}, {"datatype": 32, "bytes_value": "AwAAAKA="},
        {"datatype": 19, "value": {"metrics": [{"datatype": 9, "value": 1.5}]}}, {"datatype": 30, "bytes_value": "AAAAAA=="}]}"#;
    fuzz_decoder("Sparkplug", ["spb_decode(payload)", "spb_encode(json_decode(payload))"], NO_TYPES, json);
}

#[test]
fn any_proto_file_is_compiled_or_refused() {
    let samples = [
        include_bytes!("../../schemas/src/sparkplug.proto")[..].into(),
        b"enum E { A = 0; } message M { map<int32, E> m = 1; }".into(),
    ];
    fuzz("proto files", RUNS / 10, |random| {
        let files =
            [("a.proto".to_owned(), String::from_utf8_lossy(&random.bytes(&samples, b"{}<>[]\"/*;=.")).into_owned())];
        let format = schemas::Format::Protobuf;
        drop(schemas::Schema::compile(schemas::Definition { format, files: files.into(), message: None, topic: None }));
    });
}
