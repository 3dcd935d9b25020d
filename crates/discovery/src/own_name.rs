//! Tells if the name of this node does not fit the nodes that it finds or joins.

use std::net::IpAddr;

use cluster::NodeName;

/// Returns a warning if only this node has a loopback name, so that one of the others may be unable to connect to it.
pub fn loopback_warning(own: &NodeName, others: &[String]) -> Option<String> {
    let is_elsewhere = |name: &&String| NodeName::parse(name).is_ok_and(|name| !name.is_loopback());
    let other = others.iter().find(is_elsewhere).filter(|_| own.is_loopback())?;
    Some(format!(
        "{other} cannot connect to {own} from another host. Set node.name to an address that all nodes reach, and restart this node"
    ))
}

/// Returns a warning if this node has a host name, as records of addresses can never name it.
pub(super) fn address_warning(own: &NodeName) -> Option<String> {
    own.host().parse::<IpAddr>().is_err().then(|| {
        format!(
            "these records give addresses, but {own} has a host name. Put the address of each node into its node.name, or set cluster.dns.type = srv"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_that_does_not_fit_gets_a_warning() {
        let name = |text| NodeName::parse(text).unwrap();
        for (own, other, is_warned) in [
            ("a@127.0.0.1", "b@192.0.2.1", true),
            ("a@localhost", "b@s1.example.com", true),
            ("a@127.0.0.1", "b@127.0.0.2", false),
            ("a@192.0.2.2", "b@192.0.2.1", false),
        ] {
            assert_eq!(loopback_warning(&name(own), &[own.into(), other.into()]).is_some(), is_warned, "{own} {other}");
        }
        let warned = ["a@s1.example.com", "a@192.0.2.1", "a@::1"].map(|it| address_warning(&name(it)).is_some());
        assert_eq!(warned, [true, false, false]);
    }
}
