//! Types of values, and the parsers for them.
//!
//! The error messages are those of the configuration tool of EMQ X 4.4.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use crate::table::Kind;

/// Address of a listener.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ListenAddress {
    /// An address and a port. A port alone means `0.0.0.0:port`.
    Socket(SocketAddr),
    /// The absolute path of a Unix socket.
    Path(PathBuf),
}

impl ListenAddress {
    /// Returns the port; 0 for a path.
    pub fn port(&self) -> u16 {
        match self {
            ListenAddress::Socket(address) => address.port(),
            ListenAddress::Path(_) => 0,
        }
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ListenAddress::Socket(address) => address.fmt(f),
            ListenAddress::Path(path) => path.display().fmt(f),
        }
    }
}

/// A limit of bytes or messages in a time, such as `100KB,10s` or `10,1m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// Maximum number of bytes or messages.
    pub amount: u64,
    /// The period to which `amount` applies.
    pub per: Duration,
}

/// A text that is never shown, not even by `{:?}`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Wraps `text` so that it is never printed.
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the text.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("******")
    }
}

/// Checks that `text` is a value of `kind`.
///
/// # Errors
/// A sentence with the reason.
pub(crate) fn check(kind: Kind, text: &str) -> Result<(), String> {
    match kind {
        Kind::Atom | Kind::Text | Kind::File => Ok(()),
        Kind::Flag => flag(text).map(|_| ()),
        Kind::Boolean => one_of(&["true", "false"], text),
        Kind::OneOf(words) => one_of(words, text),
        Kind::Integer => integer(text).map(|_| ()),
        Kind::Float => float(text).map(|_| ()),
        Kind::Duration | Kind::Seconds => duration(text).map(|_| ()),
        Kind::ByteSize => byte_size(text).map(|_| ()),
        Kind::Percent => percent(text).map(|_| ()),
        Kind::Listen => parse_listen_address(text).map(|_| ()),
        Kind::IntegerOrDuration => {
            if integer(text).is_ok() {
                return Ok(());
            }
            duration(text).map(|_| ())
        }
        Kind::IntegerOr(words) => {
            if one_of(words, text).is_ok() {
                return Ok(());
            }
            integer(text).map(|_| ())
        }
        // EMQ X accepts any atom here, but only the listed words have a meaning.
        Kind::ByteSizeOr(words) | Kind::DurationOr(words) if words.contains(&text) => Ok(()),
        Kind::ByteSizeOr(_) => byte_size(text).map(|_| ()),
        Kind::DurationOr(_) => duration(text).map(|_| ()),
        Kind::Server => Ok(()),
    }
}

/// Parses `on` or `off`.
///
/// # Errors
/// A message with the reason, as for all parsers in this file.
pub(crate) fn flag(text: &str) -> Result<bool, String> {
    one_of(&["on", "off"], text)?;
    Ok(text == "on")
}

/// Checks that `text` is one of `words`.
pub(crate) fn one_of(words: &[&str], text: &str) -> Result<(), String> {
    if words.contains(&text) {
        return Ok(());
    }
    Err(format!("\"{text}\" is not a valid enum value, acceptable values are: {}", words.join(", ")))
}

