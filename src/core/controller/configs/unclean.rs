//! The effective `unclean.leader.election.enable`, as the active controller resolves it. The
//! topic's config comes first, then the controller's own dynamic config, then the cluster default,
//! and last the controller's `server.properties`. The brokers' values have no effect.

use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::image::{ConfigMap, ConfigResource, Image};
use crate::types::NodeId;

/// Tells which topics allow unclean elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UncleanElections {
    is_allowed_by_default: bool,
}

impl UncleanElections {
    /// `controller` is the active controller, and `static_value` the value in its
    /// `server.properties`. Either is `None` if it is unknown.
    #[must_use]
    pub fn resolve(image: &Image, controller: Option<NodeId>, static_value: Option<&str>) -> Self {
        let dynamic_configs = [
            controller.and_then(|id| image.node_config(id)),
            image.config(&ConfigResource::all_brokers()),
        ];
        let dynamic_value = dynamic_configs
            .into_iter()
            .find_map(|configs| configs?.get(UNCLEAN_ELECTION_CONFIG));

        Self {
            is_allowed_by_default: dynamic_value.or(static_value).is_some_and(is_enabling),
        }
    }

    /// Whether a topic with these configs allows unclean elections.
    #[must_use]
    pub fn allows_unclean(self, topic_configs: Option<&ConfigMap>) -> bool {
        topic_configs
            .and_then(|configs| configs.get(UNCLEAN_ELECTION_CONFIG))
            .map_or(self.is_allowed_by_default, is_enabling)
    }
}

/// As in the Java controller, any other value forbids unclean elections, even an invalid one.
const fn is_enabling(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}
