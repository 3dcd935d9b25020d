//! The certificate files of imported resources. They must still be there when the old installation is gone.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

/// The directories of EMQ X 4.4.
pub(super) struct OldDirs<'a> {
    pub etc: &'a Path,
    pub data: &'a Path,
}

impl OldDirs<'_> {
    /// Rewrites the file fields of a resource. A file in the old `etc` gets the path of its copy, and a file in the old
    /// `data` becomes an upload. The database has the content of uploads, and other paths stay unchanged.
    pub fn rewrite_file_fields(&self, resource: &mut Value) {
        let uploads = self.data.join("rules").join(resource["id"].as_str().unwrap_or_default());
        for name in ["cacertfile", "certfile", "keyfile"] {
            if let Some(field) = resource.pointer_mut(&format!("/config/{name}"))
                && let Some(adopted) = self.rewrite_file_field(field, &uploads)
            {
                *field = adopted;
            }
        }
    }

    fn rewrite_file_field(&self, field: &Value, uploads: &Path) -> Option<Value> {
        // An upload without content names a file that the node already has.
        let name = field.as_str().or(field["filename"].as_str().filter(|_| field["file"] == ""));
        let path = Path::new(name.filter(|name| !name.is_empty())?);
        let below = |dirs: [&Path; 3]| dirs.into_iter().find_map(|dir| path.strip_prefix(dir).ok());
        if let Some(rest) = below([self.etc, "/etc/emqx".as_ref(), "etc".as_ref()]) {
            return Some(json!(Path::new("etc").join(rest)));
        }
        let file = match below([self.data, "/var/lib/emqx".as_ref(), "data".as_ref()]) {
            Some(rest) => self.data.join(rest),
            None if path.is_relative() => uploads.join(path),
            None => return Some(json!(path)),
        };
        let filename = path.file_name()?.to_str();
        // If the file cannot be read, the path is kept, and the later check of the resource reports it.
        Some(fs::read_to_string(file).map_or_else(|_| json!(path), |text| json!({"file": text, "filename": filename})))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_file_of_a_resource_stays_in_the_old_installation() {
        let dir = tempfile::tempdir().unwrap();
        let (etc, data) = (dir.path().join("settings"), dir.path());
        fs::create_dir_all(data.join("rules/w")).unwrap();
        fs::write(data.join("rules/w/k.pem"), "key").unwrap();
        let upload = |text| json!({"file": text, "filename": "k.pem"});
        for (old, new) in [
            (json!(etc.join("certs/k.pem")), json!("etc/certs/k.pem")),
            (json!("data/rules/w/k.pem"), upload("key")),
            (upload(""), upload("key")),
            (upload("own"), upload("own")),
            (json!("/srv/k.pem"), json!("/srv/k.pem")),
            (json!(""), json!("")),
        ] {
            let mut resource = json!({"id": "w", "config": {"keyfile": old}});
            OldDirs { etc: &etc, data }.rewrite_file_fields(&mut resource);
            assert_eq!(resource["config"], json!({"keyfile": new}));
        }
    }
}
