//! The shipped configuration files, compiled into the program, so that the executable can run without an installation.

use std::path::Path;

/// The cookie of the shipped configuration, which everybody knows.
pub const SHIPPED_COOKIE: &str = "emqxsecretcookie";

/// The text of `etc/acl.conf`.
pub const ACL: &str = include_str!("../../../release/etc/acl.conf");

macro_rules! shipped {
    ($($path:literal)*) => { &[$(($path, include_str!(concat!("../../../release/", $path)))),*] };
}

/// The path and the text of each shipped file. Paths are relative to the root of an installation.
pub const FILES: &[(&str, &str)] = shipped! {
    "etc/acl.conf"
    "etc/emqx.conf"
    "etc/plugins/emqx_auth_http.conf"
    "etc/plugins/emqx_auth_jwt.conf"
    "etc/plugins/emqx_auth_ldap.conf"
    "etc/plugins/emqx_auth_mnesia.conf"
    "etc/plugins/emqx_auth_mongo.conf"
    "etc/plugins/emqx_auth_mysql.conf"
    "etc/plugins/emqx_auth_pgsql.conf"
    "etc/plugins/emqx_auth_redis.conf"
    "etc/plugins/emqx_bridge_mqtt.conf"
    "etc/plugins/emqx_coap.conf"
    "etc/plugins/emqx_dashboard.conf"
    "etc/plugins/emqx_exhook.conf"
    "etc/plugins/emqx_lwm2m.conf"
    "etc/plugins/emqx_management.conf"
    "etc/plugins/emqx_prometheus.conf"
    "etc/plugins/emqx_psk_file.conf"
    "etc/plugins/emqx_retainer.conf"
    "etc/plugins/emqx_rule_engine.conf"
    "etc/plugins/emqx_sn.conf"
    "etc/plugins/emqx_stomp.conf"
    "etc/plugins/emqx_web_hook.conf"
    "etc/ssl_dist.conf"
};

/// Returns true if a node in this directory uses the built-in configuration, because the directory has neither `etc` nor
/// `bin`. A real installation has both, and must not fall back to the built-in settings when its files are missing.
pub fn uses_built_in_config(root: &Path) -> bool {
    !root.join("etc").exists() && !root.join("bin").exists()
}

/// Returns the built-in text for a missing file; `None` if the file must exist on disk.
pub(crate) fn fallback_text(file: &Path) -> Option<&'static str> {
    let (path, text) = FILES.iter().find(|(path, _)| file.ends_with(path))?;
    let root = file.ancestors().nth(Path::new(path).components().count())?;
    uses_built_in_config(root).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text_file::{self, Comments};

    #[test]
    fn every_distributed_file_is_built_in() {
        let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../release");
        let count = |dir: &str| {
            let entries = std::fs::read_dir(release.join(dir)).unwrap();
            entries.filter(|entry| entry.as_ref().unwrap().file_type().unwrap().is_file()).count()
        };
        assert_eq!(FILES.len(), count("etc") + count("etc/plugins"));
    }

    #[test]
    fn built_in_files_replace_those_of_a_directory_without_etc() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("etc/acl.conf");
        assert!(text_file::read(&file, Comments::None).unwrap().contains("{deny, all, pubsub, [\"$SYS/#\"]}."));
        assert!(text_file::read(&root.path().join("etc/other.conf"), Comments::None).is_err());
        std::fs::create_dir(root.path().join("etc")).unwrap();
        assert!(text_file::read(&file, Comments::None).is_err());
    }
}
