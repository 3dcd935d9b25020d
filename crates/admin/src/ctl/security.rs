//! The command `security`: who gets in at each port, and the weaknesses.

use std::fmt::Write;

use security::{Acl, Cause, Login, Port, Report};
use serde_json::json;

use super::api_client::{ApiClient, ControlledNode};
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::{flag, option};
use super::table;
use super::term::{escape_control_characters, pairs};

pub(super) const COMMANDS: &[Command] =
    &[command("security", "Show who gets in at each port of this node, and the weaknesses")
        .options(&[
            flag("strict", "end with 1 if there is a finding"),
            option("node", "NODE", "show the report of another member"),
        ])
        .get("security")
        .run(show)];

/// Returns the report of the node, if that runs.
pub fn security_report(node: &ControlledNode) -> Option<Report> {
    ApiClient::new(node).get("/api/v4/security").ok()
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let is_strict = call.take("strict").is_some();
    let path = if call.value("node").is_some() { "nodes/{node}/security" } else { call.command.path };
    let report: Report = call.api.get(&call.request_to(path)?.0)?;
    if !is_strict || report.findings.is_empty() {
        return call.print(&report, report_text(&report));
    }
    let failure =
        Failure::new("has_findings", format!("Findings: {}", report.findings.len())).with_report(report_text(&report));
    Err(pairs(&json!(report)).fold(failure, |failure, (name, value)| failure.with_field(name, value.clone())))
}

fn report_text(Report { node, ports, findings, .. }: &Report) -> String {
    let head = ["PORT", "ADDRESS", "TLS", "LOGIN", "ACL", "BANS", "MOUNT POINT"].map(str::to_owned);
    let mut text =
        format!("{}\n\n{}", escape_control_characters(node), aligned([head].into_iter().chain(ports.iter().map(row))));
    for (at, Port { decided_by, .. }) in ports.iter().enumerate() {
        let is_alike = |port: &&Port| port.decided_by == *decided_by;
        if !ports[..at].iter().any(|port| is_alike(&port)) {
            let names = Vec::from_iter(ports.iter().filter(is_alike).map(|port| port.name.as_str())).join(", ");
            let row = |Cause { part, what, origin }: &Cause| [format!("  {part}"), what.clone(), origin.clone()];
            let _ = write!(text, "\n{}\n{}", escape_control_characters(&names), aligned(decided_by.iter().map(row)));
        }
    }
    text +=
        &if findings.is_empty() { "\nNo findings.\n".to_owned() } else { format!("\nFindings: {}\n", findings.len()) };
    for finding in findings {
        let [found, remedy] = [&finding.text, &finding.remedy].map(|text| escape_control_characters(text));
        let _ = writeln!(text, "  {:<17} {found}\n  {:<17} Remedy: {remedy}", finding.id, "");
    }
    text
}

fn row(port: &Port) -> [String; 7] {
    let word = |is_on| if is_on { "yes" } else { "no" }.to_owned();
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let [acl, bans, mountpoint] =
        [port.acl.as_ref().map(acl_text), port.bans.map(word), port.mountpoint.clone()].map(or_dash);
    [port.name.clone(), port.address.clone(), word(port.tls), login_text(&port.login), acl, bans, mountpoint]
}

fn login_text(login: &Login) -> String {
    let sources = login.sources.iter().map(String::as_str);
    let strangers = login.is_open().then_some("ANYBODY").or(login.this_host.then_some("THIS HOST"));
    let words = Vec::from_iter(strangers.into_iter().chain(sources)).join(", ");
    match (login.needs_key, words.is_empty()) {
        (true, true) => "TLS key".to_owned(),
        (true, false) => format!("TLS key + {words}"),
        (false, true) => "nobody".to_owned(),
        (false, false) => words,
    }
}

fn acl_text(acl: &Acl) -> String {
    let end = match acl.opened_by {
        _ if !acl.enabled => "OFF",
        Some(_) => "else ALLOW",
        None => "else deny",
    };
    Vec::from_iter(acl.sources.iter().map(String::as_str).chain([end])).join(", ")
}

fn aligned<const N: usize>(rows: impl Iterator<Item = [String; N]>) -> String {
    let rows = Vec::from_iter(rows.map(|row| row.map(|cell| escape_control_characters(&cell))));
    table::align(|| rows.iter().map(|row| row.iter().map(String::as_str).collect()))
}
