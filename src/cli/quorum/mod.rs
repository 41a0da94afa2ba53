//! `kraftd quorum`: requests the view of each controller and compares them.

mod print;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use kraftd_common::FailureKind;
use kraftd_common::reason::Reason;
use kraftd_diagnosis::Check;
use kraftd_diagnosis::Finding;
use kraftd_diagnosis::checks::quorum::contradictions;
use kraftd_diagnosis::facts::members::Quorum;
use kraftd_diagnosis::facts::voter::Way;
use kraftd_diagnosis::facts::voter::{Answer, Target};
use kraftd_diagnosis::remedies::Bootstrap;

use super::addresses::{FetchArgs, RemoteArgs};
use super::collect::BrokerSession;
use super::network::Network;
use super::remote::{Remote, survey};
use super::report;
use super::terminal::Text;

/// The pause between two reports of `--watch`.
const WATCH_PAUSE: Duration = Duration::from_secs(1);
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[2J";

/// Arguments of `quorum`.
#[derive(Debug, Args)]
#[command(mut_group("address", |it| it.required(true)))]
pub(super) struct QuorumArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    /// How long to wait for each controller, such as 500ms. The default is request.timeout.ms of
    /// --command-config, or 3s.
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    /// Repeat every second until interrupted.
    #[arg(long)]
    watch: bool,
    /// Print one JSON document; with --watch, one on each line.
    #[arg(long)]
    json: bool,
}

fn parse_timeout(text: &str) -> anyhow::Result<Duration> {
    let signed = text.parse::<jiff::SignedDuration>().ok();
    let timeout = signed.and_then(|signed| Duration::try_from(signed).ok());
    timeout
        .filter(|timeout| !timeout.is_zero() && *timeout <= TIMEOUT_MAX)
        .context("write a duration above 0 and up to 1h with its unit, as in 3s or 500ms")
}

pub(super) fn run(args: &QuorumArgs) -> anyhow::Result<ExitCode> {
    let network = Network::new()?;
    let remote = Remote::new(&FetchArgs {
        remote: args.remote.clone(),
        cluster_id: None,
    });
    let direct = remote.client(&[]).and_then(|mut client| {
        network.start(&mut client, args.timeout)?;
        Ok((network.block_on(survey(&client, &[])), client))
    });
    let lacks_report = match &direct {
        Ok((answers, _)) => Quorum::new(answers)
            .leader()
            .is_none_or(|view| view.replication.is_none()),
        Err(failure) => failure.kind == FailureKind::Hidden,
    };
    if lacks_report
        && let Some(mut session) = BrokerSession::open(&remote)?
        && let Some(first) = session.report()
    {
        let none = Answer {
            view: Err(Reason::Other(
                "the broker returned no DescribeQuorum result".to_owned(),
            )),
            way: Way::Given,
            ..first.clone()
        };
        let next =
            async |_: &[Target]| vec![session.view.report().await.unwrap_or_else(|| none.clone())];
        return Ok(session
            .network
            .block_on(show(args, &remote, vec![first], next)));
    }
    let (first, client) = direct?;
    Ok(
        network.block_on(show(args, &remote, first, async |known: &[Target]| {
            survey(&client, known).await
        })),
    )
}

/// `next` gets the further answers for `--watch`.
async fn show(
    args: &QuorumArgs,
    remote: &Remote,
    mut answers: Vec<Answer>,
    mut next: impl AsyncFnMut(&[Target]) -> Vec<Answer>,
) -> ExitCode {
    let clears = args.watch && !args.json && io::stdout().is_terminal();
    let connection = remote.connection();
    let at = Bootstrap::In(None, &connection);
    let mut known = Vec::new();
    loop {
        let quorum = Quorum::new(&answers);
        let findings = contradictions(&quorum, None);
        let now = jiff::Timestamp::now().as_millisecond();
        let text = match args.json {
            true => format!("{}\n", print::json(&quorum, &findings, at, now)),
            false => print::text(Text::for_stdout(), &quorum, &findings, at, now),
        };
        if !args.watch {
            let code = exit_code(&quorum, &findings);
            return report::print_found(ExitCode::from(code), text.as_bytes());
        }
        let mut is_printed = false;
        let code = report::print(|out| {
            out.write_all(if clears { CLEAR_SCREEN } else { b"" })?;
            write!(out, "{text}{}", if args.json { "" } else { "\n" })?;
            out.flush().map(|()| is_printed = true)
        });
        if !is_printed {
            return code;
        }
        // The bootstrap controllers may be the ones that stop.
        if !quorum.views.is_empty() {
            let members = quorum.members.iter();
            let addressed = members.filter_map(|it| Some((it.address.clone()?, Some(it.id))));
            known = addressed.collect();
        }
        tokio::time::sleep(WATCH_PAUSE).await;
        answers = next(&known).await;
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
