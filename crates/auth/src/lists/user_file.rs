//! Reads the users of a CSV or JSON file, with their passwords or password hashes.

use config::{BuiltInSource, DigestAlgorithm, HashScheme, SaltPosition, UserHash};

use super::table::{self, FileError, Row};
pub use super::table::{BYTES_MAX, load};
use super::{Kind, is_valid_name};
use crate::passwords::{self, GoAuthHash, PASSWORD_BYTES_MAX};

/// The words of a spreadsheet for true and false, in the languages of most users.
const TRUE: [&str; 9] = ["true", "1", "yes", "wahr", "vrai", "verdadero", "vero", "verdadeiro", "waar"];
const FALSE: [&str; 9] = ["false", "0", "no", "falsch", "faux", "falso", "onwaar", "null", ""];

const SUPERUSER_COLUMNS: &[&str] = &["is_superuser", "superuser"];

/// The column in which a generated file marks the names that it has protected from spreadsheets by a leading `'`.
pub const ESCAPED_COLUMN: &str = "user_id_is_escaped";

/// The column that has the secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretColumn {
    /// `password_hash` if a row has one, or else `password`.
    Any,
    Password,
    Hash,
    /// The file has only names, for which passwords will be generated. Each row gets an empty password.
    Absent,
}

/// The way in which a file marks its superusers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SuperuserWords {
    /// Any word of a spreadsheet for true. A word that means neither true nor false is a mistake.
    Spreadsheet,
    /// Exactly `true` in the column `is_superuser`, as in the files of EMQX 5. All else is an ordinary user.
    OnlyTrue,
}

/// The facts about a file that it does not state itself.
#[derive(Debug, Clone, Copy)]
pub struct Format {
    /// The names are user names or client ids.
    pub kind: Kind,
    pub column: SecretColumn,
    /// The scheme of the hashes that do not name their own.
    pub hash: UserHash,
    pub superusers: SuperuserWords,
}

impl Format {
    fn name_columns(self) -> [&'static str; 2] {
        ["user_id", self.kind.as_str()]
    }

    pub fn of_bootstrap_file(source: &BuiltInSource) -> Format {
        let column = match source.bootstrap_has_hashes {
            None => SecretColumn::Any,
            Some(false) => SecretColumn::Password,
            Some(true) => SecretColumn::Hash,
        };
        Format {
            kind: Kind::of_users(source),
            column,
            hash: source.new_passwords,
            superusers: SuperuserWords::OnlyTrue,
        }
    }
}

pub struct UserFile {
    pub users: Vec<UserRow>,
    /// Remarks for the operator.
    pub notes: Vec<String>,
}

pub struct UserRow {
    pub line: usize,
    pub name: String,
    pub secret: RowSecret,
    /// `None` if the cell is missing or empty, like the next two.
    pub is_superuser: Option<bool>,
    pub tenant: Option<String>,
    pub is_platform: Option<bool>,
}

pub enum RowSecret {
    Password(String),
    /// A hash for [`passwords::verify`].
    Hash(String),
}

/// Reads all users of a file. No password is hashed yet.
///
/// # Errors
/// The first mistake in the file.
pub fn read(bytes: &[u8], format: Format) -> Result<UserFile, FileError> {
    let names = format.name_columns();
    let columns: table::Columns<'_, 7> =
        [&names, &["password"], &["password_hash"], &["salt"], &["tenant"], &["is_platform"], SUPERUSER_COLUMNS];
    let is_list = format.column == SecretColumn::Absent;
    let mut table = if is_list { table::read_list(bytes, columns) } else { table::read(bytes, columns) }?;
    unescape_names(bytes, &names, &mut table.rows);
    if format.superusers == SuperuserWords::OnlyTrue {
        let mut first = None;
        for Row { line, cells: [.., word], is_literal: [.., is_literal] } in &mut table.rows {
            if !*is_literal || word != "true" {
                first = first.or(is_one_of(word, TRUE).then_some(*line));
                "false".clone_into(word);
            }
        }
        table
            .notes
            .extend(first.map(|line| format!("Line {line} makes no superuser: is_superuser must be exactly true.")));
    }
    let user = |Row { line, cells, .. }| read_row(line, cells, format).map_err(|cause| FileError::at(line, cause));
    let users: Result<_, FileError> = table.rows.into_iter().map(user).collect();
    Ok(UserFile { users: users?, notes: table.notes })
}

