//! `kraftd history`: what changed, when and by whom, or the commands that undo it.

use std::io::{self, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use clap::builder::PossibleValuesParser;
use kraftd_core::image::Image;
use kraftd_core::types::format::{clock, number};
use kraftd_core::types::{HostPort, Principal, SecurityProtocol, Timestamp, quote};
use kraftd_diagnosis::access::parse_principal;
use kraftd_diagnosis::facts::source::describe_log_end;
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;
use kraftd_security::transport::wall_clock;

use super::addresses::SourceArgs;
use super::past::{self, At, ReplayedImage};
use super::progress::Progress;
use super::remote::Remote;
use super::{network, report};
use crate::inspection::clients::brokers::{self, Brokers};
use crate::inspection::history::causes::{Causes, Line, NO_REQUESTER, Sentence, requester};
use crate::inspection::history::feed::Event;
use crate::inspection::history::filter::{Filter, KINDS};
use crate::inspection::history::principal::PrincipalSearch;
use crate::inspection::history::undo;
use crate::inspection::source::broker_defaults::topic_defaults;
use crate::inspection::source::events::{self, History, Span};
use crate::inspection::source::origin::Origin;
use crate::runtime::Client;

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd history --json: the lines of observe --follow. If the log has audit records, both add
  principal, address     of the client that requested the change
  request                the name of the API, such as DeleteTopics
";

/// The maximum number of changes for `--undo`, which keeps them in memory because it prints the
/// newest first.
const UNDO_CHANGES_MAX: usize = 100_000;

/// The exit code if the log cannot tell whether the principal has changed anything.
const EXIT_INCONCLUSIVE: u8 = 3;

/// Arguments of `history`.
#[derive(Debug, Args)]
pub(super) struct HistoryArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Show only this topic: its partitions, its configs and the ACLs that match it.
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    topic: Option<String>,
    /// Show only this broker, its configs, and topics and partitions with a replica on it.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Show only changes of this type. You can repeat the flag.
    #[arg(long = "type", value_name = "TYPE", value_parser = PossibleValuesParser::new(KINDS))]
    kinds: Vec<String>,
    /// Show only the changes of this principal, such as User:shop. It needs audit records. Exits
    /// with 3 if it finds none, but some changes have no recorded principal.
    #[arg(long, value_name = "TYPE:NAME", value_parser = parse_principal)]
    principal: Option<Principal>,
    /// Start at this offset, UTC time, date or age, such as 1510, 21:55, 2026-01-31 or 2h.
    #[arg(long, value_name = "POINT", value_parser = past::parse_since)]
    #[arg(allow_hyphen_values = true)]
    since: Option<At>,
    /// End at this point, written as for --since. The output includes both ends, such as
    /// the whole day of a date.
    #[arg(long, value_name = "POINT", value_parser = past::parse_until)]
    #[arg(allow_hyphen_values = true)]
    until: Option<At>,
    /// Print one JSON line for each change, as `observe --follow` does.
    #[arg(long)]
    json: bool,
    /// Print the Kafka commands that undo the listed changes. kraftd does not run them.
    #[arg(long, conflicts_with = "json")]
    undo: bool,
}

/// Prints the history.
pub(super) fn run(args: &HistoryArgs) -> anyhow::Result<ExitCode> {
    let remote = Remote::new(&args.source.fetch);
    let origin = remote.open_source(args.source.path(), true);
    let filter = Filter {
        topic: args.topic.clone(),
        broker: args.broker,
        kinds: args.kinds.clone(),
    };
    let mut report = HistoryPrinter {
        args,
        origin: origin.map_err(|failure| remote.explain_missing_log("The history", failure))?,
        filter: &filter,
        search: (args.principal.as_ref())
            .map(|principal| PrincipalSearch::new(principal.to_string(), &filter)),
        now: wall_clock(),
    };

    let mut outcome = None;
    let write = |out: &mut dyn Write| {
        outcome = Some(if args.undo {
            report.print_undo_script(&remote, out)?
        } else if args.json {
            report.print_json(out)?
        } else {
            report.print_text(out)?
        });
        Ok(())
    };
    // A wrapped line would break the shell script and the JSON.
    let printed = if args.undo || args.json {
        report::print(write)
    } else {
        report::print_lines(write)
    };

    let Some(History { end, .. }) = outcome.transpose()? else {
        return Ok(printed);
    };
    past::print_notes(&end);

    // An empty list with the exit code 0 would tell a script that the principal changed nothing.
    let code = past::exit_code(printed, &[&end]);
    if code == ExitCode::SUCCESS && report.is_inconclusive() {
        return Ok(ExitCode::from(EXIT_INCONCLUSIVE));
    }
    Ok(code)
}

