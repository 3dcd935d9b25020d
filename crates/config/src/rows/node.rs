//! The node, and its connections to other nodes.

use crate::table::{Row, rows};

pub(super) const ROWS: &[Row] = rows! {
    /// Name of this node, `Name@Host`. Host is an address or a host name that the other nodes can reach. The name cannot
    /// change while the node is a member of a cluster.
    "node.name": Text = "emqx@127.0.0.1" ships "emqx@127.0.0.1";
    /// File of Erlang terms that names the certificates for TLS between nodes.
    "node.ssl_dist_optfile": Text;
    /// Secret that the nodes of a cluster share. Nodes never send it; they prove that they know it.
    "node.cookie": Text = "emqxsecretcookie" ships "emqxsecretcookie";
    /// Additional cookies that peers may have, separated by commas. They allow a change of the cookie node by node.
    "node.cookie_accept": Text;
    /// Directory of all data that must survive a restart.
    "node.data_dir": Text = "data" ships "data";
    /// Maximum memory of the node: a size, or off for no limit. Without this line: 80 % of the memory of the host or its
    /// control group.
    "node.max_memory": ByteSizeOr["off"];
    /// A thread that hears from more than 8,000 clients in a second sleeps for up to 0.2 ms between its turns. That saves processor
    /// time, and delays messages by as much. Choose `off` if such a delay matters.
    "node.coalesce_wakeups": Flag = "on";
    /// Reads from and writes to many clients in one system call, by io_uring, where the system allows it. Choose `off` if a filter of
    /// system calls ends processes that try.
    "node.io_uring": Flag = "on";
    /// Outdated TLS of clients: versions below 1.2, certificates signed with SHA-1, RSA keys below 2,048 bits. `allow` logs a
    /// warning for each kind once a day and names a client.
    "node.weak_tls": OneOf["allow", "deny"] = "allow";
    /// Number of threads that serve clients; 0 is one for each core.
    "node.shards": Integer = "0";
    /// Interval of the backups in `data/backup`, such as `1d`.
    "backup.interval": DurationOr["off"] = "off";
    /// Number of these backups that are kept.
    "backup.keep": Integer = "7";
    "node.heartbeat": Flag => NoEffect("there is no Erlang virtual machine here");
    "node.async_threads": Integer => NoEffect("there is no Erlang virtual machine here");
    "node.process_limit": Integer => NoEffect("there is no Erlang virtual machine here");
    "node.max_ports": Integer => NoEffect("the limit of the process on open files (ulimit -n) decides");
    "node.dist_buffer_size": ByteSize => Later("the lanes between nodes have a fixed limit yet");
    "node.global_gc_interval": Seconds ships "15m" => NoEffect("there is no Erlang virtual machine here");
    "node.fullsweep_after": Integer = "1000" => NoEffect("there is no Erlang virtual machine here");
    "node.max_ets_tables": Integer = "256000" => NoEffect("there is no Erlang virtual machine here");
    "node.crash_dump": File = "log/crash.dump" ships "log/crash.dump" => NoEffect("there is no Erlang virtual machine here");
    "node.dist_net_ticktime": Integer => NoEffect("a silent peer is noticed within about two seconds");
    /// Address on which this node listens for its peers.
    "node.dist_use_interface": Text ships "0.0.0.0";
    /// First port that this node tries for its peers, if `WITH_EPMD` is set.
    "node.dist_listen_min": Integer ships "6369";
    /// Last port that this node tries for its peers, if `WITH_EPMD` is set.
    "node.dist_listen_max": Integer ships "6369";
    "node.backtrace_depth": Integer = "16" ships "16" => NoEffect("there is no Erlang virtual machine here");
    "rpc.mode": OneOf["sync", "async"] = "async" ships "async" => NoEffect("messages between nodes are batched by themselves, over lanes that resume");
    "rpc.async_batch_size": Integer = "256" ships "256" => NoEffect("messages between nodes are batched by themselves, over lanes that resume");
    "rpc.port_discovery": OneOf["manual", "stateless"] = "stateless" ships "stateless" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.driver": OneOf["tcp", "ssl"] = "tcp" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.default_client_driver": OneOf["tcp", "ssl"] = "tcp" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.tcp_server_port": Integer = "5369" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.enable_ssl": Integer = "5369" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.certfile": Text => NoEffect("nodes speak over one port; there is no second one");
    "rpc.keyfile": Text => NoEffect("nodes speak over one port; there is no second one");
    "rpc.cacertfile": Text => NoEffect("nodes speak over one port; there is no second one");
    "rpc.tcp_server_ip": Text = "0.0.0.0" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.tcp_client_num": Integer = "0" => NoEffect("messages between nodes are batched by themselves, over lanes that resume");
    "rpc.connect_timeout": Duration = "5s" ships "5s" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.send_timeout": Duration = "5s" ships "5s" => NoEffect("messages between nodes are batched by themselves, over lanes that resume");
    "rpc.authentication_timeout": Duration = "5s" ships "5s" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.call_receive_timeout": Duration = "15s" ships "15s" => NoEffect("messages between nodes are batched by themselves, over lanes that resume");
    "rpc.socket_keepalive_idle": Seconds = "7200s" ships "900s" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.socket_keepalive_interval": Seconds = "75s" ships "75s" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.socket_keepalive_count": Integer = "9" ships "9" => NoEffect("nodes speak over one port; there is no second one");
    "rpc.socket_sndbuf": ByteSize = "1MB" ships "1MB" => NoEffect("the kernel sizes these buffers better than a fixed number");
    "rpc.socket_recbuf": ByteSize = "1MB" ships "1MB" => NoEffect("the kernel sizes these buffers better than a fixed number");
    "rpc.socket_buffer": ByteSize = "1MB" ships "1MB" => NoEffect("the kernel sizes these buffers better than a fixed number");
    "rpc.insecure_fallback": OneOf["true", "false"] = "true" => NoEffect("the cookie never travels; there is no old handshake");
};
