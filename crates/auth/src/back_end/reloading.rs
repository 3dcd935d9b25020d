//! Reopens a back end when a file named in its settings has changed: a password, another secret, a key or a certificate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use config::BackEndSource;
use model::access::{Operation, Verdict};
use parking_lot::Mutex;
use platform::file_versions::FileVersions;
use tokio::time::Instant;

use super::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer};
use crate::methods;

/// Minimum time between two checks for changed files.
const PAUSE: Duration = Duration::from_secs(5);

/// Opens a back end with the present content of its files.
pub(crate) type Opener = Box<dyn Fn() -> Result<Arc<dyn BackEnd>, String> + Send + Sync>;

/// A back end whose settings name files. It checks them for changes when it receives a request.
pub(crate) struct ReloadingBackEnd {
    name: &'static str,
    /// A copy of the back end's time limit, because shards read it and must not wait for the lock.
    time_limit: Duration,
    files: Vec<PathBuf>,
    reopen: Opener,
    state: Mutex<OpenedBackEndState>,
}

struct OpenedBackEndState {
    open: Arc<dyn BackEnd>,
    /// The versions of the files just before the last attempt to open the back end, whether it succeeded or failed.
    versions: FileVersions,
    looked_at: Instant,
}

impl ReloadingBackEnd {
    /// # Errors
    /// A text for the operator: the back end cannot be opened.
    pub fn new(source: BackEndSource) -> Result<ReloadingBackEnd, String> {
        ReloadingBackEnd::with_opener(source.files.clone(), Box::new(move || methods::open(&source)))
    }

    /// # Errors
    /// As for [`ReloadingBackEnd::new`].
    pub fn with_opener(files: Vec<PathBuf>, reopen: Opener) -> Result<ReloadingBackEnd, String> {
        let (versions, looked_at) = (FileVersions::from_paths(&files), Instant::now());
        let open = reopen()?;
        let (name, time_limit) = (open.name(), open.time_limit());
        Ok(ReloadingBackEnd {
            name,
            time_limit,
            files,
            reopen,
            state: Mutex::new(OpenedBackEndState { open, versions, looked_at }),
        })
    }

    /// Returns the back end for the next request, reopened if its files changed. Requests in flight keep the old instance.
    fn current(&self) -> Arc<dyn BackEnd> {
        let mut state = self.state.lock();
        if state.looked_at.elapsed() >= PAUSE {
            state.looked_at = Instant::now();
            let versions = FileVersions::from_paths(&self.files);
            if versions != state.versions {
                state.versions = versions;
                match (self.reopen)() {
                    Ok(open) => {
                        state.open = open;
                        tracing::info!(back_end = self.name, "changed files of a back end count now");
                    }
                    Err(error) => tracing::warn!(
                        back_end = self.name,
                        error,
                        "a changed file of a back end cannot be used, and the old one stays in use"
                    ),
                }
            }
        }
        state.open.clone()
    }
}

impl BackEnd for ReloadingBackEnd {
    fn name(&self) -> &'static str {
        self.name
    }

    fn pool_size(&self) -> Option<usize> {
        self.state.lock().open.pool_size()
    }

    fn bypassed_server(&self) -> Option<String> {
        self.state.lock().open.bypassed_server()
    }

    fn time_limit(&self) -> Duration {
        self.time_limit
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        let open = self.current();
        Box::pin(async move { open.login(client, password).await })
    }

    /// Returns `None` when the files are due to be checked, because a shard must not block on I/O. The back-end thread then
    /// handles the login.
    fn try_login_inline(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        let open = self.state.try_lock().filter(|state| state.looked_at.elapsed() < PAUSE)?.open.clone();
        open.try_login_inline(client, password)
    }

    fn looks_up_acl_of(&self, client: &ClientProfile) -> bool {
        self.state.lock().open.looks_up_acl_of(client)
    }

    fn has_acl(&self) -> bool {
        self.state.lock().open.has_acl()
    }

    fn authorize<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        let open = self.current();
        Box::pin(async move { open.authorize(client, operation, topic).await })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Lets the next request look at the files, and returns whether it gets another back end.
    fn is_another(back_end: &ReloadingBackEnd) -> bool {
        let before = back_end.state.lock().open.clone();
        back_end.state.lock().looked_at -= PAUSE;
        !Arc::ptr_eq(&before, &back_end.current())
    }

    #[test]
    fn a_changed_file_counts_unless_it_cannot_be_used() {
        let root = tempfile::tempdir().expect("a directory");
        let write = |path: &str, text: &[u8]| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("creates a directory");
            fs::write(path, text).expect("writes a file");
        };
        let key = || {
            let key = openssl::rsa::Rsa::generate(2048).expect("a key");
            key.public_key_to_pem().expect("its public part")
        };
        write("etc/emqx.conf", b"");
        write("data/loaded_plugins", b"{emqx_auth_jwt, true}.\n");
        write("etc/plugins/emqx_auth_jwt.conf", b"auth.jwt.secret = file://secret\nauth.jwt.pubkey = key.pem\n");
        write("secret", b"one");
        write("key.pem", &key());
        let settings = config::load(root.path(), &config::Environment::default()).expect("valid settings");
        let [source] = settings.back_ends.all.as_slice() else { panic!("one back end") };
        assert_eq!(source.files, ["key.pem", "secret"].map(|file| root.path().join(file)));
        let back_end = ReloadingBackEnd::new(source.clone()).expect("it opens");
        assert!(!is_another(&back_end), "nothing has changed");
        for (file, text, expected) in [
            ("secret", b"two".to_vec(), true),
            ("secret", Vec::new(), false),
            ("key.pem", b"half a key".to_vec(), false),
            ("key.pem", key(), false),
            ("secret", b"three".to_vec(), true),
            ("key.pem", key(), true),
        ] {
            write(file, &text);
            assert_eq!(is_another(&back_end), expected, "{file}");
            assert!(!is_another(&back_end), "one look for each change");
        }
        fs::remove_file(root.path().join("secret")).expect("removes it");
        assert!(!is_another(&back_end));
    }
}
