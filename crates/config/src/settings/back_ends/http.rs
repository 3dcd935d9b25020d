//! `etc/plugins/emqx_auth_http.conf`: authentication and ACL by a web service.

use std::time::Duration;

use super::server::BackEndTls;
use crate::reader::{Setting, http_url, milliseconds, positive_number, secret, string};
use crate::table::{Row, rows, settings};
use crate::value::Secret;

settings! {
    /// `auth.http.*`.
    #[derive(Debug, Clone)]
    pub struct HttpBackEnd(reader) @ AtOnce {
        login: Option<HttpRequest> = read_http_request, {
            /// URL that is asked whether a client may connect, with `http` or `https`. The two default URLs count only if the file
            /// has none of them.
            "auth.http.auth_req.url": Text = "http://127.0.0.1:80/mqtt/auth";
            /// Method of this request: `post` sends the parameters in the body, `get` behind the path.
            "auth.http.auth_req.method": OneOf["post", "get"] = "post";
            /// Header of this request. The first `_` of its name stands for `-`. With `post`, `content_type` selects the form of the body:
            /// `application/x-www-form-urlencoded`, which counts without a line, or `application/json`.
            "auth.http.auth_req.headers.$field": Text;
            /// Parameters of this request, as `name=value,name=value`. These values are replaced: `%u` user name, `%c` client id, `%P`
            /// password, `%a` address of the client, `%p` port of the listener, `%r` protocol, `%C` common name and `%d` subject of its
            /// certificate, `%m` mountpoint.
            "auth.http.auth_req.params": Text = "clientid=%c,username=%u,password=%P";
        };
        superuser: Option<HttpRequest> = read_http_request, {
            /// URL that is asked whether a client that may connect is a superuser. Without it there are none.
            "auth.http.super_req.url": Text;
            /// Method of this request.
            "auth.http.super_req.method": OneOf["post", "get"] = "post";
            /// Header of this request.
            "auth.http.super_req.headers.$field": Text;
            /// Parameters of this request, as for `auth_req`.
            "auth.http.super_req.params": Text;
        };
        acl: Option<HttpRequest> = read_http_request, {
            /// URL that is asked whether a client may publish or subscribe.
            "auth.http.acl_req.url": Text = "http://127.0.0.1:80/mqtt/acl";
            /// Method of this request.
            "auth.http.acl_req.method": OneOf["post", "get"] = "post";
            /// Header of this request.
            "auth.http.acl_req.headers.$field": Text;
            /// Parameters of this request, as for `auth_req`, without a password. `%A` is 1 for subscribing and 2 for publishing, `%t`
            /// is the topic or the filter, `%Q` the QoS and `%R` the retain flag, 0 or 1.
            "auth.http.acl_req.params": Text = "access=%A,username=%u,clientid=%c,ipaddr=%a,topic=%t,mountpoint=%m";
        };
        /// Time limit for an answer. A number without a unit is in milliseconds.
        timeout: Duration = time_limit, ["auth.http.timeout": IntegerOrDuration = "5s"];
        /// Time limit for a new connection.
        connect_timeout: Duration = time_limit, ["auth.http.connect_timeout": IntegerOrDuration = "5s"];
        /// Most connections for each of the three requests. They stay open. Each has one request at a time.
        pool_size: usize = positive_number, ["auth.http.pool_size": Integer = "32"];
        tls: BackEndTls = |it| BackEndTls::read(it.each_ref()), {
            /// Certificates of the authorities that may vouch for the service. Without a file, those of the system count.
            "auth.http.ssl.cacertfile": Text;
            /// Certificate of the node, if the service wants one.
            "auth.http.ssl.certfile": Text;
            /// Private key of this certificate.
            "auth.http.ssl.keyfile": Text;
            /// `true`: the certificate of the service is checked. Otherwise anybody between the node and the service can read all
            /// passwords.
            "auth.http.ssl.verify": Boolean = "true";
            /// Name that the certificate must have, if it is not the one in the URL. `disable`: any name.
            "auth.http.ssl.server_name_indication": Text;
        };
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [HttpBackEnd::rows(), IGNORED.to_vec()].concat()
}

/// A request to a web service.
#[derive(Debug, Clone)]
pub struct HttpRequest {
    /// The key of the URL setting, for error messages.
    pub key: String,
    /// The URL, which begins with `http://` or `https://`. It may contain credentials or an API key.
    pub url: Secret,
    pub is_post: bool,
    /// The request headers, with names in lower case.
    pub headers: Vec<(String, Secret)>,
    /// The request parameters. Each value is fixed text or a placeholder.
    pub params: Vec<(String, Secret)>,
}

fn time_limit(setting: &Setting) -> Duration {
    let limit = milliseconds(setting);
    setting.require(!limit.is_zero(), "must be more than 0");
    limit
}

/// Reads the settings of one HTTP request. Returns `None` if no URL is set.
fn read_http_request([url, method, fields, pairs]: &[Setting; 4]) -> Option<HttpRequest> {
    let is_post = !method.has_value("get");
    let (headers, params) = (headers(fields, is_post), params(pairs));
    url.written?;
    Some(HttpRequest { key: url.key.clone(), url: Secret::new(http_url(url)), is_post, headers, params })
}

/// Headers that the node's HTTP client sets itself, and that users may not configure.
const OWN_HEADERS: [&str; 3] = ["content-length", "transfer-encoding", "connection"];

fn headers(fields: &Setting, is_post: bool) -> Vec<(String, Secret)> {
    let mut headers = Vec::new();
    for (field, setting) in fields.instances() {
        let name = field.to_ascii_lowercase().replacen('_', "-", 1);
        let value = secret(&setting);
        if OWN_HEADERS.contains(&name.as_str()) {
            setting.report_invalid("is set by the node");
        } else if name != "content-type" {
            headers.push((name, value));
        } else if is_post {
            let media_type = value.reveal().split(';').next().unwrap_or_default().trim();
            let is_known = ["application/x-www-form-urlencoded", "application/json"].contains(&media_type);
            setting.require(is_known, "must be application/x-www-form-urlencoded or application/json");
            headers.push((name, value));
        }
    }
    headers
}

/// Reads `name=value,name=value`.
fn params(setting: &Setting) -> Vec<(String, Secret)> {
    let mut params = Vec::new();
    for pair in string(setting).split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        match pair.split_once('=').filter(|(name, value)| !name.is_empty() && !value.is_empty()) {
            Some((name, value)) => params.push((name.to_owned(), Secret::new(value.to_owned()))),
            None => setting.report_invalid("must be a list of NAME=VALUE, separated by commas"),
        }
    }
    params
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "auth.http.enable_pipelining": Text = "100" => NoEffect("a connection has one request at a time; auth.http.pool_size sets their number");
};
