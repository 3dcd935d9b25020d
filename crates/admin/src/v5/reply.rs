//! Answers of `/api/v5` to requests that succeed: the object or list itself, without an envelope.

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::error::{Error, Result};
use crate::rest::{Listing, Page};

#[derive(Debug, Default)]
pub(crate) struct Reply {
    pub status: StatusCode,
    placeholder: Option<&'static str>,
    /// The content type and the bytes.
    body: Option<(&'static str, Vec<u8>)>,
    /// A file that is read while it is sent, in place of `body`.
    file: Option<Response>,
}

#[derive(Serialize)]
struct PageJson<'a, T> {
    data: &'a [T],
    meta: PageMeta,
}

#[derive(Serialize)]
struct PageMeta {
    page: usize,
    limit: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<usize>,
    hasnext: bool,
}

impl Reply {
    /// 200 with JSON.
    pub fn ok(body: &impl Serialize) -> Result<Reply> {
        Reply::json(StatusCode::OK, body)
    }

    /// 201 with JSON.
    pub fn created(body: &impl Serialize) -> Result<Reply> {
        Reply::json(StatusCode::CREATED, body)
    }

    /// 200 without a body.
    pub fn empty() -> Result<Reply> {
        Ok(Reply { status: StatusCode::OK, ..Reply::default() })
    }

    /// 204.
    pub fn no_content() -> Result<Reply> {
        Ok(Reply { status: StatusCode::NO_CONTENT, ..Reply::default() })
    }

    pub fn json(status: StatusCode, body: &impl Serialize) -> Result<Reply> {
        let body = Some(("application/json", serde_json::to_vec(body).map_err(Error::internal)?));
        Ok(Reply { status, body, ..Reply::default() })
    }

    /// 200 with plain text.
    pub fn text(text: impl Into<String>) -> Result<Reply> {
        Reply::bytes("text/plain", text.into().into_bytes())
    }

    /// 200 with the content of a file.
    pub fn bytes(content_type: &'static str, bytes: Vec<u8>) -> Result<Reply> {
        Ok(Reply { body: Some((content_type, bytes)), ..Reply::default() })
    }

    pub fn file(file: Response) -> Result<Reply> {
        Ok(Reply { file: Some(file), ..Reply::default() })
    }

    /// 200 with `{"data":[…],"meta":{"page","limit","count","hasnext"}}`.
    pub fn page<T: Serialize>(listing: &Listing<T>, page: Page) -> Result<Reply> {
        Reply::page_with_count(listing, page, Some(listing.count))
    }

    /// Like [`Reply::page`], but without `count`, as with a `like_` or `match_` filter.
    pub fn uncounted_page<T: Serialize>(listing: &Listing<T>, page: Page) -> Result<Reply> {
        Reply::page_with_count(listing, page, None)
    }

    /// Names a field in a header whose value the node does not know. The body keeps it for the readers that need it
    /// (decisions/migration.md#measured-fields-of-version-5).
    pub fn with_placeholder(self, field: &'static str) -> Reply {
        Reply { placeholder: Some(field), ..self }
    }

    /// The body as JSON; `null` if it is none.
    pub fn into_json(self) -> serde_json::Value {
        self.body.and_then(|(_, bytes)| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Applies [`management::concealing::conceal`] to a JSON answer.
    pub fn without_constants(mut self) -> Reply {
        if let Some((_, bytes)) = &mut self.body {
            *bytes = management::concealing::conceal_json(bytes);
        }
        self
    }

    fn page_with_count<T: Serialize>(listing: &Listing<T>, page: Page, count: Option<usize>) -> Result<Reply> {
        let hasnext = page.skip().saturating_add(page.limit) < listing.count;
        let meta = PageMeta { page: page.page, limit: page.limit, count, hasnext };
        Reply::ok(&PageJson { data: &listing.items, meta })
    }
}

impl IntoResponse for Reply {
    fn into_response(self) -> Response {
        let placeholder = self.placeholder.map(|field| [("x-placeholder-fields", field)]);
        match self.body {
            Some((content_type, bytes)) => {
                (self.status, [(CONTENT_TYPE, content_type)], placeholder, bytes).into_response()
            }
            None => self.file.unwrap_or_else(|| self.status.into_response()),
        }
    }
}
