//! Parses YAML, and so JSON, into trees with line numbers. Scalars stay texts: `typing.rs` knows their types.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use config::secrets::is_secret_name;
use management::manifest::owners::Section;
use management::manifest::secrets::is_blank;
use saphyr_parser::{Event, Parser, ScalarStyle, Tag};

const DEPTH_MAX: usize = 32;
/// Limits for the trees in memory, with their aliases expanded.
const VALUES_MAX: usize = 8_000_000;
const BYTES_MAX: usize = 64 << 20;
const NO_BREAK: &str = "it has a no-break space; type a plain one";
pub const NO_TEMPLATES: &str =
    "placeholders and tags are not filled in. Give a secret by a variable or file, as in password_env or password_file";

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
    is_list: bool,
    before: Budget,
    children: Vec<Rc<Node>>,
    /// The greatest depth of a child.
    depth: usize,
}

impl Open {
    /// Returns the key whose value comes next.
    fn key(&self) -> Option<&str> {
        self.children.last().filter(|_| !self.is_list && self.children.len() % 2 == 1)?.text()
    }
}

/// Returns the section whose entry has just ended, unless an alias may need its whole list.
fn section_of(open: &[Open]) -> Option<Section> {
    let [document @ Open { anchor: 0, .. }, Open { anchor: 0, is_list: true, .. }] = open else { return None };
    Section::parse(document.key()?).filter(|it| *it != Section::Settings)
}

