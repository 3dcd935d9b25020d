//! Runs exchanges in the notation of the manual, from the command to the uplink.
//!
//! The lines `command`, `response` and `send` are inputs. All others are checks: `content` and `code` of that field of the uplink,
//! and `values` of its paths and values. An indented line continues the previous one.
#![allow(clippy::indexing_slicing, reason = "a test should panic on unexpected results")]

use serde_json::{Value as Json, json};

use super::*;
use crate::lwm2m::command::{Request, from_hex};
use crate::lwm2m::path::segments;

/// Reads the options and the payload of a line.
fn message(line: &str) -> Request {
    let option = |name| line.split(' ').find_map(|word| word.strip_prefix(name)?.parse::<u16>().ok());
    let text = line.split_once(" text ").map(|(_, text)| text.into());
    let bytes = line.split_once(" hex ").map(|(_, digits)| from_hex(digits).unwrap());
    let (format, accept, observe) = (option("format="), option("accept="), option("observe=").map(u32::from));
    Request { format, accept, observe, payload: text.or(bytes).unwrap_or_default(), ..Request::default() }
}

fn request(line: &str) -> Request {
    let words: Vec<_> = line.split(' ').collect();
    let methods = ["", "GET", "POST", "PUT", "DELETE", "FETCH", "PATCH", "iPATCH"];
    let mut target = words[1].split(['?', '&']);
    Request {
        method: methods.iter().position(|method| *method == words[0]).unwrap() as u8,
        path: segments(target.next().unwrap()).map(str::to_owned).collect(),
        query: target.map(str::to_owned).collect(),
        ..message(line)
    }
}

fn code(line: &str) -> u8 {
    line[..1].parse::<u8>().unwrap() << 5 | line[2..4].parse::<u8>().unwrap()
}

fn run(script: &str) {
    let (objects, script) = (Objects::standard(), script.replace("\n          ", ""));
    let (mut parsed, mut uplink) = (Command::parse(b""), Ok(Vec::new()));
    let mut previous = "";
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (word, rest) = line.split_at(9);
        let Request { format, observe, payload, .. } = message(rest);
        let command = || parsed.clone().expect(previous);
        let text = || String::from_utf8(uplink.clone().unwrap()).unwrap();
        let data = |name: &str| text().parse::<Json>().unwrap()["data"][name].take();
        match word.trim() {
            "command" => parsed = Command::parse(rest.as_bytes()),
            "response" if rest == "ACK" => uplink = Ok(encode_ack(&command().0)),
            "response" => {
                let response = Response { code: code(rest), format, observe, payload: &payload };
                uplink = Ok(from_response(&command().0, &response, &objects, 4096).json);
            }
            "send" => uplink = from_send_request(format, &payload, &objects, 4096).map(|uplink| uplink.json),
            "request" => assert_eq!(command().1, request(rest), "{previous}"),
            "invalid" => assert_eq!(parsed, Err(rest.into()), "{previous}"),
            "refusal" => assert_eq!(uplink, Err(code(rest)), "{previous}"),
            "uplink" => assert_eq!(text(), rest),
            "content" => assert_eq!(data("content").to_string(), rest),
            "code" => assert_eq!((data("code"), data("content")), (json!(rest), Json::Null), "{previous}"),
            "values" => {
                let pair = |entry: &Json| format!("{}:{}", entry["path"], entry["value"]);
                let pairs: Vec<_> = data("content").as_array().expect(previous).iter().map(pair).collect();
                assert_eq!(format!("{{{}}}", pairs.join(",")), rest);
            }
            _ => panic!("unknown line: {line}"),
        }
        previous = line;
    }
}

#[test]
fn commands_become_requests_and_responses_become_uplinks() {
    run(include_str!("exchanges.txt"));
}

#[test]
fn the_examples_of_the_manual_hold() {
    let page = include_str!("../../../../../docs/guide/lwm2m-commands.md");
    let examples: Vec<_> = page.split("```").filter_map(|block| block.strip_prefix("text\n")).collect();
    assert!(!examples.is_empty());
    examples.into_iter().for_each(run);
}

const READ: &str = r#"command  {"msgType":"read","data":{"path":"/3/0/0"}}"#;

#[test]
fn a_long_base_name_cannot_multiply_the_size_of_an_uplink() {
    let (name, records) = ("1".repeat(1000), [r#"{"v":1}"#; 1000].join(","));
    let pack = format!(r#"format=110 text [{{"bn":"{name}"}},{records}]"#);
    run(&format!("send     /dp {pack}\nrefusal  4.13"));
    for content in [pack, format!(r#"format=11543 text {{"bn":"{name}","e":[{records}]}}"#)] {
        run(&format!("{READ}\nresponse 2.05 {content}\ncode     4.13"));
    }
}

#[test]
fn deep_nesting_is_refused_without_exhausting_the_stack() {
    for (format, level) in [(60, "c1"), (112, "81"), (112, "9f"), (112, "7f"), (110, "5b"), (11543, "5b")] {
        run(&format!("{READ}\nresponse 2.05 format={format} hex {}\ncode     4.00", level.repeat(50_000)));
    }
    assert!(Command::parse(r#"{"data":"#.repeat(50_000).as_bytes()).is_err());
}

#[test]
fn the_length_of_a_tlv_element_takes_the_fewest_bytes() {
    for (length, head) in [(7, "c700"), (255, "c800ff"), (256, "d0000100"), (65_536, "d800010000")] {
        let data = json!({"path": "/5/0/0", "type": "String", "value": "a".repeat(length)});
        let (command, body) = (json!({"msgType": "write", "data": data}), "61".repeat(length));
        run(&format!("command  {command}\nrequest  PUT /5/0/0 format=11542 hex {head}{body}"));
    }
}

#[test]
fn a_cancellation_finds_its_observation_however_the_paths_are_written() {
    let parse =
        |name: &str, data| Command::parse(json!({"msgType": name, "data": data}).to_string().as_bytes()).unwrap().0;
    let single = Command::observe("/3/0").unwrap().0;
    assert!(parse("cancel-observe", json!({"path": "3/0/"})).has_same_target(&single));
    assert!(!parse("cancel-observe", json!({"path": "/3"})).has_same_target(&single));
    assert!(!parse("cancel-observe-composite", json!({"paths": ["/3/0"]})).has_same_target(&single));
    let composite = parse("observe-composite", json!({"paths": ["/3/0", "/1"]}));
    assert!(parse("cancel-observe-composite", json!({"paths": ["1", "3/0"]})).has_same_target(&composite));
}
