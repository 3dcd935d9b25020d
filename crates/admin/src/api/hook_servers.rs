//! The hook servers of this node (`emqx_exhook`).

use integration::exhook::HookServerStatus;
use management::Admin;

use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/exhooks" list, "Lists the hook servers of this node with their hooks, calls and errors." -> Vec<HookServerStatus>;
    PUT "/api/v4/exhooks/{name}/enable" enable, "Enables a hook server on this node, and tries to load it." -> HookServerStatus;
    PUT "/api/v4/exhooks/{name}/disable" disable, "Disables a hook server on this node, until the plugin is loaded again." -> HookServerStatus;
};

async fn list(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&servers(admin)?)
}

async fn enable(admin: &Admin, request: Request) -> Result<Answer> {
    admin.integration.exhook.enable(find_server(admin, &request)?.name).await;
    Answer::data(&find_server(admin, &request)?)
}

async fn disable(admin: &Admin, request: Request) -> Result<Answer> {
    admin.integration.exhook.disable(find_server(admin, &request)?.name).await;
    Answer::data(&find_server(admin, &request)?)
}

fn servers(admin: &Admin) -> Result<Vec<HookServerStatus>> {
    let text = "the plugin is off: run `flockmq plugins load emqx_exhook` first";
    admin.integration.exhook.status().ok_or_else(|| Refusal::new(Code::Unknown, "not_started", text))
}

fn find_server(admin: &Admin, request: &Request) -> Result<HookServerStatus> {
    let name = request.path_part("name");
    let found = servers(admin)?.into_iter().find(|server| server.name == name);
    found.ok_or_else(|| Refusal::not_found(format!("the settings have no hook server {name}")))
}
