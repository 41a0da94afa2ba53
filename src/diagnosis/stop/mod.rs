//! Whether nodes can stop now. `docs/maintenance.md` has the rules.
//!
//! A wrong "yes" is the worst result, so a node counts only with evidence that it runs.

mod forecast;
mod limits;
mod proof;
mod question;
mod text;
mod waves;

use std::collections::BTreeSet;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::configs::min_isr::Defaults;
use kraftd_core::image::{BrokerPhase, Image};
use kraftd_core::types::format::list;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind, Offset, quote};
use serde_json::{Value, json};

use self::forecast::{Forecast, OUTCOMES};
pub use self::proof::Proof;
pub use self::question::{Evidence, Nodes, Question, Reply};
pub use self::text::survival;
pub use self::waves::waves;
use super::facts::listed::{LISTED_MAX, names};
use super::facts::quorum::QuorumView;
use super::facts::subject::Subject;
use crate::json_stream::Json;

pub struct Answer {
    pub reply: Reply,
    /// Waiting cannot turn it into a yes.
    pub is_final: bool,
    /// It waits only for followers that do not advance, or for the topics of a node that stops.
    pub is_stuck: bool,
    /// The reason first. Names from the cluster are not escaped.
    pub lines: Vec<String>,
    offset: Option<Offset>,
    nodes: BTreeSet<i32>,
    silent: BTreeSet<i32>,
    wait_for: BTreeSet<i32>,
    forecast: Forecast,
}

/// What the stop of a sick broker costs, by the forecast of `can-stop`.
pub(super) struct Cost {
    pub(super) harms_others: bool,
    /// A sentence, if partitions need `kraftd elect` afterwards.
    pub(super) election: Option<String>,
}

impl Cost {
    pub(super) fn of(subject: &Subject<'_>, id: i32) -> Self {
        let (image, nodes) = (subject.image(), BTreeSet::from([id]));
        let (silent, _) = absent(image, subject.quorum(), &nodes);
        let sick = Vec::from_iter(subject.quorum().diagnoses().into_values());
        let defaults = &subject.counts.default_min_isr;
        let it = Forecast::new(
            subject.rules(),
            defaults,
            &nodes,
            (&silent, &BTreeSet::new()),
            &sick,
            0,
        );
        Self {
            harms_others: it.avoidable + it.unavoidable.count > 0 || it.always_risks_data,
            election: text::election(&it),
        }
    }
}