/// Removes the `'` from the names that [`ESCAPED_COLUMN`] marks. It is read apart, so that messages do not list that column.
fn unescape_names(bytes: &[u8], names: &[&str], rows: &mut [Row<7>]) {
    if !rows.iter().any(|row| row.cells[0].starts_with('\'')) {
        return;
    }
    let Ok(marks) = table::read(bytes, [names, &[ESCAPED_COLUMN]]) else { return };
    for (Row { cells: [name, ..], .. }, Row { cells: [marked, mark], .. }) in rows.iter_mut().zip(marks.rows) {
        if *name == marked && name.starts_with('\'') && is_one_of(&mark, TRUE) {
            name.remove(0);
        }
    }
}

/// Returns the mistake in the bootstrap file of a source, or the remarks about it. Only a running node can check its tenants.
pub(crate) fn bootstrap_warnings(source: &BuiltInSource) -> Vec<String> {
    let Some(path) = &source.bootstrap_file else { return Vec::new() };
    match load(path).and_then(|bytes| read(&bytes.unwrap_or_default(), Format::of_bootstrap_file(source))) {
        Ok(file) => file.notes.into_iter().map(|note| FileError::of_file(note).in_file(path.display())).collect(),
        Err(error) => vec![error.in_file(path.display())],
    }
}

/// True if a text has the name of a column that every file of users has.
pub fn names_a_column(text: &str) -> bool {
    let letters = text.to_ascii_lowercase().replace(['_', '-', ' '], "");
    letters.contains("password") && ["userid", "username", "clientid"].iter().any(|name| letters.contains(name))
}

fn read_row(line: usize, cells: [String; 7], format: Format) -> Result<UserRow, String> {
    let [name, password, hash, salt, tenant, is_platform, is_superuser] = cells;
    if !is_valid_name(&name) {
        return Err("user_id must have 1 to 65535 bytes without NUL".to_owned());
    }
    for (column, cell) in [("user_id", &name), ("password", &password), ("salt", &salt)] {
        if is_rounded_number(cell) {
            return Err(format!(
                "a spreadsheet has rounded {column} to a number like 1.2E+14; format the column as text"
            ));
        }
    }
    let secret = match format.column {
        SecretColumn::Absent if password.is_empty() && hash.is_empty() => RowSecret::Password(password),
        SecretColumn::Absent => return Err("it has a password already, so none is generated".to_owned()),
        SecretColumn::Any | SecretColumn::Hash if !hash.is_empty() => {
            RowSecret::Hash(import_hash(&hash, &salt, format.hash)?)
        }
        SecretColumn::Hash => {
            return Err("password_hash is missing; a file with passwords has the type plain".to_owned());
        }
        _ if password.len() > PASSWORD_BYTES_MAX => {
            return Err(format!("password is longer than {PASSWORD_BYTES_MAX} bytes"));
        }
        _ if !password.is_empty() => RowSecret::Password(password),
        _ if hash.is_empty() => return Err("password is missing".to_owned()),
        _ => return Err("password is missing; a file with password_hash has the type hash".to_owned()),
    };
    for (column, cell) in [("is_superuser", &is_superuser), ("is_platform", &is_platform)] {
        if !is_one_of(cell, TRUE) && !is_one_of(cell, FALSE) {
            return Err(format!("{column} must be true or false"));
        }
    }
    let tenant = Some(tenant.trim().to_owned()).filter(|tenant| !tenant.is_empty());
    // Later messages quote the tenant, and a shifted row may have a password in this cell.
    if !tenant.as_deref().is_none_or(mqtt::tenant::is_valid_name) {
        return Err(
            "tenant is not the name of a tenant, which has only lower-case letters, digits, -, _ and .".to_owned()
        );
    }
    let [is_platform, is_superuser] =
        [is_platform, is_superuser].map(|cell| (!cell.trim().is_empty()).then(|| is_one_of(&cell, TRUE)));
    Ok(UserRow { line, name, secret, tenant, is_platform, is_superuser })
}

fn is_one_of(cell: &str, words: [&str; 9]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(cell.trim()))
}

