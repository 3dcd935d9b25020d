//! The installation that a command works on.

use std::path::PathBuf;

use admin::ctl;
use config::{Environment, Settings};

use super::home;

/// The installation of this program, and its environment variables.
#[derive(Debug, Clone)]
pub(super) struct Installation {
    pub root: PathBuf,
    pub environment: Environment,
    /// The node's name and its data directory are known even if other settings are invalid.
    pub node_name: String,
    pub data_dir: PathBuf,
}

impl Installation {
    /// Outside an installation, `flockmq` uses the directory of the user, and opens its ports on loopback only.
    pub fn from_current_process(is_flockmq: bool) -> Result<Self, String> {
        let program = std::env::current_exe().map_err(|error| format!("This program cannot be found: {error}"))?;
        let root = if is_flockmq { home::node_dir_for_flockmq(&program) } else { home::node_dir_for_program(&program) };
        let mut environment = emqx5::select_mode(Environment::from_process())?;
        environment.prefers_loopback = is_flockmq;
        let (node_name, data_dir) = config::locate_node(&root, &environment);
        Ok(Self { root, environment, node_name, data_dir })
    }

    pub fn load_settings(&self) -> Result<Settings, String> {
        config::load(&self.root, &self.environment).map_err(|problems| problems.to_string())
    }

    pub fn controlled_node(&self) -> ctl::ControlledNode {
        ctl::ControlledNode { data_dir: self.data_dir.clone(), name: self.node_name.clone() }
    }

    pub fn not_responding_message(&self) -> String {
        format!("Node {} not responding to pings.", config::erlang_term::quote_atom(&self.node_name))
    }
}
