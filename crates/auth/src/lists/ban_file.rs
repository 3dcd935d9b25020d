//! Reads the bans of a CSV or JSON file with the columns `as`, `who`, `by`, `reason`, `at` and `until`.

use std::path::Path;

use platform::format::read_seconds;

use super::table::{self, FileError, Row};
use super::{Ban, BanTarget, Kind};

/// Like [`read`], for a path. A file that does not exist has no bans.
///
/// # Errors
/// File, line and cause of the first mistake.
pub fn read_file(path: &Path, now: u64) -> Result<Vec<(Kind, String, Ban)>, String> {
    let bans = table::load(path).and_then(|bytes| read(&bytes.unwrap_or_default(), now));
    bans.map_err(|error| error.in_file(path.display()))
}

/// Reads all bans of a file, with their kinds and names. `now` is the default of `at`, in seconds since 1970.
///
/// # Errors
/// The first mistake in the file.
pub fn read(bytes: &[u8], now: u64) -> Result<Vec<(Kind, String, Ban)>, FileError> {
    let table = table::read(bytes, [&["as"], &["who"], &["by"], &["reason"], &["at"], &["until"]])?;
    table.notes.iter().for_each(|note| tracing::warn!(note, "a remark about a file of bans"));
    let ban = |Row { line, cells, .. }| read_row(cells, now).map_err(|cause| FileError::at(line, cause));
    table.rows.into_iter().map(ban).collect()
}

fn read_row([kind, who, by, reason, at, until]: [String; 6], now: u64) -> Result<(Kind, String, Ban), String> {
    let kind = BanTarget::parse_kind(&kind)?;
    BanTarget::parse(kind, &who)?;
    let time = |column: &str, text: &str| match text {
        "" | "infinity" => Ok(None),
        _ => (text.parse().ok().or_else(|| read_seconds(text).ok()).map(Some))
            .ok_or_else(|| format!("{column} must be seconds since 1970, or a time such as 2030-01-31T12:00:00Z")),
    };
    let by = if by.is_empty() { "file".to_owned() } else { by };
    Ok((
        kind,
        who,
        Ban {
            by,
            reason,
            at: time("at", &at)?.unwrap_or(now),
            until: time("until", &until)?,
            by_tenant: false,
            keeps_sessions: true,
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_kind_and_the_name_are_needed() {
        let bans = read(b"as,who,until\nclientid,a,\npeerhost_net,10.0.0.0/8,1970-01-01T00:01:00Z\n", 5).expect("bans");
        let ends: Vec<_> = bans.iter().map(|(kind, _, ban)| (*kind, ban.at, ban.until)).collect();
        assert_eq!(ends, [(Kind::ClientId, 5, None), (Kind::PeerHostNet, 5, Some(60))]);
        for row in ["all,a,", "peerhost,a,", "clientid,a,soon"] {
            assert_eq!(read(format!("as,who,until\n{row}").as_bytes(), 5).expect_err(row).line, Some(2));
        }
    }
}