fn import_hash(hash: &str, salt: &str, algorithm: UserHash) -> Result<String, String> {
    if let Some(hash) = GoAuthHash::parse(hash.as_bytes()) {
        return hash.import();
    }
    let scheme = match algorithm {
        UserHash::Scheme(scheme) => scheme,
        UserHash::Sha256 => HashScheme::Digest(DigestAlgorithm::Sha256, SaltPosition::Before),
        UserHash::Argon2id if passwords::is_self_describing(hash) => return Ok(hash.to_owned()),
        UserHash::Argon2id => {
            return Err("the hash is none of bcrypt or argon2id; name its scheme, such as sha256,salt".to_owned());
        }
    };
    passwords::import_hash(scheme, hash.as_bytes(), salt.as_bytes())
}

/// True for a text such as `3.52099E+14`, which a spreadsheet makes of a long serial number.
fn is_rounded_number(cell: &str) -> bool {
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let parts = cell.split_once("E+").and_then(|(number, exponent)| Some((number.split_once(['.', ','])?, exponent)));
    parts.is_some_and(|((whole, fraction), exponent)| {
        whole.len() == 1 && [whole, fraction, exponent].into_iter().all(are_digits)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHA256: &str = "5d5b09f6dcb2d53a5fffc60c4ac0d55fabdf556069d6631545f42aa6e3500f2e";

    fn users(text: &str, column: SecretColumn, hash: &str) -> Result<Vec<UserRow>, String> {
        let format = Format {
            kind: Kind::Username,
            column,
            hash: UserHash::parse(hash).expect("a hash"),
            superusers: SuperuserWords::Spreadsheet,
        };
        read(text.as_bytes(), format).map(|file| file.users).map_err(|error| error.in_file("f"))
    }

    #[test]
    fn a_row_has_a_password_or_a_hash() {
        let text = format!("user_id,password,password_hash,salt,is_superuser\na,x,,,TRUE\nb,,{SHA256},256,FALSCH\n");
        let rows = users(&text, SecretColumn::Any, "sha256,salt").expect("a table");
        assert!(
            matches!(&rows[0], UserRow { secret: RowSecret::Password(it), is_superuser: Some(true), .. } if it == "x")
        );
        assert!(matches!(&rows[1].secret, RowSecret::Hash(hash) if passwords::verify(hash, b"sha")));
        assert!(rows[1].is_superuser == Some(false) && rows[1].line == 3);
    }

    #[test]
    fn only_a_marked_name_loses_its_apostrophe() {
        for (text, name) in [
            ("user_id,password\n'+1,x", "'+1"),
            ("user_id,password,user_id_is_escaped\n'+1,x,false", "'+1"),
            ("user_id,password,user_id_is_escaped\n'+1,x,TRUE", "+1"),
            ("user_id,password,user_id_is_escaped\n+1,x,true", "+1"),
        ] {
            assert_eq!(users(text, SecretColumn::Any, "sha256").expect(text)[0].name, name);
        }
    }

    #[test]
    fn a_list_of_names_needs_no_second_column() {
        for text in [
            "user_id\na b\n",
            "Plant 7\r\nUser Name;\r\na b;\r\n",
            "site\tuser_id\nx,y\ta b",
            "user_id,password\na b,",
            r#"[{"user_id":"a b"}]"#,
        ] {
            let rows = users(text, SecretColumn::Absent, "argon2id").expect(text);
            assert!(rows.iter().map(|row| &row.name).eq(["a b"]), "{text}");
        }
        for text in ["a\nb\n", "user_id\na,b", "user_id,password\na,x"] {
            assert!(users(text, SecretColumn::Absent, "argon2id").is_err(), "{text}");
        }
    }

    #[test]
    fn a_row_that_could_be_misread_is_refused() {
        let hashed = format!("user_id,password_hash\na,{SHA256}");
        for (text, column, cause) in [
            ("user_id,password\na,x", SecretColumn::Hash, "password_hash is missing"),
            (&hashed, SecretColumn::Password, "has the type hash"),
            (&hashed, SecretColumn::Any, "name its scheme"),
            ("user_id,password\na,", SecretColumn::Any, "password is missing"),
            ("user_id,password\n,x", SecretColumn::Any, "user_id must have"),
            ("user_id;password\n3,52099E+14;x", SecretColumn::Any, "rounded user_id"),
            ("user_id,password,is_superuser\na,x,maybe", SecretColumn::Any, "true or false"),
        ] {
            let message = users(text, column, "argon2id").err().expect(cause);
            assert!(message.starts_with("f, line 2: ") && message.contains(cause), "{message}");
        }
        assert!(users("clientid,password\na,x", SecretColumn::Any, "sha256").is_err(), "a client id is no user name");
    }
}
