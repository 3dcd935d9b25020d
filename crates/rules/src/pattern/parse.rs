//! The syntax of regular expressions.

use super::class::ByteClass;

const BYTES_MAX: usize = 32 << 10;
const NESTING_MAX: usize = 32;
const UNSUPPORTED: &str = "it has an unknown or unsupported construct";

pub(super) type ParseResult<T> = Result<T, &'static str>;

pub(super) struct Tree {
    pub root: Node,
    /// The number of groups, including the whole match as group 0.
    pub groups: usize,
}

pub(super) enum Node {
    Byte(ByteClass),
    Anchor(Anchor),
    Reference {
        group: usize,
        ignores_case: bool,
    },
    /// Alternatives, each of which is a sequence.
    Group(Group, Vec<Vec<Node>>),
    Repeat {
        node: Box<Node>,
        min: usize,
        max: Option<usize>,
        is_lazy: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Anchor {
    Start,
    End,
    /// Matches at the end of the text, or before a newline that is the last byte.
    LastLineEnd,
    LineStart,
    LineEnd,
    WordBoundary,
    NoWordBoundary,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Group {
    Plain,
    Capture(usize),
    Atomic,
    Look { is_behind: bool, is_negative: bool },
}

/// The options `i`, `m`, `s`, `x` and `U`.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_all: bool,
    is_extended: bool,
    is_lazy: bool,
}

pub(super) fn parse(text: &[u8]) -> ParseResult<Tree> {
    if text.len() > BYTES_MAX {
        return Err("it is too large");
    }
    let mut parser = Parser { rest: text, flags: Flags::default(), names: vec![b""], depth: 0 };
    let root = Node::Group(Group::Plain, parser.parse_alternatives()?);
    if parser.rest.is_empty() { Ok(Tree { root, groups: parser.names.len() }) } else { Err("a `)` has no `(`") }
}

/// Parses leading decimal digits, and returns their value and the remaining text.
pub(super) fn parse_leading_number(text: &[u8]) -> Option<(usize, &[u8])> {
    let (digits, rest) = text.split_at(text.iter().take_while(|it| it.is_ascii_digit()).count());
    Some((str::from_utf8(digits).ok()?.parse::<u32>().ok()? as usize, rest))
}

struct Parser<'p> {
    rest: &'p [u8],
    flags: Flags,
    /// The name of each capture group parsed so far. An unnamed group has an empty name.
    names: Vec<&'p [u8]>,
    depth: usize,
}

impl<'p> Parser<'p> {
    fn parse_alternatives(&mut self) -> ParseResult<Vec<Vec<Node>>> {
        let mut alternatives = vec![self.parse_sequence()?];
        while self.consume_prefix("|") {
            alternatives.push(self.parse_sequence()?);
        }
        Ok(alternatives)
    }

    fn parse_sequence(&mut self) -> ParseResult<Vec<Node>> {
        let (mut nodes, mut can_repeat) = (Vec::new(), false);
        while !matches!(self.rest, [] | [b'|' | b')', ..]) {
            if self.skip_comment()? {
                continue;
            }
            if let Some((min, max)) = self.parse_quantifier() {
                let node = nodes.pop().filter(|_| can_repeat).ok_or("a quantifier has nothing to repeat")?;
                nodes.push(self.parse_repetition(node, min, max)?);
                can_repeat = false;
                continue;
            }
            if self.consume_prefix("\\Q") {
                let quoted = self.take_until("\\E").unwrap_or_else(|_| std::mem::take(&mut self.rest));
                nodes.extend(quoted.iter().map(|byte| self.literal_node(*byte)));
                can_repeat |= !quoted.is_empty();
            } else {
                let atom = self.parse_atom()?;
                can_repeat = !matches!(atom, None | Some(Node::Anchor(_)));
                nodes.extend(atom);
            }
        }
        Ok(nodes)
    }

