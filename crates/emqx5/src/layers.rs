//! Reads the files and variables of an installation, and lays them over each other.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::LazyLock;

use config::{Environment, Origin, Problem};

use crate::entry::Reading;
use crate::translation::OWN_SECTION;
use crate::tree::{Tree, Value, position};
use crate::{general, hocon};

const MAIN_FILE: &str = "etc/emqx.conf";
const BASE_FILE: &str = "etc/base.hocon";
/// The part of the shipped `etc/emqx.conf` of EMQX 5 that is not a default anyway. It stands in for our own shipped file.
const SHIPPED: &str = "dashboard.listeners.http.bind = 18083";
/// A larger text is not compared with our shipped file.
const SHIPPED_BYTES_MAX: usize = 256 << 10;
/// Number of lines of an invalid file in which the node is looked for.
const SEARCHED_LINES_MAX: usize = 50_000;
/// Number of parts of an invalid file that are parsed alone. Each may take as long as a whole file.
const SEARCHED_PARTS_MAX: usize = 4;

/// The top-level keys. EMQX 5 ignores a variable that begins with another word.
const SECTIONS: &str = "actions alarm api_key authentication authentication_settings authorization auto_subscribe banned bridges broker cluster \
    conn_congestion connectors crl_cache dashboard delayed durable_sessions durable_storage exhook flapping_detect flockmq force_gc \
    force_shutdown gateway license limiter listeners log mqtt node opentelemetry overload_protection plugins prometheus \
    psk_authentication retainer rewrite rpc rule_engine slow_subs sources stats sys_topics sysmon telemetry topic_metrics trace zones";

/// Returns whether EMQX 5 has a top-level key with this name.
pub fn is_section(word: &str) -> bool {
    // This runs for each unknown key of a file.
    static ALL: LazyLock<BTreeSet<&str>> = LazyLock::new(|| SECTIONS.split_whitespace().collect());
    ALL.contains(word)
}

/// The sources of a configuration, in the order in which they apply.
#[derive(Debug, Clone)]
pub(crate) struct Layers {
    base: Option<Tree>,
    cluster: Option<Tree>,
    main: Tree,
    pub variables: Vec<Variable>,
    /// `cluster-override.conf` and `local-override.conf`, which nodes before 5.0.23 wrote.
    overrides: Vec<Tree>,
    /// The files that exist, the main one first.
    pub files: Vec<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Variable {
    pub name: String,
    pub path: Vec<String>,
    pub value: Tree,
}

impl Layers {
    pub fn read(root: &Path, environment: &Environment) -> Result<Layers, Problem> {
        let configs = Path::new(&locate_node(root, environment).1).join("configs");
        let variables = variables(environment);
        let (main, is_blank) = read_main_file(root, &configs)?;
        let mut files = vec![MAIN_FILE.to_owned()];
        let mut read = |shown: &Path| {
            let tree = read_file(root, shown, &configs)?;
            files.extend(tree.is_some().then(|| shown.display().to_string()));
            Ok::<_, Problem>(tree)
        };
        let in_force = |name: &str| {
            let file = crate::data::file_in_force(&root.join(&configs).join(name));
            configs.join(file.file_name().unwrap_or_default())
        };
        let (base, cluster, overrides) = match read(&in_force("cluster-override.conf"))? {
            Some(first) => {
                (None, None, [Some(first), read(&configs.join("local-override.conf"))?].into_iter().flatten().collect())
            }
            None => (read(Path::new(BASE_FILE))?, read(&in_force("cluster.hocon"))?, Vec::new()),
        };
        let layers = Layers { base, cluster, main, variables, overrides, files };
        // A full disk or an unfinished copy leaves an empty file. EMQX 5 stops then too, unless other layers have these two keys.
        let has =
            |word: &str| layers.merge(&BTreeSet::new()).member("node").is_some_and(|it| it.member(word).is_some());
        if is_blank && !(has("cookie") && has("data_dir")) {
            return Err(problem(format!(
                "{MAIN_FILE} is empty: restore it, or set node.cookie and node.data_dir in it"
            )));
        }
        Ok(layers)
    }

