//! The role of a node, as logs, metrics and other nodes see it.

use std::fmt;

/// The name of a node's role, as in Kafka's metric `current-state`.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum RoleName {
    /// The node has not reported a role yet.
    #[default]
    Unreported,
    Unattached,
    UnattachedVoted,
    Prospective,
    ProspectiveVoted,
    Candidate,
    Follower,
    /// A follower that is no voter.
    Observer,
    Leader,
    Resigned,
    /// The name of a role that only a newer peer has.
    Unknown(String),
}

impl RoleName {
    pub fn as_str(&self) -> &str {
        match self {
            Self::Unreported => "",
            Self::Unattached => "unattached",
            Self::UnattachedVoted => "unattached-voted",
            Self::Prospective => "prospective",
            Self::ProspectiveVoted => "prospective-voted",
            Self::Candidate => "candidate",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Leader => "leader",
            Self::Resigned => "resigned",
            Self::Unknown(name) => name,
        }
    }

    /// Parses the name of a role that a peer has reported.
    pub fn parse(name: &str) -> Self {
        match name {
            "" => Self::Unreported,
            "unattached" => Self::Unattached,
            "unattached-voted" => Self::UnattachedVoted,
            "prospective" => Self::Prospective,
            "prospective-voted" => Self::ProspectiveVoted,
            "candidate" => Self::Candidate,
            "follower" => Self::Follower,
            "observer" => Self::Observer,
            "leader" => Self::Leader,
            "resigned" => Self::Resigned,
            _ => Self::Unknown(name.to_owned()),
        }
    }
}

impl fmt::Display for RoleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Debug output shows a role by the same name as all other output.
impl fmt::Debug for RoleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_kept_and_only_a_new_one_is_unknown() {
        let names = "unattached,unattached-voted,prospective,prospective-voted,candidate,\
                     follower,observer,leader,resigned,,witness";
        for name in names.split(',') {
            let role = RoleName::parse(name);
            assert_eq!(role.to_string(), name);
            assert_eq!(matches!(role, RoleName::Unknown(_)), name == "witness");
        }
    }
}
