//! Finds the files of a set, and describes their place.

use std::fs;
use std::path::{Component, Path, PathBuf};

use management::manifest::source::Source;

const DIRECTORY_DEPTH_MAX: usize = 8;

fn is_manifest(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    [".yaml", ".yml", ".json"].iter().any(|end| name.ends_with(end)) && !name.ends_with(".schema.json")
}

/// Returns the entries of a directory in the order of their names. Hidden ones, such as `.github`, are left out.
fn list(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut names = fs::read_dir(directory)?.map(|it| Ok(it?.file_name())).collect::<std::io::Result<Vec<_>>>()?;
    names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
    names.sort();
    Ok(names.into_iter().map(|name| directory.join(name)).collect())
}

/// Collects `path`, or the manifests below it. Returns true if files may be missing: a link leads nowhere, or a directory is empty,
/// as that of a submodule or volume that is not there.
pub fn find_files(path: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<bool, (PathBuf, String)> {
    if !path.is_dir() {
        found.extend((depth == 0 || is_manifest(path)).then(|| path.to_owned()));
        return Ok(!path.exists());
    }
    if depth == DIRECTORY_DEPTH_MAX {
        return Err((path.to_owned(), format!("it is {depth} directories deep; a link may form a circle")));
    }
    let inner = list(path).map_err(|error| (path.to_owned(), format!("it cannot be read: {error}")))?;
    inner.iter().try_fold(inner.is_empty(), |has_gaps, path| Ok(has_gaps | find_files(path, depth + 1, found)?))
}

/// Returns the name of the set at `path`, and its source. `option` is the value of `--name`, and `field` that of `name:`.
pub fn describe(path: &Path, files: usize, option: Option<&str>, field: Option<&str>) -> (String, Source) {
    let (is_file, path, named) = (!path.is_dir(), unresolved(path), option.or(field));
    let own = if is_file { path.file_stem() } else { path.file_name() };
    let name = named.map_or_else(|| own.unwrap_or_default().to_string_lossy().into_owned(), str::to_owned);
    let has_others = |parent: &Path| list(parent).unwrap_or_default().iter().any(|it| *it != path && is_manifest(it));
    let may_be_part =
        is_file && path.parent().is_some_and(|it| (field == Some(&name) || it.ends_with(&name)) && has_others(it));
    let place = in_repository(&path).unwrap_or(path).to_string_lossy().into_owned();
    (name, Source { place, files, is_named: named.is_some(), is_file, may_be_part })
}

/// Returns the absolute path with its links as they are. git-sync points one link at a new directory for each commit.
fn unresolved(path: &Path) -> PathBuf {
    let real = fs::canonicalize(path).unwrap_or_default();
    let plain = |start: PathBuf| {
        start.join(path).components().fold(PathBuf::new(), |mut plain, part| {
            match part {
                Component::ParentDir => _ = plain.pop(),
                _ => plain.push(part),
            }
            plain
        })
    };
    // Only the shell knows the links by which it has reached the current directory.
    let starts = std::env::var_os("PWD").map(PathBuf::from).into_iter().chain(std::env::current_dir());
    let found = starts.map(plain).find(|it| it.is_absolute() && fs::canonicalize(it).unwrap_or_default() == real);
    found.unwrap_or(real)
}

/// Returns `OWNER/REPOSITORY/PATH`, which is the same in all clones. The rest of the URL may have a login.
fn in_repository(path: &Path) -> Option<PathBuf> {
    let root = path.ancestors().find(|it| it.join(".git").exists())?;
    let config = fs::read_to_string(root.join(".git/config")).ok()?;
    let origin = config.split_once("[remote \"origin\"]")?.1.lines().skip(1);
    let mut fields = origin.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    let url = fields.find(|(key, _)| key.trim() == "url")?.1.trim().trim_end_matches('/').trim_end_matches(".git");
    let mut parts = url.rsplit(['/', ':', '@']);
    let (repository, owner) = (parts.next()?, parts.next()?);
    Some(Path::new(owner).join(repository).join(path.strip_prefix(root).ok()?))
}
