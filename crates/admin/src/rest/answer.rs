//! Answers to requests that succeed: JSON in the envelope of the REST API v4, or text.

use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use management::refusal::{Refusal, Result};
use management::{Scope, silent};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::errors::json_response;
use crate::rest::page::{Listing, Page};

/// The header with the expected number of items in an answer that is streamed.
pub const TOTAL_HEADER: &str = "x-total-count";

#[derive(Debug)]
pub enum Answer {
    /// The change has succeeded, and there is no data to return.
    Done,
    /// A complete JSON document.
    Json(Vec<u8>),
    Text(StatusCode, String),
    /// A CSV file: its name and its text.
    Csv(String, String),
    /// A file that is read while it is sent.
    File(Response),
}

/// The `data` of the answer to a successful change that returns nothing else.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Done {
    /// `ok`.
    pub result: String,
}

/// The fields of an item, and the node that it belongs to.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}OfNode")]
pub struct OfNode<T> {
    pub node: String,
    #[serde(flatten)]
    pub item: T,
}

impl<T: Clone> OfNode<T> {
    pub fn new(node: &str, item: &T) -> OfNode<T> {
        OfNode { node: node.to_owned(), item: item.clone() }
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct PageMeta {
    page: usize,
    limit: usize,
    /// -1 if it is not told.
    count: i64,
    hasnext: bool,
    /// Lists that 4.4 has too have this field only if a node is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    silent: Option<Vec<String>>,
}

impl PageMeta {
    fn new(page: Page, shown: usize, count: usize) -> PageMeta {
        let hasnext = page.skip().saturating_add(shown) < count && (page.limit == 0 || shown > 0);
        let silent = Some(silent::missing_nodes()).filter(|silent| !silent.is_empty());
        PageMeta { page: page.page, limit: page.limit, count: count.try_into().unwrap_or(i64::MAX), hasnext, silent }
    }
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "GatheredMeta")]
pub(super) struct SilentMeta {
    silent: Vec<String>,
}

impl Answer {
    /// `{"code":0,"data":{"result":"ok"}}`, and on the ports `{"code":0}`.
    pub fn ok() -> Result<Answer> {
        Ok(Answer::Done)
    }

    /// Adds `warnings` to a JSON answer, if there are any. Text and archive answers are returned unchanged.
    pub fn with_warnings(self, warnings: &[String]) -> Answer {
        let mut body = match self {
            _ if warnings.is_empty() => return self,
            Answer::Done => br#"{"code":0,"data":{"result":"ok"}}"#.to_vec(),
            Answer::Json(body) if body.len() > 2 && body.ends_with(b"}") => body,
            other => return other,
        };
        // Append to the JSON text: a list may have many megabytes, so it is not parsed again.
        body.pop();
        body.extend(format!(r#","warnings":{}}}"#, serde_json::json!(warnings)).bytes());
        Answer::Json(body)
    }

    /// [`Answer::ok`] if the change was made, and otherwise the refusal.
    pub fn ok_if(is_done: bool, refusal: Refusal) -> Result<Answer> {
        if is_done { Answer::ok() } else { Err(refusal) }
    }

    /// Converts the answer into the response for an HTTP port, in the format of EMQ X 4.4.
    pub fn into_emqx4_response(self) -> Response {
        match self {
            Answer::Done => json_response(StatusCode::OK, br#"{"code":0}"#.to_vec()),
            other => other.into_response(),
        }
    }

    /// Returns `{"code":0,"data":…}`, with `"meta":{"silent":[…]}` if a member has not answered.
    pub fn data<T: Serialize>(data: &T) -> Result<Answer> {
        Answer::envelope(data, Some(SilentMeta { silent: silent::missing_nodes() }).filter(|it| !it.silent.is_empty()))
    }

    /// Like [`Answer::data`], for a list without pages.
    pub fn items<T: Serialize>(items: impl IntoIterator<Item = T>) -> Result<Answer> {
        Answer::data(&Vec::from_iter(items))
    }

    /// Returns items from all nodes as `{"code":0,"data":[…],"meta":{"silent":[…]}}`. `silent` lists the missing members.
    pub fn from_all_nodes<T: Serialize>(items: impl IntoIterator<Item = T>) -> Result<Answer> {
        Answer::envelope(&Vec::from_iter(items), Some(SilentMeta { silent: silent::missing_nodes() }))
    }

    /// Returns one page of a list as `{"code":0,"data":[…],"meta":…}`.
    pub fn list<T: Serialize>(listing: &Listing<T>, page: Page) -> Result<Answer> {
        Answer::filtered_list(listing, page, false)
    }

    /// Like [`Answer::list`], but `meta.silent` is present even if all members have answered.
    pub fn cluster_list<T: Serialize>(listing: &Listing<T>, page: Page) -> Result<Answer> {
        let meta = PageMeta {
            silent: Some(silent::missing_nodes()),
            ..PageMeta::new(page, listing.items.len(), listing.count)
        };
        Answer::envelope(&listing.items, Some(meta))
    }

    /// Like [`Answer::list`]. EMQ X 4.4 hides the count of most filtered lists.
    pub fn filtered_list<T: Serialize>(listing: &Listing<T>, page: Page, hides_count: bool) -> Result<Answer> {
        let meta = PageMeta::new(page, listing.items.len(), listing.count);
        Answer::envelope(&listing.items, Some(if hides_count { PageMeta { count: -1, ..meta } } else { meta }))
    }

    /// Answers with one item per node: a list of rows if the scope is the cluster, or the item itself for a single node.
    pub fn per_node<T: Serialize, R: Serialize>(
        scope: &Scope,
        mut items: Vec<(String, T)>,
        row: impl Fn((String, T)) -> R,
    ) -> Result<Answer> {
        match scope {
            Scope::Cluster => Answer::items(items.into_iter().map(row)),
            Scope::ThisNode | Scope::Node(_) => Answer::data(&items.pop().map(|(_, item)| item)),
        }
    }

    fn envelope(data: &impl Serialize, meta: Option<impl Serialize>) -> Result<Answer> {
        let mut body = br#"{"code":0,"data":"#.to_vec();
        let unwritable = |error| Refusal::failed(format!("the answer cannot be written: {error}"));
        serde_json::to_writer(&mut body, data).map_err(unwritable)?;
        body.extend(meta.map(|meta| format!(r#","meta":{}"#, serde_json::json!(meta))).unwrap_or_default().bytes());
        body.push(b'}');
        Ok(Answer::Json(body))
    }
}

impl IntoResponse for Answer {
    fn into_response(self) -> Response {
        match self {
            Answer::Done => json_response(StatusCode::OK, br#"{"code":0,"data":{"result":"ok"}}"#.to_vec()),
            Answer::Json(body) => json_response(StatusCode::OK, body),
            Answer::Text(status, text) => (status, text).into_response(),
            Answer::File(response) => response,
            Answer::Csv(name, text) => {
                let disposition = format!("attachment; filename=\"{name}\"");
                ([(CONTENT_TYPE, "text/csv"), (CONTENT_DISPOSITION, disposition.as_str())], text).into_response()
            }
        }
    }
}
