//! The templates of actions: text with placeholders such as `${payload.t}`.
//!
//! A template is parsed once, for one part of a request (URL, header, body or topic). Each value is escaped for that part or
//! refused, so text from a device cannot change the structure around it. Placeholders inside values are not expanded.

use std::borrow::Cow;

use mqtt::tenant;

use crate::dialect::Dialect;
use crate::fault::{BYTES_MAX, Budget, Fault};
use crate::json::{self, Json, Tape};
use crate::path::{self, PathSegment};
use crate::value::Value;
use crate::value::print::{append_formatted, write_escaped, write_quoted};
use crate::value::strict::for_json;

/// HTTP headers that control the routing or the framing of a request. A template must not set them.
const FRAMING_HEADERS: [&str; 10] = [
    "host",
    "content-length",
    "transfer-encoding",
    "connection",
    "keep-alive",
    "proxy-connection",
    "upgrade",
    "te",
    "trailer",
    "expect",
];

const OTHER_TENANT: &str = "a value would lead the topic into another tenant";

/// The part of a request that a template fills, which decides how values are escaped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Escape {
    /// Values are inserted without escaping.
    Plain,
    /// A body or payload. A template made of JSON values renders JSON, an empty template renders the whole result of the
    /// rule, and any other template is plain text.
    Body,
    /// The path and query of a URL. Values are percent-encoded, except for the slashes of `${topic}`. Dot segments are refused.
    UrlPath,
    /// The name of an HTTP header. It must be a valid token, and not a framing header such as `Content-Length`.
    HeaderName,
    /// The value of an HTTP header. Control characters are refused.
    HeaderValue,
    /// The result must be an MQTT topic name. It begins with `$`, or leads into a tenant, only if the template does.
    Topic,
}

/// A parsed template.
#[derive(Clone, Debug)]
pub struct Template {
    placeholders: Vec<Placeholder>,
    /// The constant text after the last placeholder.
    end: String,
    escape: Escape,
    /// Whether the template has the JSON Lines format, in which an inserted value must not contain a line break.
    has_lines: bool,
    /// Whether the template stands for the whole result as JSON.
    is_whole_result: bool,
    dialect: Dialect,
    /// Whether a missing value is written as an empty text.
    hides_missing: bool,
    /// See [`Template::strict`].
    is_strict: bool,
    /// Whether the constant text of a topic has the prefix of tenants.
    names_tenant: bool,
    /// The number of placeholders before the end of that tenant's name. A `/` in one of them would displace the name.
    single_levels: usize,
}

