//! The objections to a stop, and the sentences of a yes.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::reason::Reason;
use kraftd_core::controller::partitions::stop::Outcome;
use kraftd_core::image::BrokerPhase;
use kraftd_core::types::format::{EXAMPLES_MAX, count, examples, form, list, number, push_list};
use kraftd_core::types::{Illness, NodeId, NoteKind, Timestamp, majority};

use super::forecast::{Forecast, OUTCOMES};
use super::question::{Evidence, Question, Reply};
use crate::checks::outages::forecasts;
use crate::checks::second_process;
use crate::checks::topics::STATE_MIN_ISR;
use crate::checks::voter_lists;
use crate::facts::condition::Condition;
use crate::facts::counts::Counts;
use crate::facts::layout::Weakness;
use crate::facts::listed::Listed;
use crate::facts::progress;
use crate::facts::quorum::QuorumView;
use crate::facts::subject::{Subject, brokers_have};
use crate::facts::survey::Scope;
use crate::facts::timeline::Timeline;

const ALLOW: &str = "To accept that, pass --allow-unavoidable.";

/// Why the stop is not allowed.
pub(super) struct Objection {
    pub(super) reply: Reply,
    pub(super) is_final: bool,
    pub(super) lines: Vec<String>,
}

const fn no(is_final: bool, lines: Vec<String>) -> Objection {
    Objection {
        reply: Reply::No,
        is_final,
        lines,
    }
}

/// `broker 1` or `brokers 1, 2`.
fn named(noun: &str, ids: &BTreeSet<i32>) -> String {
    let names = examples(&Vec::from_iter(ids), ids.len());
    format!("{noun}{} {names}", form(ids.len(), "", "s"))
}

fn effect(listed: &Listed, what: &str, lists_all: bool) -> Option<String> {
    let mut line = format!("{} {what}: ", count(listed.count, "partition"));
    if lists_all {
        // Growing in steps would take twice the memory.
        line.reserve(listed.names().map(|it| it.topic.len() + 14).sum());
        push_list(&mut line, listed.names());
    } else {
        line += &listed.examples();
    }
    (listed.count > 0).then(|| line + ".")
}

fn effects(forecast: &Forecast, lists_all: bool) -> impl Iterator<Item = Option<String>> {
    let all = forecast.outcomes.iter().zip(OUTCOMES);
    all.map(move |(listed, (it, _))| effect(listed, it.words(), lists_all))
}

pub(super) fn partitions(
    evidence: Evidence<'_>,
    forecast: &Forecast,
    question: &Question<'_>,
) -> Option<Objection> {
    let is_refused = forecast.unavoidable.count > 0 && !question.allows_unavoidable;
    let is_final = is_refused || forecast.always_risks_data;
    if forecast.avoidable == 0 && !is_final {
        return None;
    }
    let harms = effects(forecast, question.lists_all).take(Outcome::NoReserve as usize);
    let mut lines = Vec::from_iter(harms.flatten());
    let first = forecast.wait_for.iter().take(EXAMPLES_MAX);
    lines.extend(first.map(|id| wait_for(evidence, *id)));
    lines.dedup();
    if forecast.avoidable > 0 && forecast.wait_for.is_empty() {
        lines.push("Wait until the reassignments have ended.".to_owned());
    }
    if forecast.always_risks_data {
        let advice = "Stop fewer brokers at once, or disable unclean elections first.";
        lines.push(advice.to_owned());
    }
    if is_refused {
        let topics = forecast.unavoidable.topics();
        lines.push(format!(
            "Waiting cannot help {} with too few other replicas ({} {}). {ALLOW}",
            count(forecast.unavoidable.count, "partition"),
            match topics.len() > EXAMPLES_MAX || forecast.unavoidable.is_cut() {
                true => "topics such as",
                false => form(topics.len(), "topic", "topics"),
            },
            list(topics.take(EXAMPLES_MAX)),
        ));
    }
    Some(no(is_final, lines))
}

