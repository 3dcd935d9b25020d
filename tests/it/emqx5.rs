//! Installations of EMQX 5: their configuration, data, commands and REST API.

mod accounts;
mod acl;
pub mod api;
mod backups;
mod commands;
mod configuration;
pub mod installation;
mod lists;
mod login;
mod measurements;
mod recorded;
mod rest;
mod revocation;
mod rules;
mod settings;
mod takeover;
mod without_the_mode;
