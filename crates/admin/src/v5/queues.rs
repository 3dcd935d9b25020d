//! The queued and in-flight messages of a client. A stored message has no user name, and no time of its insertion.

use axum::http::StatusCode;
use broker::queue_view::QueueName;
use management::Admin;
use management::queue_view::message::{PayloadEncoding, QueuedMessage};
use serde_json::json;

use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::queues::page::PageRequest;
use crate::api::queues::shared_group;

pub(super) const ROUTES: &[Route] = route_table! {
    GET "clients/{clientid}/mqueue_messages" [Tenants] Viewer of_client(QueueName::Queued), "Lists the queued messages of a client. Parameters: position, limit, payload, max_payload_bytes.";
    GET "clients/{clientid}/inflight_messages" [Tenants] Viewer of_client(QueueName::Inflight), "Lists the messages that a client has not acknowledged, with the same parameters.";
    GET "shared/{filter}/mqueue_messages" [Tenants] Viewer of_group, "Lists the backlog of a shared group in the same way. EMQX 5 lacks this route.";
};

async fn of_client(admin: &Admin, queue: fn(String) -> QueueName, request: Request) -> Result<Reply> {
    list(admin, queue(request.namespace.qualify(&request.path_part("clientid"))), request).await
}

async fn of_group(admin: &Admin, request: Request) -> Result<Reply> {
    list(admin, shared_group(&request.namespace, &request.path_part("filter"))?, request).await
}

async fn list(admin: &Admin, queue: QueueName, request: Request) -> Result<Reply> {
    let invalid = |message: &str| Error::new(StatusCode::BAD_REQUEST, "INVALID_PARAMETER", message);
    let wanted = PageRequest::parse(&request.namespace, |name| request.query(name))
        .map_err(|it| if it.message.starts_with("position") { invalid(&it.message) } else { it.into() })?;
    let has_priorities = !matches!(queue, QueueName::Inflight(_));
    let page = wanted.read(admin, queue).await?;
    if request.query("payload") == Some("plain") && page.messages.iter().any(|it| it.encoding != PayloadEncoding::Plain)
    {
        return Err(invalid("a payload is not UTF-8: use payload=base64"));
    }
    let shown = |message: QueuedMessage| {
        let mut json = json!({
            "msgid": message.msgid,
            "topic": message.topic,
            "qos": message.qos,
            "publish_at": message.publish_at,
            "from_clientid": message.from_clientid,
            "from_username": "",
            "inserted_at": format!("{}000000", message.publish_at),
        });
        if has_priorities {
            let priority = message.mqueue_priority;
            json["mqueue_priority"] = if priority == u32::MAX { "infinity".into() } else { priority.into() };
        }
        if let Some(payload) = message.payload {
            json["payload"] = payload.into();
        }
        json
    };
    let data = Vec::from_iter(page.messages.into_iter().map(shown));
    let reply = Reply::ok(&json!({"data": data, "meta": {"start": page.start, "position": page.position}}))?;
    Ok(reply.with_placeholder("from_username"))
}