fn wait_for(evidence: Evidence<'_>, id: i32) -> String {
    let mut diagnoses = evidence.quorum().diagnoses().into_values();
    let leader =
        diagnoses.find(|it| it.illness == Illness::Unreachable && it.peers.contains(&NodeId(id)));
    let cause = leader.map_or(id, |it| it.broker.0);
    if evidence.quorum().sick(evidence.image).contains(&cause) {
        return format!("Repair broker {cause}, which is considered sick; see `kraftd status`.");
    }
    match BrokerPhase::of(evidence.image.broker(NodeId(id))) {
        BrokerPhase::Unregistered => {
            return format!(
                "Start broker {id}, which is not registered, or reassign its replicas."
            );
        }
        BrokerPhase::Active if evidence.quorum().has_note(NodeId(id), NoteKind::Delayed) => {
            return format!("Wait until broker {id}, whose shutdown is held back, has restarted.");
        }
        BrokerPhase::Active => {}
        _ if evidence.facts.cut_off(evidence.image, id).is_some() => {
            return format!(
                "Check broker {id}, which is running, but fenced; see `kraftd status`."
            );
        }
        _ => return format!("Wait for broker {id}, which is stopped or still starting."),
    }
    let own = || {
        evidence
            .image
            .partitions_with_replica(NodeId(id))
            .map(|found| found.state)
    };
    if own().any(|it| !evidence.image.has_online_replica(it, id)) {
        return format!("Repair the offline log directory of broker {id}; see `kraftd status`.");
    }
    let (in_sync, all) = own().fold((0, 0), |(in_sync, all), it| {
        (in_sync + usize::from(it.isr().contains(&id)), all + 1)
    });
    let state = format!(
        "broker {id}, which is in sync on {} of {}.",
        number(in_sync),
        count(all, "partition")
    );
    match [false, true]
        .into_iter()
        .find_map(|is_move| evidence.facts.progress(evidence.image, id, is_move))
    {
        _ if in_sync == all => {
            format!("Check broker {id}: it has stopped fetching metadata, and is treated as down.")
        }
        Some(known) if known.is_stuck => format!(
            "Check {state} {} See `kraftd status`.",
            progress::sentence(known)
        ),
        Some(known) => format!("Wait for {state} {}", progress::sentence(known)),
        None => format!("Wait for {state}"),
    }
}

pub(super) fn claimed_id(evidence: Evidence<'_>, nodes: &BTreeSet<i32>) -> Option<Objection> {
    let notes = evidence.quorum().notes.iter();
    let noted = notes
        .filter(|noted| noted.kind() == NoteKind::SecondProcess && nodes.contains(&noted.broker.0))
        .find(|noted| !second_process::may_have_the_data(evidence.quorum(), noted))?;
    let finding = second_process::finding(evidence.image, noted);
    Some(no(false, vec![finding.text, finding.advice]))
}

pub(super) fn replicas_left(forecast: &Forecast, nodes: &BTreeSet<i32>) -> Option<Objection> {
    let ids = Vec::from_iter(nodes.iter().copied());
    let lines = vec![
        format!(
            "{} {}.",
            brokers_have(&ids),
            count(forecast.replicas, "replica")
        ),
        format!(
            "`kraftd plan --drain {}` plans their reassignment.",
            list(ids).replace(' ', "")
        ),
    ];
    (forecast.replicas > 0).then(|| no(false, lines))
}

fn voters_among(quorum: &QuorumView, nodes: &BTreeSet<i32>) -> BTreeSet<i32> {
    nodes & &quorum.voter_ids().map(|it| it.0).collect()
}

pub(super) fn still_voters(quorum: &QuorumView, nodes: &BTreeSet<i32>) -> Option<Objection> {
    let own = voters_among(quorum, nodes);
    let lines = vec![
        format!("The quorum still has {}.", named("voter", &own)),
        "Run `kafka-metadata-quorum.sh remove-controller` first; a static quorum must become \
         dynamic before that."
            .to_owned(),
    ];
    (!own.is_empty()).then(|| no(false, lines))
}