/// Parses a whole number. A number that does not fit into 64 bits saturates.
pub(crate) fn integer(text: &str) -> Result<i64, String> {
    let (negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    if !all_digits(digits) {
        return Err(format!("\"{text}\" is not a whole number"));
    }
    let magnitude = digits.parse::<i64>().unwrap_or(i64::MAX);
    Ok(if negative { -magnitude } else { magnitude })
}

/// Parses a whole number that must fit into its type.
pub(crate) fn number<T: TryFrom<i64>>(text: &str) -> Result<T, String> {
    T::try_from(integer(text)?).map_err(|_| "is out of range".to_owned())
}

/// Validates an integer setting: returns an error message if the value is outside `MIN..=MAX`.
pub(crate) fn check_between<const MIN: i64, const MAX: i64>(text: &str) -> Option<String> {
    (!(MIN..=MAX).contains(&integer(text).ok()?)).then(|| format!("must be {MIN} to {MAX}"))
}

/// Validates an integer setting: returns an error message if the value is negative.
pub(crate) fn check_not_negative(text: &str) -> Option<String> {
    (integer(text).ok()? < 0).then(|| "must not be negative".to_owned())
}

/// Parses a decimal fraction or a whole number.
pub(crate) fn float(text: &str) -> Result<f64, String> {
    let number = text.strip_prefix(['-', '+']).unwrap_or(text);
    let plain = match number.split_once('.') {
        Some((whole, fraction)) => all_digits(whole) && all_digits(fraction),
        None => all_digits(number),
    };
    match text.parse::<f64>() {
        Ok(value) if plain => Ok(value),
        _ => Err(format!("\"{text}\" is not a number")),
    }
}

/// Parses a sum of numbers with units (`f`ortnight, `w`, `d`, `h`, `m`, `s`, `ms`). The result is rounded up to milliseconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    let bad = || format!("Invalid duration value: {text}");
    let mut rest = text;
    let mut total_ms = 0.0_f64;
    if rest.is_empty() {
        return Err(bad());
    }
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(bad)?;
        let (number, tail) = rest.split_at(end);
        let legal = match number.split_once('.') {
            Some((whole, fraction)) => (whole.is_empty() || all_digits(whole)) && all_digits(fraction),
            None => all_digits(number) && !number.starts_with('0'),
        };
        if !legal {
            return Err(bad());
        }
        let lower: [u8; 2] = [0, 1].map(|i| tail.as_bytes().get(i).map_or(0, u8::to_ascii_lowercase));
        let (unit_ms, length) = match lower {
            [b'm', b's'] => (1.0, 2),
            [b's', _] => (1_000.0, 1),
            [b'm', _] => (60_000.0, 1),
            [b'h', _] => (3_600_000.0, 1),
            [b'd', _] => (86_400_000.0, 1),
            [b'w', _] => (604_800_000.0, 1),
            [b'f', _] => (1_209_600_000.0, 1),
            _ => return Err(bad()),
        };
        total_ms += number.parse::<f64>().map_err(|_| bad())? * unit_ms;
        rest = &tail[length..];
    }
    // An oversized float saturates to the largest integer; the cap ensures that the duration fits every clock.
    Ok(Duration::from_millis((total_ms.ceil() as u64).min(u64::MAX / 1_000_000)))
}

/// Parses a number of bytes, or a number with `KB`, `MB` or `GB` (also `kb`, `mb`, `gb`). 1 KB is 1024 bytes.
pub fn byte_size(text: &str) -> Result<u64, String> {
    let units = [("KB", 10), ("kb", 10), ("MB", 20), ("mb", 20), ("GB", 30), ("gb", 30)];
    let unit = units.iter().find_map(|(unit, bits)| text.strip_suffix(unit).map(|digits| (digits, *bits)));
    let (digits, bits) = unit.unwrap_or((text, 0));
    if !all_digits(digits) {
        return Err(format!("\"{text}\" is not a size such as 10MB"));
    }
    Ok(digits.parse::<u64>().unwrap_or(u64::MAX).saturating_mul(1 << bits))
}

/// Parses `0%` to `100%`.
pub(crate) fn percent(text: &str) -> Result<u8, String> {
    let digits = text.strip_suffix('%').filter(|digits| all_digits(digits));
    let Some(digits) = digits else {
        return Err(format!("\"{text}\" is not a share such as 80%"));
    };
    match digits.parse::<u8>() {
        Ok(number) if number <= 100 => Ok(number),
        _ => Err(format!("{text} can't be outside the range 0 - 100%")),
    }
}

