//! The kinds of facts that checks need, and which of them are missing.

use std::collections::BTreeMap;

use kraftd_core::controller::safeguards::Action;
use kraftd_core::types::SecurityProtocol;
use kraftd_core::types::format::count;
use kraftd_core::types::reason::{Reason, Right};

use super::broker::BrokerFacts;
use super::broker_view::BrokerView;
use super::meter::{BROKERS_MIN, OFFSETS_TOPIC};
use super::source::SourceKind;
use super::subject::Subject;
use super::survey::Scope;
use super::voter::VoterFacts;

macro_rules! needs {
    ($($need:ident $title:literal)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Need { $($need,)* }

        impl Need {
            pub const ALL: &[Self] = &[$(Self::$need,)*];

            /// Follows "Not checked:".
            pub const fn title(self) -> &'static str {
                match self { $(Self::$need => $title,)* }
            }
        }
    };
}

needs! {
    Metadata "partitions"
    Log "the metadata log"
    History "past events"
    Moves "reassignments"
    TopicSettings "the settings of topics"
    Leader "the quorum"
    Voters "the voters' views"
    OwnViews "links and refused clients"
    Storage "the controllers' storage"
    VoterSettings "the controllers' files"
    Disks "disks"
    LogEnds "the progress of replicas"
    Delays "slow brokers"
    Samples "sick brokers"
    Settings "the brokers' files"
    Entrance "the clients' listener"
    Certificates "the brokers' certificates"
    Coordinators "group coordinators"
    Transactions "open transactions"
}

impl Need {
    /// In an image, a missing fact of this kind looks like a default. So a rule that needs the
    /// fact can find something that is not true.
    pub const fn misleads_if_missing(self) -> bool {
        matches!(self, Self::Metadata | Self::Log | Self::Moves)
    }
}

/// Facts of one kind that are missing for one reason.
#[derive(Clone, Debug)]
pub struct Gap {
    pub need: Need,
    pub reason: Reason,
    pub place: Place,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    Cluster,
    Brokers(Vec<i32>),
    Controllers(Vec<i32>),
}

type Missing = Vec<(Reason, Place)>;

fn everywhere(reason: Option<Reason>) -> Missing {
    Vec::from_iter(reason.map(|reason| (reason, Place::Cluster)))
}

fn because(is_missing: bool, clause: &str) -> Missing {
    everywhere(is_missing.then(|| Reason::Other(clause.to_owned())))
}

/// Failures at different addresses count as one if their errors are equal.
fn grouped(nodes: impl Iterator<Item = (i32, Reason)>, place: fn(Vec<i32>) -> Place) -> Missing {
    let mut groups = BTreeMap::<String, (Reason, Vec<i32>)>::new();
    for (id, reason) in nodes {
        let (_, ids) = groups
            .entry(reason.to_string())
            .or_insert((reason, Vec::new()));
        ids.push(id);
    }
    Vec::from_iter(groups.into_values().map(|(reason, ids)| match reason {
        Reason::NotAsked | Reason::TurnedOff => (reason, Place::Cluster),
        _ => (reason, place(ids)),
    }))
}

/// A failed attempt is a result.
fn entrance_gap(broker: &BrokerFacts) -> Option<&Reason> {
    broker
        .entrance
        .gap()
        .filter(|reason| **reason == Reason::NotAsked)
}

