//! The files in the data directory that all nodes of a cluster share: `cluster.hocon`, the edited ACL and certificates.
//!
//! A file is named by its path below the data directory. An existing file is never changed: if the cluster has another text,
//! that text is written beside it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use auth::passwords::scheme;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use config::DigestAlgorithm;
use serde_json::{Value, json};

/// The word of the replicated records, whose ids are the names of the files.
pub const RECORD_KIND: &str = "file";
const FORMAT: u32 = 1;

/// Maximum size of a shared file.
pub const BYTES_MAX: usize = 16 << 20;

const LAYERS: [&str; 2] = ["configs/cluster.hocon", "configs/cluster-override.conf"];
const EDITED_ACL: &str = "authz/acl.conf";
/// The folder for the files that came with a request or an import. Their names are their digests.
const UPLOADS: &str = "certs/uploaded/";
pub(super) const PEM_START: &str = "-----BEGIN";
/// The ending of the cluster's text of a file.
const OF_CLUSTER: &str = ".from-cluster";

/// The contents of files by their names.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Returns the path of the text that counts for a file of the data directory: that of the cluster, if it differs.
pub fn file_in_force(path: &Path) -> PathBuf {
    Some(with_ending(path, OF_CLUSTER)).filter(|beside| beside.exists()).unwrap_or_else(|| path.to_owned())
}

/// True for the files of the configuration itself, as against the files that it names.
pub fn is_layer(name: &str) -> bool {
    LAYERS.contains(&name)
}

/// True if `name` is the file `shared`, or the cluster's text of it.
pub fn is_text_of(name: &str, shared: &str) -> bool {
    name.strip_suffix(OF_CLUSTER).unwrap_or(name) == shared
}

pub fn is_upload(name: &str) -> bool {
    name.starts_with(UPLOADS)
}

/// Returns the name under which the cluster keeps a text that came with a request or an import.
pub fn upload_name(text: &str) -> String {
    let ending = if text.contains(PEM_START) { "pem" } else { "txt" };
    format!("{UPLOADS}{:.32}.{ending}", digest(text.as_bytes()))
}

/// True if a file of this name may be shared. The name comes from another node, so it must lead to no other file.
pub fn is_shared(name: &str) -> bool {
    let is_plain = name.split('/').all(|part| !["", ".", ".."].contains(&part)) && !name.contains(char::is_control);
    is_plain && (is_layer(name) || name == EDITED_ACL || name.starts_with("certs/"))
}

pub fn digest(content: &[u8]) -> String {
    String::from_utf8_lossy(&scheme::digest(DigestAlgorithm::Sha256, content)).into_owned()
}

/// Returns the value of a file's record.
pub fn encode(content: &[u8]) -> Vec<u8> {
    json!({"format": FORMAT, "content": BASE64_STANDARD.encode(content)}).to_string().into_bytes()
}

/// Returns `None` for a record of another format.
pub fn decode(record: &[u8]) -> Option<Vec<u8>> {
    let record: Value = serde_json::from_slice(record).ok().filter(|record: &Value| record["format"] == FORMAT)?;
    BASE64_STANDARD.decode(record["content"].as_str()?).ok()
}

/// Reads this node's own files. Of `certs/` only those count that a layer names, because the node may have keys of its own there.
///
/// # Errors
/// A text for the operator.
pub fn read_own(data_dir: &Path) -> Result<Files, String> {
    let mut files = Files::new();
    for name in LAYERS.into_iter().chain([EDITED_ACL]) {
        files.extend(read(&data_dir.join(name))?.map(|content| (name.to_owned(), content)));
    }
    let layers = LAYERS.iter().filter_map(|name| files.get(*name));
    let text: String = layers.map(|content| String::from_utf8_lossy(content)).collect();
    for (at, _) in text.match_indices("certs/") {
        let name = text[at..].split(['"', '\n']).next().unwrap_or_default();
        if is_shared(name) && data_dir.join(name).is_file() {
            files.extend(read(&data_dir.join(name))?.map(|content| (name.to_owned(), content)));
        }
    }
    Ok(files)
}

/// Returns `None` if the file does not exist.
///
/// # Errors
/// A text for the operator.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, String> {
    let content = path.metadata().and_then(|found| {
        let fits = found.is_file() && found.len() <= BYTES_MAX as u64;
        if fits {
            fs::read(path)
        } else {
            Err(io::Error::other(format!("it is no file of up to {} MB", BYTES_MAX >> 20)))
        }
    });
    match content {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{} cannot be read: {error}", path.display())),
    }
}

/// The effect of [`place`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placed {
    Unchanged,
    /// The node had no such file.
    Created,
    /// Another text is in force now.
    Replaced,
}

/// Puts the cluster's text of a file in force.
///
/// # Errors
/// A text for the operator.
pub fn place(data_dir: &Path, name: &str, content: &[u8]) -> Result<Placed, String> {
    if !is_shared(name) {
        return Err(format!("{name:?} is no file that nodes share"));
    }
    let path = data_dir.join(name);
    match read(&path)? {
        None => prefer_own(&path).and_then(|_| write_atomically(&path, content)).map(|()| Placed::Created),
        Some(own) if own == content => prefer_own(&path),
        Some(_) if read(&file_in_force(&path))?.as_deref() == Some(content) => Ok(Placed::Unchanged),
        Some(_) => write_atomically(&with_ending(&path, OF_CLUSTER), content).map(|()| Placed::Replaced),
    }
}

/// Removes the cluster's text of a file, so that the node's own counts.
///
/// # Errors
/// A text for the operator.
pub fn prefer_own(path: &Path) -> Result<Placed, String> {
    // The test comes first, because a read-only folder refuses even the removal of a missing file.
    let beside = file_in_force(path);
    if beside == path {
        return Ok(Placed::Unchanged);
    }
    fs::remove_file(&beside)
        .map(|()| Placed::Replaced)
        .map_err(|error| format!("{} cannot be removed: {error}", beside.display()))
}

/// Writes a file that only the node's user can read, whole or not at all.
pub(super) fn write_atomically(path: &Path, content: &[u8]) -> Result<(), String> {
    let written = fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))
        .and_then(|()| platform::atomic_file::write_atomically(path, content));
    written.map_err(|error| format!("{} cannot be written: {error}", path.display()))
}

fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}
