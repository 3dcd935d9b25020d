//! A row of the table of endpoints, and the macro that writes such tables.

use std::sync::Arc;

use axum::http::Method;
use management::query::BoxFuture;

use super::answer::Answer;
use super::request::Request;
use super::schema::EndpointTypes;
use management::Admin;
pub use management::namespace::Audience;
use management::refusal::Result;

/// A method and a path of the REST API.
pub struct Endpoint {
    pub method: Method,
    pub path: &'static str,
    /// Full sentences for `GET /api/v4` and the reference page.
    pub description: &'static str,
    pub handler: fn(&Arc<Admin>, Request) -> BoxFuture<'_, Result<Answer>>,
    pub types: EndpointTypes,
    pub audience: Audience,
}

/// A list of endpoints. Each row is `METHOD "path" handler(argument), "description" (Body) -> Answer where ["field"];`. The types are
/// for the OpenAPI document, the fields are those of the query string. Argument, body and fields are optional.
/// `[Tenants]` after the path opens the endpoint to the accounts of tenants.
macro_rules! endpoint_table {
    ($($method:ident $path:literal $([$audience:ident])? $handler:ident $(($argument:expr))?, $description:literal $(($body:ty))? -> $answer:ty $(where $query:expr)?;)*) => {
        &[$($crate::rest::endpoint::Endpoint {
            method: axum::http::Method::$method,
            path: $path,
            audience: [$($crate::rest::endpoint::Audience::$audience,)? $crate::rest::endpoint::Audience::Platform][0],
            description: $description,
            handler: |admin, request| Box::pin($handler(admin, $($argument,)? request)),
            types: $crate::rest::schema::EndpointTypes::with_answer::<$answer>()$(.with_body::<$body>())?$(.with_query(&$query))?,
        }),*]
    };
}
pub(crate) use endpoint_table;
