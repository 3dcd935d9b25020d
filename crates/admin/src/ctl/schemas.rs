//! Commands about the schemas of payloads.

use std::path::Path;

use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, Verb, command};
use super::failure::{Failure, Outcome, invalid_options};
use super::parameter::{Parameter, flag, option};
use super::term::{pairs, printable_lines};
use super::{proto_files, table};

const COLUMNS: &str = "name tenant type message topic error";
const OPTIONS: &[Parameter] = &[
    option("protobuf", "FILE", "a .proto file, which is uploaded with its imports"),
    option("message", "NAME", "the type of a payload"),
    flag("cbor", "the payloads are CBOR instead").excludes("protobuf"),
    option("topic", "FILTER", "show the payloads of these topics as JSON"),
];

pub(super) const COMMANDS: &[Command] = &[
    command("schemas list", "List the schemas of payloads").get("payload_schemas").columns(COLUMNS),
    command("schemas create <Name>", "Let rules and views decode payloads")
        .options(OPTIONS)
        .post("payload_schemas")
        .run(put),
    command("schemas show <Name>", "Print a schema with its files").get("payload_schemas/{Name}").lines(with_files),
    command("schemas update <Name>", "Change the given options")
        .options(OPTIONS)
        .put("payload_schemas/{Name}")
        .run(put),
    command("schemas delete <Name>", "Delete a schema that no rule names").delete("payload_schemas/{Name}"),
];

fn with_files(schema: &Value) -> String {
    let file = |(name, source): (&String, &Value)| {
        printable_lines(["", &format!("// {name}")].into_iter().chain(source.as_str().unwrap_or_default().lines()))
    };
    table::render(schema, COLUMNS) + &String::from_iter(pairs(&schema["files"]).map(file))
}

fn put(call: &mut CommandCall<'_>) -> Outcome {
    let (file, is_cbor) = (call.take("protobuf"), call.take("cbor").is_some());
    let (path, body) = call.request()?;
    let mut body = body.unwrap_or_default();
    if let Some(file) = file {
        let files = proto_files::read(Path::new(&file)).map_err(|why| Failure::new("unreadable_file", why))?;
        (body["type"], body["files"]) = ("protobuf".into(), json!(files));
    } else if is_cbor {
        (body["type"], body["files"], body["message"]) = ("cbor".into(), json!({}), body["message"].take());
    } else if call.command.method == Verb::Post {
        return Err(invalid_options("give either --protobuf FILE or --cbor"));
    }
    let entry = call.api.send(call.command.method.into(), &path, Some(body))?;
    call.show(&entry)
}
