//! The types that features see: events, their selection, and requests to review or rewrite a message (ADR 0037).

pub(crate) mod event;
pub(crate) mod profile;
pub(crate) mod review;
pub(crate) mod rewriting;
pub(crate) mod selection;
