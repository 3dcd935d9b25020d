//! Uploaded files in the form `multipart/form-data` (RFC 7578).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use management::transfer::spool::{CHUNK_BYTES, Source, Spool};

/// A file of a form.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Upload<'a> {
    /// The name as the client has sent it. It may have directories.
    pub name: String,
    pub bytes: &'a [u8],
}

/// Maximum length of a boundary (RFC 2046 §5.1.1). It also limits the time of a search.
const BOUNDARY_BYTES_MAX: usize = 70;

/// Returns the first part that has a file name.
pub(super) fn first_file<'a>(content_type: &str, body: &'a [u8]) -> Result<Upload<'a>, &'static str> {
    let is_form = content_type.get(..19).is_some_and(|name| name.eq_ignore_ascii_case("multipart/form-data"));
    let boundary = parameter(content_type, "boundary").filter(|it| is_form && it.len() <= BOUNDARY_BYTES_MAX);
    let delimiter = format!("\r\n--{}", boundary.ok_or("the body must be multipart/form-data with a boundary")?);
    let incomplete = "the form is incomplete";
    // The first delimiter needs no line end in front of it.
    let (_, mut rest) = split_once(body, delimiter.trim_start().as_bytes()).ok_or(incomplete)?;
    while !rest.starts_with(b"--") {
        let (part, further) = split_once(rest, delimiter.as_bytes()).ok_or(incomplete)?;
        let (head, bytes) = split_once(part, b"\r\n\r\n").ok_or(incomplete)?;
        let is_disposition = |line: &&str| line.to_ascii_lowercase().starts_with("content-disposition:");
        let head = String::from_utf8_lossy(head);
        if let Some(name) = head.lines().find(is_disposition).and_then(|line| parameter(line, "filename")) {
            return Ok(Upload { name: name.to_owned(), bytes });
        }
        rest = further;
    }
    Err("the form has no file")
}

/// Returns the name of the file in a form of more than [`CHUNK_BYTES`], and a copy of it in `dir`. The other parts have to be in
/// the two ends of the form. This blocks.
pub(super) fn large_file(content_type: &str, mut form: &File, dir: &std::path::Path) -> io::Result<(String, Source)> {
    let (mut ends, gap) = (vec![0; CHUNK_BYTES], form.metadata()?.len().saturating_sub(CHUNK_BYTES as u64));
    let (head, tail) = ends.split_at_mut(CHUNK_BYTES / 2);
    form.read_exact_at(head, 0).and_then(|()| form.read_exact_at(tail, head.len() as u64 + gap))?;
    let Upload { name, bytes } = first_file(content_type, &ends).map_err(io::Error::other)?;
    let start = bytes.as_ptr().addr() - ends.as_ptr().addr();
    if !(start..start + bytes.len()).contains(&(CHUNK_BYTES / 2)) {
        return Err(io::Error::other("the file must be the largest part of the form"));
    }
    io::Seek::seek(&mut form, io::SeekFrom::Start(start as u64))?;
    let mut content = io::Read::take(form, bytes.len() as u64 + gap);
    Ok((name, Spool::fill(dir, |out| io::copy(&mut content, out).map(drop))?))
}

/// Returns a parameter of a header, without its quotes.
fn parameter<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    let mut is_quoted = false;
    let is_separator = |c: char| {
        is_quoted ^= c == '"';
        c == ';' && !is_quoted
    };
    let mut pairs = header.split(is_separator).filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim().trim_matches('"'))
}

fn split_once<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = bytes.windows(separator.len()).position(|window| window == separator)?;
    Some((&bytes[..at], &bytes[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TYPE: &str = "multipart/form-data; charset=utf-8; boundary=\"xyz\"";
    const FORM: &[u8] = b"--xyz\r\nContent-Disposition: form-data; name=\"note\"\r\n\r\nhello\r\n\
        --xyz\r\ncontent-disposition: form-data; name=\"filename\"; filename=\"a;b.csv\"\r\nContent-Type: text/csv\r\n\r\n\
        a,b\r\n\r\n\xff--xyz\r\n--xyz--\r\n";

    #[test]
    fn the_first_file_is_found_behind_other_fields() {
        assert_eq!(first_file(TYPE, FORM), Ok(Upload { name: "a;b.csv".into(), bytes: b"a,b\r\n\r\n\xff--xyz" }));
        assert!(first_file("application/json; boundary=xyz", FORM).is_err());
        assert_eq!(first_file(TYPE, b"--xyz--\r\n"), Err("the form has no file"));
        assert_eq!(first_file(TYPE, &FORM[..FORM.len() - 10]), Err("the form is incomplete"));
    }

    #[test]
    fn no_damaged_form_causes_a_panic() {
        let mut seed = 0x9E37_79B9_usize;
        let mut below = |end: usize| {
            seed = seed.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            (seed >> 8) % end
        };
        for _ in 0..5_000 {
            let mut form = FORM[..=below(FORM.len())].to_vec();
            form.extend(&FORM[below(FORM.len())..]);
            let at = below(form.len());
            form[at] = FORM[below(FORM.len())];
            let _ = first_file(&TYPE[..=below(TYPE.len())], &form);
            let _ = first_file(TYPE, &form);
        }
    }
}
