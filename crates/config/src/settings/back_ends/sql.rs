//! `etc/plugins/emqx_auth_mysql.conf` and `emqx_auth_pgsql.conf`: authentication and ACL by MySQL, MariaDB and PostgreSQL.

use std::time::Duration;

use super::server::{BackEndTls, ServerAddress, addresses, time_limit};
use crate::reader::{Reader, Setting, flag, nonempty_secret, number, optional, string, written};
use crate::table::{Row, rows, settings};
use crate::value::Secret;

settings! {
    /// `auth.mysql.*` or `auth.pgsql.*`. A query that is `None` is not made.
    #[derive(Debug, Clone)]
    pub struct SqlBackEnd(reader, default_port: u16) @ AtOnce {
        /// Address of the server. Of several, separated by commas, the first that answers is used.
        addresses: Vec<ServerAddress> = |it| addresses(it, default_port), [
            "auth.mysql.server": Server = "127.0.0.1:3306";
            /// Address of the server, or of a proxy such as PgBouncer. Of several, separated by commas, the first that answers is used.
            "auth.pgsql.server": Server = "127.0.0.1:5432"
        ];
        /// Most connections to the server. Each runs one query at a time.
        pool: usize = |it| number::<u16>(it).into(), ["auth.{mysql,pgsql}.pool": Integer = "8"];
        /// Account of the node in the database. It needs to read the tables of the queries, and nothing else.
        username: String = string, [
            "auth.mysql.username": Text;
            /// Account of the node in the database. It needs to read the tables of the queries, and nothing else.
            "auth.pgsql.username": Text = "root"
        ];
        /// Password of this account.
        password: Option<Secret> = nonempty_secret, ["auth.{mysql,pgsql}.password": Text];
        /// Name of the database.
        database: String = string, ["auth.{mysql,pgsql}.database": Text = "mqtt"];
        /// Time limit for an answer. Without a line: 15 seconds.
        query_timeout: Duration = |it| optional(time_limit)(it).unwrap_or(Duration::from_secs(15)), [
            "auth.mysql.query_timeout": Text;
            /// Time limit for an answer.
            "auth.pgsql.query_timeout": Duration = "15s"
        ];
        /// Time limit for a new connection, with DNS, TLS and the authentication of the node.
        connect_timeout: Duration = time_limit, ["auth.{mysql,pgsql}.connect_timeout": Duration = "5s"];
        /// `None`: the connections are not encrypted.
        tls: Option<BackEndTls> = read_tls, {
            /// `on`: the connections are encrypted. A server without TLS is refused.
            "auth.mysql.ssl": Flag = "off";
            /// `on`: the connections are encrypted. A server without TLS is refused.
            "auth.pgsql.ssl": OneOf["on", "off", "true", "false"] = "off";
            /// Older name of `auth.mysql.ssl.cacertfile`.
            "auth.mysql.ssl.cafile": Text;
            /// Certificates of the authorities that may vouch for the server. Without a file, those of the system count.
            "auth.{mysql,pgsql}.ssl.cacertfile": Text;
            /// Certificate of the node, if the server wants one.
            "auth.{mysql,pgsql}.ssl.certfile": Text;
            /// Private key of this certificate.
            "auth.{mysql,pgsql}.ssl.keyfile": Text;
            /// `true`: the certificate of the server is checked. Otherwise anybody between the node and the server can pass for the server.
            "auth.{mysql,pgsql}.ssl.verify": Boolean = "true";
            /// Name that the certificate must have, if it is not that of the server's address. `disable`: any name.
            "auth.{mysql,pgsql}.ssl.server_name_indication": Text;
            /// Older name of `auth.pgsql.ssl.keyfile`.
            "auth.pgsql.ssl_opts.keyfile": Text;
            /// Older name of `auth.pgsql.ssl.certfile`.
            "auth.pgsql.ssl_opts.certfile": Text;
            /// Older name of `auth.pgsql.ssl.cacertfile`.
            "auth.pgsql.ssl_opts.cacertfile": Text;
        };
        /// Query for the column `password` of a client, and perhaps `salt`. A client without a row is unknown. Its names are `'%u'`
        /// (user name), `'%c'` (client id), `'%a'` (address), `'%C'` and `'%d'` (common name and subject of its certificate), always
        /// with the quotes.
        auth_query: Option<String> = written, [
            "auth.mysql.auth_query": Text = "select password from mqtt_user where username = '%u' limit 1";
            /// Query for the password hash of a client, and the salt in a second column. A client without a row is unknown. Its names are
            /// `'%u'` (user name), `'%c'` (client id), `'%a'` (address), `'%C'` and `'%d'` (common name and subject of its certificate),
            /// always with the quotes.
            "auth.pgsql.auth_query": Text = "select password from mqtt_user where username = '%u' limit 1"
        ];
        /// Form of the stored hashes: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`, with a salt as in `salt,sha256` or
        /// `sha256,salt`, or `pbkdf2,MAC,ROUNDS,BYTES`.
        password_hash: String = string, ["auth.{mysql,pgsql}.password_hash": Text = "sha256"];
        /// Query that returns the integer 1 for a superuser, who may do everything.
        super_query: Option<String> = written, [
            "auth.mysql.super_query": Text = "select is_superuser from mqtt_user where username = '%u' limit 1";
            /// Query that returns the boolean `true` for a superuser, who may do everything.
            "auth.pgsql.super_query": Text = "select is_superuser from mqtt_user where username = '%u' limit 1"
        ];
        /// Query for the ACL of a client: the columns allow, ipaddr, username, clientid, access and topic; two more, qos and retain,
        /// may follow. The last row that fits decides. The three default queries count only if the file has none of them.
        acl_query: Option<String> = written,
            ["auth.{mysql,pgsql}.acl_query": Text = "select allow, ipaddr, username, clientid, access, topic from mqtt_acl where ipaddr = '%a' or username = '%u' or username = '$all' or clientid = '%c'"];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [SqlBackEnd::rows(), IGNORED.to_vec()].concat()
}

pub(super) fn read_mysql(reader: &Reader) -> SqlBackEnd {
    SqlBackEnd::read(&reader.with_scope(&["auth", "mysql"]), 3306)
}

pub(super) fn read_pgsql(reader: &Reader) -> SqlBackEnd {
    SqlBackEnd::read(&reader.with_scope(&["auth", "pgsql"]), 5432)
}

fn read_tls(settings: &[Setting; 11]) -> Option<BackEndTls> {
    // The MySQL key and the PostgreSQL key both resolve to the back end that is being read, so ignore the second of them.
    let [on, _, cafile, ca, cert, key, verify, name, old_key, old_cert, old_ca] = settings;
    let tls = BackEndTls::read([
        ca.or_legacy(cafile).or_legacy(old_ca),
        cert.or_legacy(old_cert),
        key.or_legacy(old_key),
        verify,
        name,
    ]);
    flag(on).then_some(tls)
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "auth.pgsql.encoding": Atom = "utf8" => NoEffect("the server converts all texts to UTF-8");
    "auth.pgsql.ssl.tls_versions": Text = "tlsv1.3,tlsv1.2,tlsv1.1" => NoEffect("TLS 1.3 and 1.2 are always on");
    "auth.pgsql.ssl_opts.tls_versions": Text = "tlsv1.2" => NoEffect("TLS 1.3 and 1.2 are always on");
    "auth.pgsql.pbkdf2_macfun": Atom => NoEffect("the setting password_hash has the parameters of pbkdf2");
    "auth.pgsql.pbkdf2_iterations": Integer => NoEffect("the setting password_hash has the parameters of pbkdf2");
    "auth.pgsql.pbkdf2_dklen": Integer => NoEffect("the setting password_hash has the parameters of pbkdf2");
};
