//! Unary gRPC calls, each on its own connection. HTTP/2 is from hyper, the message format from prost.

use std::sync::Arc;
use std::time::Duration;

use config::ClientTls;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderMap, TE};
use hyper::{Method, Request, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use net::dial::{self, AsyncStream};
use net::http;
use net::tls::outbound::OutboundTls;
use prost::Message;
use tokio::time::timeout;

/// Default port of etcd.
const PORT: u16 = 2379;
/// Bytes before each message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// Reason why a call failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The server cannot be reached, or does not speak gRPC.
    Unreached(String),
    /// The server refused the call with this status code and text.
    Refused(u32, String),
}

/// Calls `method`, such as `etcdserverpb.KV/Range`.
pub(super) async fn call<A: Message + Default>(
    server: &str,
    ssl: &ClientTls,
    method: &str,
    token: Option<&str>,
    message: &impl Message,
    limit: Duration,
) -> Result<A, Failure> {
    let exchange = async {
        let uri: Uri = format!("{server}/{method}").parse().map_err(|_| unreached("it is no address"))?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(PORT);
        let tcp = dial::connect(host, port, 0).await.map_err(Failure::Unreached)?;
        let mut request = Request::builder().method(Method::POST).uri(&uri);
        request = request.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
        if let Some(token) = token {
            request = request.header("token", token);
        }
        let request = request.body(Full::new(frame(message))).map_err(|why| unreached(&why))?;
        if uri.scheme_str() != Some("https") {
            return send(Box::new(tcp), request).await;
        }
        let mut tls = OutboundTls::strict(ssl).map_err(Failure::Unreached)?;
        Arc::make_mut(&mut tls.config).alpn_protocols = vec![b"h2".to_vec()];
        let name = tls.server_name(host).map_err(Failure::Unreached)?;
        send(tls.connect(name, tcp).await.map_err(Failure::Unreached)?, request).await
    };
    let answer = timeout(limit, exchange).await.map_err(|_| unreached("no answer in time"))??;
    let message = answer.get(PREFIX_BYTES..).ok_or_else(|| unreached("the answer is empty"))?;
    A::decode(message).map_err(|why| unreached(&why))
}

/// Sends the request, and returns the answer with its prefix.
async fn send(io: Box<dyn AsyncStream>, request: Request<Full<Bytes>>) -> Result<Bytes, Failure> {
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(io))
            .await
            .map_err(|why| unreached(&why))?;
    // This task ends when the sender is dropped.
    tokio::spawn(connection);
    let answer = sender.send_request(request).await.map_err(|why| unreached(&why))?;
    // A refusal without a body has its status in the headers.
    let early = status(answer.headers());
    let http_status = answer.status();
    let body = Limited::new(answer.into_body(), http::BODY_BYTES_MAX).collect();
    let body = body.await.map_err(|why| unreached(&why))?;
    match early.or_else(|| body.trailers().and_then(status)) {
        Some((0, _)) => Ok(body.to_bytes()),
        Some((code, words)) => Err(Failure::Refused(code, words)),
        None => Err(unreached(&format!("it speaks no gRPC: {http_status}"))),
    }
}

fn frame(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    let length = u32::try_from(message.len()).expect("requests are short");
    [&[0], length.to_be_bytes().as_slice(), &message].concat().into()
}

fn status(headers: &HeaderMap) -> Option<(u32, String)> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse().ok()?;
    let words = headers.get("grpc-message").and_then(|words| words.to_str().ok());
    Some((code, words.unwrap_or_default().to_owned()))
}

fn unreached(why: &(impl ToString + ?Sized)) -> Failure {
    Failure::Unreached(why.to_string())
}
