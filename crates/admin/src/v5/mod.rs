//! The REST API and the commands of EMQX 5, as a translation to the functions that serve `/api/v4`
//! (decisions/migration.md#emqx-5-is-translated-at-the-edge, decisions/migration.md#the-api-of-version-5).
//!
//! A route is a row in the table of its file, and a function. `routes.rs` lists these tables, and `commands.rs` those of
//! the commands. The files from `error.rs` to `v4.rs` are their building blocks.

mod accounts;
mod api_keys;
mod authentication;
mod authorization;
mod banned;
mod built_in_acl;
mod built_in_users;
mod clients;
mod commands;
mod configs;
mod connectors;
pub(crate) mod data;
mod listener_settings;
mod listeners;
mod load_history;
mod login;
mod messages;
mod metrics;
mod nodes;
mod prometheus;
mod publish;
mod queues;
mod rebalance;
pub(crate) mod rules;
mod sections;
mod subscriptions;

mod error;
mod multipart;
mod reply;
mod request;
mod route;
pub(crate) mod routes;
pub(crate) mod serve;
mod time;
mod v4;

pub(crate) use commands::FURTHER_COMMANDS;
pub use commands::run_command;
pub(crate) use error::{Error, Result};
pub(crate) use reply::Reply;
pub(crate) use request::Request;
pub(crate) use route::{Route, route_table};
