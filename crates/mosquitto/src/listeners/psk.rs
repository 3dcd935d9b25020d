//! The file of pre-shared keys. A node has one for all its listeners.

use std::collections::HashSet;

use crate::conf::{Conf, Line, decode};
use crate::conversion::{Conversion, NewFile, Place};

/// The most digits that a key of ours can have.
const KEY_DIGITS_MAX: usize = 512;

pub(super) fn convert(conf: &Conf, out: &mut Conversion) {
    let mut first: Option<(&Line, String)> = None;
    for listener in conf.listeners.iter().filter(|listener| listener.has_psk()) {
        let Some(line) = conf.access_options(listener).take("psk_file") else {
            out.refuse(&listener.place, "the listener has psk_hint but no psk_file");
            continue;
        };
        if first.as_ref().is_some_and(|(earlier, _)| earlier.value == line.value) {
            continue;
        }
        let Some(keys) = read_keys(conf, line, out) else { return };
        match &first {
            None => first = Some((line, keys)),
            Some((earlier, others)) if *others != keys => {
                let text = format!(
                    "psk_file has other keys than that of {}, and all listeners of a node share their keys",
                    earlier.place
                );
                out.refuse(&line.place, text);
            }
            Some(_) => {}
        }
    }
    if let Some((line, keys)) = first {
        out.files.insert("psk.txt".to_owned(), NewFile { bytes: keys.into_bytes(), is_secret: true });
        out.set("psk.file.path", "etc/psk.txt", Some(&line.place));
        out.plugins.insert("emqx_psk_file", true);
    }
}

/// Returns the keys of a `psk_file` in the form of our file.
fn read_keys(conf: &Conf, line: &Line, out: &mut Conversion) -> Option<String> {
    let (file, bytes) = conf.read_file(line, out)?;
    let text = decode(&Place { file: file.clone(), line: None }, &bytes, out)?;
    let (mut keys, mut identities) = ("[hex]\n".to_owned(), HashSet::new());
    for (number, text) in (1..).zip(text.split('\n')) {
        let Some((identity, key)) = text.split_once(':').filter(|_| !text.starts_with('#')) else { continue };
        let (identity, key) = (identity.trim_ascii(), key.trim_ascii());
        let place = || Place { file: file.clone(), line: Some(number) };
        let is_key = (1..=KEY_DIGITS_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_key || identity.is_empty() || identity.contains(char::is_control) {
            out.refuse(
                &place(),
                format!("the line must be an identity, a colon, and up to {KEY_DIGITS_MAX} hexadecimal digits"),
            );
            return None;
        }
        if identities.insert(identity) {
            // Mosquitto reads a key as a number, so it may have an odd number of digits.
            keys.extend([identity, if key.len() % 2 == 0 { ":" } else { ":0" }, key, "\n"]);
        } else {
            out.ignore(&place(), "an earlier line has the same identity");
        }
    }
    Some(keys)
}
