//! Whole backups: an archive of the running cluster, and the state of the continuous backup.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse;
use futures_util::stream::poll_fn;
use management::Admin;
use management::backup::continuous::{self, BackupStatus};
use management::backup::run;
use tokio::sync::mpsc;

use crate::rest::answer::TOTAL_HEADER;
use crate::rest::errors::emqx4_response;
use crate::rest::schema::ZstdArchive;
use crate::rest::{Answer, Done, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/backup" status, "Returns the lag of the continuous backup, and the times that it can restore." -> BackupStatus;
    GET "/api/v4/backup/archive" archive, "Streams a whole backup of the running cluster, with its sessions, queues and streams. It is not encrypted." -> ZstdArchive;
    POST "/api/v4/backup/resume" resume, "Starts the sinks, sources, bridges and backups of a restored cluster." -> Done;
};

async fn status(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&continuous::status(admin).await)
}

async fn archive(admin: &Arc<Admin>, _: Request) -> Result<Answer> {
    if let Err(why) = run::check(admin).await {
        // With the usual status 200, a program would save the refusal as the backup.
        return Ok(Answer::File(
            (StatusCode::SERVICE_UNAVAILABLE, emqx4_response(&Refusal::no_quorum(why), false)).into_response(),
        ));
    }
    let ((objects, mut received), admin) = (mpsc::channel(1), admin.clone());
    platform::task::spawn(async move {
        match run::write_archive(admin, &objects).await {
            Ok(()) => _ = objects.send(Vec::new()).await,
            Err(reason) => tracing::warn!(reason, "a backup was not completed"),
        }
    });
    // The body ends well only with an empty object. Any other end of its writer breaks the HTTP transfer.
    let piece = |next: Option<Vec<u8>>| match next {
        Some(object) => (!object.is_empty()).then_some(Ok(object)),
        None => Some(Err(io::Error::from(io::ErrorKind::UnexpectedEof))),
    };
    let body = Body::from_stream(poll_fn(move |cx| received.poll_recv(cx).map(piece)));
    let time = platform::format::local_time(platform::Clock::epoch().0).replace([' ', ':'], "-");
    let name = format!("attachment; filename=\"flockmq-{time}.tar.zst\"");
    let headers = [(CONTENT_TYPE, "application/zstd"), (CONTENT_DISPOSITION, &*name)];
    Ok(Answer::File((headers, [(TOTAL_HEADER, "0"), ("x-accel-buffering", "no")], body).into_response()))
}

async fn resume(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::ok_if(management::backup::resume(admin).await, Refusal::failed("the disk of this node is stuck"))
}
