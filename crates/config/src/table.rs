//! The form in which settings are declared: [`settings!`] and its rows.
//!
//! The rows are in `settings/`, by topic. They yield the typed fields, the check of a configuration, the defaults, the suggestions for a
//! mistyped key, and `docs/reference/settings.md`.

/// Declares a structure of settings, with the functions `read` and `rows`. The parentheses hold the parameters of `read`.
///
/// ```text
/// pub struct Node(reader, epmd: Option<u16>) {
///     /// One key. The function converts it, and this comment is its description for users.
///     shards: usize = number, ["node.shards": Integer = "0"];
///     /// Several keys. The function gets them as an array, and each has a comment with its description.
///     dist_listen: (u16, u16) = port_range, { "node.dist_listen_min": Integer; "node.dist_listen_max": Integer; };
///     /// No key. Each expression may use the parameters and the fields above it.
///     epmd: Option<u16> = epmd;
/// }
/// ```
///
/// The brackets hold a second declaration if a setting has another type, default or description for some listeners or back
/// ends.
///
/// `@ AtOnce` after the parentheses sets [`Applies`] for all settings that do not set it themselves. Otherwise a change
/// needs a restart.
macro_rules! settings {
    ($(
        $(#[$attribute:meta])*
        pub struct $name:ident($reader:ident $(, $input:ident: $input_type:ty)*) $(@ $applies:ident)? {
            $($(#[doc = $doc:literal])* $field:ident: $type:ty = $value:expr $(, $rows:tt)?;)*
        }
    )*) => {$(
        $(#[$attribute])*
        pub struct $name {
            $($(#[doc = $doc])* pub $field: $type,)*
        }

        impl $name {
            pub(crate) fn read($reader: &$crate::reader::Reader $(, $input: $input_type)*) -> Self {
                $(let $field: $type = settings!(@value $reader, $value $(, $rows)?);)*
                Self { $($field),* }
            }

            pub(crate) fn rows() -> Vec<$crate::table::Row> {
                use $crate::table::Applies;
                const APPLIES: Applies = [$(Applies::$applies,)? Applies::Restart][0];
                const OF_FIELDS: &[&[$crate::table::Row]] = &[$(settings!(@rows [$($doc)*] $($rows)?)),*];
                OF_FIELDS.concat()
            }
        }
    )*};

    (@value $reader:ident, $convert:expr, [$($row:tt)*]) => { $reader.read_one($crate::table::rows!($($row)*;), $convert) };
    (@value $reader:ident, $combine:expr, {$($rows:tt)*}) => { $reader.read_combined($crate::table::rows!($($rows)*), $combine) };
    (@value $reader:ident, $value:expr) => { $value };

    (@rows [$($doc:literal)*] [$($row:tt)*]) => { $crate::table::rows!((APPLIES) $(#[doc = $doc])* $($row)*;) };
    (@rows $doc:tt {$($rows:tt)*}) => { $crate::table::rows!((APPLIES) $($rows)*) };
    (@rows $doc:tt) => { &[] };
}
pub(crate) use settings;

/// Makes an array of [`Row`]s from `"key": Kind = "default" else "general key" = "its default" @ Applies where check => Effect("why");`.
/// Only the key and the kind are required.
macro_rules! rows {
    (($usual:expr) $(
        $(#[doc = $doc:literal])*
        $key:literal: $kind:ident $([$($word:literal),+])? $(= $default:literal)?
        $(else $general_key:literal $(= $general_default:literal)?)?
        $(@ $applies:ident)?
        $(where $check:path)?
        $(=> $effect:ident($why:expr))?;
    )*) => {
        &const { [$($crate::table::Row {
            doc: concat!($($doc),*).trim_ascii(),
            $(default: Some($default),)?
            $(general_key: Some($general_key), $(general_default: Some($general_default),)?)?
            applies: [$($crate::table::Applies::$applies,)? $usual][0],
            $(check: Some($check),)?
            $(effect: $crate::table::Effect::$effect($why),)?
            ..$crate::table::Row::new($key, $crate::table::Kind::$kind $((&[$($word),+]))?)
        }),*] }
    };
    ($($rows:tt)*) => { $crate::table::rows!(($crate::table::Applies::Restart) $($rows)*) };
}
pub(crate) use rows;

/// Declaration of a setting.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row {
    /// The key. `$name` stands for a word that the user chooses, and `{tcp,ssl}` declares a key with each of these words.
    pub key: &'static str,
    pub kind: Kind,
    /// Value if no line sets the key.
    pub default: Option<&'static str>,
    /// The fallback key, which applies to all zones that do not set this key themselves.
    pub general_key: Option<&'static str>,
    pub general_default: Option<&'static str>,
    /// A validation that runs even if nothing reads the setting. If the row has a `general_key`, it validates that key.
    pub check: Option<Check>,
    pub effect: Effect,
    pub applies: Applies,
    /// The description for users. Empty for a setting without an effect.
    pub doc: &'static str,
}

/// A validation function: returns the reason if a value of the right type is invalid.
type Check = fn(&str) -> Option<String>;

impl Row {
    pub const fn new(key: &'static str, kind: Kind) -> Row {
        Row {
            key,
            kind,
            default: None,
            general_key: None,
            general_default: None,
            check: None,
            effect: Effect::Works,
            applies: Applies::Restart,
            doc: "",
        }
    }

    /// Returns true if the row declares `key`. Dots inside a word of `key` are written `\.`.
    pub fn matches(&self, key: &str) -> bool {
        let mut words = split_words(key);
        self.key.split('.').all(|mine| words.next().is_some_and(|word| word_matches(mine, word)))
            && words.next().is_none()
    }
}

pub(crate) fn word_matches(declared: &str, word: &str) -> bool {
    match declared.as_bytes().first() {
        Some(b'$') => true,
        Some(b'{') => declared.trim_matches(['{', '}']).split(',').any(|listed| listed == word),
        _ => declared == word,
    }
}

/// Returns the words of a key; `\.` is a dot inside a word.
pub(crate) fn split_words(key: &str) -> impl Iterator<Item = &str> {
    let mut previous = '.';
    key.split(move |letter| std::mem::replace(&mut previous, letter) != '\\' && letter == '.')
}

/// Type of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Any text; in Erlang an atom.
    Atom,
    /// Any text.
    Text,
    /// A path; a relative one starts at the root of the installation.
    File,
    /// `on` or `off`.
    Flag,
    /// `true` or `false`.
    Boolean,
    /// One of the listed words, in exactly this spelling.
    OneOf(&'static [&'static str]),
    /// A whole number with an optional sign.
    Integer,
    /// A decimal fraction.
    Float,
    /// `1h30m`: the sum of numbers with units, in milliseconds.
    Duration,
    /// A duration, rounded up to whole seconds.
    Seconds,
    /// A number of bytes, such as `64KB`.
    ByteSize,
    /// `0%` to `100%`.
    Percent,
    /// A port, an address with a port, or the absolute path of a Unix socket.
    Listen,
    /// A whole number or a duration.
    IntegerOrDuration,
    /// A whole number or one of the listed words.
    IntegerOr(&'static [&'static str]),
    /// A size in bytes or one of the listed words.
    ByteSizeOr(&'static [&'static str]),
    /// A duration or one of the listed words.
    DurationOr(&'static [&'static str]),
    /// A port, an address with a port, or a host name.
    Server,
}

/// Effect of a setting in FlockMQ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The setting works as described.
    Works,
    /// The setting is accepted but never has an effect; the text gives the reason.
    NoEffect(&'static str),
    /// The setting is accepted but has no effect in this version; the text names the missing feature.
    Later(&'static str),
}

/// The time at which a running node uses a new value (decisions/management.md#changes-in-two-phases).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applies {
    /// At once, also for connected clients and offline sessions.
    AtOnce,
    /// At once, but an MQTT 5.0 connection keeps the value that its CONNACK has announced.
    UnlessAnnounced,
    /// At once, but a connection with a replicated session keeps its value.
    UnlessReplicated,
    /// Only for connections that are opened after the change.
    NewConnections,
    /// After a restart.
    Restart,
}

impl Applies {
    /// Returns true if a new value needs no restart.
    pub fn is_live(self) -> bool {
        self != Applies::Restart
    }

    /// Returns the name that listings of settings show.
    pub fn as_str(self) -> &'static str {
        match self {
            Applies::AtOnce => "at_once",
            Applies::UnlessAnnounced => "unless_announced",
            Applies::UnlessReplicated => "unless_replicated",
            Applies::NewConnections => "new_connections",
            Applies::Restart => "restart",
        }
    }
}

/// The most frequent reason for [`Effect::NoEffect`].
pub(crate) const NO_ERLANG: &str = "there is no Erlang virtual machine here";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_free_word_matches_one_word_and_an_escaped_dot_stays_inside_it() {
        let row = Row::new("zone.$name.mountpoint", Kind::Text);
        assert!(row.matches("zone.external.mountpoint"));
        assert!(row.matches(r"zone.a\.b.mountpoint"));
        assert!(!row.matches("zone.a.b.mountpoint"));
        assert!(!row.matches("zone.mountpoint"));
        assert!(!row.matches("zone.x.mountpoint.y"));
        assert!(!row.matches(""));
    }

    #[test]
    fn braces_match_each_of_their_words() {
        let row = Row::new("listener.{tcp,wss}.$name", Kind::Listen);
        assert!(row.matches("listener.tcp.a") && row.matches("listener.wss.a"));
        assert!(!row.matches("listener.ws.a"));
    }
}