/// The config defaults that the brokers report; empty if they cannot be asked.
fn reported_defaults(
    remote: &Remote,
    origin: &Origin,
    end: &ReplayedImage,
) -> anyhow::Result<ReportedDefaults> {
    if let Some(brokers) = remote.brokers()? {
        let query = async |client: &Client| query_topic_defaults(brokers, client).await;
        return Ok(network::with_client(remote.broker_client()?, None, query)?);
    }
    if origin.committed().is_none() || remote.names_brokers() {
        return Ok(ReportedDefaults::default());
    }

    // Whoever registers a broker chooses its address, so credentials are never sent to an address
    // from the metadata.
    let client = remote.broker_client()?;
    if client.settings.protocol() != SecurityProtocol::Plaintext {
        return Ok(ReportedDefaults::default());
    }
    let addresses = plaintext_addresses(&end.image);
    let query = async |client: &Client| {
        let brokers = brokers::query(&client.settings, &addresses).await.ok()?;
        if end.cluster.as_ref() != Some(&brokers.cluster_id) {
            return None;
        }
        Some(query_topic_defaults(&brokers, client).await)
    };
    Ok(network::with_client(client, None, query)?.unwrap_or_default())
}

async fn query_topic_defaults(brokers: &Brokers, client: &Client) -> ReportedDefaults {
    // No overall deadline is needed, because each request has the client's timeout.
    let (pool, targets) = brokers.pool(&client.settings);
    topic_defaults(&pool, &targets, Duration::MAX).await
}

/// A few registered addresses of running brokers that need no credentials.
fn plaintext_addresses(image: &Image) -> Vec<HostPort> {
    // Behind a firewall, each address costs a timeout.
    const ADDRESSES_MAX: usize = 2;

    let brokers = image.brokers().values().filter(|broker| broker.is_active());
    let endpoints = brokers.flat_map(|broker| &broker.endpoints);
    endpoints
        .filter(|endpoint| endpoint.security_protocol == SecurityProtocol::Plaintext.id())
        .map(|endpoint| endpoint.address())
        .take(ADDRESSES_MAX)
        .collect()
}

/// The result of printing the history. The outer error is one of stdout, the inner one of the
/// source.
type PrintResult = io::Result<anyhow::Result<History>>;

struct HistoryPrinter<'a> {
    args: &'a HistoryArgs,
    origin: Origin,
    filter: &'a Filter,
    /// Finds the changes of one principal; `None` without `--principal`.
    search: Option<PrincipalSearch<'a>>,
    now: Timestamp,
}

