//! A row of the table of endpoints, and the macro that writes such tables.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use axum::http::Method;

use super::answer::Answer;
use super::openapi::Types;
use super::refusal::Result;
use super::request::Request;

/// A method and a path of the REST API.
pub struct Endpoint<N> {
    pub method: Method,
    pub path: &'static str,
    /// Full sentences for `GET /api/v4` and the reference page.
    pub description: &'static str,
    pub(super) handler: Handler<N>,
    pub(super) types: Types,
    /// The module with the row.
    pub(super) topic: &'static str,
}

impl<N> Endpoint<N> {
    /// The filters of an endpoint that reads or deletes a collection. `None` for other endpoints, whose query selects nothing.
    pub(super) fn filters(&self) -> Option<&'static [&'static str]> {
        let is_collection = self.types.has_pages || !self.path.ends_with('}');
        let selects =
            [Method::GET, Method::DELETE].contains(&self.method) && !crate::http::OPEN.contains(&self.path);
        (is_collection && selects).then_some(self.types.query)
    }
}

pub(super) type Handler<N> = fn(Arc<N>, Request) -> Pin<Box<dyn Future<Output = Result<Answer>> + Send>>;

/// A list of endpoints. Each row is `METHOD "path" handler, "description" (Body) -> Answer where ["field"];`. The types are for
/// [`super::openapi`], the fields are those of the query. A row without a body or a query leaves out that part.
macro_rules! endpoint_table {
    ($($method:ident $path:literal $handler:expr, $description:literal $(($body:ty))? -> $answer:ty $(where $query:expr)?;)*) => {
        vec![$($crate::api::endpoint::Endpoint {
            method: axum::http::Method::$method,
            path: $path,
            description: $description,
            handler: |node, request| Box::pin($handler(node, request)),
            types: $crate::api::openapi::Types::of::<$answer>()$(.body::<$body>())?$(.query(&$query))?,
            topic: module_path!(),
        }),*]
    };
}
pub(super) use endpoint_table;
