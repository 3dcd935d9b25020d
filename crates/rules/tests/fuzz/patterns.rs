//! Compares our regular expressions with those of the crate `regex`, on the syntax that both have.
//!
//! Ours follow PCRE. The comparison leaves out the cases in which PCRE and `regex` differ, and says so at each.

use regex::bytes::{Regex, RegexBuilder};
use rules::{Column, Columns, EventType, Input, Statement, Value};

use crate::harness::{Random, fuzz};
use crate::host::TestHost;
use crate::word;

const LITERALS: &str = r"a a a b b c A B 1 _ - , \. \- \\ \n \t \r \x20 \x61 \xD7 . . \d \D \w \W \s \S";
const MEMBERS: &str = r"a b B 1 _ * a-c A-Z Z-a 0-9 \x00-a b-\xD7 \n \] \- \^ \\ \d \D \w \W \s \S";
const CLASSES: &str = "alpha digit alnum upper lower space blank xdigit word ascii";
const ANCHORS: &str = r"^ $ \A \z \b \B";
const FLAGS: &str = "i m s x U -i -m -s -x -U is i-s";
/// The bytes of texts. The only one above ASCII is no letter of Latin-1, which `regex` would not know as one.
const BYTES: &[u8] = b"aaaabbbcABZ1_-., \n\r\t\\]\xD7";
const ATOMS_MAX: usize = 24;

/// Writes a random pattern. Its functions return whether their part may match without taking a byte.
#[derive(Default)]
struct Pattern {
    text: String,
    atoms: usize,
    groups: usize,
    /// PCRE leaves a loop after an empty turn, and `regex` skips that turn. So both find a match, but maybe not the same.
    has_empty_loop: bool,
}

impl Pattern {
    fn alternatives(&mut self, random: &mut Random, depth: usize) -> bool {
        let mut may_be_empty = false;
        for index in 0..random.choose(&[1, 1, 2, 3]) {
            self.text += if index > 0 { "|" } else { "" };
            let mut are_all_empty = true;
            for _ in 0..random.choose(&[1, 2, 3, 4, 0]).min(ATOMS_MAX.saturating_sub(self.atoms)) {
                are_all_empty &= self.item(random, depth);
            }
            may_be_empty |= are_all_empty;
        }
        may_be_empty
    }

    fn item(&mut self, random: &mut Random, depth: usize) -> bool {
        self.atoms += 1;
        let fixed = match random.below(12) {
            8 | 9 => word(random, ANCHORS).into(),
            10 => format!("(?{})", word(random, FLAGS)),
            // The option `x` ignores it.
            11 => " ".into(),
            _ => {
                let may_be_empty = self.atom(random, depth);
                return self.quantifier(random, may_be_empty);
            }
        };
        self.text += &fixed;
        true
    }

    fn atom(&mut self, random: &mut Random, depth: usize) -> bool {
        match random.below(if depth == 0 { 4 } else { 7 }) {
            0..3 => self.text += word(random, LITERALS),
            3 => self.class(random),
            _ => return self.group(random, depth - 1),
        }
        false
    }

    fn class(&mut self, random: &mut Random) {
        self.text += random.choose(&["[", "[^"]);
        for _ in 0..=random.below(3) {
            self.text += &match random.below(4) {
                3 => format!("[:{}{}:]", random.choose(&["", "^"]), word(random, CLASSES)),
                _ => word(random, MEMBERS).into(),
            };
        }
        self.text += "]";
    }

    fn group(&mut self, random: &mut Random, depth: usize) -> bool {
        let kind = random.below(6);
        self.groups += usize::from(kind < 4);
        self.text += &match kind {
            0..3 => "(".into(),
            3 => format!("(?{}<g{}>", random.choose(&["", "P"]), self.groups),
            4 => "(?:".into(),
            _ => format!("(?{}:", word(random, FLAGS)),
        };
        let may_be_empty = self.alternatives(random, depth);
        self.text += ")";
        may_be_empty
    }

