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
mod recorded;
mod rest;
mod rules;
mod takeover;
mod without_the_mode;