impl Question<'_> {
    /// # Errors
    /// [`FailureKind::NotFound`] if a node or the rack does not exist.
    pub fn answer(&self, evidence: Evidence<'_>) -> Result<Answer, Failure> {
        let ids = self.ids(evidence);
        // The brokers do not know the controllers, so only the leader's report rules an id out.
        let lacks_voters =
            evidence.facts.source.broker_view().is_some() && evidence.quorum().voters.is_empty();
        if ids.is_err()
            && lacks_voters
            && let Some(doubt) = evidence.doubt
        {
            return Ok(Answer::unknown(vec![doubt.to_owned()]));
        }
        Ok(self.answer_for(ids?, evidence))
    }

    fn answer_for(&self, nodes: BTreeSet<i32>, evidence: Evidence<'_>) -> Answer {
        let image = evidence.image;
        let defaults = Defaults::new(
            image,
            self.min_isr.or_else(|| evidence.facts.min_isr(image)),
        );
        let limit = if self.lists_all {
            usize::MAX
        } else {
            LISTED_MAX
        };
        let (silent, mut unseen) = absent(image, evidence.quorum(), &nodes);
        unseen.extend(limits::unanswered(evidence, &nodes));
        let starting = starting(evidence);
        let sick = Vec::from_iter(evidence.quorum().diagnoses().into_values());
        let without = |silent: &BTreeSet<i32>, limit| {
            Forecast::new(
                evidence.quorum().rules(image),
                &defaults,
                &nodes,
                (silent, &starting),
                &sick,
                limit,
            )
        };
        let forecast = without(&silent, limit);
        let (voters, mut wait_for) = match self.removes {
            true => (
                text::still_voters(evidence.quorum(), &nodes),
                BTreeSet::new(),
            ),
            false => text::voters(evidence.quorum(), &nodes, self.allows_unavoidable),
        };
        wait_for.extend(&forecast.wait_for);
        let left = text::replicas_left(&forecast, &nodes).filter(|_| self.removes);
        let of_partitions = text::partitions(evidence, &forecast, self);
        let claimed = text::claimed_id(evidence, &nodes).into_iter();
        let mut objections = Vec::from_iter(claimed.chain(left).chain(voters).chain(of_partitions));
        let hidden = limits::objection(evidence, &nodes, self.min_isr.is_some());
        let hidden = hidden.filter(|_| objections.is_empty());
        let is_limited = hidden.is_some();
        if objections.is_empty() {
            objections.extend(hidden.or_else(|| text::assumed_min_isr(&forecast)));
            for (ids, words) in doubted(evidence, unseen, &nodes) {
                let worst = without(&(&silent | &ids), 0);
                objections.extend(text::doubted(&worst, &ids, words));
                wait_for.extend(worst.wait_for.intersection(&ids));
            }
        }
        let is_stuck = |id: &i32| evidence.facts.is_stuck(image, *id, false);
        let mut answer = Answer {
            reply: objections.first().map_or(Reply::Yes, |it| it.reply),
            is_final: objections.iter().any(|it| it.is_final),
            is_stuck: is_limited || (!wait_for.is_empty() && wait_for.iter().all(is_stuck)),
            lines: Vec::from_iter(objections.into_iter().flat_map(|it| it.lines)),
            offset: Some(evidence.offset).filter(|_| evidence.facts.source.broker_view().is_none()),
            nodes,
            silent,
            wait_for,
            forecast,
        };
        if answer.reply == Reply::Yes {
            answer.lines = self.yes(evidence, &answer, &starting);
        }
        answer.add_doubt(evidence);
        answer
    }

    fn yes(
        &self,
        evidence: Evidence<'_>,
        answer: &Answer,
        starting: &BTreeSet<i32>,
    ) -> Vec<String> {
        let mut lines = text::yes(evidence, &answer.nodes, &answer.forecast, self);
        lines.extend(text::starting(&(starting & &answer.nodes)));
        lines.extend(text::warnings(evidence, &answer.nodes));
        lines.extend(limits::warning(evidence));
        lines
    }

    fn ids(&self, evidence: Evidence<'_>) -> Result<BTreeSet<i32>, Failure> {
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

                let in_rack = brokers.filter(|broker| broker.rack.as_deref() == Some(name));
                Ok(in_rack.map(|broker| broker.id.0).collect())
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
                match ids.iter().find(|id| !is_known(NodeId(**id))) {
                    Some(id) => {
                        not_found(&format!("The cluster has no broker or controller {id}."))
                    }
                    None => Ok(ids.iter().copied().collect()),
                }
            }
        }
    }
}

/// The other active brokers that are sick, have stopped fetching or wait to stop, and those
/// without evidence.
pub fn absent(
    image: &Image,
    quorum: &QuorumView,
    nodes: &BTreeSet<i32>,
) -> (BTreeSet<i32>, BTreeSet<i32>) {
    let (mut silent, mut unseen) = (BTreeSet::new(), BTreeSet::new());
    let (brokers, sick) = (image.brokers().values(), quorum.sick(image));
    let others = brokers.filter(|it| it.is_active() && !nodes.contains(&it.id.0));
    // Without a leader's report, the answer is unknown anyway.
    for id in others.map(|it| it.id).filter(|_| quorum.leader.is_some()) {
        let is_silent = match quorum.has_voter(id) {
            true => Some(!quorum.is_ready(id)),
            false => quorum
                .fetch_ages_ms
                .get(&id)
                .map(|ms| *ms > STOP_EVIDENCE_MS),
        };
        let is_doubted = quorum.unproven.contains(&id) || quorum.has_note(id, NoteKind::Absent);
        if is_silent == Some(true) || quorum.has_note(id, NoteKind::Delayed) || sick.contains(&id.0)
        {
            silent.insert(id.0);
        } else if is_silent.is_none() || is_doubted {
            unseen.insert(id.0);
        }
    }
    (silent, unseen)
}

