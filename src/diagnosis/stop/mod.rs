//! `kraftd can-stop`: whether some nodes can stop now. `docs/maintenance.md` describes the command.
//!
//! A wrong "yes" is the worst result. So the answer relies on another node only if there is
//! evidence that it runs. `Question::answer_for` applies these rules in this order:
//!
//! 1. The answer is **no** if:
//!    * a second process tries to register the id of one of the nodes;
//!    * the nodes leave permanently, but still have replicas or are still voters;
//!    * a voter stops, and the voters that stay and are caught up are no majority;
//!    * the quorum's leader stops, and a broker does not list a voter that could take over;
//!    * a controller stops, and a broker's list of controllers would lead to no running voter;
//!    * the quorum's leader changes, and the next one would reject the credentials of a broker, or
//!      of voters that the majority needs;
//!    * a partition would go offline, reject `acks=all`, recover later, or risk an unclean
//!      election. A partition can be exempt if each of its replicas that stop is either on a hung
//!      broker, or is an unreachable leader that already blocks writes. `StopForecast::effect` has
//!      the further conditions;
//!    * one of the nodes is fenced, but says that it serves an offline partition.
//! 2. Otherwise it is **unknown** if:
//!    * a source that the user has named refuses or does not respond;
//!    * one of the nodes is fenced, runs, and cannot be asked whether it serves;
//!    * a broker's list of controllers would probably lead to no running voter, but has addresses
//!      that could not be tested;
//!    * the quorum's leader changes, and the SCRAM credential of such a node has changed;
//!    * the metadata comes from the brokers, and may lack topics or configs;
//!    * a partition depends on a `min.insync.replicas` that kraftd does not know;
//!    * a partition depends on another broker that may have died or stalled, or whose disk is
//!      about to be full.
//! 3. Otherwise it is **yes**.
//! 4. Finally, any answer, even a no, becomes **unknown** if the caller passes a reason why the
//!    facts may be outdated or incomplete. So does a yes if the quorum has no majority in sync.
//!
//! `--allow-unavoidable` accepts the outages that would also happen with all replicas and voters in
//! sync. It never accepts the risk of an unclean election.
//!
//! This file has the order of the rules. Most of the rules themselves are in `text.rs`, each next
//! to its message.
//!
//! The callers have further reasons for **unknown**:
//!
//! * `Doubt::against_stop` in `src/inspection/source/observation.rs` gives the reason for rule 4.
//!   For example, the source is a log directory, lacks records, or has no report from the leader.
//! * `src/cli/can_stop.rs` answers "unknown" without a forecast if it has no current metadata. It
//!   also probes the brokers' listeners before a yes, and applies the rules again: an active broker
//!   that refuses connections may be dead, and a fenced broker that answers runs.

mod controller_lists;
mod credentials;
mod fenced;
mod limits;
mod proof;
mod question;
mod text;
mod waves;

use std::collections::BTreeSet;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::{BrokerPhase, Image};
use kraftd_core::types::format::list;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind, Offset, quote};
use serde_json::{Value, json};

pub use self::proof::LivenessProof;
pub use self::question::{Evidence, Nodes, Question, Reply};
pub use self::text::fault_tolerance_sentence;
use self::text::{Objection, SuspicionWording};
pub use self::waves::restart_waves;
use super::facts::listed::{LISTED_MAX, partition_names_json};
use super::facts::quorum::QuorumView;
pub use crate::forecast::silent_and_unseen_brokers;
use crate::forecast::{BrokerStates, Forecast, OUTCOMES};
use crate::json_stream::Json;

