//! The certificates and CAs of outgoing connections. Each is listed from the moment that it is loaded until its user is dropped, so
//! that its end can be announced.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use config::BackEndTls;
use parking_lot::Mutex;
use platform::file_versions::FileVersions;

use super::certificates::read_chain;
use super::expiry::{Dated, Expiry};
use super::installation::{Certificate, describe_certificate, read_certificate_info};
use super::watch::log_reload_outcome;

/// Begins the name of a directory with uploaded files, which is removed as soon as they are read.
pub const UPLOADS: &str = "uploads-";
/// A file with more CAs is a public bundle. Some of those always expire, and few matter.
const AUTHORITIES_MAX: usize = 30;

static ALL: Mutex<Vec<Weak<InUse>>> = Mutex::new(Vec::new());

/// Makes a user read its files again.
pub(super) type Reload = Box<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The loaded files of one user.
pub struct InUse {
    settings: BackEndTls,
    reload: Option<Reload>,
    state: Mutex<State>,
}

struct State {
    versions: FileVersions,
    loaded: Loaded,
    /// The files have changed, and the user cannot read them again.
    is_outdated: bool,
}

/// The certificates and ends in the files of some users.
#[derive(Clone, Default)]
pub struct Loaded {
    pub certificates: Vec<Certificate>,
    pub expiries: Vec<Expiry>,
    /// The users whose changed files cannot be used, with the reasons.
    pub reload_faults: Vec<(String, String)>,
}

impl InUse {
    /// Lists the files of a library that takes them only once. Call it before they are read, so that no change is missed.
    pub fn new(settings: &BackEndTls) -> Arc<InUse> {
        InUse::with_reload(settings, None)
    }

    pub(super) fn with_reload(settings: &BackEndTls, reload: Option<Reload>) -> Arc<InUse> {
        let cacertfile = settings.cacertfile.clone().filter(|_| settings.verify);
        let settings = BackEndTls { cacertfile, ..settings.clone() };
        let reload = reload.filter(|_| !files_of(&settings).any(|file| is_upload(file)));
        let state = State { versions: versions_of(&settings), loaded: read_files(&settings), is_outdated: false };
        let own = Arc::new(InUse { settings, reload, state: Mutex::new(state) });
        let mut all = ALL.lock();
        all.retain(|it| it.strong_count() > 0);
        all.extend((!own.settings.user.is_empty()).then(|| Arc::downgrade(&own)));
        own
    }

    pub(super) fn unlist(&self) {
        ALL.lock().retain(|it| !std::ptr::eq(it.as_ptr(), self));
    }

    fn follow_changes(&self) {
        let versions = versions_of(&self.settings);
        if std::mem::replace(&mut self.state.lock().versions, versions.clone()) == versions {
            return;
        }
        let Some(reload) = &self.reload else { return self.state.lock().is_outdated = true };
        let (loaded, outcome) = (read_files(&self.settings), reload());
        match &outcome {
            Ok(()) => self.state.lock().loaded = loaded,
            Err(why) => self.state.lock().loaded.reload_faults = vec![(self.settings.user.clone(), why.clone())],
        }
        log_reload_outcome(&self.settings.user, outcome);
    }
}

impl Loaded {
    /// Adds a certificate with its chain, and the CAs that vouch for a server.
    pub fn read(&mut self, user: &str, certfile: Option<&Path>, cacertfile: Option<&Path>) {
        let authorities = cacertfile.and_then(|file| read_chain(file).ok()).unwrap_or_default();
        let cacertfile = cacertfile.filter(|_| authorities.len() <= AUTHORITIES_MAX);
        let of_authorities = cacertfile.into_iter().flat_map(|file| {
            authorities.iter().filter_map(move |it| describe_certificate(user, file, &it.to_der().ok()?))
        });
        for it in certfile.and_then(|file| read_certificate_info(user, file)).into_iter().chain(of_authorities) {
            self.certificates.push(Certificate { file: shown(&it.file), ..it });
        }
        for it in Expiry::of_files(user, certfile.as_slice(), cacertfile, true) {
            let kind = if it.kind == Dated::Authority { Dated::ServerAuthority } else { it.kind };
            self.expiries.push(Expiry { kind, file: shown(&it.file), ..it });
        }
    }
}

/// Returns the files of all users.
pub fn loaded() -> Loaded {
    let mut sum = Loaded::default();
    for Loaded { certificates, expiries, reload_faults } in all().iter().map(|it| it.state.lock().loaded.clone()) {
        sum.certificates.extend(certificates);
        sum.expiries.extend(expiries);
        sum.reload_faults.extend(reload_faults);
    }
    // A user may have several clients with the same files.
    sum.certificates.sort_by_key(|it| (it.listener.clone(), it.not_after, it.subject.clone(), it.file.clone()));
    sum.certificates.dedup();
    sum
}

/// Makes new connections use the files that have changed. It may wait for a file system.
pub fn follow_changes() {
    all().iter().for_each(|it| it.follow_changes());
}

/// Returns the users that must be made anew to get their changed files, once for each change.
pub fn take_outdated() -> Vec<String> {
    let outdated = all().into_iter().filter(|it| std::mem::take(&mut it.state.lock().is_outdated));
    outdated.map(|it| it.settings.user.clone()).collect()
}

fn all() -> Vec<Arc<InUse>> {
    ALL.lock().iter().filter_map(Weak::upgrade).collect()
}

fn read_files(settings: &BackEndTls) -> Loaded {
    let mut loaded = Loaded::default();
    loaded.read(&settings.user, settings.certfile.as_deref(), settings.cacertfile.as_deref());
    loaded
}

fn versions_of(settings: &BackEndTls) -> FileVersions {
    FileVersions::from_paths(&Vec::from_iter(files_of(settings).filter(|file| !is_upload(file)).cloned()))
}

fn files_of(settings: &BackEndTls) -> impl Iterator<Item = &PathBuf> {
    [&settings.cacertfile, &settings.certfile, &settings.keyfile].into_iter().flatten()
}

fn is_upload(file: &Path) -> bool {
    let suffix = file.parent().and_then(Path::file_name).and_then(|name| name.to_str()?.strip_prefix(UPLOADS));
    suffix.is_some_and(|it| it.len() == 16 && it.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn shown(file: &str) -> String {
    match Path::new(file).file_name() {
        Some(field) if is_upload(Path::new(file)) => format!("the uploaded {}", field.display()),
        _ => file.to_owned(),
    }
}
