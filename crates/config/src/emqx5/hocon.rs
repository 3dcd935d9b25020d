//! Reads the HOCON of EMQX 5 far enough to tell which keys it sets. It resolves neither escapes nor substitutions.

/// Maximum nesting depth of objects and lists.
const DEPTH_MAX: usize = 64;
/// The placeholder value of a key that holds a list. Each element follows under the key plus its index, starting at 1.
pub(super) const LIST: &str = "[]";
/// The last word of the key that represents an `include` line.
pub(super) const INCLUDE: &str = "include";

/// Keys in lower case with their values, in the order of the text.
pub(super) type Entries = Vec<(String, String)>;

/// Parses a HOCON file. Returns `None` if the text is not valid HOCON.
pub(super) fn parse_file(text: &str) -> Option<Entries> {
    let mut parser = Parser { rest: text, entries: Vec::new() };
    parser.skip_separators();
    if parser.rest.starts_with('{') { parser.parse_value("", 0) } else { parser.parse_members("", 0) }?;
    parser.finish()
}

/// Parses the value of an environment variable. As in EMQX 5, a value that is not valid HOCON is plain text.
pub(super) fn parse_variable(key: &str, text: &str) -> Entries {
    let mut parser = Parser { rest: text, entries: Vec::new() };
    parser.parse_value(key, 0).and_then(|()| parser.finish()).unwrap_or_else(|| vec![(key.to_owned(), text.to_owned())])
}

struct Parser<'a> {
    rest: &'a str,
    entries: Entries,
}

impl<'a> Parser<'a> {
    fn finish(mut self) -> Option<Entries> {
        self.skip_separators();
        self.rest.is_empty().then_some(self.entries)
    }

    /// Parses the members of an object, up to its closing brace or the end of the text.
    fn parse_members(&mut self, parent: &str, depth: usize) -> Option<()> {
        loop {
            self.skip_separators();
            if self.rest.is_empty() || self.rest.starts_with('}') {
                return Some(());
            }
            let name = self.read_text_until(|it| it.is_whitespace() || "=:".contains(it))?.to_lowercase();
            self.skip_separators();
            let has_value = self.consume_prefix("=") || self.consume_prefix(":") || self.rest.starts_with('{');
            if name.is_empty() || !(has_value || name == INCLUDE) {
                return None;
            }
            self.parse_value(&if parent.is_empty() { name } else { format!("{parent}.{name}") }, depth + 1)?;
        }
    }

    fn parse_value(&mut self, key: &str, depth: usize) -> Option<()> {
        self.skip_separators();
        if depth > DEPTH_MAX {
            return None;
        }
        if self.consume_prefix("{") {
            self.parse_members(key, depth)?;
            return self.consume_prefix("}").then_some(());
        }
        if self.consume_prefix("[") {
            self.entries.push((key.to_owned(), LIST.to_owned()));
            return self.parse_list_elements(key, depth);
        }
        let before = self.rest.len();
        let text = self.read_text_until(|it| it.is_whitespace() && it != ' ')?;
        self.entries.push((key.to_owned(), text));
        (self.rest.len() < before).then_some(())
    }

    fn parse_list_elements(&mut self, key: &str, depth: usize) -> Option<()> {
        let mut place = 0;
        loop {
            self.skip_separators();
            if self.consume_prefix("]") {
                return Some(());
            }
            place += 1;
            self.parse_value(&format!("{key}.{place}"), depth + 1)?;
        }
    }

    /// Reads adjacent words and quoted strings, up to a bracket, a comma, a comment or a character for which `ends` is true.
    fn read_text_until(&mut self, ends: impl Fn(char) -> bool) -> Option<String> {
        let mut text = String::new();
        while let Some(next) = self.rest.chars().next() {
            let is_next_member = next == ' ' && self.is_before_member();
            if self.consume_prefix("\"\"\"") {
                text += self.take_until("\"\"\"")?;
                // A triple-quoted string may end with extra quote characters.
                self.rest = self.rest.trim_start_matches('"');
            } else if self.consume_prefix("\"") {
                text += self.parse_quoted_string()?;
            } else if self.consume_prefix("${") {
                text += &format!("${{{}}}", self.take_until("}")?);
            } else if ends(next) || "{}[],#".contains(next) || self.rest.starts_with("//") || is_next_member {
                break;
            } else {
                text.push(next);
                self.rest = &self.rest[next.len_utf8()..];
            }
        }
        Some(text.trim().to_owned())
    }

    /// Returns whether another member follows, like ` b = 2` in `a = 1 b = 2`. This HOCON dialect needs no comma there.
    fn is_before_member(&self) -> bool {
        let rest = self.rest.trim_start_matches(' ');
        let behind = rest.trim_start_matches(|it: char| it.is_alphanumeric() || "_-.".contains(it));
        behind.len() < rest.len() && behind.trim_start_matches(' ').starts_with(['=', ':', '{'])
    }

    fn parse_quoted_string(&mut self) -> Option<&'a str> {
        let mut is_escaped = false;
        let end = self.rest.find(|it| {
            let is_end = it == '"' && !is_escaped;
            is_escaped = it == '\\' && !is_escaped;
            is_end
        })?;
        let text = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        Some(text)
    }

    fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    fn consume_prefix(&mut self, start: &str) -> bool {
        self.rest.strip_prefix(start).map(|rest| self.rest = rest).is_some()
    }

    /// Skips blanks, commas and comments.
    fn skip_separators(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches(|it: char| it.is_whitespace() || it == ',');
            if !self.consume_prefix("#") && !self.consume_prefix("//") {
                return;
            }
            self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(entries: Entries) -> Vec<String> {
        entries.into_iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    #[test]
    fn each_form_of_assignment_becomes_a_key() {
        let text = "# a = 0\na.b = 1, c: \"x # \\\" }\" // d = 0\nE { f = [ {g = 2 h = 3}, i ]\n sql = \"\"\"~\n a { \"t\"~\"\"\" }\n\
                    j { }\nk = ${DIR}/x\ninclude \"more.conf\"";
        let expected = [
            "a.b=1",
            "c=x # \\\" }",
            "e.f=[]",
            "e.f.1.g=2",
            "e.f.1.h=3",
            "e.f.2=i",
            "e.sql=~\n a { \"t\"~",
            "k=${DIR}/x",
            "include=more.conf",
        ];
        assert_eq!(lines(parse_file(text).unwrap()), expected);
        assert_eq!(lines(parse_file(r#"{"a": {"b": [true]}}"#).unwrap()), ["a.b=[]", "a.b.1=true"]);
    }

    #[test]
    fn damaged_text_is_no_hocon() {
        for text in ["a {", "a = [1", "a = \"x", "a", "}", "a = [}", "= 1", &"a {".repeat(100_000)] {
            assert_eq!(parse_file(text), None, "{text:.20}");
        }
    }

    #[test]
    fn a_variable_is_hocon_or_plain_text() {
        assert_eq!(lines(parse_variable("a", "{b: \"c\"}")), ["a.b=c"]);
        assert_eq!(lines(parse_variable("a", " \"deny\" ")), ["a=deny"]);
        assert_eq!(lines(parse_variable("a", "[{b")), ["a=[{b"]);
    }
}
