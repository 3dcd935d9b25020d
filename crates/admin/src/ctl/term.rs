//! Formats values for a terminal, and as the Erlang terms in the output of EMQ X 4.4.

pub(crate) use management::audit::change::escape_control_characters;

use node::status::ClusterStatus;
use serde_json::Value;

/// The name under which the program runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    /// Prints the texts of EMQ X for the commands of EMQ X.
    EmqxCtl,
    Flockmq,
}

impl Program {
    pub fn name(self) -> &'static str {
        if self == Program::Flockmq { "flockmq" } else { "emqx_ctl" }
    }
}

/// Replaces each `{name}` of a template.
pub(super) fn replace_names(mut template: &str, value_of: impl Fn(&str) -> String) -> String {
    let mut text = String::new();
    while let Some((before, (name, after))) = template.split_once('{').and_then(|(a, b)| Some((a, b.split_once('}')?)))
    {
        text.extend([before, &value_of(name)]);
        template = after;
    }
    text + template
}

/// Replaces each `{name}` of a template by that field of an object.
pub(crate) fn fill(template: &str, object: &Value) -> String {
    replace_names(template, |name| printable(&object[name]))
}

/// Formats a text without quotes, and any other value as JSON.
pub(crate) fn printable(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), escape_control_characters)
}

pub(crate) fn printable_lines(lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    lines.into_iter().map(|line| escape_control_characters(line.as_ref()) + "\n").collect()
}

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) fn pairs(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// Formats a name as an Erlang atom: quoted, unless it begins with a–z and has only letters, digits, `_` and `@`.
pub fn erlang_atom(name: &str) -> String {
    let bare = name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'@');
    if bare {
        return name.to_owned();
    }
    format!("'{}'", escape_control_characters(name).replace('\'', "\\'"))
}

/// Formats a text as an Erlang binary: `<<"text">>`.
pub(crate) fn erlang_binary(text: &str) -> String {
    if text.is_empty() {
        "<<>>".to_owned()
    } else {
        format!("<<\"{}\">>", escape_control_characters(text).replace('"', "\\\""))
    }
}

/// Formats JSON as the term that Erlang decodes it to.
pub(crate) fn json_term(value: &Value) -> String {
    match value {
        Value::String(text) => erlang_binary(text),
        Value::Array(items) => format!("[{}]", items.iter().map(json_term).collect::<Vec<_>>().join(",")),
        Value::Object(pairs) => {
            let mut pairs: Vec<_> =
                pairs.iter().map(|(name, value)| format!("{} => {}", erlang_binary(name), json_term(value))).collect();
            pairs.sort_unstable();
            format!("#{{{}}}", pairs.join(","))
        }
        other => other.to_string(),
    }
}

/// Formats names as an Erlang list of atoms.
pub(crate) fn atom_list(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| erlang_atom(name)).collect();
    format!("[{}]", names.join(","))
}

/// `Cluster status: […]` as in 4.4's documentation. Names are sorted by bytes. Stopped nodes appear only if there are any.
pub(super) fn cluster_status(status: &ClusterStatus) -> String {
    let sorted = |names: &[String]| {
        let mut names = names.to_vec();
        names.sort_unstable();
        atom_list(&names)
    };
    let running = sorted(&status.running_nodes);
    match status.stopped_nodes.as_slice() {
        [] => format!("Cluster status: [{{running_nodes,{running}}}]\n"),
        stopped => format!("Cluster status: [{{running_nodes,{running}}},\n {{stopped_nodes,{}}}]\n", sorted(stopped)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_reverse_its_line() {
        assert_eq!(escape_control_characters("温\u{202E}a"), "温\\x{202E}a");
    }

    #[test]
    fn names_have_the_quotes_of_4_4() {
        for (name, text) in [
            ("emqx@s1.emqx.io", "'emqx@s1.emqx.io'"),
            ("emqx-1@h.x", "'emqx-1@h.x'"),
            ("Emqx@h", "'Emqx@h'"),
            ("emqx@localhost", "emqx@localhost"),
            ("emqx_1@h", "emqx_1@h"),
            ("", "''"),
            ("it's\n", "'it\\'s\\n'"),
        ] {
            assert_eq!(erlang_atom(name), text);
        }
    }

    #[test]
    fn the_cluster_status_sorts_names_by_bytes() {
        let names = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
        let mut status = ClusterStatus {
            running_nodes: names(&["emqx_3@h.x", "emqx2@h.x", "emqx10@h.x", "emqx-2@h.x", "emqx1@h.x"]),
            ..ClusterStatus::default()
        };
        assert_eq!(
            cluster_status(&status),
            "Cluster status: [{running_nodes,['emqx-2@h.x','emqx10@h.x','emqx1@h.x','emqx2@h.x','emqx_3@h.x']}]\n"
        );
        status.running_nodes = names(&["a@h"]);
        status.stopped_nodes = names(&["c@h.x", "b@h.x"]);
        assert_eq!(
            cluster_status(&status),
            "Cluster status: [{running_nodes,[a@h]},\n {stopped_nodes,['b@h.x','c@h.x']}]\n"
        );
    }
}