/// The answer of `can-stop`, with its reasons and the effects of the stop.
#[derive(Default)]
pub struct Answer {
    pub reply: Reply,
    /// Whether waiting cannot turn the answer into a yes.
    pub is_final: bool,
    /// Whether the stop waits only for followers that make no progress, or for topics or configs
    /// that the brokers have not reported. `--wait` gives up if this flag stays set.
    pub is_stuck: bool,
    /// Whether the answer needs the static config of a broker that has not reported it yet, as just
    /// after its restart.
    pub awaits_broker_configs: bool,
    /// The text of the answer, with the reason first. Names from the cluster are not escaped.
    pub lines: Vec<String>,
    /// The offset in the metadata log on which the answer is based. `None` with broker access only.
    offset: Option<Offset>,
    /// The ids of the nodes that are to stop.
    nodes: BTreeSet<NodeId>,
    /// The other brokers that count as down, although they are not fenced.
    silent_brokers: BTreeSet<NodeId>,
    /// The brokers and voters that must return or catch up before the stop.
    awaited_nodes: BTreeSet<NodeId>,
    /// The fenced brokers that are to stop, and that may still serve an offline partition.
    pub possible_servers: BTreeSet<NodeId>,
    forecast: Forecast,
}

impl Question<'_> {
    /// Answers whether the nodes can stop, by the rules at the top of this module.
    ///
    /// # Errors
    /// [`FailureKind::NotFound`] if a node or the rack does not exist.
    pub fn answer(&self, evidence: Evidence<'_>) -> Result<Answer, Failure> {
        let ids = self.node_ids(evidence);

        // The brokers do not know the controllers. Without a list of the voters, an id that was not
        // found may still be a controller.
        let lacks_voters =
            evidence.facts.source.broker_view().is_some() && evidence.quorum().voters.is_empty();
        if ids.is_err()
            && lacks_voters
            && let Some(doubt) = evidence.unreliable_reason
        {
            return Ok(Answer::unknown(vec![doubt.to_owned()]));
        }
        Ok(self.answer_for(ids?, evidence))
    }

    /// Answers whether `nodes`, which all exist, can stop. If there are objections, the first
    /// objection decides whether the reply is "no" or "unknown".
    fn answer_for(&self, nodes: BTreeSet<NodeId>, evidence: Evidence<'_>) -> Answer {
        let image = evidence.image;
        let quorum = evidence.quorum();
        let min_isr = evidence.facts.static_min_isr(image, self.min_isr);
        let min_isr_defaults = MinIsrDefaults::new(image, min_isr);
        let list_limit = if self.lists_all {
            usize::MAX
        } else {
            LISTED_MAX
        };

        // Forecast the stop. The silent brokers count as down. The unseen brokers, which have no
        // proof that they run, count as running here, and are examined below.
        let (silent_brokers, mut unseen_brokers) = silent_and_unseen_brokers(image, quorum, &nodes);
        unseen_brokers.extend(limits::unanswered_brokers(evidence, &nodes));
        let starting_ids = starting_brokers(evidence);
        let forecast_without = |down_brokers: &BTreeSet<NodeId>, list_limit| {
            let states = BrokerStates {
                silent: down_brokers,
                starting: &starting_ids,
            };
            Forecast::new(
                image,
                evidence.facts,
                &min_isr_defaults,
                &nodes,
                states,
                list_limit,
            )
        };
        let forecast = forecast_without(&silent_brokers, list_limit);

        let (mut objections, mut awaited_nodes) = self.reasons_for_no(evidence, &nodes, &forecast);
        let possible_servers = fenced::possible_servers(evidence, &nodes, &starting_ids);
        let service_objection = || fenced::service_objection(evidence, &possible_servers);
        objections
            .extend(fenced::other_quorum_objection(evidence, &nodes).or_else(service_objection));
        // These objections can be "unknown", and those must follow every no.
        objections.extend(credentials::objections(evidence, &nodes));
        objections.extend(controller_lists::objection(evidence, &nodes));
        objections.sort_by_key(|objection| objection.reply != Reply::No);
        let is_no = !objections.is_empty();

        // A no also names a failed source, so that the user mends it before the next attempt.
        let source_objection = limits::failed_source_objection(evidence, &nodes);
        let awaits_brokers = !is_no
            && source_objection.is_some()
            && evidence.facts.source.broker_failure().is_some();
        objections.extend(source_objection);

        // The objections in this block can only turn a yes into "unknown", so they are skipped if
        // the reply is already no. `downgrade_to_unknown_if_unreliable` below can still turn a no
        // into "unknown".
        let mut lacks_metadata = false;
        let mut awaits_broker_configs = awaits_brokers;
        if objections.is_empty() {
            objections.extend(fenced::unknown_service_objection(
                evidence,
                &possible_servers,
            ));

            let has_min_isr = self.min_isr.is_some();
            let metadata_objection =
                limits::incomplete_metadata_objection(evidence, &nodes, has_min_isr);
            lacks_metadata = metadata_objection.is_some();
            objections.extend(metadata_objection);
            if !lacks_metadata && forecast.unknown_min_isr_count > 0 {
                awaits_broker_configs = evidence.facts.awaits_broker_settings(image);
                objections.push(text::unknown_min_isr_objection(
                    evidence,
                    &forecast,
                    awaits_broker_configs,
                ));
            }

            // A broker that may have failed matters only if the stop is harmful when that broker is
            // down.
            for (ids, wording) in suspect_broker_groups(evidence, unseen_brokers, &nodes) {
                let worst_case = forecast_without(&(&silent_brokers | &ids), 0);
                objections.extend(text::suspect_brokers_objection(&worst_case, &ids, wording));
                awaited_nodes.extend(worst_case.awaited_brokers.intersection(&ids));
            }
        }

        let is_stuck = |id: &NodeId| evidence.facts.is_stuck(image, *id, false);
        let has_metadata_log = evidence.facts.source.broker_view().is_none();
        let mut answer = Answer {
            reply: objections.first().map_or(Reply::Yes, |first| first.reply),
            is_final: objections.iter().any(|objection| objection.is_final),
            awaits_broker_configs,
            is_stuck: lacks_metadata
                || awaits_broker_configs
                || (!awaited_nodes.is_empty() && awaited_nodes.iter().all(is_stuck)),
            lines: Vec::from_iter(objections.into_iter().flat_map(|objection| objection.lines)),
            offset: has_metadata_log.then_some(evidence.offset),
            nodes,
            silent_brokers,
            awaited_nodes,
            possible_servers: possible_servers.iter().map(|broker| broker.id).collect(),
            forecast,
        };
        if answer.reply == Reply::Yes {
            answer.lines = self.lines_for_yes(evidence, &answer, &starting_ids);
        }

        answer.downgrade_to_unknown_if_unreliable(evidence);
        answer
    }

    /// The objections that make the answer a no, in the order in which they are printed. Also
    /// returns the voters and brokers that must return or catch up first.
    fn reasons_for_no(
        &self,
        evidence: Evidence<'_>,
        nodes: &BTreeSet<NodeId>,
        forecast: &Forecast,
    ) -> (Vec<Objection>, BTreeSet<NodeId>) {
        let quorum = evidence.quorum();
        let mut objections = Vec::from_iter(text::second_process_objection(evidence, nodes));
        let mut awaited_nodes = BTreeSet::new();

        if self.is_permanent {
            // A node may leave permanently only if it is no longer a voter, so its stop cannot cost
            // the quorum its majority.
            objections.extend(text::remaining_replicas_objection(forecast, nodes));
            objections.extend(text::remaining_voters_objection(evidence, nodes));
        } else {
            let (objection, unready_voters) =
                text::quorum_objection(quorum, nodes, self.allows_unavoidable);
            objections.extend(objection);
            objections.extend(text::voter_list_objection(evidence, nodes));
            awaited_nodes = unready_voters;
        }

        objections.extend(text::partitions_objection(evidence, forecast, self));
        awaited_nodes.extend(&forecast.awaited_brokers);
        (objections, awaited_nodes)
    }

    /// The lines to print if the reply is yes: the effects of the stop, then the warnings.
    fn lines_for_yes(
        &self,
        evidence: Evidence<'_>,
        answer: &Answer,
        starting_ids: &BTreeSet<NodeId>,
    ) -> Vec<String> {
        let mut lines = text::approval_lines(evidence, &answer.nodes, &answer.forecast, self);
        lines.extend(text::still_starting_warning(
            &(starting_ids & &answer.nodes),
        ));
        lines.extend(text::warnings(evidence, &answer.nodes));
        lines.extend(controller_lists::warnings(evidence, &answer.nodes));
        lines.extend(credentials::warning(evidence, &answer.nodes));
        lines.extend(limits::broker_access_warning(evidence));
        lines
    }

    /// The ids of the nodes in the question, or an error if a node or the rack does not exist.
    fn node_ids(&self, evidence: Evidence<'_>) -> Result<BTreeSet<NodeId>, Failure> {
        let image = evidence.image;
        let not_found = |message: &str| Err(FailureKind::NotFound.with(message));

        match self.nodes {
            Nodes::Rack(name) => {
                let brokers = image.brokers().values();
                let racks = brokers.clone().filter_map(|broker| broker.rack.as_deref());
                let racks = BTreeSet::from_iter(racks);
                if racks.is_empty() {
                    return not_found("No broker has a rack.");
                }
                if !racks.contains(name) {
                    return not_found(&format!(
                        "No broker is in rack '{}'; the racks are {}.",
                        quote(name),
                        list(racks.into_iter().map(quote))
                    ));
                }

                let rack_brokers = brokers.filter(|broker| broker.rack.as_deref() == Some(name));
                Ok(rack_brokers.map(|broker| broker.id).collect())
            }
            Nodes::Ids(ids) => {
                let is_known = |id: NodeId| {
                    image.broker(id).is_some()
                        || image.controllers().contains_key(&id)
                        || evidence.quorum().has_voter(id)
                        || image
                            .partitions()
                            .any(|partition| partition.state.replicas().contains(&id.0))
                };
                match ids.iter().find(|id| !is_known(**id)) {
                    Some(id) => {
                        not_found(&format!("The cluster has no broker or controller {id}."))
                    }
                    None => Ok(ids.iter().copied().collect()),
                }
            }
        }
    }
}