#[derive(Clone, Debug)]
struct Placeholder {
    /// The constant text between the previous placeholder and this placeholder.
    before: String,
    name: String,
    path: Vec<PathSegment<'static>>,
    encoding: Encoding,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Encoding {
    Plain,
    /// Percent-encoding. Letters, digits and the given characters are not encoded.
    Percent(&'static [u8]),
    InJsonString,
    /// The placeholder is a whole JSON string, and writes the quotes itself.
    JsonString,
    JsonKey,
    JsonValue,
    /// The placeholder is a part of a JSON number, as in `${seconds}000`.
    InJsonNumber,
}

impl Template {
    /// Parses a template. Fails if its constant text is invalid for the part of the request that `escape` names.
    pub fn new(text: &str, escape: Escape) -> Result<Template, String> {
        Template::new_in(Dialect::Classic, text, escape)
    }

    /// Like [`Template::new`], in the given dialect.
    pub fn new_in(dialect: Dialect, text: &str, escape: Escape) -> Result<Template, String> {
        let constant = |text: &str| if escape == Escape::UrlPath { encode_url_constant(text) } else { text.to_owned() };
        let (mut placeholders, mut pending, mut rest) = (Vec::new(), String::new(), text);
        while let Some((before, written, after)) = split_placeholder(rest) {
            rest = after;
            pending += &constant(before);
            let name = match (dialect, written) {
                (Dialect::Extended, "$" | "''") => {
                    pending += written.trim_matches('\'');
                    continue;
                }
                (Dialect::Extended, _) => written.strip_prefix('.').unwrap_or(written),
                (Dialect::Classic, _) => written,
            };
            let encoding = match (escape, name) {
                (Escape::UrlPath, "topic") => Encoding::Percent(b"-._~:@/"),
                (Escape::UrlPath, _) => Encoding::Percent(b"-._~:@"),
                _ => Encoding::Plain,
            };
            let path = match dialect {
                Dialect::Classic => PathSegment::from_dotted_keys(name.as_bytes()).collect(),
                Dialect::Extended if name.is_empty() => Vec::new(),
                Dialect::Extended => PathSegment::from_dotted_keys(name.replace('\'', "").as_bytes()).collect(),
            };
            placeholders.push(Placeholder { before: std::mem::take(&mut pending), name: name.into(), path, encoding });
        }
        let mut template = Template {
            placeholders,
            end: pending + &constant(rest),
            escape,
            has_lines: false,
            is_whole_result: escape == Escape::Body && text.is_empty(),
            dialect,
            hides_missing: false,
            is_strict: false,
            names_tenant: false,
            single_levels: 0,
        };
        if escape == Escape::Body {
            template.detect_json();
            return Ok(template);
        }
        let sample: String =
            template.placeholders.iter().flat_map(|it| [&it.before, "1"]).chain([&*template.end]).collect();
        template.names_tenant = tenant::reserved_target(&sample).is_some();
        if let Some(target) = tenant::reserved_target(&sample).filter(|_| escape == Escape::Topic) {
            let name_end = sample.len() - tenant::split(target).map_or(0, |(_, rest)| rest.len() + 1);
            let mut end = 0;
            let precedes_end = |placeholder: &&Placeholder| {
                end += placeholder.before.len() + 1;
                end < name_end
            };
            template.single_levels = template.placeholders.iter().take_while(precedes_end).count();
        }
        template.check_rendered(sample.as_bytes(), None)?;
        Ok(template)
    }

    /// Makes the template write an empty text for a missing value, in place of `undefined`.
    pub fn hiding_missing_values(self) -> Template {
        Template { hides_missing: true, ..self }
    }

    /// Makes the template write no made-up text. A missing value is `null` in JSON. Anywhere else it is an error, and so are
    /// `null` and bytes that JSON cannot carry. Decimals and arrays are written as in JSON.
    pub fn strict(mut self) -> Template {
        for index in 0..self.placeholders.len() {
            let (earlier, later) = self.placeholders.split_at_mut(index + 1);
            let (own, after) = (&mut earlier[index], later.first_mut().map_or(&mut self.end, |next| &mut next.before));
            let opens = own.before.ends_with('"') && !own.before.ends_with("\\\"");
            let closes = after.strip_prefix('"').is_some_and(|rest| !rest.trim_start().starts_with(':'));
            if own.encoding == Encoding::InJsonString && opens && closes {
                own.before.pop();
                after.remove(0);
                own.encoding = Encoding::JsonString;
            }
        }
        Template { is_strict: true, ..self }
    }

    /// Returns the names of the placeholders in a text.
    pub fn names_in(mut text: &str) -> impl Iterator<Item = &str> {
        std::iter::from_fn(move || {
            let (_, name, after) = split_placeholder(text)?;
            text = after;
            Some(name)
        })
    }

    /// Returns the first placeholder of a body template that is inside quotes but whose value is not escaped. Through such a
    /// placeholder, a device could inject a closing quote.
    pub fn unescaped_in_quotes(text: &str) -> Option<&str> {
        let template = Template::new(text, Escape::Body).ok()?;
        template.placeholders.first().filter(|it| it.encoding == Encoding::Plain)?;
        let pieces = template.placeholders.iter().map(|it| &it.before).chain([&template.end]);
        let (mut names, mut open, mut quoted) = (Template::names_in(text), None, None);
        for piece in pieces {
            let mut previous = ' ';
            for letter in piece.chars() {
                match (letter, open) {
                    _ if previous == '\\' => {}
                    (_, Some(quote)) if letter == quote && quoted.is_some() => return quoted,
                    (_, Some(quote)) if letter == quote => open = None,
                    // An apostrophe inside a word does not start a quoted string.
                    ('\'', None) if previous.is_alphanumeric() => {}
                    ('"' | '\'', None) => open = Some(letter),
                    _ => {}
                }
                previous = if previous == '\\' { ' ' } else { letter };
            }
            quoted = quoted.or(names.next().filter(|_| open.is_some()));
        }
        None
    }

    /// Renders the template for the result of a rule, and appends the text to `out`. An error leaves `out` unchanged.
    /// The result `Value::Missing` gives a sample, with a word for each placeholder.
    #[inline]
    pub fn render(&self, result: &Value, out: &mut Vec<u8>) -> Result<(), String> {
        self.render_for(None, result, out)
    }

    /// Like [`Template::render`], for an event of the tenant `owner`. A value may give a topic the prefix of that tenant.
    pub fn render_for(&self, owner: Option<&str>, result: &Value, out: &mut Vec<u8>) -> Result<(), String> {
        if self.placeholders.is_empty() {
            if self.is_whole_result && self.is_strict {
                for_json(Cow::Borrowed(result)).map_err(|fault| fault.to_string())?.write_json(out);
            } else if self.is_whole_result {
                result.write_json(out);
            } else {
                out.extend_from_slice(self.end.as_bytes());
            }
            return Ok(());
        }
        let start = out.len();
        let filled = self.fill_placeholders(result, out).map_err(|fault| fault.to_string());
        filled.and_then(|()| Ok(self.check_rendered(&out[start..], owner)?)).inspect_err(|_| out.truncate(start))
    }

    /// Returns the typed value if the template is a single placeholder, and otherwise the rendered text.
    pub fn value<'a>(&'a self, result: &Value<'a>) -> Result<Value<'a>, String> {
        match &self.placeholders[..] {
            [] => Ok(Value::Text(self.end.as_bytes().into())),
            [only] if only.before.is_empty() && self.end.is_empty() => {
                let mut value = path::get(result, &only.path, &mut Budget::new(0)).map_err(|it| it.to_string())?;
                if self.is_strict && value != Value::Missing {
                    value.replace_missing();
                }
                Ok(value)
            }
            _ => {
                let mut text = Vec::new();
                self.render(result, &mut text).map(|()| Value::Text(text.into()))
            }
        }
    }

    fn fill_placeholders(&self, result: &Value, out: &mut Vec<u8>) -> Result<(), Fault> {
        let (start, mut longest) = (out.len(), 0);
        for (index, (placeholder, value)) in self.placeholders.iter().zip(self.placeholder_values(result)).enumerate() {
            out.extend_from_slice(placeholder.before.as_bytes());
            let at = out.len();
            match &*value? {
                Value::Null if self.is_one_value() => Value::Null.write_json(out),
                value if self.is_strict && !matches!(result, Value::Missing) => {
                    placeholder.write_strictly(value, out)?
                }
                Value::Missing if self.hides_missing => placeholder.encoding.write(&"".into(), out),
                number @ Value::Float(_) if self.dialect == Dialect::Extended => {
                    placeholder.encoding.write(&Value::Text(self.dialect.text(number)), out);
                }
                value => placeholder.encoding.write(value, out),
            }
            if index < self.single_levels && out[at..].contains(&b'/') {
                return Err(Fault::new(OTHER_TENANT));
            }
            if self.has_lines {
                // Line breaks in strings are already escaped, so any that remain are white space in a JSON value.
                out[at..].iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')).for_each(|byte| *byte = b' ');
            }
            // The longest inserted value is exempt from the size limit, so that a payload of any size can be forwarded.
            longest = longest.max(out.len() - at);
            if out.len() - start - longest > BYTES_MAX {
                return Err(Fault::new(format!("the template gives more than {BYTES_MAX} bytes")));
            }
        }
        out.extend_from_slice(self.end.as_bytes());
        Ok(())
    }

    /// Returns the value of each placeholder, with its type.
    pub fn placeholder_values<'v>(
        &'v self,
        result: &'v Value<'v>,
    ) -> impl Iterator<Item = Result<Cow<'v, Value<'v>>, Fault>> {
        let mut budget = Budget::new(0);
        // Consecutive placeholders that read the same JSON text, usually the payload, share one scan of it.
        let (mut tape, mut scanned, mut is_json) = (Tape::default(), &[][..], false);
        let values = self.placeholders.iter().map(move |placeholder| match path::descend(result, &placeholder.path) {
            (Value::Text(text), rest @ [_, ..]) => {
                if !std::ptr::eq(scanned, &**text) {
                    (scanned, is_json) = (text, path::scan_json(&mut tape, text, &mut budget)?);
                }
                let value = is_json.then(|| path::get_in_json(Json::root(text, &tape), rest, &mut budget));
                Ok::<Cow<'v, Value<'v>>, Fault>(Cow::Owned(value.transpose()?.into()))
            }
            (value, _) => Ok(Cow::Borrowed(value)),
        });
        values.map(|value| match value {
            Ok(value) if self.is_strict && matches!(*value, Value::Array(_) | Value::Object(_)) => for_json(value),
            other => other,
        })
    }

    /// Validates the whole rendered text, because inserted values that are safe alone can be unsafe in combination.
    fn check_rendered(&self, text: &[u8], owner: Option<&str>) -> Result<(), &'static str> {
        match self.escape {
            Escape::Body if self.has_placeholder_in_number() && !split_json_values(text).all(json::is_valid) => {
                Err("a value does not fit into a number of the JSON template")
            }
            Escape::UrlPath if has_dot_segment(text) => Err("the path has a segment \".\" or \"..\""),
            Escape::HeaderName if text.is_empty() || !text.iter().all(is_http_token_byte) => {
                Err("a header name is not a token")
            }
            Escape::HeaderName if is_framing_header(text) => Err("a header that frames the request cannot be set"),
            Escape::HeaderValue if text.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t') => {
                Err("a header value has a control character")
            }
            Escape::Topic if !is_topic(text) => {
                Err("the topic is empty, too long or not UTF-8, or has a wildcard or a control character")
            }
            Escape::Topic if text.starts_with(b"$") => self.check_special_topic(&String::from_utf8_lossy(text), owner),
            _ => Ok(()),
        }
    }

    /// Validates a topic that begins with `$`.
    fn check_special_topic(&self, topic: &str, owner: Option<&str>) -> Result<(), &'static str> {
        let is_own = |topic: &str| owner.and_then(|it| tenant::strip(it, topic)).is_some_and(|it| !it.starts_with('$'));
        if self.placeholders.first().is_some_and(|it| it.before.is_empty()) && !is_own(topic) {
            Err("a value would begin the topic with \"$\"")
        } else if !self.names_tenant && tenant::reserved_target(topic).is_some_and(|target| !is_own(target)) {
            Err(OTHER_TENANT)
        } else {
            Ok(())
        }
    }

    /// True for a body that is one placeholder and nothing else. There `null` is a whole JSON document.
    fn is_one_value(&self) -> bool {
        let is_alone = matches!(&self.placeholders[..], [only] if only.before.is_empty()) && self.end.is_empty();
        self.escape == Escape::Body && is_alone
    }

    fn has_placeholder_in_number(&self) -> bool {
        self.placeholders.iter().any(|it| it.encoding == Encoding::InJsonNumber)
    }

    /// Switches to JSON encodings if the template, filled with sample values, is a JSON object, array, string or series of
    /// values.
    fn detect_json(&mut self) {
        let (mut sample, mut encodings) = (String::new(), Vec::new());
        let (mut in_string, mut is_escaped) = (false, false);
        let in_number = |it: char| it.is_ascii_digit() || "+-.eE".contains(it);
        for (index, placeholder) in self.placeholders.iter().enumerate() {
            for byte in placeholder.before.bytes() {
                in_string ^= byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
            }
            sample += &placeholder.before;
            let next = self.placeholders.get(index + 1);
            let after = next.map_or(&self.end, |next| &next.before);
            let touches_next = next.is_some() && after.is_empty();
            let (encoding, value) = if in_string {
                (Encoding::InJsonString, "x")
            } else if after.trim_start().starts_with(':') {
                (Encoding::JsonKey, "\"x\"")
            } else if sample.ends_with(in_number) || touches_next || after.starts_with(in_number) {
                (Encoding::InJsonNumber, "1")
            } else {
                (Encoding::JsonValue, "1")
            };
            sample += value;
            encodings.push(encoding);
        }
        sample += &self.end;
        let values: Vec<_> = split_json_values(sample.as_bytes()).collect();
        // A placeholder alone on a line counts as JSON only if another line is an object, as in the Elasticsearch bulk API.
        let looks_like_json = values.iter().any(|value| value.starts_with(b"{"))
            || values.iter().all(|value| matches!(value, [b'[' | b'"', ..]));
        if looks_like_json && values.iter().all(|value| json::is_valid(value)) {
            self.has_lines = sample.contains('\n') && values.iter().all(|value| !value.contains(&b'\n'));
            self.placeholders.iter_mut().zip(encodings).for_each(|(it, encoding)| it.encoding = encoding);
        }
    }
}

