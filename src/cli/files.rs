//! Reads the settings of the controllers, to compare them with those of the brokers.

use std::collections::BTreeMap;

use super::remote::RemoteArgs;
use super::{network, report};
use crate::advice::checks::agreement::Files;
use crate::advice::checks::settings::FileValue;
use crate::runtime::{Client, ClientOptions};
use crate::tools::brokers::{read_all, shared_values};
use crate::tools::quorum::outline::Outline;
use crate::types::Failure;

/// Returns the values that must agree, and the lines of the brokers' files for which another value
/// counts.
pub(super) fn compare(
    remote: &RemoteArgs,
    outline: &Outline,
) -> Result<(Files, Vec<FileValue>), Failure> {
    let brokers = remote.brokers()?;
    let mut values = Vec::from_iter(brokers.iter().flat_map(|brokers| brokers.overridden()));
    let mut controllers = BTreeMap::new();
    if outline.leader_address.is_some() {
        let work = async |client: &Client| read_all(&client.settings, &outline.addresses).await;
        for (id, result) in
            network::with_client(remote.client_with(ClientOptions::default())?, None, work)?
        {
            let brokers = brokers.filter(|_| outline.facts.quorum.leader == Some(id));
            match result {
                Ok(layers) => {
                    values.extend(
                        brokers
                            .iter()
                            .flat_map(|brokers| brokers.misplaced(&layers)),
                    );
                    controllers.insert(id, layers);
                }
                Err(why) if brokers.is_some_and(|brokers| !brokers.settings.is_empty()) => {
                    report::note(&format!(
                        "the file of the active controller is unknown: {why}"
                    ));
                }
                Err(_) => {}
            }
        }
    }
    let files = Files {
        brokers: brokers
            .map(|brokers| shared_values(&brokers.settings))
            .unwrap_or_default(),
        controllers: shared_values(&controllers),
    };
    Ok((files, values))
}
