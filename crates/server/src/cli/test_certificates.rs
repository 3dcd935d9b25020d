//! The test certificates of an installation: at a start, and by `emqx cert renew-test`.

use std::io;
use std::path::Path;

use config::{Settings, shipped};
use net::tls::installation::{self, KeyKind};

use crate::files::write_error;

/// Creates the certificates of the installation, if there are none or they have expired. The node starts even if that fails: the listeners that
/// need the files report it.
pub(super) fn provide(settings: &mut Settings) {
    let (usual, fallback) = (settings.root.join("etc/certs"), settings.node.data_dir.join("certs"));
    let (names, mut dir) = (host_names(settings), &usual);
    // Do not create etc/ while the built-in configuration is in use, because an existing etc/ disables that configuration.
    let made = if shipped::uses_built_in_config(&settings.root) {
        Err(io::ErrorKind::NotFound.into())
    } else if settings.all_listeners().flat_map(|it| &it.tls).any(|tls| !settings.missing_test_files(tls).is_empty()) {
        Err(io::Error::other("etc/certs has only other files, and data/certs cannot be written"))
    } else {
        installation::create_if_missing(&usual, &names)
    };
    let made = made.or_else(|error| {
        // In a container, or for a user without rights, etc/ may be read-only. A directory of the operator is left alone.
        let made = installation::add_if_missing(&fallback, &names).map_err(|_| error)?;
        settings.redirect_certificate_dir(&fallback);
        dir = &fallback;
        Ok::<_, io::Error>(made)
    });
    match made {
        Ok(true) => tracing::info!(dir = %dir.display(), "certificates were made for this installation"),
        Ok(false) => replace_if_expired(dir, &names),
        Err(error) => tracing::warn!(dir = %dir.display(), %error, "certificates could not be made"),
    }
}

fn replace_if_expired(dir: &Path, names: &[String]) {
    let Some((kind, true)) = installation::test_certificate_in(dir) else { return };
    match installation::renew(dir, names, kind) {
        Ok(()) => {
            tracing::warn!(dir = %dir.display(), "the expired test certificates were replaced: give the new cacert.pem to the clients")
        }
        Err(error) => {
            tracing::warn!(dir = %dir.display(), %error, "the expired test certificates could not be replaced")
        }
    }
}

/// Runs the command, and returns its report. Without a `kind` the keys keep theirs.
///
/// # Errors
/// The text for standard error.
pub(super) fn renew(settings: &Settings, kind: Option<KeyKind>) -> Result<String, String> {
    let dirs = [settings.root.join("etc/certs"), settings.node.data_dir.join("certs")];
    let found = dirs.iter().find_map(|dir| Some((dir, installation::test_certificate_in(dir)?.0)));
    let (dir, present) = found
        .ok_or("This installation has no test certificates: it has others, or has never started. Nothing was done.")?;
    installation::renew(dir, &host_names(settings), kind.unwrap_or(present)).map_err(write_error(dir))?;
    Ok(format!(
        "Renewed the test certificates in {}. Give the new cacert.pem to the clients. A running node uses them within 10 s.",
        dir.display()
    ))
}

fn host_names(settings: &Settings) -> [String; 2] {
    [settings.node.host().to_owned(), rustix::system::uname().nodename().to_string_lossy().into_owned()]
}
