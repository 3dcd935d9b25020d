//! Decodes the percent-encoding of URLs, such as `%40`.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// Keeps a `%` that is not followed by two hexadecimal digits. `None` if the result is not UTF-8.
pub fn decode(text: &str) -> Option<String> {
    percent_decode_str(text).decode_utf8().ok().map(Cow::into_owned)
}

/// Like [`decode`], but replaces bytes that are not UTF-8.
pub fn decode_lossy(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Decodes a name or value of a form, in which `+` is a space.
pub fn decode_form(text: &str) -> String {
    decode_lossy(&text.replace('+', " "))
}

/// `None` if a `%` is not followed by two hexadecimal digits.
pub fn decode_strict(text: &str) -> Option<Vec<u8>> {
    let is_escape =
        |rest: &str| rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    text.split('%').skip(1).all(is_escape).then(|| percent_decode_str(text).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_strict_decoder_refuses_a_bad_escape() {
        assert_eq!(decode_strict("a%2fb%C3%A9+").as_deref(), Some("a/bé+".as_bytes()));
        assert_eq!(decode_form("a+%C3%A9%2B"), "a é+");
        for bad in ["%", "%4", "%+4", "%zz", "100%é"] {
            assert_eq!((decode(bad).as_deref(), decode_strict(bad)), (Some(bad), None));
        }
        assert_eq!((decode("%ff"), &*decode_lossy("%ff")), (None, "\u{fffd}"));
    }
}
