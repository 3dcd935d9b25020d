//! Pre-shared keys (`etc/psk.txt` of the plugin `emqx_psk_file`).
//!
//! A line is `IDENTITY:KEY`. As in EMQ X, the key is the literal bytes: `1234` has four bytes. A prefix for hexadecimal
//! would be ambiguous with such keys, so the lines `[hex]` and `[raw]` choose the encoding of the keys that follow.

use std::collections::HashMap;

use config::Psk;
use config::text_file::{self, Comments};

use super::error::TlsError;

/// Maximum length of a key.
const KEY_BYTES_MAX: usize = 256;
/// Maximum number of invalid lines that are reported.
const FAULTS_MAX: usize = 20;

/// Keys by identity.
#[derive(Default)]
pub struct PreSharedKeys {
    keys: HashMap<Vec<u8>, Vec<u8>>,
    /// The line number and cause for each skipped line. The text of a line is never included, as it may be a key.
    pub faults: Vec<String>,
}

#[derive(Clone, Copy)]
enum KeyEncoding {
    Raw,
    Hex,
}

impl PreSharedKeys {
    /// Reads the file. If it is missing, there are no keys, and the log file has a warning.
    pub fn read(psk: &Psk) -> Result<PreSharedKeys, TlsError> {
        if !psk.is_loaded {
            return Ok(PreSharedKeys::default());
        }
        if !psk.file.exists() {
            tracing::warn!(file = %psk.file.display(), "psk_ciphers are set, and there is no file of keys");
            return Ok(PreSharedKeys::default());
        }
        let bytes = std::fs::read(&psk.file).map_err(|why| TlsError::file(&psk.file, why))?;
        PreSharedKeys::parse(&bytes, &psk.delimiter).map_err(|why| TlsError::file(&psk.file, why))
    }

    fn parse(file: &[u8], delimiter: &str) -> Result<PreSharedKeys, String> {
        let text = text_file::decode_keeping_line_ends(file, Comments::None);
        let bytes = match &text {
            Ok(text) => text.as_bytes(),
            // A key may have any bytes, but no identity begins with a zero, as UTF-16 without a mark does.
            Err(why) if file.iter().take(2).any(|byte| *byte == 0) => return Err(why.clone()),
            Err(_) => file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file),
        };
        let (mut all, mut form) = (PreSharedKeys::default(), KeyEncoding::Raw);
        // A key may contain a carriage return, so that ends lines only in a file of text that has no line feed.
        let line_end = if text.is_ok() && !bytes.contains(&b'\n') { b'\r' } else { b'\n' };
        for (number, line) in (1_usize..).zip(bytes.split(|byte| *byte == line_end)) {
            // Trailing white space in a text line is a mistake and is removed. In a binary line it belongs to the key.
            let binary = line.strip_suffix(b"\r").unwrap_or(line);
            match str::from_utf8(line).map_or(binary, |text| text.trim_end().as_bytes()) {
                b"" => {}
                b"[hex]" => form = KeyEncoding::Hex,
                b"[raw]" => form = KeyEncoding::Raw,
                line => match parse_key_line(line, delimiter, form) {
                    Ok((identity, key)) => drop(all.keys.insert(identity.into(), key)),
                    // A line that begins with `#` is a comment only if it is not a valid key line, because an identity may
                    // begin with `#`.
                    Err(_) if line.starts_with(b"#") => {}
                    Err(cause) if all.faults.len() < FAULTS_MAX => all.faults.push(format!("line {number}: {cause}")),
                    Err(_) => {}
                },
            }
        }
        Ok(all)
    }

    /// Copies the key of an identity into `buffer` and returns its length; 0 if there is none.
    pub(crate) fn copy_key_into(&self, identity: &[u8], buffer: &mut [u8]) -> usize {
        let Some(key) = self.keys.get(identity) else { return 0 };
        let Some(buffer) = buffer.get_mut(..key.len()) else { return 0 };
        buffer.copy_from_slice(key);
        key.len()
    }
}

