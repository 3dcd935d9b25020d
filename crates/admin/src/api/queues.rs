//! The messages that wait for a client or a shared group.

pub mod page;
pub mod save;

use std::sync::Arc;

use broker::queue_view::QueueName;
use broker::routing::routes::split_shared_filter;
use management::Admin;
use management::queue_view::message::MessageFormat;
use management::queue_view::reader::{QueueReader, QueueSize};
use management::queue_view::removal;

use crate::api::queues::page::{PARAMETERS, PageRequest, QueuePage};
use crate::rest::answer::Done;
use crate::rest::schema::JsonLines;
use crate::rest::{Answer, Endpoint, Namespace, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/clients/{clientid}/mqueue" [Tenants] size, "Returns the size and the limits of a client's queue, and the age of its oldest message." -> QueueSize;
    GET "/api/v4/clients/{clientid}/mqueue_messages" [Tenants] queued, "Lists the queued messages of a client, and consumes none. `position` is that of the previous page." -> QueuePage where PARAMETERS;
    GET "/api/v4/clients/{clientid}/inflight_messages" [Tenants] inflight, "Lists the messages that a client has not acknowledged." -> QueuePage where PARAMETERS;
    DELETE "/api/v4/clients/{clientid}/inflight_messages/{msgid}" [Tenants] remove, "Gives up a message that a client does not acknowledge. The alarm `consumer_stalled` has its `msgid`." -> Done;
    GET "/api/v4/clients/{clientid}/mqueue_download" [Tenants] download, "Streams the in-flight and queued messages of a client as JSON Lines." -> JsonLines where ["payload"];
    GET "/api/v4/shared/{filter}/mqueue" [Tenants] size, "Returns the size of the backlog of a shared group, such as `$share/workers/jobs`." -> QueueSize;
    GET "/api/v4/shared/{filter}/mqueue_messages" [Tenants] queued, "Lists the backlog of a shared group." -> QueuePage where PARAMETERS;
    GET "/api/v4/shared/{filter}/mqueue_download" [Tenants] download, "Streams the backlog of a shared group as JSON Lines." -> JsonLines where ["payload"];
};

pub fn shared_group(namespace: &Namespace, filter: &str) -> Result<QueueName> {
    split_shared_filter(filter)
        .map(|_| QueueName::Shared(namespace.qualify_filter(filter)))
        .ok_or_else(|| Refusal::bad_parameter("a shared group is $share/GROUP/FILTER or $queue/FILTER"))
}

fn queue_of(request: &Request) -> Result<QueueName> {
    match request.optional_path_part("filter") {
        Some(filter) => shared_group(&request.namespace, &filter),
        None => Ok(QueueName::Queued(request.client_id())),
    }
}

async fn size(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&QueueReader::open(admin, &request.namespace, queue_of(&request)?).await?.size())
}

async fn queued(admin: &Admin, request: Request) -> Result<Answer> {
    page(admin, queue_of(&request)?, request).await
}

async fn inflight(admin: &Admin, request: Request) -> Result<Answer> {
    page(admin, QueueName::Inflight(request.client_id()), request).await
}

async fn page(admin: &Admin, queue: QueueName, request: Request) -> Result<Answer> {
    if request.query("_page").is_some_and(|number| number != "1") {
        return Err(Refusal::bad_parameter("a queue has no page numbers: pass the position of the previous answer"));
    }
    let wanted = PageRequest::parse(&request.namespace, |name| request.query(name))?;
    Answer::data(&wanted.read(admin, queue).await?)
}

async fn download(admin: &Arc<Admin>, request: Request) -> Result<Answer> {
    save::start(admin, queue_of(&request)?, MessageFormat::new(&request.namespace, request.query("payload"))?).await
}

async fn remove(admin: &Admin, request: Request) -> Result<Answer> {
    removal::remove_inflight(admin, &request.client_id(), &request.path_part("msgid")).await?;
    Answer::ok()
}
