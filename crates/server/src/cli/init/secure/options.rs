//! The arguments of `emqx init --secure`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::host::Host;

const FLAGS: [&str; 4] = ["--secure", "--renew", "--ipv6", "--rsa"];
const WITH_VALUE: [&str; 8] =
    ["--hosts", "--names", "--drop-hosts", "--drop-names", "--cacert", "--cakey", "--cert", "--key"];

pub(super) struct Options {
    pub dir: PathBuf,
    /// An empty list stands for all hosts of earlier runs.
    pub hosts: Vec<Host>,
    /// Further names in each certificate, such as that of a load balancer.
    pub names: Vec<Host>,
    /// Hosts and names of earlier runs that are gone.
    pub dropped_hosts: Vec<Host>,
    pub dropped_names: Vec<Host>,
    pub renew: bool,
    pub ipv6: bool,
    pub rsa: bool,
    pub cacert: Option<PathBuf>,
    pub cakey: Option<PathBuf>,
    /// The paths of a certificate and its key, in which `{host}` stands for each host.
    pub cert_and_key: Option<[String; 2]>,
}

impl Options {
    pub fn parse(words: &[String]) -> Result<Options, String> {
        let (dirs, values) = split_words("init --secure", words, &FLAGS, &WITH_VALUE)?;
        let [dir] = dirs[..] else {
            return Err("emqx init --secure takes one directory, and hosts with commas: DIR --hosts a,b,c".to_owned());
        };
        let value = |name: &str| values.get(name).copied();
        for (one, other) in [("--cert", "--key"), ("--key", "--cert"), ("--cakey", "--cacert")] {
            if value(one).is_some() && value(other).is_none() {
                return Err(format!("{one} needs {other}"));
            }
        }
        Ok(Options {
            dir: dir.into(),
            hosts: parse_hosts(value("--hosts"))?,
            names: parse_hosts(value("--names"))?,
            dropped_hosts: parse_hosts(value("--drop-hosts"))?,
            dropped_names: parse_hosts(value("--drop-names"))?,
            renew: value("--renew").is_some(),
            ipv6: value("--ipv6").is_some(),
            rsa: value("--rsa").is_some(),
            cacert: value("--cacert").map(PathBuf::from),
            cakey: value("--cakey").map(PathBuf::from),
            cert_and_key: value("--cert").zip(value("--key")).map(|(cert, key)| [cert.to_owned(), key.to_owned()]),
        })
    }
}

/// Returns the plain words of a command, and its options with their values.
pub(super) fn split_words<'a>(
    command: &str,
    words: &'a [String],
    flags: &[&str],
    with_value: &[&str],
) -> Result<(Vec<&'a str>, BTreeMap<&'a str, &'a str>), String> {
    let (mut plain, mut values) = (Vec::new(), BTreeMap::new());
    let mut words = words.iter().map(String::as_str).filter(|word| !word.is_empty());
    while let Some(word) = words.next() {
        let (name, attached) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        if !word.starts_with('-') {
            plain.push(word);
        } else if flags.contains(&word) {
            values.insert(word, "");
        } else if flags.contains(&name) {
            return Err(format!("{name} takes no value"));
        } else if with_value.contains(&name) {
            let value = attached.or_else(|| words.next()).filter(|it| !it.is_empty() && !it.starts_with("--"));
            if values.insert(name, value.ok_or_else(|| format!("{name} needs a value"))?).is_some() {
                return Err(format!("{name} is given twice"));
            }
        } else {
            return Err(format!("emqx {command} has no option `{name}`"));
        }
    }
    Ok((plain, values))
}

fn parse_hosts(list: Option<&str>) -> Result<Vec<Host>, String> {
    let mut hosts = Vec::new();
    for word in list.into_iter().flat_map(|list| list.split(',')).map(str::trim) {
        if word.is_empty() {
            return Err("A list of hosts has an empty entry".to_owned());
        }
        let host = Host::try_from(word.to_owned())?;
        if hosts.contains(&host) {
            return Err(format!("{host} is given twice"));
        }
        hosts.push(host);
    }
    Ok(hosts)
}
