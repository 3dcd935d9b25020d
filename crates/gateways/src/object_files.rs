//! Reads the object definitions of LwM2M from `lwm2m.xml_dir`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use protocols::lwm2m::Objects;

/// Maximum size of an XML file, far above that of any file in OMA's registry.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Returns the built-in objects and those of the folder's XML files.
///
/// A file that cannot be read is skipped with a warning, so that it does not keep all devices out.
pub fn load_objects(folder: &Path) -> Objects {
    let mut objects = Objects::standard();
    let files = xml_files(folder).unwrap_or_else(|error| {
        let folder = folder.display();
        if error.kind() == ErrorKind::NotFound {
            tracing::info!(%folder, "lwm2m.xml_dir does not exist; only the objects 0 to 7 are known");
        } else {
            tracing::warn!(%folder, %error, "lwm2m.xml_dir cannot be read; only the objects 0 to 7 are known");
        }
        Vec::new()
    });
    for file in files {
        let bytes = read_file(&file).map_err(|error| error.to_string());
        if let Err(error) = bytes.and_then(|bytes| objects.add_file(&bytes)) {
            tracing::warn!(file = %file.display(), %error, "an LwM2M object file is skipped");
        }
    }
    objects
}

/// Lists the XML files of a folder in sorted order, because the later file wins if two define the same version.
fn xml_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in folder.read_dir()? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        // macOS and editors leave hidden files that also end in `.xml`.
        if name.ends_with(".xml") && !name.starts_with('.') {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

fn read_file(file: &Path) -> io::Result<Vec<u8>> {
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("not a regular file of at most 16 MB"));
    }
    std::fs::read(file)
}
