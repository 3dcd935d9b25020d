//! The building blocks of endpoints: requests, answers and pages.

pub mod answer;
pub mod archive;
mod caller;
pub mod client_index;
pub mod endpoint;
pub mod errors;
pub mod large_body;
pub mod majority;
pub mod page;
pub mod paging;
pub mod request;
pub mod schema;

pub(crate) use answer::{Answer, Done};
pub(crate) use caller::Principal;
pub(crate) use endpoint::{Endpoint, endpoint_table};
pub(crate) use management::{Code, Namespace, Refusal, Result, Scope, query, query_table, silent};
pub(crate) use page::{Listing, Page};
pub(crate) use request::Request;