/// Also returns the voters to wait for.
pub(super) fn voters(
    quorum: &QuorumView,
    nodes: &BTreeSet<i32>,
    allows_unavoidable: bool,
) -> (Option<Objection>, BTreeSet<i32>) {
    let others = quorum.voter_ids().filter(|it| !nodes.contains(&it.0));
    let missing = others.clone().filter(|it| !quorum.is_ready(*it));
    let missing = BTreeSet::from_iter(missing.map(|it| it.0));
    let (all, others) = (quorum.voters.len(), others.count());
    let (needed, ready) = (majority(all), others - missing.len());
    let is_unavoidable = others < needed;
    let is_accepted = is_unavoidable && allows_unavoidable && missing.is_empty();
    if others == all || ready >= needed || is_accepted {
        return (None, BTreeSet::new());
    }
    let mut lines = vec![format!(
        "The quorum would have no leader: it needs {needed} of {}, and would have {ready}.",
        count(all, "voter")
    )];
    if !missing.is_empty() {
        lines.push(format!(
            "Wait for {}; see `kraftd quorum`.",
            named("voter", &missing)
        ));
    }
    let is_final = is_unavoidable && !allows_unavoidable;
    if is_final {
        lines.push(format!(
            "Waiting cannot help: too few voters remain. {ALLOW}"
        ));
    }
    (Some(no(is_final, lines)), missing)
}

pub(super) fn assumed_min_isr(forecast: &Forecast) -> Option<Objection> {
    (forecast.assumed > 0).then(|| Objection {
        reply: Reply::Unknown,
        is_final: true,
        lines: vec![
            format!(
                "For {}, min.insync.replicas is unknown: it is set only in the brokers' static \
                 config.",
                count(forecast.assumed, "partition")
            ),
            STATE_MIN_ISR.to_owned(),
        ],
    })
}

/// What a doubted broker has done, and what to do.
pub(super) const UNSEEN: [&str; 2] = [
    "not been seen fetching metadata since this check began",
    "Try again in a few seconds: a broker that has died will be fenced by then.",
];
pub(super) const STALLED: [&str; 2] = [
    "stopped replicating while still in the ISR",
    "Try again in a few seconds, and see `kraftd status`.",
];

/// `worst` is the forecast if the brokers `ids` have died.
pub(super) fn doubted(
    worst: &Forecast,
    ids: &BTreeSet<i32>,
    [what, advice]: [&str; 2],
) -> Option<Objection> {
    let needed = Vec::from_iter(&worst.wait_for & ids);
    (!needed.is_empty()).then(|| Objection {
        reply: Reply::Unknown,
        is_final: false,
        lines: vec![
            format!("{} {what}.", brokers_have(&needed)),
            advice.to_owned(),
        ],
    })
}

pub(super) fn yes(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<i32>,
    forecast: &Forecast,
    question: &Question<'_>,
) -> Vec<String> {
    let quorum = evidence.quorum();
    let verb = if question.removes { "leave" } else { "stop" };
    let mut first = format!("The cluster can let {} {verb}", named("node", nodes));
    if forecast.leaders > 0 {
        first += &format!("; {} would change", count(forecast.leaders, "leader"));
    }
    let own = voters_among(quorum, nodes).len();
    let loses_quorum = own > 0 && 2 * own >= quorum.voters.len();
    if loses_quorum {
        first = format!(
            "The quorum would have no leader meanwhile, which --allow-unavoidable accepts. {first}"
        );
    }
    let mut lines = vec![first + "."];
    let diagnoses = quorum.diagnoses().into_values();
    let sick = diagnoses.filter(|it| !evidence.facts.may_be_saturated(evidence.image, it));
    for it in sick.filter(|it| it.illness.is_grave() && nodes.contains(&it.broker.0)) {
        let how = match it.illness {
            Illness::Hung => " Use SIGKILL: SIGTERM may never finish.",
            _ => "",
        };
        let (id, illness) = (it.broker, it.illness.name());
        // A broker that is kept fenced stalls behind no leader.
        let why = if it.peers.is_empty() {
            ""
        } else {
            ", so stopping it is the fix"
        };
        lines.push(format!("Broker {id} is {illness}{why}.{how}"));
    }
    lines.extend(effects(forecast, question.lists_all).flatten());
    lines.extend(election(forecast));
    if let Some(id) = (quorum.leader).filter(|it| nodes.contains(&it.0) && !loses_quorum) {
        lines.push(format!(
            "Controller {id} leads the quorum: in a rolling restart, stop it last."
        ));
    }
    lines
}

