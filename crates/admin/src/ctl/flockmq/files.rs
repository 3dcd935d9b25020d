//! Reads a manifest from a file or a directory, and remembers the line of each entry.

mod typing;
mod writing;
mod yaml;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fmt, fs};

use serde::Serialize;
use serde_json::{Value, json};
pub use typing::{Secrets, published_schema, with_plain_names};
pub use writing::to_yaml;

use management::manifest::plan::Problem;
use typing::Reader;
use yaml::{Budget, Content, Node};

/// Maximum size of all files together. A million users with hashes need several sets.
const BYTES_MAX: u64 = 64 << 20;
const DIRECTORY_DEPTH_MAX: usize = 8;
const FAULTS_MAX: usize = 50;
/// A shorter secret is part of many harmless words.
const CONCEALED_BYTES_MIN: usize = 6;

/// A mistake, and its place.
#[derive(Debug, Serialize)]
pub struct Fault {
    pub file: String,
    pub line: Option<u32>,
    pub message: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = self.line.map(|line| format!(":{line}")).unwrap_or_default();
        write!(f, "{}{line}: {}", self.file, self.message)
    }
}

/// The file and the node of an entry.
type Source = (Rc<str>, Rc<Node>);

/// The content of a set of files.
pub struct Files {
    /// The name of the set.
    pub name: String,
    pub manifest: Value,
    path: String,
    /// The entries, by section.
    entries: BTreeMap<String, Vec<Source>>,
    /// The file and the line of each setting.
    settings: BTreeMap<String, (Rc<str>, u32)>,
    /// The values from variables and files that have gone into settings and parameters.
    secrets: Vec<String>,
}

impl Files {
    pub fn read(path: &Path, secrets: Secrets) -> Result<Files, Vec<Fault>> {
        let whole = |file: &Path, message| vec![Fault { file: file.display().to_string(), line: None, message }];
        let mut paths = Vec::new();
        find_files(path, 0, &mut paths).map_err(|(file, why)| whole(&file, why))?;
        if paths.is_empty() {
            return Err(whole(path, "the directory has no file that ends in .yaml, .yml or .json".to_owned()));
        }
        let named = if path.is_dir() { fs::canonicalize(path).unwrap_or_default() } else { path.with_extension("") };
        let mut files = Files {
            name: named.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            manifest: json!({}),
            path: path.display().to_string(),
            entries: BTreeMap::new(),
            settings: BTreeMap::new(),
            secrets: Vec::new(),
        };
        let (mut reader, mut budget, mut bytes_left) = (Reader::new(secrets), Budget::default(), BYTES_MAX);
        let (mut faults, mut name) = (Vec::new(), None);
        for path in paths {
            let text = read_text(&path, &mut bytes_left).map_err(|why| whole(&path, why))?;
            let file: Rc<str> = path.display().to_string().into();
            reader.directory = path.parent().unwrap_or(Path::new("")).to_owned();
            match yaml::parse(&text, &mut budget) {
                Ok(documents) => documents.iter().for_each(|it| files.add_document(&file, it, &mut name, &mut reader)),
                Err(fault) => reader.faults.push(fault),
            }
            faults.extend(reader.faults.drain(..).map(|(line, message)| Fault {
                file: file.to_string(),
                line: Some(line),
                message,
            }));
        }
        faults.truncate(FAULTS_MAX);
        files.name = name.unwrap_or(files.name);
        files.secrets = reader.secrets;
        if faults.is_empty() { Ok(files) } else { Err(faults) }
    }

