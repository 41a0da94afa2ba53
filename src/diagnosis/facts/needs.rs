//! The kinds of facts that checks need, and which of them are missing.

use kraftd_common::reason::Reason;
use kraftd_core::controller::safeguards::SickBrokerAction;
use kraftd_core::types::format::count;

use super::broker_view::BrokerView;
use super::layout::TRANSACTIONS;
use super::meter::{
    coordinators, disks, entrance, file, in_force, replication, responses, transactions,
};
use super::missing::{Missing, Place, because, everywhere, log};
use super::source::SourceKind;
use super::subject::Subject;
use super::voter::VoterFacts;

macro_rules! needs {
    ($(is_of_quorum = $is_of_quorum:literal {
        $($need:ident $title:literal $missing:expr;)*
    })*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Need { $($($need,)*)* }

        impl Need {
            pub const ALL: &[Self] = &[$($(Self::$need,)*)*];

            /// Follows "Not checked:".
            pub const fn title(self) -> &'static str {
                match self { $($(Self::$need => $title,)*)* }
            }

            /// Such facts need a leader, and all others need metadata.
            const fn is_of_quorum(self) -> bool {
                match self { $($(Self::$need => $is_of_quorum,)*)* }
            }

            const fn gaps(self) -> fn(&Subject<'_>) -> Missing {
                match self { $($(Self::$need => $missing,)*)* }
            }
        }
    };
}

// Each row has the function that says where and why its facts are missing.
needs! {
    is_of_quorum = false {
        Metadata "partitions" |_| Vec::new();
        Log "the metadata log" log;
        History "past events" history;
        AllTopics "hidden topics" all_topics;
        Moves "reassignments" moves;
        TopicSettings "topic configs" topic_settings;
    }
    is_of_quorum = true {
        Leader "the quorum" |_| Vec::new();
        Voters "the voters' views" |subject| subject.at_voters(|_| None);
        OwnViews "voter connections and refused clients" own_views;
        Storage "the controllers' storage" |subject| subject.at_voters(VoterFacts::storage_gap);
        VoterSettings "static controller configs" voter_settings;
    }
    is_of_quorum = false {
        Disks "disks" disks::missing;
        LogEnds "replica progress" replication::missing_log_ends;
        Delays "slow brokers" replication::missing_delays;
        Responses "response times" responses::missing;
        Samples "sick brokers" samples;
        Settings "static broker configs" file::missing;
        InForce "effective configs" in_force::missing;
        Entrance "the client listener" entrance::missing;
        Certificates "the brokers' certificates" entrance::missing_certificates;
        Coordinators "group coordinators" coordinators::missing;
        Transactions "open transactions" transactions::missing;
    }
}

impl Need {
    /// Whether such facts come from the controllers, or need their log for a comparison.
    pub(crate) const fn is_of_controllers(self) -> bool {
        self.is_of_quorum() || matches!(self, Self::Log | Self::History | Self::InForce)
    }

    /// In an image, a missing fact of this kind looks like a default. So a rule that needs the
    /// fact can find something that is not true.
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
    pub place: Place,
}

impl Gap {
    /// Whether access, a config or a retry could bring the facts. Otherwise their checks cannot
    /// apply to this cluster: the Java controller does not report them, too few brokers exist, or
    /// no client has ever used a transaction.
    pub(crate) fn can_close(&self, subject: &Subject<'_>) -> bool {
        let is_unsupported = self.need.is_of_quorum() && self.reason == Reason::Unsupported;
        let lacks_brokers = self.need == Need::Delays && !replication::can_compare(subject);
        let is_unused = self.need == Need::Transactions
            && subject.image().topic_by_name(TRANSACTIONS).is_none();
        !is_unsupported && !lacks_brokers && !is_unused
    }
}

/// The changes that an observer sees at the brokers lack their causes.
fn history(subject: &Subject<'_>) -> Missing {
    match log(subject) {
        none if none.is_empty() => because(
            subject.timeline.start().is_none(),
            "no older records were read",
        ),
        missing => missing,
    }
}

fn all_topics(subject: &Subject<'_>) -> Missing {
    let view = subject.facts.source.broker_view();
    let may_hide = view.is_some_and(|view| view.why_any_hidden(subject.image()).is_some());
    because(may_hide, "this principal may lack DESCRIBE on some topics")
}

fn moves(subject: &Subject<'_>) -> Missing {
    let view = subject.facts.source.broker_view();
    everywhere(view.and_then(BrokerView::why_refused).map(Reason::Other))
}

fn topic_settings(subject: &Subject<'_>) -> Missing {
    let view = subject.facts.source.broker_view();
    let hidden = view.map_or(0, |view| view.topics_without_settings);
    let topics = count(hidden, "topic");
    because(
        hidden > 0,
        &format!("the principal lacks DESCRIBE_CONFIGS on {topics}"),
    )
}

fn own_views(subject: &Subject<'_>) -> Missing {
    subject.at_voters(|view| view.own.is_none().then_some(Reason::Unsupported))
}

fn voter_settings(subject: &Subject<'_>) -> Missing {
    subject.at_voters(VoterFacts::settings_gap)
}

fn samples(subject: &Subject<'_>) -> Missing {
    let (quorum, image) = (subject.quorum(), subject.image());
    if !subject.has_followers() {
        return Vec::new();
    }
    if subject.policy().sick_action() == SickBrokerAction::Off {
        return everywhere(Some(Reason::TurnedOff));
    }
    let is_own_task = quorum.leader.is_none() || quorum.needs_outside_watch(image);
    let gap = subject.facts.sampling.gap().filter(|_| is_own_task);
    everywhere(gap.map(|reason| subject.explained(reason)))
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
        match need.is_of_quorum() {
            true if self.quorum().leader.is_none() => {
                because(true, "no report from the quorum leader")
            }
            false if matches!(self.facts.source.kind, SourceKind::Nothing) => {
                because(true, "no metadata")
            }
            true | false => need.gaps()(self),
        }
    }
}
