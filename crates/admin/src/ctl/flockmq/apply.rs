//! `flockmq apply` and `flockmq dump` (decisions/management.md#apply).

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

use management::manifest::document::BYTES_MAX;
use management::manifest::owners::{Section, check_set_name};
use management::manifest::plan::{ChangeKind, EntryChange, Report};
use management::manifest::progress::Progress;
use management::manifest::run;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::files::{self, Fault, Files, Secrets};
use crate::ctl::api_client::percent_encode;
use crate::ctl::call::CommandCall;
use crate::ctl::command::{Command, command};
use crate::ctl::failure::{Failure, Outcome, invalid_options};
use crate::ctl::parameter::{flag, option};
use crate::ctl::term::escape_control_characters;

/// A million passwords need hours of slow hashes.
const RUN_LIMIT: Duration = Duration::from_secs(24 * 3_600);
/// Number of lines for one kind of change in one section. `--json` has all.
const LINES_MAX: usize = 40;

pub const COMMANDS: &[Command] = &[
    command("apply <Path>", "Make the cluster match a YAML or JSON file, or all such files below a directory")
        .options(&[
            flag("dry-run", "show the differences, and change nothing"),
            flag("exit-code", "with --dry-run: end with 2 if anything differs"),
            flag("prune", "also remove the entries that the set owns and no longer has"),
            option("name", "NAME", "the name of the set; by default that of the file or directory"),
            flag("check", "only check the files, without a cluster"),
            flag("no-secrets", "with --check: do not read the variables and files of secrets"),
        ])
        .post("manifest/apply")
        .run(apply),
    command("apply --schema", "Print the JSON Schema of the files, for editors").run(schema),
    command("apply --forget <Name>", "End the ownership of a set whose files are gone or renamed; its entries stay")
        .delete("manifest/sets/{Name}")
        .text("The set is forgotten. Its entries stay."),
    command("dump", "Print the entries of the cluster as a file for apply, without secrets").get("manifest").run(dump),
];

fn schema(call: &mut CommandCall<'_>) -> Outcome {
    Ok(writeln!(call.out, "{:#}", files::published_schema())?)
}

/// Prints nothing before the whole answer is there. A part of a dump would be valid, and `--prune` would remove the rest.
fn dump(call: &mut CommandCall<'_>) -> Outcome {
    #[derive(Deserialize)]
    struct Answer<'a> {
        #[serde(borrow)]
        data: BTreeMap<Section, &'a RawValue>,
    }
    let mut json = Vec::new();
    call.api.get_lines("/api/v4/manifest", |entries, chunk| {
        // Growth would copy, and so double the peak. Room that stays empty takes no memory.
        json.reserve(if json.is_empty() { (entries as usize).saturating_mul(128).min(BYTES_MAX) } else { 0 });
        json.extend_from_slice(chunk);
        Ok(())
    })?;
    let Answer { data } = serde_json::from_slice(&json).map_err(Failure::invalid_answer)?;
    let too_large =
        || format!("apply takes {} MB, so this dump may have to be split into several sets", BYTES_MAX >> 20);
    call.api.warnings.extend((json.len() > BYTES_MAX * 7 / 8).then(too_large));
    Ok(files::write_dump(data, call.json, call.out)?)
}

