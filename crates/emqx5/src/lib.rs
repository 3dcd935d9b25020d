//! Reads the configuration and the data of EMQX 5.