/// Three groups of other brokers that may have failed, or soon will: the `unseen_brokers`, which
/// have no proof that they run, the followers that are in the ISR but have stopped replicating, and
/// the brokers whose disks are about to be full. Each group comes with the wording for its
/// objection. An empty group is left out.
fn suspect_broker_groups(
    evidence: Evidence<'_>,
    unseen_brokers: BTreeSet<NodeId>,
    nodes: &BTreeSet<NodeId>,
) -> impl Iterator<Item = (BTreeSet<NodeId>, SuspicionWording)> + use<> {
    let suspects = evidence.facts.suspected_brokers.value();
    let stalled_followers = suspects
        .map(|suspects| &suspects.brokers - nodes)
        .unwrap_or_default();
    let groups = [
        (unseen_brokers, text::UNSEEN_WORDING),
        (stalled_followers, text::STALLED_WORDING),
        (
            &text::filling_brokers(evidence) - nodes,
            text::FILLING_WORDING,
        ),
    ];
    groups.into_iter().filter(|(ids, _)| !ids.is_empty())
}

/// The brokers that are starting: they are still fenced, but already fetch metadata.
fn starting_brokers(evidence: Evidence<'_>) -> BTreeSet<NodeId> {
    let quorum = evidence.quorum();
    let is_fetching = |id: NodeId| {
        let fetch_age_ms = quorum.fetch_ages_ms.get(&id);
        fetch_age_ms.is_some_and(|age_ms| *age_ms <= STOP_EVIDENCE_MS)
            || quorum.is_reliable_voter(id)
    };

    // A sick broker that the controller keeps fenced also fetches metadata, but is not starting.
    let brokers = evidence.image.brokers().values();
    brokers
        .filter(|broker| BrokerPhase::of(Some(broker)) == BrokerPhase::Fenced)
        .map(|broker| broker.id)
        .filter(|id| is_fetching(*id) && !quorum.has_note(*id, NoteKind::Sick))
        .collect()
}

