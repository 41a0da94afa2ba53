//! The kinds of facts that checks need, and which of them are missing.

use kraftd_common::reason::Reason;
use kraftd_core::controller::safeguards::SickBrokerAction;
use kraftd_core::types::format::count;

use super::broker_view::BrokerView;
use super::layout::TRANSACTIONS_TOPIC;
use super::meter::{
    coordinators, disks, entrance, file, in_force, replication, responses, transactions,
};
use super::missing::{
    AffectedNodes, MissingReasons, missing_everywhere, missing_if, missing_metadata_log,
};
use super::source::SourceKind;
use super::subject::Subject;
use super::voter::VoterFacts;

macro_rules! needs {
    ($(requires_quorum_leader = $requires_quorum_leader:literal {
        $($need:ident $title:literal $missing:expr;)*
    })*) => {
        /// A kind of fact that a check needs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Need { $($($need,)*)* }

        impl Need {
            pub const ALL: &[Self] = &[$($(Self::$need,)*)*];

            /// The name of these facts in the list that follows "Not checked:".
            pub const fn title(self) -> &'static str {
                match self { $($(Self::$need => $title,)*)* }
            }

            /// Whether these facts are available only if the quorum's leader has responded. All
            /// other facts are available only if the metadata could be read.
            const fn requires_quorum_leader(self) -> bool {
                match self { $($(Self::$need => $requires_quorum_leader,)*)* }
            }

            /// The function that says where and why these facts are missing.
            const fn missing_finder(self) -> fn(&Subject<'_>) -> MissingReasons {
                match self { $($(Self::$need => $missing,)*)* }
            }
        }
    };
}

// Each line has a `Need` variant, its title for the user, and the function that says where and why
// its facts are missing.
needs! {
    requires_quorum_leader = false {
        Metadata "partitions" |_| Vec::new();
        Log "the metadata log" missing_metadata_log;
        History "past events" missing_history;
        AllTopics "hidden topics" missing_topics;
        Moves "reassignments" missing_reassignments;
        TopicSettings "topic configs" missing_topic_configs;
    }
    requires_quorum_leader = true {
        Leader "the quorum" |_| Vec::new();
        Voters "the voters' views" |subject| subject.missing_at_voters(|_| None);
        OwnViews "voter connections and refused clients" missing_local_statuses;
        Storage "the controllers' storage" |subject|
            subject.missing_at_voters(VoterFacts::why_storage_unknown);
        VoterSettings "static controller configs" missing_voter_configs;
    }
    requires_quorum_leader = false {
        Disks "disks" disks::missing_disks;
        LogEnds "replica progress" replication::missing_log_ends;
        Delays "slow brokers" replication::missing_delays;
        Responses "response times" responses::missing_response_times;
        Samples "sick brokers" missing_samples;
        Settings "static broker configs" file::missing_broker_configs;
        InForce "effective configs" in_force::missing_effective_configs;
        Entrance "the client listener" entrance::missing_new_connections;
        Certificates "the brokers' certificates" entrance::missing_certificates;
        Coordinators "group coordinators" coordinators::missing_coordinators;
        Transactions "open transactions" transactions::missing_transactions;
    }
}

impl Need {
    /// Whether collecting these facts requires access to the controllers or to their metadata log.
    pub(crate) const fn requires_controller_access(self) -> bool {
        self.requires_quorum_leader() || matches!(self, Self::Log | Self::History | Self::InForce)
    }

    /// Whether the image shows default values, such as "no reassignment", when these facts are
    /// missing. A check that needs the facts could then report something false.
    pub const fn misleads_if_missing(self) -> bool {
        matches!(
            self,
            Self::Metadata | Self::Log | Self::AllTopics | Self::Moves
        )
    }
}

/// Facts of one kind that are missing for one reason.
#[derive(Clone, Debug)]
pub struct Gap {
    pub need: Need,
    pub reason: Reason,
    pub affected_nodes: AffectedNodes,
}

