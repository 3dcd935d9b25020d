//! Gateways for other protocols. This version accepts their settings and ignores them.

use crate::table::{Row, rows};

/// `etc/plugins/emqx_coap.conf`.
pub(crate) const COAP: &[Row] = rows! {
    "coap.bind.udp.$number": Address = "0.0.0.0:5683";
    "coap.enable_stats": Flag;
    "coap.bind.dtls.$number": Address = "0.0.0.0:5684";
    "coap.dtls.keyfile": Text;
    "coap.dtls.certfile": Text;
    "coap.dtls.verify": OneOf["verify_none", "verify_peer"] = "verify_none";
    "coap.dtls.cacertfile": Text;
    "coap.dtls.fail_if_no_peer_cert": Boolean;
    "coap.dtls.ciphers": Text;
};

/// `etc/plugins/emqx_exproto.conf`.
pub(crate) const EXPROTO: &[Row] = rows! {
    "exproto.server.http.port": Integer;
    "exproto.server.https.port": Integer;
    "exproto.server.https.cacertfile": Text;
    "exproto.server.https.certfile": Text;
    "exproto.server.https.keyfile": Text;
    "exproto.listener.$proto": Text;
    "exproto.listener.$proto.connection_handler_url": Text;
    "exproto.listener.$proto.connection_handler_certfile": Text;
    "exproto.listener.$proto.connection_handler_cacertfile": Text;
    "exproto.listener.$proto.connection_handler_keyfile": Text;
    "exproto.listener.$proto.acceptors": Integer = "8";
    "exproto.listener.$proto.max_connections": Integer = "1024";
    "exproto.listener.$proto.max_conn_rate": Integer;
    "exproto.listener.$proto.active_n": Integer = "100";
    "exproto.listener.$proto.idle_timeout": Duration = "30s";
    "exproto.listener.$proto.access.$id": Text;
    "exproto.listener.$proto.proxy_protocol": Flag;
    "exproto.listener.$proto.proxy_protocol_timeout": Duration;
    "exproto.listener.$proto.backlog": Integer = "1024";
    "exproto.listener.$proto.send_timeout": Duration = "15s";
    "exproto.listener.$proto.send_timeout_close": Flag = "on";
    "exproto.listener.$proto.recbuf": ByteSize;
    "exproto.listener.$proto.sndbuf": ByteSize;
    "exproto.listener.$proto.buffer": ByteSize;
    "exproto.listener.$proto.tune_buffer": Flag;
    "exproto.listener.$proto.nodelay": Boolean;
    "exproto.listener.$proto.reuseaddr": Boolean;
    "exproto.listener.$proto.tls_versions": Text;
    "exproto.listener.$proto.ciphers": Text;
    "exproto.listener.$proto.psk_ciphers": Text;
    "exproto.listener.$proto.dhfile": Text;
    "exproto.listener.$proto.keyfile": Text;
    "exproto.listener.$proto.certfile": Text;
    "exproto.listener.$proto.cacertfile": Text;
    "exproto.listener.$proto.verify": Atom;
    "exproto.listener.$proto.fail_if_no_peer_cert": Boolean;
    "exproto.listener.$proto.secure_renegotiate": Flag;
    "exproto.listener.$proto.reuse_sessions": Flag = "on";
    "exproto.listener.$proto.honor_cipher_order": Flag;
};

/// `etc/plugins/emqx_lwm2m.conf`.
pub(crate) const LWM2M: &[Row] = rows! {
    "lwm2m.bind.udp.$number": Address = "0.0.0.0:5683";
    "lwm2m.bind.dtls.$number": Address = "0.0.0.0:5684";
    "lwm2m.lifetime_min": Seconds;
    "lwm2m.lifetime_max": Seconds = "315360000s";
    "lwm2m.qmode_time_window": Integer = "0";
    "lwm2m.auto_observe": Text = "off";
    "lwm2m.lb": Atom = "undefined";
    "lwm2m.opts.$name": ByteSize;
    "lwm2m.mountpoint": Text;
    "lwm2m.topics.command": Text = "lwm2m/%e/dn/#";
    "lwm2m.topics.response": Text = "lwm2m/%e/up/resp";
    "lwm2m.topics.notify": Text = "lwm2m/%e/up/notify";
    "lwm2m.topics.register": Text = "lwm2m/%e/up/resp";
    "lwm2m.topics.update": Text = "lwm2m/%e/up/resp";
    "lwm2m.update_msg_publish_condition": OneOf["contains_object_list", "always"] = "contains_object_list";
    "lwm2m.xml_dir": Text;
    "lwm2m.keyfile": Text;
    "lwm2m.certfile": Text;
    "lwm2m.dtls.keyfile": Text;
    "lwm2m.dtls.certfile": Text;
    "lwm2m.dtls.verify": OneOf["verify_none", "verify_peer"] = "verify_none";
    "lwm2m.dtls.cacertfile": Text;
    "lwm2m.dtls.fail_if_no_peer_cert": Boolean;
    "lwm2m.dtls.ciphers": Text;
    "lwm2m.dtls.psk_ciphers": Text;
};

/// `etc/plugins/emqx_sn.conf`.
pub(crate) const SN: &[Row] = rows! {
    "mqtt.sn.port": Text = "1884";
    "mqtt.sn.advertise_duration": Duration = "15s";
    "mqtt.sn.gateway_id": Integer = "1";
    "mqtt.sn.username": Text;
    "mqtt.sn.password": Text;
    "mqtt.sn.idle_timeout": Duration = "30s";
    "mqtt.sn.enable_stats": Flag;
    "mqtt.sn.enable_qos3": Flag;
    "mqtt.sn.predefined.topic.$id": Text;
    "mqtt.sn.subs_resume": Boolean = "false";
};

/// `etc/plugins/emqx_stomp.conf`.
pub(crate) const STOMP: &[Row] = rows! {
    "stomp.listener": Listen = "61613";
    "stomp.listener.acceptors": Integer = "4";
    "stomp.listener.max_connections": Integer = "512";
    "stomp.listener.ssl": Flag = "off";
    "stomp.listener.tls_versions": Text;
    "stomp.listener.handshake_timeout": Duration = "15s";
    "stomp.listener.dhfile": Text;
    "stomp.listener.keyfile": Text;
    "stomp.listener.certfile": Text;
    "stomp.listener.cacertfile": Text;
    "stomp.listener.verify": Text;
    "stomp.listener.fail_if_no_peer_cert": Boolean;
    "stomp.listener.ciphers": Text;
    "stomp.listener.secure_renegotiate": Flag;
    "stomp.listener.reuse_sessions": Flag = "on";
    "stomp.listener.honor_cipher_order": Flag;
    "stomp.default_user.login": Text = "guest";
    "stomp.default_user.passcode": Text = "guest";
    "stomp.allow_anonymous": Boolean = "true";
    "stomp.frame.max_headers": Integer = "10";
    "stomp.frame.max_header_length": Integer = "1024";
    "stomp.frame.max_body_length": Integer = "8192";
};
