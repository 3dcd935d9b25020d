//! Refuses a secret that is only a placeholder or ciphertext. Each reader of the repository would know it (decisions/management.md#apply).
//!
//! No message quotes the text.

use config::secrets::{HIDDEN, is_secret, is_secret_name};
use integration::defaults::{action_fields, resource_fields};
use integration::form::{Field, FieldKind};
use serde_json::Value;

use super::owners::Section;
use crate::refusal::Mistake;

/// `{"literal": TEXT}` is a secret that is taken as it is.
pub const LITERAL: &str = "literal";

/// The start and the end of a placeholder, and the test of the text between them.
type Brackets = (&'static str, &'static str, fn(&str) -> bool);

#[rustfmt::skip]
const BRACKETS: &[Brackets] = &[
    ("${", "}", is_any), ("$${", "}", is_any), ("\\${", "}", is_any), ("$__", "}", is_any), ("$(", ")", is_any),
    ("{{", "}}", is_any), ("{%", "%}", is_any), ("<%", "%>", is_any), ("@Microsoft.KeyVault(", ")", is_any),
    ("#{", "}", is_words), ("#{", "}#", is_words), ("%{", "}", is_words), ("@{", "}", is_words), ("%(", ")s", is_words),
    ("<", ">", is_words), ("<<", ">>", is_words), ("{", "}", is_words), ("[[", "]]", is_words), ("((", "))", is_words),
    ("`", "`", is_words), ("$", "", is_name), ("$env:", "", is_name), ("%", "%", is_name), ("%%", "%%", is_name),
    ("@", "@", is_variable), ("@@", "@@", is_variable), ("__", "__", is_variable), ("env:", "", is_variable),
];

#[rustfmt::skip]
const REFERENCES: &[&str] = &[
    "file://", "file:/", "env://", "vault:", "op://", "ref+", "secret://", "sm://", "ssm://", "arn:aws:secretsmanager:",
    "arn:aws:ssm:", "version https://git-lfs",
];

/// The starts of encrypted texts: sops and eyaml, Jasypt, Spring, Ansible, Vault, age, GnuPG, OpenSSL and git-crypt.
#[rustfmt::skip]
const CIPHERTEXTS: &[&str] = &[
    "ENC[", "ENC(", "{cipher}", "$ANSIBLE_VAULT", "vault:v1:", "age-encryption.org/", "-----BEGIN AGE ENCRYPTED FILE",
    "-----BEGIN PGP MESSAGE", "-----BEGIN CMS", "U2FsdGVkX1", "Salted__", "\0GITCRYPT",
];

fn is_any(_: &str) -> bool {
    true
}

fn is_words(text: &str) -> bool {
    text.trim_start().starts_with(|it: char| it.is_alphabetic() || it == '_')
        && text.chars().all(|it| it.is_alphanumeric() || " _-.:/#'".contains(it))
}

fn is_name(text: &str) -> bool {
    is_words(text) && text.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
}

fn is_variable(text: &str) -> bool {
    is_name(text) && !text.contains(char::is_lowercase)
}

