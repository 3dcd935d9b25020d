//! Generates the reference page of all settings, `docs/reference/settings.md`, from their declarations (rows).

use std::collections::BTreeSet;

use crate::groups::{GROUPS, file_of};
use crate::table::{Effect, Kind, Row};

const INTRODUCTION: &str = "\
# Settings

Settings are lines `key = value` in `etc/emqx.conf`, or in the file that a section below names. In a key, `$name` and the like stand for a word
that you choose. *Default* is the value without a line. An environment variable overrides
a line: `EMQX_` and the key in capitals, with `__` for each dot, such as `EMQX_CLUSTER__DISCOVERY=static`. An empty variable removes the line.
A [value of the cluster](../guide/settings.md) overrides a line too, but no variable.

A duration is a sum of numbers with the units `ms`, `s`, `m`, `h`, `d`, `w` or `f` (fortnight), such as `1h30m`. A size is a number of bytes,
or a number with `KB`, `MB` or `GB`. `include path` adds the lines of another file for keys that this file does not set. `$(key)` in a value
is replaced by the value of that key. `bin/emqx check_conf` checks all files and lists the lines without an effect.

*Applies* says when a running node uses a new value, after `emqx_ctl conf reload` or `emqx_ctl conf set`:

- *at once*: also for connected clients and absent sessions.
- *unless announced*: at once, but an MQTT 5.0 connection keeps the value that its CONNACK has announced.
- *unless replicated*: at once, but a persistent session with `quorum` keeps its value until its client connects again.
- *new connections*: for each connection from now on.
- *restart*: after the next start of the node.

Settings of EMQ X 4.4 that have no effect in FlockMQ are [at the end](#settings-without-an-effect).
";

const WITHOUT_EFFECT: &str = "
## Settings without an effect

FlockMQ accepts these settings of EMQ X 4.4, so that its files can stay as they are, and ignores them. Behind `=` is the default.
Each list begins with the reason.
";

/// Returns the text of the page.
pub fn page() -> String {
    let mut out = INTRODUCTION.to_owned();
    let mut title = "";
    for group in GROUPS.iter() {
        for row in group.rows.iter().filter(|row| row.effect == Effect::Works) {
            if title != group.title {
                title = group.title;
                out.push_str(&format!("\n## {title}\n\n"));
                if group.name != "core" {
                    out.push_str(&format!("In `{}`.\n\n", file_of(group.name)));
                }
                out.push_str("| key | type | default | applies | description |\n|---|---|---|---|---|\n");
            }
            out.push_str(&table_line(row));
        }
    }
    out.push_str(WITHOUT_EFFECT);
    out.push_str(&no_effect_section("Not yet supported", |effect| matches!(effect, Effect::Later(_))));
    out.push_str(&no_effect_section("Not needed", |effect| matches!(effect, Effect::NoEffect(_))));
    out
}

/// Returns the name of the type for the reference page.
fn kind_name(kind: Kind) -> String {
    let or = |kind: &str, words: &[&str]| format!("{kind}, or {}", words.join(", "));
    match kind {
        Kind::Atom => "word".into(),
        Kind::Text => "text".into(),
        Kind::File => "path".into(),
        Kind::Flag => "on, off".into(),
        Kind::Boolean => "true, false".into(),
        Kind::OneOf(words) => words.join(", "),
        Kind::Integer => "integer".into(),
        Kind::Float => "number".into(),
        Kind::Duration => "duration".into(),
        Kind::Seconds => "duration in whole seconds".into(),
        Kind::ByteSize => "size in bytes".into(),
        Kind::Percent => "percentage".into(),
        Kind::Listen => "port, address:port or /path".into(),
        Kind::IntegerOrDuration => "integer or duration".into(),
        Kind::IntegerOr(words) => or("integer", words),
        Kind::ByteSizeOr(words) => or("size in bytes", words),
        Kind::DurationOr(words) => or("duration", words),
        Kind::Server => "host, port or address:port".into(),
    }
}

fn table_line(row: &Row) -> String {
    let default = row.default.map(code_span).unwrap_or_default();
    let applies = row.applies.as_str().replace('_', " ");
    let cells = [code_span(row.key), kind_name(row.kind), default, applies, row.doc.to_owned()];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}

/// Returns a section of the page that lists the settings without an effect, grouped by reason.
fn no_effect_section(title: &str, is_in: impl Fn(Effect) -> bool) -> String {
    let mut lists: Vec<(Effect, BTreeSet<String>, Vec<String>)> = Vec::new();
    // The telemetry plugin repeats keys of the core.
    let mut listed = BTreeSet::new();
    for (group, row) in GROUPS.iter().flat_map(|group| group.rows.iter().map(move |row| (group, row))) {
        if !is_in(row.effect) || !listed.insert(row.key) {
            continue;
        }
        let at = lists.iter().position(|(effect, ..)| *effect == row.effect).unwrap_or(lists.len());
        if at == lists.len() {
            lists.push((row.effect, BTreeSet::new(), Vec::new()));
        }
        let (_, files, keys) = &mut lists[at];
        if group.name != "core" {
            files.insert(format!(" (`{}`)", file_of(group.name)));
        }
        keys.push(list_entry(row));
    }
    let mut out = format!("\n### {title}\n\n");
    for (effect, files, keys) in lists {
        let (Effect::NoEffect(why) | Effect::Later(why)) = effect else { continue };
        let files: String = files.into_iter().collect();
        let text = format!("- **{why}**{files}: {}", keys.join(", "));
        out.push_str(&wrap_list_entry(&text));
    }
    out
}

/// Returns `key = default`.
fn list_entry(row: &Row) -> String {
    code_span(&row.default.map_or_else(|| row.key.to_owned(), |default| format!("{} = {default}", row.key)))
}

/// Breaks a list entry into lines, never inside of backticks.
fn wrap_list_entry(text: &str) -> String {
    const WIDTH: usize = 140;
    let mut out = String::new();
    let mut width = 0;
    let mut in_code = false;
    for word in text.split(' ') {
        let letters = word.chars().count();
        if width > 0 {
            let breaks = !in_code && width + 1 + letters > WIDTH;
            out.push_str(if breaks { "\n  " } else { " " });
            width = if breaks { 2 } else { width + 1 };
        }
        out.push_str(word);
        width += letters;
        in_code ^= word.matches('`').count() % 2 == 1;
    }
    out + "\n"
}

/// Formats a value as a Markdown code span. Long values, such as lists of cipher suites, are truncated.
fn code_span(text: &str) -> String {
    const LETTERS_MAX: usize = 90;
    let cut: String = text.chars().take(LETTERS_MAX).collect();
    let dots = if cut.len() < text.len() { "…" } else { "" };
    format!("`{cut}{dots}`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::all_rows;

    #[test]
    fn no_cell_of_a_table_is_long() {
        for line in page().lines().filter(|line| line.starts_with('|')) {
            for cell in line.replace("\\|", "/").split('|') {
                assert!(cell.chars().count() <= 300, "{cell}");
            }
        }
    }

    #[test]
    fn each_key_is_on_the_page_once() {
        let page = page();
        let (tables, lists) = page.split_once(WITHOUT_EFFECT).unwrap();
        let in_tables = tables.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        let in_lists = lists.split('`').skip(1).step_by(2).map(|code| code.split(" = ").next().unwrap());
        let listed: Vec<&str> = in_tables.chain(in_lists).collect();
        let keys: BTreeSet<&str> = all_rows().map(|row| row.key).collect();
        for key in keys {
            assert_eq!(listed.iter().filter(|entry| **entry == key).count(), 1, "{key}");
        }
    }
}
