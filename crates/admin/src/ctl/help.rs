//! The texts that are made from the rows: the usage of `emqx_ctl`, the help of `flockmq`, and the words that shells complete.

use std::ffi::OsString;

use platform::product::{PRODUCT, VERSION};
use serde_json::{Value, json};

use super::command::{Command, Word};
use super::parameter::{Parameter, SWITCH};
use super::parser::Parser;

/// The groups by their subject. `server` has those that run a node. A group that is missing here joins the last subject.
const SUBJECTS: &[(&str, &str)] = &[
    ("Run a node", "run start stop restart status ping pid init check_conf cert"),
    ("Cluster in files", "apply dump"),
    ("Settings, backups", "conf listeners plugins modules pem_cache backup data"),
    ("Cluster", "cluster durable rebalance eviction"),
    ("Clients", "clients devices request sessions subscriptions routes topics"),
    ("Messages", "streams queues schemas retainer"),
    ("Logins and rights", "users clientid acl banned tenants security"),
    ("API keys, accounts", "mgmt admins"),
    ("Rules and sinks", "rules resources buffers bridges exhook rule-actions resource-types"),
    ("Find a fault", "alarms message traces trace log topic-metrics broker vm"),
    ("Move here", "import-4.4 import-mosquitto convert"),
    ("More", "completions versions root_dir foreground console"),
];

/// The rows that have a description, once for the same words.
pub(super) fn listed(parser: &Parser) -> Vec<&'static Command> {
    let is_first = |(at, row): &(usize, &&Command)| parser.rows[..*at].iter().all(|other| other.words != row.words);
    let rows = parser.rows.iter().enumerate().filter(is_first).map(|(_, row)| *row);
    let mut rows = Vec::from_iter(rows.filter(|row| !row.description.is_empty()));
    rows.sort_by_key(|row| parser.rows.iter().position(|other| other.group() == row.group()));
    rows
}

/// All first words of `flockmq`.
pub(super) fn groups(parser: &Parser) -> Vec<&'static str> {
    let mut groups = Vec::from_iter(SUBJECTS.iter().flat_map(|(_, words)| words.split(' ')));
    for row in &parser.rows {
        if !groups.contains(&row.group()) {
            groups.push(row.group());
        }
    }
    groups
}

/// Returns the usage in the form of EMQ X 4.4, as text and as JSON: of one group, or of all commands.
pub(super) fn usage(parser: &Parser, only: Option<&str>) -> (String, Value) {
    let mut text = if only.is_none() { "Usage: emqx_ctl\n".to_owned() } else { String::new() };
    let (mut group, mut rows) = (only.unwrap_or_default(), Vec::new());
    for row in listed(parser).into_iter().filter(|row| only.is_none_or(|only| only == row.group())) {
        if row.group() != group {
            group = row.group();
            text += &format!("{:-<110}\n", "");
        }
        // The description tells of an argument that may be left out.
        let words = row.words.split(" [").next().unwrap_or_default();
        let (words, description) = match Vec::from_iter(row.free_options().map(option_words)).join(", ") {
            none if none.is_empty() => (words.to_owned(), row.description.to_owned()),
            options => (format!("{words} [Options]"), format!("{}. Options: {options}", row.description)),
        };
        text += &format!("{words:<70}# {description}\n");
        rows.push(json!({"command": words, "description": description}));
    }
    (text, rows.into())
}

/// Formats an option as `-d/--descr TEXT`.
pub(super) fn option_words(Parameter { name, short, placeholder, .. }: Parameter) -> String {
    let short = short.map(|letter| format!("-{letter}/")).unwrap_or_default();
    format!("{short}--{name} {}", placeholder.filter(|it| *it != SWITCH).unwrap_or_default()).trim_end().to_owned()
}

/// The text of `flockmq --help`.
pub(super) fn overview(parser: &Parser) -> String {
    let named = SUBJECTS.iter().flat_map(|(_, words)| words.split(' ')).count();
    let others = String::from_iter(groups(parser)[named..].iter().map(|group| format!(", {group}")));
    let subjects = SUBJECTS.iter().map(|(subject, words)| format!("\n  {subject:<20}{}", words.replace(' ', ", ")));
    format!(
        "{PRODUCT} {VERSION}, an MQTT broker\nUsage: flockmq GROUP [COMMAND] [ARGUMENTS]\n{}{others}\n\n{}\n\
         `flockmq run` starts a node. `flockmq GROUP [COMMAND] --help` explains commands.\n",
        String::from_iter(subjects),
        options_help(parser, parser.general_options().iter().copied()),
    )
}

