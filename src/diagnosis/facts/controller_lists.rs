//! Where the addresses in each broker's list of controllers lead.
//!
//! The list is `controller.quorum.bootstrap.servers`, or `controller.quorum.voters` if the former
//! is empty. A broker fetches from the leader that it knows, and turns to the list when that leader
//! stops responding. It never falls back on the voters in the metadata log, not even in a dynamic
//! quorum. So an outdated list goes unnoticed until the next change of the leader.
//!
//! An address that differs from those of the voters may be an alias or a load balancer. The program
//! tests such addresses, as [`AddressTestPlan`] says, and adds the results to the facts. It counts
//! them as untestable unless it also reaches the voters' own ports.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::Image;
use kraftd_core::types::{HostPort, NodeId, SecurityProtocol};

use super::cluster::ClusterFacts;
use super::destination::{AddressTests, Destination};
use super::settings::{controller_list, parse_controller_list};
use super::voter::address_of;

/// The addresses to test, and what the test has to know about the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressTestPlan {
    /// Empty in the usual case, in which the brokers list the voters' own addresses.
    pub addresses: BTreeSet<HostPort>,
    /// The addresses of each voter, on all of its listeners.
    pub voters: BTreeMap<NodeId, Vec<HostPort>>,
    pub cluster_id: Option<String>,
    /// Whether a client without credentials can query the voters, and causes no logged rejection.
    pub may_query_anonymously: bool,
}

/// One list of controllers, with the active brokers that have it.
pub(crate) struct ControllerList<'a> {
    /// The config that holds the list.
    pub(crate) key: &'a str,
    pub(crate) brokers: Vec<NodeId>,
    /// Empty if the list is too long, or malformed.
    pub(crate) destinations: AddressTests,
}

impl ControllerList<'_> {
    pub(crate) fn has(&self, is_wanted: impl Fn(&Destination) -> bool) -> bool {
        self.destinations.values().any(is_wanted)
    }

    pub(crate) fn reaches_voter(&self) -> bool {
        self.has(|to| matches!(to, Destination::Voters(_) | Destination::ProxyTo(_)))
    }

    /// Whether it is proven that no address leads to a voter.
    pub(crate) fn is_outdated(&self) -> bool {
        let is_useless =
            |to: &Destination| matches!(to, Destination::NonVoter(_) | Destination::NoController);
        !self.destinations.is_empty() && self.destinations.values().all(is_useless)
    }
}

/// The addresses with which controller `id` has registered, one for each listener.
fn registered_addresses(image: &Image, id: NodeId) -> impl Iterator<Item = HostPort> {
    let registration = image.controllers().get(&id);
    let endpoints = registration
        .into_iter()
        .flat_map(|node| node.endpoints.iter());
    endpoints.map(|endpoint| endpoint.address())
}

/// The addresses in a list of controllers that is written as `key=value`.
fn addresses_of_property(property: &str) -> Option<Vec<HostPort>> {
    parse_controller_list(property.split_once('=')?.1)
}

impl ClusterFacts {
    /// The addresses of each voter. The first is the one in the voter set, if that is known. The
    /// others are from its registration, because the brokers may use another listener than kraftd.
    pub(crate) fn voter_addresses(&self, image: &Image) -> BTreeMap<NodeId, Vec<HostPort>> {
        let controllers = self.controllers();
        BTreeMap::from_iter(self.quorum.voter_ids().map(|id| {
            let voter = controllers.voters.iter().find(|voter| voter.key.id == id);
            let endpoint = voter.and_then(|voter| voter.endpoint.as_ref());
            let addresses = endpoint.map(address_of).into_iter();
            (
                id,
                Vec::from_iter(addresses.chain(registered_addresses(image, id))),
            )
        }))
    }