impl Gap {
    /// Whether the user could obtain the missing facts by granting access, changing a config or
    /// retrying. If not, their checks do not apply to this cluster: the Java controller does not
    /// report the facts, there are too few brokers to compare, or no client has ever used a
    /// transaction.
    pub(crate) fn can_be_obtained(&self, subject: &Subject<'_>) -> bool {
        let is_unsupported =
            self.need.requires_quorum_leader() && self.reason == Reason::Unsupported;
        let lacks_brokers =
            self.need == Need::Delays && !replication::can_compare_followers(subject);
        let are_transactions_unused = self.need == Need::Transactions
            && subject.image().topic_by_name(TRANSACTIONS_TOPIC).is_none();
        !is_unsupported && !lacks_brokers && !are_transactions_unused
    }
}

/// Why past events are unknown. They count as unknown without access to the metadata log, because
/// polling the brokers shows changes but not their causes.
fn missing_history(subject: &Subject<'_>) -> MissingReasons {
    let missing_log = missing_metadata_log(subject);
    if !missing_log.is_empty() {
        return missing_log;
    }
    missing_if(
        subject.timeline.start().is_none(),
        "no older records were read",
    )
}

fn missing_topics(subject: &Subject<'_>) -> MissingReasons {
    let view = subject.facts.source.broker_view();
    let may_lack_topics =
        view.is_some_and(|view| view.why_topics_hidden(subject.image()).is_some());
    missing_if(
        may_lack_topics,
        "this principal may lack DESCRIBE on some topics",
    )
}

fn missing_reassignments(subject: &Subject<'_>) -> MissingReasons {
    let view = subject.facts.source.broker_view();
    missing_everywhere(
        view.and_then(BrokerView::why_describe_quorum_failed)
            .map(Reason::Other),
    )
}

fn missing_topic_configs(subject: &Subject<'_>) -> MissingReasons {
    let view = subject.facts.source.broker_view();
    let unreadable_topic_count = view.map_or(0, |view| view.unreadable_config_topic_count);
    let topics = count(unreadable_topic_count, "topic");
    missing_if(
        unreadable_topic_count > 0,
        &format!("the principal lacks DESCRIBE_CONFIGS on {topics}"),
    )
}

fn missing_local_statuses(subject: &Subject<'_>) -> MissingReasons {
    subject.missing_at_voters(|view| view.local_status.is_none().then_some(Reason::Unsupported))
}

fn missing_voter_configs(subject: &Subject<'_>) -> MissingReasons {
    subject.missing_at_voters(VoterFacts::why_settings_unknown)
}

/// Why the samples of the followers' replication, from which sick brokers are detected, are
/// missing.
fn missing_samples(subject: &Subject<'_>) -> MissingReasons {
    if !subject.has_followers() {
        return Vec::new();
    }
    if subject.safeguard_policy().sick_action() == SickBrokerAction::Off {
        return missing_everywhere(Some(Reason::TurnedOff));
    }

    // If the quorum's leader samples the brokers, this process needs no samples of its own.
    let quorum = subject.quorum();
    if quorum.leader.is_some() && !quorum.needs_local_sampling(subject.image()) {
        return Vec::new();
    }
    let sampling_gap = subject.facts.suspected_brokers.gap();
    missing_everywhere(sampling_gap.map(|reason| subject.refine_reason(reason)))
}

impl Subject<'_> {
    /// All facts that are missing, by kind and reason.
    pub fn gaps(&self) -> Vec<Gap> {
        Vec::from_iter(Need::ALL.iter().flat_map(|&need| {
            let missing = self.missing_reasons(need).into_iter();
            missing.map(move |(reason, place)| Gap {
                need,
                reason,
                affected_nodes: place,
            })
        }))
    }

    pub fn lacks(&self, need: Need) -> bool {
        !self.missing_reasons(need).is_empty()
    }

    fn missing_reasons(&self, need: Need) -> MissingReasons {
        if need.requires_quorum_leader() {
            if self.quorum().leader.is_none() {
                return missing_if(true, "no report from the quorum leader");
            }
        } else if matches!(self.facts.source.kind, SourceKind::Nothing) {
            return missing_if(true, "no metadata");
        }

        let find_missing = need.missing_finder();
        find_missing(self)
    }
}
