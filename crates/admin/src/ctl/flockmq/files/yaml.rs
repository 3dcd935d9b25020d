//! Parses YAML, and so JSON, into a tree with line numbers. Scalars stay texts: `typing.rs` knows their types.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use saphyr_parser::{Event, Parser, ScalarStyle, Tag};

const DEPTH_MAX: usize = 32;
/// Limits for all files with their aliases expanded.
const VALUES_MAX: usize = 8_000_000;
const BYTES_MAX: usize = 64 << 20;

/// A line, and the mistake in it.
pub type LineFault = (u32, String);

pub struct Node {
    pub line: u32,
    pub content: Content,
}

pub enum Content {
    /// A text without quotes.
    Plain(Box<str>),
    Quoted(Box<str>),
    List(Vec<Rc<Node>>),
    /// Keys and values.
    Map(Vec<(Rc<Node>, Rc<Node>)>),
}

impl Node {
    pub fn text(&self) -> Option<&str> {
        match &self.content {
            Content::Plain(text) | Content::Quoted(text) => Some(text),
            _ => None,
        }
    }

    pub fn is_null(&self) -> bool {
        matches!(&self.content, Content::Plain(text) if matches!(&**text, "" | "~" | "null"))
    }

    /// Returns the names of a map, each with its line and value.
    pub fn fields(&self) -> impl Iterator<Item = (&str, u32, &Node)> {
        let pairs = if let Content::Map(pairs) = &self.content { &pairs[..] } else { &[] };
        pairs.iter().map(|(key, value)| (key.text().unwrap_or_default(), key.line, &**value))
    }

    pub fn field(&self, name: &str) -> Option<&Node> {
        self.fields().find(|(key, ..)| *key == name).map(|(.., value)| value)
    }

    /// Returns the line of a field, or of the variable or file that gives it. A missing field has the line of the map.
    pub fn line_of(&self, name: &str) -> u32 {
        let is_named = |key: &str| key.strip_prefix(name).is_some_and(|rest| ["", "_env", "_file"].contains(&rest));
        self.fields().find(|(key, ..)| is_named(key)).map_or(self.line, |(_, line, _)| line)
    }

    /// Like [`Node::line_of`], but finds the parameter inside the field whose name or value a message has first.
    pub fn line_of_cause(&self, name: &str, message: &str) -> u32 {
        fn find(node: &Node, word: &str, lines: &mut Vec<u32>) {
            if let Content::List(items) = &node.content {
                items.iter().for_each(|item| find(item, word, lines));
            }
            for (key, line, value) in node.fields() {
                lines.extend((key == word || value.text() == Some(word)).then_some(line));
                find(value, word, lines);
            }
        }
        let line_of_word = |word: &str| {
            let mut lines = Vec::new();
            find(self.field(name)?, word, &mut lines);
            lines.pop().filter(|_| lines.is_empty())
        };
        let words = message.split([' ', ':', ',']).filter(|word| !word.is_empty());
        words.take(6).find_map(line_of_word).unwrap_or(self.line_of(name))
    }
}

/// The size of the documents so far.
#[derive(Clone, Copy, Default)]
pub struct Budget {
    values: usize,
    bytes: usize,
}

/// A list or map whose end has not come yet.
struct Open {
    line: u32,
    anchor: usize,
    before: Budget,
    children: Vec<Rc<Node>>,
    /// The greatest depth of a child.
    depth: usize,
}

pub fn parse(text: &str, budget: &mut Budget) -> Result<Vec<Rc<Node>>, LineFault> {
    let (mut documents, mut open) = (Vec::new(), Vec::<Open>::new());
    let mut anchors = HashMap::<usize, (Rc<Node>, Budget, usize)>::new();
    let text = with_joined_surrogates(text);
    for event in Parser::new_from_str(&text) {
        let (event, span) = event.map_err(|error| syntax_fault(&text, error.marker().line(), error.info()))?;
        let (line, mut before) = (span.start.line() as u32, *budget);
        let (node, anchor, depth) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let is_plain = !is_text_tag(tag.as_deref(), line)? && style == ScalarStyle::Plain;
                budget.add(Budget { values: 1, bytes: text.len() }, line)?;
                let content = if is_plain { Content::Plain(text.into()) } else { Content::Quoted(text.into()) };
                (Rc::new(Node { line, content }), anchor, 0)
            }
            Event::Alias(anchor) => {
                let (node, size, depth) =
                    anchors.get(&anchor).ok_or((line, "an alias cannot be inside its anchor".to_owned()))?;
                budget.add(*size, line)?;
                (node.clone(), 0, *depth)
            }
            Event::SequenceStart(anchor, tag) | Event::MappingStart(anchor, tag) => {
                is_text_tag(tag.as_deref(), line)?;
                open.push(Open { line, anchor, before, children: Vec::new(), depth: 0 });
                budget.add(Budget { values: 1, bytes: 0 }, line)?;
                check_depth(open.len(), line)?;
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(ended) = open.pop() else { continue };
                before = ended.before;
                let content =
                    if event == Event::SequenceEnd { Content::List(ended.children) } else { to_map(&ended.children)? };
                (Rc::new(Node { line: ended.line, content }), ended.anchor, ended.depth + 1)
            }
            _ => continue,
        };
        check_depth(open.len() + depth, line)?;
        if anchor > 0 {
            let size = Budget { values: budget.values - before.values, bytes: budget.bytes - before.bytes };
            anchors.insert(anchor, (node.clone(), size, depth));
        }
        match open.last_mut() {
            Some(parent) => {
                parent.depth = parent.depth.max(depth);
                parent.children.push(node);
            }
            None => documents.push(node),
        }
    }
    Ok(documents)
}