    fn quantifier(&mut self, random: &mut Random, may_be_empty: bool) -> bool {
        let (min, text) = match (random.below(10), random.below(3)) {
            (0..4, _) => return may_be_empty,
            (4, _) => (0, "?".into()),
            (5, _) => (0, "*".into()),
            (6, _) => (1, "+".into()),
            (7, min) => (min, format!("{{{min},}}")),
            (8, min) => (min, format!("{{{min}}}")),
            (_, min) => (min, format!("{{{min},{}}}", min + random.below(3))),
        };
        self.has_empty_loop |= may_be_empty && (text.ends_with(['*', '+']) || text.ends_with(",}"));
        self.text += &(text + random.choose(&["", "", "?"]));
        may_be_empty || min == 0
    }
}

struct Search<'a> {
    text: &'a [u8],
    pattern: &'a str,
    replacement: &'a str,
}

impl<'a> Columns<'a> for Search<'a> {
    fn event(&self) -> EventType {
        EventType::MessagePublish
    }

    fn column(&self, column: Column) -> Value<'a> {
        match column {
            Column::Payload => self.text.into(),
            Column::Topic => self.pattern.as_bytes().into(),
            _ => self.replacement.as_bytes().into(),
        }
    }
}

/// Replaces each match by the texts of all groups. Ends with `false` after an empty match: PCRE then searches for a longer one at
/// the same place, and `regex` does not.
fn replaced(regex: &Regex, groups: usize, text: &[u8]) -> (Vec<u8>, bool) {
    let (mut out, mut at) = (Vec::new(), 0);
    while let Some(captures) = regex.captures_at(text, at) {
        let whole = captures.get_match();
        out.extend(&text[at..whole.start()]);
        for group in 0..=groups {
            out.extend([&b"<"[..], captures.get(group).map_or(&[][..], |it| it.as_bytes()), b">"].concat());
        }
        if whole.is_empty() {
            return (out, false);
        }
        at = whole.end();
    }
    out.extend(&text[at..]);
    (out, true)
}

#[test]
fn matches_and_groups_are_those_of_the_crate_regex() {
    let sql = "SELECT regex_match(payload, topic) AS found, regex_replace(payload, topic, clientid) AS new FROM t";
    let statement = Statement::compile(sql).unwrap();
    fuzz("patterns", 3000, |random| {
        let mut pattern = Pattern::default();
        pattern.alternatives(random, 3);
        let regex = RegexBuilder::new(&pattern.text).unicode(false).build().unwrap();
        let replacement: String = (0..=pattern.groups).map(|group| format!(r"<\g{{{group}}}>")).collect();
        // Long texts of few letters make the search backtrack until it remembers its forks.
        for (length_max, letters) in [(4, BYTES.len()), (12, BYTES.len()), (10, 8), (60, 5)] {
            let mut text: Vec<u8> = (0..random.below(length_max)).map(|_| random.choose(&BYTES[..letters])).collect();
            // In PCRE, `^` and `$` treat a line end specially if it is the last byte.
            if text.ends_with(b"\n") && pattern.text.contains(['^', '$']) {
                text.push(b'a');
            }
            let case = format!("{} in \"{}\"", pattern.text, text.escape_ascii());
            let search = Search { text: &text, pattern: &pattern.text, replacement: &replacement };
            let input = Input::new(&search);
            let results = statement.run(&input, "rule", &mut TestHost::new()).expect(&case);
            assert_eq!(results[0].get("found"), Some(&regex.is_match(&text).into()), "{case}");
            if pattern.has_empty_loop {
                continue;
            }
            let ours = results[0].get("new").and_then(Value::as_bytes).unwrap();
            let (theirs, is_whole) = replaced(&regex, pattern.groups, &text);
            let ours = if is_whole { ours } else { &ours[..theirs.len().min(ours.len())] };
            assert_eq!(ours.escape_ascii().to_string(), theirs.escape_ascii().to_string(), "{case}");
        }
    });
}
