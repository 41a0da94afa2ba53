//! `kraftd quorum`: requests the view of each controller and compares them.

mod print;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use kraftd_common::reason::Reason;
use kraftd_common::{Failure, FailureKind};
use kraftd_diagnosis::checks::quorum::compare_controllers;
use kraftd_diagnosis::facts::members::Quorum;
use kraftd_diagnosis::facts::voter::{Answer, AnswerRoute, ControllerTarget};
use kraftd_diagnosis::remedies::Bootstrap;
use kraftd_diagnosis::{Check, Finding};

use super::addresses::{FetchArgs, RemoteArgs};
use super::collect::{BrokerSession, is_client_rejected, now};
use super::network::Network;
use super::remote::{Remote, query_controllers};
use super::streams::STDOUT;
use super::terminal::Text;
use super::wait::{self, AttemptResult, TimeLimit};
use super::{report, timeout};
use crate::runtime::Client;

/// The pause between two reports of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[2J";

/// Arguments of `quorum`.
#[derive(Debug, Args)]
#[command(mut_group("address", |group| group.required(true)))]
pub(super) struct QuorumArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    /// How long to wait for each node, such as 500ms; exit with 3 if none responds. The default is
    /// request.timeout.ms of --command-config, or 3s.
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    /// Repeat every second until interrupted.
    #[arg(long)]
    watch: bool,
    /// Retry until the quorum is healthy, for at most this time (such as 5m). Stop if waiting
    /// cannot help.
    #[arg(long, value_name = "TIME", value_parser = TimeLimit::parse, conflicts_with = "watch")]
    wait: Option<Option<TimeLimit>>,
    /// Print one JSON document; with --watch, one on each line.
    #[arg(long)]
    json: bool,
}

fn parse_timeout(text: &str) -> anyhow::Result<Duration> {
    timeout::parse_duration(text)
        .filter(|timeout| !timeout.is_zero() && *timeout <= TIMEOUT_MAX)
        .context("write a duration above 0 and up to 1h with its unit, as in 3s or 500ms")
}

pub(super) fn run(args: &QuorumArgs) -> anyhow::Result<ExitCode> {
    let fetch = FetchArgs {
        remote: args.remote.clone(),
        cluster_id: None,
    };
    let new_remote = || {
        let mut remote = Remote::new(&fetch);
        remote.broker_timeout = args.timeout;
        remote
    };
    if args.watch {
        return watch(args, &new_remote());
    }

    let attempt = |remote: &mut Remote| {
        let (_, answers) = QueryRoute::open(args, remote)?;
        Ok(build_report(args, remote, &answers))
    };
    wait::until_success(args.wait, new_remote, attempt)
}

/// How the command gets the views of the controllers.
enum QueryRoute {
    Direct {
        client: Box<Client>,
        network: Network,
    },
    /// A broker forwards the request to the leader.
    Forwarded {
        session: Box<BrokerSession>,
        /// The answer that is shown if the broker returns no DescribeQuorum result.
        no_report: Box<Answer>,
    },
}

impl QueryRoute {
    /// Chooses the route and connects. Also returns the first answers.
    fn open(args: &QuorumArgs, remote: &Remote) -> Result<(Self, Vec<Answer>), Failure> {
        let start = now();
        if remote.awaits_broker()
            && args.timeout.is_some_and(|limit| start.elapsed() >= limit)
            && let Some(silence) = remote.broker_failure()
        {
            // Without `--timeout`, a silent broker counts as a wrong address, whose exit code is 1.
            return Err(silence.clone());
        }

        let network = Network::new()?;
        let direct = remote.client(&[]).and_then(|mut client| {
            network.start(&mut client, args.timeout)?;
            Ok((network.block_on(query_controllers(&client, &[])), client))
        });

        // Without the leader's own report, a broker may be able to forward it. But that report
        // shows less, so it must not stand in for controllers that the user has named.
        let lacks_report = match &direct {
            Ok((answers, _)) => Quorum::new(answers)
                .leader()
                .is_none_or(|view| view.leader_response.is_none()),
            Err(failure) => failure.kind == FailureKind::Hidden,
        };
        if lacks_report
            && !remote.names_controllers()
            && let Some(mut session) = BrokerSession::open(remote)?
            && let Some(first) = session.report()
        {
            let no_report = Answer {
                view: Err(Reason::Other(
                    "the broker returned no DescribeQuorum result".to_owned(),
                )),
                route: AnswerRoute::UserGiven,
                ..first.clone()
            };
            let route = Self::Forwarded {
                session: Box::new(session),
                no_report: Box::new(no_report),
            };
            return Ok((route, vec![first]));
        }

        let (first, client) = direct?;
        let client = Box::new(client);
        Ok((Self::Direct { client, network }, first))
    }