/// True for a space of any width.
pub fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || matches!(letter, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

/// The error of each check continues a sentence about the text, such as "is encrypted".
pub type Verdict = Result<(), &'static str>;

/// Refuses the content of a file that is still encrypted.
pub fn check_decrypted(bytes: &[u8]) -> Verdict {
    let bytes = bytes.trim_ascii_start();
    // sops wraps a whole file in JSON or YAML.
    let is_wrapped = bytes.windows(15).any(|it| it == b"ENC[AES256_GCM,");
    let is_encrypted = is_wrapped || CIPHERTEXTS.iter().any(|start| bytes.starts_with(start.as_bytes()));
    if is_encrypted { Err("is encrypted") } else { Ok(()) }
}

/// Refuses a text that is wholly a placeholder, a reference or ciphertext, or has white space at an end.
pub fn check(text: &str) -> Verdict {
    let bare = text.trim_matches(|it| is_blank(it) || it == '"' || it == '\'');
    check_decrypted(bare.as_bytes())?;
    let is_between = |(start, end, fits): &Brackets| bare.strip_circumfix(*start, *end).is_some_and(fits);
    let tag = bare.strip_prefix('!').and_then(|rest| Some(rest.trim_start_matches('!').split_once(' ')?.0));
    let is_reference = |start: &&str| bare.get(..start.len()).is_some_and(|head| head.eq_ignore_ascii_case(start));
    // A key in PEM or JSON may end with its line end.
    let is_document = text.trim_end().contains('\n') && text.starts_with(['-', '{']);
    // Only our own mask keeps the stored secret.
    let is_mask = (bare.len() > 2 && bare.trim_matches('*').is_empty()) || bare.trim_matches(['[', ']']) == "REDACTED";
    if BRACKETS.iter().any(is_between) || tag.is_some_and(is_name) || (is_mask && text != HIDDEN) {
        Err("is a placeholder")
    } else if REFERENCES.iter().any(is_reference) {
        Err("is a reference to a secret")
    } else if !is_document && text.trim_matches(is_blank) != text {
        Err("has white space at an end")
    } else {
        Ok(())
    }
}

/// Like [`check`], for a text in which the node fills in `${clientid}` and the like. `${TOKEN}` is taken for a variable.
pub fn check_template(text: &str) -> Verdict {
    let token = without_scheme(text).unwrap_or(text);
    let is_filled = token.strip_circumfix("${", "}").is_some_and(|inner| {
        inner.starts_with(|it: char| it.is_lowercase() || it == '.')
            && !inner.starts_with("env:")
            && !inner.contains(":-")
    });
    if is_filled { Ok(()) } else { check(token) }
}

fn without_scheme(header: &str) -> Option<&str> {
    let (scheme, token) = header.split_once(' ').filter(|(_, token)| !token.is_empty())?;
    ["bearer", "basic", "token"].iter().any(|known| scheme.eq_ignore_ascii_case(known)).then_some(token)
}

/// Like [`check`], for the value of a setting. Each node reads the secret of a `file://` itself.
pub fn check_setting(key: &str, text: &str) -> Verdict {
    match is_secret(key) {
        true if text.starts_with("file://") => Ok(()),
        true if !key.contains("header") => check(text),
        _ => check_template(text),
    }
}

/// Returns the message for the field `name`, whose text has this fault.
pub fn advice(name: &str, fault: &str) -> String {
    format!(
        "{name} {fault}, and would be taken as it is. Give the secret by {name}_env or {name}_file. \
         If the secret really is this text, write {name}: {{{LITERAL}: TEXT}}"
    )
}

/// Checks the value of a field, or replaces its explicit form by the text.
fn admit(name: &str, value: &mut Value, check: impl Fn(&str) -> Verdict) -> Result<(), String> {
    match value {
        Value::String(text) => return check(text).map_err(|fault| advice(name, fault)),
        Value::Object(form) if form.len() == 1 && form.contains_key(LITERAL) => *value = form[LITERAL].take(),
        _ => {}
    }
    Ok(())
}

/// Checks the value of a setting if it is a secret, and resolves its explicit form.
pub fn admit_setting(key: &str, value: &mut Value) -> Result<(), String> {
    admit(key, value, |text| if is_secret(key) { check_setting(key, text) } else { Ok(()) })
}

/// Checks the secrets of an entry, and resolves their explicit forms.
pub fn admit_entry(section: Section, entry: &mut Value) -> Result<(), Mistake> {
    let names: &[&str] = match section {
        Section::Users | Section::Accounts | Section::ApiKeys => &["password", "password_hash", "secret"],
        Section::Resources => {
            let fields = resource_fields(entry["type"].as_str().unwrap_or_default());
            return admit_parameters(entry.get_mut("config"), fields).map_err(|why| ("config", why));
        }
        Section::Rules => return admit_actions(entry.get_mut("actions")).map_err(|why| ("actions", why)),
        _ => &[],
    };
    names.iter().try_for_each(|name| {
        entry.get_mut(name).map_or(Ok(()), |value| admit(name, value, check)).map_err(|why| (*name, why))
    })
}

fn admit_actions(actions: Option<&mut Value>) -> Result<(), String> {
    actions.and_then(Value::as_array_mut).into_iter().flatten().try_for_each(|action| {
        let fields = action_fields(action["name"].as_str().unwrap_or_default());
        admit_parameters(action.get_mut("params"), &fields)?;
        admit_actions(action.get_mut("fallbacks"))
    })
}

fn admit_parameters(parameters: Option<&mut Value>, fields: &[Field]) -> Result<(), String> {
    for (name, value) in parameters.and_then(Value::as_object_mut).into_iter().flatten() {
        let if_secret = |text: &str| {
            if is_secret_name(name) || without_scheme(text).is_some() { check_template(text) } else { Ok(()) }
        };
        match fields.iter().find(|field| field.name == name).map(|field| field.kind) {
            _ if name == "headers" => admit_parameters(Some(value), &[])?,
            Some(FieldKind::Password) => admit(name, value, check)?,
            Some(FieldKind::Rows(columns)) => {
                value.as_array_mut().into_iter().flatten().try_for_each(|row| admit_parameters(Some(row), columns))?;
            }
            Some(FieldKind::File) if let Some(content) = value.get_mut("file") => {
                admit(name, content, |text| check(text.trim()))?;
            }
            Some(FieldKind::Object) => {}
            Some(_) => admit(name, value, |_| Ok(()))?,
            None => admit(name, value, if_secret)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_references_and_ciphertexts_are_no_secrets() {
        #[rustfmt::skip]
        let texts = [
            "${PW}", "${pw:-x}", "${A}${B}", "\"${PW}\"", "$${PW}", "$PW", "$db_password", "$env:PW", "$(cat pw)", "`cat pw`",
            "%PW%", "%(pw)s", "{{ pw }}", "{{pw}}", "{{ .Values.pw | quote }}", "${{ secrets.PW }}", "{PW}", "((pw))",
            "<password>", "<your password here>", "<path:secret/data/a#pw>", "<%= pw %>", "#{Pw}#", "__PW__", "@PW@",
            "@{vault:pw}", "!secret pw", "!!binary cHc=", "file:///run/pw", "FILE://pw", "op://vault/a/pw", "vault:secret/a#pw",
            "ref+vault://a#/pw", "ENC[AES256_GCM,data:a,iv:b,tag:c,type:str]", "ENC[PKCS7,abc]", "ENC(abc)", "vault:v1:abc",
            "$ANSIBLE_VAULT;1.1;AES256\n6238\n", "-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n", "-----BEGIN PGP MESSAGE-----\n\nhQ\n",
            "{\n\t\"data\": \"ENC[AES256_GCM,data:a]\"\n}\n", "U2FsdGVkX19abc", "***", "********", "[REDACTED]",
            "pw ", " pw", "pw\n", "pw\t", "pw\u{a0}", "\u{feff}pw",
        ];
        for text in texts {
            assert!(check(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn real_secrets_pass() {
        #[rustfmt::skip]
        let texts = [
            "pa$$word", "$ecret!", "$3cret", "pw$HOME", "a${b}", "${a}b", "100%", "%41%42", "%a-b!%", "<3you>", "<a$b>", "{9}",
            "!important", "two words", "@home@", "__init__", "ENCORE", "filed:away", "******", "'", "", "007", "пароль",
            "$2b$12$R9h/cIPz0gi.URNNX3kh2OPST9/PgBkqquzi.Ss7KIUgO2t0jWMUW", "$argon2id$v=19$m=19456,t=2,p=1$c2FsdA$aGFzaA",
            "-----BEGIN PRIVATE KEY-----\nMC4C\n-----END PRIVATE KEY-----\n", "{\n  \"type\": \"service_account\"\n}\n",
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMC4C\n-----END ENCRYPTED PRIVATE KEY-----",
        ];
        for text in texts {
            assert_eq!(check(text), Ok(()), "{text:?}");
        }
    }

    #[test]
    fn the_node_fills_in_its_own_templates_and_files() {
        assert_eq!((check_template("Bearer ${payload.token}"), check_template("${clientid}")), (Ok(()), Ok(())));
        assert!(
            ["Bearer ${TOKEN}", "${TOKEN}", "${{ secrets.T }}", "$token"].iter().all(|it| check_template(it).is_err())
        );
        assert_eq!(check_setting("auth.jwt.secret", "file:///run/secrets/jwt"), Ok(()));
        assert!(check_setting("auth.jwt.secret", "${secret}").is_err());
    }
}
