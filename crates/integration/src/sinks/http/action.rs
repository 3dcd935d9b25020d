//! The resource `web_hook` and the action `data_to_webserver`.

use std::io::Write;
use std::sync::Arc;

use rules::{Dialect, Escape, Template, Value};

use super::completing::ConstantHeadersSink;
use super::request::RequestHead;
use super::{HttpOptions, HttpSink, POOL_SIZE_MAX};
use crate::component::{ActionType, Behaviour, Encoder, ResourceType, ResultOrigin};
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{DIALECT, Field, FieldKind, Params};

const IDEMPOTENCY_KEY: &str = "idempotency-key";

#[rustfmt::skip]
pub const WEB_HOOK: ResourceType = ResourceType {
    name: "web_hook",
    provider: "emqx_web_hook",
    title: ["WebHook", "WebHook"],
    description: ["A web server that takes requests by HTTP or HTTPS.", "通过 HTTP 或 HTTPS 接收请求的 Web 服务器。"],
    fields: &[
        Field::new("url", FieldKind::Text, ["URL", "URL"],
            ["Begins with `http://` or `https://`. It may have a user name and password.", "以 `http://` 或 `https://` 开头，可以包含用户名和密码。"]).required(),
        Field::new("connect_timeout", FieldKind::Duration, ["Connect timeout", "连接超时"],
            ["The time for a new connection, with TLS.", "建立连接（含 TLS）的时限。"]).default("5s"),
        Field::new("request_timeout", FieldKind::Duration, ["Request timeout", "请求超时"],
            ["A request without an answer is repeated after this time.", "超过此时间仍无响应的请求将被重发。"]).default("5s"),
        Field::new("pool_size", FieldKind::Number(1, POOL_SIZE_MAX as u64), ["Connections", "连接数"],
            ["The most connections of each node. A slow server needs more.", "每个节点的最大连接数。服务器较慢时应调大。"]).default("8"),
        Field::new("enable_pipelining", FieldKind::Flag, ["Pipelining", "管线化"],
            ["A fast server gets the requests of several clients at once on a connection.", "服务器较快时，在一个连接上同时发送多个客户端的请求。"]).default("true"),
        CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
        Field::new("base_path", FieldKind::Text, ["Path template", "路径模板"],
            ["A template that stands between the path of the URL and that of each action.", "位于 URL 路径与各动作路径之间的模板。"]).advanced(),
    ],
    open,
};

#[rustfmt::skip]
pub const DATA_TO_WEBSERVER: ActionType = ActionType {
    name: "data_to_webserver",
    app: "emqx_web_hook",
    category: "data_forward",
    for_events: "$any",
    title: ["Data to Web Server", "发送到 Web 服务器"],
    description: ["Sends an HTTP request for each result.", "为每个结果发送一个 HTTP 请求。"],
    resource_types: &[WEB_HOOK.name],
    fields: &[
        Field::new("method", FieldKind::Choice(&["POST", "DELETE", "PUT", "GET"]), ["Method", "方法"],
            ["GET and DELETE have no body.", "GET 和 DELETE 不带请求体。"]).default("POST"),
        Field::new("path", FieldKind::Text, ["Path", "路径"],
            ["A template that is added to the path of the URL. Values are percent-encoded.", "追加到 URL 路径之后的模板。其中的值会进行百分号编码。"]).default(""),
        Field::new("headers", FieldKind::Object, ["Headers", "请求头"],
            ["Names and values are templates. With `at_least_once`, `Idempotency-Key` is the id of the record unless it is set here.",
             "名称和值均为模板。使用 `at_least_once` 时，若此处未设置 `Idempotency-Key`，其值为记录的 ID。"]).default(r#"{"content-type": "application/json"}"#),
        Field::new("body", FieldKind::LongText, ["Body", "请求体"],
            ["A template. Empty: the whole result as JSON.", "模板。留空则发送 JSON 格式的完整结果。"]).default(""),
        DIALECT,
    ],
    behaviour: Behaviour::Send(compile),
};

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    Ok(Arc::new(HttpSink::new(&HttpOptions {
        url: config.text("url").to_owned(),
        tls: environment.tls(config)?,
        pool_size: config.number("pool_size") as usize,
        connect_timeout: config.duration("connect_timeout"),
        request_timeout: config.duration("request_timeout"),
        is_pipelining: config.flag("enable_pipelining"),
    })?))
}

pub(super) struct RequestTemplates {
    /// The request head without the constant headers, which are added only when a record is sent.
    head: RequestHead,
    pub constant: RequestHead,
    path: Template,
    /// The headers with placeholders.
    headers: Vec<(HeaderName, Template)>,
    /// Header names that a placeholder must not produce. Otherwise a device could add a second value for such a header.
    taken_names: Vec<String>,
    sends_id: bool,
    body: Template,
}

enum HeaderName {
    Constant(String),
    Template(Template),
}

fn compile(params: &Params, resource: &Params, _: &Environment) -> Result<Box<dyn Encoder>, String> {
    let (mut params, base) = (params.clone(), resource.text("base_path"));
    let mut path = if base.is_empty() { params.text("path").to_owned() } else { join_paths(base, params.text("path")) };
    // The sink removes the last slash of the URL's path, so a query alone must bring it back.
    let url = url::Url::parse(resource.text("url"));
    if path.starts_with('?') && !params.dialect().is_classic() && url.is_ok_and(|url| url.path().ends_with('/')) {
        path.insert(0, '/');
    }
    params.0.insert("path".into(), path.into());
    Ok(Box::new(compile_templates(&params)?))
}

