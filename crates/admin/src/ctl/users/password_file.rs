//! The CSV file with the passwords that `users import --generate` makes.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use auth::user_file::ESCAPED_COLUMN;
use management::access::user_import::PlannedUser;
use serde::Serialize;

/// A user with its new password.
#[derive(Serialize)]
pub(super) struct Row {
    user_id: String,
    password: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_superuser: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_platform: bool,
}

impl Row {
    /// Makes a password of 32 letters with 128 random bits. A spreadsheet could take hexadecimal digits for a number.
    pub fn generate(PlannedUser { user_id, is_superuser, tenant, is_platform }: PlannedUser) -> Row {
        let letter = |byte: &u8| char::from(b"abcdefghjkmnpqrs"[usize::from(byte & 15)]);
        Row {
            user_id,
            password: platform::random::bytes::<32>().iter().map(letter).collect(),
            is_superuser,
            tenant,
            is_platform,
        }
    }

    fn looks_like_formula(&self) -> bool {
        self.user_id.trim_start().starts_with(['=', '+', '-', '@'])
    }

    fn line(&self, has_owners: bool, has_escapes: bool) -> String {
        let name = format!("{}{}", if self.looks_like_formula() { "'" } else { "" }, self.user_id);
        let needs_quotes = name.contains(|letter: char| letter.is_whitespace() || "\",;".contains(letter));
        let name = if needs_quotes { format!("\"{}\"", name.replace('"', "\"\"")) } else { name };
        let escaped = if has_escapes { format!(",{}", self.looks_like_formula()) } else { String::new() };
        let owner = format!(",{},{}", self.tenant.as_deref().unwrap_or_default(), self.is_platform);
        let owner = if has_owners { &owner } else { "" };
        format!("{name},{},{}{owner}{escaped}\n", self.password, self.is_superuser)
    }
}

/// Writes a new file that only its owner can read, and syncs it. Returns a remark for the operator.
pub(super) fn write(path: &Path, rows: &[Row]) -> io::Result<Option<String>> {
    // Excel reads UTF-8 only after a byte order mark.
    let mark = if rows.iter().all(|row| row.user_id.is_ascii()) { "" } else { "\u{feff}" };
    let has_escapes = rows.iter().any(Row::looks_like_formula);
    let escaped = if has_escapes { format!(",{ESCAPED_COLUMN}") } else { String::new() };
    let has_owners = rows.iter().any(|row| row.tenant.is_some() || row.is_platform);
    let owner = if has_owners { ",tenant,is_platform" } else { "" };
    let mut text = format!("{mark}user_id,password,is_superuser{owner}{escaped}\n");
    text.extend(rows.iter().map(|row| row.line(has_owners, has_escapes)));
    let path = std::path::absolute(path)?;
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).inspect_err(|_| drop(fs::remove_file(&path)))?;
    // Some file systems cannot sync a directory.
    drop(File::open(path.parent().unwrap_or(&path)).and_then(|directory| directory.sync_all()));
    let remark =
        "In the new file a ' precedes each name that a spreadsheet would run as a formula. It is no part of the name.";
    Ok(has_escapes.then(|| remark.to_owned()))
}
