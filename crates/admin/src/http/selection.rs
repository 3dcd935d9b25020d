//! The query parameters that all lists support: `page`, `limit`, `node` and `topic`. Unknown parameters are ignored, as in
//! 4.4, and reported in `warnings`. A DELETE request with an unknown parameter is refused.

use std::sync::Arc;

use axum::http::Method;
use management::Admin;
use serde_json::Value;

use super::paths::OPEN;
use crate::api::topics::endpoints;
use crate::rest::request::unknown_filter_message;
use crate::rest::{Answer, Endpoint, Listing, Page, Request, Result};

/// Maximum number of warnings in an answer.
const WARNINGS_MAX: usize = 20;

/// Calls the handler of an endpoint, and applies the common list parameters that the handler does not support.
pub(super) async fn call_handler(endpoint: &Endpoint, admin: &Arc<Admin>, mut request: Request) -> Result<Answer> {
    let wants_dry_run = endpoint.method == Method::DELETE && request.query("dry_run").is_some_and(|it| it != "false");
    if wants_dry_run && !endpoint.types.query.contains(&"dry_run") {
        return Err(management::Refusal::bad_parameter("this deletion has no dry_run. Nothing has changed"));
    }
    // The lists with a cursor call it `limit`.
    if let Some(limit) = request.query("_limit").map(str::to_owned)
        && endpoint.types.query.contains(&"limit")
        && request.query("limit").is_none()
    {
        request.set_query("limit", limit);
    }
    let Some(known) = filter_names(endpoint) else { return (endpoint.handler)(admin, request).await };
    // A DELETE refuses unknown filters, so that it cannot delete too much. Caches are exempt: clearing them does no harm.
    if endpoint.method == Method::DELETE && !endpoint.path.ends_with("cache") {
        request.check_filters(known)?;
    }
    let mut selection = Box::pin(ListPostFilter::from_request(endpoint, admin, &mut request)).await;
    let warnings = std::mem::take(&mut selection.warnings);
    Ok(Box::pin(selection.apply(endpoint, admin, request)).await?.with_warnings(&warnings))
}

/// Returns the filter names of an endpoint that reads or deletes a collection. `None` for other endpoints.
fn filter_names(Endpoint { method, path, types, .. }: &Endpoint) -> Option<&'static [&'static str]> {
    let is_collection = types.has_pages || !path.ends_with('}');
    let selects = [Method::GET, Method::DELETE].contains(method) && !OPEN.contains(path);
    (is_collection && selects).then_some(types.query)
}

/// True if the endpoint also exists for a single node, below `nodes/{node}`.
fn has_per_node_path(endpoint: &Endpoint) -> bool {
    let of_node = endpoint.path.replacen("/api/v4/", "/api/v4/nodes/{node}/", 1);
    endpoints().any(|other| other.path == of_node)
}

/// The filtering and paging of a list request that the endpoint's handler does not do itself.
#[derive(Default)]
struct ListPostFilter {
    /// Fields that an item must have, with their values.
    fields: Vec<(String, String)>,
    /// True if paging is applied to a list whose handler has no paging of its own.
    is_cut: bool,
    /// True if the request names a node that is not running, so that the list is empty.
    is_empty: bool,
    warnings: Vec<String>,
}

impl ListPostFilter {
    /// Reads the common list parameters. Parameters that the handler supports under another name are set in the request.
    async fn from_request(endpoint: &Endpoint, admin: &Admin, request: &mut Request) -> ListPostFilter {
        let mut selection = ListPostFilter::default();
        let names = request.unknown_filters(endpoint.types.query);
        let fields = (!names.is_empty()).then(|| endpoint.types.item_fields()).flatten();
        for name in names {
            let value = request.query(&name).unwrap_or_default().to_owned();
            let is_field = fields.as_ref().is_some_and(|fields| fields.contains(&name));
            match name.as_str() {
                // Ignore empty values, because a web form also sends the fields that were left empty.
                "page" | "limit" | "node" | "topic" if fields.is_some() && value.is_empty() => {}
                "page" | "limit" if fields.is_some() => selection.add_paging(endpoint, request, &name, &value),
                "node" if is_field => selection.add_node_filter(endpoint, admin, request, &value).await,
                "node" if fields.is_some() && has_per_node_path(endpoint) => drop(request.path.insert(name, value)),
                "topic" if is_field => selection.fields.push((name, value)),
                _ => selection.warn(unknown_filter_message(&name, endpoint.types.query)),
            }
        }
        selection
    }

    fn warn(&mut self, text: String) {
        self.warnings.extend((self.warnings.len() < WARNINGS_MAX).then_some(text));
    }

    fn add_paging(&mut self, endpoint: &Endpoint, request: &mut Request, name: &str, value: &str) {
        let own_name = format!("_{name}");
        match value.parse::<u64>() {
            _ if request.query(&own_name).is_some() => self.warn(format!("{name} is ignored beside {own_name}")),
            Ok(number) if number > 0 || name == "page" => {
                request.set_query(&own_name, number);
                self.is_cut = !endpoint.types.has_pages;
            }
            _ => self.warn(format!("{name} is ignored, as it is no number from 1")),
        }
    }

    async fn add_node_filter(&mut self, endpoint: &Endpoint, admin: &Admin, request: &mut Request, name: &str) {
        let name = request.node_named(name);
        let is_running = admin.node.cluster_status().await.running_nodes.contains(&name);
        if !is_running {
            self.warn(format!("{name} is not a running member of this cluster"));
        }
        // Paged lists are long, so let the handler query only the named node, in place of filtering the whole list.
        if endpoint.types.has_pages && has_per_node_path(endpoint) {
            self.is_empty = !is_running;
            request.path.insert("node".to_owned(), name);
        } else {
            self.fields.push(("node".to_owned(), name));
        }
    }

    async fn apply(self, endpoint: &Endpoint, admin: &Arc<Admin>, request: Request) -> Result<Answer> {
        if self.is_empty {
            return Answer::list(&Listing::<Value> { items: Vec::new(), count: 0 }, request.page()?);
        }
        if self.fields.is_empty() && !self.is_cut {
            return (endpoint.handler)(admin, request).await;
        }
        let is_paged = endpoint.types.has_pages || self.is_cut;
        let page = if is_paged { request.page()? } else { Page { page: 1, limit: usize::MAX } };
        let mut listing = Listing { items: Vec::new(), count: 0 };
        // Only one page of the whole list is in memory at a time.
        for number in 1_usize.. {
            let mut part = request.clone();
            part.set_query("_page", number);
            part.set_query("_limit", Page::LIMIT_MAX);
            let Answer::Json(body) = (endpoint.handler)(admin, part).await? else { break };
            let mut answer: Value = serde_json::from_slice(&body).unwrap_or_default();
            for item in answer["data"].as_array_mut().map(std::mem::take).unwrap_or_default() {
                if self.fields.iter().all(|(name, value)| item[name] == *value) {
                    let is_wanted = listing.count >= page.skip() && listing.items.len() < page.limit;
                    listing.items.extend(is_wanted.then_some(item));
                    listing.count += 1;
                }
            }
            if answer["meta"]["hasnext"] != true {
                if !is_paged {
                    answer["data"] = listing.items.into();
                    return Ok(Answer::Json(answer.to_string().into_bytes()));
                }
                if answer["meta"]["silent"].is_array() {
                    return Answer::cluster_list(&listing, page);
                }
                break;
            }
        }
        Answer::list(&listing, page)
    }
}