impl Budget {
    fn add(&mut self, more: Budget, line: u32) -> Result<(), LineFault> {
        *self = Budget { values: self.values + more.values, bytes: self.bytes + more.bytes };
        let why = || format!("with their aliases the files have over {VALUES_MAX} values or {} MB", BYTES_MAX >> 20);
        if self.values > VALUES_MAX || self.bytes > BYTES_MAX { Err((line, why())) } else { Ok(()) }
    }
}

fn check_depth(depth: usize, line: u32) -> Result<(), LineFault> {
    if depth > DEPTH_MAX { Err((line, format!("it is nested more than {DEPTH_MAX} levels deep"))) } else { Ok(()) }
}

/// Refuses all tags but those of YAML itself. The message does not quote one, as it may be a password.
fn is_text_tag(tag: Option<&Tag>, line: u32) -> Result<bool, LineFault> {
    match tag {
        Some(tag) if !tag.is_yaml_core_schema() => Err((line, "a text that begins with ! needs quotes".to_owned())),
        _ => Ok(tag.is_some_and(|tag| tag.suffix == "str")),
    }
}

/// Pairs keys and values. The maps after `<<` give the fields that this one lacks.
fn to_map(children: &[Rc<Node>]) -> Result<Content, LineFault> {
    let (mut pairs, mut merged, mut names) = (Vec::new(), Vec::new(), HashSet::new());
    for [key, value] in children.as_chunks::<2>().0 {
        match (&key.content, &value.content) {
            (Content::Plain(name), Content::List(maps)) if &**name == "<<" => merged.extend(maps),
            (Content::Plain(name), _) if &**name == "<<" => merged.push(value),
            _ => match key.text() {
                Some(name) if names.insert(name) => pairs.push((key.clone(), value.clone())),
                Some(name) => return Err((key.line, format!("{name} is given twice"))),
                None => return Err((key.line, "a text that begins with { or [ needs quotes".to_owned())),
            },
        }
    }
    for map in merged {
        let Content::Map(fields) = &map.content else {
            return Err((map.line, "<< needs the alias of a map".to_owned()));
        };
        pairs.extend(fields.iter().filter(|(key, _)| names.insert(key.text().unwrap_or_default())).cloned());
    }
    Ok(Content::Map(pairs))
}

fn syntax_fault(text: &str, line: usize, info: &str) -> LineFault {
    let number_of = |start: &str| text.lines().position(|it| it.starts_with(start)).map(|at| at as u32 + 1);
    if let Some(conflict) = number_of("<<<<<<< ") {
        return (conflict, "it has the markers of a conflict in git".to_owned());
    }
    let content = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let indent = &content[..content.len() - content.trim_start().len()];
    let advice = match () {
        () if indent.contains('\t') => "; indent with spaces, and not with tabs",
        () if !indent.is_ascii() => "; the line begins with a no-break space",
        () if info.contains("anchor") || info.contains("alias") => "; a text that begins with * or & needs quotes",
        () if content.contains("${") || info.contains("mapping values") => {
            "; a text with {, }, a comma or `: ` may need quotes"
        }
        () => "",
    };
    (line as u32, format!("it is no valid YAML: {info}{advice}"))
}

/// JSON writes a character beyond U+FFFF as two escapes, which YAML lacks.
fn with_joined_surrogates(text: &str) -> std::borrow::Cow<'_, str> {
    if !text.trim_start().starts_with('{') || serde_json::from_str::<serde::de::IgnoredAny>(text).is_err() {
        return text.into();
    }
    let (mut joined, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.find('\\') {
        let pair = rest.get(at..at + 12).filter(|it| it.starts_with("\\u"));
        let decoded = pair.and_then(|it| serde_json::from_str::<char>(&format!("\"{it}\"")).ok());
        joined += &rest[..if decoded.is_some() { at } else { at + 2 }];
        joined.extend(decoded);
        rest = &rest[at + if decoded.is_some() { 12 } else { 2 }..];
    }
    (joined + rest).into()
}
