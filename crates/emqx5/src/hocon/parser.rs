//! Builds a tree from the tokens of a text, with its includes and substitutions.

use std::io::ErrorKind;
use std::path::Path;

use config::{Origin, Problem};

use super::tokens::{self, Located, NEEDS_QUOTES, TOO_MANY, Token};
use super::{BYTES_MAX, read_text};
use crate::tree::{Tree, Value};

/// Maximum depth of objects, lists and includes.
const DEPTH_MAX: usize = 64;
/// Maximum number of members of one object.
const MEMBERS_MAX: usize = 10_000;
/// Maximum number of readings, which limits the length of a chain of substitutions.
const PASSES_MAX: usize = 8;
/// Maximum number of tokens in all readings together. Each word of a dotted key counts.
const TOKENS_MAX: usize = 500_000;
/// Maximum number of includes in one reading, with those of missing files.
const INCLUDES_MAX: usize = 1_000;
/// Maximum length of the path of an included file. Each value of that file has a copy.
const PATH_BYTES_MAX: usize = 255;
/// Maximum length of the whole keys of all values together. The translators build each of them.
const KEY_BYTES_MAX: usize = 32 << 20;

/// The place where a text comes from.
pub(super) enum Source<'a> {
    Text(&'a str),
    Variable(&'a str),
    File { root: &'a Path, shown: &'a Path, fallback: &'a Path },
}

impl Source<'_> {
    fn origin(&self, line: u32) -> Origin {
        match self {
            Source::Text(name) => Origin::Line { file: (*name).to_owned(), line },
            Source::Variable(name) => Origin::Variable((*name).to_owned()),
            Source::File { shown, .. } => Origin::Line { file: shown.display().to_string(), line },
        }
    }
}

/// One reading of a text. A substitution may name a key further down, so it takes its value from the reading before.
struct Pass {
    earlier: Tree,
    bytes: usize,
    tokens_left: usize,
    includes: usize,
    /// The place of the first substitution.
    first: Option<Origin>,
    /// The first substitution that has found no value, and is not optional.
    missing: Option<Problem>,
}

pub(super) fn parse(text: &str, source: &Source) -> Result<Tree, Problem> {
    let (mut earlier, mut first, mut tokens_left) = (Tree::empty(Origin::Default), None, TOKENS_MAX);
    for _ in 0..PASSES_MAX {
        let mut pass = Pass { earlier, bytes: 0, tokens_left, includes: 0, first: None, missing: None };
        let tree = parse_document(text, source, &mut pass, 0)?;
        if pass.first.is_none() || tree == pass.earlier {
            count_key_bytes(&tree, 0, &mut 0)?;
            return pass.missing.map_or(Ok(tree), Err);
        }
        (earlier, first, tokens_left) = (tree, pass.first, pass.tokens_left);
    }
    Err(Problem::new(first, None, "substitutions refer to themselves, or their chain is too long".to_owned()))
}

/// Adds the lengths of all whole keys in a tree to `sum`. `length` is that of the tree's own key.
fn count_key_bytes(tree: &Tree, length: usize, sum: &mut usize) -> Result<(), Problem> {
    *sum += length;
    match &tree.value {
        _ if *sum > KEY_BYTES_MAX => {
            let why = "the whole keys of all values are longer than 32 MB together";
            Err(Problem::new(Some(tree.origin.clone()), None, why.to_owned()))
        }
        Value::List(items) => items.iter().try_for_each(|item| count_key_bytes(item, length + 2, sum)),
        _ => tree.members().iter().try_for_each(|(name, it)| count_key_bytes(it, length + 1 + name.len(), sum)),
    }
}

fn parse_document(text: &str, source: &Source, pass: &mut Pass, depth: usize) -> Result<Tree, Problem> {
    let error = |(line, why): (u32, &str)| Problem::new(Some(source.origin(line)), None, why.to_owned());
    pass.bytes += text.len();
    if pass.bytes > BYTES_MAX {
        return Err(error((1, "the configuration is larger than 16 MB")));
    }
    let tokens = tokens::split(text, pass.tokens_left).map_err(error)?;
    pass.tokens_left -= tokens.len();
    let mut parser = Parser { tokens: &tokens, at: 0, source, pass };
    let is_in_braces = parser.peek(0) == Some(&Token::Mark('{'));
    let tree = if is_in_braces { parser.object(depth) } else { parser.members(depth) }?;
    match parser.peek(0) {
        None => Ok(tree),
        Some(_) => Err(parser.error("a closing brace has no opening one, or text follows the last one")),
    }
}

struct Parser<'a> {
    tokens: &'a [Located],
    at: usize,
    source: &'a Source<'a>,
    pass: &'a mut Pass,
}

