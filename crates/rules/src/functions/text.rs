//! Functions of texts. Lengths and positions count grapheme clusters; searches compare bytes.

use std::borrow::Cow;
use std::ops::Range;

use memchr::memmem;
use unicode_segmentation::UnicodeSegmentation;

use super::call::{Call, CallResult, Preparation, rows};
use super::convert::flatten_to_text;
use super::format::sprintf;
use super::unescape::unescape;
use crate::fault::Fault;
use crate::pattern::Pattern;
use crate::value::{Text, VALUE_BYTES, Value};

rows! {
    "lower(text)": "In lower case.", "lower('ÖL')" => r#""öl""#, |call| Ok(call.str(0)?.chars().flat_map(char::to_lowercase).collect::<String>().into());
    "upper(text)": "In upper case.", "upper('Maß')" => r#""MASS""#, |call| Ok(call.str(0)?.to_uppercase().into());
    "trim(text)": "Without white space at the ends.", "trim(' on ')" => r#""on""#, |call| trim(call, Side::Both);
    "ltrim(text)": "Without white space at the start.", "ltrim(' on ')" => r#""on ""#, |call| trim(call, Side::Leading);
    "rtrim(text)": "Without white space at the end.", "rtrim(' on ')" => r#"" on""#, |call| trim(call, Side::Trailing);
    "rtrim(text, characters)": "Without these characters at the end.", "rtrim('18.500', '0.')" => r#""18.5""#, trim_characters;
    "rm_prefix(text, prefix)": "Without the prefix, if it has it.", "rm_prefix('plant/3', 'plant/')" => r#""3""#, remove_prefix;
    "strlen(text)": "The number of characters as a reader sees them.", "strlen('21°C')" => "4", |call| Ok(call.str(0)?.graphemes(true).count().into());
    "reverse(text)": "The characters in reverse order.", "reverse('21°C')" => r#""C°12""#,
        |call| Ok(call.str(0)?.graphemes(true).rev().collect::<String>().into());
    "substr(text, from[, n])": "Up to n characters from a position, which counts **from 0**.", "substr('pump-17', 5, 2)" => r#""17""#, substr;
    "ascii(text)": "The first byte.", "ascii('Z')" => "90",
        |call| call.bytes(0)?.first().map(|byte| Value::Int((*byte).into())).ok_or_else(|| Fault::new("the text is empty"));
    "concat(a, b)": "Two texts joined, as by `+`.", "concat('pump', '-17')" => r#""pump-17""#, |call| Ok([call.text(0)?, call.text(1)?].concat().into());
    "concat(array)": "The texts of all elements, joined.", "concat(['pump-', 17])" => r#""pump-17""#, |call| join(call, b"", call.array(0)?);
    "join_to_string(array)": "The same with `, ` between them.", "join_to_string([7, 'x'])" => r#""7, x""#, |call| join(call, b", ", call.array(0)?);
    "join_to_string(separator, array)": "The same with this separator.", "join_to_string('/', [7, 2.5])" => r#""7/2.5""#,
        |call| join(call, call.bytes(0)?, call.array(1)?);
    "unescape(text)": r"Replaces the escapes of C, such as `\n`, `\t` and `\x41`.", r"unescape('\x41\tB')" => r#""A\tB""#, |call| unescape(call.str(0)?).map(Value::from);
    "split(text, separator)": "The parts that are not empty.", "split('x;;y;z', ';')" => r#"["x","y","z"]"#, |call| split(call, (Side::Both, EmptyParts::Drop));
    "split(text, separator, how)":
        "`'notrim'` keeps empty parts. `'leading'` and `'trailing'` split at the first or last separator only. `'leading_notrim'` and `'trailing_notrim'` do both.",
        "split('x;y;z', ';', 'leading')" => r#"["x","y;z"]"#, |call| split(call, call.choice(2, &SPLITS)?);
    "tokens(text, separators[, how])": "The parts between any of the ASCII separators. With `'nocrlf'`, line ends separate too.",
        "tokens('x=1; y=2', '=; ')" => r#"["x","1","y","2"]"#, tokens;
    "find(text, part[, which])": "The text from the first match on, or with `'trailing'` from the last. Empty without a match.",
        "find('fw.1.bin', '.', 'trailing')" => r#"".bin""#, find;
    "replace(text, old, new[, which])": "Replaces `'all'` matches (the default), the `'leading'` or the `'trailing'` one.",
        "replace('x/y/z', '/', '.')" => r#""x.y.z""#, replace;
    "pad(text, n[, side[, character]])": "Fills up to n characters at the side `'trailing'` (the default), `'leading'` or `'both'`.",
        "pad('17', 4, 'leading', '0')" => r#""0017""#, pad;
    "regex_match(text, pattern)" [Preparation::Pattern]: "Whether a [regular expression](#regular-expressions) matches anywhere.",
        r"regex_match('pump-17', '-\d+$')" => "true", |call| Ok(compiled_pattern(call)?.is_match(&flatten_to_text(call.value(0))?, call.budget)?.into());
    "regex_replace(text, pattern, new)" [Preparation::Pattern]: r"Replaces all matches. In the new text, `&` is the match, and `\1` or `\g{1}` a group.",
        r"regex_replace('pump-17', '(.+)-(.+)', '\2/\1')" => r#""17/pump""#,
        |call| Ok(compiled_pattern(call)?.replace_all(&flatten_to_text(call.value(0))?, &flatten_to_text(call.value(2))?, call.budget)?.into());
    "regex_extract(text, pattern)" [Preparation::Pattern]: "The groups of the first match. Empty without a match.",
        r"regex_extract('pump-17', '(\w+)-(\d+)')" => r#"["pump","17"]"#, regex_extract;
    "sprintf(format, ...)": "Formats as Erlang's `io:format` does: `~s` a text, `~b` an integer, `~.2f` a decimal, `~p` any value.",
        "sprintf('~s: ~.1f V', 'cell', 3.25)" => r#""cell: 3.3 V""#, |call| sprintf(call.bytes(0)?, &call.arguments[1..], call.budget);
    "sprintf_s(format, array)": "The same with the values in an array.", "sprintf_s('~2..0b:~2.16.0B', [7, 10])" => r#""07:0A""#,
        |call| sprintf(call.bytes(0)?, call.array(1)?, call.budget);
}

