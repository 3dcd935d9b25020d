//! `etc/plugins/emqx_auth_mnesia.conf`: login by the built-in users.

use crate::table::{Row, rows};

pub const ROWS: &[Row] = rows! {
    /// Hash of the passwords that `emqx_ctl users import` takes from EMQ X 4.4. Set it as it was there and restart the node
    /// before the import.
    "auth.mnesia.password_hash": OneOf["plain", "md5", "sha", "sha256", "sha512"] = "sha256" ships "sha256";
    /// Hash of the passwords of users and client ids that are set on this node. After a start a core verifies some 30 of `argon2id` in a
    /// second, and thousands of `sha256`. Choose that only for long, random passwords: others can be guessed from a stolen hash.
    "auth.mnesia.new_passwords": OneOf["argon2id", "sha256"] = "argon2id";
    /// Client id of a built-in user. The node creates the user when it starts or has left a cluster, unless the client id has
    /// a password already.
    "auth.client.$id.clientid": Text;
    /// Password for this client id.
    "auth.client.$id.password": Text;
    /// Name of a built-in user. The node creates the user when it starts or has left a cluster, unless a user has this name
    /// already.
    "auth.user.$id.username": Text;
    /// Password of this user.
    "auth.user.$id.password": Text;
};
