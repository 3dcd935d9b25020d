//! Commands about the schemas of payloads.

use std::path::Path;

use hyper::Method;
use management::schemas::{SchemaEntry, SchemaType};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::options::{self, Parameter, invalid_options};
use super::proto_files;
use super::term::escape_control_characters;

pub(super) const COMMANDS: &[Command] = command_table! {
    "schemas list" => list, "List the schemas of payloads";
    "schemas create <Name> [Options]" => |call| put(call, Method::POST), "Let rules and views decode payloads\n\
        --protobuf FILE      a .proto file, which is uploaded with its imports\n\
        --message NAME       the type of a payload\n\
        --cbor               the payloads are CBOR instead\n\
        --topic FILTER       show the payloads of these topics as JSON\n\
        --tenant NAME        also for the other commands";
    "schemas show <Name>" => show, "Print a schema with its files";
    "schemas update <Name> [Options]" => |call| put(call, Method::PUT), "Change the given options";
    "schemas delete <Name>" => delete, "Delete a schema that no rule names";
};

const PATH: &str = "/api/v4/payload_schemas";

fn path(call: &CommandCall<'_>) -> String {
    format!("{PATH}/{}", percent_encode(&call.arg(0)))
}

fn line(SchemaEntry { name, tenant, kind, message, topic, .. }: &SchemaEntry) -> String {
    let kind = if *kind == SchemaType::Cbor { "cbor" } else { "protobuf" };
    let others = [("tenant", tenant), ("message", message), ("topic", topic)].into_iter();
    let others =
        String::from_iter(others.filter_map(|(field, value)| Some(format!(", {field}='{}'", value.as_ref()?))));
    escape_control_characters(&format!("schema(name='{name}', type={kind}{others})")) + "\n"
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let all: Vec<SchemaEntry> = call.api.get(PATH)?;
    call.print(&all, String::from_iter(all.iter().map(line)))
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let entry: SchemaEntry = call.api.get(&path(call))?;
    let mut text = line(&entry);
    for (name, source) in &entry.files {
        text.extend(
            ["", &format!("// {name}")]
                .into_iter()
                .chain(source.lines())
                .map(|it| escape_control_characters(it) + "\n"),
        );
    }
    call.print(&entry, text)
}

fn put(call: &mut CommandCall<'_>, method: Method) -> Outcome {
    let (cbor, words): (Vec<&str>, Vec<&str>) = call.args[1..].iter().partition(|word| **word == "--cbor");
    let known = [("protobuf", "--protobuf"), ("message", "--message"), ("topic", "--topic")];
    let mut body = options::parse(&words, &[], &known.map(|(field, long)| Parameter::long(field, long)))?;
    let file = body.as_object_mut().and_then(|it| it.remove("protobuf")).unwrap_or_default();
    match (file.as_str(), cbor.is_empty()) {
        (Some(file), true) => {
            let files = proto_files::read(Path::new(file));
            let failed = |why: String| Failure::message("unreadable_file", &why, format!("Error: {why}\n"));
            (body["type"], body["files"]) = ("protobuf".into(), json!(files.map_err(failed)?));
        }
        (None, false) => {
            (body["type"], body["files"], body["message"]) = ("cbor".into(), json!({}), body["message"].take())
        }
        (None, true) if method == Method::PUT => {}
        _ => return Err(invalid_options("give either --protobuf FILE or --cbor")),
    }
    let mut target = path(call);
    if method == Method::POST {
        (target, body["name"]) = (PATH.to_owned(), call.arg(0).into());
    }
    let entry: SchemaEntry = call.api.send(method, &target, Some(body))?;
    call.print(&entry, "ok\n")
}

fn delete(call: &mut CommandCall<'_>) -> Outcome {
    let done: Value = call.api.send(Method::DELETE, &path(call), None)?;
    call.print(&done, "ok\n")
}
