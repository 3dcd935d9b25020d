//! The data of EMQX 5: the database and the shared files in its data directory, and its backups (decisions/migration.md#the-data-of-emqx-5).

pub mod archive;
mod database;
pub mod files;
#[cfg(test)]
mod fuzz;
mod precedence;
mod rows;
mod state;
#[cfg(test)]
mod tests;

pub use database::{DatabaseContent, OldDatabase};
pub use files::file_in_force;
pub use precedence::backup_changes;
pub use rows::{USERS_WITHOUT_CHAIN, account_without_password};
pub use state::TakeoverState;
