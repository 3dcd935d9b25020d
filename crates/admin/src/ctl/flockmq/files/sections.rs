//! Collects the entries of a section as JSON, and remembers their places.

use std::rc::Rc;

use serde_json::Value;

use super::yaml::Node;

/// Number of entries that keep the lines of all their fields. The others keep their first line.
const NODES_MAX: usize = 2_000;

#[derive(Default)]
pub struct Listed {
    /// The entries, with commas between them.
    pub json: Vec<u8>,
    lines: Vec<u32>,
    /// Each file, with the position of its first entry.
    files: Vec<(usize, Rc<str>)>,
    nodes: Vec<Rc<Node>>,
}

impl Listed {
    /// Returns the position of the entry.
    pub fn add(&mut self, file: &Rc<str>, node: &Rc<Node>, entry: &Value) -> usize {
        let index = self.lines.len();
        if self.files.last().is_none_or(|(_, last)| last != file) {
            self.files.push((index, file.clone()));
        }
        self.json.extend((index > 0).then_some(b','));
        serde_json::to_writer(&mut self.json, entry).expect("a vector takes each value");
        self.lines.push(node.line);
        self.nodes.extend((index < NODES_MAX).then(|| node.clone()));
        index
    }

    /// Returns the file of an entry, and the line of the field that a message is about.
    pub fn place(&self, index: usize, field: &str, message: &str) -> Option<(Rc<str>, u32)> {
        let line = self.nodes.get(index).map(|node| node.line_of_cause(field, message));
        let (_, file) = self.files[..self.files.partition_point(|(first, _)| *first <= index)].last()?;
        Some((file.clone(), line.or(self.lines.get(index).copied())?))
    }
}
