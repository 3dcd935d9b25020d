//! The file that names the certificates for TLS between nodes (`node.ssl_dist_optfile`), in Erlang terms as in EMQ X:
//! `[{server, [{certfile, "etc/certs/cert.pem"}, …]}, {client, […]}].`

use std::path::{Path, PathBuf};

use crate::erlang_term::{self, Term};
use crate::text_file::{self, Comments};

/// TLS options of both sides of a link.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DistTls {
    /// Options for links that peers open.
    pub server: DistTlsOptions,
    /// Options for links that this node opens.
    pub client: DistTlsOptions,
}

/// TLS options of one side of a link. Other options in the file, such as `secure_renegotiate`, have no effect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DistTlsOptions {
    /// File of the certificate and its chain.
    pub certfile: Option<PathBuf>,
    /// File of the private key.
    pub keyfile: Option<PathBuf>,
    /// File of the CA certificates that verify the peer.
    pub cacertfile: Option<PathBuf>,
    /// True if the peer's certificate is verified.
    pub verify_peer: bool,
    /// True if a peer without a certificate is refused. Only the server uses it.
    pub fail_if_no_peer_cert: bool,
    /// Maximum number of intermediate certificates in the peer's chain.
    pub depth: Option<u8>,
}

/// Reads the file. Relative paths in it start at `root`.
///
/// # Errors
/// A sentence with the path and the reason.
pub fn read(path: &Path, root: &Path) -> Result<DistTls, String> {
    let shown = path.display();
    let text = text_file::read(path, Comments::Erlang).map_err(|error| format!("{shown} cannot be read: {error}"))?;
    parse(&text, root).map_err(|why| format!("{shown}: {why}"))
}

fn parse(text: &str, root: &Path) -> Result<DistTls, String> {
    let terms = erlang_term::parse(text).map_err(|error| error.to_string())?;
    let [Term::List(sides)] = terms.as_slice() else {
        return Err("it must be one list, [{server, […]}, {client, […]}].".to_owned());
    };
    let mut found = DistTls::default();
    for entry in sides {
        let (name, value) = as_name_and_value(entry)?;
        let Term::List(options) = value else {
            return Err(format!("{name} must have a list of options"));
        };
        match name {
            "server" => found.server = parse_side_options(name, options, root)?,
            "client" => found.client = parse_side_options(name, options, root)?,
            other => return Err(format!("{other} is neither server nor client")),
        }
    }
    if found.server.certfile.is_none() {
        return Err("the server needs a certfile".to_owned());
    }
    for (name, side) in [("server", &found.server), ("client", &found.client)] {
        if side.verify_peer && side.cacertfile.is_none() {
            return Err(format!("{name} verifies its peer and so needs a cacertfile"));
        }
    }
    Ok(found)
}

fn parse_side_options(name: &str, options: &[Term], root: &Path) -> Result<DistTlsOptions, String> {
    let mut side = DistTlsOptions::default();
    for option in options {
        let (key, value) = as_name_and_value(option)?;
        let wrong = || format!("{name}: {key} cannot be {value}");
        match key {
            "certfile" => side.certfile = Some(root.join(as_text(value).ok_or_else(wrong)?)),
            "keyfile" => side.keyfile = Some(root.join(as_text(value).ok_or_else(wrong)?)),
            "cacertfile" => side.cacertfile = Some(root.join(as_text(value).ok_or_else(wrong)?)),
            "verify" => side.verify_peer = atom_as_bool(value, "verify_peer", "verify_none").ok_or_else(wrong)?,
            "fail_if_no_peer_cert" => {
                side.fail_if_no_peer_cert = atom_as_bool(value, "true", "false").ok_or_else(wrong)?;
            }
            "depth" => match value {
                Term::Integer(depth) => side.depth = Some(u8::try_from(*depth).map_err(|_| wrong())?),
                _ => return Err(wrong()),
            },
            _ => {}
        }
    }
    // As in Erlang, one file may contain certificate and key.
    if side.keyfile.is_none() {
        side.keyfile = side.certfile.clone();
    }
    Ok(side)
}

fn as_name_and_value(term: &Term) -> Result<(&str, &Term), String> {
    match term {
        Term::Tuple(parts) if let [Term::Atom(name), value] = parts.as_slice() => Ok((name, value)),
        _ => Err(format!("{term} is not {{name, value}}")),
    }
}

fn as_text(term: &Term) -> Option<&str> {
    match term {
        Term::Text(text) => Some(text),
        Term::Binary(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

fn atom_as_bool(term: &Term, yes: &str, no: &str) -> Option<bool> {
    match term {
        Term::Atom(word) if word == yes => Some(true),
        Term::Atom(word) if word == no => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_both_sides_are_read() {
        let text = "%% c\n[{server, [{certfile, \"etc/a.pem\"}, {keyfile, \"/k.pem\"}, {cacertfile, \"ca\"}, {verify, verify_peer},\n\
                    {fail_if_no_peer_cert, true}, {secure_renegotiate, true}, {depth, 0}]}, {client, [{certfile, \"c\"}]}].";
        let found = parse(text, Path::new("/root")).unwrap();
        assert_eq!(found.server.certfile, Some("/root/etc/a.pem".into()));
        assert_eq!(found.server.keyfile, Some("/k.pem".into()));
        assert!(found.server.verify_peer && found.server.fail_if_no_peer_cert);
        assert_eq!(found.server.depth, Some(0));
        assert_eq!(found.client.keyfile, Some("/root/c".into()));
        assert!(!found.client.verify_peer);
    }

    #[test]
    fn invalid_options_are_refused() {
        for text in [
            "",
            "[]. []",
            "{server, []}.",
            "[{server, []}].",
            "[{servant, []}].",
            "[{server, [{certfile, 1}]}].",
            "[{server, [{certfile, \"a\"}, {verify, maybe}]}].",
            "[{server, [{certfile, \"a\"}, {verify, verify_peer}]}].",
            "[{server, [{certfile, \"a\"}, {depth, 1000}]}].",
            "[server].",
        ] {
            assert!(parse(text, Path::new("/")).is_err(), "{text}");
        }
    }
}
