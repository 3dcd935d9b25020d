//! The command `security`: who gets in at each port, and the weaknesses.

use std::fmt::Write;

use security::{Acl, Cause, Login, Port, Report};
use serde_json::json;

use super::api_client::{ApiClient, ControlledNode, percent_encode};
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;

pub(super) const COMMANDS: &[Command] = command_table! {
    "security" => show, "Show who gets in at each port of this node, and the weaknesses";
    "security --strict" => check, "The same; end with 1 if there is a finding";
    "security --json --strict" => |call| { call.json = true; check(call) }, "";
    "security --node <Node>" => show, "Show the report of another member";
    "security --node <Node> --strict" => check, "";
    "security --strict --node <Node>" => check, "";
};

/// Returns the report of the node, if that runs.
pub fn security_report(node: &ControlledNode) -> Option<Report> {
    ApiClient::new(node).get("/api/v4/security").ok()
}

fn fetch(call: &mut CommandCall<'_>) -> Result<Report, Failure> {
    let node = call.args.first().map(|node| format!("nodes/{}/", percent_encode(node))).unwrap_or_default();
    call.api.get(&format!("/api/v4/{node}security"))
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let report = fetch(call)?;
    call.print(&report, report_text(&report))
}

fn check(call: &mut CommandCall<'_>) -> Outcome {
    let report = fetch(call)?;
    if report.findings.is_empty() {
        return call.print(&report, report_text(&report));
    }
    let mut document = json!(report);
    document["error"] = "has_findings".into();
    document["message"] = format!("Findings: {}", report.findings.len()).into();
    call.print(&document, report_text(&report))?;
    Err(Failure::Printed)
}

fn report_text(Report { node, ports, findings, .. }: &Report) -> String {
    let head = ["PORT", "ADDRESS", "TLS", "LOGIN", "ACL", "BANS", "MOUNT POINT"].map(str::to_owned);
    let mut text =
        format!("{}\n\n{}", escape_control_characters(node), table([head].into_iter().chain(ports.iter().map(row))));
    for (at, Port { decided_by, .. }) in ports.iter().enumerate() {
        let is_alike = |port: &&Port| port.decided_by == *decided_by;
        if !ports[..at].iter().any(|port| is_alike(&port)) {
            let names = Vec::from_iter(ports.iter().filter(is_alike).map(|port| port.name.as_str())).join(", ");
            let row = |Cause { part, what, origin }: &Cause| [format!("  {part}"), what.clone(), origin.clone()];
            let _ = write!(text, "\n{}\n{}", escape_control_characters(&names), table(decided_by.iter().map(row)));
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

/// Aligns the cells of the rows in columns.
fn table<const N: usize>(rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: Vec<_> = rows.map(|row| row.map(|cell| escape_control_characters(&cell))).collect();
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells = Vec::from_iter(row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")));
        cells.join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}