    /// Returns the merged layers, without the variables whose names are in `unknown`.
    pub fn merge(&self, unknown: &BTreeSet<String>) -> Tree {
        let mut tree = Tree::empty(Origin::Default);
        self.base.iter().chain(&self.cluster).chain([&self.main]).for_each(|layer| tree.merge(layer.clone()));
        for variable in self.variables.iter().filter(|variable| !unknown.contains(&variable.name)) {
            tree.replace(&variable.path, variable.value.clone());
        }
        self.overrides.iter().for_each(|layer| tree.merge(layer.clone()));
        tree
    }

    /// Returns the names of variables such as `EMQX_AUTHENTICATION__ENABLE`, which name no place in the chain. EMQX 5.8 ignores
    /// them. Variables that describe a single authenticator count, as in 5.0, but they cannot switch it off.
    pub fn misplaced_login_variables(&self) -> BTreeSet<String> {
        let names = |start: &str| -> BTreeSet<String> {
            let is_misplaced = |variable: &&Variable| match &variable.path[..] {
                [first, word, ..] => first == "authentication" && position(word).is_none() && word.starts_with(start),
                _ => false,
            };
            self.variables.iter().filter(is_misplaced).map(|variable| variable.name.clone()).collect()
        };
        let [without, with] = [names(""), BTreeSet::new()]
            .map(|skipped| self.merge(&skipped).member("authentication").map(Tree::to_json).unwrap_or_default());
        let is_single = without.get(0).or(without.get("1")).is_none() && with.get("mechanism").is_some();
        names(if is_single { "enable" } else { "" })
    }

