//! The configuration of a node: `etc/emqx.conf`, `etc/plugins/*.conf` and `EMQX_…` variables.
//!
//! Each setting is declared once, as a row in `rows/` or `zone.rs`. [`load`] checks everything and returns either the typed [`Settings`] or all
//! problems. The crate only reads the configuration; the other crates act on it.
#![forbid(unsafe_code)]

mod check;
mod emqx5;
pub mod erlang_term;
mod input;
mod listing;
mod load;
mod log_level;
mod problem;
mod read;
#[cfg(test)]
mod reference;
mod rows;
mod session_risks;
mod settings;
pub mod shipped;
pub mod ssl_dist;
mod suggest;
mod switches;
mod table;
pub mod text_file;
pub mod value;
mod values;
mod warnings;
mod zone;

pub use check::node_name;
pub use input::{EPMD_PORT, Environment};
pub use listing::{EditedSetting, ListedSetting};
pub use load::{Section, load, locate_node, reload};
pub use log_level::Level;
pub use problem::{Origin, Problem, Problems};
pub use rows::GROUPS;
pub use settings::*;
pub use suggest::nearest_word;
pub use switches::{Switch, SwitchFile, Switches};
pub use table::{Effect, Group, Kind, Row};
pub use value::{ListenAddress, Rate, Secret};
pub use values::Values;
pub use zone::{
    Anonymous, DefaultPriority, DenyAction, Overflow, QueueLimit, SessionDurability, Verdict, Zone,
};

/// Returns true if these are the cipher suites of the shipped files.
pub fn are_shipped_ciphers(names: &[String]) -> bool {
    let rows = GROUPS.iter().flat_map(|group| group.rows);
    let mut lists = rows.filter(|row| row.key.ends_with(".ciphers")).flat_map(Row::shipped_lines);
    lists.any(|(_, list)| value::list(list) == names)
}

#[cfg(test)]
mod tests;
