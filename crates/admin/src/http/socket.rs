//! The control socket: a Unix socket in the data directory that only its owner can open. It works with paths of any length,
//! and has limits against callers that send too much or nothing.

use std::ffi::OsString;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::{UnixListener as StdListener, UnixStream as StdStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tower_service::Service;

/// Name of the socket in the data directory.
pub const SOCKET_NAME: &str = "ctl.sock";

/// Directory in which the socket is created and gets its permissions. Only one node at a time uses a data directory.
const STAGING_NAME: &str = ".ctl.new";

/// Longest path of a Unix socket: `sun_path` holds 108 bytes, the last one zero.
const ADDRESS_BYTES_MAX: usize = 107;

/// Maximum number of connections that are served at a time. Further connections wait in the accept queue.
const CONNECTIONS_MAX: usize = 64;

/// Time limit for receiving the headers of a request, including the idle time since the last request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 2 } else { 10 });

/// Maximum size of the request line and headers, in bytes.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Time for requests in progress when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The bound socket. Dropping it removes the file.
#[derive(Debug)]
pub struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
    /// The temporary directory that holds the socket, if the file at `path` only contains the name of that directory.
    redirect: Option<PathBuf>,
    owner: u32,
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // If this fails, a socket remains that refuses connections. The next start replaces it.
        let _ = fs::remove_file(&self.path);
        if let Some(directory) = &self.redirect {
            let _ = fs::remove_dir_all(directory);
        }
    }
}

/// Creates the socket in the data directory. Needs a tokio runtime. The caller must hold the lock of the directory, because
/// this replaces the socket of an earlier node.
///
/// Some file systems have no sockets, for instance directories that a container shares with another system. The socket is then
/// in a private temporary directory, and a file in its place names that directory.
///
/// # Errors
/// The directory is not writable.
pub fn bind(data_dir: &Path) -> io::Result<ControlSocket> {
    let path = data_dir.join(SOCKET_NAME);
    if let Some(former) = read_redirect(data_dir) {
        let _ = fs::remove_file(former.join(SOCKET_NAME));
        let _ = fs::remove_dir(former);
    }
    let (listener, redirect) = match listen_in(data_dir) {
        Ok(listener) => (listener, None),
        Err(error) => {
            let _ = fs::remove_dir_all(data_dir.join(STAGING_NAME));
            let Ok((listener, directory)) = listen_in_temporary(&path) else { return Err(error) };
            tracing::info!(%error, directory = %directory.display(), "no socket in the data directory: using a temporary directory");
            (listener, Some(directory))
        }
    };
    listener.set_nonblocking(true)?;
    let owner = fs::metadata(redirect.as_deref().unwrap_or(data_dir).join(SOCKET_NAME))?.uid();
    Ok(ControlSocket { listener: UnixListener::from_std(listener)?, path, redirect, owner })
}

/// Creates the socket in a new temporary directory, and writes the name of the directory to `redirect_file`.
fn listen_in_temporary(redirect_file: &Path) -> io::Result<(StdListener, PathBuf)> {
    let name = format!("emqx-{:032x}", u128::from_ne_bytes(platform::random::bytes()));
    let directory = std::env::temp_dir().join(name);
    fs::DirBuilder::new().mode(0o700).create(&directory)?;
    let listener = listen_in(&directory).and_then(|listener| {
        let _ = fs::remove_file(redirect_file);
        fs::write(redirect_file, directory.as_os_str().as_bytes())?;
        Ok(listener)
    });
    if listener.is_err() {
        let _ = fs::remove_dir_all(&directory);
    }
    Ok((listener?, directory))
}

/// Returns the directory that holds the socket, if the data directory has a redirect file in place of the socket.
fn read_redirect(data_dir: &Path) -> Option<PathBuf> {
    let path = data_dir.join(SOCKET_NAME);
    fs::symlink_metadata(&path).ok().filter(fs::Metadata::is_file)?;
    Some(PathBuf::from(OsString::from_vec(fs::read(&path).ok()?)))
}

fn listen_in(directory: &Path) -> io::Result<StdListener> {
    // Until chmod a socket has the permissions of the umask, which belongs to all threads of the process. So the socket is
    // created in a directory that only the owner can enter, and moved out when its permissions are set.
    let staging = directory.join(STAGING_NAME);
    match fs::remove_dir_all(&staging) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    match fs::DirBuilder::new().mode(0o700).create(&staging) {
        Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            return listen_without_staging(directory);
        }
        made => made?,
    }
    let listener = with_short_socket_path(&staging, |address| StdListener::bind(address))?;
    let staged = staging.join(SOCKET_NAME);
    fs::set_permissions(&staged, fs::Permissions::from_mode(0o600))?;
    fs::rename(&staged, directory.join(SOCKET_NAME))?;
    fs::remove_dir(&staging)?;
    Ok(listener)
}