/// Returns the identity and the key of a line.
fn parse_key_line<'a>(line: &'a [u8], delimiter: &str, form: KeyEncoding) -> Result<(&'a [u8], Vec<u8>), String> {
    let mut places = (0..line.len()).filter(|at| line[*at..].starts_with(delimiter.as_bytes()));
    // Split a raw line at the first delimiter, as the key may contain more. Split a hexadecimal line at the last delimiter,
    // so that the identity may contain it, as in `urn:imei:1`.
    let at = match form {
        KeyEncoding::Raw => places.next(),
        KeyEncoding::Hex => places.next_back(),
    };
    let at = at.ok_or_else(|| format!("no \"{delimiter}\" between identity and key"))?;
    let (identity, written) = (&line[..at], &line[at + delimiter.len()..]);
    let key = match form {
        KeyEncoding::Raw => written.to_vec(),
        KeyEncoding::Hex => {
            hex::decode(written.trim_ascii()).map_err(|_| "the key is not pairs of hexadecimal digits")?
        }
    };
    match key.len() {
        0 => Err("the key is empty".into()),
        1..=KEY_BYTES_MAX => Ok((identity, key)),
        _ => Err(format!("the key is longer than {KEY_BYTES_MAX} bytes")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(keys: &PreSharedKeys, identity: &str) -> Vec<u8> {
        let mut buffer = [0; KEY_BYTES_MAX];
        let length = keys.copy_key_into(identity.as_bytes(), &mut buffer);
        buffer[..length].to_vec()
    }

    #[test]
    fn a_key_of_text_means_the_same_in_every_encoding_and_beside_binary_keys() {
        let text = "# keys\npump 1:1234 \r\n\n\nvalve:a:b\n#7:0x12\nfan:hex:\u{e9}\n";
        let utf16: Vec<u8> = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        assert!(PreSharedKeys::parse(&utf16[2..], ":").is_err_and(|why| why.ends_with("Save the file as UTF-8")));
        let with_binary = ["\u{feff}".as_bytes(), text.as_bytes(), b"other:\xff\n"].concat();
        for file in [text.as_bytes(), text.replace('\n', "\r").as_bytes(), &utf16, &with_binary] {
            let keys = PreSharedKeys::parse(file, ":").unwrap();
            let found = ["pump 1", "valve", "#7", "fan", "pump"].map(|identity| key(&keys, identity));
            assert_eq!(found, ["1234", "a:b", "0x12", "hex:\u{e9}", ""].map(|it| it.as_bytes().to_vec()));
            assert!(keys.faults.is_empty() && keys.copy_key_into(b"valve", &mut [0; 2]) == 0);
        }
        assert_eq!(key(&PreSharedKeys::parse(b"a=>b", "=>").unwrap(), "a"), b"b");
    }

    #[test]
    fn a_key_may_be_any_bytes_raw_or_in_hexadecimal() {
        let file = b"raw:\xff\0:\r\x80 \ndos:\xfe\t\r\n[hex]\nurn:imei:1:000aFF0d\n# a: b\n[raw]\ntext:00\n";
        let keys = PreSharedKeys::parse(file, ":").unwrap();
        assert_eq!(key(&keys, "raw"), b"\xff\0:\r\x80 ");
        assert_eq!(key(&keys, "dos"), b"\xfe\t");
        assert_eq!(key(&keys, "urn:imei:1"), b"\0\n\xff\r");
        assert_eq!((key(&keys, "text"), keys.faults), (b"00".to_vec(), vec![]));
    }

    #[test]
    fn a_carriage_return_inside_a_key_of_text_belongs_to_the_key() {
        for file in ["a:A\rB\nb:2\n", "a:A\rB\r\nb:2\r\n"] {
            let keys = PreSharedKeys::parse(file.as_bytes(), ":").unwrap();
            assert_eq!((key(&keys, "a"), key(&keys, "b"), keys.faults), (b"A\rB".to_vec(), b"2".to_vec(), vec![]));
        }
    }

    #[test]
    fn an_invalid_line_is_named_without_its_text_and_the_others_count() {
        let file = format!("a:1\nsecret\nb:\nc:{}\n[hex]\nd:123\ne:+1\nf:31\n", "k".repeat(KEY_BYTES_MAX + 1));
        let keys = PreSharedKeys::parse(file.as_bytes(), ":").unwrap();
        assert_eq!(["a", "c", "d", "f"].map(|identity| key(&keys, identity).len()), [1, 0, 0, 1]);
        let faults = [
            "line 2: no \":\" between identity and key",
            "line 3: the key is empty",
            "line 4: the key is longer than 256 bytes",
            "line 6: the key is not pairs of hexadecimal digits",
            "line 7: the key is not pairs of hexadecimal digits",
        ];
        assert_eq!(keys.faults, faults);
    }
}
