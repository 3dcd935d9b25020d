//! Protobuf, CBOR and Sparkplug. `tests/clients/payloads.sh` compares the first two with other libraries.

use std::sync::Arc;

use super::host::registry;
use super::{Published, TestHost, check, check_values, value_of};
use crate::{Aliases, Input, Statement, payload_as_json};

const SOURCE: &str = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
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
    let statement = Statement::compile(&format!("SELECT {expression} AS v FROM t")).unwrap();
    let (event, schemas) = (Published(payload), registry(SOURCE));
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
        Misc 15C3F5AA41 => {"single":21.37,"raw":""}
        Lists 0A020102080312050807120161 => {"names":{"7":"a"},"list":[1,2,3]}
        Choice 1201610801 => {"mode":"ON"}
        Choice 08091800 => {"some":0,"mode":9}
        Tree 1202080112021002 => {"many":[],"leaf":{"zigzag":0,"signed":1,"large":2}}
        Tree 0A03120108 => !the field inner.leaf.signed: a number is damaged
        Choice 1201FF => !the field text: a text is not UTF-8
        Ints 0A00 => !the field signed: it has another type
        Ints 7B2261223A317D => !damaged
        Other 00 => !there is no message Other"#;
    check(table, |case| case.split_once(' ').map(|(message, hex)| decoded(message, &bytes(hex))).unwrap());
    check_values("schema_decode('other', payload) => !there is no schema other");
}

#[test]
fn protobuf_refuses_a_value_that_it_would_change() {
    let table = r#"
        Ints {"large": "18446744073709551615", "signed": 0} => "10FFFFFFFFFFFFFFFFFF01"
        Misc {"at": "1969-12-31T23:59:59.5Z"} => "1A1108FFFFFFFFFFFFFFFFFF011080CAB5EE01"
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
        0101 => !further bytes follow"#;
    check(table, |hex| value_of("cbor_decode(payload)", bytes(hex)));
}

#[test]
fn a_metric_gets_the_name_and_the_type_of_its_birth() {
    let encoded = |json: &str| bytes(value_of("bin2hexstr(spb_encode(json_decode(payload)))", json).trim_matches('"'));
    let birth = encoded(r#"{"metrics": [{"name": "depth", "alias": 4, "datatype": 2, "value": -7}]}"#);
    let data = encoded(r#"{"metrics": [{"alias": 4, "int_value": 65535}, {"alias": 5, "is_null": true}]}"#);
    let shown = |topic, payload| {
        let aliases = |certificate: &str| {
            assert_eq!(certificate, "$sparkplug/certificates/spBv1.0/g/DBIRTH/n/d");
            Some(Arc::new(Aliases::of_birth(&birth)))
        };
        payload_as_json(&Default::default(), topic, payload, aliases).map(Result::unwrap)
    };
    let named = r#"{"metrics":[{"value":-1,"name":"depth","int_value":65535,"datatype":2,"alias":4},{"value":null,"is_null":true,"alias":5}]}"#;
    assert_eq!(shown("spBv1.0/g/DDATA/n/d", &data).unwrap(), named);
    assert!(shown("spBv1.0/g/DBIRTH/n/d", &birth).unwrap().contains(r#""value":-7"#));
    assert_eq!(shown("other", &data), None);
    assert_eq!(bytes(value_of("bin2hexstr(spb_encode(spb_decode(payload)))", &birth).trim_matches('"')), birth);

    let arrays = r#"
        23 6KA= => [-24344]
        32 AwAAAKA= => [true,false,true]
        33 YQBiYwA= => ["a","bc"]
        23 6A== => "6A==""#;
    check(arrays, |case| {
        let (datatype, raw) = case.split_once(' ').unwrap();
        let payload = encoded(&format!(r#"{{"metrics": [{{"datatype": {datatype}, "bytes_value": "{raw}"}}]}}"#));
        value_of("map_get('value', nth(1, map_get('metrics', spb_decode(payload))))", payload)
    });
}
