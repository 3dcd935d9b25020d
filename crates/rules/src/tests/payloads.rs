//! Protobuf, CBOR and Sparkplug. `tests/clients/payloads.sh` compares the first two with other libraries.

use std::sync::Arc;

use schemas::sparkplug::Topic;
use schemas::{Definition, Format, Registry, Schema};

use super::host::registry;
use super::{Published, TestHost, check, check_values, value_of};
use crate::fault::Budget;
use crate::formats::sparkplug;
use crate::value::Value;
use crate::{Aliases, Input, Statement, declarations, payload_as_json};

const SOURCE: &str =
    "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; import 'google/protobuf/struct.proto';
    message Uplink { google.protobuf.Struct object = 1; }
    message Ints { int64 signed = 1; uint64 large = 2; sint32 zigzag = 3; }
    message Misc { bytes raw = 1; float single = 2; google.protobuf.Timestamp at = 3; }
    message Lists { repeated int32 list = 1; map<int32, string> names = 2; }
    enum Mode { OFF = 0; ON = 1; }
    message Choice { oneof either { Mode mode = 1; string text = 2; } optional int32 some = 3; }
    message Tree { Tree inner = 1; Ints leaf = 2; repeated Ints many = 3; }";

fn bytes(hex: &str) -> Vec<u8> {
    Vec::from_iter((0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()))
}

fn with_schema(expression: &str, payload: &[u8]) -> String {
    with_source(SOURCE, expression, payload)
}

fn with_source(source: &str, expression: &str, payload: &[u8]) -> String {
    let statement = Statement::compile(&format!("SELECT {expression} AS v FROM t")).unwrap();
    let (event, schemas) = (Published(payload), registry(source));
    let mut input = Input::new(&event);
    input.schemas = &schemas;
    match statement.run(&input, "rule:1", &mut TestHost::new()) {
        Ok(results) => results[0].get("v").unwrap().to_json(),
        Err(fault) => format!("!{fault}"),
    }
}

fn decoded(message: &str, payload: &[u8]) -> String {
    with_schema(&format!("schema_decode('reading', payload, '{message}')"), payload)
}

#[test]
fn protobuf_is_decoded_without_loss_and_an_error_names_its_field() {
    let table = r#"
        Ints 088080808080808080800110FFFFFFFFFFFFFFFFFF011803 => {"zigzag":-2,"signed":-9223372036854775808,"large":18446744073709551615}
        Ints 7801 => {"zigzag":0,"signed":0,"large":0}
        Misc 0A02FF00150000C07F1A0408011005 => {"single":"NaN","raw":"/wA=","at":"1970-01-01T00:00:01.000000005Z"}
        Ints 188380808010 => {"zigzag":-2,"signed":0,"large":0}
        Misc 1A06108094EBDC03 => {"single":0.0,"raw":"","at":{"seconds":0,"nanos":1000000000}}
        Misc 15C3F5AA41 => {"single":21.37,"raw":""}
        Lists 0A020102080312050807120161 => {"names":{"7":"a"},"list":[1,2,3]}
        Choice 1201610801 => {"mode":"ON"}
        Choice 08091800 => {"some":0,"mode":9}
        Tree 1202080112021002 => {"many":[],"leaf":{"zigzag":0,"signed":1,"large":2}}
        Uplink 0A1D0A0E0A017412091100000000008035400A0B0A016C120632040A020800 => {"object":{"t":21.5,"l":[null]}}
        Tree 0A03120108 => !the field inner.leaf.signed: a number is damaged
        Choice 1201FF => !the field text: a text is not UTF-8
        Ints 0A001007 => {"zigzag":0,"large":7}
        Lists 1204100508070D00000000 => {"names":{},"list":[]}
        Ints 7B2261223A317D => !damaged
        Other 00 => !there is no message Other"#;
    check(table, |case| case.split_once(' ').map(|(message, hex)| decoded(message, &bytes(hex))).unwrap());
    check_values("schema_decode('other', payload) => !there is no schema other");
}

#[test]
fn only_a_field_of_another_type_is_counted() {
    let statement = Statement::compile("SELECT schema_decode('reading', payload, 'Ints') AS v FROM t").unwrap();
    for (hex, count) in [("08017801", 0), ("0A001007", 1)] {
        let (payload, schemas, mut host) = (bytes(hex), registry(SOURCE), TestHost::new());
        let event = Published(&payload);
        let mut input = Input::new(&event);
        input.schemas = &schemas;
        statement.run(&input, "rule:1", &mut host).unwrap();
        assert_eq!(host.unknown_values, count);
    }
}

