//! Answers to requests that succeed: JSON in the envelope of the REST API v4, or text.

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use management::Scope;
use management::refusal::{Code, Refusal, Result};
use management::silent;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::errors::json_response;
use crate::rest::page::{Listing, Page};

/// The header with the number of an [`Answer::Lines`].
pub const TOTAL_HEADER: &str = "x-total-count";

#[derive(Debug)]
pub enum Answer {
    /// The change has succeeded, and there is no data to return.
    Done,
    /// A complete JSON document.
    Json(Vec<u8>),
    Text(StatusCode, String),
    /// A ZIP archive with this file name.
    Archive(String, Body),
    /// A CSV file: its name and its text.
    Csv(String, String),
    /// A stream of JSON Lines, with the expected number of items.
    Lines(u64, Body),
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

#[derive(Serialize)]
struct Envelope<'a, T, M> {
    code: u16,
    data: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    meta: Option<M>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct PageMeta<'a> {
    page: usize,
    limit: usize,
    /// -1 if it is not told.
    count: i64,
    hasnext: bool,
    /// Lists that 4.4 has too have this field only if a node is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    silent: Option<&'a [String]>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "GatheredMeta")]
pub(super) struct SilentMeta<'a> {
    silent: &'a [String],
}

impl Answer {
    /// `{"code":0,"data":{"result":"ok"}}`, and on the ports `{"code":0}`.
    pub fn ok() -> Result<Answer> {
        Ok(Answer::Done)
    }

    /// [`Answer::ok`], with `warnings` beside its data if there are any.
    pub fn ok_with_warnings(warnings: &[String]) -> Result<Answer> {
        Ok(Answer::Done.with_warnings(warnings))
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
        let silent = silent::missing_nodes();
        let meta = (!silent.is_empty()).then_some(SilentMeta { silent: &silent });
        Answer::from_envelope(&Envelope { code: 0, data, meta })
    }

    /// Returns items from all nodes as `{"code":0,"data":[…],"meta":{"silent":[…]}}`. `silent` lists the missing members.
    pub fn from_all_nodes<T: Serialize>(items: &[T]) -> Result<Answer> {
        Answer::from_envelope(&Envelope {
            code: 0,
            data: &items,
            meta: Some(SilentMeta { silent: &silent::missing_nodes() }),
        })
    }

    /// Returns one page of a list as `{"code":0,"data":[…],"meta":…}`.
    pub fn list<T: Serialize>(listing: &Listing<T>, page: Page) -> Result<Answer> {
        let silent = silent::missing_nodes();
        let silent = Some(&*silent).filter(|silent| !silent.is_empty());
        Answer::list_with_meta(listing, page, i64::try_from(listing.count).unwrap_or(i64::MAX), silent)
    }

    /// Like [`Answer::list`], but `meta.silent` is present even if all members have answered.
    pub fn cluster_list<T: Serialize>(listing: &Listing<T>, page: Page) -> Result<Answer> {
        let count = i64::try_from(listing.count).unwrap_or(i64::MAX);
        Answer::list_with_meta(listing, page, count, Some(&silent::missing_nodes()))
    }

    /// Like [`Answer::list`], but with a count of -1, as EMQ X 4.4 returns for a filtered list.
    pub fn filtered_list<T: Serialize>(listing: &Listing<T>, page: Page) -> Result<Answer> {
        let silent = silent::missing_nodes();
        let silent = Some(&*silent).filter(|silent| !silent.is_empty());
        Answer::list_with_meta(listing, page, -1, silent)
    }

    fn list_with_meta<T: Serialize>(
        listing: &Listing<T>,
        page: Page,
        count: i64,
        silent: Option<&[String]>,
    ) -> Result<Answer> {
        let hasnext = page.skip().saturating_add(listing.items.len()) < listing.count
            && (page.limit == 0 || !listing.items.is_empty());
        let meta = PageMeta { page: page.page, limit: page.limit, count, hasnext, silent };
        Answer::from_envelope(&Envelope { code: 0, data: &listing.items, meta: Some(meta) })
    }

    /// Answers with one item per node: a list of rows if the scope is the cluster, or the item itself for a single node.
    pub fn per_node<T: Serialize, R: Serialize>(
        scope: &Scope,
        mut items: Vec<(String, T)>,
        row: impl Fn((String, T)) -> R,
    ) -> Result<Answer> {
        match scope {
            Scope::Cluster => Answer::data(&items.into_iter().map(row).collect::<Vec<_>>()),
            Scope::ThisNode | Scope::Node(_) => Answer::data(&items.pop().map(|(_, item)| item)),
        }
    }

    fn from_envelope<T: Serialize, M: Serialize>(envelope: &Envelope<'_, T, M>) -> Result<Answer> {
        serde_json::to_vec(envelope)
            .map(Answer::Json)
            .map_err(|error| Refusal::new(Code::Unknown, "failed", format!("the answer cannot be written: {error}")))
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
            Answer::Lines(total, body) => {
                let headers = [(CONTENT_TYPE, "application/x-ndjson"), (CONTENT_DISPOSITION, "attachment")];
                // Without the second header nginx would copy the stream to its disk.
                (headers, [(TOTAL_HEADER, &*total.to_string()), ("x-accel-buffering", "no")], body).into_response()
            }
            Answer::Archive(name, body) => {
                let disposition = format!("attachment; filename=\"{name}\"");
                let headers = [(CONTENT_TYPE, "application/zip"), (CONTENT_DISPOSITION, disposition.as_str())];
                (headers, body).into_response()
            }
        }
    }
}
