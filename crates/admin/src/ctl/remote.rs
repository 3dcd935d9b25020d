//! The HTTP port of a node on another machine, for `flockmq --server`.

use std::path::PathBuf;
use std::time::Duration;

use config::ClientTls;
use hyper::{Method, StatusCode};
use net::http::{Client, Response};
use serde_json::Value;

use super::failure::{Failure, invalid_options};
use crate::http::preferences::{APPLIED, EXTENDED, PREFER};

/// Time limit for the first request, which shows whether the server can be reached.
const GREETING_LIMIT: Duration = Duration::from_secs(15);
const KEY_VARIABLE: &str = "FLOCKMQ_API_KEY";
const ERROR_BYTES_MAX: usize = 400;

pub(super) const SERVER_VARIABLE: &str = "FLOCKMQ_SERVER";

pub(crate) struct Server {
    /// Without a slash at its end.
    pub url: String,
    key: (String, String),
    files: ClientTls,
}

impl Server {
    /// Returns the server that the options or their variables name, or `None` for the node of this machine.
    pub fn chosen(given: &Value) -> Result<Option<Server>, Failure> {
        let [url, key, cacert] =
            [("server", SERVER_VARIABLE), ("api-key", "FLOCKMQ_API_KEY"), ("cacert", "FLOCKMQ_CACERT")].map(
                |(option, variable)| given[option].as_str().map(str::to_owned).or_else(|| std::env::var(variable).ok()),
            );
        let cacert = cacert.filter(|path| !path.is_empty()).map(Into::into);
        // An empty URL is refused too: an unset variable of a script must not select the node of this machine.
        url.map(|url| Server::new(&url, key.as_deref(), cacert).map_err(|why| invalid_options(&why))).transpose()
    }

    /// `key` is `ID:SECRET`. No message quotes it, or a URL that may have it.
    fn new(url: &str, key: Option<&str>, cacertfile: Option<PathBuf>) -> Result<Server, String> {
        let url = url.trim().trim_end_matches('/').trim_end_matches("/api/v4").to_owned();
        if !["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) || url.contains(['@', '?', '#']) {
            return Err("--server needs a URL without a login, such as https://mqtt.example.com:8081".to_owned());
        }
        let missing = "--server needs an API key as ID:SECRET, in the variable FLOCKMQ_API_KEY or after --api-key";
        let (id, secret) = key.and_then(|key| key.trim().split_once(':')).ok_or(missing)?;
        // The command line is the explicit form.
        if std::env::var(KEY_VARIABLE).ok().as_deref() == key {
            let advice =
                |fault| format!("the secret in {KEY_VARIABLE} {fault}; if it really is this text, use --api-key");
            management::manifest::secrets::check(secret).map_err(advice)?;
        }
        Ok(Server {
            url,
            key: (id.to_owned(), secret.to_owned()),
            files: ClientTls { cacertfile, ..ClientTls::default() },
        })
    }

    /// True if the key crosses a network without TLS.
    pub fn exposes_key(&self) -> bool {
        let host =
            self.url.parse::<hyper::Uri>().ok().and_then(|url| Some(url.host()?.trim_matches(['[', ']']).to_owned()));
        let is_local =
            |host: String| host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
        self.url.starts_with("http:") && !host.is_some_and(is_local)
    }

    /// An older node would take the same requests in another sense, so the first one only asks for the format.
    pub async fn connect(&self) -> Result<Client, Failure> {
        let client = Client::new(&self.url, &self.files).map_err(|why| Failure::new("bad_certificate", why))?;
        let client = client.without_redirects();
        let answer =
            self.request(&client, &Method::GET, "/api/v4/brokers/self", ("text/plain", ""), GREETING_LIMIT).await?;
        if answer.headers().get(APPLIED).is_none_or(|applied| applied != EXTENDED) {
            let why = format!("{} is no HTTP port of FlockMQ 0.6 or later; it answers {}", self.url, answer.status());
            return Err(Failure::new("not_supported", why));
        }
        if answer.status() == StatusCode::FORBIDDEN { Ok(client) } else { check(answer).await.map(|_| client) }
    }

    pub async fn send(
        &self,
        client: &Client,
        method: &Method,
        path: &str,
        body: (&str, &str),
        limit: Duration,
    ) -> Result<Response, Failure> {
        check(self.request(client, method, path, body, limit).await?).await
    }

    async fn request(
        &self,
        client: &Client,
        method: &Method,
        path: &str,
        (media_type, body): (&str, &str),
        limit: Duration,
    ) -> Result<Response, Failure> {
        let request =
            client.request(method.clone(), &format!("{}{path}", self.url)).basic_auth(&self.key.0, &self.key.1);
        let request = request.header(PREFER.as_str(), EXTENDED).header("content-type", media_type);
        let answer = request.body(body.to_owned()).timeout(limit).send().await;
        answer.map_err(|why| Failure::new("unreachable", format!("{} does not answer: {why}", self.url)))
    }
}

/// Turns the answers of the port's guards and of proxies, which are no JSON, into failures.
async fn check(answer: Response) -> Result<Response, Failure> {
    let is_json = answer.headers().get("content-type").is_some_and(|it| it == "application/json");
    let status = answer.status();
    if status.is_success() || is_json {
        return Ok(answer);
    }
    let text = String::from_utf8_lossy(&answer.body_prefix(ERROR_BYTES_MAX).await.unwrap_or_default()).into_owned();
    Err(match status {
        StatusCode::UNAUTHORIZED if text == "UNAUTHORIZED" => Failure::new(
            "unauthorized",
            "the API key is wrong, locked or expired, or this is the port of the dashboard",
        ),
        StatusCode::UNAUTHORIZED => Failure::new("unauthorized", text),
        StatusCode::TOO_MANY_REQUESTS => {
            Failure::new("too_many_requests", "there were too many requests or wrong keys")
        }
        StatusCode::FORBIDDEN => Failure::new("forbidden", text),
        StatusCode::NOT_FOUND => Failure::new("only_on_node", "the HTTP port does not offer this"),
        _ if text.starts_with('<') => Failure::new("http_error", format!("the server answers {status}")),
        _ => Failure::new("http_error", format!("the server answers {status}: {text}")),
    })
}