/// The text of `flockmq WORDS --help`: the rows that share the longest start with these words.
pub(super) fn of_commands(parser: &Parser, words: &[&str]) -> String {
    let fitting = |row: &Command| {
        let pairs = row.words.split_whitespace().zip(words);
        let pairs = pairs.take_while(|(expected, word)| expected == *word || expected.starts_with(['<', '[']));
        pairs.filter(|(expected, word)| expected == *word).count()
    };
    let mut rows = listed(parser);
    let best = rows.iter().map(|row| fitting(row)).max();
    rows.retain(|row| Some(fitting(row)) == best);
    let (mut text, mut shared) = (String::new(), Vec::<Parameter>::new());
    for row in rows {
        text += &format!("flockmq {}\n    {}\n", row.words.replace("  ", " "), row.description);
        text.extend(options_help(parser, row.free_options()).lines().map(|line| format!("  {line}\n")));
        shared.extend(parser.shared_options(row));
    }
    shared.sort_by_key(|option| option.name);
    shared.dedup_by_key(|option| option.name);
    let options = shared.into_iter().chain(parser.general_options().iter().copied());
    format!("{text}\nGeneral options:\n{}", options_help(parser, options))
}

fn options_help(parser: &Parser, options: impl Iterator<Item = Parameter>) -> String {
    let help =
        parser.new_command().args(options.map(Parameter::to_option)).help_template("Options:\n{options}").render_help();
    help.to_string().lines().skip(1).flat_map(|line| [line, "\n"]).collect()
}

/// Returns the words that may follow `typed`.
pub(super) fn complete(parser: &Parser, typed: &[String]) -> Vec<String> {
    let general = parser.general_options().iter().map(|option| option.to_option().global(true));
    let mut tree = parser.new_command().args(general).subcommands(groups(parser).into_iter().map(clap::Command::new));
    for row in parser.rows.iter().filter(|row| !row.description.is_empty()) {
        let path = row.pattern().filter_map(|word| if let Word::Literal(word) = word { Some(word) } else { None });
        let options = row.required_flags().chain(row.free_options()).chain(parser.shared_options(row));
        tree = with_options(tree, &Vec::from_iter(path), Vec::from_iter(options));
    }
    let line = Vec::from_iter(typed.iter().map(OsString::from).chain([OsString::new()]));
    let candidates = clap_complete::engine::complete(&mut tree, line, typed.len(), None).unwrap_or_default();
    let mut words = Vec::from_iter(candidates.iter().map(|it| it.get_value().to_string_lossy().into_owned()));
    words.sort_unstable();
    words
}

/// Adds options to the subcommand at `path`, which is created if it is missing.
fn with_options(command: clap::Command, path: &[&'static str], mut options: Vec<Parameter>) -> clap::Command {
    let [word, rest @ ..] = path else {
        options.retain(|option| command.get_arguments().all(|known| known.get_id() != option.name));
        return command.args(options.into_iter().map(Parameter::to_option));
    };
    let is_known = command.find_subcommand(word).is_some();
    let command = if is_known { command } else { command.subcommand(clap::Command::new(word)) };
    command.mut_subcommand(word, |inner| with_options(inner, rest, options))
}

/// Returns the advice of `flockmq` after a failure with this error code in a command of this group.
pub(super) fn next_step(parser: &Parser, group: &str, error: &str) -> Option<String> {
    let sibling = |verb: &str, purpose: &str| {
        let exists = parser.group(group).any(|row| row.words.split(' ').nth(1) == Some(verb));
        exists.then(|| format!("`flockmq {group} {verb}` {purpose}."))
    };
    let step = match error {
        "not_found" | "NOT_FOUND" | "noexisted" => return sibling("list", "shows those that exist"),
        "existed" | "already_existed" | "already_exists" => return sibling("update", "changes it"),
        "unknown_command" | "bad_parameter" if parser.group(group).next().is_some() => {
            return Some(format!("`flockmq {group} --help` lists its commands."));
        }
        "unknown_group" => "`flockmq --help` lists the commands.",
        "no_such_stream" => "`flockmq streams list` shows those that exist.",
        "invalid_manifest" => "Nothing has changed.",
        "not_running" => "Start one with `flockmq run`, or name another one with --server URL.",
        "permission_denied" => "Run the command as that user, or with --server URL and an API key.",
        "no_answer" => "A change may have been made. `flockmq status` and the log of the node tell more.",
        "unreachable" | "not_supported" | "http_error" => {
            "Check --server: the API has the port 8081 as shipped. --cacert FILE trusts a private CA."
        }
        "unauthorized" => "Check FLOCKMQ_API_KEY. On a node, `flockmq mgmt insert ID NAME` makes a key.",
        "too_many_requests" => "Check FLOCKMQ_API_KEY, and try again in a minute.",
        "forbidden" => "Use another key. On a node, `flockmq mgmt role ID ROLE` changes the role of this one.",
        "only_on_node" => "Run the command on a node, without --server.",
        "node_down" => "`flockmq cluster doctor NAME` tells why. A node with a loopback name admits only its own host.",
        "nodedown" | "no_quorum" | "cluster_not_ready" => "`flockmq cluster doctor` shows the state of the members.",
        "node_not_in_cluster" | "already_in_cluster" => "`flockmq cluster status` lists the members.",
        "settings_refused" => "`flockmq conf show PREFIX` lists the settings.",
        _ => return None,
    };
    Some(step.to_owned())
}
