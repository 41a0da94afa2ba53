//! `kraftd status`.

use std::process::ExitCode;

use clap::Args;

use super::remote::SourceArgs;

/// Arguments of `status`.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    source: SourceArgs,
}

pub(super) fn run(args: &StatusArgs) -> ExitCode {
    args.source
        .open(true)
        .map_or_else(|code| code, |_| ExitCode::FAILURE)
}
