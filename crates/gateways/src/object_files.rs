//! Reads the object definitions of LwM2M from `lwm2m.xml_dir`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use config::text_file::{self, Comments};
use protocols::lwm2m::Objects;

/// Maximum size of an XML file, far above that of any file in OMA's registry.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Returns the built-in objects and those of the folder's XML files.
///
/// A file that cannot be read is skipped with a warning, so that it does not keep all devices out.
///
/// # Errors
/// A file is in another encoding. Without it the values of its objects would silently get other types.
pub fn load_objects(folder: &Path) -> io::Result<Objects> {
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
        let added = match read_file(&file) {
            Err(why) if why.kind() == ErrorKind::InvalidData => {
                return Err(io::Error::other(format!("{} cannot be read: {why}", file.display())));
            }
            text => text.map_err(|error| error.to_string()).and_then(|text| objects.add_file(&text)),
        };
        if let Err(error) = added {
            tracing::warn!(file = %file.display(), %error, "an LwM2M object file is skipped");
        }
    }
    Ok(objects)
}

/// Lists the XML files of a folder in sorted order, because the later file wins if two define the same version.
pub fn xml_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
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

fn read_file(file: &Path) -> io::Result<String> {
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("not a regular file of at most 16 MB"));
    }
    text_file::read(file, Comments::Xml)
}
