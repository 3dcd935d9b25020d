//! Commands about traces of clients, topics and addresses: `trace` for this node, `traces` for all nodes.

use hyper::Method;
use platform::format::rfc3339;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome, Refused};
use super::term::{erlang_atom, escape_control_characters};
use crate::api::cluster_traces::ClusterTraceJson;
use crate::api::traces::TraceJson;
use crate::rest::answer::Done;

/// Default duration of a cluster-wide trace, in seconds.
const SECONDS_DEFAULT: u64 = 900;

pub(super) const COMMANDS: &[Command] = command_table! {
    "trace list" => list, "List all traces started on local node";
    "trace start client <ClientId> <File>" => |call| start(call, "clientid"), "Traces for a client on local node; a level may follow";
    "trace start client <ClientId> <File> <Level>" => |call| start(call, "clientid"), "";
    "trace stop  client <ClientId>" => |call| stop(call, "clientid"), "Stop tracing for a client on local node";
    "trace start topic <Topic> <File>" => |call| start(call, "topic"), "Traces for a topic on local node; a level may follow";
    "trace start topic <Topic> <File> <Level>" => |call| start(call, "topic"), "";
    "trace stop  topic <Topic>" => |call| stop(call, "topic"), "Stop tracing for a topic on local node";
    "trace start ip_address <IP> <File>" => |call| start(call, "ip_address"), "Traces for a client ip on local node; a level may follow";
    "trace start ip_address <IP> <File> <Level>" => |call| start(call, "ip_address"), "";
    "trace stop  ip_address <IP>" => |call| stop(call, "ip_address"), "Stop tracing for a client ip on local node";
    "traces list" => list_cluster_traces, "List all cluster traces started";
    "traces start <Name> client <ClientId>" => |call| start_cluster_trace(call, "clientid"), "Traces for a client in cluster; seconds may follow (900)";
    "traces start <Name> client <ClientId> <Seconds>" => |call| start_cluster_trace(call, "clientid"), "";
    "traces start <Name> topic <Topic>" => |call| start_cluster_trace(call, "topic"), "Traces for a topic in cluster; seconds may follow (900)";
    "traces start <Name> topic <Topic> <Seconds>" => |call| start_cluster_trace(call, "topic"), "";
    "traces start <Name> ip_address <IP>" => |call| start_cluster_trace(call, "ip_address"), "Traces for a client IP in cluster; seconds may follow (900)";
    "traces start <Name> ip_address <IP> <Seconds>" => |call| start_cluster_trace(call, "ip_address"), "";
    "traces stop <Name>" => |call| end_cluster_trace(call, Method::PUT, "/stop", "Stop"), "Stop trace in cluster";
    "traces delete <Name>" => |call| end_cluster_trace(call, Method::DELETE, "", "Del"), "Delete trace in cluster";
};

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let traces: Vec<TraceJson> = call.api.get("/api/v4/log/traces")?;
    let line = |trace: &TraceJson| {
        let (name, file) = (escape_control_characters(&trace.name), escape_control_characters(&trace.file));
        format!("Trace({}={name}, level={}, destination=\"{file}\")\n", trace.kind, trace.level)
    };
    call.print(&traces, traces.iter().map(line).collect::<String>())
}

fn start(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let (name, file) = (call.arg(0), call.arg(1));
    let level = call.args.get(2).unwrap_or(&"all").to_owned();
    let body = json!({"type": kind, "name": name, "file": file, "level": level});
    let trace: TraceJson = call.api.send(Method::POST, "/api/v4/log/traces", Some(body)).map_err(|failure| {
        failure.with_error_prefix(&format!("trace {kind} {}: ", escape_control_characters(&name)))
    })?;
    call.print(&trace, format!("trace {} {} successfully\n", trace.kind, escape_control_characters(&name)))
}

fn stop(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let path = format!("/api/v4/log/traces/{kind}/{}", percent_encode(&call.arg(0)));
    let name = escape_control_characters(&call.arg(0));
    let done: Done = call
        .api
        .send(Method::DELETE, &path, None)
        .map_err(|failure| failure.with_error_prefix(&format!("stop tracing {kind} {name}: ")))?;
    call.print(&done, format!("stop tracing {kind} {name} successfully\n"))
}

fn list_cluster_traces(call: &mut CommandCall<'_>) -> Outcome {
    let traces: Vec<ClusterTraceJson> = call.api.get("/api/v4/trace")?;
    let line = |trace: &ClusterTraceJson| {
        let subject =
            trace.subject.get(&trace.kind).map(|subject| escape_control_characters(subject)).unwrap_or_default();
        let sizes: Vec<_> =
            trace.log_size.iter().map(|(node, size)| format!("{} => {size}", erlang_atom(node))).collect();
        let ClusterTraceJson { name, kind, status, .. } = trace;
        format!("Trace({name}: {kind}={subject}, {status}, LogSize:#{{{}}})\n", sizes.join(","))
    };
    if traces.is_empty() {
        return call.print(&traces, "Cluster Trace is empty\n");
    }
    call.print(&traces, traces.iter().map(line).collect::<String>())
}

fn start_cluster_trace(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let (name, subject) = (call.arg(0), call.arg(1));
    let seconds = match call.args.get(2) {
        None => SECONDS_DEFAULT,
        Some(text) => {
            text.parse().ok().filter(|seconds| (1..=u64::from(u32::MAX)).contains(seconds)).ok_or_else(|| {
                let message = format!("{text} is no number of seconds");
                Failure::message(
                    "bad_parameter",
                    &message,
                    format!("[error] {}\n", escape_control_characters(&message)),
                )
            })?
        }
    };
    let end_at = rfc3339(platform::Clock::epoch().0 / 1000 + seconds);
    let body = json!({"name": name, "type": kind, kind: subject, "end_at": end_at});
    let (name, subject) = (escape_control_characters(&name), escape_control_characters(&subject));
    let done: Done = call
        .api
        .send(Method::POST, "/api/v4/trace", Some(body))
        .map_err(|failure| format_trace_failure(failure, &format!("Cluster_trace {name} {kind}={subject} "), &name))?;
    call.print(&done, format!("Cluster_trace {kind} {subject} {name} successfully\n"))
}

/// Stops or deletes a cluster-wide trace.
fn end_cluster_trace(call: &mut CommandCall<'_>, method: Method, operation: &str, verb: &str) -> Outcome {
    let name = call.arg(0);
    let path = format!("/api/v4/trace/{}{operation}", percent_encode(&name));
    let name = escape_control_characters(&name);
    let done: Value = call
        .api
        .send(method, &path, None)
        .map_err(|failure| format_trace_failure(failure, &format!("{verb} cluster_trace {name}: "), &name))?;
    call.print(&done, format!("{verb} cluster_trace {name} successfully\n"))
}

/// Formats an API error as EMQ X 4.4 does: known errors become Erlang terms.
fn format_trace_failure(failure: Failure, context: &str, name: &str) -> Failure {
    let Failure::Refused(Refused { error, message, .. }) = failure else { return failure };
    let term = match &*error {
        "NOT_FOUND" => "not_found".to_owned(),
        "ALREADY_EXISTED" => format!("{{already_existed,<<\"{name}\">>}}"),
        "DUPLICATE_CONDITION" => {
            let other = message.strip_suffix("Duplication Condition").unwrap_or_default();
            format!("{{duplicate_condition,<<\"{other}\">>}}")
        }
        _ => escape_control_characters(&message),
    };
    Failure::message(&error, &message, format!("[error] {context}{term}\n"))
}
