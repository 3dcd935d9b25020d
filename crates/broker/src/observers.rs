//! The types that features see: events, their selection, and requests to review or rewrite a message (decisions/structure.md#events-and-the-handle).

pub(crate) mod event;
pub(crate) mod profile;
pub(crate) mod review;
pub(crate) mod rewriting;
pub(crate) mod selection;
