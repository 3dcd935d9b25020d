//! `etc/plugins/emqx_auth_pgsql.conf`: login and rights by PostgreSQL.

use crate::table::{Row, rows};

pub const ROWS: &[Row] = rows! {
    /// Address of the server, or of a proxy such as PgBouncer. Of several, separated by commas, the first that answers is used.
    "auth.pgsql.server": Server = "127.0.0.1:5432" ships "127.0.0.1:5432";
    /// Most connections to the server. Each answers one question at a time.
    "auth.pgsql.pool": Integer = "8" ships "8";
    /// Name of the database. Without it, the name of the user.
    "auth.pgsql.database": Text ships "mqtt";
    /// Account of the node in the database. It needs to read the tables of the queries, and nothing else.
    "auth.pgsql.username": Text ships "root";
    /// Password of this account.
    "auth.pgsql.password": Text;
    /// Time limit for an answer.
    "auth.pgsql.query_timeout": Duration = "15s";
    /// Time limit for a new connection, with DNS, TLS and the login of the node.
    "auth.pgsql.connect_timeout": Duration = "5s";
    "auth.pgsql.encoding": Atom = "utf8" ships "utf8" => NoEffect("the server converts all texts to UTF-8");
    /// `on`: the connections are encrypted. A server without TLS is refused.
    "auth.pgsql.ssl": OneOf["on", "off", "true", "false"] = "off" ships "off";
    "auth.pgsql.ssl.tls_versions": Text = "tlsv1.3,tlsv1.2,tlsv1.1" => NoEffect("TLS 1.3 and 1.2 are always on");
    /// Private key of the node, if the server wants a certificate.
    "auth.pgsql.ssl.keyfile": Text;
    /// Certificate for this key.
    "auth.pgsql.ssl.certfile": Text;
    /// Certificates of the authorities that may vouch for the server. Without a file, those of the system count.
    "auth.pgsql.ssl.cacertfile": Text;
    /// `true`: the certificate of the server is checked. Otherwise anybody between the node and the server can pass for the server.
    "auth.pgsql.ssl.verify": OneOf["true", "false"] = "false";
    /// Name that the certificate must have, if it is not that of the server's address. `disable`: any name.
    "auth.pgsql.ssl.server_name_indication": Text;
    /// Older name of `auth.pgsql.ssl.keyfile`.
    "auth.pgsql.ssl_opts.keyfile": Text;
    /// Older name of `auth.pgsql.ssl.certfile`.
    "auth.pgsql.ssl_opts.certfile": Text;
    /// Older name of `auth.pgsql.ssl.cacertfile`.
    "auth.pgsql.ssl_opts.cacertfile": Text;
    "auth.pgsql.ssl_opts.tls_versions": Text = "tlsv1.2" => NoEffect("TLS 1.3 and 1.2 are always on");
    /// Query for the password hash of a client, and the salt in a second column. A client without a row is unknown. Its names are
    /// `'%u'` (user name), `'%c'` (client id), `'%a'` (address), `'%C'` and `'%d'` (common name and subject of its certificate),
    /// always with the quotes.
    "auth.pgsql.auth_query": Text ships "select password from mqtt_user where username = '%u' limit 1";
    /// Form of the stored hashes: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`, with a salt as in `salt,sha256` or
    /// `sha256,salt`, or `pbkdf2,MAC,ROUNDS,BYTES`.
    "auth.pgsql.password_hash": Text ships "sha256";
    "auth.pgsql.pbkdf2_macfun": Atom => NoEffect("the setting password_hash has the parameters of pbkdf2");
    "auth.pgsql.pbkdf2_iterations": Integer => NoEffect("the setting password_hash has the parameters of pbkdf2");
    "auth.pgsql.pbkdf2_dklen": Integer => NoEffect("the setting password_hash has the parameters of pbkdf2");
    /// Query that returns the boolean `true` for a superuser, who may do everything.
    "auth.pgsql.super_query": Text ships "select is_superuser from mqtt_user where username = '%u' limit 1";
    /// Query for the rights of a client: the columns allow, ipaddr, username, clientid, access and topic; two more, qos and retain,
    /// may follow. The last row that fits decides. Without the query the database is not asked about rights.
    "auth.pgsql.acl_query": Text ships "select allow, ipaddr, username, clientid, access, topic from mqtt_acl where ipaddr = '%a' or username = '%u' or username = '$all' or clientid = '%c'";
};
