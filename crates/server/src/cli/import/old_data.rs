//! The data directory of EMQ X 4.4. The operator may name that directory, its `mnesia` folder, or a database in that folder.

use std::path::{Path, PathBuf};
use std::{fs, io};

use emqx4::Database;

pub(super) struct OldDataDir {
    /// The directory with `loaded_plugins`, `rules` and `mnesia`.
    pub dir: PathBuf,
    /// The place of the database, for [`Database::find`].
    pub database: PathBuf,
}

impl OldDataDir {
    pub fn from_path(path: &Path) -> io::Result<OldDataDir> {
        let real = fs::canonicalize(path)?;
        let is_database = Database::exists_in(&real);
        let above = |path: &Path| {
            let mnesia = if is_database { path.parent()? } else { path };
            let is_inside = mnesia.ends_with("mnesia") && !mnesia.join("mnesia").exists();
            fs::canonicalize(mnesia.parent().filter(|_| is_inside)?).ok()
        };
        // `mnesia` may be a symbolic link to another disk, so the path is tried first without resolving links.
        let dir = above(&std::path::absolute(path)?).or_else(|| above(&real)).unwrap_or_else(|| real.clone());
        Ok(OldDataDir { database: if is_database { real } else { dir.clone() }, dir })
    }

    /// Returns the path of a file of the old data directory. A copy in the database folder is preferred, if there is one.
    pub fn find_file(&self, name: &Path) -> PathBuf {
        let beside_tables = self.database.join(name);
        if beside_tables.exists() { beside_tables } else { self.dir.join(name) }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn each_way_to_name_the_data_leads_to_the_data_directory() {
        let root = tempfile::tempdir().unwrap();
        let root = fs::canonicalize(root.path()).unwrap();
        for database in ["data/mnesia/a@h", "disk/a@h"] {
            fs::create_dir_all(root.join(database)).unwrap();
            fs::write(root.join(database).join("schema.DAT"), "").unwrap();
        }
        fs::create_dir(root.join("linked")).unwrap();
        symlink(root.join("disk"), root.join("linked/mnesia")).unwrap();
        symlink(root.join("data/mnesia/a@h"), root.join("latest")).unwrap();
        for (named, dir, database) in [
            ("data", "data", "data"),
            ("data/mnesia", "data", "data"),
            ("data/mnesia/a@h/", "data", "data/mnesia/a@h"),
            ("latest", "data", "data/mnesia/a@h"),
            ("linked/mnesia/a@h", "linked", "disk/a@h"),
            ("disk/a@h", "disk/a@h", "disk/a@h"),
        ] {
            let old = OldDataDir::from_path(&root.join(named)).unwrap();
            assert_eq!((old.dir, old.database), (root.join(dir), root.join(database)), "{named}");
        }
    }
}