impl<'a> Parser<'a> {
    fn peek(&self, ahead: usize) -> Option<&'a Token> {
        self.tokens.get(self.at + ahead).map(|(token, _)| token)
    }

    fn skip(&mut self, mark: char) -> bool {
        let is_next = self.peek(0) == Some(&Token::Mark(mark));
        self.at += usize::from(is_next);
        is_next
    }

    fn line_at(&self, at: usize) -> u32 {
        self.tokens.get(at).or(self.tokens.last()).map_or(1, |(_, line)| *line)
    }

    fn origin(&self) -> Origin {
        self.source.origin(self.line_at(self.at))
    }

    fn error(&self, why: &str) -> Problem {
        Problem::new(Some(self.origin()), None, why.to_owned())
    }

    /// Returns true if the next token is a key. Only the mark behind it tells a key from a part of the value before it.
    fn is_at_key(&self) -> bool {
        matches!(self.peek(0), Some(Token::Word(_) | Token::Text(_)))
            && matches!(self.peek(1), Some(Token::Mark('=' | '{')))
    }

    fn object(&mut self, depth: usize) -> Result<Tree, Problem> {
        let origin = self.origin();
        self.at += 1;
        let value = self.members(depth)?.value;
        if !self.skip('}') {
            return Err(Problem::new(Some(origin), None, "the brace that opens here is not closed".to_owned()));
        }
        Ok(Tree { value, origin })
    }

    /// Reads the members of an object, up to its closing brace or the end of the text.
    fn members(&mut self, depth: usize) -> Result<Tree, Problem> {
        let mut object = Tree::empty(self.origin());
        loop {
            let member = match self.peek(0) {
                None | Some(Token::Mark('}')) => return Ok(object),
                Some(Token::Include) => self.include(depth + 1)?,
                Some(_) => self.member(depth)?,
            };
            member.into_iter().try_for_each(|member| self.merge(&mut object, member))?;
            // A password in a variable may end with a comma. It is plain text then, and keeps that comma.
            if self.skip(',') && self.peek(0).is_none() && matches!(self.source, Source::Variable(_)) {
                return Err(self.error(NEEDS_QUOTES));
            }
        }
    }

    fn merge(&self, object: &mut Tree, later: Tree) -> Result<(), Problem> {
        let mut widest = 0;
        object.merge_measuring(later, &mut widest);
        if widest > MEMBERS_MAX { Err(self.error("an object has more than 10,000 members")) } else { Ok(()) }
    }

    fn member(&mut self, depth: usize) -> Result<Option<Tree>, Problem> {
        let origin = self.origin();
        let path: Vec<String> = match self.peek(0).filter(|_| self.is_at_key()) {
            Some(Token::Word(word)) => {
                word.split('.').filter(|it| !it.is_empty()).take(DEPTH_MAX + 1).map(str::to_owned).collect()
            }
            Some(Token::Text(text)) => vec![text.clone()],
            _ if self.at > 0 && self.line_at(self.at - 1) == self.line_at(self.at) => {
                return Err(self.error(&format!("KEY = VALUE is expected; {NEEDS_QUOTES}")));
            }
            _ => return Err(self.error("KEY = VALUE or KEY { … } is expected")),
        };
        // The key has counted as one token so far.
        self.pass.tokens_left =
            (self.pass.tokens_left + 1).checked_sub(path.len()).ok_or_else(|| self.error(TOO_MANY))?;
        self.at += 1;
        self.skip('=');
        if self.is_at_key() && self.line_at(self.at) > self.line_at(self.at - 1) {
            return Err(Problem::new(Some(origin), None, "the key has no value".to_owned()));
        }
        let value = self.value(depth + path.len())?;
        Ok(value.map(|Tree { value, .. }| Tree { value, origin: origin.clone() }.nested_under(&path, &origin)))
    }

    /// Reads a value. Returns `None` if it consists only of substitutions that have found nothing.
    fn value(&mut self, depth: usize) -> Result<Option<Tree>, Problem> {
        if depth > DEPTH_MAX {
            return Err(self.error("objects, lists or includes are nested too deeply"));
        }
        let single = match self.peek(0) {
            Some(Token::Null) => Value::Null,
            Some(Token::Bool(flag)) => Value::Bool(*flag),
            Some(Token::Number(digits)) => Value::Number(digits.clone()),
            _ => return self.joined_parts(depth),
        };
        let origin = self.origin();
        self.at += 1;
        Ok(Some(Tree { value: single, origin }))
    }

    /// Reads neighbouring texts, lists, objects or substitutions, and joins them.
    fn joined_parts(&mut self, depth: usize) -> Result<Option<Tree>, Problem> {
        let (start, mut joined) = (self.at, None::<Tree>);
        loop {
            let origin = self.origin();
            // Objects on separate lines are separate elements of a list.
            let is_new_line = self.at > start && self.line_at(self.at - 1) != self.line_at(self.at);
            let part = match self.peek(0) {
                Some(Token::Word(text) | Token::Text(text)) if !self.is_at_key() => {
                    self.at += 1;
                    Some(Tree { value: Value::Text(text.clone()), origin: origin.clone() })
                }
                Some(Token::Reference { path, is_optional }) => self.substitute(path, *is_optional)?,
                Some(Token::Mark('{')) if !is_new_line => Some(self.object(depth)?),
                Some(Token::Mark('[')) => Some(self.list(depth)?),
                None | Some(Token::Mark('}' | ']' | ',')) if self.at == start => {
                    return Err(self.error("a value is missing"));
                }
                _ if self.at == start => return Err(self.error(NEEDS_QUOTES)),
                _ => return Ok(joined),
            };
            let Some(part) = part else { continue };
            let Some(earlier) = &mut joined else {
                joined = Some(part);
                continue;
            };
            match (&mut earlier.value, part.value) {
                (Value::Text(text), Value::Text(more)) => text.push_str(&more),
                (Value::List(items), Value::List(more)) => items.extend(more),
                (Value::Object(_), value @ Value::Object(_)) => self.merge(earlier, Tree { value, origin })?,
                _ => return Err(Problem::new(Some(origin), None, "a comma or a key is missing".to_owned())),
            }
        }
    }

    fn list(&mut self, depth: usize) -> Result<Tree, Problem> {
        let (origin, mut items) = (self.origin(), Vec::new());
        self.at += 1;
        while !self.skip(']') {
            if matches!(self.peek(0), None | Some(Token::Mark('}'))) {
                return Err(Problem::new(Some(origin), None, "the bracket that opens here is not closed".to_owned()));
            }
            items.extend(self.value(depth + 1)?);
            self.skip(',');
        }
        Ok(Tree { value: Value::List(items), origin })
    }

    fn substitute(&mut self, path: &str, is_optional: bool) -> Result<Option<Tree>, Problem> {
        let found = path.split('.').try_fold(&self.pass.earlier, Tree::member);
        let mut bytes = self.pass.bytes;
        found.into_iter().for_each(|tree| {
            tree.visit(&mut |part| {
                let names: usize = part.members().iter().map(|(name, _)| name.len()).sum();
                let text = if let Value::Text(text) | Value::Number(text) = &part.value { text.len() } else { 0 };
                bytes += size_of::<Tree>() + names + text;
            });
        });
        if bytes > BYTES_MAX {
            return Err(self.error("substitutions make the configuration larger than 16 MB"));
        }
        let found = found.cloned();
        self.pass.bytes = bytes;
        self.pass.first = self.pass.first.take().or(Some(self.origin()));
        if found.is_none() && !is_optional && self.pass.missing.is_none() {
            let why =
                "a substitution names no key of this file. Variables are not put in, and a placeholder needs quotes";
            self.pass.missing = Some(self.error(why));
        }
        self.at += 1;
        Ok(found)
    }

    fn include(&mut self, depth: usize) -> Result<Option<Tree>, Problem> {
        let (name, is_required) = match self.peek(1) {
            Some(Token::Word(name) | Token::Text(name)) => (name, false),
            Some(Token::Required(name)) => (name, true),
            _ => return Err(self.error("include needs the name of a file, in quotes")),
        };
        let Source::File { root, shown, fallback } = *self.source else {
            return Err(self.error("only the files of a node can include others"));
        };
        if depth > DEPTH_MAX / 4 {
            return Err(self.error("the files include each other, or are nested too deeply"));
        }
        self.pass.includes += 1;
        if self.pass.includes > INCLUDES_MAX {
            return Err(self.error("the configuration has more than 1,000 includes"));
        }
        if shown.with_file_name(name).as_os_str().len() > PATH_BYTES_MAX {
            return Err(self.error("the path of an included file is longer than 255 bytes"));
        }
        for shown in [shown.with_file_name(name), fallback.join(name)] {
            let text = match read_text(&root.join(&shown)) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                read => read.map_err(|why| self.error(&format!("{} cannot be read: {why}", shown.display())))?,
            };
            self.at += 2;
            return parse_document(&text, &Source::File { root, shown: &shown, fallback }, self.pass, depth).map(Some);
        }
        if is_required {
            return Err(self.error(&format!("the required file {name} does not exist")));
        }
        self.at += 2;
        Ok(None)
    }
}