impl Placeholder {
    fn write_strictly(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), Fault> {
        match (self.encoding, value) {
            (Encoding::JsonValue | Encoding::JsonString, Value::Missing | Value::Null) => Value::Null.write_json(out),
            (_, Value::Missing | Value::Null) => {
                return Err(Fault::new(format!("${{{}}} has no value: give it one with coalesce", self.name)));
            }
            (encoding, Value::Float(_) | Value::Array(_)) if encoding != Encoding::JsonValue => {
                encoding.write(&value.to_json().into(), out);
            }
            (Encoding::JsonValue, Value::Float(_) | Value::Array(_) | Value::Object(_)) => value.write_json(out),
            (Encoding::Plain | Encoding::Percent(_), _) => self.encoding.write(value, out),
            (encoding, _) => value.check_utf8().map(|()| encoding.write(value, out))?,
        }
        Ok(())
    }
}

impl Encoding {
    fn write(self, value: &Value, out: &mut Vec<u8>) {
        match (self, value) {
            (Encoding::Plain, _) | (Encoding::JsonValue, Value::Float(_)) => value.write_text(out),
            (Encoding::Percent(kept), _) => write_percent_encoded(&value.to_text(), kept, out),
            (Encoding::InJsonString, _) => write_escaped(&value.to_text(), out),
            (Encoding::JsonKey, Value::Text(text)) if text.starts_with(b"\"") && json::is_valid(text) => {
                out.extend_from_slice(text)
            }
            (Encoding::JsonKey | Encoding::JsonString, _) => write_quoted(&value.to_text(), out),
            (Encoding::JsonValue, Value::Text(text)) if json::is_valid(text) => out.extend_from_slice(text),
            (Encoding::JsonValue, _) => value.write_json(out),
            // Other punctuation is percent-encoded. That makes the JSON invalid, so `check_rendered` refuses the text.
            (Encoding::InJsonNumber, _) => write_percent_encoded(&value.to_text(), b"+-.", out),
        }
    }
}

