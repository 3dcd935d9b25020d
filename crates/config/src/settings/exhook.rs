//! `etc/plugins/emqx_exhook.conf`: gRPC servers that receive events, and decide about authentication, the ACL and messages.

use std::time::Duration;

use super::back_ends::server::BackEndTls;
use crate::reader::{Reader, Setting, duration, flag, http_url, number, optional, positive_number, size};
use crate::table::{Row, settings};
use crate::value;

settings! {
    /// `exhook.*`.
    #[derive(Debug, Clone)]
    pub struct ExHook(reader) @ AtOnce {
        /// Effect of a server that fails, or has not been reached yet. `deny` refuses the login or the operation; `ignore` asks the next
        /// source. A message is published in both cases.
        denies_on_failure: bool = |it| !it.has_value("ignore"), ["exhook.request_failed_action": OneOf["ignore", "deny"] = "deny"];
        /// Time limit for one call.
        request_timeout: Duration = read_nonzero_timeout, ["exhook.request_timeout": Duration = "5s"];
        /// Longest wait between two attempts to load a server that cannot be reached; the first waits are shorter. With `false`, only
        /// `emqx_ctl exhook server enable` tries again.
        auto_reconnect: Option<Duration> = read_optional_interval, ["exhook.auto_reconnect": Text = "60s"];
        /// Above 0 the servers are asked before users and back ends, below 0 after them and after `acl_file`. At 0 the order of
        /// `data/loaded_plugins` counts.
        hook_priority: i64 = number, ["exhook.hook_priority": Integer = "0"];
        /// Connections to each server; without a line, one for each processor core. The calls about one client use one connection.
        pool_size: Option<usize> = optional(positive_number), ["exhook.pool_size": Integer];
        /// In the order of their names.
        servers: Vec<HookServer> = read_hook_servers(reader);
    }
}

settings! {
    /// `exhook.server.NAME.*`.
    #[derive(Debug, Clone)]
    pub struct HookServer(reader, word: &str) @ AtOnce {
        name: String = word.to_owned();
        /// Address of a server; `https` for TLS. Servers are asked in the order of their names. If the file names none, the server
        /// `default` has the default address.
        url: String = |it| it.written.map(|_| http_url(it)).unwrap_or_default(),
            ["exhook.server.$name.url": Text = "http://127.0.0.1:9000"];
        tls: BackEndTls = |it| BackEndTls::read(it.each_ref()), {
            /// Certificates of the authorities that may vouch for the server, for `ssl.verify`. Without a file, those of the system count.
            "exhook.server.$name.ssl.cacertfile": Text;
            /// Certificate of the node, if the server wants one.
            "exhook.server.$name.ssl.certfile": Text;
            /// Private key of this certificate.
            "exhook.server.$name.ssl.keyfile": Text;
            /// `true`: the certificate of the server is checked. EMQ X 4.4 never checks it.
            "exhook.server.$name.ssl.verify": Boolean = "true";
            /// Name that the certificate must have, if it is not the one in the URL. `disable`: any name.
            "exhook.server.$name.ssl.server_name_indication": Text;
        };
        socket: SocketOptions = SocketOptions::read(reader);
    }
}

settings! {
    /// Options of an outgoing TCP connection.
    #[derive(Debug, Clone, Copy)]
    pub struct SocketOptions(reader) @ AtOnce {
        /// TCP keep-alive on the connections to the server.
        keepalive: bool = flag, ["exhook.server.$name.socket_options.keepalive": Boolean = "true"];
        /// Sends small requests at once (`TCP_NODELAY`).
        nodelay: bool = flag, ["exhook.server.$name.socket_options.nodelay": Boolean = "true"];
        /// Receive buffer of a connection in the kernel.
        recbuf: Option<usize> = optional(size), ["exhook.server.$name.socket_options.recbuf": ByteSize];
        /// Send buffer of a connection in the kernel.
        sndbuf: Option<usize> = optional(size), ["exhook.server.$name.socket_options.sndbuf": ByteSize];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [ExHook::rows(), HookServer::rows(), SocketOptions::rows()].concat()
}

/// Reads the hook servers, sorted by name. Settings without a URL are left over from a disabled server, and are ignored.
fn read_hook_servers(reader: &Reader) -> Vec<HookServer> {
    let read = |name| HookServer::read(&reader.with_scope(&["exhook", "server", name]), name);
    let mut all: Vec<_> = reader.values.names_under_prefix("exhook.server").into_iter().map(read).collect();
    all.retain(|server| !server.url.is_empty());
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

fn read_nonzero_timeout(setting: &Setting) -> Duration {
    let limit = duration(setting);
    setting.require(!limit.is_zero(), "must be more than 0");
    limit
}

fn read_optional_interval(setting: &Setting) -> Option<Duration> {
    if setting.has_value("false") { None } else { setting.parse(value::duration) }
}
