//! Messages that one session group keeps for another, and the facts that keep them in order.

pub(crate) mod ended;
pub(crate) mod feed;
pub mod formats;
pub mod trail;
