//! Bodies that may not fit into memory: a request goes to a temporary file, and an answer is read while it is sent.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request as HttpRequest;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http_body_util::BodyExt;
use management::refusal::run_blocking;
use management::transfer::failed;
use management::transfer::spool::{CHUNK_BYTES, Source, Spool, read_up_to};
use management::{Admin, Result};

/// Time limit for each further piece of a request's body.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

/// The size of the pieces of an answer before they are encoded, in bytes. Base64 needs a multiple of three.
const PIECE_BYTES: usize = 3 << 16;

/// The body of a request that has more than [`CHUNK_BYTES`].
#[derive(Debug, Clone)]
pub(crate) struct LargeBody(pub Arc<File>);

/// True for the routes of both APIs that take an export. Only administrators reach them.
fn takes_export(method: &Method, route: &str) -> bool {
    let route = route.trim_start_matches("/api/v4/");
    method == Method::POST && ["data/import", "data/tenants/{name}/import", "data/file", "data/files"].contains(&route)
}

/// Receives the body of a request that may have an export. A large one becomes a [`LargeBody`], and leaves the body empty.
pub(crate) async fn receive(
    admin: &Admin,
    route: &str,
    http: &mut HttpRequest,
) -> std::result::Result<(), (StatusCode, String)> {
    if !takes_export(http.method(), route) {
        return Ok(());
    }
    let (mut body, mut bytes, mut spool) = (std::mem::take(http.body_mut()), Vec::new(), None);
    let unstored = |why: String| (StatusCode::INSUFFICIENT_STORAGE, format!("the body cannot be stored: {why}"));
    loop {
        let late = |_| (StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time".to_owned());
        let frame = tokio::time::timeout(PIECE_TIMEOUT, body.frame()).await.map_err(late)?.transpose();
        let frame = frame.map_err(|_| (StatusCode::BAD_REQUEST, "the body is incomplete".to_owned()))?;
        bytes.extend_from_slice(frame.as_ref().and_then(|it| it.data_ref()).map_or(&[], |data| data));
        if bytes.len() > CHUNK_BYTES || (frame.is_none() && spool.is_some()) {
            let (dir, open, piece) =
                (admin.transfer.exports.data_dir.clone(), spool.take(), std::mem::take(&mut bytes));
            let append = move || {
                let mut spool = open.map_or_else(|| Spool::new(&dir), Ok)?;
                spool.write_all(&piece).and_then(|()| spool.flush()).map(|()| spool)
            };
            let written = run_blocking(append).await.map_err(|it| unstored(it.message))?;
            spool = Some(written.map_err(|error| unstored(error.to_string()))?);
        }
        if frame.is_none() {
            break;
        }
    }
    if let Some(spool) = spool {
        http.extensions_mut().insert(LargeBody(Arc::new(spool.finish().map_err(|error| unstored(error.to_string()))?)));
    }
    *http.body_mut() = bytes.into();
    Ok(())
}

/// The form in which an answer has a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Raw,
    /// The content of a JSON text.
    Escaped,
    Base64,
}

impl Encoding {
    /// Returns the next piece. It is empty at the end.
    fn next(self, file: &mut Source) -> io::Result<Vec<u8>> {
        let mut bytes = read_up_to(file, PIECE_BYTES)?;
        match self {
            Encoding::Raw => Ok(bytes),
            Encoding::Base64 => Ok(BASE64_STANDARD.encode(bytes).into_bytes()),
            Encoding::Escaped => {
                while str::from_utf8(&bytes).is_err_and(|cut| cut.error_len().is_none())
                    && file.take(1).read_to_end(&mut bytes)? > 0
                {}
                let quoted = serde_json::to_vec(str::from_utf8(&bytes).map_err(io::Error::other)?)?;
                Ok(quoted[1..quoted.len() - 1].to_vec())
            }
        }
    }

    fn length(self, file: &mut Source) -> io::Result<u64> {
        let mut length = if self == Encoding::Raw { file.seek(SeekFrom::End(0))? } else { 0 };
        while let count @ 1.. = self.next(file)?.len() {
            length += count as u64;
        }
        file.rewind().map(|()| length)
    }
}

/// Returns an answer with a file between two texts. It has its length, so that the client notices a download that breaks off.
pub(crate) async fn send(mut file: Source, encoding: Encoding, [before, after]: [String; 2]) -> Result<Response> {
    let (length, file) =
        run_blocking(move || encoding.length(&mut file).map(|it| (it, file))).await?.map_err(failed)?;
    let length = length + (before.len() + after.len()) as u64;
    let pieces = futures_util::stream::try_unfold(file, move |mut file| async move {
        let next = run_blocking(move || encoding.next(&mut file).map(|it| (!it.is_empty()).then_some((it, file))));
        next.await.map_err(|it| io::Error::other(it.message))?
    });
    let [before, after] = [before, after].map(|text| futures_util::stream::iter([Ok(text.into_bytes())]));
    let body = Body::from_stream(futures_util::StreamExt::chain(futures_util::StreamExt::chain(before, pieces), after));
    let (media_type, disposition) = match encoding {
        Encoding::Raw => ("application/octet-stream", Some([(CONTENT_DISPOSITION, "attachment")])),
        _ => ("application/json", None),
    };
    Ok(([(CONTENT_TYPE, media_type), (CONTENT_LENGTH, &length.to_string())], disposition, body).into_response())
}
