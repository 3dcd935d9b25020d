//! Recognises files of other products and formats. An error then says what a file is, instead of complaining about its first byte.

/// The format that a reader expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedFormat {
    /// Lines of `key = value`.
    Settings,
    /// Erlang terms, as in `acl.conf`.
    Terms,
    /// The JSON of `emqx_ctl data export`.
    Export,
    /// Lines of `id:secret`.
    Accounts,
    Pem,
}

impl ExpectedFormat {
    fn name(self) -> &'static str {
        match self {
            ExpectedFormat::Settings => "lines of `key = value` as in EMQ X 4",
            ExpectedFormat::Terms => "Erlang terms as in EMQ X 4",
            ExpectedFormat::Export => "an export of FlockMQ or EMQ X 4",
            ExpectedFormat::Accounts => "lines of `id:secret`",
            ExpectedFormat::Pem => "PEM",
        }
    }
}

const GZIP: &str = "a gzip archive, such as a backup of EMQX 5";
const MOSQUITTO_DB: &str =
    "a database of Mosquitto (mosquitto.db), which `emqx import-mosquitto` reads with its mosquitto.conf";
const MOSQUITTO_CONF: &str = "a configuration of Mosquitto, which `emqx import-mosquitto` converts";
const MOSQUITTO_PASSWORDS: &str =
    "a password file of Mosquitto, which `emqx import-mosquitto` reads with its mosquitto.conf";
const MOSQUITTO_ACL: &str =
    "an ACL file of Mosquitto or VerneMQ, which `emqx import-mosquitto` reads with a mosquitto.conf";
const MOSQUITTO_ROLES: &str =
    "a file of Mosquitto's dynamic security plugin, which `emqx import-mosquitto` reads with its mosquitto.conf";
const MNESIA: &str = "a file of a Mnesia database, which `emqx import-4.4` reads with its directory";

/// Magic numbers of binary formats: the offset, the bytes, and a description of the format.
const MARKS: &[(usize, &[u8], &str)] = &[
    (0, b"\x1f\x8b", GZIP),
    (0, b"\0\xb5\0mosquitto db", MOSQUITTO_DB),
    // A browser that reads a file as text replaces the bytes that are not UTF-8.
    (0, b"\x1f\xef\xbf\xbd", GZIP),
    (0, b"\0\xef\xbf\xbd\0mosquitto db", MOSQUITTO_DB),
    (0, b"PK\x03\x04", "a ZIP archive or an office document"),
    (0, b"\xd0\xcf\x11\xe0", "a ZIP archive or an office document"),
    (257, b"ustar", "a tar archive"),
    (0, b"\xfd7zXZ\0", "a compressed file"),
    (0, b"\x28\xb5\x2f\xfd", "a compressed file"),
    (0, b"BZh", "a compressed file"),
    (0, b"7z\xbc\xaf", "a compressed file"),
    (0, b"SQLite format 3\0", "a database of SQLite"),
    (0, b"\x01\x02\x03\x04", MNESIA),
    (4, b"\x00\xab\xcd\xef", MNESIA),
    (0, b"\xfe\xed\xfe\xed", "a Java key store"),
    (0, b"\x30\x82", "a certificate or key in DER or PKCS #12"),
    (0, b"\x30\x81", "a certificate or key in DER or PKCS #12"),
    (0, b"%PDF-", "a PDF document"),
    (0, b"\x7fELF", "a program"),
];

/// Names the format of a file that is not text, such as "a tar archive".
pub fn binary_format(bytes: &[u8]) -> Option<&'static str> {
    let has = |at: usize, mark: &[u8]| bytes.get(at..).is_some_and(|rest| rest.starts_with(mark));
    let (_, _, name) = MARKS.iter().find(|(at, mark, _)| has(*at, mark))?;
    // Require binary content too: a text file, such as a password, may begin with the letters of a magic number.
    (bytes.contains(&0) || std::str::from_utf8(bytes).is_err()).then_some(name)
}

/// Describes the real format of a file that failed to parse. Returns `None` if it may be a faulty file of the expected
/// format.
pub fn describe_actual_format(bytes: &[u8], expected: ExpectedFormat) -> Option<String> {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(EXAMINED_BYTES_MAX)]);
    let name = binary_format(bytes).or_else(|| text_format(start.trim_start_matches('\u{feff}'), expected))?;
    Some(format!("it is {name}, and not {}", expected.name()))
}

