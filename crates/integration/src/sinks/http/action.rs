//! The resource `web_hook` and the action `data_to_webserver`.

use std::io::Write;
use std::sync::Arc;

use rules::{Escape, Template, Value};

use super::completing::Completing;
use super::request::Head;
use super::{HttpOptions, HttpSink, POOL_SIZE_MAX};
use crate::component::{ActionType, Behaviour, Encoder, Origin, ResourceType};
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, Kind, Params};

const IDEMPOTENCY_KEY: &str = "idempotency-key";

#[rustfmt::skip]
pub const WEB_HOOK: ResourceType = ResourceType {
    name: "web_hook",
    provider: "emqx_web_hook",
    title: ["WebHook", "WebHook"],
    description: ["A web server that takes requests by HTTP or HTTPS.", "通过 HTTP 或 HTTPS 接收请求的 Web 服务器。"],
    fields: &[
        Field::new("url", Kind::Text, ["URL", "URL"],
            ["Begins with `http://` or `https://`. It may have a user name and password.", "以 `http://` 或 `https://` 开头，可以包含用户名和密码。"]).required(),
        Field::new("connect_timeout", Kind::Duration, ["Connect timeout", "连接超时"],
            ["The time for a new connection, with TLS.", "建立连接（含 TLS）的时限。"]).default("5s"),
        Field::new("request_timeout", Kind::Duration, ["Request timeout", "请求超时"],
            ["A request without an answer is repeated after this time.", "超过此时间仍无响应的请求将被重发。"]).default("5s"),
        Field::new("pool_size", Kind::Number(1, POOL_SIZE_MAX as u64), ["Connections", "连接数"],
            ["The most connections of each node. A slow server needs more.", "每个节点的最大连接数。服务器较慢时应调大。"]).default("8"),
        Field::new("enable_pipelining", Kind::Flag, ["Pipelining", "管线化"],
            ["A fast server gets the requests of several clients at once on a connection.", "服务器较快时，在一个连接上同时发送多个客户端的请求。"]).default("true"),
        CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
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
        Field::new("method", Kind::Choice(&["POST", "DELETE", "PUT", "GET"]), ["Method", "方法"],
            ["GET and DELETE have no body.", "GET 和 DELETE 不带请求体。"]).default("POST"),
        Field::new("path", Kind::Text, ["Path", "路径"],
            ["A template that is added to the path of the URL. Values are percent-encoded.", "追加到 URL 路径之后的模板。其中的值会进行百分号编码。"]).default(""),
        Field::new("headers", Kind::Object, ["Headers", "请求头"],
            ["Names and values are templates. With `at_least_once`, `Idempotency-Key` is the id of the record unless it is set here.",
             "名称和值均为模板。使用 `at_least_once` 时，若此处未设置 `Idempotency-Key`，其值为记录的 ID。"]).default(r#"{"content-type": "application/json"}"#),
        Field::new("body", Kind::LongText, ["Body", "请求体"],
            ["A template. Empty: the whole result as JSON.", "模板。留空则发送 JSON 格式的完整结果。"]).default(""),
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

pub(super) struct Templates {
    /// Without headers.
    head: Head,
    pub constant: Head,
    path: Template,
    /// The headers with placeholders.
    headers: Vec<(Name, Template)>,
    /// A name from a placeholder must not be one of these, or a device could add a second value.
    taken_names: Vec<String>,
    sends_id: bool,
    body: Template,
}

enum Name {
    Constant(String),
    Template(Template),
}

fn compile(params: &Params, _resource: &Params, _: &Environment) -> Result<Box<dyn Encoder>, String> {
    Ok(Box::new(templates(params)?))
}

pub(super) fn templates(params: &Params) -> Result<Templates, String> {
    let template =
        |field, text: &str, escape| Template::new(text, escape).map_err(|why| format!("{field}: {why}"));
    let (mut constant, mut headers, mut taken_names) =
        (Vec::new(), Vec::new(), vec!["authorization".to_owned()]);
    // The dashboard of 4.4 stores an empty row of its form.
    for (name, value) in params.pairs("headers").filter(|pair| *pair != ("", "")) {
        let value_template = template("headers", value, Escape::HeaderValue)?;
        if name.contains("${") {
            headers.push((Name::Template(template("headers", name, Escape::HeaderName)?), value_template));
            continue;
        }
        let name = normal_name(name);
        taken_names.push(name.clone());
        if value.contains("${") {
            template("headers", &name, Escape::HeaderName)?;
            headers.push((Name::Constant(name), value_template));
        } else {
            constant.push((name, value));
        }
    }
    let sends_id = params.is_at_least_once() && !taken_names.iter().any(|name| name == IDEMPOTENCY_KEY);
    taken_names.extend(sends_id.then(|| IDEMPOTENCY_KEY.to_owned()));
    let mut head = Head::new(params.text("method"), [])?;
    let constant =
        Head::new(params.text("method"), constant.iter().map(|(name, value)| (name.as_str(), *value)))?;
    for (name, _) in &headers {
        if let Name::Constant(name) = name {
            head.announce(name);
        }
    }
    let path = template("path", &normal_path(params.text("path")), Escape::UrlPath)?;
    let body = template("body", params.text("body"), Escape::Body)?;
    Ok(Templates { head, constant, path, headers, taken_names, sends_id, body })
}

/// As in 4.4, only the first `_` becomes a `-`.
pub(super) fn normal_name(name: &str) -> String {
    name.replacen('_', "-", 1).to_ascii_lowercase()
}

/// As in 4.4, empty segments are left out, and so is a slash at the end.
fn normal_path(text: &str) -> String {
    let (path, query) = text.split_at(text.find('?').map_or(text.len(), |at| at + 1));
    let segments = path.split('/').filter(|segment| !matches!(*segment, "" | "."));
    segments.flat_map(|segment| ["/", segment]).chain([query]).collect()
}

impl Templates {
    fn render_name(&self, template: &Template, result: &Value<'_>) -> Result<String, String> {
        let mut bytes = Vec::new();
        template.render(result, &mut bytes)?;
        let name = normal_name(&String::from_utf8_lossy(&bytes));
        if self.taken_names.contains(&name) {
            Err(format!("a value would set the header {name}"))
        } else {
            Ok(name)
        }
    }
}

impl Encoder for Templates {
    fn sink(&self, http: Arc<dyn Sink>) -> Arc<dyn Sink> {
        Arc::new(Completing { head: self.constant.clone(), complete: Head::complete, http })
    }

    fn details(&self, data: &[u8]) -> serde_json::Value {
        let mut request = Vec::new();
        self.constant.complete(data, &mut request);
        super::request::Request::parse(&request).map(|request| request.details()).unwrap_or_default()
    }

    fn encode(&self, result: &Value<'_>, origin: &Origin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        self.head.begin(out);
        self.path.render(result, out)?;
        self.head.end_path(out);
        for (name, value) in &self.headers {
            let name = match name {
                Name::Constant(name) => name,
                Name::Template(template) => &self.render_name(template, result)?,
            };
            if self.head.takes(name.as_bytes()) {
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
        self.head.end(body_start, out);
        Ok(())
    }
}
