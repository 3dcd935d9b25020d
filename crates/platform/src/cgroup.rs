//! Memory limit and usage of this process's cgroups, versions 1 and 2. The kernel kills a process when its cgroup's usage
//! reaches the limit. The usage includes kernel memory such as sockets, so it exceeds the resident memory.

use std::fs;
use std::path::{Path, PathBuf};

/// A control group: the directory with its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cgroup {
    folder: PathBuf,
    files: CgroupVersion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CgroupVersion {
    V1,
    V2,
}

/// The cgroups of this process, from the innermost to the outermost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CgroupChain(Vec<Cgroup>);

impl CgroupChain {
    /// Returns the groups of this process; none if the kernel has none or hides them.
    pub fn of_this_process() -> CgroupChain {
        let list = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        CgroupChain::find(&list, Path::new("/sys/fs/cgroup"))
    }

    /// Returns the groups in `list`, the text of `/proc/self/cgroup`, with their files below `root`.
    pub fn find(list: &str, root: &Path) -> CgroupChain {
        let groups = list.lines().filter_map(|line| {
            let mut parts = line.splitn(3, ':').skip(1);
            let (controllers, path) = (parts.next()?, parts.next()?);
            let (files, root) = match controllers {
                "" => (CgroupVersion::V2, root.to_owned()),
                list if list.split(',').any(|one| one == "memory") => (CgroupVersion::V1, root.join("memory")),
                _ => return None,
            };
            // In a container the path may be that of the host, which does not exist here. The root always exists.
            let paths = Path::new(path).ancestors();
            let folders = paths.map(move |path| root.join(path.strip_prefix("/").unwrap_or(path)));
            let groups = folders.map(move |folder| Cgroup { folder, files });
            Some(groups.filter(Cgroup::exists).collect::<Vec<_>>())
        });
        // If both versions are mounted, only one of them accounts for memory.
        CgroupChain(groups.max_by_key(Vec::len).unwrap_or_default())
    }

    /// Returns the group with the lowest limit, and that limit, if it is below `total`.
    pub fn lowest_limit(&self, total: u64) -> Option<(&Cgroup, u64)> {
        let limits = self.0.iter().filter_map(|group| Some((group, group.limit()?)));
        limits.filter(|(_, limit)| *limit < total).min_by_key(|(_, limit)| *limit)
    }
}

impl Cgroup {
    fn read_number(&self, v1: &str, v2: &str) -> Option<u64> {
        let file = match self.files {
            CgroupVersion::V1 => v1,
            CgroupVersion::V2 => v2,
        };
        fs::read_to_string(self.folder.join(file)).ok()?.trim().parse().ok()
    }

    fn exists(&self) -> bool {
        self.limit().is_some() || self.charged_bytes().is_some()
    }

    fn limit(&self) -> Option<u64> {
        self.read_number("memory.limit_in_bytes", "memory.max")
    }

    fn charged_bytes(&self) -> Option<u64> {
        self.read_number("memory.usage_in_bytes", "memory.current")
    }

    /// Returns the sum of the named counters in `memory.stat`.
    fn sum_stat_counters(&self, names: &[&str]) -> Option<u64> {
        let text = fs::read_to_string(self.folder.join("memory.stat")).ok()?;
        let lines = text.lines().filter_map(|line| line.split_once(' '));
        let wanted = lines.filter(|(name, _)| names.contains(name));
        Some(wanted.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum())
    }