/// Returns the documents. `take` gets most entries as soon as they end, and the documents lack those.
pub fn parse(
    text: String,
    budget: &mut Budget,
    mut take: impl FnMut(Section, &Rc<Node>) -> Result<(), LineFault>,
) -> Result<Vec<Rc<Node>>, LineFault> {
    let (mut documents, mut open) = (Vec::new(), Vec::<Open>::new());
    let mut anchors = HashMap::<usize, (Rc<Node>, Budget, usize)>::new();
    let text = json_as_yaml(text)?;
    for event in Parser::new_from_str(&text) {
        let (event, span) = event.map_err(|error| syntax_fault(&text, error.marker().line(), error.info()))?;
        let (line, mut before) = (span.start.line() as u32, *budget);
        let (node, anchor, depth) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let is_secret = || !text.is_empty() && open.last().and_then(Open::key).is_some_and(is_secret_name);
                let is_plain = !is_text_tag(tag.as_deref(), line, is_secret)? && style == ScalarStyle::Plain;
                if is_plain && !text.is_ascii() {
                    check_typography(&text).map_err(|why| (line, why.to_owned()))?;
                }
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
            Event::SequenceStart(anchor, ref tag) | Event::MappingStart(anchor, ref tag) => {
                is_text_tag(tag.as_deref(), line, || true)?;
                let is_list = matches!(event, Event::SequenceStart(..));
                open.push(Open { line, anchor, is_list, before, children: Vec::new(), depth: 0 });
                budget.add(Budget { values: 1, bytes: 0 }, line)?;
                check_depth(open.len(), line)?;
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(ended) = open.pop() else { continue };
                before = ended.before;
                let content = if ended.is_list { Content::List(ended.children) } else { to_map(&ended.children)? };
                (Rc::new(Node { line: ended.line, content }), ended.anchor, ended.depth + 1)
            }
            _ => continue,
        };
        check_depth(open.len() + depth, line)?;
        if anchor > 0 {
            let size = Budget { values: budget.values - before.values, bytes: budget.bytes - before.bytes };
            anchors.insert(anchor, (node.clone(), size, depth));
        }
        match (section_of(&open), open.last_mut()) {
            (Some(section), _) => {
                take(section, &node)?;
                *budget = if anchor > 0 { *budget } else { before };
            }
            (_, Some(parent)) => {
                parent.depth = parent.depth.max(depth);
                parent.children.push(node);
            }
            (_, None) => documents.push(node),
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

/// Refuses the tags that would change a value. The message does not quote one, as it may be a password.
fn is_text_tag(tag: Option<&Tag>, line: u32, is_secret: impl Fn() -> bool) -> Result<bool, LineFault> {
    let Some(tag) = tag else { return Ok(false) };
    let why = match tag.is_yaml_core_schema().then_some(&*tag.suffix) {
        Some("str") => return Ok(true),
        Some("int" | "float" | "bool" | "null" | "timestamp" | "seq" | "map" | "merge") => return Ok(false),
        _ if is_secret() => NO_TEMPLATES,
        Some(_) => "a tag such as !!binary is not read; write the plain text",
        None => "a text that begins with ! needs quotes",
    };
    Err((line, why.to_owned()))
}

/// Refuses the signs that a word processor or a web page puts around a text without quotes. They would become a part of it.
fn check_typography(text: &str) -> Result<(), &'static str> {
    const QUOTES: [char; 8] = ['“', '”', '„', '‘', '’', '‚', '«', '»'];
    let is_odd_space = |letter: char| is_blank(letter) && !letter.is_ascii();
    let after_key =
        text.trim_start_matches(|it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "_.".contains(it));
    let has_odd_space = |rest: &str| rest.starts_with(is_odd_space);
    match text.strip_prefix(QUOTES) {
        Some(rest) if rest.ends_with(QUOTES) || !rest.contains(QUOTES) => {
            Err("it has typographic quotes; type \" or '")
        }
        _ if text.trim_matches(is_odd_space) != text => Err(NO_BREAK),
        _ if after_key.strip_prefix(':').or(text.strip_prefix('-')).is_some_and(has_odd_space) => Err(NO_BREAK),
        _ => Ok(()),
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
                None => return Err((key.line, NO_TEMPLATES.to_owned())),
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
    let is_filled_in = |(at, _): (usize, &str)| {
        let key = content[..at].rsplit([' ', '{', ',']).next().unwrap_or_default();
        is_secret_name(key) && content[at + 1..].trim_start().starts_with(['$', '{', '%', '`'])
    };
    let mut nearby = text.lines().zip(1..).take(line).skip(line.saturating_sub(2));
    if let Some((_, number)) = nearby.find(|(text, _)| text.contains(['\u{a0}', '\u{202f}'])) {
        return (number, format!("it is no valid YAML: {info}; {NO_BREAK}"));
    }
    let advice = match () {
        () if indent.contains('\t') => "; indent with spaces, and not with tabs",
        () if !indent.is_ascii() => "; the line begins with a no-break space",
        () if content.match_indices(':').any(is_filled_in) => {
            return (line as u32, format!("it is no valid YAML; {NO_TEMPLATES}"));
        }
        () if info.contains("anchor") || info.contains("alias") => "; a text that begins with * or & needs quotes",
        () if content.contains("${") || info.contains("mapping values") => {
            "; a text with {, }, a comma or `: ` may need quotes"
        }
        () => "",
    };
    (line as u32, format!("it is no valid YAML: {info}{advice}"))
}

/// Returns any other text than JSON as it is.
fn json_as_yaml(mut text: String) -> Result<String, LineFault> {
    let start = text.len() - text.trim_start().len();
    let Some(parsed) =
        text[start..].starts_with(['{', '/']).then(|| serde_json::from_str::<serde::de::IgnoredAny>(&text))
    else {
        return Ok(text);
    };
    if let Err(error) = parsed {
        let rest = text.lines().nth(error.line() - 1).and_then(|line| line.get(error.column().saturating_sub(1)..));
        let is_comment = rest.is_some_and(|rest| rest.starts_with("//") || rest.starts_with("/*"));
        let why = "JSON has no comments; remove this one, or write YAML";
        return if is_comment { Err((error.line() as u32, why.to_owned())) } else { Ok(text) };
    }
    // A map at the start of a line could be a key, so the parser would hold all its tokens.
    text.replace_range(text[..start].rfind('\n').map_or(0, |at| at + 1)..start, "--- ");
    Ok(if text.contains("\\ud") || text.contains("\\uD") { with_joined_surrogates(&text) } else { text })
}

/// JSON writes a character beyond U+FFFF as two escapes, which YAML lacks.
fn with_joined_surrogates(text: &str) -> String {
    let (mut joined, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.find('\\') {
        let pair = rest.get(at..at + 12).filter(|it| it.starts_with("\\u"));
        let decoded = pair.and_then(|it| serde_json::from_str::<char>(&format!("\"{it}\"")).ok());
        joined += &rest[..if decoded.is_some() { at } else { at + 2 }];
        joined.extend(decoded);
        rest = &rest[at + if decoded.is_some() { 12 } else { 2 }..];
    }
    joined + rest
}

/// Returns the first line that has U+FFFD in a value. [`parse`] reports a text that is no YAML.
pub fn first_replaced_value(text: &str) -> Option<usize> {
    let is_replaced = |event: &Event| matches!(event, Event::Scalar(value, ..) if value.contains('\u{fffd}'));
    let json = json_as_yaml(text.to_owned()).ok()?;
    let (_, span) = Parser::new_from_str(&json).map_while(Result::ok).find(|(event, _)| is_replaced(event))?;
    let mut lines = (1..).zip(text.lines()).skip(span.start.line().saturating_sub(1));
    Some(lines.find(|(_, line)| line.contains('\u{fffd}')).map_or(span.start.line(), |(number, _)| number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_in_a_block_of_text_begins_no_comment() {
        assert_eq!(first_replaced_value("a: it's # \u{fffd}\nsql: |\n  x\n  # \u{fffd}\n"), Some(4));
        assert_eq!(first_replaced_value("a: it's # \u{fffd}\n"), None);
    }
}
