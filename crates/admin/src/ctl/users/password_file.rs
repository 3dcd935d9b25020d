//! The CSV file with the passwords that `users import --generate` makes.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use auth::user_file::ESCAPED_COLUMN;
use csv::{QuoteStyle, WriterBuilder};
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
}

/// Writes a new file that only its owner can read, and syncs it. Returns a remark for the operator.
pub(super) fn write(path: &Path, rows: &[Row]) -> io::Result<Option<String>> {
    let has_escapes = rows.iter().any(Row::looks_like_formula);
    let text = to_csv(rows, has_escapes)?;
    let path = std::path::absolute(path)?;
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
    file.write_all(&text).and_then(|()| file.sync_all()).inspect_err(|_| drop(fs::remove_file(&path)))?;
    // Some file systems cannot sync a directory.
    drop(File::open(path.parent().unwrap_or(&path)).and_then(|directory| directory.sync_all()));
    let remark =
        "In the new file a ' precedes each name that a spreadsheet would run as a formula. It is no part of the name.";
    Ok(has_escapes.then(|| remark.to_owned()))
}

fn to_csv(rows: &[Row], has_escapes: bool) -> io::Result<Vec<u8>> {
    // Excel reads UTF-8 only after a byte order mark.
    let mark = if rows.iter().all(|row| row.user_id.is_ascii()) { "" } else { "\u{feff}" };
    // Without quotes an import drops the blanks around a name, and a spreadsheet may split it at its own separator.
    let needs_quotes = |row: &Row| row.user_id.trim() != row.user_id || row.user_id.contains([';', '\t']);
    let style = if rows.iter().any(needs_quotes) { QuoteStyle::Always } else { QuoteStyle::Necessary };
    let mut out = WriterBuilder::new().quote_style(style).from_writer(Vec::from(mark));
    let has_owners = rows.iter().any(|row| row.tenant.is_some() || row.is_platform);
    let mut write = |cells: [&str; 6]| {
        let shown = cells.into_iter().zip([true, true, true, has_owners, has_owners, has_escapes]);
        out.write_record(shown.filter_map(|(cell, is_shown)| is_shown.then_some(cell)))
    };
    write(["user_id", "password", "is_superuser", "tenant", "is_platform", ESCAPED_COLUMN])?;
    for row in rows {
        let name = format!("{}{}", if row.looks_like_formula() { "'" } else { "" }, row.user_id);
        let [superuser, platform, escaped] =
            [row.is_superuser, row.is_platform, row.looks_like_formula()].map(|it| it.to_string());
        write([&name, &row.password, &superuser, row.tenant.as_deref().unwrap_or_default(), &platform, &escaped])?;
    }
    out.into_inner().map_err(|error| error.into_error())
}
