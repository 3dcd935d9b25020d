//! The building blocks of endpoints: requests, answers, pages, and queries to other nodes.

pub mod answer;
pub mod archive;
pub mod client_index;
pub mod endpoint;
pub mod namespace;
pub mod page;
pub mod paging;
pub mod query;
pub mod refusal;
pub mod request;
pub mod schema;
pub mod silent;

pub(crate) use answer::{Answer, Done};
pub(crate) use endpoint::{Endpoint, endpoint_table};
pub(crate) use namespace::Namespace;
pub(crate) use page::{Listing, Page};
pub(crate) use query::query_table;
pub(crate) use refusal::{Code, Refusal, Result};
pub(crate) use request::{Request, Scope};