impl Answer {
    /// Changes any reply to "unknown" if the caller has given a reason to distrust the facts. Also
    /// changes a yes to "unknown" if the quorum has no majority in sync. The original text remains,
    /// labelled as the last known state.
    fn downgrade_to_unknown_if_unreliable(&mut self, evidence: Evidence<'_>) {
        const NO_MAJORITY_MESSAGE: &str =
            "No majority of the voters is in sync, so no partition could get a new leader.";

        let is_yes_without_majority =
            self.reply == Reply::Yes && evidence.quorum().lacks_majority();
        let quorum_doubt = is_yes_without_majority.then_some(NO_MAJORITY_MESSAGE);
        if let Some(doubt) = evidence.unreliable_reason.or(quorum_doubt) {
            self.lines[0].insert_str(0, "In the last known state: ");
            self.lines.insert(0, doubt.to_owned());
            self.reply = Reply::Unknown;
            self.is_final = false;
        }
    }

    /// The answer "unknown" without a forecast, for when there is no usable metadata.
    pub fn unknown(lines: Vec<String>) -> Self {
        Self {
            reply: Reply::Unknown,
            lines,
            ..Self::default()
        }
    }

    /// Whether one of the nodes that are to stop is a voter.
    pub fn stops_voter(&self, quorum: &QuorumView) -> bool {
        quorum.voter_ids().any(|id| self.nodes.contains(&id))
    }