/// The side of a text on which a function works. A search with `Both` finds all matches.
#[derive(Clone, Copy, PartialEq)]
enum Side {
    Leading,
    Trailing,
    Both,
}

#[derive(Clone, Copy, PartialEq)]
enum EmptyParts {
    Keep,
    Drop,
}

const SPLITS: [(&str, (Side, EmptyParts)); 5] = [
    ("notrim", (Side::Both, EmptyParts::Keep)),
    ("leading", (Side::Leading, EmptyParts::Drop)),
    ("trailing", (Side::Trailing, EmptyParts::Drop)),
    ("leading_notrim", (Side::Leading, EmptyParts::Keep)),
    ("trailing_notrim", (Side::Trailing, EmptyParts::Keep)),
];

fn trim<'r>(call: &Call<'r, '_>, side: Side) -> CallResult<'r> {
    // Unicode's Pattern_White_Space, which lacks the no-break space.
    let is_blank = |it| matches!(it, '\t'..='\r' | ' ' | '\u{85}' | '\u{200E}' | '\u{200F}' | '\u{2028}' | '\u{2029}');
    let text = call.str(0)?;
    let text = if side == Side::Leading { text } else { text.trim_end_matches(is_blank) };
    let kept = if side == Side::Trailing { text } else { text.trim_start_matches(is_blank) };
    Ok(call.substring(text.len() - kept.len()..text.len()))
}

fn trim_characters<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let mut characters: Vec<char> = call.str(1)?.chars().collect();
    characters.sort_unstable();
    Ok(call.substring(0..call.str(0)?.trim_end_matches(|it| characters.binary_search(&it).is_ok()).len()))
}

fn remove_prefix<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let (text, prefix) = (call.bytes(0)?, call.bytes(1)?);
    Ok(call.substring(if text.starts_with(prefix) { prefix.len() } else { 0 }..text.len()))
}

fn join(call: &Call, separator: &[u8], items: &[Value]) -> CallResult<'static> {
    call.budget.check_bytes(items.len().saturating_mul(separator.len()))?;
    Ok(items.iter().map(|item| call.dialect.text(item)).collect::<Vec<Text>>().join(separator).into())
}

fn regex_extract<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let groups = compiled_pattern(call)?.first_groups(&flatten_to_text(call.value(0))?, call.budget)?;
    Ok(Value::array(groups.into_iter().map(Value::from)))
}

fn substr<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let bytes = call.bytes(0)?;
    // Use only the valid UTF-8 prefix, because binary data may follow the characters that are counted.
    let text = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let skip = |start: usize, count: usize| {
        let mut ends = text[start..].grapheme_indices(true).map(|(at, _)| start + at).chain([text.len()]);
        ends.nth(count).map_or_else(|| call.str(0).map(str::len), Ok)
    };
    let start = skip(0, call.non_negative_int(1)?)?;
    Ok(call.substring(start..if call.has_argument(2) { skip(start, call.non_negative_int(2)?)? } else { bytes.len() }))
}

