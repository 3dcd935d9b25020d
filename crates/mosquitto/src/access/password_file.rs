//! Password files, and the hashes that they share with dynamic security.

use std::collections::BTreeMap;

use auth::User;
use auth::passwords::{GoAuthHash, hex, import_hash, is_bounded_argon2id_hash};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::{DigestAlgorithm, HashScheme, Mac, SaltPosition};
use mqtt::Epoch;

use crate::conversion::{Conversion, Place};

const HASH_BYTES: usize = 64;
const TOO_COSTLY: &str = "the password hash has too many iterations";
const DAMAGED: &str = "the password hash is damaged";

/// Users by their names.
pub(super) type Users = BTreeMap<String, User>;

pub(super) fn read(file: &Place, bytes: &[u8], now: Epoch, out: &mut Conversion) -> Users {
    let mut users = Users::new();
    if bytes.contains(&0) {
        out.refuse(file, "Mosquitto reads no UTF-16. Save the file as UTF-8");
        return users;
    }
    for (number, line) in (1..).zip(bytes.split(|byte| *byte == b'\n')) {
        if line.starts_with(b"#") || line.trim_ascii().is_empty() {
            continue;
        }
        let place = || Place { line: Some(number), ..file.clone() };
        match parse_line(line) {
            Err(cause) => out.ignore(&place(), format!("{cause}, so Mosquitto admits nobody by this line either")),
            Ok((name, hash)) => match convert_hash(hash) {
                Err(cause) => out.refuse(&place(), cause),
                Ok(hash) if users.get(name).is_some_and(|earlier| earlier.hash != hash) => {
                    out.refuse(&place(), "the user has another password in an earlier line: remove one of them");
                }
                Ok(hash) => drop(users.insert(name.to_owned(), User::new(hash, now.0))),
            },
        }
    }
    users
}

/// Returns the name and the hash of a line.
fn parse_line(line: &[u8]) -> Result<(&str, &str), &'static str> {
    let line = str::from_utf8(line).map_err(|_| "the line is not UTF-8")?;
    if line.starts_with('\u{feff}') {
        return Err("the line begins with a byte order mark");
    }
    let mut fields = line.split(':').filter(|field| !field.is_empty()).map(trim_blanks);
    match (fields.next(), fields.next()) {
        (Some(name), Some(hash)) if auth::is_valid_name(name) && !hash.is_empty() => Ok((name, hash)),
        _ => Err("the line is not NAME:HASH"),
    }
}

/// Removes the characters that C's `isspace` accepts. Other white space belongs to a name.
pub(super) fn trim_blanks(text: &str) -> &str {
    text.trim_matches(is_blank)
}

pub(super) fn is_blank(letter: char) -> bool {
    matches!(letter, ' ' | '\t'..='\r')
}

/// Returns our form of a hash. The error has no part of it.
pub(super) fn convert_hash(text: &str) -> Result<String, &'static str> {
    if let Some(hash) = GoAuthHash::parse(text.as_bytes()) {
        return hash.import().map_err(|_| TOO_COSTLY);
    }
    let (scheme, salt, hash) = match text.splitn(6, '$').collect::<Vec<_>>()[..] {
        ["", "6", salt, hash] => (HashScheme::Digest(DigestAlgorithm::Sha512, SaltPosition::After), salt, hash),
        ["", "7", rounds, salt, hash] => {
            let rounds = rounds.parse().ok().filter(|rounds| *rounds > 0).ok_or(DAMAGED)?;
            (HashScheme::Pbkdf2 { mac: Mac::Sha512, rounds, key_bytes: HASH_BYTES }, salt, hash)
        }
        ["", "argon2id", ..] if is_bounded_argon2id_hash(text) => return Ok(text.to_owned()),
        ["", "argon2id", ..] => return Err("the hash of argon2id is damaged, or costs more than m=65536,t=10,p=4"),
        ["", "6" | "7", ..] => return Err(DAMAGED),
        _ => {
            return Err("the password is no hash of Mosquitto; `mosquitto_passwd -U` hashes a file of plain passwords");
        }
    };
    let salt = STANDARD.decode(salt).ok().filter(|salt| [12, 64].contains(&salt.len())).ok_or(DAMAGED)?;
    let hash = STANDARD.decode(hash).ok().filter(|hash| hash.len() == HASH_BYTES).ok_or(DAMAGED)?;
    import_hash(scheme, hex(&hash).as_bytes(), &salt).map_err(|_| TOO_COSTLY)
}
