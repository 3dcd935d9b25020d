//! Loads, unloads and reloads the plugins and modules of a running node (decisions/management.md#changes-in-two-phases). `table.rs` has a row for each.
//!
//! A change has two phases. The prepare phase reads and checks everything, and may fail. The commit phase applies the
//! result. Changes of settings use the same rows and the same task (`settings.rs`).

mod access;
mod features;
mod gateway;
pub mod handle;
mod settings;
pub mod table;

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use auth::{AccountKind, Sources};
use config::{EnabledList, EnabledState, ReloadSection, Settings};
use platform::atomic_file::write_atomically;
use tokio::sync::mpsc;

use crate::Admin;
use crate::plugins::handle::{ModuleChange, ModuleChangeResult, ModuleList, Request};
use crate::ports::PortServer;
use crate::settings::history::SETTINGS_CHANGES;
use crate::settings::report::{Fault, fault_lines};
use table::{Plugin, ROWS};

/// Interval between attempts to apply cluster-wide settings that have failed: a file or a port may have become available.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The task that loads, unloads and reloads plugins, and applies changes of settings.
pub struct Plugins {
    admin: Arc<Admin>,
    /// Creates the HTTP service of a port.
    server: fn(&Arc<Admin>, AccountKind) -> PortServer,
    /// True while this node has failed to apply some of the cluster-wide settings.
    is_behind: Cell<bool>,
}

/// The input for the prepare function of a plugin: its name, and the settings before and after the change.
struct PluginChange {
    name: &'static str,
    before: Arc<Settings>,
    after: Arc<Settings>,
    /// The authentication and ACL sources, if they were already built for a larger change of settings.
    sources: Option<Sources>,
    /// True for a load, unload or reload of this plugin, and false for a change of settings.
    is_command: bool,
    /// Creates the HTTP service of a port.
    server: fn(&Arc<Admin>, AccountKind) -> PortServer,
}

/// The result of the prepare phase: a future that commits the change, or the reason why nothing changes.
type PreparedChange<'a> = Result<Pin<Box<dyn Future<Output = ()> + 'a>>, String>;

impl Plugins {
    pub fn new(admin: Arc<Admin>, server: fn(&Arc<Admin>, AccountKind) -> PortServer) -> Plugins {
        Plugins { admin, server, is_behind: Cell::new(false) }
    }

    /// Processes change requests one at a time. Runs until the future is dropped.
    pub async fn run(self, mut requests: mpsc::Receiver<Request>) {
        let has_news = self.admin.node.watch_records(&[SETTINGS_CHANGES]);
        loop {
            tokio::select! {
                request = requests.recv() => match request {
                    Some(Request::Plugin(row, change, reply)) => drop(reply.send(self.change_and_log(&ROWS[row], change).await)),
                    Some(Request::Settings(job, reply)) => drop(reply.send(self.run_settings_job(job).await)),
                    None => return,
                },
                () = has_news.notified() => drop(self.apply_cluster_values().await),
                () = tokio::time::sleep(RETRY_AFTER), if self.is_behind.get() => drop(self.apply_cluster_values().await),
            }
        }
    }

    async fn change_and_log(&self, plugin: &'static Plugin, change: ModuleChange) -> ModuleChangeResult {
        let outcome = self.change(plugin, change).await.err().unwrap_or(ModuleChangeResult::Now);
        let (name, change) = (plugin.name, change.word());
        match &outcome {
            // Log the refusal, because some tools check only the HTTP status, which is 200 as in 4.4.
            ModuleChangeResult::Refused { message, .. } => {
                tracing::warn!(name, change, why = message, "a plugin or module stays as it was");
            }
            _ => tracing::info!(name, change, "a plugin or module has changed"),
        }
        outcome
    }

    async fn change(&self, plugin: &'static Plugin, wanted: ModuleChange) -> Result<(), ModuleChangeResult> {
        let (name, before) = (plugin.name, self.admin.node.settings());
        let switch = state_after_change(plugin, wanted, enabled_states(plugin.list(), &before))?;
        let mut modules = before.modules.clone();
        let (list, file) = match plugin.list() {
            ModuleList::Modules => (&mut modules.loaded, modules.module_file.clone()),
            ModuleList::Plugins => (&mut modules.plugins, modules.plugin_file.clone()),
        };
        if let Some(switch) = switch {
            list.set_and_move_to_end(name, switch);
        }
        // An unload does not read the plugin's file, so that an invalid file cannot prevent it.
        let section = if wanted == ModuleChange::Unload { ReloadSection::None } else { plugin.section };
        let running = before.clone();
        let read = run_blocking(move || {
            config::reload(&running, &modules, section, running.layers.cluster.clone())
                .map_err(|problems| fault_lines(&Fault::from_config_problems(problems)).join("; "))
        });
        let after = Arc::new(read.await.map_err(refusal_without_change("parse_config_file_failed"))?);
        let change = PluginChange { name, before, after, sources: None, is_command: true, server: self.server };
        let error = if name == auth::FILE_MODULE { "bad_rules" } else { "failed" };
        let commit = (plugin.prepare)(&self.admin, &change).map_err(refusal_without_change(error))?;
        let ports = gateway::prepare_ports(&self.admin, &change).await.map_err(refusal_without_change(error))?;
        if let Some(switch) = switch {
            let written = run_blocking(move || {
                let Some(text) = file.text_after_change(name, switch)? else { return Ok(()) };
                write_atomically(&file.path, text.as_bytes())
                    .map_err(|error| format!("{} cannot be written: {error}", file.path.display()))
            });
            written.await.map_err(refusal_without_change("failed"))?;
        }
        self.admin.accounts.configure(&change.after.management);
        match ports {
            Some(ports) => ports.commit().await,
            None => self.admin.node.replace_settings(change.after.clone()),
        }
        commit.await;
        self.admin.accounts.apply_default_passwords().await;
        Ok(())
    }
}

/// Returns the on/off states of the modules, or of the plugins.
pub fn enabled_states(list: ModuleList, settings: &Settings) -> &EnabledList {
    match list {
        ModuleList::Modules => &settings.modules.loaded,
        ModuleList::Plugins => &settings.modules.plugins,
    }
}

/// Returns the new on/off state of a plugin after a change; `None` if the state does not change.
fn state_after_change(
    plugin: &Plugin,
    wanted: ModuleChange,
    list: &EnabledList,
) -> Result<Option<EnabledState>, ModuleChangeResult> {
    let name = plugin.name;
    match wanted {
        ModuleChange::Load if list.is_listed_on(name) => {
            Err(ModuleChangeResult::refused("already_started", format!("{name} is on already")))
        }
        ModuleChange::Load => Ok(Some(EnabledState::On)),
        ModuleChange::Unload if list.is_on(name) => Ok(Some(EnabledState::Unloaded)),
        ModuleChange::Reload if list.is_on(name) => Ok(None),
        // As in 4.4, a reload loads a plugin that is off. It fails for a module that is off.
        ModuleChange::Reload if plugin.list() == ModuleList::Plugins => Ok(Some(EnabledState::On)),
        _ => Err(ModuleChangeResult::refused("not_started", format!("{name} is off"))),
    }
}

fn refusal_without_change(error: &str) -> impl Fn(String) -> ModuleChangeResult {
    move |why| ModuleChangeResult::refused(error, format!("{why}. Nothing has changed"))
}

/// Runs blocking work on another thread. A slow disk must not block the control thread, which serves the links to peers.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    platform::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}