    /// Returns the layers without those that the cluster has written.
    pub fn without_cluster(&self) -> Layers {
        Layers { cluster: None, overrides: Vec::new(), ..self.clone() }
    }
}

/// Returns the name and the data directory of the node. Each part of a file that can be read counts, so that `emqx stop` still
/// finds a node whose file has become invalid.
pub(crate) fn locate_node(root: &Path, environment: &Environment) -> (String, String) {
    let mut tree = Tree::empty(Origin::Default);
    for shown in [BASE_FILE, MAIN_FILE].map(Path::new) {
        let text = hocon::read_text(&root.join(shown)).unwrap_or_default();
        let parse = |text: &str| hocon::parse_file(text, root, shown, Path::new("etc")).ok();
        let parts = || {
            let lines: Vec<&str> = text.split_inclusive('\n').take(SEARCHED_LINES_MAX).collect();
            let parts = lines.chunk_by(|_, next| !next.starts_with(|it: char| it.is_ascii_alphabetic()));
            let parts = parts.filter(|part| part[0].starts_with("node")).map(|part| part.concat());
            let may_locate = |part: &String| ["name", "data_dir", "include"].iter().any(|word| part.contains(word));
            parts.filter(may_locate).rev().take(SEARCHED_PARTS_MAX).filter_map(|part| parse(&part)).collect()
        };
        match parse(&text) {
            Some(whole) => tree.merge(whole),
            None if changes_to_shipped_file(&text).is_some() => {}
            None => Vec::into_iter(parts()).rev().for_each(|part| tree.merge(part)),
        }
    }
    variables(environment).into_iter().for_each(|variable| tree.replace(&variable.path, variable.value));
    let reading = Reading::new(&tree, root, environment);
    let node = reading.root().get("node");
    (
        general::node_name(&node, environment),
        node.get("data_dir").path().unwrap_or_else(|| general::DATA_DIR.to_owned()),
    )
}

fn changes_to_shipped_file(text: &str) -> Option<Vec<String>> {
    Some(text).filter(|text| text.len() <= SHIPPED_BYTES_MAX).and_then(config::changes_to_shipped_file)
}

fn problem(text: String) -> Problem {
    Problem::new(None, None, text)
}

/// Reads a file that may be missing.
pub(crate) fn read_file(root: &Path, shown: &Path, configs: &Path) -> Result<Option<Tree>, Problem> {
    match hocon::read_text(&root.join(shown)) {
        Ok(text) => hocon::parse_file(&text, root, shown, configs).map(Some),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(why) => Err(problem(format!("{} cannot be read: {why}", shown.display()))),
    }
}

/// Also returns whether the file is blank.
fn read_main_file(root: &Path, configs: &Path) -> Result<(Tree, bool), Problem> {
    let text = hocon::read_text(&root.join(MAIN_FILE));
    let text = text.map_err(|why| problem(format!("{MAIN_FILE} cannot be read: {why}")))?;
    let error = match hocon::parse_file(&text, root, Path::new(MAIN_FILE), configs) {
        Ok(tree) => return Ok((tree, text.trim().is_empty())),
        Err(error) => error,
    };
    match changes_to_shipped_file(&text).as_deref() {
        Some([]) => Ok((Tree::from_json(&hocon::parse(SHIPPED, MAIN_FILE)?.to_json(), &Origin::Default), false)),
        Some(keys) if text.contains("\nlistener.") => Err(problem(format!(
            "{MAIN_FILE} has the form of 4.x and changes {}. With EMQX_COMPAT=5 it must be HOCON, or the shipped file. \
             Remove that variable, or move the changes into a section {OWN_SECTION} {{ … }}",
            keys[..keys.len().min(5)].join(", ")
        ))),
        _ => Err(error),
    }
}

/// Returns the variables that set keys, in the order in which they apply.
pub(crate) fn variables(environment: &Environment) -> Vec<Variable> {
    let mut all = Vec::new();
    let mut add = |name: &str, path: &[&str], value: Tree| {
        all.push(Variable { name: name.to_owned(), path: path.iter().map(|word| (*word).to_owned()).collect(), value });
    };
    let plain = |name: &str, value: Value| Tree { value, origin: Origin::Variable(name.to_owned()) };
    let filled = |name: &str| environment.variable(name).filter(|text| !text.is_empty());
    // The image of EMQX 5 makes the name from these two, unless another variable has it.
    if let Some((name, host)) = filled("EMQX_NAME").zip(filled("EMQX_HOST")) {
        add("EMQX_NAME", &["node", "name"], plain("EMQX_NAME", Value::Text(format!("{name}@{host}"))));
    }
    for (name, text) in environment.variables() {
        let key = name.strip_prefix("EMQX_").unwrap_or_default().to_lowercase();
        match &key.split("__").filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
            // Our keys may be the beginning of others, and their values are plain text.
            [OWN_SECTION, words @ ..] => {
                add(name, &[OWN_SECTION, &words.join(".")], plain(name, Value::Text(text.trim().to_owned())))
            }
            ["log", "to"] | ["node", "name" | "cookie"] => {}
            path @ [first, ..] if is_section(first) => add(name, path, hocon::parse_variable(name, text)),
            _ => {}
        }
    }
    // The start script of EMQX 5 reads these itself, as plain text.
    for (word, names) in
        [("name", ["EMQX_NODE__NAME", "EMQX_NODE_NAME"]), ("cookie", ["EMQX_NODE__COOKIE", "EMQX_NODE_COOKIE"])]
    {
        for (name, text) in names.into_iter().filter_map(|name| Some((name, filled(name)?))) {
            add(name, &["node", word], plain(name, Value::Text(text.trim().trim_matches('"').to_owned())));
        }
    }
    if let Some(to @ ("console" | "file" | "both")) = environment.variable("EMQX_LOG__TO") {
        for handler in ["console", "file"] {
            let is_on = Value::Bool(to == handler || to == "both");
            add("EMQX_LOG__TO", &["log", handler, "enable"], plain("EMQX_LOG__TO", is_on));
        }
    }
    all
}
