//! Reopens a back end when a file named in its settings has changed: a password, another secret, a key or a certificate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::access::Verdict;
use parking_lot::Mutex;
use platform::file_versions::FileVersions;
use tokio::time::Instant;

use super::question::Question;
use super::{BackEnd, BackEndFuture, ClientProfile, Explained, LoginAnswer, Opened, Outline};

/// Minimum time between two checks for changed files.
const PAUSE: Duration = Duration::from_secs(5);

/// Opens a back end. `open` reads the present content of the files, and is called again when they change.
pub(crate) fn open(files: &[PathBuf], open: impl Fn() -> Opened + Send + Sync + 'static) -> Opened {
    if files.is_empty() { open() } else { Ok(Arc::new(ReloadingBackEnd::new(files, open)?)) }
}

/// A back end whose settings name files. It checks them for changes when it receives a request.
struct ReloadingBackEnd {
    /// A copy, because shards read it and must not wait for the lock.
    outline: Outline,
    files: Vec<PathBuf>,
    reopen: Box<dyn Fn() -> Opened + Send + Sync>,
    state: Mutex<OpenedBackEndState>,
}

struct OpenedBackEndState {
    open: Arc<dyn BackEnd>,
    /// The versions of the files just before the last attempt to open the back end, whether it succeeded or failed.
    versions: FileVersions,
    looked_at: Instant,
}

impl ReloadingBackEnd {
    fn new(files: &[PathBuf], reopen: impl Fn() -> Opened + Send + Sync + 'static) -> Result<ReloadingBackEnd, String> {
        let (files, looked_at) = (files.to_vec(), Instant::now());
        let (versions, open) = (FileVersions::from_paths(&files), reopen()?);
        let (outline, state) = (open.outline(), Mutex::new(OpenedBackEndState { open, versions, looked_at }));
        Ok(ReloadingBackEnd { outline, files, reopen: Box::new(reopen), state })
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
                        tracing::info!(back_end = self.outline.name, "changed files of a back end count now");
                    }
                    Err(error) => tracing::warn!(
                        back_end = self.outline.name,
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
    fn outline(&self) -> Outline {
        self.outline
    }

    fn bypassed_server(&self) -> Option<String> {
        self.state.lock().open.bypassed_server()
    }

    fn ask_login<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        let open = self.current();
        Box::pin(async move { open.ask_login(question).await })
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

    fn ask_acl<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        let open = self.current();
        Box::pin(async move { open.ask_acl(question).await })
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
        let own = source.clone();
        let back_end =
            ReloadingBackEnd::new(&source.files, move || crate::methods::open_plugin(&own)).expect("it opens");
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
