//! Pre-shared keys (`etc/psk.txt` of the plugin `emqx_psk_file`).

use std::collections::HashMap;
use std::path::Path;

use config::Psk;
use config::text_file;

use super::error::TlsError;

/// Maximum length of a key.
const KEY_BYTES_MAX: usize = 256;

/// Keys by identity.
pub struct Keys(HashMap<Vec<u8>, Vec<u8>>);

impl Keys {
    /// Reads lines of the form `IDENTITY:KEY`. The key is the text itself, as in EMQ X: `1234` has four bytes. If the file is
    /// missing, there are no keys, and the log file has a warning.
    pub fn read(psk: &Psk) -> Result<Keys, TlsError> {
        if !psk.is_loaded {
            return Ok(Keys(HashMap::new()));
        }
        if !psk.file.exists() {
            tracing::warn!(file = %psk.file.display(), "psk_ciphers are set, and there is no file of keys");
            return Ok(Keys(HashMap::new()));
        }
        let text = text_file::read(&psk.file, Some('#'));
        let text = text.map_err(|why| TlsError::File { path: psk.file.clone(), cause: why.to_string() })?;
        Keys::parse(&text, &psk.delimiter, &psk.file)
    }

    fn parse(text: &str, delimiter: &str, path: &Path) -> Result<Keys, TlsError> {
        let mut keys = HashMap::new();
        for (at, line) in text.lines().enumerate() {
            let line = line.trim_end();
            if line.trim_start().is_empty() {
                continue;
            }
            let wrong = |cause: &str| {
                let cause = format!("line {}: {cause}", at + 1);
                Err(TlsError::file(path, cause))
            };
            match line.split_once(delimiter) {
                // A comment. Lines with a delimiter are keys, as an identity may begin with `#`.
                None if line.starts_with('#') => continue,
                None => return wrong(&format!("no \"{delimiter}\" between identity and key")),
                Some((_, "")) => return wrong("the key is empty"),
                Some((_, key)) if key.len() > KEY_BYTES_MAX => {
                    return wrong(&format!("the key is longer than {KEY_BYTES_MAX} bytes"));
                }
                Some((identity, key)) => keys.insert(identity.into(), key.into()),
            };
        }
        Ok(Keys(keys))
    }

    /// Copies the key of an identity into `buffer` and returns its length; 0 if there is none.
    pub(crate) fn key(&self, identity: &[u8], buffer: &mut [u8]) -> usize {
        let Some(key) = self.0.get(identity) else { return 0 };
        let Some(buffer) = buffer.get_mut(..key.len()) else { return 0 };
        buffer.copy_from_slice(key);
        key.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_consist_of_an_identity_and_a_key() {
        let parse = |text, delimiter| Keys::parse(text, delimiter, Path::new("psk.txt"));
        let keys = parse("# keys\npump 1:1234\r\n\n\nvalve:a:b\n", ":").expect("good lines");
        let mut buffer = [0; KEY_BYTES_MAX];
        assert_eq!((keys.key(b"pump 1", &mut buffer), &buffer[..4]), (4, b"1234".as_slice()));
        assert_eq!((keys.key(b"valve", &mut buffer), &buffer[..3]), (3, b"a:b".as_slice()));
        assert_eq!(keys.key(b"pump", &mut buffer), 0);
        assert_eq!(keys.key(b"valve", &mut [0; 2]), 0);
        assert_eq!(parse("a=b", "=").expect("another delimiter").key(b"a", &mut buffer), 1);
        let long = format!("x:{}", "k".repeat(KEY_BYTES_MAX + 1));
        for (text, cause) in
            [("a:1\nb", "line 2: no \":\""), ("a:", "line 1: the key is empty"), (&long, "longer")]
        {
            let why = parse(text, ":").err().expect("refused").to_string();
            assert!(why.contains(cause) && why.contains("psk.txt"), "{why}");
        }
    }
}