    /// Whether the answer depends on brokers that must return or catch up.
    pub fn waits_for_nodes(&self) -> bool {
        !self.forecast.awaited_brokers.is_empty()
    }

    /// Whether the answer or its advice depends on what a fenced broker is doing.
    pub fn involves_fenced_broker(&self, image: &Image) -> bool {
        let mut awaited_brokers = self.forecast.awaited_brokers.iter();
        let is_fenced = |id: &NodeId| BrokerPhase::of(image.broker(*id)) == BrokerPhase::Fenced;
        !self.possible_servers.is_empty() || awaited_brokers.any(is_fenced)
    }

    /// The answer as the JSON of the command and of the HTTP API.
    pub fn json(&self) -> Json<'_> {
        let forecast = &self.forecast;
        let keys = OUTCOMES
            .map(|(_, key)| key)
            .into_iter()
            .chain(["unavoidable"]);
        let lists = keys.zip(
            forecast
                .partitions_by_outcome
                .iter()
                .chain([&forecast.unavoidable_outages]),
        );
        let changes = forecast
            .changed_partitions
            .names()
            .zip(&forecast.state_indexes);
        let changes = changes.map(|(name, state_index)| {
            let state_after = &forecast.states_after[*state_index as usize];
            let leader = (state_after.leader >= 0).then_some(state_after.leader);
            json!({"partition": name.to_string(), "leader": leader, "isr": state_after.isr})
        });

        // The values that can be long are null here. `with_streamed_values` fills them in while the
        // JSON is written.
        let unstreamed_fields = json!({
            "answer": self.reply.title().to_lowercase(),
            "text": null,
            "final": self.is_final,
            "offset": self.offset.map(|offset| offset.0),
            "nodes": self.nodes,
            "silent": self.silent_brokers,
            "waitFor": self.awaited_nodes,
            "outcomes": null,
            "counts": Value::from_iter(lists.clone().map(|(key, list)| (key, list.count))),
            "changes": null,
        });
        let text = Json::array(self.lines.iter().map(|line| Json::Text(line)));
        let outcomes = Json::object(lists.map(|(key, list)| (key, partition_names_json(list))));
        let changes = Json::array(changes);
        Json::with_streamed_values(
            unstreamed_fields,
            [("text", text), ("outcomes", outcomes), ("changes", changes)],
        )
    }
}
