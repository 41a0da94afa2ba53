//! The host that a node advertises when its configuration names none.
//!
//! Other machines must resolve it: in Kubernetes only a pod itself knows its short name.

use std::net::{IpAddr, UdpSocket};
use std::sync::LazyLock;

use kraftd_core::types::{Host, HostPort};

use super::jvm;

/// How likely other machines can reach a node under a host, from the worst to the best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum HostQuality {
    Loopback,
    ShortName,
    Address,
    QualifiedName,
}

fn quality(host: &str) -> HostQuality {
    if host.is_empty() || Host::new(host).is_loopback() || first_label(host) == "localhost" {
        HostQuality::Loopback
    } else if Host::new(host).address().is_some() {
        HostQuality::Address
    } else if host.contains('.') {
        HostQuality::QualifiedName
    } else {
        HostQuality::ShortName
    }
}

fn first_label(host: &str) -> &str {
    host.split_once('.').map_or(host, |(label, _)| label)
}

/// What the system knows about names and addresses.
trait Resolver {
    fn host_name(&self) -> String;
    fn addresses(&self, host: &str) -> Vec<IpAddr>;
    fn name_of(&self, address: IpAddr) -> Option<String>;
    fn is_local(&self, address: IpAddr) -> bool;
}

struct SystemResolver;

impl Resolver for SystemResolver {
    fn host_name(&self) -> String {
        rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned()
    }

    fn addresses(&self, host: &str) -> Vec<IpAddr> {
        dns_lookup::lookup_host(host)
            .into_iter()
            .flatten()
            .collect()
    }

    fn name_of(&self, address: IpAddr) -> Option<String> {
        dns_lookup::lookup_addr(&address).ok()
    }

    fn is_local(&self, address: IpAddr) -> bool {
        UdpSocket::bind((address, 0)).is_ok()
    }
}

/// The canonical name of this machine. The first call waits for the resolver.
pub fn canonical() -> &'static str {
    static NAME: LazyLock<String> = LazyLock::new(|| resolve(&SystemResolver));
    &NAME
}

/// Finds the canonical name of this machine. As in Java, it is the reverse DNS name of the host
/// name's address if that name resolves to the same address, and otherwise the address. Unlike in
/// Java, the host name itself is used if it has no address or a higher [`HostQuality`].
fn resolve(resolver: &impl Resolver) -> String {
    let name = resolver.host_name();
    if name.is_empty() {
        return "localhost".to_owned();
    }

    let versions = jvm::options().ip_versions();
    let Some(address) = versions.preferred(resolver.addresses(&name), |address| *address) else {
        return name;
    };

    let canonical = resolver.name_of(address);
    let canonical = canonical.filter(|host| resolver.addresses(host).contains(&address));
    let canonical = canonical.unwrap_or_else(|| address.to_string());
    std::cmp::max_by_key(name, canonical, |host| quality(host))
}

/// Whether this node keeps advertising its host from the voters record. That host must rank above
/// [`canonical`] in the order loopback, short name, IP address, qualified name. It must also still
/// mean this machine, since the log directory may come from another one. `servers` are the
/// bootstrap servers.
pub fn should_keep(recorded: &str, servers: &[HostPort]) -> bool {
    keeps_host(&SystemResolver, recorded, canonical(), servers)
}

fn keeps_host(resolver: &impl Resolver, recorded: &str, own: &str, servers: &[HostPort]) -> bool {
    if quality(recorded) <= quality(own) {
        return false;
    }

    // The name of a pod may have no address until the pod is ready, so the names are tried first.
    let is_recorded = |server: &HostPort| server.host() == Host::new(recorded);
    let is_local = |address| resolver.is_local(address);
    first_label(recorded).eq_ignore_ascii_case(&resolver.host_name())
        || servers.iter().any(is_recorded)
        || resolver.addresses(recorded).into_iter().any(is_local)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The machine `pod` at 10.0.0.1, with the lines of its hosts file.
    struct Hosts(&'static [&'static str]);

    impl Hosts {
        fn entries(&self) -> impl Iterator<Item = (IpAddr, &str)> {
            self.0.iter().flat_map(|line| {
                let (address, names) = line.split_once(' ').unwrap();
                names
                    .split(' ')
                    .map(move |name| (address.parse().unwrap(), name))
            })
        }
    }

    impl Resolver for Hosts {
        fn host_name(&self) -> String {
            "pod".to_owned()
        }

        fn addresses(&self, host: &str) -> Vec<IpAddr> {
            let found = self
                .entries()
                .filter(|(_, name)| *name == host && host != "stale.name");
            found
                .map(|(address, _)| address)
                .chain(host.parse().ok())
                .collect()
        }

        fn name_of(&self, address: IpAddr) -> Option<String> {
            let (_, name) = self.entries().find(|(own, _)| *own == address)?;
            Some(name.to_owned())
        }

        fn is_local(&self, address: IpAddr) -> bool {
            address == IpAddr::from([10, 0, 0, 1])
        }
    }

    #[test]
    fn canonical_name_is_used_unless_the_host_name_is_better() {
        for (hosts, expected) in [
            (&["10.0.0.1 pod.svc pod"][..], "pod.svc"),
            (&["fd00::1 six.svc pod", "10.0.0.1 pod.svc pod"], "pod.svc"),
            (&["10.0.0.1 stale.name pod"], "10.0.0.1"),
            (&["127.0.0.1 localhost.localdomain pod"], "pod"),
            (&[], "pod"),
        ] {
            assert_eq!(resolve(&Hosts(hosts)), expected, "{hosts:?}");
        }
    }

    #[test]
    fn recorded_host_kept_while_it_resolves_to_this_machine() {
        let hosts = Hosts(&["10.0.0.1 alias.svc", "10.0.0.2 other.svc"]);
        let servers = [HostPort {
            host: "service.svc".to_owned(),
            port: 9093,
        }];
        for (recorded, own, is_kept) in [
            ("pod.svc", "pod", true),
            ("pod.svc", "10.0.0.1", true),
            ("alias.svc", "pod", true),
            ("service.svc", "pod", true),
            ("10.0.0.1", "pod", true),
            ("10.0.0.2", "pod", false),
            ("other.svc", "pod", false),
            ("localhost", "pod", false),
            ("pod.old", "pod.new", false),
        ] {
            assert_eq!(
                keeps_host(&hosts, recorded, own, &servers),
                is_kept,
                "{recorded}"
            );
        }
    }
}