impl HistoryPrinter<'_> {
    /// Passes the events of each batch to `take`; with `--principal`, only those of the principal.
    fn read(&mut self, mut take: impl FnMut(Vec<Event>) -> io::Result<()>) -> PrintResult {
        let span = Span {
            since: self.args.since,
            until: self.args.until,
            end: self.origin.committed(),
            topic: self.args.topic.as_deref(),
        };
        let mut progress = Progress::start("Reading");
        let mut written = Ok(());
        let mut sink = |mut events| {
            if let Some(search) = &mut self.search {
                search.narrow(&mut events);
            }
            written = take(events);
            match written {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        };
        let mut progress = |total, done| progress.at(total, done);

        let history = self
            .origin
            .read(|files| Ok(events::read(files, span, &mut sink, &mut progress)?));
        written.map(|()| history)
    }

    fn is_inconclusive(&self) -> bool {
        (self.search.as_ref()).is_some_and(PrincipalSearch::is_inconclusive)
    }

    /// The warning about the changes that `--principal` could not attribute, if there are any.
    fn principal_warning(&self) -> Option<String> {
        self.search.as_ref()?.warning(self.now)
    }

    /// The sentence that says where the history starts.
    fn start(&self, history: &History) -> String {
        let Some(start) = history.start else {
            return "The log has no records.".to_owned();
        };

        let sentence = start.sentence(self.now);
        if self.args.since.is_some_and(|since| start.follows(since)) {
            format!("{sentence} That is later than --since, so earlier changes are unknown.")
        } else {
            sentence
        }
    }

    fn print_json(&mut self, out: &mut dyn Write) -> PrintResult {
        let filter = self.filter;
        let is_wanted = |event: &&Event| filter.accepts(&event.change);
        let history = self.read(|events| {
            let mut wanted = events.iter().filter(is_wanted);
            wanted.try_for_each(|event| writeln!(out, "{}", event.line()))
        })?;

        if let Some(warning) = self.principal_warning() {
            report::note(&warning);
        }
        Ok(history.inspect(|history| {
            let since = self.args.since.zip(history.start);
            if since.is_some_and(|(since, start)| start.follows(since)) {
                report::note(&self.start(history));
            } else {
                report::remark(&self.start(history));
            }
        }))
    }

    fn print_text(&mut self, out: &mut dyn Write) -> PrintResult {
        let now = self.now;
        let mut causes = Causes::new(self.filter);
        let mut is_empty = true;
        let mut lacks_requester = false;
        let mut print = |line: &Line| {
            is_empty = false;
            lacks_requester |= line.lacks_requester;
            let time = clock(line.time, now);
            let offset = number(line.offset);
            let text = line.sentence.to_string();
            match line.by.as_deref().map(requester) {
                Some(by) => writeln!(out, "{time}  {offset:>7}  {text:46}  {by}"),
                None => writeln!(out, "{time}  {offset:>7}  {text}"),
            }
        };

        let history = self.read(|events| causes.push(&events).iter().try_for_each(&mut print))?;
        causes.open_line().iter().try_for_each(print)?;

        if let Ok(history) = &history {
            if let Some(name) = &self.args.topic
                && self.args.until.is_none()
                && history.end.image.topic_by_name(name).is_none()
            {
                writeln!(out, "There is no topic '{}' now.", quote(name))?;
            }
            if lacks_requester {
                writeln!(out, "{NO_REQUESTER}")?;
            }
            if let Some(warning) = self.principal_warning() {
                writeln!(out, "{warning}")?;
            }

            let has_no_match = is_empty && !self.is_inconclusive();
            let none = if has_no_match {
                "No change matches. "
            } else {
                ""
            };
            writeln!(out, "{none}{}", self.start(history))?;
        }
        Ok(history)
    }

    fn print_undo_script(&mut self, remote: &Remote, out: &mut dyn Write) -> PrintResult {
        let mut listed = Vec::new();
        let filter = self.filter;
        let is_wanted =
            |event: &Event| filter.accepts(&event.change) && undo::is_relevant(&event.change);
        let history = self.read(|events| {
            // One event beyond the limit is kept, to show that the limit is exceeded.
            let free = (UNDO_CHANGES_MAX + 1).saturating_sub(listed.len());
            listed.extend(events.into_iter().filter(is_wanted).take(free));
            Ok(())
        })?;
        let history = match history {
            Ok(history) if listed.len() <= UNDO_CHANGES_MAX => history,
            Ok(_) => {
                let limit = number(UNDO_CHANGES_MAX);
                let advice = "select fewer with --since, --topic or --type";
                return Ok(Err(anyhow!("more than {limit} changes to undo: {advice}")));
            }
            failed => return Ok(failed),
        };

        let defaults = match reported_defaults(remote, &self.origin, &history.end) {
            Ok(defaults) => defaults,
            Err(error) => return Ok(Err(error)),
        };
        let topic = self.args.topic.as_deref();
        let steps = undo::steps(&history.end.image, &defaults, topic, listed.iter().rev());
        if steps.iter().any(|step| !step.remedies.is_empty()) {
            writeln!(
                out,
                "# The newest change is first; commands that can delete messages are last. {}\n\
                 : \"${{BOOTSTRAP:?}}\"",
                undo::PREFACE
            )?;
        } else {
            writeln!(out, "# No listed change can be undone.")?;
        }
        if self.args.source.path().is_some() {
            let end = describe_log_end(history.end.provenance.applied(), wall_clock());
            writeln!(out, "# {end}; later changes are unknown.")?;
        }

        let mut previous = None;
        for step in steps {
            // A change can have two steps in a row, which share one heading.
            if !previous.is_some_and(|event| std::ptr::eq(event, step.event)) {
                writeln!(out, "\n# {}", self.undo_heading(step.event))?;
            }
            previous = Some(step.event);

            for note in &step.notes {
                writeln!(out, "# {note}")?;
            }
            for command in step.commands() {
                writeln!(out, "{command}")?;
            }
        }

        if let Some(warning) = self.principal_warning() {
            writeln!(out, "\n# {warning}")?;
        }
        writeln!(out, "\n# {}", self.start(&history))?;
        Ok(Ok(history))
    }

    /// The line of the script that names a change.
    fn undo_heading(&self, event: &Event) -> String {
        let time = clock(event.time, self.now);
        let sentence = Sentence::of(&event.change);
        let by = event.by.as_deref().map(requester);
        let by = by.map_or_else(String::new, |by| format!("  {by}"));
        format!("{time}  {}  {sentence}{by}", number(event.offset))
    }
}
