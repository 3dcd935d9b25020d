//! The version of Mosquitto that has last used an installation. Its files do not tell it, so the operator does.

/// The versions that give the same access rules different meanings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// A rule grants only what it grants in all versions.
    Unknown,
    Before2_1,
    Since2_1,
}

impl Version {
    /// Parses a version such as `2.0` or `2.0.11`.
    pub fn parse(text: &str) -> Option<Version> {
        let numbers: Vec<u16> = text.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        match numbers[..] {
            [1, 6, ..] | [2, 0, ..] => Some(Version::Before2_1),
            [2, 1, ..] => Some(Version::Since2_1),
            _ => None,
        }
    }
}