/// Joins two paths, each of which may have a query.
fn join_paths(first: &str, second: &str) -> String {
    let [(first, first_query), (second, second_query)] =
        [first, second].map(|it| it.split_once('?').unwrap_or((it, "")));
    let path = match (first, second) {
        ("", only) | (only, "") => only.to_owned(),
        _ => format!("{}/{}", first.trim_end_matches('/'), second.trim_start_matches('/')),
    };
    let queries: Vec<_> = [second_query, first_query].into_iter().filter(|query| !query.is_empty()).collect();
    if queries.is_empty() { path } else { format!("{path}?{}", queries.join("&")) }
}

pub(super) fn compile_templates(params: &Params) -> Result<RequestTemplates, String> {
    let dialect = params.dialect();
    let template =
        |field, text: &str, escape| params.template_in(dialect, text, escape).map_err(|why| format!("{field}: {why}"));
    let (mut constant, mut headers, mut taken_names) = (Vec::new(), Vec::new(), vec!["authorization".to_owned()]);
    // The dashboard of EMQ X 4.4 also stores the empty row of its header form.
    for (name, value) in params.pairs("headers").filter(|pair| *pair != ("", "")) {
        let value_template = template("headers", value, Escape::HeaderValue)?;
        if name.contains("${") {
            headers.push((HeaderName::Template(template("headers", name, Escape::HeaderName)?), value_template));
            continue;
        }
        let name = if dialect.is_classic() { normalize_header_name(name) } else { name.to_ascii_lowercase() };
        taken_names.push(name.clone());
        if value.contains("${") {
            template("headers", &name, Escape::HeaderName)?;
            headers.push((HeaderName::Constant(name), value_template));
        } else {
            constant.push((name, value));
        }
    }
    let sends_id = params.is_at_least_once() && !taken_names.iter().any(|name| name == IDEMPOTENCY_KEY);
    taken_names.extend(sends_id.then(|| IDEMPOTENCY_KEY.to_owned()));
    let mut head = RequestHead::new(params.text("method"), [])?;
    let constant =
        RequestHead::new(params.text("method"), constant.iter().map(|(name, value)| (name.as_str(), *value)))?;
    for (name, _) in &headers {
        if let HeaderName::Constant(name) = name {
            head.declare_header(name);
        }
    }
    let path = match (dialect, params.text("path")) {
        (Dialect::Classic, path) => normalize_path(path),
        (Dialect::Extended, path) if path.is_empty() || path.starts_with(['/', '?']) => path.to_owned(),
        (Dialect::Extended, path) => format!("/{path}"),
    };
    let path = template("path", &path, Escape::UrlPath)?;
    let body = template("body", params.text("body"), Escape::Body)?;
    Ok(RequestTemplates { head, constant, path, headers, taken_names, sends_id, body })
}

/// Converts a header name to lower case. As in EMQ X 4.4, only the first `_` becomes a `-`.
pub(super) fn normalize_header_name(name: &str) -> String {
    name.replacen('_', "-", 1).to_ascii_lowercase()
}

/// Removes empty segments and a trailing slash from a path, as EMQ X 4.4 does.
fn normalize_path(text: &str) -> String {
    let (path, query) = text.split_at(text.find('?').map_or(text.len(), |at| at + 1));
    let segments = path.split('/').filter(|segment| !matches!(*segment, "" | "."));
    segments.flat_map(|segment| ["/", segment]).chain([query]).collect()
}

impl RequestTemplates {
    fn render_header_name(&self, template: &Template, result: &Value<'_>) -> Result<String, String> {
        let mut bytes = Vec::new();
        template.render(result, &mut bytes)?;
        let name = normalize_header_name(&String::from_utf8_lossy(&bytes));
        if self.taken_names.contains(&name) { Err(format!("a value would set the header {name}")) } else { Ok(name) }
    }
}

impl Encoder for RequestTemplates {
    fn sink(&self, http: Arc<dyn Sink>) -> Arc<dyn Sink> {
        Arc::new(ConstantHeadersSink {
            head: self.constant.clone(),
            complete: RequestHead::add_constant_headers,
            refused: None,
            http,
        })
    }

    fn record_details(&self, data: &[u8]) -> serde_json::Value {
        let mut request = Vec::new();
        self.constant.add_constant_headers(data, &mut request);
        super::request::Request::parse(&request).map(|request| request.details()).unwrap_or_default()
    }

    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        self.head.begin(out);
        self.path.render(result, out)?;
        self.head.finish_request_line(out);
        for (name, value) in &self.headers {
            let name = match name {
                HeaderName::Constant(name) => name,
                HeaderName::Template(template) => &self.render_header_name(template, result)?,
            };
            if self.head.allows_header(name.as_bytes()) {
                out.extend(name.bytes().chain(*b": "));
                value.render(result, out)?;
                out.extend_from_slice(b"\r\n");
            }
        }
        if self.sends_id {
            write!(out, "{IDEMPOTENCY_KEY}: {}\r\n", origin.record_id).expect("a vector takes all bytes");
        }
        let body_start = out.len();
        if self.head.has_body() {
            self.body.render(result, out)?;
        }
        self.head.finish_request(body_start, out);
        Ok(())
    }
}