    /// Waits for [`WATCH_INTERVAL`] and returns the next answers. The runtime renews the
    /// credentials meanwhile.
    fn next(&mut self, known: &[ControllerTarget]) -> Vec<Answer> {
        let pause = async { tokio::time::sleep(WATCH_INTERVAL).await };
        match self {
            Self::Direct { client, network } => {
                network.block_on(pause);
                network.block_on(query_controllers(client, known))
            }
            Self::Forwarded { session, no_report } => {
                session.network.block_on(pause);
                vec![session.report().unwrap_or_else(|| (**no_report).clone())]
            }
        }
    }
}

/// Compares the controllers' answers, and formats the report.
fn build_report(args: &QuorumArgs, remote: &Remote, answers: &[Answer]) -> AttemptResult {
    let quorum = Quorum::new(answers);
    let findings = compare_controllers(&quorum, None);

    let connection = remote.connection();
    let at = Bootstrap::Address(None, &connection);
    let now = jiff::Timestamp::now().as_millisecond();
    let text = if args.json {
        format!("{}\n", print::json(&quorum, &findings, at, now))
    } else {
        print::text(Text::for_stdout(), &quorum, &findings, at, now)
    };

    let problems = findings.iter().filter(|finding| finding.is_problem());
    let reasons = Vec::from_iter(problems.map(|problem| problem.text.as_str()));
    let is_denied = findings.iter().any(|found| found.check == Check::Denied);
    // A broker that is down now may later forward the request that the controllers refuse.
    let may_forward = remote.broker_failure().is_some() && !remote.names_controllers();
    AttemptResult {
        code: exit_code(&quorum, &findings),
        output: text.into_bytes(),
        reason: reasons.join(" "),
        is_final: (is_denied || is_client_rejected(answers)) && !may_forward,
    }
}

/// Prints a report after each pause, until stdout is closed.
fn watch(args: &QuorumArgs, remote: &Remote) -> anyhow::Result<ExitCode> {
    let clears = !args.json && STDOUT.is_terminal;
    let (mut route, mut answers) = QueryRoute::open(args, remote)?;
    let mut known = Vec::new();
    loop {
        let outcome = build_report(args, remote, &answers);
        let mut is_printed = false;
        let code = report::print(|out| {
            out.write_all(if clears { CLEAR_SCREEN } else { b"" })?;
            out.write_all(&outcome.output)?;
            out.write_all(if args.json { b"" } else { b"\n" })?;
            out.flush().map(|()| is_printed = true)
        });
        if !is_printed {
            return Ok(code);
        }

        // Remember the addresses of all controllers, because the bootstrap controllers may stop.
        let quorum = Quorum::new(&answers);
        if !quorum.views.is_empty() {
            let members = quorum.members.iter();
            let addressed = members.filter_map(|node| Some((node.address.clone()?, Some(node.id))));
            known = addressed.collect();
        }
        answers = route.next(&known);
    }
}

fn exit_code(quorum: &Quorum<'_>, findings: &[Finding]) -> u8 {
    // As with `status`, advice does not change the exit code.
    let problems = Vec::from_iter(findings.iter().filter(|finding| finding.is_problem()));
    match problems[..] {
        _ if quorum.views.is_empty() => 3,
        [only] if only.check == Check::OutOfReach => 3,
        [] => 0,
        _ => 2,
    }
}

#[cfg(test)]
mod tests;
