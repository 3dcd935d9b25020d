//! The output that `flockmq` and `emqx_ctl` share: tables, the reports of failures, and consent.

use serde_json::json;

use super::{ANSWERS, DONE, Harness};

#[test]
fn a_mistyped_option_is_no_password_or_name() {
    let harness = Harness::canned(ANSWERS);
    for (line, meant) in [
        ("users add bob --generat", "--generate"),
        ("users add bob --platfrom", "--platform"),
        ("mgmt insert ci --rol=viewer", "--role"),
        ("retainer clean --yse", "--yes"),
    ] {
        for (status, out, err) in [harness.flockmq(line), harness.run(line)] {
            assert!(
                status != 0 && format!("{out}{err}").contains(&format!("the nearest is {meant}")),
                "{line}: {out}{err}"
            );
        }
    }
}

#[test]
fn a_failure_prints_its_report_before_the_error() {
    let harness = Harness::canned(ANSWERS);
    for (line, finding, error) in [
        ("cluster doctor emqx@s3.emqx.io", "the cookies differ", "1 of 3 checks found something wrong."),
        ("durable divide", "There is no way back", "repeat the command with --yes."),
        (
            "sessions end --yes -m 2",
            "Deleted 3 sessions with 7 queued messages",
            "e@h did not answer or had no quorum.",
        ),
        ("security --node open --strict", "Remedy: close it", "Findings: 1"),
    ] {
        let (status, report, err) = harness.flockmq(line);
        assert!(status == 1 && report.contains(finding), "{line}: {report}");
        assert!(err.starts_with("Error: ") && err.contains(error), "{line}: {err}");
        let (status, out, _) = harness.run(line);
        let rest = out.strip_prefix(&report).unwrap_or_else(|| panic!("{line}: {out}"));
        assert!(status == 1 && rest.starts_with("Error: ") && rest.contains(error), "{line}: {out}");
        assert_eq!(harness.flockmq(&format!("{line} --json")), harness.run(&format!("{line} --json")), "{line}");
    }
}

#[test]
fn our_own_commands_print_the_same_tables() {
    let harness = Harness::canned(ANSWERS);
    let lines = "tenants list, tenants show acme, tenants usage, streams list, streams show m, queues list, \
        queues list --tenant acme, schemas list, buffers list, banned list, alarms history, topic-metrics list, \
        bridges show b, bridges dead-letters b, queues show $queue/t --limit 1, cluster heal";
    for line in lines.split(", ") {
        let printed = harness.run(line);
        assert!(printed.0 == 0 && !printed.1.contains('('), "{line}: {printed:?}");
        assert_eq!(harness.flockmq(line), printed, "{line}");
    }
}

#[test]
fn a_change_sends_consent_only_if_it_is_given() {
    let harness = Harness::new(|_| DONE.into());
    for line in ["queues delete q", "queues delete q --yes", "queues delete -y q --tenant a", "rules delete r -y --yes"]
    {
        assert_eq!((harness.run(line).0, harness.flockmq(line).0), (0, 0), "{line}");
    }
    assert_eq!(harness.run("queues list --yes").0, 1);
    let mut requests = harness.requests.lock().clone();
    requests.dedup();
    let expected = ["queues/q", "queues/q?yes=true", "queues/q?_tenant=a&yes=true", "rules/r?yes=true"];
    assert_eq!(requests, expected.map(|path| format!("DELETE /api/v4/{path}")));
}

#[test]
fn a_refusal_for_lack_of_consent_names_the_losses() {
    let loss = "20 records of the rule r are deleted";
    let refusal = json!({"code": 400, "error": "needs_yes", "message": loss, "needs_yes": [loss]});
    let harness = Harness::new(move |_| refusal.to_string());
    for line in ["queues delete q", "rules update r -a []", "resources delete s", "conf unset k"] {
        assert_eq!(harness.run(line), (1, format!("Error: {loss}\n"), String::new()));
        assert_eq!(harness.flockmq(line), (1, String::new(), format!("Error: {loss}.\n")));
        assert_eq!(harness.run_json(line), (1, json!({"error": "needs_yes", "message": loss, "needs_yes": [loss]})));
    }
}

#[test]
fn the_advice_follows_the_code_of_an_error_and_not_its_words() {
    let advice = |error: &'static str| {
        let harness =
            Harness::new(move |_| json!({"error": error, "message": "it exists, or is not found"}).to_string());
        harness.flockmq("users add joe x").2.lines().nth(1).map(str::to_owned)
    };
    assert_eq!(advice("existed").unwrap(), "`flockmq users update` changes it.");
    assert_eq!(advice("not_found").unwrap(), "`flockmq users list` shows those that exist.");
    assert_eq!(advice("dependent_rules_exists"), None);
}
