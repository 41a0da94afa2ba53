//! The kinds of facts that checks need, and which of them are missing.

use kraftd_common::reason::Reason;
use kraftd_core::controller::protections::SickBrokerAction;
use kraftd_core::image::Image;
use kraftd_core::types::SecurityProtocol;
use kraftd_core::types::format::count;

use super::broker::BrokerFacts;
use super::broker_view::BrokerView;
use super::layout::{CONSUMER_OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use super::missing::{
    AffectedNodes, MissingReasons, missing_everywhere, missing_if, missing_metadata_log,
};
use super::poller::BROKERS_FOR_COMPARISON_MIN;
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
        VoterSettings "static controller configs" |subject|
            subject.missing_at_voters(VoterFacts::why_settings_unknown);
    }
    requires_quorum_leader = false {
        Disks "disks" |subject| subject.missing_at_brokers(|broker| broker.disks.gap());
        LogEnds "replica progress" missing_log_ends;
        Delays "slow brokers" missing_delays;
        Responses "response times" |subject|
            subject.missing_at_brokers(|broker| broker.slow_response.gap());
        Samples "sick brokers" missing_samples;
        Settings "static broker configs" |subject|
            subject.missing_at_brokers(|broker| broker.settings.gap());
        ControllerLists "the brokers' lists of controllers" missing_address_tests;
        Effective "effective configs" missing_effective_configs;
        Entrance "the client listener" missing_new_connections;
        Certificates "the brokers' certificates" |subject|
            subject.missing_at_brokers(|broker| broker.certificate.gap());
        Coordinators "group coordinators" |subject|
            subject.missing_at_brokers(|broker| broker.stalled_coordinators.gap());
        Transactions "open transactions" missing_transactions;
    }
}

impl Need {
    /// Whether the cluster has anything that these facts describe. If not, they cannot be missing.
    fn applies_to(self, image: &Image) -> bool {
        let has_partitions = image.partition_count() > 0;
        match self {
            Self::Disks | Self::Transactions => has_partitions,
            // These facts are about followers, which need a second broker.
            Self::LogEnds | Self::Delays | Self::Responses | Self::Samples => {
                has_partitions && image.brokers().len() > 1
            }
            Self::Certificates => {
                let tls_protocols = [SecurityProtocol::Ssl.id(), SecurityProtocol::SaslSsl.id()];
                let brokers = image.brokers().values();
                let mut endpoints = brokers.flat_map(|broker| &broker.endpoints);
                endpoints.any(|endpoint| tls_protocols.contains(&endpoint.security_protocol))
            }
            Self::Coordinators => image.topic_by_name(CONSUMER_OFFSETS_TOPIC).is_some(),
            _ => true,
        }
    }

    /// Whether collecting these facts requires access to the controllers or to their metadata log.
    pub(crate) const fn requires_controller_access(self) -> bool {
        self.requires_quorum_leader() || matches!(self, Self::Log | Self::History | Self::Effective)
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
        let lacks_brokers = self.need == Need::Delays && !can_compare_followers(subject);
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

/// The brokers whose list of controllers is proven neither to lead to a voter, nor to be outdated.
fn missing_address_tests(subject: &Subject<'_>) -> MissingReasons {
    let lists = subject.facts.controller_lists(subject.image()).into_iter();
    let unproven_lists = lists.filter(|list| !list.reaches_voter() && !list.is_outdated());
    let mut brokers = Vec::from_iter(unproven_lists.flat_map(|list| list.brokers));
    if brokers.is_empty() || !subject.scope_involves_any(&brokers) {
        return Vec::new();
    }

    brokers.sort_unstable();
    let reason = "they have no voter's address, and kraftd cannot test the others from here";
    vec![(
        Reason::Other(reason.to_owned()),
        AffectedNodes::Brokers(brokers),
    )]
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

fn missing_log_ends(subject: &Subject<'_>) -> MissingReasons {
    subject.missing_at_brokers(|broker| broker.replication.gap())
}

/// Whether the cluster has enough brokers to show that one follower is slower than another.
fn can_compare_followers(subject: &Subject<'_>) -> bool {
    subject.image().brokers().len() >= BROKERS_FOR_COMPARISON_MIN
}

fn missing_delays(subject: &Subject<'_>) -> MissingReasons {
    if can_compare_followers(subject) {
        return missing_log_ends(subject);
    }
    let reason_text = format!("a comparison needs {BROKERS_FOR_COMPARISON_MIN} brokers");
    missing_if(true, &reason_text)
}

fn missing_effective_configs(subject: &Subject<'_>) -> MissingReasons {
    let missing_log = missing_metadata_log(subject);
    if !missing_log.is_empty() || subject.image().partition_count() == 0 {
        return missing_log;
    }
    subject.missing_at_brokers(|broker| broker.config_differences.gap())
}

/// Returns [`Reason::NotAsked`] if no new connection to the broker was attempted. Returns `None`
/// after any attempt, because a failed attempt is a test result too.
fn reason_if_not_attempted(broker: &BrokerFacts) -> Option<&Reason> {
    let reason = broker.new_connection.gap()?;
    (*reason == Reason::NotAsked).then_some(reason)
}

fn missing_new_connections(subject: &Subject<'_>) -> MissingReasons {
    let mut brokers = subject.image().brokers().values();
    if brokers.any(|broker| broker.endpoints.len() > 1) {
        return subject.missing_at_brokers(reason_if_not_attempted);
    }

    // If each broker has only one listener, every response has come through the listener that
    // clients use. So a response to the query of the log directories, even a denial, shows that a
    // client can connect.
    subject.missing_at_brokers(|broker| {
        reason_if_not_attempted(broker)?;
        let reason = broker.disks.gap()?;
        (!matches!(reason, Reason::Denied(_))).then_some(reason)
    })
}

fn missing_transactions(subject: &Subject<'_>) -> MissingReasons {
    let mut missing = subject.missing_at_brokers(|broker| broker.hanging_transactions.gap());
    for (reason, _) in &mut missing {
        if *reason == Reason::NotAsked {
            let explanation = "only `kraftd observe` or a controller watches for long enough";
            *reason = Reason::Other(explanation.to_owned());
        }
    }
    missing
}

/// Why the samples of the followers' replication, from which sick brokers are detected, are
/// missing.
fn missing_samples(subject: &Subject<'_>) -> MissingReasons {
    if subject.protection_policy().sick_action() == SickBrokerAction::Off {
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
        } else if !self.facts.source.has_metadata() {
            return missing_if(true, "no metadata");
        }

        if !need.applies_to(self.image()) {
            return Vec::new();
        }

        let find_missing = need.missing_finder();
        find_missing(self)
    }
}