const EXAMINED_BYTES_MAX: usize = 256 << 10;

/// Option names of Mosquitto. Nearly every `mosquitto.conf` contains at least one of them.
const MOSQUITTO_OPTIONS: &str = "acl_file address allow_anonymous bind_address cafile connection include_dir listener log_dest log_type \
    max_connections password_file per_listener_settings persistence persistence_location pid_file plugin port";

fn text_format(text: &str, expected: ExpectedFormat) -> Option<&'static str> {
    let is_content = |line: &&str| !line.is_empty() && !line.starts_with(['#', '%']);
    let lines: Vec<&str> = text.lines().map(str::trim).filter(is_content).collect();
    let first = *lines.first()?;
    let all = |test: fn(&str) -> bool| lines.iter().all(|line| test(line));
    let any = |test: fn(&str) -> bool| lines.iter().any(|line| test(line));
    let has = |word: &str| text.contains(word);
    let is_json = first.starts_with(['{', '[']) && text.trim_start_matches(is_json_opening).starts_with('"');
    let (name, own) = match first {
        _ if is_json && has("\"version\"") => ("JSON", Some(ExpectedFormat::Export)),
        _ if is_json && has("\"clients\"") && has("\"roles\"") => (MOSQUITTO_ROLES, None),
        _ if is_json && has("\"rabbit_version\"") => ("a file of definitions of RabbitMQ", None),
        _ if is_json && has("\"user_id\"") => ("a list of users for EMQX 5", None),
        _ if is_json => ("JSON", Some(ExpectedFormat::Export)),
        _ if first.starts_with("user_id,") => ("a list of users for EMQX 5", None),
        _ if first.starts_with("-----BEGIN ") => ("a certificate or key in PEM", Some(ExpectedFormat::Pem)),
        _ if first.starts_with('<') && has("<hivemq") => ("a configuration of HiveMQ", None),
        _ if first.starts_with('<') && has("</") => ("XML or a web page", None),
        _ if first.starts_with("{\\rtf") => ("rich text (RTF)", None),
        _ if first == "---" || first.starts_with("apiVersion:") => ("YAML", None),
        _ if all(has_mosquitto_hash) => (MOSQUITTO_PASSWORDS, None),
        _ if all(is_mosquitto_acl) && any(|line| !line.starts_with("user ")) => (MOSQUITTO_ACL, None),
        _ if any(is_mosquitto_option) && !any(is_setting) => (MOSQUITTO_CONF, None),
        _ if any(|line| line.starts_with("plugins.vmq_")) => ("a configuration of VerneMQ", None),
        _ if first_hocon_block_line(text).is_some() => ("a configuration of EMQX 5 (HOCON)", None),
        _ if all(is_setting) => ("a file of settings", Some(ExpectedFormat::Settings)),
        _ if first.starts_with('{') && any(|line| line.ends_with("}.")) => {
            ("a file of Erlang terms", Some(ExpectedFormat::Terms))
        }
        _ if lines.len() > 1 && all(is_table_row) => ("a table (CSV)", Some(ExpectedFormat::Accounts)),
        _ => return None,
    };
    (own != Some(expected)).then_some(name)
}

/// Returns the number of the first line that opens a block in braces, as in files of EMQX 5 (HOCON).
pub(crate) fn first_hocon_block_line(text: &str) -> Option<usize> {
    let opens = |line: &str| {
        let line = line.trim();
        let rest = line.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "_-.\"".contains(c));
        let name_ends = rest.len() < line.len();
        let block = rest.trim_start();
        let assigned = block.strip_prefix([':', '=']).map(str::trim_start);
        name_ends && !line.starts_with('#') && (block.starts_with('{') || matches!(assigned, Some("{" | "[")))
    };
    text.lines().position(opens).map(|index| index + 1)
}

fn is_json_opening(letter: char) -> bool {
    letter.is_whitespace() || letter == '{' || letter == '['
}