    /// Returns the bytes that the group is charged for, without the page cache: the kernel reclaims that before it kills a
    /// process.
    pub fn used_bytes(&self) -> Option<u64> {
        let cache = match self.files {
            CgroupVersion::V1 => self.sum_stat_counters(&["total_inactive_file", "total_active_file"]),
            CgroupVersion::V2 => self.sum_stat_counters(&["inactive_file", "active_file"]),
        };
        Some(self.charged_bytes()?.saturating_sub(cache?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Makes the files of a group with that limit; charge and page cache are in MiB.
    fn make(folder: &Path, files: CgroupVersion, limit: &str, [charge, cache]: [u64; 2]) {
        fs::create_dir_all(folder).expect("a folder");
        let (charge, cache) = (charge * MIB, cache * MIB);
        let texts = match files {
            CgroupVersion::V1 => [
                ("memory.limit_in_bytes", format!("{limit}\n")),
                ("memory.usage_in_bytes", format!("{charge}\n")),
                ("memory.stat", format!("inactive_file 7\ntotal_inactive_file {cache}\ntotal_active_file 0\n")),
            ],
            CgroupVersion::V2 => [
                ("memory.max", format!("{limit}\n")),
                ("memory.current", format!("{charge}\n")),
                ("memory.stat", format!("anon 5\nfile 99999999999\ninactive_file 0\nactive_file {cache}\n")),
            ],
        };
        texts.into_iter().for_each(|(name, text)| fs::write(folder.join(name), text).expect("writes"));
    }

    #[test]
    fn the_group_with_the_lowest_limit_is_found() {
        let limit = (512 * MIB).to_string();
        let unlimited = (i64::MAX as u64 / 4096 * 4096).to_string();
        // The existing groups, the list of the process, and the expected limit and use in MiB.
        type Case<'a> = (&'a str, &'a [(&'a str, CgroupVersion, &'a str, [u64; 2])], &'a str, Option<[u64; 2]>);
        let cases: [Case<'_>; 9] = [
            ("a container", &[("", CgroupVersion::V2, &limit, [400, 100])], "0::/\n", Some([512, 300])),
            (
                "a service in a slice that has the limit",
                &[("a", CgroupVersion::V2, &limit, [400, 100]), ("a/b", CgroupVersion::V2, "max", [200, 50])],
                "0::/a/b\n",
                Some([512, 300]),
            ),
            (
                "a service with a lower limit than its slice",
                &[("a", CgroupVersion::V2, "900000000", [700, 0]), ("a/b", CgroupVersion::V2, &limit, [200, 50])],
                "0::/a/b\n",
                Some([512, 150]),
            ),
            (
                "version 1, with the path of the host",
                &[("memory", CgroupVersion::V1, &limit, [400, 100])],
                "5:cpu:/x\n4:memory:/docker/0123\n1:name=systemd:/x\n0::/\n",
                Some([512, 300]),
            ),
            (
                "version 1, shared with another controller",
                &[
                    ("memory", CgroupVersion::V1, &unlimited, [900, 0]),
                    ("memory/m", CgroupVersion::V1, &limit, [300, 0]),
                ],
                "4:cpu,memory:/m\n0::/\n",
                Some([512, 300]),
            ),
            ("no limit", &[("", CgroupVersion::V2, "max", [400, 100])], "0::/\n", None),
            ("no limit of version 1", &[("memory", CgroupVersion::V1, &unlimited, [4, 1])], "4:memory:/\n", None),
            ("no files", &[], "0::/system.slice/emqx.service\n", None),
            ("no list", &[("", CgroupVersion::V2, &limit, [400, 100])], "", None),
        ];
        for (name, there, list, expected) in cases {
            let root = tempfile::tempdir().expect("a directory");
            for (path, files, limit, metrics) in there {
                make(&root.path().join(path), *files, limit, *metrics);
            }
            let groups = CgroupChain::find(list, root.path());
            let found = groups
                .lowest_limit(64 << 30)
                .map(|(group, limit)| [limit / MIB, group.used_bytes().expect("readable") / MIB]);
            assert_eq!(found, expected, "{name}");
        }
    }

    #[test]
    fn a_group_whose_charge_cannot_be_read_still_has_its_limit() {
        for file in ["memory.stat", "memory.current"] {
            let root = tempfile::tempdir().expect("a directory");
            make(root.path(), CgroupVersion::V2, "536870912", [400, 100]);
            fs::remove_file(root.path().join(file)).expect("removes");
            let groups = CgroupChain::find("0::/\n", root.path());
            let (group, limit) = groups.lowest_limit(u64::MAX).expect("is there");
            assert_eq!((group.used_bytes(), limit), (None, 512 * MIB));
        }
    }
}
