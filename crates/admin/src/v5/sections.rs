//! Single sections of the settings as JSON. A change is a layer of the configuration, as in `configs.rs`.

use emqx5::Overlay;
use management::Admin;
use serde_json::{Map, Value, json};

use super::configs::apply_json;
use super::rules::documents::merge;
use super::{Error, Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "configs/global_zone" Viewer show(Section::GlobalZone), "Returns `mqtt` and the other settings that all zones inherit.";
    PUT "configs/global_zone" Administrator replace(Section::GlobalZone), "Replaces the sections that the body has. Their other keys get the defaults.";
    GET "mqtt/retainer" Viewer show(Section::Retainer), "Returns the settings of retained messages.";
    PUT "mqtt/retainer" Administrator replace(Section::Retainer), "Replaces the settings of retained messages.";
    GET "mqtt/auto_subscribe" Viewer show(Section::AutoSubscribe), "Lists the subscriptions that each client gets.";
    PUT "mqtt/auto_subscribe" Administrator replace(Section::AutoSubscribe), "Replaces that list of subscriptions.";
    GET "mqtt/topic_rewrite" Viewer show(Section::Rewrite), "Lists the rules that rewrite topics.";
    PUT "mqtt/topic_rewrite" Administrator replace(Section::Rewrite), "Replaces that list of rules.";
};

#[derive(Clone, Copy)]
enum Section {
    GlobalZone,
    Retainer,
    AutoSubscribe,
    Rewrite,
}

impl Section {
    /// Returns the values in force. Keys without an effect have the value that describes this broker.
    fn read(self, admin: &Admin) -> Value {
        let mut all = Value::from(emqx5::to_document(&admin.node.settings()));
        match self {
            Section::GlobalZone => {
                all["mqtt"]["message_expiry_interval"] = "infinity".into();
                all["mqtt"]["shared_subscription_initial_sticky_pick"] = "random".into();
                let is_durable = admin.node.settings().effective_value("mqtt.session_durability") != Some("memory");
                json!({
                    "mqtt": all["mqtt"],
                    "flapping_detect": all["flapping_detect"],
                    "durable_sessions": {"enable": is_durable},
                    "force_gc": {"enable": false},
                    "force_shutdown": {"enable": false},
                })
            }
            Section::Retainer => {
                let mut retainer = json!({
                    "allow_never_expire": true,
                    "backend": {"enable": true, "type": "built_in_database", "storage_type": "disc", "index_specs": []},
                    "delivery_rate": "infinity",
                    "max_publish_rate": "infinity",
                    "msg_clear_interval": "0s",
                    "msg_expiry_interval_override": "disabled",
                });
                merge(&mut retainer, all["retainer"].take());
                retainer
            }
            Section::AutoSubscribe => all["auto_subscribe"]["topics"].take(),
            Section::Rewrite => all["rewrite"].take(),
        }
    }
}

async fn show(admin: &Admin, section: Section, _: Request) -> Result<Reply> {
    Reply::ok(&section.read(admin))
}

async fn replace(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let layer = match section {
        Section::GlobalZone => {
            let (body, known): (Map<String, Value>, _) = (request.body()?, section.read(admin));
            if let Some(name) = body.keys().find(|name| known.get(name).is_none()) {
                return Err(Error::bad_request(format!("the global zone has no section {name}")));
            }
            body.into()
        }
        Section::Retainer => json!({"retainer": request.body::<Map<String, Value>>()?}),
        Section::AutoSubscribe => json!({"auto_subscribe": {"topics": request.body::<Vec<Value>>()?}}),
        Section::Rewrite => json!({"rewrite": request.body::<Vec<Value>>()?}),
    };
    apply_json(admin, &request, &layer, Overlay::Replace).await?;
    Reply::ok(&section.read(admin))
}
