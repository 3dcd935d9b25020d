//! Properties of all rows, and the texts that are made from them. A new row needs no case here.

use serde_json::Value;
use tempfile::TempDir;

use super::{DONE, Harness, node_in, run_as, run_line};
use crate::api::topics::endpoints;
use crate::ctl::command::{Command, Word};
use crate::ctl::term::Program;
use crate::ctl::{flockmq, help, parser};
use crate::tests::check_reference_page;

/// A command line of a row, with a value that each type takes.
fn example(row: &Command) -> Vec<String> {
    let word = |word| match word {
        Word::Literal(word) => word.to_owned(),
        Word::Flag(name) => format!("--{name}"),
        _ => "1".to_owned(),
    };
    row.pattern().map(word).collect()
}

/// Returns the row that a line runs.
pub(super) fn row_of(parser: &parser::Parser, line: &[String]) -> Option<&'static Command> {
    parser.parse(line, &Vec::from_iter(line.iter().map(String::as_str))).ok().map(|(row, _)| row)
}

#[test]
fn each_row_is_reached_by_its_words() {
    for parser in [flockmq::commands(false), flockmq::commands(true)] {
        for row in &parser.rows {
            let mut line = example(row);
            if row.words == "conf set <Key> <Value>" {
                line[3] = "-1".to_owned();
            }
            assert_eq!(row_of(&parser, &line).map(|found| found.words), Some(row.words));
            assert!(row.fields.is_none_or(|json| json.parse().is_ok_and(|it: Value| it.is_object())), "{}", row.words);
        }
    }
}

#[test]
fn each_path_is_that_of_an_endpoint() {
    for row in flockmq::commands(true).rows {
        let paths = [row.path].into_iter().chain(row.cluster_path);
        for path in paths.filter(|path| !path.is_empty() && !path.starts_with("/api/v5/")) {
            let path = format!("/api/v4/{}", path.trim_start_matches("/api/v4/").split('?').next().unwrap());
            let fits = |known: &str| {
                let is_same = |(known, own): (&str, &str)| known == own || known.starts_with('{');
                known.split('/').count() == path.split('/').count()
                    && known.split('/').zip(path.split('/')).all(is_same)
            };
            let method = hyper::Method::from(row.method);
            assert!(endpoints().any(|it| it.method == method && fits(it.path)), "{}: {method} {path}", row.words);
        }
    }
}

#[test]
fn each_list_has_columns() {
    for row in flockmq::commands(true).rows.iter().filter(|row| row.pattern().any(|it| it == Word::Literal("list"))) {
        // That one prints the state of one backup.
        assert!(row.columns.is_some() || row.group() == "backup", "{}", row.words);
    }
}

#[test]
fn each_command_fails_with_a_word_more_or_less_or_mistyped() {
    let data_dir = TempDir::new().expect("a directory");
    let (node, parser) = (node_in(data_dir.path()), parser(Program::EmqxCtl, &[]));
    let mut refused = 0;
    for row in &parser.rows {
        let (words, x) = (example(row), ["x".to_owned()]);
        let mistyped = (1..words.len()).map(|at| [&words[..at], &x, &words[at + 1..]].concat());
        let cut = (2..words.len()).map(|count| words[..count].to_vec());
        for wrong in mistyped.chain(cut).chain([[&words[..], &x].concat()]).filter(|it| row_of(&parser, it).is_none()) {
            let (status, out, _) = run_line(&format!("{} --json", wrong.join(" ")), &node);
            let error = out.parse::<Value>().expect("a document")["error"].take();
            assert!(status == 1 && (error == "unknown_command" || error == "bad_parameter"), "{wrong:?}: {out}");
            refused += 1;
        }
        let is_open = row.pattern().any(|word| matches!(word, Word::Repeated(_))) || row.words.starts_with("conf set");
        let longer = [&words[..], &x, &x, &x].concat();
        assert!(is_open || row_of(&parser, &longer).is_none(), "{longer:?}");
    }
    assert!(refused > 2 * parser.rows.len(), "{refused}");
}

