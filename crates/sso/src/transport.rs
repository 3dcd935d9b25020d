//! Carries the requests of `openidconnect` over our HTTP client: with limits of time and size, and without redirects.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use config::{ClientTls, SingleSignOn};
use net::http::{Client, Request, Response};
use openidconnect::url::Url;
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};

/// Time limit for one request, with DNS, TLS and the body. A lost DNS query is repeated after 5 s.
const REQUEST_LIMIT: Duration = Duration::from_secs(8);
const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Transport {
    client: Client,
    /// The issuer, if it has no TLS. The settings allow that only on this host.
    plain_issuer: Option<Url>,
}

impl Transport {
    pub fn new(settings: &SingleSignOn) -> Result<Transport, String> {
        let files = ClientTls { cacertfile: settings.cacertfile.clone(), ..ClientTls::default() };
        let plain_issuer = Url::parse(&settings.issuer).ok().filter(|url| url.scheme() == "http");
        Ok(Transport { client: Client::new(&settings.issuer, &files)?.without_redirects(), plain_issuer })
    }

    /// Refuses an endpoint that would get secrets in plain text, or that is no web address.
    pub fn check_endpoint(&self, url: &Url) -> Result<(), String> {
        let is_beside_issuer = self.plain_issuer.as_ref().is_some_and(|issuer| issuer.host() == url.host());
        match url.scheme() {
            "https" => Ok(()),
            "http" if is_beside_issuer => Ok(()),
            _ => Err("it names an endpoint without https".to_owned()),
        }
    }

    /// Fetches a document with a person's access token.
    pub async fn fetch(&self, url: &Url, token: &str) -> Result<Vec<u8>, String> {
        self.check_endpoint(url)?;
        let request = self.client.get(url.as_str()).header("authorization", &format!("Bearer {token}"));
        send_once(request.header("accept", "application/json,application/jwt"))
            .await?
            .require_success()?
            .body(BODY_BYTES_MAX)
            .await
    }

    /// Returns the status and the JSON of the answer, also for the statuses by which OAuth refuses a request.
    pub async fn post_form(
        &self,
        url: &Url,
        basic: Option<&str>,
        form: String,
    ) -> Result<(u16, serde_json::Value), String> {
        self.check_endpoint(url)?;
        let mut request = self.client.post(url.as_str()).header("content-type", "application/x-www-form-urlencoded");
        if let Some(login) = basic {
            request = request.header("authorization", &format!("Basic {login}"));
        }
        let response = send_once(request.header("accept", "application/json").body(form)).await?;
        let status = response.status().as_u16();
        let response = if matches!(status, 400 | 401 | 403) { response } else { response.require_success()? };
        Ok((status, serde_json::from_slice(&response.body(BODY_BYTES_MAX).await?).unwrap_or_default()))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, String> {
        let (head, body) = request.into_parts();
        let url = Url::parse(&head.uri.to_string()).map_err(|why| why.to_string())?;
        self.check_endpoint(&url)?;
        let mut request = self.client.request(head.method, url.as_str());
        for (name, value) in &head.headers {
            request = request.header(name.as_str(), value.to_str().map_err(|why| why.to_string())?);
        }
        let response = send_once(request.body(body)).await?.require_success()?;
        let mut answer = HttpResponse::default();
        *answer.status_mut() = response.status();
        *answer.headers_mut() = response.headers().clone();
        *answer.body_mut() = response.body(BODY_BYTES_MAX).await?;
        Ok(answer)
    }
}

/// A code is valid once, so its request cannot be repeated if the server closes an idle connection.
async fn send_once(request: Request<'_>) -> Result<Response, String> {
    request.header("user-agent", "FlockMQ").header("connection", "close").timeout(REQUEST_LIMIT).send().await
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<HttpResponse>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move { self.send(request).await.map_err(io::Error::other) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_host_of_a_plain_issuer_needs_no_tls() {
        let plain =
            Transport::new(&SingleSignOn { issuer: "http://localhost:1".into(), ..SingleSignOn::default() }).unwrap();
        let urls = ["https://a.example/", "http://localhost:2/", "http://a.example/", "javascript:x"];
        let allowed = |transport: &Transport| urls.map(|url| transport.check_endpoint(&url.parse().unwrap()).is_ok());
        assert_eq!(allowed(&plain), [true, true, false, false]);
        assert_eq!(allowed(&Transport { plain_issuer: None, ..plain }), [true, false, false, false]);
    }
}