pub(super) fn election(forecast: &Forecast) -> Option<String> {
    (forecast.stranded > 0).then(|| {
        format!(
            "After the stop, run `kraftd elect` with --execute for {} without another eligible \
         replica; messages that the elected replica lacks are lost.",
            count(forecast.stranded, "partition")
        )
    })
}

/// What can fail while `nodes` are down. A forecast does not change the reply.
pub(super) fn warnings(evidence: Evidence<'_>, nodes: &BTreeSet<i32>) -> Vec<String> {
    let subject = Subject {
        counts: &Counts::without_partitions(evidence.image),
        timeline: &Timeline::default(),
        facts: evidence.facts,
        now: Timestamp(0),
        as_of: Timestamp(0),
        scope: Scope::Cluster,
        lists_all: false,
    };
    let of_others = forecasts(&subject).filter(|found| {
        found.is_problem()
            && found
                .brokers
                .iter()
                .chain(&found.controller)
                .any(|id| !nodes.contains(id))
    });
    let lines = of_others
        .take(EXAMPLES_MAX)
        .map(|found| format!("Warning, another node may fail meanwhile: {}", found.text));

    // The leader's stop is the election that such a broker may not survive.
    let leader = evidence.quorum().leader;
    let unlisted = if leader.is_some_and(|id| nodes.contains(&id.0)) {
        voter_lists::finding(&subject)
    } else {
        None
    };
    let lines = lines.chain(unlisted.map(|found| {
        format!(
            "Warning, the next leader may cut a broker off: {} {}",
            found.text, found.advice
        )
    }));

    let blind = evidence
        .facts
        .sampling
        .gap()
        .filter(|why| **why != Reason::NotAsked);
    lines
        .chain(blind.map(|why| format!("A sick broker may go unnoticed: {why}.")))
        .collect()
}

/// For brokers that are fenced, but fetch.
pub(super) fn starting(ids: &BTreeSet<i32>) -> Option<String> {
    let who = brokers_have(&Vec::from_iter(ids.iter().copied()));
    (!ids.is_empty()).then(|| {
        format!("{who} not finished starting: after a stop now, log recovery may start over.")
    })
}

/// For a cluster without a problem: whether it survives the failure of a broker or rack.
pub fn survival(subject: &Subject<'_>) -> String {
    let brokers = subject.image().brokers().values();
    let mut racks: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for (rack, id) in brokers
        .clone()
        .filter_map(|it| Some((it.rack.as_deref()?, it.id)))
    {
        racks.entry(rack).or_default().insert(id.0);
    }
    let singles = brokers.map(|it| (format!("broker {}", it.id), BTreeSet::from([it.id.0])));
    let are_several = racks.len() > 1;
    let racks = racks.into_iter().filter(|_| are_several);
    let mut groups = singles.chain(racks.map(|(name, ids)| (format!("rack {name}"), ids)));
    match groups.find(|(_, ids)| voters(subject.quorum(), ids, false).0.is_some()) {
        Some((name, _)) => format!(
            "If {name} fails, the quorum has no leader, and no partition gets a new leader."
        ),
        None => partitions_survive(subject).to_owned(),
    }
}

fn partitions_survive(subject: &Subject<'_>) -> &'static str {
    let (counts, brokers) = (subject.counts, subject.image().brokers().values());
    let has = |weakness| counts.weaknesses.contains_key(&weakness);
    let defaults = &counts.default_min_isr;
    let racks = BTreeSet::from_iter(brokers.map(|it| it.rack.as_deref()));
    if has(Weakness::SingleReplica) || has(Weakness::NoRestart) {
        "Some partitions stop accepting writes if one broker fails."
    } else if defaults.is_guessed() {
        "Whether enough replicas remain if one broker fails depends on --min-isr."
    } else if counts.of(Condition::Reassigning) > 0 {
        "Whether enough replicas remain if one broker fails depends on the reassignments."
    } else if racks.len() < 2 || racks.contains(&None) {
        "Enough replicas remain if any one broker fails."
    } else if has(Weakness::RackLoss) {
        "Enough replicas remain if any one broker fails, but not if a rack does."
    } else {
        "Enough replicas remain if any one broker or rack fails."
    }
}
