//! Read-only views for operators: lists of sessions, pages of a queue, and the steps of a message trace.

pub(crate) mod listing;
pub(crate) mod queue_view;
pub(crate) mod trace;