#[test]
fn proto2_has_defaults_extensions_and_groups() {
    let source = "package p; enum Mode { OFF = 0; ON = 1; }
        message Old { optional sint32 period = 1 [default = -60]; optional string unit = 2 [default = 'K']; optional int32 plain = 3;
            optional Mode mode = 4 [default = ON]; oneof either { int32 a = 5 [default = 1]; } }
        message Base { required int32 id = 1; extensions 10 to 20; } extend Base { optional string note = 10; }
        message Grouped { optional group One = 1 { optional int32 a = 2; } repeated group Many = 3 { optional int32 b = 4; } }";
    let table = r#"
        Old 1803 => {"unit":"K","plain":3,"period":-60,"mode":"ON"}
        Old 080012002000 => {"unit":"","period":0,"mode":"OFF"}
        Old 0D00000000 => {"unit":"K","mode":"ON"}
        Base 0801520161 => {"id":1,"[p.note]":"a"}
        Base 0A00 => !the field id: it has another type
        Grouped 0B10070C1B20011C1B1C => {"one":{"a":7},"many":[{"b":1},{}]}
        Grouped 0B1007 => !the field one"#;
    check(table, |case| {
        let (message, hex) = case.split_once(' ').unwrap();
        with_source(source, &format!("schema_decode('reading', payload, '{message}')"), &bytes(hex))
    });
    for (message, hex) in [("Base", "0801520161"), ("Grouped", "0B10070C1B20011C1B1C")] {
        let again = format!("schema_encode('reading', schema_decode('reading', payload, '{message}'), '{message}')");
        assert_eq!(with_source(source, &format!("bin2hexstr({again})"), &bytes(hex)).trim_matches('"'), hex);
    }
}

