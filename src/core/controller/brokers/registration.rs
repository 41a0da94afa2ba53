//! What registrations of brokers and of controllers have in common.

use crate::image::{Endpoint, unique_endpoints};

/// Converts the listeners and features of a BrokerRegistration or ControllerRegistration request to
/// the types that the records use.
macro_rules! endpoints_and_features {
    ($request:expr) => {{
        let endpoints = $request.listeners.iter().map(|listener| Endpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
            security_protocol: listener.security_protocol,
            ..Endpoint::default()
        });
        let features = $request.features.iter().map(|feature| SupportedFeature {
            name: feature.name.to_string(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
            ..SupportedFeature::default()
        });
        (endpoints.collect::<Vec<_>>(), features.collect::<Vec<_>>())
    }};
}
pub(super) use endpoints_and_features;

/// Rejects a negative node id, because -1 means "no broker" in partitions. The Java controller
/// accepts it.
pub(super) fn check_node_id(id: i32) -> Result<(), String> {
    if id < 0 {
        return Err(format!("Node id {id} is invalid: it must not be negative"));
    }
    Ok(())
}

/// Returns the [unique endpoints](unique_endpoints), or an error if an endpoint is invalid. The
/// Java controller also rejects a missing name and an unknown security protocol, but accepts an
/// endpoint without a host or port.
pub(super) fn check_endpoints(endpoints: &[Endpoint]) -> Result<Vec<Endpoint>, String> {
    let deduplicated_endpoints = unique_endpoints(endpoints).map_err(|invalid_endpoint| {
        match invalid_endpoint.name.as_str() {
            "" => "A listener has no name".to_owned(),
            name => {
                let protocol = invalid_endpoint.security_protocol;
                format!("Unknown security protocol {protocol} in listener {name}")
            }
        }
    })?;

    for Endpoint {
        name, host, port, ..
    } in &deduplicated_endpoints
    {
        if host.is_empty() {
            return Err(format!("Listener {name} has no host"));
        }
        if *port == 0 {
            return Err(format!("Listener {name} has port 0"));
        }
    }
    Ok(deduplicated_endpoints)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports(listeners: &[(&str, &str, i16, u16)]) -> Result<Vec<u16>, String> {
        let endpoint = |&(name, host, security_protocol, port): &(&str, &str, i16, u16)| Endpoint {
            name: name.to_owned(),
            host: host.to_owned(),
            port,
            security_protocol,
            ..Endpoint::default()
        };
        let endpoints: Vec<Endpoint> = listeners.iter().map(endpoint).collect();
        let unique = check_endpoints(&endpoints)?;
        Ok(unique.into_iter().map(|it| it.port).collect())
    }

    #[test]
    fn last_listener_with_a_name_replaces_earlier_ones() {
        let listeners = [("A", "", 0, 0), ("B", "h", 1, 2), ("A", "h", 3, 3)];
        assert_eq!(ports(&listeners), Ok(vec![3, 2]));
        assert_eq!(ports(&[]), Ok(Vec::new()));
    }

    #[test]
    fn invalid_listeners_are_rejected() {
        for (listener, message) in [
            (("", "h", 0, 2), "A listener has no name"),
            (
                ("B", "h", -1, 2),
                "Unknown security protocol -1 in listener B",
            ),
            (
                ("B", "h", 4, 2),
                "Unknown security protocol 4 in listener B",
            ),
            (("B", "h", 0, 0), "Listener B has port 0"),
            (("B", "", 0, 2), "Listener B has no host"),
        ] {
            let listeners = [("A", "h", 0, 1), listener];
            assert_eq!(ports(&listeners), Err(message.to_owned()));
        }
    }
}
