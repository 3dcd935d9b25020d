//! `etc/plugins/emqx_web_hook.conf`: sends events of clients and messages to a web server. The plugin checks the URL,
//! headers and rules, so that a mistake in them does not keep a node from starting.

use std::time::Duration;

use super::back_ends::server::BackEndTls;
use crate::reader::{Setting, bytes, choice_converter, duration, flag, optional, secret, string};
use crate::switches::EnabledList;
use crate::table::settings;
use crate::value::{self, Secret};

settings! {
    /// `web.hook.*`.
    #[derive(Debug, Clone)]
    pub struct WebHook(reader, plugins: &EnabledList) @ AtOnce {
        enabled: bool = plugins.is_on("emqx_web_hook");
        url: Secret = |[url, older]| secret(current_or_legacy(url, older)), {
            /// URL to which events are posted, with `http` or `https`.
            "web.hook.url": Text;
            /// Older name of `web.hook.url`.
            "web.hook.api.url": Text;
        };
        /// Header of each request. The first `_` of its name stands for `-`. The content type is always `application/json`.
        headers: Vec<(String, Secret)> = headers, ["web.hook.headers.$name": Text];
        encoding: PayloadEncoding = encoding, {
            /// Form of the field `payload`. Bytes that are not UTF-8 make a dead letter with `text`, and `plain` replaces them.
            "web.hook.body.encoding_of_payload_field": OneOf["text", "plain", "base62", "base64"] = "text";
            /// Older name of `web.hook.body.encoding_of_payload_field`.
            "web.hook.encode_payload": OneOf["text", "plain", "base62", "base64"];
        };
        tls: BackEndTls = |[ca, cert, key, verify, name, old_ca]| BackEndTls::read([ca.or_legacy(old_ca), cert, key, verify, name]), {
            /// Certificates of the authorities that may vouch for the web server. Without a file, those of the system count.
            "web.hook.ssl.cacertfile": Text;
            /// Certificate of the node, if the web server wants one.
            "web.hook.ssl.certfile": Text;
            /// Private key of this certificate.
            "web.hook.ssl.keyfile": Text;
            /// `true`: the certificate of the web server is checked.
            "web.hook.ssl.verify": Boolean = "true";
            /// Name that the certificate must have, if it is not the one in the URL. `disable`: any name.
            "web.hook.ssl.server_name_indication": Text;
            /// Older name of `web.hook.ssl.cacertfile`.
            "web.hook.ssl.cafile": Text;
        };
        /// Most connections to the web server. The events of one client keep their order.
        pool_size: usize = |it| value::number::<usize>(&string(it)).unwrap_or(0).max(1), ["web.hook.pool_size": Integer = "32"];
        /// Sends the requests of further clients on a connection before the answer has come.
        pipelining: bool = flag, ["web.hook.enable_pipelining": Boolean = "true"];
        /// Time for the web server to answer. A request without an answer is repeated.
        request_timeout: Duration = duration, ["web.hook.request_timeout": Duration = "5s"];
        /// Age at which a waiting event is given up.
        request_ttl: Option<Duration> = |it| (!it.has_value("infinity")).then(|| duration(it)),
            ["web.hook.request_ttl": DurationOr["infinity"] = "infinity"];
        /// With `at_least_once` a message is acknowledged when its event is on disk, and a full buffer refuses publishers. A line
        /// `web.hook.buffer_mode` makes `best_effort` the default.
        is_at_least_once: bool = |it| it.has_value("at_least_once") && (it.written.is_some() || reader.values.text("web.hook.buffer_mode").is_none()),
            ["web.hook.delivery": OneOf["best_effort", "at_least_once"] = "at_least_once"];
        /// Place of the waiting events with `best_effort`. With `disk` they outlive a crash of the node.
        is_on_disk: bool = |it| it.has_value("disk"), ["web.hook.buffer_mode": OneOf["memory", "disk"] = "disk"];
        /// Size of the buffer. Without a line it is a quarter of the smallest disk, or 256MB in memory.
        buffer_bytes_max: Option<u64> = optional(buffer_bytes), ["web.hook.max_buffer_bytes": ByteSize];
        /// The keys of the rules, with their JSON texts.
        rules: Vec<(String, String)> = |all| all.iter().flat_map(Setting::instances).map(|(_, it)| (it.key.clone(), string(&it))).collect(), {
            /// Posts a CONNECT, before its authentication: `{"action": "on_client_connect"}`.
            "web.hook.rule.client.connect.$name": Text;
            /// Posts the answer to a CONNECT, also a refusal: `{"action": "on_client_connack"}`.
            "web.hook.rule.client.connack.$name": Text;
            /// Posts a client that was accepted: `{"action": "on_client_connected"}`.
            "web.hook.rule.client.connected.$name": Text;
            /// Posts the end of a connection: `{"action": "on_client_disconnected"}`.
            "web.hook.rule.client.disconnected.$name": Text;
            /// Posts each allowed filter of a SUBSCRIBE: `{"action": "on_client_subscribe", "topic": "a/#"}`. The topic is optional.
            "web.hook.rule.client.subscribe.$name": Text;
            /// Posts each filter of an UNSUBSCRIBE: `{"action": "on_client_unsubscribe", "topic": "a/#"}`. The topic is optional.
            "web.hook.rule.client.unsubscribe.$name": Text;
            /// Posts a new or changed subscription: `{"action": "on_session_subscribed", "topic": "a/#"}`. The topic is optional.
            "web.hook.rule.session.subscribed.$name": Text;
            /// Posts the end of a subscription: `{"action": "on_session_unsubscribed", "topic": "a/#"}`. The topic is optional.
            "web.hook.rule.session.unsubscribed.$name": Text;
            /// Posts the end of a session: `{"action": "on_session_terminated"}`.
            "web.hook.rule.session.terminated.$name": Text;
            /// Posts a published message: `{"action": "on_message_publish", "topic": "a/#"}`. The topic is optional.
            "web.hook.rule.message.publish.$name": Text;
            /// Posts a message that was sent to a subscriber: `{"action": "on_message_delivered", "topic": "a/#"}`. The topic is optional.
            "web.hook.rule.message.delivered.$name": Text;
            /// Posts a message that a subscriber has acknowledged: `{"action": "on_message_acked", "topic": "a/#"}`. The topic is optional.
            "web.hook.rule.message.acked.$name": Text;
        };
    }
}

/// The encoding of a message payload in the JSON body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PayloadEncoding {
    Text,
    Plain,
    Base62,
    Base64,
}

/// Chooses between a setting's current and legacy key. A shipped value of the current key must not hide the legacy key.
fn current_or_legacy<'a>(present: &'a Setting<'a>, older: &'a Setting<'a>) -> &'a Setting<'a> {
    let is_own = present.written.is_some() && !present.reader.values.is_as_shipped(&present.key);
    if is_own { present } else { older.or_legacy(present) }
}

fn encoding([present, older]: &[Setting; 2]) -> PayloadEncoding {
    choice_converter([PayloadEncoding::Text, PayloadEncoding::Plain, PayloadEncoding::Base62, PayloadEncoding::Base64])(
        current_or_legacy(present, older),
    )
}

fn headers(names: &Setting) -> Vec<(String, Secret)> {
    names
        .instances()
        .iter()
        .map(|(name, value)| (name.to_ascii_lowercase().replacen('_', "-", 1), secret(value)))
        .collect()
}

fn buffer_bytes(setting: &Setting) -> u64 {
    let size = bytes(setting);
    setting.require(size >= 1 << 10, "must be at least 1KB");
    size
}