#[test]
fn a_view_has_the_fields_in_the_order_of_their_numbers() {
    let source = "syntax = 'proto3'; message M { int32 b = 1; int32 c = 2; map<string, M> a = 3; }";
    let files = [("m.proto".to_owned(), source.to_owned())].into();
    let definition = Definition { format: Format::Protobuf, files, message: None, topic: Some("t".into()) };
    let schemas = Registry([("m".to_owned(), Arc::new(Schema::compile(definition).unwrap()))].into());
    let shown = payload_as_json(&schemas, "t", &bytes("08011A030A01631A030A0162"), |_| None).unwrap().unwrap();
    assert_eq!(shown, r#"{"b":1,"c":0,"a":{"b":{"b":0,"c":0,"a":{}},"c":{"b":0,"c":0,"a":{}}}}"#);
}

#[test]
fn protobuf_refuses_a_value_that_it_would_change() {
    let table = r#"
        Ints {"large": "18446744073709551615", "signed": 0} => "10FFFFFFFFFFFFFFFFFF01"
        Misc {"at": "1969-12-31T23:59:59.5Z"} => "1A1108FFFFFFFFFFFFFFFFFF011080CAB5EE01"
        Uplink {"object": {"a": null, "b": [true, "x"]}} => "0A1B0A070A0161120208000A100A0162120B32090A0220010A031A0178"
        Ints {"large": -1} => !the field large: the number is out of its range
        Ints {"signed": 1.5} => !the field signed
        Misc {"single": 1e39} => !the field single: the number is out of its range
        Tree {"leaf": {"sined": 1}} => !the field leaf.sined: Ints has no such field
        Choice {"mode": "ON", "text": ""} => !another field of its oneof
        Choice {"mode": "HALF"} => !the field mode"#;
    check(table, |case| {
        let (message, json) = case.split_once(' ').unwrap();
        with_schema(
            &format!("bin2hexstr(schema_encode('reading', json_decode(payload), '{message}'))"),
            json.as_bytes(),
        )
    });
}

#[test]
fn depth_and_work_are_limited() {
    let wrap = |inner: Vec<u8>, _| [vec![0x0A, inner.len() as u8], inner].concat();
    assert!(decoded("Tree", &(1..50).fold(Vec::new(), wrap)).starts_with('{'));
    assert!(decoded("Tree", &(0..50).fold(Vec::new(), wrap)).contains("nested deeper than 50"));
    // Two bytes make a message with all its defaults.
    assert!(decoded("Tree", &[0x1A, 0].repeat(4_000_000)).contains("the limit of"));
    for nested in [0x81, 0xC1, 0xA1] {
        assert!(value_of("cbor_decode(payload)", [nested; 100_000]).contains("nested deeper than 50"));
    }
    assert!(value_of("cbor_decode(payload)", bytes("9B7FFFFFFFFFFFFFFF")).contains("ends too early"));
}

#[test]
fn cbor_is_decoded_without_loss() {
    let table = r#"
        831BFFFFFFFFFFFFFFFF3BFFFFFFFFFFFFFFFFC249010000000000000000 => [18446744073709551615,-18446744073709551616,18446744073709551616]
        84F97E00F9FC00F93E00F7 => ["NaN","-Infinity",1.5,null]
        A20142FF008101C11A514B67B0 => {"[1]":1363896240,"1":"/wA="}
        BF7F61616162FF9F01FFFF => {"ab":[1]}
        A16161A1616262FF00 => !the field a.b: a text is not UTF-8
        84C4822018D7C4820203C5822003FA41AAF5C3 => [21.5,300.0,1.5,21.37]
        C48219270F01 => !beyond the range
        C48239270F01 => !beyond the range
        C48101 => !no pair of integers
        83D855440000AC41D84942FFF9D8454401020304 => [[21.5],[-7],[513,1027]]
        D84143010203 => !cut off
        82D81C6161D81D00 => !references to shared values
        A1A1010203 => !a map cannot be a key
        A181A003 => !a map cannot be a key
        A20101613102 => !two keys of a map are the same
        A24161016459513D3D02 => !two keys of a map are the same
        E5 => !the simple value 5
        0101 => !further bytes follow"#;
    check(table, |hex| value_of("cbor_decode(payload)", bytes(hex)));
}

fn encoded(json: &str) -> Vec<u8> {
    bytes(value_of("bin2hexstr(spb_encode(json_decode(payload)))", json).trim_matches('"'))
}

fn metrics(json: &str) -> Vec<u8> {
    encoded(&format!(r#"{{"metrics": [{json}]}}"#))
}

/// Returns the list of `spb_metrics` as `NAME=VALUE@TIME`, and the number of unknown metrics.
fn readings(birth: Option<&[u8]>, data: &[u8]) -> (String, u64) {
    let (topic, budget) = (Topic::parse("spBv1.0/g/NDATA/n"), &mut Budget::new(0));
    let aliases = |_: Topic<'_>| birth.map(|birth| Arc::new(Aliases::of_birth(&declarations(birth).unwrap()).unwrap()));
    let payload = sparkplug::decode(topic, data, aliases, budget).unwrap();
    let Value::Array(all) = sparkplug::flatten(payload, budget).unwrap() else { panic!("it is a list") };
    let line = |metric: &Value<'_>| {
        let [name, value, time] = ["name", "value", "timestamp"].map(|key| metric.get(key).map(Value::to_json));
        let time = time.map(|time| format!("@{time}")).unwrap_or_default();
        format!("{}={}{time}", name.unwrap_or_default().trim_matches('"'), value.unwrap_or_default())
    };
    (Vec::from_iter(all.iter().map(line)).join(" "), budget.unknown_values)
}

#[test]
fn a_metric_gets_the_name_and_the_type_of_its_birth() {
    let birth = metrics(r#"{"name": "depth", "alias": 4, "datatype": 2, "value": -7}"#);
    let data = metrics(r#"{"alias": 4, "int_value": 65535}, {"alias": 5, "is_null": true}"#);
    let shown = |topic, payload| {
        let aliases = |topic: Topic<'_>| {
            assert_eq!(topic.certificate(), "$sparkplug/certificates/spBv1.0/g/DBIRTH/n/d");
            Some(Arc::new(Aliases::of_birth(&birth).unwrap()))
        };
        payload_as_json(&Default::default(), topic, payload, aliases).map(Result::unwrap)
    };
    let named = r#"{"metrics":[{"name":"depth","alias":4,"datatype":2,"int_value":65535,"value":-1},{"alias":5,"is_null":true,"value":null}]}"#;
    assert_eq!(shown("spBv1.0/g/DDATA/n/d", &data).unwrap(), named);
    assert!(shown("spBv1.0/g/DBIRTH/n/d", &birth).unwrap().contains(r#""value":-7"#));
    assert_eq!(shown("other", &data), None);
    assert_eq!(bytes(value_of("bin2hexstr(spb_encode(spb_decode(payload)))", &birth).trim_matches('"')), birth);
}

#[test]
fn members_of_templates_get_their_paths_signs_and_times() {
    let birth = metrics(
        r#"{"name": "_types_/M", "datatype": 19, "value": {"is_definition": true, "metrics": [{"name": "C", "datatype": 3}]}},
        {"name": "C", "alias": 1, "datatype": 7, "value": 5},
        {"name": "Motor", "alias": 2, "datatype": 19, "value": {"metrics": [{"name": "C", "alias": 3, "datatype": 3, "value": 5}]}}"#,
    );
    assert_eq!(readings(None, &birth), ("C=5 Motor/C=5".into(), 3), "three values have no time");
    let data = encoded(
        r#"{"timestamp": 9, "metrics": [{"alias": 1, "int_value": 4294967289}, {"alias": 2, "timestamp": 8, "template_value":
        {"metrics": [{"name": "C", "int_value": 4294967289}, {"alias": 3, "timestamp": 7, "int_value": 4294967288}]}}]}"#,
    );
    assert_eq!(readings(Some(&birth), &data), ("C=4294967289@9 Motor/C=-7@8 Motor/C=-8@7".into(), 0));
    assert_eq!(readings(None, &data), ("=@9 =@8 =@7".into(), 4));
}

#[test]
fn a_value_is_right_by_its_datatype_or_absent() {
    let table = r#"
        1 "int_value": 249 => m=-7
        1 "int_value": 4294967289 => m=-7
        1 "int_value": 300 => m=
        5 "int_value": 300 => m=
        7 "int_value": 4294967289 => m=4294967289
        7 "long_value": 4294967289 => m=4294967289
        7 "long_value": 4294967296 => m=
        4 "int_value": 4294967289 => m=
        13 "int_value": 7 => m=
        3 "double_value": 1.5 => m=
        3 "dataset_value": {} => m=
        9 "int_value": 1 => m=
        11 "string_value": "true" => m=
        99 "double_value": 1.5 => m=
        0 "int_value": 1 => m=
        0 "bytes_value": "6KA=" => m=
        0 "double_value": 1.5 => m=1.5
        17 "bytes_value": "6KA=" => m="6KA="
        23 "bytes_value": "6KA=" => m=[-24344]
        32 "bytes_value": "AwAAAKA=" => m=[true,false,true]
        33 "bytes_value": "YQBiYwA=" => m=["a","bc"]
        23 "bytes_value": "6A==" => m="#;
    check(table, |case| {
        let (datatype, field) = case.split_once(' ').unwrap();
        let birth = metrics(&format!(r#"{{"name": "m", "datatype": {datatype}}}"#));
        let (line, unknown) = readings(Some(&birth), &metrics(&format!(r#"{{"name": "m", "timestamp": 1, {field}}}"#)));
        assert_eq!(unknown, u64::from(line == "m=@1"), "{case}");
        line.replace("@1", "")
    });
}

#[test]
fn what_a_birth_says_in_two_ways_is_unknown() {
    let data = metrics(r#"{"alias": 1, "timestamp": 1, "int_value": 4294967289}"#);
    for (name, datatype, line, unknown) in [("a", 3, "a=-7@1", 0), ("b", 3, "=@1", 1), ("a", 7, "a=@1", 1)] {
        let other = format!(r#"{{"name": "{name}", "alias": 1, "datatype": {datatype}}}"#);
        let birth = metrics(&format!(r#"{{"name": "a", "alias": 1, "datatype": 3}}, {other}, {other}"#));
        assert_eq!(readings(Some(&birth), &data), (line.into(), unknown));
    }
}

#[test]
fn sparkplug_encodes_a_changed_value_and_refuses_a_field_that_does_not_fit() {
    let table = r#"
        "datatype": 3, "int_value": 1, "value": 2 => {"value":2,"int_value":2,"datatype":3}
        "datatype": 1, "int_value": 249, "value": -7 => {"value":-7,"int_value":249,"datatype":1}
        "datatype": 4, "int_value": 1, "value": 1 => {"value":1,"long_value":1,"datatype":4}
        "datatype": 3, "is_null": true, "value": 5 => {"value":5,"int_value":5,"datatype":3}
        "datatype": 3, "int_value": 1, "value": null => {"value":null,"is_null":true,"datatype":3}
        "double_value": 1.5, "value": 2.5 => {"value":2.5,"double_value":2.5}
        "int_value": 300 => {"int_value":300}
        "int_value": 1, "value": 2 => !needs a `datatype`
        "datatype": 1, "int_value": 1, "value": 300 => !out of its range
        "datatype": 1, "int_value": 300 => !`int_value` has no value of the datatype 1
        "datatype": 3, "double_value": 1.5 => !`double_value` has no value"#;
    check(table, |fields| {
        value_of("nth(1, spb_metrics(spb_encode(json_decode(payload))))", format!(r#"{{"metrics": [{{{fields}}}]}}"#))
    });
}

#[test]
fn sparkplug_encodes_a_value_as_it_is_or_refuses_it() {
    let table = r#"
        1 -128 => -128
        1 128 => !out of its range
        2 40000 => !out of its range
        3 3000000000 => !out of its range
        4 -9223372036854775808 => -9223372036854775808
        5 -1 => !out of its range
        6 65536 => !out of its range
        8 18446744073709551615 => 18446744073709551615
        3 1.5 => !an integer
        22 [-1,127] => [-1,127]
        22 [128] => !out of its range
        22 7 => !an array
        30 [21.37] => [21.37]
        32 [true,false,false,false,false,false,false,false,true] => [true,false,false,false,false,false,false,false,true]
        33 ["a",""] => ["a",""]
        0 1 => !needs a `datatype`"#;
    check(table, |case| {
        let (datatype, value) = case.split_once(' ').unwrap();
        let json = format!(r#"{{"metrics": [{{"datatype": {datatype}, "value": {value}}}]}}"#);
        value_of("map_get('value', nth(1, spb_metrics(spb_encode(json_decode(payload)))))", json)
    });
}

#[test]
fn properties_parameters_and_cells_have_values() {
    for part in [
        r#""properties": {"keys": ["engLow"], "values": [{"type": 3, "value": -40}]}"#,
        r#""properties": {"values": [{"type": 20, "propertyset_value": {"values": [{"type": 3, "value": -40}]}}]}"#,
        r#""template_value": {"parameters": [{"type": 3, "value": -40}]}"#,
        r#""dataset_value": {"types": [12, 3], "rows": [{"elements": [{"value": "a"}, {"value": -40}]}]}"#,
    ] {
        let shown = value_of("spb_decode(payload)", metrics(&format!("{{{part}}}")));
        assert!(shown.contains(r#""value":-40"#) && shown.contains(r#""int_value":4294967256"#), "{shown}");
    }
}

#[test]
fn a_birth_names_its_metrics_although_a_text_is_latin_1() {
    let mut birth = metrics(r#"{"name": "C", "alias": 1, "datatype": 3, "metadata": {"description": "~C"}}"#);
    *birth.iter_mut().find(|byte| **byte == b'~').unwrap() = 0xB0;
    assert_eq!(readings(Some(&birth), &metrics(r#"{"alias": 1, "int_value": 7}"#)).0, "C=7");
}

#[test]
fn a_compressed_payload_is_unpacked() {
    let compressed = |function: &str, algorithm: &str, inner: &[u8]| {
        let body = value_of(&format!("base64_encode({function}(payload))"), inner);
        let metric = format!(r#"{{"name": "algorithm", "string_value": "{algorithm}"}}"#);
        let metric = if algorithm.is_empty() { "" } else { &metric };
        encoded(&format!(r#"{{"uuid": "SPBV1.0_COMPRESSED", "body": {body}, "metrics": [{metric}]}}"#))
    };
    let birth = metrics(r#"{"name": "C", "alias": 1, "datatype": 3}"#);
    let data = metrics(r#"{"alias": 1, "int_value": 4294967289}"#);
    for (function, algorithm) in [("gzip", "GZIP"), ("zip_compress", "deflate"), ("zip_compress", "")] {
        let [birth, data] = [&birth, &data].map(|it| compressed(function, algorithm, it));
        assert_eq!(readings(Some(&birth), &data).0, "C=-7");
    }
    let twice = compressed("gzip", "GZIP", &compressed("gzip", "GZIP", &data));
    for (payload, cause) in [
        (compressed("gzip", "LZ4", &data), "neither"),
        (compressed("gzip", "", &data), "the compressed body"),
        (twice, "twice"),
    ] {
        assert!(declarations(&payload).unwrap_err().to_string().contains(cause), "{cause}");
        assert!(value_of("spb_decode(payload)", payload).contains(cause), "{cause}");
    }
    let bomb = compressed("gzip", "GZIP", &[0x12, 0].repeat(1 << 20));
    assert!(declarations(&bomb).unwrap_err().to_string().contains("the limit of memory"));
}

#[test]
fn the_declarations_of_a_birth_do_not_depend_on_its_values() {
    let with = |alias, value| {
        let member =
            format!(r#"{{"name": "C", "alias": {alias}, "datatype": 3, "timestamp": {value}, "value": {value}}}"#);
        declarations(&metrics(&format!(r#"{{"name": "M", "datatype": 19, "value": {{"metrics": [{member}]}}}}"#)))
            .unwrap()
    };
    assert!(with(1, 5) == with(1, 6) && with(1, 5) != with(2, 5));
}
