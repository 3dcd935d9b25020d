//! The networks of this host.
#![allow(unsafe_code, reason = "the standard library does not list interfaces")]

use std::io;
use std::net::{IpAddr, Ipv4Addr};

/// An address of an interface that is up.
pub(crate) struct Network {
    pub address: IpAddr,
    pub mask: IpAddr,
    pub has_broadcast: bool,
}

impl Network {
    fn contains(&self, other: IpAddr) -> bool {
        match (self.address, self.mask, other) {
            (IpAddr::V4(own), IpAddr::V4(mask), IpAddr::V4(other)) => own & mask == other & mask,
            (IpAddr::V6(own), IpAddr::V6(mask), IpAddr::V6(other)) => own & mask == other & mask,
            _ => false,
        }
    }
}

/// Returns whether an address is private, or in a subnet of this host.
pub fn is_near(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_private = match address {
        IpAddr::V4(it) => it.is_private() || it.is_link_local(),
        IpAddr::V6(it) => it.is_unique_local() || it.is_unicast_link_local(),
    };
    is_private || address.is_loopback() || networks().is_ok_and(|all| all.iter().any(|it| it.contains(address)))
}

pub(crate) fn networks() -> io::Result<Vec<Network>> {
    let (mut first, mut networks) = (std::ptr::null_mut(), Vec::new());
    // SAFETY: the list is valid until it is freed. Each address is null, or has the type that its family names.
    unsafe {
        if libc::getifaddrs(&raw mut first) != 0 {
            return Err(io::Error::last_os_error());
        }
        let read = |name: *mut libc::sockaddr| match i32::from(name.as_ref()?.sa_family) {
            libc::AF_INET => {
                let bits = name.cast::<libc::sockaddr_in>().read_unaligned().sin_addr.s_addr;
                Some(IpAddr::V4(Ipv4Addr::from(bits.to_ne_bytes())))
            }
            libc::AF_INET6 => Some(IpAddr::from(name.cast::<libc::sockaddr_in6>().read_unaligned().sin6_addr.s6_addr)),
            _ => None,
        };
        for interface in std::iter::successors(first.as_ref(), |interface| interface.ifa_next.as_ref()) {
            let has = |flag: libc::c_int| interface.ifa_flags & flag as u32 != 0;
            let both = read(interface.ifa_addr).zip(read(interface.ifa_netmask)).filter(|_| has(libc::IFF_UP));
            networks.extend(both.map(|(address, mask)| Network {
                address,
                mask,
                has_broadcast: has(libc::IFF_BROADCAST),
            }));
        }
        libc::freeifaddrs(first);
    }
    Ok(networks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_addresses_and_those_of_a_subnet_are_near() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        for near in ["10.1.2.3", "172.16.0.1", "192.168.0.9", "127.0.0.2", "::1", "fd77::11", "::ffff:10.0.0.1"] {
            assert!(is_near(ip(near)), "{near}");
        }
        assert!(!is_near(ip("203.0.113.7")) && !is_near(ip("2001:db8::7")));
        let subnet = Network { address: ip("203.0.113.5"), mask: ip("255.255.255.240"), has_broadcast: true };
        assert!(subnet.contains(ip("203.0.113.7")) && !subnet.contains(ip("203.0.113.17")));
        assert!(networks().unwrap().iter().any(|it| it.contains(ip("127.0.0.2"))));
    }
}
