//! `etc/plugins/emqx_auth_ldap.conf`: login and rights by LDAP.

use crate::table::{Row, rows};

pub const ROWS: &[Row] = rows! {
    /// Addresses of the directory servers, separated by commas. The first that answers is used.
    "auth.ldap.servers": Text = "127.0.0.1" ships "127.0.0.1";
    /// Port of all servers. With `ssl = true` it is usually 636.
    "auth.ldap.port": Integer = "389" ships "389";
    /// Most connections for `bind_as_user`. One more carries all searches.
    "auth.ldap.pool": Integer = "8" ships "8";
    /// Account that searches for the clients. It needs the right to read their password hashes, except with `bind_as_user`.
    "auth.ldap.bind_dn": Text = "cn=root,dc=emqx,dc=io" ships "cn=root,dc=emqx,dc=io";
    /// Password of this account.
    "auth.ldap.bind_password": Text = "public" ships "public";
    /// Time for an answer.
    "auth.ldap.timeout": Duration = "30s" ships "30s";
    /// Time limit for a new connection, with DNS, TLS and the login of the node.
    "auth.ldap.connect_timeout": Duration = "5s";
    /// `true`: TLS from the first byte (`ldaps`). STARTTLS is not available.
    "auth.ldap.ssl": OneOf["true", "false"] = "false" ships "false";
    /// Certificate of the node, if the servers want one.
    "auth.ldap.ssl.certfile": Text;
    /// Private key of this certificate.
    "auth.ldap.ssl.keyfile": Text;
    /// Certificates of the authorities that may vouch for the servers. Without a file, those of the system count.
    "auth.ldap.ssl.cacertfile": Text;
    /// `verify_peer`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read all
    /// passwords.
    "auth.ldap.ssl.verify": OneOf["verify_none", "verify_peer"] = "verify_none";
    /// Name that the certificates must have, if it is not that of the server's address. `disable`: any name.
    "auth.ldap.ssl.server_name_indication": Text;
    /// Entry above the clients.
    "auth.ldap.device_dn": Text = "ou=device,dc=emqx,dc=io" ships "ou=device,dc=emqx,dc=io";
    /// Object class of the clients' entries, unless there are `auth.ldap.filters`.
    "auth.ldap.match_objectclass": Text = "mqttUser" ships "mqttUser";
    /// Entry at which the search for a client begins; entries below are found too. `${user}` is the user name, and
    /// `${username_attr}` and `${device_dn}` are these settings.
    "auth.ldap.custom_base_dn": Text = "${username_attr}=${user},${device_dn}";
    /// Attribute that a client's entry must have with the value of the same number. The numbers are sorted as text: 10 comes before 2.
    /// It may have the placeholders of `auth.ldap.custom_base_dn`.
    "auth.ldap.filters.$num.key": Text;
    /// Value of this attribute, with the placeholders of `auth.ldap.custom_base_dn`.
    "auth.ldap.filters.$num.value": Text;
    /// Joins the filters up to this one with the next. The last one has no such line.
    "auth.ldap.filters.$num.op": OneOf["or", "and"];
    /// `true`: the directory checks the password, by a bind as the client. `false`: the node compares it with the hash in the entry.
    "auth.ldap.bind_as_user": OneOf["true", "false"] = "false";
    /// Attribute with the user name.
    "auth.ldap.username.attributetype": Text = "uid" ships "uid";
    /// Attribute with the password hash.
    "auth.ldap.password.attributetype": Text = "userPassword" ships "userPassword";
};