    /// The distinct lists of controllers of the active brokers. Empty if the voters are unknown.
    pub(crate) fn controller_lists<'a>(&'a self, image: &'a Image) -> Vec<ControllerList<'a>> {
        // Most clusters have one list for all brokers, which is then judged only once.
        let mut brokers_by_property = BTreeMap::<_, Vec<NodeId>>::new();
        for (id, settings) in self.broker_settings(image) {
            // A combined node that votes needs no list, because each new leader contacts it.
            if let Some(property) = controller_list(settings)
                && !self.quorum.voters.is_empty()
                && !self.quorum.has_voter(id)
            {
                brokers_by_property.entry(property).or_default().push(id);
            }
        }

        let voters = self.voter_addresses(image);
        let judge = |((key, value), brokers)| {
            let mut destinations = AddressTests::new();
            for address in parse_controller_list(value).unwrap_or_default() {
                let owners = voters.iter().filter(|(_, own)| own.contains(&address));
                let owner_ids = BTreeSet::from_iter(owners.map(|(id, _)| *id));
                let destination = if owner_ids.is_empty() {
                    self.tested_destination(image, &address)
                } else {
                    Destination::Voters(owner_ids)
                };
                destinations.insert(address, destination);
            }
            ControllerList {
                key,
                brokers,
                destinations,
            }
        };
        brokers_by_property.into_iter().map(judge).collect()
    }

    /// Whether an address in a broker's list, written as `key=value`, leads to `voter`. `None` if
    /// that depends on a name which this process cannot test.
    pub(crate) fn list_reaches(
        &self,
        image: &Image,
        property: &str,
        voter: NodeId,
    ) -> Option<bool> {
        let voters = self.voter_addresses(image);
        let own = voters.get(&voter)?;
        let reaches = |address: &HostPort| match self.address_tests.get(address) {
            _ if own.contains(address) => Some(true),
            Some(Destination::Voters(ids)) => Some(ids.contains(&voter)),
            Some(Destination::ProxyTo(id)) if *id == voter => Some(true),
            Some(Destination::NoController) => Some(false),
            _ => {
                let is_of_other_voter = voters.values().flatten().any(|it| it == address);
                let differs = own.iter().all(|own| own.differs_from(address));
                (is_of_other_voter || differs).then_some(false)
            }
        };

        let results = Vec::from_iter(addresses_of_property(property)?.iter().map(reaches));
        if results.contains(&Some(true)) {
            return Some(true);
        }
        results.iter().all(Option::is_some).then_some(false)
    }

    /// Where an address leads that differs from those of the voters.
    fn tested_destination(&self, image: &Image, address: &HostPort) -> Destination {
        match self.address_tests.get(address) {
            // Only its registration identifies a controller that does not vote. Its response could
            // have come through a load balancer that also leads to the voters.
            Some(Destination::Unidentified) => {
                let mut ids = image.controllers().keys().copied();
                ids.find(|id| registered_addresses(image, *id).any(|own| own == *address))
                    .map_or(Destination::Unidentified, Destination::NonVoter)
            }
            Some(destination) => destination.clone(),
            // An observer with broker access only runs no tests, so no result will arrive.
            None if self.source.broker_view().is_some() => Destination::Untestable,
            None => Destination::Pending,
        }
    }

    /// What the program has to test, to fill [`Self::address_tests`].
    pub fn address_test_plan(&self, image: &Image) -> AddressTestPlan {
        let voters = self.voter_addresses(image);

        let mut addresses = BTreeSet::new();
        for list in self.controller_lists(image) {
            // Further addresses do not matter in a list that has all voters.
            let is_listed = |own: &HostPort| list.destinations.contains_key(own);
            if !voters.values().all(|own| own.iter().any(is_listed)) {
                addresses.extend(list.destinations.into_keys());
            }
        }

        // The advice for a broker that is cut off depends on where its list leads.
        let brokers = self.brokers.keys();
        let properties = brokers.filter_map(|id| self.controller_list_if_cut_off(image, *id));
        addresses.extend(properties.filter_map(addresses_of_property).flatten());
        addresses.retain(|address| !voters.values().any(|own| own.contains(address)));

        let is_plaintext = |id: &NodeId| {
            image.controllers().get(id).is_some_and(|node| {
                let mut protocols = node.endpoints.iter().map(|own| own.security_protocol);
                protocols.all(|protocol| protocol == SecurityProtocol::Plaintext.id())
            })
        };
        AddressTestPlan {
            addresses,
            cluster_id: self.controllers().cluster_id.map(str::to_owned),
            may_query_anonymously: voters.keys().all(is_plaintext)
                && image.acls().by_id().is_empty(),
            voters,
        }
    }
}