    fn skip_comment(&mut self) -> ParseResult<bool> {
        match self.rest {
            [b'(', b'?', b'#', ..] => _ = self.take_until(")")?,
            [b'\\', b'E', rest @ ..] => self.rest = rest,
            [b'\t'..=b'\r' | b' ', rest @ ..] if self.flags.is_extended => self.rest = rest,
            [b'#', ..] if self.flags.is_extended => self.rest = self.take_until("\n").map_or(b"", |_| self.rest),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Parses a quantifier into its minimum and maximum count. A `{` that starts no valid quantifier is left as a literal.
    fn parse_quantifier(&mut self) -> Option<(usize, Option<usize>)> {
        let (min, max, rest) = match self.rest.split_first()? {
            (b'*', rest) => (0, None, rest),
            (b'+', rest) => (1, None, rest),
            (b'?', rest) => (0, Some(1), rest),
            (b'{', rest) => match parse_leading_number(rest)? {
                (min, [b'}', rest @ ..]) => (min, Some(min), rest),
                (min, [b',', b'}', rest @ ..]) => (min, None, rest),
                (min, rest) => {
                    let (max, rest) = parse_leading_number(rest.strip_prefix(b",")?)?;
                    (min, Some(max), rest.strip_prefix(b"}")?)
                }
            },
            _ => return None,
        };
        self.rest = rest;
        Some((min, max))
    }

    fn parse_repetition(&mut self, node: Node, min: usize, max: Option<usize>) -> ParseResult<Node> {
        if max.is_some_and(|max| max < min) {
            return Err("the numbers of a quantifier are out of order");
        }
        let is_possessive = self.consume_prefix("+");
        let is_lazy = !is_possessive && self.consume_prefix("?") != self.flags.is_lazy;
        let repeat = Node::Repeat { node: node.into(), min, max, is_lazy };
        Ok(if is_possessive { Node::Group(Group::Atomic, vec![vec![repeat]]) } else { repeat })
    }

    /// Parses one atom of a pattern. Returns `None` for an option switch such as `(?i)`.
    fn parse_atom(&mut self) -> ParseResult<Option<Node>> {
        Ok(Some(match self.next_byte()? {
            b'(' if self.consume_prefix("?P=") => self.parse_backreference(")")?,
            b'(' => return self.parse_group(),
            b'[' => Node::Byte(self.parse_class()?),
            b'.' => Node::Byte(!ByteClass::from_bytes((!self.flags.dot_matches_all).then_some(b'\n'))),
            b'^' => Node::Anchor(if self.flags.is_multiline { Anchor::LineStart } else { Anchor::Start }),
            b'$' => Node::Anchor(if self.flags.is_multiline { Anchor::LineEnd } else { Anchor::LastLineEnd }),
            b'\\' => self.parse_escape()?,
            byte => self.literal_node(byte),
        }))
    }

    fn parse_group(&mut self) -> ParseResult<Option<Node>> {
        let outer_flags = self.flags;
        let Some(group) = self.parse_group_kind()? else { return Ok(None) };
        if self.depth == NESTING_MAX {
            return Err("its groups are nested too deeply");
        }
        self.depth += 1;
        let alternatives = self.parse_alternatives()?;
        (self.depth, self.flags) = (self.depth - 1, outer_flags);
        if self.consume_prefix(")") { Ok(Some(Node::Group(group, alternatives))) } else { Err("a `(` has no `)`") }
    }

    fn parse_group_kind(&mut self) -> ParseResult<Option<Group>> {
        if let Some(prefix) = ["?=", "?!", "?<=", "?<!"].into_iter().find(|prefix| self.consume_prefix(prefix)) {
            return Ok(Some(Group::Look { is_behind: prefix.contains('<'), is_negative: prefix.contains('!') }));
        }
        let name = if self.consume_prefix("?>") {
            return Ok(Some(Group::Atomic));
        } else if self.consume_prefix("?<") || self.consume_prefix("?P<") {
            self.take_until(">")?
        } else if self.consume_prefix("?'") {
            self.take_until("'")?
        } else if self.consume_prefix("?") {
            return self.parse_options();
        } else if self.consume_prefix("*") {
            return Err(UNSUPPORTED);
        } else {
            b""
        };
        self.names.push(name);
        Ok(Some(Group::Capture(self.names.len() - 1)))
    }

    fn parse_options(&mut self) -> ParseResult<Option<Group>> {
        let mut is_on = true;
        loop {
            match self.next_byte()? {
                b'-' => is_on = false,
                b'i' => self.flags.ignores_case = is_on,
                b'm' => self.flags.is_multiline = is_on,
                b's' => self.flags.dot_matches_all = is_on,
                b'x' => self.flags.is_extended = is_on,
                b'U' => self.flags.is_lazy = is_on,
                b':' => return Ok(Some(Group::Plain)),
                b')' => return Ok(None),
                _ => return Err(UNSUPPORTED),
            }
        }
    }

    fn parse_escape(&mut self) -> ParseResult<Node> {
        // A number is a back-reference, unless it starts with 0 or is too large for a group. Then it is an octal code.
        if let Some((group, rest)) = parse_leading_number(self.rest.strip_prefix(b"g").unwrap_or(self.rest))
            && !self.rest.starts_with(b"0")
            && group < self.names.len().max(8)
        {
            self.rest = rest;
            return Ok(Node::Reference { group, ignores_case: self.flags.ignores_case });
        }
        Ok(match self.next_byte()? {
            b'A' => Node::Anchor(Anchor::Start),
            b'z' => Node::Anchor(Anchor::End),
            b'Z' => Node::Anchor(Anchor::LastLineEnd),
            b'b' => Node::Anchor(Anchor::WordBoundary),
            b'B' => Node::Anchor(Anchor::NoWordBoundary),
            b'N' => Node::Byte(!ByteClass::from_bytes(*b"\n")),
            b'R' => parse(br"(?>\r\n|\v)")?.root,
            b'g' | b'k' if self.consume_prefix("{") => self.parse_backreference("}")?,
            b'k' if self.consume_prefix("<") => self.parse_backreference(">")?,
            letter => match self.parse_character_escape(letter)? {
                ClassMember::Byte(byte) => self.literal_node(byte),
                ClassMember::Class(class) => Node::Byte(class),
            },
        })
    }

    fn parse_backreference(&mut self, end: &str) -> ParseResult<Node> {
        let name = self.take_until(end)?;
        let group = match (parse_leading_number(name), name.strip_prefix(b"-").and_then(parse_leading_number)) {
            (Some((group, [])), _) => Some(group),
            (_, Some((back, []))) => self.names.len().checked_sub(back),
            _ => self.names.iter().position(|other| *other == name),
        };
        Ok(Node::Reference { group: group.ok_or("a reference names no group")?, ignores_case: self.flags.ignores_case })
    }

    /// Parses the escape sequences that are valid both inside and outside a character class.
    fn parse_character_escape(&mut self, letter: u8) -> ParseResult<ClassMember> {
        Ok(ClassMember::Byte(match letter {
            b'a' => 0x07,
            b'b' => 0x08,
            b't' => b'\t',
            b'n' => b'\n',
            b'f' => 0x0C,
            b'r' => b'\r',
            b'e' => 0x1B,
            b'c' => self.next_byte()?.to_ascii_uppercase() ^ 0x40,
            b'0'..=b'7' => self.parse_character_code(letter - b'0', 8, 2)?,
            b'x' if self.consume_prefix("{") => self
                .parse_character_code(0, 16, 8)
                .and_then(|code| self.consume_prefix("}").then_some(code).ok_or(UNSUPPORTED))?,
            b'x' => self.parse_character_code(0, 16, 2)?,
            b'p' | b'P' => {
                let class = if self.consume_prefix("{") {
                    ByteClass::from_name(self.take_until("}")?)
                } else {
                    ByteClass::from_name(&[self.next_byte()?])
                };
                return class
                    .map(|class| ClassMember::Class(if letter == b'P' { !class } else { class }))
                    .ok_or(UNSUPPORTED);
            }
            _ if b"CGKLQUXgklou".contains(&letter) => return Err(UNSUPPORTED),
            _ => {
                return Ok(ByteClass::from_escape(letter).map_or(ClassMember::Byte(letter), ClassMember::Class));
            }
        }))
    }

    fn parse_character_code(&mut self, mut code: u8, base: u32, digits_max: usize) -> ParseResult<u8> {
        for digit in self.rest.iter().take(digits_max).map_while(|byte| char::from(*byte).to_digit(base)) {
            code = (u32::from(code) * base + digit).try_into().map_err(|_| "a character code is above 255")?;
            self.next_byte()?;
        }
        Ok(code)
    }

    fn parse_class(&mut self) -> ParseResult<ByteClass> {
        let is_negated = self.consume_prefix("^");
        // The option `i` adds the other case to single bytes and ranges, but not to classes such as `\p{Lu}`.
        let (mut bytes, mut classes) = (ByteClass::default(), ByteClass::default());
        loop {
            let first = self.parse_class_member()?;
            let is_range =
                matches!(first, ClassMember::Byte(_)) && !self.rest.starts_with(b"-]") && self.consume_prefix("-");
            (bytes, classes) = match (first, is_range.then(|| self.parse_class_member()).transpose()?) {
                (ClassMember::Class(other), _) => (bytes, classes | other),
                (ClassMember::Byte(byte), None) => (bytes | ByteClass::from_bytes([byte]), classes),
                (ClassMember::Byte(byte), Some(ClassMember::Class(other))) => {
                    (bytes | ByteClass::from_bytes([byte, b'-']), classes | other)
                }
                (ClassMember::Byte(first), Some(ClassMember::Byte(last))) if first <= last => {
                    (bytes | ByteClass::from_bytes(first..=last), classes)
                }
                _ => return Err("a range is out of order"),
            };
            if self.consume_prefix("]") {
                let class = self.apply_ignore_case(bytes) | classes;
                return Ok(if is_negated { !class } else { class });
            }
        }
    }

    fn parse_class_member(&mut self) -> ParseResult<ClassMember> {
        if let Some(rest) = self.rest.strip_prefix(b"[:")
            && let (name, [b':', b']', rest @ ..]) =
                rest.split_at(rest.iter().take_while(|it| matches!(it, b'a'..=b'z' | b'^')).count())
        {
            self.rest = rest;
            let class = match name.strip_prefix(b"^").unwrap_or(name) {
                b"lower" | b"upper" if self.flags.ignores_case => ByteClass::from_name(b"alpha"),
                name => ByteClass::from_name(name),
            };
            let class = class.ok_or(UNSUPPORTED)?;
            return Ok(ClassMember::Class(if name.starts_with(b"^") { !class } else { class }));
        }
        match self.next_byte().map_err(|_| "a `[` has no `]`")? {
            b'\\' => self.next_byte().and_then(|letter| self.parse_character_escape(letter)),
            byte => Ok(ClassMember::Byte(byte)),
        }
    }

    fn literal_node(&self, byte: u8) -> Node {
        Node::Byte(self.apply_ignore_case(ByteClass::from_bytes([byte])))
    }

    fn apply_ignore_case(&self, class: ByteClass) -> ByteClass {
        if self.flags.ignores_case { class.in_both_cases() } else { class }
    }

    fn next_byte(&mut self) -> ParseResult<u8> {
        self.rest.split_off_first().copied().ok_or("it ends too early")
    }

    fn consume_prefix(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix.as_bytes()).inspect(|rest| self.rest = rest).is_some()
    }

    /// Consumes the pattern up to and including `end`, and returns the bytes before `end`.
    fn take_until(&mut self, end: &str) -> ParseResult<&'p [u8]> {
        let (inside, rest) =
            self.rest.split_at(memchr::memmem::find(self.rest, end.as_bytes()).ok_or("it ends too early")?);
        self.rest = &rest[end.len()..];
        Ok(inside)
    }
}

/// One member of a character class: a single byte, or a predefined class such as `\d`.
#[derive(Clone, Copy)]
enum ClassMember {
    Byte(u8),
    Class(ByteClass),
}
