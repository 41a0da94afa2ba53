//! `kraftd history`.

use std::process::ExitCode;

use clap::Args;

use super::remote::SourceArgs;

/// Arguments of `history`.
#[derive(Debug, Args)]
pub(super) struct HistoryArgs {
    #[command(flatten)]
    source: SourceArgs,
}

pub(super) fn run(args: &HistoryArgs) -> ExitCode {
    args.source
        .open(true)
        .map_or_else(|code| code, |_| ExitCode::FAILURE)
}
