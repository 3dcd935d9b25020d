//! Runs the programs of an installation of EMQ X 4.4 in a temporary directory. The installation is only read, and may be running.
//! Its settings and data are not used, so the new node finds none of its peers or back ends.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::home::Home;
use super::settings;
use crate::Fallible;
use crate::disk::copy_tree;
use crate::ports::{Ports, node_name};
use crate::scenarios::{Needs, Scenario};

/// The start script reads its versions and directories from this file.
const VARIABLES: &str = "releases/emqx_vars";
/// Schedulers do not spin while they wait, as that would count as CPU time.
const VM_ARGS: &str = "+P 2097152\n+Q 1048576\n+sbwt none\n+sbwtdcpu none\n+sbwtdio none\n";

pub(super) struct Installation {
    root: PathBuf,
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

    /// Returns the command that starts the node.
    pub fn install(&self, home: &Home, scenario: &Scenario, cookie: &str) -> Fallible<Command> {
        // The start script changes the modes of the runtime's files, so these are copies too.
        for part in ["bin", "releases", &self.runtime] {
            copy_tree(&self.root.join(part), &home.path.join(part))?;
        }
        for part in ["lib", "dynlibs"] {
            std::os::unix::fs::symlink(self.root.join(part), home.path.join(part))?;
        }
        // A package has absolute directories and a user of its own.
        let mut variables = fs::read_to_string(self.root.join(VARIABLES))? + "\nRUNNER_USER=\n";
        for part in ["bin", "etc", "data", "log"] {
            variables += &format!("RUNNER_{}_DIR=\"$RUNNER_ROOT_DIR/{part}\"\n", part.to_uppercase());
        }
        home.write(VARIABLES, &variables)?;
        home.write("etc/vm.args", VM_ARGS)?;
        home.write("etc/emqx.conf", &(settings::emqx(home, scenario.needs, cookie) + &self.settings(scenario)?))?;
        home.write("etc/plugins/emqx_retainer.conf", "retainer.storage_type = ram\n")?;
        home.write("etc/plugins/emqx_auth_mnesia.conf", &settings::users())?;
        // Without these two files the node would load its defaults, which include telemetry.
        let logs_in = scenario.needs == Needs::Login;
        home.write("data/loaded_plugins", &format!("{{emqx_retainer, true}}.\n{{emqx_auth_mnesia, {logs_in}}}.\n"))?;
        home.write("data/loaded_modules", "{emqx_mod_presence, false}.\n")?;
        let mut command = home.command(home.path.join("bin/emqx"));
        // The user's EMQX_ variables would override the settings.
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "LD_LIBRARY_PATH"));
        command.env("HOME", &home.path).env("EMQX_NODE_NAME", node_name(home.ports)).env("EMQX_NODE_COOKIE", cookie);
        command.arg("foreground").current_dir(&home.path);
        Ok(command)
    }

    fn settings(&self, scenario: &Scenario) -> Fallible<String> {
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
            Ports::free()?.plain
        );
        if scenario.has_large_messages {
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
    use crate::scenarios::SCENARIOS;

    #[test]
    fn a_packaged_installation_runs_in_another_directory_and_stays_unchanged() {
        let [package, home] = [(); 2].map(|()| Home::create(&std::env::temp_dir(), "0").unwrap());
        let refusal = || Installation::open(&package.path).err().unwrap().to_string();
        assert!(refusal().contains("emqx44=DIR needs"));
        for part in ["releases/4.4.19", "erts-12", "lib/emqx"] {
            fs::create_dir_all(package.path.join(part)).unwrap();
        }
        let mut variables =
            "REL_VSN=\"4.3.1\"\nERTS_VSN=\"12\"\nRUNNER_DATA_DIR=/var/lib/emqx\nRUNNER_USER=emqx\n".to_owned();
        package.write(VARIABLES, &variables).unwrap();
        assert!(refusal().contains("4.3.1, not 4.4"));
        variables += "REL_VSN=\"4.4.19\"";
        package.write(VARIABLES, &variables).unwrap();
        package.write("releases/4.4.19/emqx.schema", "").unwrap();

        Installation::open(&package.path).unwrap().install(&home, &SCENARIOS[0], "cookie").unwrap();
        let script = format!("RUNNER_ROOT_DIR=home; . {VARIABLES}; echo $RUNNER_DATA_DIR $RUNNER_USER");
        let said = Command::new("sh").args(["-c", &script]).current_dir(&home.path).output().unwrap();
        assert_eq!(said.stdout, b"home/data\n");
        drop(home);
        assert_eq!(fs::read_to_string(package.path.join(VARIABLES)).unwrap(), variables);
        assert!(package.path.join("lib/emqx").exists());
    }
}
