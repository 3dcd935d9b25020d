//! Installations of EMQX 5: their configuration, data, commands and REST API.

mod without_the_mode;