    fn add_document(&mut self, file: &Rc<str>, document: &Node, name: &mut Option<String>, reader: &mut Reader) {
        let Value::Object(mut sections) = reader.read_document(document) else { return };
        if let Some(Value::String(named)) = sections.remove("name")
            && *name.get_or_insert(named.clone()) != named
        {
            reader.refuse(document.line_of("name"), "another file gives the set another name");
        }
        for (section, value) in sections {
            let Some(node) = document.field(&section) else { continue };
            match (value, &node.content) {
                (Value::Object(values), _) => {
                    for (key, value) in values {
                        let line = node.line_of(&key);
                        if let Some((other, first)) = self.settings.insert(key.clone(), (file.clone(), line)) {
                            reader.refuse(line, format!("{key} is also set in {other}:{first}"));
                        }
                        self.manifest["settings"][key] = value;
                    }
                }
                (Value::Array(values), Content::List(nodes)) => {
                    self.entries
                        .entry(section.clone())
                        .or_default()
                        .extend(nodes.iter().map(|it| (file.clone(), it.clone())));
                    match &mut self.manifest[section] {
                        Value::Array(all) => all.extend(values),
                        none => *none = Value::Array(values),
                    }
                }
                _ => {}
            }
        }
    }

    /// Finds the file and the line of each problem.
    pub fn locate(&self, problems: Vec<Problem>) -> Vec<Fault> {
        let fault = |Problem { section, index, field, message }| {
            let entry = || self.entries.get(json!(section).as_str()?)?.get(index?);
            let place = entry().map(|(file, node)| (file.clone(), node.line_of_cause(&field, &message)));
            let (file, line) = place.or_else(|| self.settings.get(&field).cloned()).unzip();
            Fault { file: file.as_deref().unwrap_or(&self.path).to_owned(), line, message: self.conceal(&message) }
        };
        problems.into_iter().map(fault).collect()
    }

    /// Hides the values of variables and files. The node cannot know that a URL, for instance, has come from there.
    pub fn conceal(&self, text: &str) -> String {
        let long = self.secrets.iter().filter(|secret| secret.len() >= CONCEALED_BYTES_MIN);
        long.fold(text.to_owned(), |text, secret| text.replace(secret, config::secrets::HIDDEN))
    }

    /// Like [`Files::conceal`], for the old and the new value of a setting. The old one is then likely a secret too.
    pub fn conceal_whole(&self, values: &str) -> String {
        let has_secret = self.secrets.iter().any(|secret| values.ends_with(&format!(" {secret}")));
        if has_secret || self.conceal(values) != values { "value".to_owned() } else { values.to_owned() }
    }
}

/// Collects `path`, or the manifests below it in the order of their names. Hidden entries, such as `.github`, are left out.
fn find_files(path: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<(), (PathBuf, String)> {
    let unreadable = |error| (path.to_owned(), format!("it cannot be read: {error}"));
    if !path.is_dir() {
        let name = path.to_string_lossy().to_lowercase();
        let is_manifest =
            [".yaml", ".yml", ".json"].iter().any(|end| name.ends_with(end)) && !name.ends_with(".schema.json");
        found.extend((depth == 0 || is_manifest).then(|| path.to_owned()));
        return Ok(());
    }
    if depth == DIRECTORY_DEPTH_MAX {
        return Err((
            path.to_owned(),
            format!("it is {DIRECTORY_DEPTH_MAX} directories deep; a link may form a circle"),
        ));
    }
    let mut names = fs::read_dir(path)
        .and_then(|all| all.map(|it| Ok(it?.file_name())).collect::<Result<Vec<_>, _>>())
        .map_err(unreadable)?;
    names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
    names.sort();
    names.into_iter().try_for_each(|name| find_files(&path.join(name), depth + 1, found))
}

fn read_text(path: &Path, bytes_left: &mut u64) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = fs::File::open(path).and_then(|file| file.take(*bytes_left + 1).read_to_end(&mut bytes));
    let count = read.map_err(|error| format!("it cannot be read: {error}"))?;
    let too_large = || format!("the files of a set may have {} MB together; make several sets", BYTES_MAX >> 20);
    *bytes_left = bytes_left.checked_sub(count as u64).ok_or_else(too_large)?;
    config::text_file::decode(&bytes, Some('#'))
}
