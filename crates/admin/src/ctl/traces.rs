//! Commands about traces of clients, topics and addresses: `trace` for this node, `traces` for all nodes.

use hyper::Method;
use platform::Clock;
use platform::format::rfc3339;
use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome, Refused};
use super::parameter::{argument, seconds};
use super::term::{erlang_atom, escape_control_characters, fill, pairs, printable};

/// Default duration of a cluster-wide trace, in seconds.
const SECONDS_DEFAULT: u64 = 900;

pub(super) const COMMANDS: &[Command] = &[
    command("trace list", "List all traces started on local node")
        .get("log/traces")
        .columns("type name level file")
        .text("Trace({type}={name}, level={level}, destination=\"{file}\")"),
    command("trace start client <ClientId> <File> [Level]", "Traces for a client on local node; a level may follow")
        .options(&[argument("ClientId").field("name")])
        .post("log/traces")
        .fields(r#"{"type":"clientid","level":"all"}"#)
        .text("trace clientid {ClientId} successfully")
        .refusal("[error] trace clientid {ClientId}: {cause}"),
    command("trace stop  client <ClientId>", "Stop tracing for a client on local node")
        .delete("log/traces/clientid/{ClientId}")
        .text("stop tracing clientid {ClientId} successfully")
        .refusal("[error] stop tracing clientid {ClientId}: {cause}"),
    command("trace start topic <Topic> <File> [Level]", "Traces for a topic on local node; a level may follow")
        .options(&[argument("Topic").field("name")])
        .post("log/traces")
        .fields(r#"{"type":"topic","level":"all"}"#)
        .text("trace topic {Topic} successfully")
        .refusal("[error] trace topic {Topic}: {cause}"),
    command("trace stop  topic <Topic>", "Stop tracing for a topic on local node")
        .delete("log/traces/topic/{Topic}")
        .text("stop tracing topic {Topic} successfully")
        .refusal("[error] stop tracing topic {Topic}: {cause}"),
    command("trace start ip_address <IP> <File> [Level]", "Traces for a client ip on local node; a level may follow")
        .options(&[argument("IP").field("name")])
        .post("log/traces")
        .fields(r#"{"type":"ip_address","level":"all"}"#)
        .text("trace ip_address {IP} successfully")
        .refusal("[error] trace ip_address {IP}: {cause}"),
    command("trace stop  ip_address <IP>", "Stop tracing for a client ip on local node")
        .delete("log/traces/ip_address/{IP}")
        .text("stop tracing ip_address {IP} successfully")
        .refusal("[error] stop tracing ip_address {IP}: {cause}"),
    command("traces list", "List all cluster traces started")
        .get("trace")
        .columns("name type topic clientid ip_address status start_at end_at")
        .lines(cluster_trace_line)
        .empty("Cluster Trace is empty\n"),
    command(
        "traces start <Name> client <ClientId> [Seconds]",
        "Traces for a client in cluster; seconds may follow (900)",
    )
    .post("trace")
    .run(|call| start_cluster_trace(call, "clientid", "ClientId")),
    command("traces start <Name> topic <Topic> [Seconds]", "Traces for a topic in cluster; seconds may follow (900)")
        .post("trace")
        .run(|call| start_cluster_trace(call, "topic", "Topic")),
    command(
        "traces start <Name> ip_address <IP> [Seconds]",
        "Traces for a client IP in cluster; seconds may follow (900)",
    )
    .post("trace")
    .run(|call| start_cluster_trace(call, "ip_address", "IP")),
    command("traces stop <Name>", "Stop trace in cluster")
        .put("trace/{Name}/stop")
        .text("Stop cluster_trace {Name} successfully")
        .refusal("[error] Stop cluster_trace {Name}: {cause}")
        .cause(cause),
    command("traces delete <Name>", "Delete trace in cluster")
        .delete("trace/{Name}")
        .text("Del cluster_trace {Name} successfully")
        .refusal("[error] Del cluster_trace {Name}: {cause}")
        .cause(cause),
];

fn cluster_trace_line(trace: &Value) -> String {
    let subject = printable(&trace[trace["type"].as_str().unwrap_or_default()]);
    let sizes =
        Vec::from_iter(pairs(&trace["log_size"]).map(|(node, size)| format!("{} => {size}", erlang_atom(node))));
    format!(
        "Trace({}={subject}, {}, LogSize:#{{{}}})\n",
        fill("{name}: {type}", trace),
        printable(&trace["status"]),
        sizes.join(",")
    )
}

fn start_cluster_trace(call: &mut CommandCall<'_>, kind: &str, argument: &str) -> Outcome {
    let read = |text: String| {
        seconds(&text).ok().filter(|seconds| *seconds <= u64::from(u32::MAX)).ok_or_else(|| {
            let message = format!("{text} is no number of seconds");
            Failure::new("bad_parameter", &message)
                .with_text(format!("[error] {}\n", escape_control_characters(&message)))
        })
    };
    let end_at = rfc3339(Clock::epoch_secs() + call.value("Seconds").map_or(Ok(SECONDS_DEFAULT), read)?);
    let body = json!({"name": call.arg("Name"), "type": kind, kind: call.arg(argument), "end_at": end_at});
    let [name, subject] = ["Name", argument].map(|name| printable(&call.given[name]));
    match call.api.send::<Value>(Method::POST, &call.request()?.0, Some(body)) {
        Err(Failure::Refused(it)) => {
            let cause =
                if it.error == "ALREADY_EXISTED" { format!("{{already_existed,<<\"{name}\">>}}") } else { cause(&it) };
            Err(Failure::Refused(it).with_text(format!("[error] Cluster_trace {name} {kind}={subject} {cause}\n")))
        }
        done => call.print(&done?, format!("Cluster_trace {kind} {subject} {name} successfully\n")),
    }
}

/// Formats an API error as EMQ X 4.4 does: known errors become Erlang terms.
fn cause(Refused { error, message, .. }: &Refused) -> String {
    match error.as_str() {
        "NOT_FOUND" => "not_found".to_owned(),
        "DUPLICATE_CONDITION" => {
            format!(
                "{{duplicate_condition,<<\"{}\">>}}",
                message.strip_suffix("Duplication Condition").unwrap_or_default()
            )
        }
        _ => escape_control_characters(message),
    }
}
