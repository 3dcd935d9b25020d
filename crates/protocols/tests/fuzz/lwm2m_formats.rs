//! The parsers of LwM2M: commands, content formats, links and object files.

use protocols::lwm2m::Objects;
use protocols::lwm2m::command::Command;
use protocols::lwm2m::content::link;
use protocols::lwm2m::uplink::{self, Response};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::harness::{fuzz, unhex};

const SPECIAL: &[u8] = b"\0\xff\x9f\xc1\"\\/,;:<>[]{}-.0e";

/// Returns the lines of the unit tests' exchanges that start with these words, without them.
fn samples(start: &str) -> Vec<Vec<u8>> {
    let exchanges = include_str!("../../src/lwm2m/uplink/exchanges.txt").replace("\n          ", "");
    let bytes = |line: &str| line.strip_prefix("hex ").map_or_else(|| line.trim_start_matches("text ").into(), unhex);
    exchanges.lines().filter_map(|line| line.strip_prefix(start)).map(bytes).collect()
}

fn read(path: &str, format: u16, payload: &[u8], objects: &Objects) -> Value {
    let response = Response { code: 0x45, format: Some(format), observe: Some(1), payload };
    let uplink = uplink::from_response(&Command::observe(path).unwrap().0, &response, objects, 600);
    assert!(uplink.json.len() <= 600);
    serde_json::from_slice::<Value>(&uplink.json).unwrap()["data"].take()
}

#[test]
fn each_accepted_command_has_uplinks_in_valid_json() {
    let (samples, objects) = (samples("command  "), Objects::standard());
    fuzz("lwm2m commands", 20_000, |random| {
        let Ok((command, request)) = Command::parse(&random.bytes(&samples, SPECIAL)) else { return };
        assert!(request.path.iter().chain(&request.query).all(|option| (1..=255).contains(&option.len())));
        let response = Response { code: 0x45, format: request.format, observe: Some(1), payload: &request.payload };
        for json in [uplink::encode_ack(&command), uplink::from_response(&command, &response, &objects, 600).json] {
            serde_json::from_slice::<&RawValue>(&json).unwrap();
        }
    });
}

#[test]
fn any_content_gives_a_bounded_uplink_or_an_error_without_content() {
    let objects = Objects::standard();
    let mut formats = vec![(0, samples("response 2.05 text "))];
    formats.extend(
        [42, 60, 110, 112, 11542, 11543].map(|format| (format, samples(&format!("response 2.05 format={format} ")))),
    );
    fuzz("lwm2m content", 20_000, |random| {
        let path = random.choose(&["/", "/1", "/3/0", "/1/0/6", "/6/0/0", "/3/0/22/1", "/9/0/0", "/a"]);
        let (format, samples) = &formats[random.below(formats.len())];
        let data = read(path, *format, &random.bytes(samples, SPECIAL), &objects);
        assert_eq!(data["content"].is_array(), data["code"] == "2.05");
    });
}

#[test]
fn a_written_value_is_read_back_in_each_format() {
    let objects = Objects::standard();
    fuzz("lwm2m round trip", 5_000, |random| {
        let format = random.choose(&[0, 60, 110, 112, 11542, 11543]);
        let bits = u64::from_be_bytes([(); 8].map(|()| random.below(256) as u8));
        let (path, data_type, value) = match random.below(6) {
            0 => ("/3/0/7/300", "Integer", json!(bits.cast_signed() >> random.below(64))),
            1 => ("/1/0/11", "Unsigned Integer", json!(bits >> random.below(64))),
            2 => ("/6/0/0", "Float", json!(f64::from(bits as i32) + 0.5)),
            3 => ("/1/0/6", "Boolean", json!(bits & 1 == 1)),
            4 => ("/1/0/10", "Objlnk", json!(format!("{}:{}", bits as u16, bits >> 48))),
            _ => ("/3/0/0", "String", json!(String::from_utf8_lossy(&bits.to_be_bytes()))),
        };
        let data = json!({"path": path, "type": data_type, "value": value, "contentFormat": format});
        let (_, request) = Command::parse(json!({"msgType": "write", "data": data}).to_string().as_bytes()).unwrap();
        let content = &read(path, format, &request.payload, &objects)["content"];
        assert_eq!(*content, json!([{"path": path, "value": value}]), "{data}");
    });
}

#[test]
fn an_object_list_has_only_paths_of_its_text() {
    let samples = [br#"</lw>;rt="oma.lwm2m";ct="60,\"",</lw/1/0>;obs, </3>;ver=1.1"#.to_vec()];
    fuzz("lwm2m links", 10_000, |random| {
        let text = String::from_utf8_lossy(&random.bytes(&samples, SPECIAL)).into_owned();
        for path in link::parse_object_list(&text).unwrap_or_default().1 {
            assert!(text.contains(&path) && !path.contains(['<', '>', '\0']), "{text}");
        }
    });
}

#[test]
fn only_an_accepted_object_file_changes_the_objects() {
    let text = "<!DOCTYPE LWM2M [<!ENTITY t 'Float'>]><LWM2M><Object><Name>°</Name><ObjectID>9</ObjectID>\
                <ObjectVersion>1.1</ObjectVersion><Resources><Item ID='1'><Type>&t;</Type></Item></Resources></Object></LWM2M>";
    let samples = [text.into()];
    fuzz("lwm2m object files", 5_000, |random| {
        let mut objects = Objects::default();
        let outcome = objects.add_file(&String::from_utf8_lossy(&random.bytes(&samples, SPECIAL)));
        assert_eq!(outcome.is_err(), objects == Objects::default());
    });
}
