//! `etc/plugins/emqx_auth_mysql.conf`: login and rights by MySQL and MariaDB.

use crate::table::{Row, rows};

pub const ROWS: &[Row] = rows! {
    /// Address of the server. Of several, separated by commas, the first that answers is used.
    "auth.mysql.server": Server = "127.0.0.1:3306" ships "127.0.0.1:3306";
    /// Most connections to the server. Each answers one question at a time.
    "auth.mysql.pool": Integer = "8" ships "8";
    /// Account of the node in the database. It needs to read the tables of the queries, and nothing else.
    "auth.mysql.username": Text;
    /// Password of this account.
    "auth.mysql.password": Text;
    /// Name of the database.
    "auth.mysql.database": Text = "mqtt" ships "mqtt";
    /// Time limit for an answer. Without a line: 15 seconds.
    "auth.mysql.query_timeout": Text;
    /// Time limit for a new connection, with DNS, TLS and the login of the node.
    "auth.mysql.connect_timeout": Duration = "5s";
    /// `on`: the connections are encrypted. A server without TLS is refused.
    "auth.mysql.ssl": Flag = "off";
    /// Older name of `auth.mysql.ssl.cacertfile`.
    "auth.mysql.ssl.cafile": Text;
    /// Certificates of the authorities that may vouch for the server. Without a file, those of the system count.
    "auth.mysql.ssl.cacertfile": Text;
    /// Certificate of the node, if the server wants one.
    "auth.mysql.ssl.certfile": Text;
    /// Private key of this certificate.
    "auth.mysql.ssl.keyfile": Text;
    /// `true`: the certificate of the server is checked. Otherwise anybody between the node and the server can pass for the server.
    "auth.mysql.ssl.verify": OneOf["true", "false"] = "false";
    /// Name that the certificate must have, if it is not that of the server's address. `disable`: any name.
    "auth.mysql.ssl.server_name_indication": Text;
    /// Query for the column `password` of a client, and perhaps `salt`. A client without a row is unknown. Its names are `'%u'`
    /// (user name), `'%c'` (client id), `'%a'` (address), `'%C'` and `'%d'` (common name and subject of its certificate), always
    /// with the quotes.
    "auth.mysql.auth_query": Text ships "select password from mqtt_user where username = '%u' limit 1";
    /// Form of the stored hashes: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`, with a salt as in `salt,sha256` or
    /// `sha256,salt`, or `pbkdf2,MAC,ROUNDS,BYTES`.
    "auth.mysql.password_hash": Text ships "sha256";
    /// Query that returns the integer 1 for a superuser, who may do everything.
    "auth.mysql.super_query": Text ships "select is_superuser from mqtt_user where username = '%u' limit 1";
    /// Query for the rights of a client: the columns allow, ipaddr, username, clientid, access and topic; two more, qos and retain,
    /// may follow. The last row that fits decides. Without the query the database is not asked about rights.
    "auth.mysql.acl_query": Text ships "select allow, ipaddr, username, clientid, access, topic from mqtt_acl where ipaddr = '%a' or username = '%u' or username = '$all' or clientid = '%c'";
};
