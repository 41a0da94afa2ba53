//! One look at a cluster for `can-stop`: the proof that nodes run, and then the metadata.

use std::time::{Duration, Instant};

use kraftd_core::image::Image;
use kraftd_core::types::{Failure, FailureKind, Offset};
use kraftd_diagnosis::checks::quorum::lacks_leader;
use kraftd_diagnosis::checks::source::of_obstacle;
use kraftd_diagnosis::facts::source::Source;
use kraftd_diagnosis::stop::{Answer, Evidence, Proof};
use kraftd_diagnosis::{Check, ClusterFacts, Finding, Severity};

use super::broker_session::BrokerSession;
use super::remote::SourceArgs;
use super::{progress, quorum};

/// The pause between two reports for a proof, and its limit while leaders change.
const POLL: Duration = Duration::from_millis(80);
const PROOF_MS_MAX: u64 = 10_000;

pub(super) struct Look {
    pub(super) image: Image,
    offset: Offset,
    pub(super) facts: ClusterFacts,
    pub(super) doubt: Option<String>,
}

/// The inner error is the answer without metadata.
pub(super) type Looked = Result<Result<Look, Box<Answer>>, Failure>;

impl Look {
    pub(super) fn evidence(&self) -> Evidence<'_> {
        Evidence {
            image: &self.image,
            offset: self.offset,
            facts: &self.facts,
            doubt: self.doubt.as_deref(),
        }
    }
}

/// Uses the log if it can. Once the brokers have known more than the controllers, `session` serves
/// the next look, too.
pub(super) fn look(source: &SourceArgs, session: &mut Option<BrokerSession>) -> Looked {
    if let Some(session) = session
        .as_mut()
        .filter(|session| session.view.limits.is_current)
    {
        return at_brokers(source, session);
    }
    let of_log = at_log(source);
    let is_hidden = of_log
        .as_ref()
        .is_err_and(|failure| failure.kind == FailureKind::Hidden);
    if is_hidden || matches!(of_log, Ok(Err(_))) {
        if session.is_none() {
            *session = BrokerSession::open(&source.fetch.remote)?;
        }
        if let Some(session) = session
            && (is_hidden || session.report().is_some())
        {
            return at_brokers(source, session);
        }
    }
    of_log
}

/// Judges the leader's reports since the question.
struct Reports {
    start: Instant,
    proof: Proof,
    has_ended: bool,
}

impl Reports {
    fn new() -> Self {
        Self {
            start: now(),
            proof: Proof::default(),
            has_ended: false,
        }
    }

    fn next(
        &mut self,
        query: impl FnOnce() -> Result<ClusterFacts, Failure>,
    ) -> Result<ClusterFacts, Failure> {
        let elapsed_ms = || u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let (requested_ms, mut facts) = (elapsed_ms(), query()?);
        self.has_ended = self
            .proof
            .judge(&mut facts.quorum, requested_ms..=elapsed_ms())
            || requested_ms > PROOF_MS_MAX;
        Ok(facts)
    }

    fn until_proven(
        &mut self,
        mut query: impl FnMut() -> Result<ClusterFacts, Failure>,
    ) -> Result<ClusterFacts, Failure> {
        loop {
            let facts = self.next(&mut query)?;
            if self.has_ended {
                return Ok(facts);
            }
            sleep(POLL);
        }
    }
}

fn at_brokers(source: &SourceArgs, session: &mut BrokerSession) -> Looked {
    let mut reports = Reports::new();
    let query = |session: &mut BrokerSession| {
        Ok(quorum::facts_of(
            &source.fetch.remote,
            Vec::from_iter(session.report()),
        ))
    };
    reports.until_proven(|| query(session))?;
    if let Err(failure) = session.renew() {
        return Ok(Err(Answer::unknown(vec![format!("{failure}.")]).into()));
    }
    if let Some(doubt) = session.view.limits.why_old() {
        let mut answer = Answer::unknown(vec![doubt.text, doubt.advice.to_owned()]);
        answer.is_final = doubt.is_final;
        return Ok(Err(answer.into()));
    }
    // A node may have died during the listing.
    let mut facts = reports.next(|| query(session))?;
    facts.source = Source::of_brokers(session.view.limits.clone());
    Ok(Ok(Look {
        image: session.view.image.clone(),
        offset: Offset::ZERO,
        doubt: facts.quorum.leader.is_none().then(|| NO_REPORT.to_owned()),
        facts,
    }))
}

const NO_REPORT: &str = "The leader did not list its replicas.";

fn at_log(source: &SourceArgs) -> Looked {
    let (is_live, mut reports) = (source.fetch.remote.is_given(), Reports::new());
    let query = || quorum::facts(&source.fetch.remote);
    let facts = reports.until_proven(query)?;
    if lacks_leader(&facts) {
        let texts = quorum::findings(&facts).into_iter().map(|found| found.text);
        let last = "Only a leader serves the metadata.".to_owned();
        return Ok(Err(Answer::unknown(texts.chain([last]).collect()).into()));
    }
    progress::restart();
    let past = match source.load(false) {
        Ok(past) => past,
        Err(failure) if failure.kind == FailureKind::Hidden => return Err(failure),
        Err(failure) => {
            let kind = failure.kind;
            let found = of_obstacle(&failure).ok_or(failure)?;
            let mut answer = Answer::unknown(vec![found.text, found.advice]);
            answer.lines.extend(denial(&quorum::findings(&facts)));
            answer.is_final = matches!(kind, FailureKind::TooNew | FailureKind::Denied)
                || (kind == FailureKind::Rejected && facts.controllers().hides_cluster_id());
            return Ok(Err(Box::new(answer)));
        }
    };
    if let Some(sentences) = denial(&quorum::findings(&facts)) {
        return Ok(Err(Box::new(never_known(sentences))));
    }
    // A node may have died during the copy.
    let facts = reports.next(query)?;
    let findings = quorum::findings(&facts);
    let unknown = findings
        .iter()
        .find(|found| found.severity == Severity::Unknown);
    let doubt = if !is_live {
        Some("Files show neither the quorum nor later changes; use --bootstrap-controller.")
    } else if past.lacks_records {
        Some("Records are missing or unknown to this release.")
    } else if facts.quorum.leader.is_none() {
        Some(unknown.map_or(NO_REPORT, |found| &found.text))
    } else {
        None
    };
    Ok(Ok(Look {
        doubt: doubt.map(str::to_owned),
        facts,
        offset: past.provenance.offset,
        image: past.image,
    }))
}

/// The permission that the report of the leader needs, if the user lacks it.
fn denial(findings: &[Finding]) -> Option<String> {
    let found = findings.iter().find(|found| found.check == Check::Denied)?;
    Some(format!("{} {}", found.text, found.advice))
}

/// An answer that `--wait` cannot change.
pub(super) fn never_known(why: String) -> Answer {
    let mut answer = Answer::unknown(vec![why]);
    answer.is_final = true;
    answer
}

#[expect(clippy::disallowed_methods, reason = "the command line is at the edge")]
pub(super) fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "the command line is at the edge")]
pub(super) fn sleep(time: Duration) {
    std::thread::sleep(time);
}
