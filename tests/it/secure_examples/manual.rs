//! Finds the examples about listeners, zones and gateways in the manual.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The plugin of each gateway, the prefix of its settings, and the keys of its shipped addresses.
pub const GATEWAYS: [(&str, &str, &[&str]); 4] = [
    ("emqx_sn", "mqtt.sn.", &["mqtt.sn.port"]),
    ("emqx_stomp", "stomp.", &["stomp.listener"]),
    ("emqx_coap", "coap.", &["coap.bind.udp.1", "coap.bind.dtls.1"]),
    ("emqx_lwm2m", "lwm2m.", &["lwm2m.bind.udp.1", "lwm2m.bind.dtls.1"]),
];

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Example {
    pub settings: BTreeMap<String, String>,
    /// True if `conf set` gives the settings to a running node.
    pub is_command: bool,
    pub gateways: BTreeSet<&'static str>,
}

impl Example {
    /// Returns `None` for a text about something else. The error is a line in an unknown form.
    pub fn parse(text: &str) -> Result<Option<Example>, String> {
        let (mut example, text) = (Example::default(), text.replace("\\\n", " "));
        let has_output = text.trim_start().starts_with("$ ");
        for line in text.lines().map(str::trim).filter(|line| !has_output || line.starts_with("$ ")) {
            let line = line.trim_start_matches("$ ").split(" # ").next().unwrap().trim();
            if !line.starts_with('#') && !example.take(line) && is_relevant(line) {
                return Err(line.to_owned());
            }
        }
        let is_configured = |prefix: &str| example.settings.keys().any(|key| key.starts_with(prefix));
        example.gateways.extend(GATEWAYS.iter().filter(|it| is_configured(it.1)).map(|it| it.0));
        Ok((!example.gateways.is_empty() || example.settings.keys().any(|key| is_relevant(key))).then_some(example))
    }

    /// Adds the effect of a line. Returns whether its form is known.
    fn take(&mut self, line: &str) -> bool {
        let words: Vec<&str> = line.split_whitespace().map(|word| word.trim_matches(['\'', '"'])).collect();
        let command = words.iter().position(|word| ["conf", "plugins"].contains(word)).map(|at| &words[at..]);
        match command.unwrap_or_default() {
            ["conf", "get" | "show" | "remove" | "unset", ..] | ["plugins", "unload", _] => true,
            ["plugins", "load" | "reload", name] | ["conf", "set", "plugins.enabled", name] => {
                self.set("plugins.enabled", name)
            }
            ["conf", "set", rest @ ..] => {
                self.is_command = true;
                match rest {
                    [key, value] if !key.contains('=') => self.set(key, value),
                    _ => rest.iter().all(|pair| self.set_pair(pair)),
                }
            }
            _ if line.starts_with("docker ") => words.iter().filter(|it| is_relevant(it)).all(|it| self.set_pair(it)),
            _ => self.set_pair(line),
        }
    }

    fn set_pair(&mut self, pair: &str) -> bool {
        pair.split_once(['=', ':']).is_some_and(|(key, value)| self.set(key.trim().trim_matches('"'), value.trim()))
    }

    fn set(&mut self, key: &str, value: &str) -> bool {
        let key = key.strip_prefix("EMQX_").map_or(key.to_owned(), |name| name.to_lowercase().replace("__", "."));
        if ["plugins.enabled", "loaded_plugins"].contains(&key.as_str()) {
            self.gateways.extend(GATEWAYS.iter().map(|it| it.0).filter(|plugin| value.contains(plugin)));
        } else if config::file_of_setting(&key).is_some() {
            self.settings.insert(key, value.to_owned());
        } else {
            return false;
        }
        true
    }
}

/// Returns whether a line names a listener, zone or gateway: in a key, a variable, a section of HOCON, a plugin or a request.
fn is_relevant(line: &str) -> bool {
    let line = line.to_lowercase().replace("__", ".").replace(" {", ".{");
    let sections = ["listener.", "listeners.", "zone.", "zones.", "gateway."];
    let is_key = |word: &str| sections.into_iter().chain(GATEWAYS.map(|it| it.1)).any(|it| word.starts_with(it));
    let mut words = line.split(|it: char| !it.is_alphanumeric() && !"._".contains(it));
    let has = |parts: &[&str]| parts.iter().any(|part| line.contains(part));
    words.any(|word| is_key(word.trim_start_matches("emqx_").trim_start_matches("flockmq.")))
        || has(&GATEWAYS.map(|it| it.0))
        || (has(&["/listeners", "/gateways", "/zones"]) && has(&["post ", "put ", " -d", " --data", " --json"]))
}

/// Returns whether the key opens a port.
pub fn is_address(key: &str) -> bool {
    matches!(
        key.split('.').collect::<Vec<_>>()[..],
        ["listener", _, _] | ["stomp", "listener" | "websocket"] | ["mqtt", "sn", "port"] | [_, "bind", _, _]
    )
}

/// Returns each different example with one of its places.
pub fn examples() -> BTreeMap<Result<Example, String>, String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = BTreeMap::new();
    for page in ["README.md", "README.zh.md", "docs"].iter().flat_map(|name| pages(root.join(name))) {
        let (text, mut line) = (fs::read_to_string(&page).unwrap(), 1);
        for (i, part) in text.split("```").enumerate() {
            let place = format!("{}:{line}", page.strip_prefix(root).unwrap().display());
            if i % 2 == 1 {
                found.extend(Example::parse(part.split_once('\n').unwrap().1).transpose().map(|it| (it, place)));
            } else if !page.ends_with("reference/settings.md") {
                // That page lists the shipped lines, which are no examples.
                found.extend(in_sentences(part).map(|it| (Ok(it), format!("the text after {place}"))));
            }
            line += part.matches('\n').count();
        }
    }
    found
}

/// Code in a sentence is an example if it opens a port. Other code there only names a setting or a value.
fn in_sentences(text: &str) -> impl Iterator<Item = Example> {
    let spans = text.split('`').skip(1).step_by(2).filter_map(|code| Example::parse(code).ok().flatten());
    spans.filter(|it| it.settings.is_empty() || it.settings.keys().any(|key| is_address(key)))
}

fn pages(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(_) if path.ends_with("docs/dev") => Vec::new(),
        Ok(entries) => entries.flat_map(|entry| pages(entry.unwrap().path())).collect(),
        Err(_) => Vec::from_iter(path.extension().is_some_and(|it| it == "md").then_some(path)),
    }
}
