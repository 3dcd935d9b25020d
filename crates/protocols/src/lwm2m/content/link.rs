//! The link format (RFC 6690), in which a device lists its objects and answers `discover`.

/// The number of this content format in CoAP.
pub const FORMAT: u16 = 40;

/// A link such as `</3/0>;ver=1.1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link<'a> {
    /// The text between the angle brackets.
    pub target: &'a str,
    attributes: &'a str,
}

impl<'a> Link<'a> {
    /// Returns the value of an attribute without its quotes. An attribute without a value gives an empty text.
    pub fn attribute(&self, name: &str) -> Option<&'a str> {
        let mut pairs =
            split_outside_quotes(self.attributes, ';').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim().trim_matches('"'))
    }

    fn parse(text: &'a str) -> Option<Link<'a>> {
        let (target, attributes) = text.split_once(';').unwrap_or((text, ""));
        let target = target.trim_end();
        // 4.4 also accepts a path without brackets.
        let target = target.strip_prefix('<').map_or(Some(target), |rest| rest.strip_suffix('>'))?;
        let mut quotes = QuoteState::Outside;
        attributes.chars().for_each(|c| quotes = quotes.next_state(c));
        let is_valid =
            quotes == QuoteState::Outside && !target.contains(|c: char| c.is_control() || "<>\"".contains(c));
        is_valid.then_some(Link { target, attributes })
    }
}

/// Parses a list of links. Returns `None` if any link is malformed or truncated.
pub fn parse(text: &str) -> Option<Vec<Link<'_>>> {
    // Firmware written in C may send the NUL byte that terminates its string.
    split_outside_quotes(text.trim_end_matches('\0'), ',').map(Link::parse).collect()
}

/// Reads the body of a registration. Returns the alternate path, or `/`, and the other paths without that prefix.
pub fn parse_object_list(text: &str) -> Option<(String, Vec<String>)> {
    let is_root = |link: &Link| link.attribute("rt").is_some_and(|rt| rt.split(' ').any(|rt| rt == "oma.lwm2m"));
    let (roots, others): (Vec<_>, Vec<_>) = parse(text)?.into_iter().partition(is_root);
    let root = roots.first().map_or("/", |link| link.target);
    let prefix = root.trim_end_matches('/');
    let below_root = |Link { target, .. }: Link| {
        target.strip_prefix(prefix).filter(|rest| rest.starts_with('/')).unwrap_or(target).to_owned()
    };
    Some((root.to_owned(), others.into_iter().map(below_root).collect()))
}

/// Splits at the separators outside quotes, and skips empty parts.
fn split_outside_quotes(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut quotes = QuoteState::Outside;
    let separates = move |c| {
        quotes = quotes.next_state(c);
        c == separator && quotes == QuoteState::Outside
    };
    text.split(separates).map(str::trim).filter(|part| !part.is_empty())
}

#[derive(Clone, Copy, PartialEq)]
enum QuoteState {
    Outside,
    Inside,
    AfterBackslash,
}

impl QuoteState {
    fn next_state(self, c: char) -> QuoteState {
        match (self, c) {
            (QuoteState::Outside, '"') | (QuoteState::AfterBackslash, _) => QuoteState::Inside,
            (QuoteState::Inside, '"') => QuoteState::Outside,
            (QuoteState::Inside, '\\') => QuoteState::AfterBackslash,
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registration_lists_its_objects_below_the_alternate_path() {
        for (text, root, objects) in [
            ("", "/", ""),
            ("</1/0>, </3/0>;obs,\r\n/4,\0", "/", "/1/0 /3/0 /4"),
            (r#"</>;rt="oma.lwm2m";ct="110,112",</1>;ver=1.1"#, "/", "/1"),
            (r#"</lw/1/0>,</lw>;rt=oma.lwm2m,</lwx/3>;title="a\",;b""#, "/lw", "/1/0 /lwx/3"),
        ] {
            let list = parse_object_list(text).unwrap();
            assert_eq!((&*list.0, &*list.1.join(" ")), (root, objects));
        }
    }

    #[test]
    fn a_cut_or_malformed_list_is_refused() {
        for text in ["</1/0>,</3", "</1></2>", "</1>;title=\"a,</2>", "</\u{1}>"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