/// Creates the socket without a staging directory, for which a full disk has no space. [`allowed_user`] refuses other users
/// who connect before the permissions are set.
fn listen_without_staging(directory: &Path) -> io::Result<StdListener> {
    let path = directory.join(SOCKET_NAME);
    let _ = fs::remove_file(&path);
    let listener = with_short_socket_path(directory, |address| StdListener::bind(address))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Connects to the node that uses this data directory. Blocks only while the node's accept queue is full.
///
/// # Errors
/// `NotFound`, `ConnectionRefused`: no node runs there. `PermissionDenied`: the node belongs to another user.
pub fn connect(data_dir: &Path) -> io::Result<StdStream> {
    let redirect = read_redirect(data_dir);
    with_short_socket_path(redirect.as_deref().unwrap_or(data_dir), |address| StdStream::connect(address))
}

/// Calls `operation` with a path of the socket that is short enough for a socket address. A long path is replaced by one through
/// a descriptor of the directory.
fn with_short_socket_path<T>(directory: &Path, operation: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let path = directory.join(SOCKET_NAME);
    if path.as_os_str().as_bytes().len() <= ADDRESS_BYTES_MAX {
        return operation(&path);
    }
    let flags = libc::O_PATH | libc::O_DIRECTORY;
    let open = fs::OpenOptions::new().read(true).custom_flags(flags).open(directory)?;
    operation(&PathBuf::from(format!("/proc/self/fd/{}/{SOCKET_NAME}", open.as_raw_fd())))
}

/// Serves the API until `stop` is ready. Requests in progress then have two seconds to end.
pub async fn serve(socket: ControlSocket, router: Router, stop: impl Future<Output = ()>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let (closing, closed) = watch::channel(());
    let mut connections = JoinSet::new();
    tokio::pin!(stop);
    loop {
        let permit = tokio::select! {
            permit = Arc::clone(&permits).acquire_owned() => permit.expect("the semaphore is never closed"),
            () = &mut stop => break,
        };
        let accepted = tokio::select! {
            accepted = socket.listener.accept() => accepted,
            () = &mut stop => break,
        };
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok((stream, _)) if let Some(user) = allowed_user(&stream, socket.owner) => {
                let (router, closed) = (router.clone(), closed.clone());
                connections.spawn(async move {
                    serve_connection(stream, router, closed, move |it| _ = it.extensions_mut().insert(user.clone()))
                        .await;
                    drop(permit);
                });
            }
            Ok(_) => tracing::warn!("control socket: a connection of another user was closed"),
            Err(error) => {
                // The process is probably out of descriptors. Retry at a bounded rate.
                tracing::warn!(%error, "control socket: cannot accept");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
    drop(socket);
    drop(closing);
    let drained = async { while connections.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, drained).await;
}

/// Returns the caller if that is the owner of the node, or root. The permissions of the file ensure the same, but somebody may
/// have changed them.
fn allowed_user(stream: &UnixStream, owner: u32) -> Option<HostUser> {
    stream.peer_cred().ok().map(|peer| peer.uid()).filter(|uid| [owner, 0].contains(uid)).map(HostUser::new)
}

/// The name of the operating system user at the other end of a Unix socket connection.
#[derive(Debug, Clone)]
pub(super) struct HostUser(pub String);

impl HostUser {
    /// Takes the name from `/etc/passwd`, or the uid if it has no entry.
    fn new(uid: u32) -> HostUser {
        let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let of_line = |line: &str| {
            let mut fields = line.split(':');
            let (name, id) = (fields.next()?, fields.nth(1)?);
            (id.parse() == Ok(uid)).then(|| name.to_owned())
        };
        HostUser(users.lines().find_map(of_line).unwrap_or_else(|| format!("uid {uid}")))
    }
}

/// Serves the requests of a connection, with limits against callers that send too much or nothing. Once the sender of `closed` is
/// dropped, it ends after the current request.
pub(super) async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    router: Router,
    mut closed: watch::Receiver<()>,
    prepare: impl Fn(&mut Request<Incoming>),
) {
    let service = hyper::service::service_fn(move |mut request| {
        prepare(&mut request);
        router.clone().call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    // A client may shut down its sending half after the request and still read the answer.
    let mut connection = std::pin::pin!(http.half_close(true).serve_connection(TokioIo::new(stream), service));
    let result = tokio::select! {
        result = connection.as_mut() => result,
        _ = closed.changed() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(%error, "an HTTP connection of the API has ended");
    }
}

#[cfg(test)]
mod tests;