/// Splits a text into JSON values, at top-level line breaks and between adjacent objects. Parts may be invalid, but not
/// empty.
fn split_json_values(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
        let end = rest.iter().enumerate().position(|(at, byte)| {
            let is_end = !in_string && depth == 0 && (*byte == b'\n' || (*byte == b'{' && at > 0 && rest[0] == b'{'));
            in_string ^= *byte == b'"' && !is_escaped;
            is_escaped = *byte == b'\\' && !is_escaped;
            match byte {
                b'{' | b'[' if !in_string => depth += 1,
                b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
                _ => {}
            }
            is_end
        });
        let value;
        (value, rest) = rest.split_at(end.unwrap_or(rest.len()));
        Some(value).filter(|value| !value.is_empty())
    })
}

/// Splits a text into the part before the first placeholder, its name, and the rest. A placeholder cannot span lines.
fn split_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    let mut from = 0;
    loop {
        let start = from + text[from..].find("${")?;
        from = start + text[start..].find(['}', '\n'])?;
        if let Some(after) = text[from..].strip_prefix('}') {
            return Some((&text[..start], &text[start + 2..from], after));
        }
    }
}

fn write_percent_encoded(text: &[u8], kept: &[u8], out: &mut Vec<u8>) {
    for byte in text {
        if byte.is_ascii_alphanumeric() || kept.contains(byte) {
            out.push(*byte);
        } else {
            append_formatted(out, format_args!("%{byte:02X}"));
        }
    }
}

