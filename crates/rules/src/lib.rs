//! The rule language of EMQ X 4.4, and the templates of actions.

#![forbid(unsafe_code)]