/// The other brokers on which a stop cannot count for now, each group with its words.
fn doubted(
    evidence: Evidence<'_>,
    unseen: BTreeSet<i32>,
    nodes: &BTreeSet<i32>,
) -> impl Iterator<Item = (BTreeSet<i32>, [&'static str; 2])> + use<> {
    let suspects = evidence.facts.sampling.value();
    let stalled = suspects.map(|own| &own.brokers - nodes).unwrap_or_default();
    let groups = [(unseen, text::UNSEEN), (stalled, text::STALLED)];
    groups.into_iter().filter(|(ids, _)| !ids.is_empty())
}

/// The fenced brokers that fetch, and have not shut down.
fn starting(evidence: Evidence<'_>) -> BTreeSet<i32> {
    let (quorum, brokers) = (evidence.quorum(), evidence.image.brokers().values());
    let fenced = brokers.filter(|it| BrokerPhase::of(Some(it)) == BrokerPhase::Fenced);
    let fetches = |id: &NodeId| {
        let age = quorum.fetch_ages_ms.get(id);
        age.is_some_and(|ms| *ms <= STOP_EVIDENCE_MS) || quorum.is_ready(*id)
    };
    fenced
        .map(|it| it.id)
        .filter(|id| fetches(id) && !quorum.has_note(*id, NoteKind::Sick))
        .map(|it| it.0)
        .collect()
}

impl Answer {
    /// No answer stands on a state that may be outdated.
    fn add_doubt(&mut self, evidence: Evidence<'_>) {
        let is_stalled = self.reply == Reply::Yes && evidence.quorum().lacks_majority();
        let stalled =
            "No majority of the voters is in sync, so no partition could get a new leader.";
        if let Some(doubt) = evidence.doubt.or_else(|| is_stalled.then_some(stalled)) {
            self.lines[0].insert_str(0, "In the last known state: ");
            self.lines.insert(0, doubt.to_owned());
            (self.reply, self.is_final) = (Reply::Unknown, false);
        }
    }

    /// The answer without metadata.
    pub fn unknown(lines: Vec<String>) -> Self {
        Self {
            reply: Reply::Unknown,
            is_final: false,
            is_stuck: false,
            lines,
            offset: None,
            nodes: BTreeSet::new(),
            silent: BTreeSet::new(),
            wait_for: BTreeSet::new(),
            forecast: Forecast::default(),
        }
    }

    pub fn stops_voter(&self, quorum: &QuorumView) -> bool {
        quorum.voter_ids().any(|id| self.nodes.contains(&id.0))
    }

    /// Whether the answer depends on brokers that must return or catch up.
    pub fn waits_for_nodes(&self) -> bool {
        !self.forecast.wait_for.is_empty()
    }

    pub fn json(&self) -> Json<'_> {
        let forecast = &self.forecast;
        let keys = OUTCOMES.map(|it| it.1).into_iter().chain(["unavoidable"]);
        let lists = keys.zip(forecast.outcomes.iter().chain([&forecast.unavoidable]));
        let changes = forecast.changed.names().zip(&forecast.after);
        let changes = changes.map(|(name, at)| {
            let after = &forecast.states[*at as usize];
            let leader = Some(after.leader).filter(|it| *it >= 0);
            json!({"partition": name.to_string(), "leader": leader, "isr": after.isr})
        });
        let short = json!({
            "answer": self.reply.title().to_lowercase(),
            "text": null,
            "final": self.is_final,
            "offset": self.offset.map(|it| it.0),
            "nodes": self.nodes,
            "silent": self.silent,
            "waitFor": self.wait_for,
            "outcomes": null,
            "counts": Value::from_iter(lists.clone().map(|(key, it)| (key, it.count))),
            "changes": null,
        });
        let text = Json::array(self.lines.iter().map(|it| Json::Text(it)));
        let outcomes = Json::object(lists.map(|(key, it)| (key, names(it))));
        let changes = Json::array(changes);
        Json::with(
            short,
            [("text", text), ("outcomes", outcomes), ("changes", changes)],
        )
    }
}
