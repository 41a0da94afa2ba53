//! Invariants that are checked after every event, one in each file. Those in the folders are about
//! single decisions. A broken invariant ends the run.

pub(crate) mod advice_followed;
pub(crate) mod answered_once;
pub(crate) mod audit_records;
pub(crate) mod commit_monotonic;
pub(crate) mod committed_never_lost;
pub(crate) mod committed_on_a_majority;
pub(crate) mod consensus;
pub(crate) mod controller;
pub(crate) mod copies_kept;
pub(crate) mod cuts_admitted;
pub(crate) mod elections_keep_messages;
pub(crate) mod epoch_stable;
pub(crate) mod epochs_last;
pub(crate) mod gaps_complete;
pub(crate) mod held_brokers_skipped;
pub(crate) mod histories_apart;
pub(crate) mod images_equal;
pub(crate) mod leaders_valid;
pub(crate) mod leadership_avoided;
pub(crate) mod leadership_preferred;
pub(crate) mod liveness;
pub(crate) mod log_matching;
pub(crate) mod loss_admitted;
pub(crate) mod messages_never_lost;
pub(crate) mod numbers_unique;
pub(crate) mod one_leader_an_epoch;
pub(crate) mod only_sick_listed;
pub(crate) mod overrulings_proven;
pub(crate) mod replacements_noticed;
pub(crate) mod replies_true;
pub(crate) mod responses_held;
pub(crate) mod runs_apart;
pub(crate) mod settings_kept;
pub(crate) mod shutdowns_guarded;
pub(crate) mod stops_forecast;
pub(crate) mod surveys_valid;
pub(crate) mod votes_durable;
pub(crate) mod works_while_sick;
pub(crate) mod writes_survive;

pub(crate) use crate::log::Counts;

/// The invariants with their state.
#[derive(Default)]
pub(crate) struct Invariants {
    pub answered: answered_once::Invariant,
    pub commit: commit_monotonic::Invariant,
    pub committed: committed_never_lost::Invariant,
    pub gaps: gaps_complete::Invariant,
    pub guard: shutdowns_guarded::Invariant,
    pub holds: held_brokers_skipped::Invariant,
    pub images: images_equal::Invariant,
    pub leaders: one_leader_an_epoch::Invariant,
    pub listed: only_sick_listed::Invariant,
    pub logs: log_matching::Invariant,
    pub losses: loss_admitted::Invariant,
    pub messages: messages_never_lost::Invariant,
    pub numbers: numbers_unique::Invariant,
    pub settings: settings_kept::Invariant,
    pub sick: works_while_sick::Invariant,
    pub stable: epoch_stable::Invariant,
    pub voter_sets: consensus::voter_sets::History,
    pub votes: votes_durable::Invariant,
}

impl Invariants {
    pub(crate) fn new(config: &crate::config::Config) -> Self {
        let voters = crate::host::voters(config).into_iter().map(|it| it.key);
        Self {
            voter_sets: consensus::voter_sets::History::new(voters.collect()),
            ..Self::default()
        }
    }
}