/// Percent-encodes only the characters that are not allowed in an HTTP request line.
fn encode_url_constant(text: &str) -> String {
    let mut out = Vec::new();
    write_percent_encoded(text.as_bytes(), b"-._~:@/?!$&'()*+,;=%[]", &mut out);
    out.into_iter().map(char::from).collect()
}

/// Detects `.` and `..` segments in a URL path. Encoded dots count too, as some servers decode a path before resolving it.
fn has_dot_segment(target: &[u8]) -> bool {
    let path = target.split(|byte| *byte == b'?').next().unwrap_or_default();
    let forms = [".", "..", "%2e", ".%2e", "%2e.", "%2e%2e"];
    path.split(|byte| *byte == b'/')
        .any(|segment| forms.iter().any(|form| segment.eq_ignore_ascii_case(form.as_bytes())))
}

fn is_http_token_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte)
}

fn is_framing_header(name: &[u8]) -> bool {
    let normal = name.iter().map(|byte| if *byte == b'_' { b'-' } else { byte.to_ascii_lowercase() });
    FRAMING_HEADERS.iter().any(|header| normal.clone().eq(header.bytes()))
}

/// Checks a topic name. Control characters are refused, as an MQTT receiver may close the connection because of them.
fn is_topic(text: &[u8]) -> bool {
    str::from_utf8(text).is_ok_and(|it| mqtt::topic::valid_new_name(it, None))
}
