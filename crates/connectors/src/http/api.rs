//! The HTTP interface of a database or an object store. Unlike a web hook, it explains an error in the body of its answer.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use config::BackEndTls;
use config::value::split_credentials;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{HOST, HeaderValue};
use hyper::{HeaderMap, Request, Uri};
use net::http::RetryAfterPause;
use url::{Position, Url, form_urlencoded};

use super::Client;
use crate::server::TimeLimits;

/// Maximum number of characters of a response that an error message quotes.
const QUOTE_MAX: usize = 300;
/// Minimum length of a secret that is masked in errors. A shorter secret would match parts of words, which would reveal it.
const SECRET_BYTES_MIN: usize = 4;

/// The connections to one server, and the headers of all its requests.
pub struct ApiClient {
    client: Client,
    /// The host name, with the port unless that is the default port.
    host: String,
    /// The base path of the URL, without a trailing slash.
    path: String,
    headers: HeaderMap,
    secrets: Vec<String>,
}

pub struct Reply {
    pub status: u16,
    pub body: String,
}

impl ApiClient {
    /// Prepares up to `size` connections. Credentials in the URL are sent by basic authentication. `limit` is the timeout of
    /// a request, including the connect.
    ///
    /// # Errors
    /// A URL or a certificate file that cannot be used. The text does not quote the URL.
    pub fn new(url: &str, tls: &BackEndTls, size: usize, limit: Duration) -> Result<ApiClient, String> {
        let url = Url::parse(url).map_err(|why| format!("the URL is not valid: {why}"))?;
        if !matches!(url.scheme(), "http" | "https") || url.query().is_some() || url.fragment().is_some() {
            return Err("the URL must begin with http:// or https://, and have no ? or #".into());
        }
        if limit.is_zero() {
            return Err("the timeout must be longer than 0".into());
        }
        let host = url[Position::BeforeHost..Position::AfterPort].to_owned();
        let (Ok(origin), Ok(header)) =
            (Uri::try_from(url.origin().ascii_serialization()), HeaderValue::from_str(&host))
        else {
            return Err("the URL has no valid host".into());
        };
        let client = Client::new(&origin, tls, TimeLimits { connect: limit, answer: limit }, size)?;
        let api = ApiClient {
            client: Client { needs_every_body: true, pause: Some(RetryAfterPause::default()), ..client },
            host,
            path: url.path().trim_end_matches('/').to_owned(),
            headers: HeaderMap::from_iter([(HOST, header)]),
            secrets: Vec::new(),
        };
        match split_credentials(&url[..Position::AfterPort]).1 {
            Some((name, password)) => api.with_basic_auth(&name, &password),
            None => Ok(api),
        }
    }

    /// Adds basic authentication, unless both texts are empty.
    pub fn with_basic_auth(self, name: &str, password: &str) -> Result<ApiClient, String> {
        if name.is_empty() && password.is_empty() {
            return Ok(self);
        }
        self.with_masked_secret(password)
            .with_authorization("Basic", &BASE64_STANDARD.encode(format!("{name}:{password}")))
    }

    pub fn with_authorization(mut self, scheme: &str, token: &str) -> Result<ApiClient, String> {
        let value = HeaderValue::try_from(format!("{scheme} {token}"));
        self.headers.insert("authorization", value.map_err(|_| "the token has a control character")?);
        Ok(self.with_masked_secret(token))
    }

    /// Masks a secret in the output of [`ApiClient::describe_error`], as a proxy may echo the request in its error page.
    pub fn with_masked_secret(mut self, secret: &str) -> ApiClient {
        if secret.len() >= SECRET_BYTES_MIN {
            self.secrets.extend([secret.to_owned(), form_urlencoded::byte_serialize(secret.as_bytes()).collect()]);
        }
        self
    }

    /// Makes one request. `target` is encoded, begins with a slash, and is added to the path of the URL.
    ///
    /// # Errors
    /// The reason why there is no answer. The connection is closed then, and the server may have executed the request.
    pub async fn send(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<Reply, String> {
        let (status, body) = self.send_for_bytes(method, target, headers, body).await?;
        Ok(Reply { status, body: String::from_utf8_lossy(&body).into_owned() })
    }

    /// Like [`ApiClient::send`], for an answer that is no text. Returns its status and its first 8 MiB.
    pub async fn send_for_bytes(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<(u16, Bytes), String> {
        let head = Request::builder().method(method).uri(format!("{}{target}", self.path));
        let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, *value));
        let mut request =
            head.body(Full::new(Bytes::from(body))).map_err(|why| format!("the request is not valid: {why}"))?;
        request.headers_mut().extend(self.headers.clone());
        let (status, body, _) =
            self.client.send(|| request.clone()).await.map_err(|why| format!("{} {why}", self.host))?;
        Ok((status.as_u16(), body))
    }

    /// Returns the cause for an error that the server has reported: one short line without secrets.
    pub fn describe_error(&self, status: u16, message: &str) -> String {
        let message =
            self.secrets.iter().fold(message.trim().to_owned(), |text, secret| text.replace(secret, "******"));
        let quote: String = message.chars().take(QUOTE_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect();
        format!("{} answers {status}{}{quote}", self.host, if quote.is_empty() { "" } else { ": " })
    }
}

/// Encodes the query of a URL.
pub fn encode_query(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api(url: &str) -> Result<ApiClient, String> {
        ApiClient::new(url, &BackEndTls::default(), 1, Duration::from_secs(1))
    }

    #[test]
    fn an_error_is_one_short_line_without_secrets() {
        let api = api("http://joe:s3cr%2Ft@db:1/").unwrap();
        let echo = format!("s3cr/t\n?p=s3cr%2Ft {}", api.headers["authorization"].to_str().unwrap());
        assert_eq!(api.describe_error(502, &echo), "db:1 answers 502: ****** ?p=****** Basic ******");
        assert!(api.describe_error(500, &"x".repeat(9_000)).len() < 2 * QUOTE_MAX);
    }

    #[test]
    fn a_wrong_url_is_not_quoted() {
        for url in ["secret", "secret:8123", "ftp://secret", "http://db/?secret"] {
            assert!(!api(url).err().unwrap().contains("secret"), "{url}");
        }
    }
}