#[test]
fn options_have_four_forms_and_any_place() {
    let harness = Harness::new(|_| DONE.into());
    for line in ["a -c {}", "-c{} a", "--config {} a", "a --config={}"] {
        assert_eq!(harness.run(&format!("resources create {line}")).0, 0, "{line}");
    }
    for (line, why) in [
        ("a -c", "--config needs a value"),
        ("a -c {", "--config: it is not JSON"),
        ("a s3cret", "too many arguments; the options are --id, --config, --descr"),
        ("a --confg=s3cret", "there is no option --confg; the nearest is --config"),
        ("a -c {} -c {}", "--config is given twice"),
        ("a -d --yes", "--descr needs a value"),
    ] {
        let (status, out, _) = harness.run(&format!("resources create {line}"));
        assert!(status == 1 && out.starts_with("Invalid options: ") && out.contains(why), "{line}: {out}");
        assert!(!out.contains("s3cret"), "{out}");
    }
    assert_eq!(*harness.requests.lock(), [r#"POST /api/v4/resources {"type":"a","config":{}}"#; 4]);
}

#[test]
fn a_value_may_look_like_an_option_or_a_verb() {
    for (line, request) in [
        ("users add joe -secret", r#"POST /api/v4/auth_username {"username":"joe","password":"-secret"}"#),
        ("users add joe -- --platform", r#"POST /api/v4/auth_username {"username":"joe","password":"--platform"}"#),
        ("streams read s --from -2h --limit 1", "GET /api/v4/streams/s/messages?payload=plain&limit=1&from=-2h"),
        ("conf set k -1", r#"PUT /api/v4/settings {"set":{"k":"-1"},"dry_run":false}"#),
        ("queues update q --allow-clean=false", r#"PUT /api/v4/queues/q {"allow_clean":false}"#),
        ("rules dead-letters delete", "GET /api/v4/rules/delete/dead_letters?_page=1&_limit=5000"),
        ("users superuser on off", r#"PUT /api/v4/auth_username/on {"is_superuser":false}"#),
        ("data export --tenant acme", "POST /api/v4/data/tenants/acme/export"),
        ("mgmt delete ci --tenant acme", "DELETE /api/v4/apps/ci?_tenant=acme"),
    ] {
        let harness = Harness::new(|_| DONE.into());
        harness.flockmq(line);
        assert_eq!(harness.requests.lock().first().map(String::as_str), Some(request), "{line}");
    }
    let harness = Harness::new(|_| DONE.into());
    for line in [
        "users add joe --tenant",
        "users add joe --tenant=acme",
        "users update joe --platform",
        "users add joe x --tenant --yes",
        "users add joe x --tenant=",
        "clients kick --dry-run",
        "retainer clean ''",
        "acl del clientid '' t",
        "queues dead-letters q delete --id=",
    ] {
        assert_eq!((harness.run(line).0, harness.flockmq(line).0), (1, 1), "{line}");
    }
    assert_eq!(*harness.requests.lock(), [""; 0]);
}

#[test]
fn each_command_has_its_help() {
    let data_dir = TempDir::new().expect("a directory");
    let help = |line: &str| {
        let (status, out, err) = run_as(Program::Flockmq, line, &node_in(data_dir.path()));
        assert_eq!((status, err.as_str()), (0, ""), "{line}");
        out
    };
    assert!(help("--help").lines().count() <= 24 && help("").lines().all(|line| line.len() <= 100), "{}", help(""));
    for row in help::listed(&flockmq::commands(false)) {
        let text = help(&format!("{} --help", example(row).join(" ")));
        assert!(text.contains(row.description) && help("").contains(row.group()), "{}: {text}", row.words);
        assert!(
            row.free_options().all(|it| text.contains(&format!("--{}", it.name)) && text.contains(it.help)),
            "{text}"
        );
    }
    let one = help("streams create --help");
    assert!(one.contains("-y, --yes") && one.contains("--tenant <NAME>") && !one.contains("streams list"), "{one}");
    assert!(!help("streams list -h").contains("--yes") && help("streams help").contains("streams list"));
}

#[test]
fn the_next_words_are_commands_and_options() {
    let next = |line: &str| flockmq::complete(&Vec::from_iter(line.split_whitespace().map(str::to_owned)), false);
    let commands = |line: &str| Vec::from_iter(next(line).into_iter().filter(|word| !word.starts_with('-')));
    for line in ["clients", "--json clients", "--server http://a:1 clients", "clients --json"] {
        assert_eq!(commands(line), ["history", "kick", "list", "show"], "{line}");
    }
    assert_eq!(commands("users superuser joe"), ["off", "on"]);
    assert_eq!(commands("sessions list --sort"), ["absence", "bytes", "messages"]);
    for (line, word) in [
        ("", "run"),
        ("--json", "clients"),
        ("apply", "--prune"),
        ("apply a.yaml --dry-run", "--prune"),
        ("queues delete q", "--yes"),
    ] {
        assert!(next(line).iter().any(|it| it == word), "{line}: {:?}", next(line));
    }
}

#[test]
fn the_reference_page_lists_all_commands() {
    let mut page = String::from(
        "# The commands of `flockmq` and `emqx_ctl`\n\n\
         Generated from the rows in `crates/admin/src/ctl/`. `make docs` updates this page.\n\n\
         Only `flockmq` has `apply` and `dump`. With `--json` the output is one JSON document with the fields of the REST API. \
         A failure is an object with `error` and `message`.\n\
         The exit status is 0 for success and `Ignore.`, and 1 for failures, `Not Found.` and a `doctor` that found a fault.\n\
         Under `emqx_ctl`, `rules delete`, `resources delete` and `mgmt delete` end with 0 for an unknown name, as in EMQ X 4.4.\n\
         Each command that changes something takes `--yes` or `-y`, which allows the losses that its refusal names.\n\n\
         | command | description |\n|---|---|\n",
    );
    for row in help::listed(&flockmq::commands(false)) {
        let options = row.free_options().map(|it| format!("<br>`{}`: {}", help::option_words(it), it.help));
        let text = format!("{}{}", row.description, String::from_iter(options)).replace('|', "\\|");
        page += &format!("| `{}` | {text} |\n", row.words.replace("  ", " "));
    }
    check_reference_page("emqx_ctl.md", &page);
}