/// Parses an address with a port behind the last colon. An IPv6 address may be in brackets.
pub(crate) fn parse_socket_address(text: &str) -> Result<SocketAddr, String> {
    let bad = || format!("\"{text}\" is not an address with a port, such as 0.0.0.0:1883");
    let (host, port) = text.rsplit_once(':').ok_or_else(bad)?;
    let port = port_number(port).ok_or_else(bad)?;
    let host = host.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')).unwrap_or(host);
    Ok(SocketAddr::new(host.parse::<IpAddr>().map_err(|_| bad())?, port))
}

/// Parses a port, an address with a port, or an absolute path.
pub fn parse_listen_address(text: &str) -> Result<ListenAddress, String> {
    if text.starts_with('/') {
        return Ok(ListenAddress::Path(PathBuf::from(text)));
    }
    if all_digits(text) {
        let port = port_number(text).ok_or_else(|| format!("\"{text}\" is not a port number"))?;
        return Ok(ListenAddress::Socket(SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)));
    }
    parse_socket_address(text).map(ListenAddress::Socket)
}

/// Splits a list at commas and blanks.
pub(crate) fn split_list(text: &str) -> Vec<String> {
    text.split([',', ' ', '\t']).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Splits a URL with `user:password@` into the URL without credentials, which is safe to show, and the credentials.
pub fn split_credentials(url: &str) -> (String, Option<(String, String)>) {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    // Split at the last `@`: a password may contain `@`, a host cannot.
    let Some((login, host)) = rest.rsplit_once('@') else { return (url.to_owned(), None) };
    let (name, password) = login.split_once(':').unwrap_or((login, ""));
    (format!("{scheme}{host}"), Some((crate::percent::decode_lossy(name), crate::percent::decode_lossy(password))))
}

/// Parses `AMOUNT,TIME`. The amount may have a unit of bytes.
pub fn rate(text: &str) -> Result<Rate, String> {
    let bad = || format!("\"{text}\" is not a rate such as 100KB,10s");
    let parts = split_list(text);
    let [amount, per] = parts.as_slice() else { return Err(bad()) };
    let per = duration(per)?;
    if per.is_zero() {
        return Err(bad());
    }
    Ok(Rate { amount: byte_size(amount).map_err(|_| bad())?, per })
}

/// Returns advice for a refused value with quotes or a comment, otherwise an empty text.
pub(crate) fn syntax_advice(value: &str) -> &'static str {
    match value {
        _ if is_quoted(value) => ". Remove the quotes",
        _ if has_trailing_comment(value) => ". A comment needs a line of its own",
        _ => "",
    }
}

/// Returns true if a value seems to end with a comment. The comment is part of the value, because topics may contain `#`.
pub(crate) fn has_trailing_comment(value: &str) -> bool {
    value.contains(" #") || value.contains("\t#")
}

/// Returns true if a value is in quotes. Files of 4.x do not need quotes, and Docker does not remove them.
pub(crate) fn is_quoted(value: &str) -> bool {
    let pairs = [('"', '"'), ('\'', '\''), ('\u{201c}', '\u{201d}'), ('\u{2018}', '\u{2019}')];
    value.chars().count() > 1 && pairs.iter().any(|(open, close)| value.starts_with(*open) && value.ends_with(*close))
}

fn port_number(text: &str) -> Option<u16> {
    if all_digits(text) { text.parse().ok() } else { None }
}

