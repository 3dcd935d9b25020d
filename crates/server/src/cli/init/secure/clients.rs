//! `emqx cert issue`: certificates with which clients log in (decisions/speed.md#client-certificates-and-revocation).
//!
//! They have a CA of their own, so that no device has a certificate which the cluster port accepts.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::Path;

use config::text_file::{self, Comments};
use net::tls::installation::KeyKind;

use super::certificates::{HOST_DAYS, Identity, SigningRequest, as_pem, new_key};
use super::files::{self, NewFile};
use super::options::split_words;
use super::report::quoted;
use super::state::State;
use crate::files::write_error;

const CA_CERT: &str = "client-ca.pem";
const CA_KEY: &str = "client-ca.key";
const CA_IN_NODE: &str = "etc/certs/client-ca.pem";
const FOLDER: &str = "clients";
/// The limit of a common name (RFC 5280, appendix A).
const NAME_BYTES_MAX: usize = 64;
/// The words with which the title of a column of names begins.
const SUBJECTS: &str = "device client user serial common thing host sensor meter gateway asset machine";
const DAYS_MAX: u32 = 20 * 365;
const SETTINGS: [&str; 4] =
    ["verify=verify_peer", "peer_cert_as_username=cn", "certificate_is_login=true", "fail_if_no_peer_cert=true"];

/// Runs the command, and returns its report. A name that has a valid certificate keeps it, so the same command completes an interrupted run.
///
/// # Errors
/// The text for standard error.
pub(in crate::cli) fn issue(words: &[String]) -> Result<String, String> {
    let refused = |why: String| format!("{why}. Nothing was done.");
    let (plain, options) =
        split_words("cert issue", words, &["--renew", "--rsa"], &["--names", "--days", "--cacert", "--cakey", "--csr"])
            .map_err(refused)?;
    let (dir, given) =
        plain.split_first().ok_or_else(|| refused("Name a directory and the clients: DIR pump-7".into()))?;
    let request =
        options.get("--csr").map(|file| SigningRequest::read(Path::new(file))).transpose().map_err(refused)?;
    let requested = request.as_ref().and_then(|it| it.common_name.as_deref()).filter(|_| given.is_empty());
    let (names, head) =
        read_names(&[given, requested.as_slice()].concat(), options.get("--names").copied()).map_err(refused)?;
    if request.is_some() && names.len() > 1 {
        return Err(refused("--csr is for one client".into()));
    }
    let dir = Path::new(dir);
    let read_days = |text: &str| match text.parse() {
        Ok(days) => Ok(days),
        Err(_) => config::human::age(text).map(|age| age.as_secs().div_ceil(86_400) as u32),
    };
    let days = options.get("--days").map_or(Ok(HOST_DAYS), |text| read_days(text));
    let wrong = |cause: String| refused(format!("--days is a number from 1 to {DAYS_MAX}{cause}"));
    let days = days.map_err(|cause| wrong(format!(": {cause}")))?;
    let days = Some(days).filter(|days| (1..=DAYS_MAX).contains(days)).ok_or_else(|| wrong(String::new()))?;
    let own = match (options.get("--cacert"), options.get("--cakey")) {
        (Some(cert), Some(key)) => Some(Identity::read_authority(Path::new(cert), Path::new(key)).map_err(refused)?),
        (None, None) => None,
        _ => return Err(refused("--cacert and --cakey need each other".into())),
    };
    let state = State::read_or_create(dir).map_err(refused)?;
    let kind = if options.contains_key("--rsa") { KeyKind::Rsa } else { state.key_kind() };
    let _lock = files::lock_dir(dir).map_err(refused)?;
    let (is_private, is_first) = (own.is_none(), !files::exists(&dir.join(FOLDER)));
    let authority = own.map_or_else(|| private_authority(dir, kind, is_first), Ok).map_err(refused)?;
    files::create_private_dir(&dir.join(FOLDER)).map_err(write_error(dir))?;
    let wanted =
        Vec::from_iter(names.iter().filter(|name| options.contains_key("--renew") || !has_valid_files(dir, name)));
    for (done, name) in wanted.iter().enumerate() {
        if done % 500 == 499 && io::stderr().is_terminal() {
            eprintln!("{} of {} certificates", done + 1, wanted.len());
        }
        let failure = |why| format!("No certificate can be made for {name}: {why}");
        let (chain, source) = if let Some(SigningRequest { key, pem, .. }) = &request {
            (authority.issue_for_client(name, key, days), NewFile::public(&file_of(name, "csr"), pem.clone()))
        } else {
            let key = new_key(kind).map_err(failure)?;
            let pem = key.private_key_to_pem_pkcs8().map_err(failure)?;
            (authority.issue_for_client(name, &key, days), NewFile::private(&file_of(name, "key"), pem))
        };
        let chain = chain.map_err(failure)?;
        source.add_or_replace(dir)?;
        NewFile::public(&file_of(name, "pem"), as_pem(&chain)).add_or_replace(dir)?;
        let [certfile, keyfile] = ["pem", "key"].map(|ending| dir.join(file_of(name, ending)));
        if request.is_some() && keyfile.exists() && Identity::read(&certfile, &keyfile).is_err() {
            std::fs::rename(&keyfile, files::backup_path(dir, &file_of(name, "key"))).map_err(write_error(&keyfile))?;
        }
    }
    let (issued, kept, folder) = (wanted.len(), names.len() - wanted.len(), dir.join(FOLDER));
    files::sync_disk_of(&folder)?;
    let mut lines = vec![match (&request, &wanted[..]) {
        (Some(_), [name]) => format!("Issued {} for the name {name}.", dir.join(file_of(name, "pem")).display()),
        (Some(_), _) => return Err(refused("That name has a valid certificate. --renew replaces it".into())),
        (None, _) => format!("Issued {issued} in {}, as NAME.pem and NAME.key.", folder.display()),
    }];
    lines.extend((kept > 0).then(|| {
        format!("Kept {kept} that are valid. --renew replaces them, and the old ones stay valid until `cert revoke`.")
    }));
    lines.extend(head.map(|name| format!("Left out the head line `{name}`. If it is a client, name it behind DIR.")));
    if is_private {
        lines.extend(install_authority(dir, &state, &authority, is_first)?);
    }
    Ok(lines.join("\n"))
}

