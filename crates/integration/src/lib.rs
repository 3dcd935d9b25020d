//! Data that leaves the broker: rules, web hooks, bridges and hook servers (ADR 0038).

pub mod events;

pub mod delivery;
pub mod definition;
pub mod environment;
pub mod form;
