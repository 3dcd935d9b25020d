//! The help of `flockmq`, and the words that shells complete.

use platform::product::{PRODUCT, VERSION};

use super::{SERVER_OPTIONS, table};
use crate::ctl::command::Command;

const WIDTH: usize = 100;

/// The first words of all commands by their subject. `server` has those that run a node.
const SUBJECTS: &[(&str, &str)] = &[
    ("Run a node", "run start stop restart status ping pid init check_conf cert"),
    ("Cluster in files", "apply dump"),
    ("Settings, backups", "conf listeners plugins modules pem_cache data"),
    ("Cluster", "cluster durable rebalance eviction"),
    ("Clients", "clients sessions subscriptions routes topics"),
    ("Messages", "streams queues schemas retainer"),
    ("Logins and rights", "users clientid acl banned tenants security"),
    ("API keys, accounts", "mgmt admins"),
    ("Rules and sinks", "rules resources buffers bridges exhook rule-actions resource-types"),
    ("Find a fault", "alarms message traces trace log topic-metrics broker vm"),
    ("Move here", "import-4.4 import-mosquitto convert"),
    ("More", "completions versions root_dir foreground console telemetry user"),
];

pub fn first_words() -> impl Iterator<Item = &'static str> {
    SUBJECTS.iter().flat_map(|(_, words)| words.split(' '))
}

/// The text of `flockmq --help`.
pub fn overview() -> String {
    let subjects = SUBJECTS.iter().map(|(subject, words)| format!("  {subject:<20}{}\n", words.replace(' ', ", ")));
    format!(
        "{PRODUCT} {VERSION}, an MQTT broker\nUsage: flockmq GROUP [COMMAND] [ARGUMENTS]\n\n{}\n  \
         --json              print one JSON document\n  \
         --server URL        manage another machine's node; also FLOCKMQ_SERVER\n  \
         --api-key ID:SECRET its key; better in FLOCKMQ_API_KEY\n  \
         --cacert FILE       its private CA; also FLOCKMQ_CACERT\n\n\
         `flockmq run` starts a node. `flockmq GROUP --help` lists the commands of a group.",
        String::from_iter(subjects)
    )
}

/// The text of `flockmq GROUP --help`.
pub fn of_group(group: &str, table: &[&Command]) -> String {
    let mut text = String::new();
    for command in table.iter().filter(|it| it.first_word() == group && !it.description.is_empty()) {
        text += &format!("flockmq {}\n", command.words.replace("  ", " "));
        for paragraph in command.description.replace("emqx_ctl", "flockmq").lines() {
            let mut line = "   ".to_owned();
            for word in paragraph.split(' ') {
                if line.len() + word.len() >= WIDTH {
                    text += &(std::mem::replace(&mut line, "   ".to_owned()) + "\n");
                }
                line = format!("{line} {word}");
            }
            text += &(line + "\n");
        }
    }
    text
}

/// Returns the words that may follow `typed`.
pub fn complete(typed: &[String]) -> Vec<String> {
    if typed.is_empty() {
        return first_words().map(str::to_owned).collect();
    }
    let mut words = Vec::new();
    for command in table(false).into_iter().filter(|it| !it.description.is_empty()) {
        let pattern = Vec::from_iter(command.words.split_whitespace());
        let fits = |(expected, word): (&&str, &String)| expected == word || expected.starts_with(['<', '[']);
        if !pattern.iter().zip(typed).all(fits) {
            continue;
        }
        words.extend(pattern.get(typed.len()).filter(|next| !next.starts_with(['<', '['])));
        if pattern.iter().take(typed.len() + 1).any(|word| *word == "[Options]") || pattern.len() == typed.len() {
            let named = command.description.split(|c: char| !c.is_ascii_lowercase() && c != '-');
            words.extend(named.filter(|word| word.starts_with("--")).chain(["--json"]));
            words.extend(SERVER_OPTIONS.map(|(option, _)| option));
        }
    }
    words.sort_unstable();
    words.dedup();
    words.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_screen_has_all_groups() {
        for command in table(false) {
            assert!(first_words().any(|word| word == command.first_word()), "{}", command.words);
        }
        assert!(overview().lines().count() <= 24 && overview().lines().all(|line| line.len() <= WIDTH));
    }

    #[test]
    fn the_next_words_are_commands_and_then_options() {
        let next = |line: &str| complete(&Vec::from_iter(line.split_whitespace().map(str::to_owned)));
        assert_eq!(next("clients"), ["history", "kick", "list", "show"]);
        assert_eq!(next("users superuser joe"), ["off", "on"]);
        assert!(next("").contains(&"run".to_owned()) && next("apply a.yaml --dry-run").contains(&"--prune".to_owned()));
    }
}