fn has_valid_files(dir: &Path, name: &str) -> bool {
    let [certfile, keyfile, request] = ["pem", "key", "csr"].map(|ending| dir.join(file_of(name, ending)));
    Identity::read(&certfile, &keyfile).is_ok()
        || SigningRequest::read(&request).is_ok_and(|it| it.is_granted_by(&certfile))
}

fn file_of(name: &str, ending: &str) -> String {
    format!("{FOLDER}/{name}.{ending}")
}

/// True for the title of a column, such as `device_id` or `Serial number`.
fn is_head_line(line: &str) -> bool {
    let word = line.to_lowercase().replace(['-', '_', ' ', '"'], "");
    let word = word.strip_suffix('s').unwrap_or(&word);
    let subject = ["id", "name", "number"].iter().find_map(|end| word.strip_suffix(end));
    ["device", "client", "user", "serial", "cn"].contains(&word)
        || subject.is_some_and(|it| it.is_empty() || SUBJECTS.split(' ').any(|known| known == it))
}

/// A file has one name in each line. Also returns its head line, if it has one.
fn read_names(given: &[&str], file: Option<&str>) -> Result<(BTreeSet<String>, Option<String>), String> {
    let read = |file| {
        text_file::read(Path::new(file), Comments::Lines).map_err(|error| format!("{file} cannot be read: {error}"))
    };
    let text = file.map(read).transpose()?.unwrap_or_default();
    let lines = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let (mut lines, mut names) = (lines.peekable(), BTreeSet::new());
    let head = lines.next_if(|(line, _)| is_head_line(line)).map(|(line, _)| line.to_owned());
    for (name, line) in given.iter().map(|name| (*name, 0)).chain(lines) {
        let is_plain = name.chars().all(|it| it.is_alphanumeric() || "-_.:@=".contains(it));
        if !is_plain || name.len() > NAME_BYTES_MAX || name.starts_with(['.', '-']) {
            let (place, shown) = (
                if line > 0 { format!(" in line {line}") } else { String::new() },
                String::from_iter(name.chars().take(80)),
            );
            return Err(format!(
                "`{}`{place} is no name of up to {NAME_BYTES_MAX} letters, digits and -_.:@=",
                shown.escape_debug()
            ));
        }
        names.insert(name.to_owned());
    }
    if names.is_empty() { Err("Name the clients, or a file of them with --names".into()) } else { Ok((names, head)) }
}

fn private_authority(dir: &Path, kind: KeyKind, is_first: bool) -> Result<Identity, String> {
    if !is_first || files::exists(&dir.join(CA_CERT)) {
        return Identity::read(&dir.join(CA_CERT), &dir.join(CA_KEY));
    }
    let new = Identity::new_authority("Client", kind).map_err(|why| format!("No CA can be made: {why}"))?;
    NewFile::private(CA_KEY, new.key_as_pem()).write(dir)?;
    NewFile::public(CA_CERT, as_pem(&new.chain)).write(dir)?;
    Ok(new)
}

/// Gives the CA to the installations that are here, and returns the lines about the remaining steps.
fn install_authority(dir: &Path, state: &State, authority: &Identity, is_first: bool) -> Result<Vec<String>, String> {
    for root in state.hosts().map(|host| host.root(dir)).filter(|root| root.join("etc/certs").is_dir()) {
        NewFile::public(CA_IN_NODE, as_pem(&authority.chain)).replace_with_backup(&root)?;
    }
    let cacertfile = format!("cacertfile={CA_IN_NODE}");
    let settings = Vec::from_iter(
        [cacertfile.as_str()].into_iter().chain(SETTINGS).map(|it| format!("listener.ssl.external.{it}")),
    );
    let steps = [
        format!(
            "\nThis directory had no CA for clients, so they have a new one. If you meant another directory, stop here.\nKeep {} secret. Each node needs {} as {CA_IN_NODE}. Then let the clients log in:",
            dir.join(CA_KEY).display(),
            quoted(&dir.join(CA_CERT))
        ),
        format!("  emqx_ctl conf set {}", settings.join(" ")),
        "Leave out the last setting if other clients of that port have only a password.".to_owned(),
    ];
    Ok(if is_first { steps.into() } else { Vec::new() })
}

/// The file of a new installation that lets it verify the clients, if there are any.
pub(super) fn authority_for_new_host(dir: &Path) -> Option<NewFile> {
    Some(NewFile::public(CA_IN_NODE, files::read(&dir.join(CA_CERT)).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_title_in_the_first_line_is_left_out() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, names, head) in [
            ("device_id\na\n", "a", Some("device_id")),
            ("# all\nSerial Number\r\na\r\nname\r\n", "a name", Some("Serial Number")),
            ("device-1\ngrid\n", "device-1 grid", None),
            ("gateway\n", "gateway", None),
        ] {
            std::fs::write(&file, text).unwrap();
            let (found, left_out) = read_names(&[], file.path().to_str()).unwrap();
            assert_eq!((&*Vec::from_iter(found).join(" "), left_out.as_deref()), (names, head));
        }
    }
}