impl Subject<'_> {
    pub fn gaps(&self) -> Vec<Gap> {
        Vec::from_iter(Need::ALL.iter().flat_map(|&need| {
            let missing = self.missing(need).into_iter();
            missing.map(move |(reason, place)| Gap {
                need,
                reason,
                place,
            })
        }))
    }

    pub fn lacks(&self, need: Need) -> bool {
        !self.missing(need).is_empty()
    }

    fn missing(&self, need: Need) -> Missing {
        let source = &self.facts.source;
        let view = source.broker_view();
        match need {
            Need::Leader | Need::Voters | Need::OwnViews | Need::VoterSettings | Need::Storage
                if self.quorum().leader.is_none() =>
            {
                because(true, "no report from a leader")
            }
            Need::Leader => Vec::new(),
            Need::Voters => self.at_voters(|_| None),
            Need::OwnViews => {
                self.at_voters(|view| view.own.is_none().then_some(Reason::Unsupported))
            }
            Need::Storage => self.at_voters(VoterFacts::storage_gap),
            Need::VoterSettings => self.at_voters(VoterFacts::settings_gap),
            _ if matches!(source.kind, SourceKind::Nothing) => because(true, "no metadata"),
            Need::Metadata => Vec::new(),
            Need::Log | Need::History if view.is_some() => self.only_brokers(),
            Need::Log => Vec::new(),
            Need::History => because(
                self.timeline.start().is_none(),
                "no older records were read",
            ),
            Need::Moves => everywhere(view.and_then(BrokerView::why_refused).map(Reason::Other)),
            Need::TopicSettings => {
                let hidden = view.map_or(0, |view| view.topics_without_settings);
                let clause = format!(
                    "the login lacks DESCRIBE_CONFIGS on {}",
                    count(hidden, "topic")
                );
                because(hidden > 0, &clause)
            }
            _ => self.missing_at_brokers(need),
        }
    }

    fn missing_at_brokers(&self, need: Need) -> Missing {
        let (view, image) = (self.facts.source.broker_view(), self.image());
        let with_tls = [SecurityProtocol::Ssl.id(), SecurityProtocol::SaslSsl.id()];
        let mut endpoints = image
            .brokers()
            .values()
            .flat_map(|broker| &broker.endpoints);
        let has_tls = endpoints.any(|own| with_tls.contains(&own.security_protocol));
        match need {
            Need::Certificates if has_tls => self.at_brokers(|broker| broker.certificate.gap()),
            Need::Coordinators if image.topic_by_name(OFFSETS_TOPIC).is_some() => {
                self.at_brokers(|broker| broker.coordinators.gap())
            }
            Need::Settings => self.at_brokers(|broker| broker.settings.gap()),
            // Any answer from a broker with one listener has come through that of the clients.
            Need::Entrance
                if image
                    .brokers()
                    .values()
                    .all(|broker| broker.endpoints.len() < 2) =>
            {
                self.at_brokers(|broker| {
                    entrance_gap(broker)
                        .and_then(|_| broker.disks.gap())
                        .filter(|why| !matches!(why, Reason::Denied(_)))
                })
            }
            Need::Entrance => self.at_brokers(entrance_gap),
            _ if image.partition_count() == 0 => Vec::new(),
            Need::Transactions => {
                let mut missing = self.at_brokers(|broker| broker.transactions.gap());
                for (reason, _) in missing
                    .iter_mut()
                    .filter(|(reason, _)| *reason == Reason::NotAsked)
                {
                    *reason = Reason::Other(
                        "only `kraftd observe` or a controller watches for long enough".to_owned(),
                    );
                }
                missing
            }
            Need::Disks => self.at_brokers(|broker| broker.disks.gap()),
            // An only broker has no follower.
            _ if image.brokers().len() < 2 => Vec::new(),
            Need::Delays if image.brokers().len() < BROKERS_MIN => {
                because(true, &format!("a comparison needs {BROKERS_MIN} brokers"))
            }
            Need::LogEnds | Need::Delays => self.at_brokers(|broker| broker.replication.gap()),
            Need::Samples if view.is_some() => self.only_brokers(),
            Need::Samples if self.policy().sick_action() == Action::Off => {
                everywhere(Some(Reason::TurnedOff))
            }
            Need::Samples => {
                let is_own_task =
                    self.quorum().leader.is_none() || self.quorum().needs_outside_watch(image);
                let gap = self.facts.sampling.gap().filter(|_| is_own_task);
                everywhere(gap.map(|reason| self.explained(reason)))
            }
            _ => Vec::new(),
        }
    }

    fn only_brokers(&self) -> Missing {
        let obstacle = self.facts.source.obstacle.as_ref();
        let why = obstacle
            .map(|why| format!(". {}", why.text.trim_end_matches('.')))
            .unwrap_or_default();
        because(
            true,
            &format!("this view has only what the brokers tell{why}"),
        )
    }

    /// A node does not ask the brokers if a key forbids that.
    fn explained(&self, reason: &Reason) -> Reason {
        let policy = self.policy();
        let is_off = self.facts.node.as_ref().is_some_and(|node| {
            policy.sick_action() == Action::Off
                || (!policy.sends_queries() && !node.status.only_observes)
        });
        match reason {
            Reason::NotAsked if is_off => Reason::TurnedOff,
            _ => reason.clone(),
        }
    }

    fn at_brokers(&self, gap: fn(&BrokerFacts) -> Option<&Reason>) -> Missing {
        let active = self.image().brokers().values().filter(|broker| {
            broker.is_active() && !matches!(self.scope, Scope::Broker(id) if id != broker.id.0)
        });
        let missing = active.filter_map(|broker| {
            let reason = self
                .facts
                .brokers
                .get(&broker.id.0)
                .map_or(Some(&Reason::NotAsked), gap)?;
            Some((broker.id.0, self.explained(reason)))
        });
        grouped(missing, Place::Brokers)
    }

    fn at_voters(&self, gap: fn(&VoterFacts) -> Option<Reason>) -> Missing {
        let quorum = self.facts.controllers();
        if self.facts.source.broker_view().is_some() && quorum.leader_address().is_none() {
            return self.only_brokers();
        }
        let missing = self.quorum().voter_ids().filter_map(|id| {
            let member = quorum.members.iter().find(|member| member.id == id);
            let reason = match member.and_then(|member| member.view) {
                Some(view) if view.implementation().is_none() => {
                    Reason::Denied(Right::DescribeCluster)
                }
                Some(view) => gap(view)?,
                None => {
                    let error = member.and_then(|member| member.answer?.view.as_ref().err());
                    error.cloned().unwrap_or(Reason::Unanswered)
                }
            };
            Some((id.0, reason))
        });
        grouped(missing, Place::Controllers)
    }
}
