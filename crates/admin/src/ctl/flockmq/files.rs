//! Reads a manifest from a file or a directory, entry by entry, and remembers the line of each.

mod place;
mod sections;
mod typing;
mod writing;
mod yaml;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::io::Read;
use std::path::Path;
use std::rc::Rc;
use std::{fmt, fs};

use config::text_file::{self, Comments};
use management::manifest::document::BYTES_MAX;
use management::manifest::owners::Section;
use management::manifest::plan::Problem;
use management::manifest::secrets;
use management::manifest::source::Source;
use management::namespace::Namespace;
use serde::Serialize;
use serde_json::{Map, Value, json};
pub use typing::{Secrets, published_schema};
pub use writing::write_dump;

use sections::Listed;
use typing::Reader;
use yaml::{Budget, Content, LineFault, Node};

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

/// The content of a set of files.
#[derive(Default)]
pub struct Files {
    /// The name of the set.
    pub name: String,
    pub source: Source,
    path: String,
    reader: Reader,
    /// The value of `name:`.
    named: Option<String>,
    entries: BTreeMap<Section, Listed>,
    settings: Map<String, Value>,
    /// The file and the line of each setting.
    setting_places: BTreeMap<String, (Rc<str>, u32)>,
    /// The position of the first ACL rule of each name, by the hash of that name.
    acl_names: HashMap<u64, usize>,
}

impl Files {
    /// `name` is the value of `--name`.
    pub fn read(path: &Path, name: Option<&str>, secrets: Secrets) -> Result<Files, Vec<Fault>> {
        let whole = |file: &Path, message| vec![Fault { file: file.display().to_string(), line: None, message }];
        let mut paths = Vec::new();
        let has_gaps = place::find_files(path, 0, &mut paths).map_err(|(file, why)| whole(&file, why))?;
        if paths.is_empty() {
            return Err(whole(path, "the directory has no file that ends in .yaml, .yml or .json".to_owned()));
        }
        let mut files = Files { path: path.display().to_string(), reader: Reader::new(secrets), ..Files::default() };
        let (mut faults, mut budget, mut bytes_left) = (Vec::new(), Budget::default(), BYTES_MAX);
        for path in &paths {
            let bytes = read_bytes(path, bytes_left).and_then(|bytes| bytes.ok_or_else(too_large));
            let text = bytes.and_then(|bytes| text_file::decode(&bytes, Comments::Parser(yaml::first_replaced_value)));
            let (text, file) = (text.map_err(|why| whole(path, why))?, path.display().to_string().into());
            bytes_left = bytes_left.saturating_sub(text.len());
            files.reader.directory = path.parent().unwrap_or(Path::new("")).to_owned();
            let found = files.add_file(&file, text, &mut budget).into_iter();
            faults.extend(found.map(|(line, message)| Fault { file: file.to_string(), line: Some(line), message }));
        }
        faults.truncate(FAULTS_MAX);
        (files.name, files.source) = place::describe(path, paths.len(), name, files.named.as_deref());
        files.source.may_be_part |= has_gaps;
        if faults.is_empty() { Ok(files) } else { Err(faults) }
    }

    fn add_file(&mut self, file: &Rc<str>, text: String, budget: &mut Budget) -> Vec<LineFault> {
        let bytes = text.len();
        let documents = yaml::parse(text, budget, |section, node| self.add_entry(file, section, node, bytes));
        let outcome = documents.and_then(|all| all.iter().try_for_each(|it| self.add_document(file, it)));
        let mut faults = std::mem::take(&mut self.reader.faults);
        faults.sort_by_key(|(line, _)| *line);
        // The entries before a mistake of syntax may be misread.
        outcome.err().map_or(faults, |fault| vec![fault])
    }