fn apply(call: &mut CommandCall<'_>) -> Outcome {
    let [dry_run, prune, has_exit_code, only_checks, lacks_secrets] =
        ["dry-run", "prune", "exit-code", "check", "no-secrets"].map(|name| call.flag(name));
    if (has_exit_code && !dry_run) || (lacks_secrets && !only_checks) {
        return Err(invalid_options("--exit-code needs --dry-run, and --no-secrets needs --check"));
    }
    let secrets = if lacks_secrets { Secrets::Skip } else { Secrets::Read };
    let mut files =
        Files::read(Path::new(&call.arg("Path")), call.value("name").as_deref(), secrets).map_err(mistakes)?;
    check_set_name(&files.name).map_err(|why| invalid_options(&format!("{why}; --name gives it")))?;
    let yes = call.api.has_consent;
    let body = files.take_body(&json!({"name": files.name, "dry_run": dry_run, "prune": prune, "yes": yes}));
    if only_checks {
        return check(call, &files, body);
    }
    let path = format!("/api/v4/manifest/apply?source={}", percent_encode(&json!(files.source).to_string()));
    let answer = call.send_with_progress(
        |job| job.post_text(&path, &body),
        RUN_LIMIT,
        |api| {
            let Progress { step, done, total } = api.get("/api/v4/manifest/progress").ok()?;
            (!step.is_empty()).then(|| if total == 0 { step } else { format!("{step}: {done} of {total}") })
        },
    );
    let mut report: Report = answer.map_err(|failure| match failure {
        Failure::Refused(it) if it.error == "invalid_manifest" => {
            mistakes(files.locate(serde_json::from_value(it.problems.into()).unwrap_or_default()))
        }
        other => other,
    })?;
    report.warnings.iter_mut().for_each(|warning| *warning = files.conceal(warning));
    report.changes.iter_mut().flat_map(|it| &mut it.fields).for_each(|field| *field = files.conceal_whole(field));
    if !call.json {
        call.api.warnings.extend(report.warnings.iter().cloned());
    }
    call.print(&report, describe(&report))?;
    let differs = !report.changes.is_empty() || !report.needs_yes.is_empty();
    if has_exit_code && differs { Err(Failure::Differs) } else { Ok(()) }
}

fn check(call: &mut CommandCall<'_>, files: &Files, body: String) -> Outcome {
    let plan = run::check(run::parse(&body.into()).map_err(|_| invalid_options("a value is out of its range"))?);
    if !plan.problems.is_empty() {
        return Err(mistakes(files.locate(plan.problems)));
    }
    call.api.warnings.extend(plan.report.warnings.iter().map(|warning| files.conceal(warning)));
    let entries = plan.declared_count();
    call.print(&json!({"result": "ok", "entries": entries}), format!("The files are valid. Entries: {entries}.\n"))
}

fn mistakes(faults: Vec<Fault>) -> Failure {
    let message = Vec::from_iter(faults.iter().map(|it| escape_control_characters(&it.to_string()))).join("\n");
    Failure::new("invalid_manifest", message).with_field("problems", json!(faults))
}

fn describe(report: &Report) -> String {
    let (mut text, mut sorted) = (String::new(), Vec::from_iter(&report.changes));
    sorted.sort_by_key(|change| (change.section, change.action));
    for group in sorted.chunk_by(|a, b| (a.section, a.action) == (b.section, b.action)) {
        let section = json!(group[0].section).as_str().unwrap_or_default().to_owned();
        let sign = ["+", "~", "-", "?"][group[0].action as usize];
        for EntryChange { name, fields, .. } in group.iter().take(LINES_MAX) {
            let fields = if fields.is_empty() { String::new() } else { format!(": {}", fields.join(", ")) };
            let _ = writeln!(text, "{sign} {section:<9}  {}", escape_control_characters(&format!("{name}{fields}")));
        }
        text.extend(
            (group.len() > LINES_MAX).then(|| format!("{sign} {section:<9}  and {} more\n", group.len() - LINES_MAX)),
        );
    }
    let count = |action| report.changes.iter().filter(|change| change.action == action).count();
    let [added, changed, removed, orphans] =
        [ChangeKind::Add, ChangeKind::Change, ChangeKind::Remove, ChangeKind::Orphan].map(count);
    let (name, unchanged) = (escape_control_characters(&report.name), report.unchanged);
    let _ = match report.dry_run {
        _ if added + changed + removed == 0 => writeln!(text, "{name}: nothing to change, {unchanged} unchanged."),
        true => writeln!(
            text,
            "{name}: {added} to add, {changed} to change, {removed} to remove, {unchanged} unchanged. This was a dry run."
        ),
        false => writeln!(text, "{name}: {added} added, {changed} changed, {removed} removed, {unchanged} unchanged."),
    };
    text.extend(
        (orphans > 0)
            .then(|| format!("Still in effect, but no longer in the files (?): {orphans}. --prune removes them.\n")),
    );
    let start = if report.dry_run { "This needs --yes" } else { "Allowed by --yes" };
    text.extend(report.needs_yes.iter().map(|it| format!("{start}: {}.\n", escape_control_characters(it))));
    text
}
