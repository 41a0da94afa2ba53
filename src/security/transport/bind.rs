//! Opens a listening socket on the addresses that a JVM would choose for the same host.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::{fs, io};

use kraftd_core::types::HostPort;
use rustix::net::sockopt;
use tokio::net::TcpSocket;

use kraftd_config::jvm::{IpVersions, PREFER_IPV4_STACK};

/// Linux lists the IPv6 addresses of the network namespace here, each as 32 hexadecimal digits.
const IPV6_ADDRESSES_FILE: &str = "/proc/net/if_inet6";

/// Whether a listener's host is interpreted as a JVM would, or literally.
#[derive(Clone, Copy, Debug)]
pub enum Binding {
    /// The listener replaces one of a JVM, for which `0.0.0.0` is each address of both IP versions.
    AsJvm(IpVersions),
    /// `0.0.0.0` is each IPv4 address, and only an empty host has both IP versions.
    AsWritten,
}

impl Binding {
    /// Binds a socket, on which the caller then listens. Blocks while a name is looked up.
    ///
    /// # Errors
    /// The host has no usable address, or the system refuses it.
    pub fn bind(self, address: &HostPort) -> io::Result<TcpSocket> {
        let versions = match self {
            Self::AsJvm(versions) => versions,
            Self::AsWritten => IpVersions::default(),
        };
        let chosen = resolve(address, versions)?;

        let has_both_versions = match self {
            Self::AsJvm(IpVersions::OnlyIpv4) => false,
            Self::AsJvm(_) => chosen.ip().is_unspecified(),
            Self::AsWritten => address.host.is_empty(),
        };
        if !has_both_versions {
            return open(chosen, false);
        }

        // A system lacks IPv6 if that is switched off, or if its kernel refuses such a socket.
        let is_ipv6_off = ipv6_addresses().is_some_and(|addresses| addresses.is_empty());
        if is_ipv6_off && chosen.is_ipv4() {
            return open(chosen, false);
        }
        match open((Ipv6Addr::UNSPECIFIED, address.port).into(), true) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => open(chosen, false),
            opened => opened,
        }
    }
}

/// The one address of a host to listen on. That of an empty host is `0.0.0.0`.
fn resolve(address: &HostPort, versions: IpVersions) -> io::Result<SocketAddr> {
    if address.host.is_empty() {
        return Ok((Ipv4Addr::UNSPECIFIED, address.port).into());
    }

    let found = (&*address.host().bare(), address.port).to_socket_addrs()?;
    versions.preferred(found, SocketAddr::ip).ok_or_else(|| {
        let text = format!("-D{PREFER_IPV4_STACK}=true allows only IPv4 addresses");
        io::Error::new(io::ErrorKind::Unsupported, text)
    })
}

fn open(address: SocketAddr, has_both_versions: bool) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };

    // The default depends on the system's `net.ipv6.bindv6only`.
    if has_both_versions {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// The IPv6 addresses of this machine. `None` if the system does not list them.
fn ipv6_addresses() -> Option<Vec<Ipv6Addr>> {
    let text = fs::read_to_string(IPV6_ADDRESSES_FILE).ok()?;
    let digits = text.lines().filter_map(|line| line.split(' ').next());
    let numbers = digits.filter_map(|digits| u128::from_str_radix(digits, 16).ok());
    Some(numbers.map(Ipv6Addr::from_bits).collect())
}

/// Warns if other machines can reach a listener without authentication by IPv6, although its
/// `configured` host looks like IPv4 only. A firewall may then have no rule for it.
pub fn warn_of_hidden_ipv6(listener: &str, configured: &HostPort, bound: SocketAddr) {
    let is_ipv4_wildcard = configured.host().address() == Some(Ipv4Addr::UNSPECIFIED.into());
    if !is_ipv4_wildcard || bound.is_ipv4() {
        return;
    }

    // An address that routers forward is a better example than a link-local one.
    let addresses = ipv6_addresses().into_iter().flatten();
    let reachable = addresses.filter(|address| !address.is_loopback());
    if let Some(example) = reachable.min_by_key(Ipv6Addr::is_unicast_link_local) {
        tracing::warn!(
            "{listener} has no authentication, and on 0.0.0.0 it also accepts IPv6, as a JVM does, \
             for example at [{example}]:{}; make sure that your firewall covers IPv6, or, if \
             all nodes and clients connect by IPv4, add -D{PREFER_IPV4_STACK}=true to KAFKA_OPTS",
            bound.port()
        );
    }
}
