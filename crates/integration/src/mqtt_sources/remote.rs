//! The persistent session of a source at a remote broker. Only the node that is elected as active connects to it.

use std::sync::Arc;

use config::value::Secret;
use connectors::Server;
use connectors::mqtt::{BridgeOptions, Client, Options};
use mqtt::Version;
use parking_lot::Mutex;

use crate::environment::Environment;
use crate::form::{Field, FieldKind, Params};
use crate::link::Link;
use crate::link::target::{Address, INFLIGHT_DEFAULT, with_random_suffix};
use crate::source::SourceChannel;

#[rustfmt::skip]
pub(super) mod fields {
    use super::{Field, FieldKind};

    pub const ADDRESS: Field = Field::new("address", FieldKind::Text, ["Address", "地址"],
        ["HOST:PORT of the other broker.", "对端服务器的 HOST:PORT。"]).required();
    pub const USERNAME: Field = Field::new("username", FieldKind::Text, ["User name", "用户名"],
        ["The login at the other broker.", "登录对端服务器的用户名。"]).default("");
    pub const PASSWORD: Field = Field::new("password", FieldKind::Password, ["Password", "密码"],
        ["The password of that login.", "该用户的密码。"]).default("");
    pub const SSL: Field = Field::new("ssl", FieldKind::Flag, ["TLS", "TLS"],
        ["Connects with TLS 1.2 or 1.3.", "使用 TLS 1.2 或 1.3 连接。"]).default("false");
    pub const KEEPALIVE: Field = Field::new("keepalive", FieldKind::Duration, ["Keep-alive", "保活时间"],
        ["The keep-alive of the connection.", "连接的保活时间。"]).default("15s");
    pub const RECONNECT_INTERVAL: Field = Field::new("reconnect_interval", FieldKind::Duration, ["Reconnect interval", "重连间隔"],
        ["The longest pause between attempts to connect; at most 5s unless the login is refused.",
         "两次连接尝试之间的最长间隔；除非登录被拒绝，否则最多 5s。"]).default("30s");
    pub const SESSION_EXPIRY: Field = Field::new("session_expiry", FieldKind::Duration, ["Session expiry", "会话过期时间"],
        ["The other broker keeps messages for so long without a connection. Only for MQTT 5.0.",
         "没有连接时，对端服务器保留消息的时长。仅适用于 MQTT 5.0。"]).default("7d").advanced();
}

pub(super) struct RemoteSession {
    /// The key that identifies the remote broker. See [`Address::key`].
    pub broker: u64,
    pub server: Server,
    pub options: Options,
    state: Mutex<State>,
}

#[derive(Clone)]
enum State {
    NotRunning,
    Inactive,
    Active(Arc<Link>),
}

impl RemoteSession {
    pub fn new(
        config: &Params,
        environment: &Environment,
        version: Version,
        client_id: String,
    ) -> Result<RemoteSession, String> {
        let address = Address::parse(config.text("address"))?;
        let tls = config.flag("ssl").then(|| environment.tls(config)).transpose()?;
        let options = Options {
            version,
            client_id,
            username: config.text("username").to_owned(),
            password: Secret::new(config.text("password").to_owned()),
            clean_start: config.flag("clean_start"),
            session_expiry: config.duration("session_expiry"),
            is_source: true,
            bridge_mode: false,
            keep_alive: config.duration("keepalive"),
            inflight_max: INFLIGHT_DEFAULT,
            reconnect_max: config.duration("reconnect_interval"),
            bridge: BridgeOptions::default(),
        };
        Options { client_id: with_random_suffix(&options.client_id), ..options.clone() }.check()?;
        if options.session_expiry.as_secs() < 60 {
            return Err("session_expiry must be at least 1m, so that another node can go on".into());
        }
        let server = address.server_settings(tls, Default::default())?;
        Ok(RemoteSession { broker: address.key(), server, options, state: Mutex::new(State::NotRunning) })
    }

    /// Has the link that `open` returns whenever this node is the active node of the source, until the source stops.
    pub async fn run<F: Future<Output = Link>>(&self, channel: &SourceChannel, open: impl Fn() -> F) {
        let open = &open;
        let follow = |is_active| async move {
            if is_active {
                return self.enter(State::Active(Arc::new(open().await))).await;
            }
            self.enter(State::Inactive).await;
            channel.request_health_check();
        };
        follow(false).await;
        channel.stand_for_election(follow).await;
        self.enter(State::NotRunning).await;
    }

    async fn enter(&self, next: State) {
        let before = std::mem::replace(&mut *self.state.lock(), next);
        if let State::Active(link) = before {
            link.close().await;
        }
    }

    pub async fn check(&self) -> Result<(), String> {
        let state = self.state.lock().clone();
        match state {
            State::Active(link) => {
                link.client.wait_connected().await?;
                link.client.status().borrow().error().map_or(Ok(()), Err)
            }
            State::Inactive => Ok(()),
            // Tests with a random client id, because the real id would take over the session from the active node.
            State::NotRunning => {
                let client_id = with_random_suffix(&self.options.client_id);
                let options = Options { client_id, clean_start: true, ..self.options.clone() };
                Client::new(self.server.clone(), options, None).check_connection().await
            }
        }
    }
}
