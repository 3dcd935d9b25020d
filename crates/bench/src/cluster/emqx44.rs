//! Runs the programs of an installation of EMQ X 4.4 in a temporary directory. The installation is only read, and may be running.
//! Its settings and data are not used, so the new node finds none of its peers or back ends.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::peers;
use super::setup::{Needs, Setup};
use crate::Fallible;
use crate::daemon::Daemon;
use crate::disk::copy_tree;

/// The start script reads its versions and directories from this file.
const VARIABLES: &str = "releases/emqx_vars";
/// Schedulers do not spin while they wait, as that would count as CPU time.
const VM_ARGS: &str = "+P 2097152\n+Q 1048576\n+sbwt none\n+sbwtdcpu none\n+sbwtdio none\n";

pub(super) struct Installation {
    pub root: PathBuf,
    pub version: String,
    /// The directory of the Erlang runtime in `root`.
    runtime: String,
}

impl Installation {
    pub fn open(root: &Path) -> Fallible<Installation> {
        let file = root.join(VARIABLES);
        let variables = fs::read_to_string(&file).map_err(|e| {
            format!(
                "{}: {e}; emqx44=DIR needs the directory with bin, lib and releases, such as /usr/lib/emqx",
                file.display()
            )
        })?;
        // A hot upgrade appends new values.
        let value = |name: &str| {
            let value = variables.lines().rev().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
            value.map(|value| value.trim_matches('"')).ok_or_else(|| format!("{} lacks {name}", file.display()))
        };
        let version = value("REL_VSN")?.to_owned();
        if !version.starts_with("4.4") {
            return Err(format!("{} has EMQ X {version}, not 4.4", root.display()).into());
        }
        Ok(Installation { root: fs::canonicalize(root)?, version, runtime: format!("erts-{}", value("ERTS_VSN")?) })
    }

    /// Writes the files of a node, and sets the environment of its command.
    pub fn install(&self, node: &Daemon, setup: Setup<'_>, secret: &str, command: &mut Command) -> Fallible<()> {
        // The start script changes the modes of the runtime's files, so these are copies too.
        for part in ["bin", "releases", &self.runtime] {
            copy_tree(&self.root.join(part), &node.home.join(part))?;
        }
        for part in ["lib", "dynlibs"] {
            std::os::unix::fs::symlink(self.root.join(part), node.home.join(part))?;
        }
        // A package has absolute directories and a user of its own.
        let mut variables = fs::read_to_string(self.root.join(VARIABLES))? + "\nRUNNER_USER=\n";
        for part in ["bin", "etc", "data", "log"] {
            variables += &format!("RUNNER_{}_DIR=\"$RUNNER_ROOT_DIR/{part}\"\n", part.to_uppercase());
        }
        node.write(VARIABLES, &variables)?;
        node.write("etc/vm.args", VM_ARGS)?;
        let common = peers::emqx_node(node, setup, secret) + &peers::emqx_limits(node);
        node.write("etc/emqx.conf", &(common + &self.settings(node, setup)?))?;
        node.write("etc/plugins/emqx_retainer.conf", "retainer.storage_type = ram\n")?;
        node.write("etc/plugins/emqx_auth_mnesia.conf", &peers::emqx_users())?;
        // Without these two files the node would load its defaults, which include telemetry.
        let logs_in = setup.needs == Needs::Login;
        node.write("data/loaded_plugins", &format!("{{emqx_retainer, true}}.\n{{emqx_auth_mnesia, {logs_in}}}.\n"))?;
        node.write("data/loaded_modules", "{emqx_mod_presence, false}.\n")?;
        // The user's EMQX_ variables would override the settings.
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "LD_LIBRARY_PATH"));
        command
            .env("HOME", &node.home)
            .env("EMQX_NODE_NAME", node.name())
            .env("EMQX_NODE_COOKIE", format!("c{secret}"));
        Ok(())
    }

    fn settings(&self, node: &Daemon, setup: Setup<'_>) -> Fallible<String> {
        let mut lines = format!(
            "node.data_dir = data\n\
             node.crash_dump = log/crash.dump\n\
             log.dir = log\n\
             acl_file = etc/acl.conf\n\
             listener.ssl.external.ciphers = TLS_AES_256_GCM_SHA384,TLS_AES_128_GCM_SHA256,ECDHE-ECDSA-AES128-GCM-SHA256\n\
             plugins.etc_dir = etc/plugins/\n\
             plugins.loaded_file = data/loaded_plugins\n\
             modules.loaded_file = data/loaded_modules\n\
             rpc.port_discovery = manual\n\
             rpc.tcp_server_port = {}\n\
             zone.external.enable_acl = off\n\
             zone.external.enable_stats = off\n\
             zone.external.force_shutdown_policy = 1000000|1GB\n",
            node.ports.api
        );
        if setup.has_large_messages {
            // Erlang reads 1,460 bytes at a time by default. A larger buffer would cost memory in the other loads.
            lines += "listener.tcp.external.buffer = 256KB\n";
        }
        // Early versions lack these settings.
        let schema = fs::read_to_string(self.root.join("releases").join(&self.version).join("emqx.schema"))?;
        for key in ["node.dist_use_interface", "rpc.tcp_server_ip"].iter().filter(|&key| schema.contains(key)) {
            lines += &format!("{key} = 127.0.0.1\n");
        }
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packaged_installation_runs_in_another_directory_and_stays_unchanged() {
        let [package, node] = [(); 2].map(|()| Daemon::create(&std::env::temp_dir()).unwrap());
        for part in ["bin", "etc/plugins", "data"] {
            [&package, &node].iter().for_each(|it| fs::create_dir_all(it.home.join(part)).unwrap());
        }
        let refusal = || Installation::open(&package.home).err().unwrap().to_string();
        assert!(refusal().contains("emqx44=DIR needs"));
        for part in ["releases/4.4.19", "erts-12", "lib/emqx"] {
            fs::create_dir_all(package.home.join(part)).unwrap();
        }
        let mut variables =
            "REL_VSN=\"4.3.1\"\nERTS_VSN=\"12\"\nRUNNER_DATA_DIR=/var/lib/emqx\nRUNNER_USER=emqx\n".to_owned();
        package.write(VARIABLES, &variables).unwrap();
        assert!(refusal().contains("4.3.1, not 4.4"));
        variables += "REL_VSN=\"4.4.19\"";
        package.write(VARIABLES, &variables).unwrap();
        package.write("releases/4.4.19/emqx.schema", "").unwrap();

        Installation::open(&package.home)
            .unwrap()
            .install(&node, Setup::bare(1), "secret", &mut Command::new("emqx"))
            .unwrap();
        let script = format!("RUNNER_ROOT_DIR=home; . {VARIABLES}; echo $RUNNER_DATA_DIR $RUNNER_USER");
        let said = Command::new("sh").args(["-c", &script]).current_dir(&node.home).output().unwrap();
        assert_eq!(said.stdout, b"home/data\n");
        drop(node);
        assert_eq!(fs::read_to_string(package.home.join(VARIABLES)).unwrap(), variables);
        assert!(package.home.join("lib/emqx").exists());
    }
}