fn all_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_sums_of_numbers_with_units() {
        let good = [
            ("5m", 300_000),
            ("300s", 300_000),
            ("1m30s", 90_000),
            (".5h", 1_800_000),
            ("1h30m", 5_400_000),
            ("1.5S", 1_500),
            ("10ms", 10),
            ("2D", 172_800_000),
            ("1w", 604_800_000),
            ("1f", 1_209_600_000),
            ("0.0s", 0),
            ("1M", 60_000),
            ("1s500MS", 1_500),
        ];
        for (text, ms) in good {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["300", "0s", "", "s", "5x", "1.s", "05m", "1h30", "-5s", "5 m", "1..5s", "é"] {
            assert_eq!(duration(text), Err(format!("Invalid duration value: {text}")));
        }
        assert!(duration("99999999999999999999999d").is_ok());
    }

    #[test]
    fn sizes_have_units_in_one_case() {
        assert_eq!(byte_size("1MB"), Ok(1 << 20));
        assert_eq!(byte_size("64kb"), Ok(65_536));
        assert_eq!(byte_size("2GB"), Ok(2 << 30));
        assert_eq!(byte_size("100"), Ok(100));
        for text in ["1Kb", "KB", "", "1.5MB", "-1", "1 MB", "1TB"] {
            assert_eq!(byte_size(text), Err(format!("\"{text}\" is not a size such as 10MB")));
        }
    }

    #[test]
    fn flags_and_words_must_match_exactly() {
        assert_eq!(flag("on"), Ok(true));
        assert_eq!(flag("true"), Err("\"true\" is not a valid enum value, acceptable values are: on, off".to_owned()));
        assert!(one_of(&["a", "srv"], "A").is_err());
    }

    #[test]
    fn numbers_and_percentages_are_parsed() {
        assert_eq!(integer("-12"), Ok(-12));
        assert_eq!(integer("+7"), Ok(7));
        assert_eq!(integer("12x"), Err("\"12x\" is not a whole number".to_owned()));
        assert_eq!(integer("99999999999999999999"), Ok(i64::MAX));
        assert!(integer("-").is_err());
        assert_eq!(float("0.75"), Ok(0.75));
        assert!(float("inf").is_err());
        assert!(float(".5").is_err());
        assert_eq!(percent("70%"), Ok(70));
        assert!(percent("70").is_err());
        assert_eq!(percent("101%"), Err("101% can't be outside the range 0 - 100%".to_owned()));
    }

    #[test]
    fn addresses_split_at_the_last_colon() {
        assert_eq!(parse_socket_address("127.0.0.1:1883"), Ok("127.0.0.1:1883".parse().unwrap()));
        assert_eq!(parse_socket_address(":::1883"), Ok("[::]:1883".parse().unwrap()));
        assert_eq!(parse_socket_address("[::1]:1883"), Ok("[::1]:1883".parse().unwrap()));
        assert_eq!(
            parse_socket_address("1883"),
            Err("\"1883\" is not an address with a port, such as 0.0.0.0:1883".to_owned())
        );
        assert!(parse_socket_address("localhost:1883").is_err());
        assert!(parse_socket_address("127.0.0.1:70000").is_err());
        assert_eq!(parse_listen_address("8883").unwrap().to_string(), "0.0.0.0:8883");
        assert_eq!(parse_listen_address("/run/mqtt.sock"), Ok(ListenAddress::Path("/run/mqtt.sock".into())));
        assert!(parse_listen_address("99999").is_err());
        assert!(parse_listen_address("run/mqtt.sock").is_err());
    }

    #[test]
    fn a_login_is_split_from_its_url() {
        let cases = [
            ("http://a:2379", "http://a:2379", None),
            ("https://root:p%40s%s:s@w/@a:2379/x", "https://a:2379/x", Some(("root", "p@s%s:s@w/"))),
            ("http://root:a%+1@a", "http://a", Some(("root", "a%+1"))),
            ("http://root@a", "http://a", Some(("root", ""))),
            ("root:%e2%82%ac@a:2379", "a:2379", Some(("root", "\u{20ac}"))),
        ];
        for (url, address, login) in cases {
            let login = login.map(|(name, password)| (name.to_owned(), password.to_owned()));
            assert_eq!(split_credentials(url), (address.to_owned(), login));
        }
    }

    #[test]
    fn lists_and_rates_are_parsed() {
        assert_eq!(split_list("a, b,,c d"), ["a", "b", "c", "d"]);
        assert_eq!(rate("100KB,10s"), Ok(Rate { amount: 102_400, per: Duration::from_secs(10) }));
        assert!(rate("100KB").is_err());
    }
}
