//! Subscriptions, the routes to other destinations, shared groups, and the frames between destinations.

pub mod frame;
pub mod groups;
pub mod linked;
pub mod routes;
pub mod subscription;