    /// Adds all but the entries that [`yaml::parse`] has handed over already.
    fn add_document(&mut self, file: &Rc<str>, document: &Node) -> Result<(), LineFault> {
        if let Value::String(name) = self.reader.read_document(document)["name"].clone()
            && *self.named.get_or_insert(name.clone()) != name
        {
            self.reader.refuse(document.line_of("name"), "another file gives the set another name");
        }
        for (key, _, node) in document.fields() {
            match (Section::parse(key), &node.content) {
                (Some(Section::Settings), _) => node.fields().for_each(|it| self.add_setting(file, it)),
                (Some(section), Content::List(nodes)) => {
                    nodes.iter().try_for_each(|node| self.add_entry(file, section, node, 0))?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn add_setting(&mut self, file: &Rc<str>, (key, line, node): (&str, u32, &Node)) {
        let (key, value) = self.reader.read_setting(key, line, node);
        if let Some((other, first)) = self.setting_places.insert(key.to_owned(), (file.clone(), line)) {
            self.reader.refuse(line, format!("{key} is also set in {other}:{first}"));
        } else if let Err(why) = secrets::admit_setting(key, &mut value.clone()) {
            self.reader.refuse(line, why);
        }
        self.settings.insert(key.to_owned(), value);
    }

    /// `bytes` is the expected size of the section. Growth would copy, and so double the peak.
    fn add_entry(&mut self, file: &Rc<str>, section: Section, node: &Rc<Node>, bytes: usize) -> Result<(), LineFault> {
        if self.reader.faults.len() == FAULTS_MAX {
            return Ok(());
        }
        let mut entry = self.reader.read_entry(section, node);
        let listed = self.entries.entry(section).or_default();
        listed.json.reserve(if listed.json.is_empty() { bytes + bytes / 4 } else { 0 });
        let index = listed.add(file, node, &entry);
        if let Err((field, why)) = secrets::admit_entry(section, &mut entry) {
            self.reader.refuse(node.line_of_cause(field, &why), why);
        }
        if section == Section::Acl && entry.is_object() {
            let name = entry["username"].as_str().or(entry["clientid"].as_str());
            let stored = Namespace::new(entry["tenant"].as_str()).qualify(name.unwrap_or_default());
            let hash = self.acl_names.hasher().hash_one((entry["clientid"].is_string(), stored));
            let first = listed.place(*self.acl_names.entry(hash).or_insert(index), "", "");
            if let Some((other, line)) = first.filter(|(other, _)| other != file) {
                let name = name.unwrap_or("everybody");
                let why = format!(
                    "{name} also has ACL rules in {other}:{line}. Their order decides, so keep them in one file"
                );
                self.reader.refuse(node.line, why);
            }
        }
        if self.json_bytes() > BYTES_MAX { Err((node.line, too_large())) } else { Ok(()) }
    }

    fn json_bytes(&self) -> usize {
        self.entries.values().map(|it| it.json.len()).sum()
    }

    /// Returns the body of the request: an object with these fields, and with the manifest. The entries leave the memory.
    pub fn take_body(&mut self, fields: &Value) -> String {
        let (fields, mut body) = (fields.to_string(), String::with_capacity(self.json_bytes() + (1 << 20)));
        body.extend([&fields[..fields.len() - 1], r#","manifest":{"settings":"#, &json!(self.settings).to_string()]);
        for (section, listed) in &mut self.entries {
            let entries = std::mem::take(&mut listed.json);
            body.extend([",", &json!(section).to_string(), ":[", &String::from_utf8_lossy(&entries), "]"]);
        }
        body + "}}"
    }

    /// Finds the file and the line of each problem.
    pub fn locate(&self, problems: Vec<Problem>) -> Vec<Fault> {
        let fault = |Problem { section, index, first, field, mut message }| {
            let place =
                |index: Option<usize>, message: &str| self.entries.get(&section)?.place(index?, &field, message);
            let (file, line) = place(index, &message).or_else(|| self.setting_places.get(&field).cloned()).unzip();
            message.extend(place(first, "").map(|(file, line)| format!("; the first is in {file}:{line}")));
            Fault { file: file.as_deref().unwrap_or(&self.path).to_owned(), line, message: self.conceal(&message) }
        };
        problems.into_iter().map(fault).collect()
    }

    /// Hides the values of variables and files. The node cannot know that a URL, for instance, has come from there.
    pub fn conceal(&self, text: &str) -> String {
        // A secret comes before its prefixes.
        let long = self.reader.secrets.iter().rev().filter(|secret| secret.len() >= CONCEALED_BYTES_MIN);
        long.fold(text.to_owned(), |text, secret| text.replace(secret, config::secrets::HIDDEN))
    }

    /// Like [`Files::conceal`], for the old and the new value of a setting. The old one is then likely a secret too.
    pub fn conceal_whole(&self, values: &str) -> String {
        let has_secret = self.reader.secrets.iter().any(|secret| values.ends_with(&format!(" {secret}")));
        if has_secret || self.conceal(values) != values { "value".to_owned() } else { values.to_owned() }
    }
}

fn too_large() -> String {
    format!("a set may have {} MB; make several sets", BYTES_MAX >> 20)
}

/// Returns `None` for a file of more than `limit` bytes.
fn read_bytes(path: &Path, limit: usize) -> Result<Option<Vec<u8>>, String> {
    let mut bytes = Vec::with_capacity(path.metadata().map_or(0, |it| it.len() as usize).min(limit) + 1);
    let read = fs::File::open(path).and_then(|file| file.take(limit as u64 + 1).read_to_end(&mut bytes));
    Ok((read.map_err(|error| format!("it cannot be read: {error}"))? <= limit).then_some(bytes))
}