fn is_setting(line: &str) -> bool {
    line.split_once('=').is_some_and(|(key, _)| key.trim_end().split('.').all(crate::lines::is_valid_key_word))
        && !line.split('=').next().is_some_and(|key| key.contains(':'))
}

fn has_mosquitto_hash(line: &str) -> bool {
    [":$6$", ":$7$", ":$argon2id$"].iter().any(|start| line.contains(start))
}

fn is_mosquitto_acl(line: &str) -> bool {
    ["topic ", "pattern ", "user "].iter().any(|start| line.starts_with(start))
}

fn is_mosquitto_option(line: &str) -> bool {
    let word = line.split_once(char::is_whitespace).map(|(word, _)| word);
    MOSQUITTO_OPTIONS.split_whitespace().any(|option| Some(option) == word)
}

fn is_table_row(line: &str) -> bool {
    line.contains([',', ';', '\t']) && !line.starts_with(['{', '[']) && !is_setting(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [ExpectedFormat; 5] = [
        ExpectedFormat::Settings,
        ExpectedFormat::Terms,
        ExpectedFormat::Export,
        ExpectedFormat::Accounts,
        ExpectedFormat::Pem,
    ];

    #[test]
    fn a_file_of_another_product_is_named_by_each_reader() {
        let tar = [&[b'a'; 257][..], b"ustar\0"].concat();
        for (bytes, name) in [
            (&b"\x1f\x8b\x08\0\0\0"[..], "backup of EMQX 5"),
            (b"\0\xb5\0mosquitto db\0\0\0\x06", "mosquitto.db"),
            (b"PK\x03\x04\x14\0", "ZIP"),
            (&tar, "tar archive"),
            (b"\0\0\x15\x58\0\xab\xcd\xef\0\0\0\x01\0\0\0\x01\0\0\0\x09", "Mnesia database"),
            (b"\x30\x82\x03\x0d\x30\x82", "DER"),
            (b"# broker\nlistener 1883\nallow_anonymous false\n", "configuration of Mosquitto"),
            (b"user joe\ntopic readwrite a/#\npattern read d/%c\n", "ACL file of Mosquitto"),
            (b"joe:$7$101$c2FsdA==$aGFzaA==\nann:$6$c2FsdA==$aGFzaA==\n", "password file of Mosquitto"),
            (b"{\n \"clients\": [],\n \"roles\": []\n}", "dynamic security"),
            (b"user_id,password,is_superuser\njoe,p,false\n", "users for EMQX 5"),
            (b"[{\"user_id\": \"joe\"}]", "users for EMQX 5"),
            (b"node {\n name = a\n}\n", "EMQX 5 (HOCON)"),
            (b"<?xml version=\"1.0\"?>\n<hivemq></hivemq>", "HiveMQ"),
            (b"<!DOCTYPE html><html></html>", "web page"),
            (b"allow_anonymous = off\nplugins.vmq_acl = on\n", "VerneMQ"),
        ] {
            for expected in ALL {
                let said = describe_actual_format(bytes, expected).unwrap_or_default();
                assert!(said.contains(name) && said.ends_with(expected.name()), "{name}: {said}");
                assert_eq!(said.contains("`emqx import-mosquitto`"), said.contains("Mosquitto"), "{said}");
            }
        }
    }

    #[test]
    fn a_faulty_file_of_the_expected_format_is_not_foreign() {
        for (text, expected) in [
            ("node.name = a@h\nallow_anonymous false\n", ExpectedFormat::Settings),
            ("{allow, all, publish, [\"a\"]}\n{deny, all}.\n", ExpectedFormat::Terms),
            ("{\"version\": \"4.4\", ", ExpectedFormat::Export),
            ("app:BZh,1\nother:a=b;c\n", ExpectedFormat::Accounts),
            ("app:c2VjcmV0==\n", ExpectedFormat::Accounts),
            ("-----BEGIN CERTIFICATE-----\n", ExpectedFormat::Pem),
            ("", ExpectedFormat::Settings),
        ] {
            assert_eq!(describe_actual_format(text.as_bytes(), expected), None, "{text}");
        }
        assert_eq!(binary_format(b"BZh is my password"), None);
        assert!(describe_actual_format(b"{allow, all}.\n", ExpectedFormat::Export).unwrap().contains("Erlang terms"));
    }
}