/// Returns the ranges between the matches of a separator. An empty separator never matches.
fn split_ranges(text: &[u8], separator: &[u8], side: Side) -> impl Iterator<Item = Range<usize>> {
    let mut next = Some(0);
    std::iter::from_fn(move || {
        let start = next?;
        let found = match side {
            _ if separator.is_empty() => None,
            Side::Leading | Side::Trailing if start > 0 => None,
            Side::Trailing => memmem::rfind(text, separator),
            _ => memmem::find(&text[start..], separator).map(|at| start + at),
        };
        next = found.map(|at| at + separator.len());
        Some(start..found.unwrap_or(text.len()))
    })
}

fn array_of_parts<'r>(call: &Call<'r, '_>, parts: impl Iterator<Item = Range<usize>>) -> CallResult<'r> {
    let items = parts
        .enumerate()
        .map(|(index, part)| call.budget.check_bytes(index * VALUE_BYTES).map(|()| call.substring(part)));
    items.collect::<Result<_, _>>().map(Value::Array)
}

fn split<'r>(call: &Call<'r, '_>, (side, empty): (Side, EmptyParts)) -> CallResult<'r> {
    array_of_parts(
        call,
        split_ranges(call.bytes(0)?, call.bytes(1)?, side).filter(|part| empty == EmptyParts::Keep || !part.is_empty()),
    )
}

fn tokens<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let text = call.bytes(0)?;
    let at_line_ends = call.has_argument(2) && call.choice(2, &[("nocrlf", true)])?;
    let mut is_separator = [false; 256];
    call.bytes(1)?.iter().for_each(|byte| is_separator[usize::from(*byte)] = true);
    let separates = |at: &usize| match text.split_at(*at) {
        (_, []) => true,
        (_, [b'\r' | b'\n', ..]) if at_line_ends => true,
        // CR LF counts as one character, so neither CR nor LF as a separator matches it.
        (_, [b'\r', b'\n', ..]) | ([.., b'\r'], [b'\n', ..]) => false,
        (_, [byte, ..]) => is_separator[usize::from(*byte)],
    };
    let parts = (0..=text.len()).filter(separates).scan(0, |start, end| Some(std::mem::replace(start, end + 1)..end));
    array_of_parts(call, parts.filter(|part| !part.is_empty()))
}

fn find<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let (text, part) = (call.bytes(0)?, call.bytes(1)?);
    let start = match call.choice(2, &[("leading", Side::Leading), ("trailing", Side::Trailing)])? {
        Side::Trailing if !part.is_empty() => memmem::rfind(text, part),
        _ => memmem::find(text, part),
    };
    Ok(call.substring(start.unwrap_or(text.len())..text.len()))
}

fn replace<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let (text, old, new) = (call.bytes(0)?, call.bytes(1)?, call.bytes(2)?);
    let side = call.choice(3, &[("all", Side::Both), ("leading", Side::Leading), ("trailing", Side::Trailing)])?;
    let mut out = Vec::with_capacity(text.len());
    for part in split_ranges(text, old, side) {
        if part.start > 0 {
            call.budget.check_bytes(out.len() + new.len())?;
            out.extend_from_slice(new);
        }
        out.extend_from_slice(&text[part]);
    }
    Ok(out.into())
}

fn pad<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let (text, filler) = (call.str(0)?, if call.has_argument(3) { call.str(3)? } else { " " });
    let missing = usize::try_from(call.int(1)?).unwrap_or(0).saturating_sub(text.graphemes(true).count());
    let before = call.choice(2, &[("trailing", 0), ("leading", missing), ("both", missing / 2)])?;
    call.budget.check_bytes(missing.saturating_mul(filler.len()))?;
    Ok([&filler.repeat(before), text, &filler.repeat(missing - before)].concat().into())
}

/// Returns the pattern that the compiler has prepared, or compiles the second argument.
fn compiled_pattern<'c>(call: &mut Call<'_, 'c>) -> Result<Cow<'c, Pattern>, Fault> {
    if let Some(pattern) = call.pattern {
        return Ok(Cow::Borrowed(pattern));
    }
    let pattern = Pattern::new(&flatten_to_text(call.value(1))?)?;
    call.budget.spend_steps(pattern.cost())?;
    Ok(Cow::Owned(pattern))
}
