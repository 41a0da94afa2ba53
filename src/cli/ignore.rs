//! The option `--ignore` of `status`, `observe` and `profile save`.

use clap::Args;
use kraftd_common::Failure;
use kraftd_diagnosis::acceptance::{Acceptance, IGNORE_CONFIG};

#[derive(Debug, Args)]
pub(super) struct IgnoreArgs {
    /// Ignore matching findings unless they are Critical or Unknown. RULE is CHECK,
    /// CHECK:topic=PATTERN or CHECK:broker=ID, optionally with :until=DATE. Separate rules by
    /// commas, or repeat the option.
    #[arg(long, value_name = "RULE", value_parser = parse_rules)]
    ignore: Vec<String>,
}

fn parse_rules(text: &str) -> Result<String, Failure> {
    text.parse::<Acceptance>()?;
    Ok(Vec::from_iter(text.split(',').map(str::trim)).join(","))
}

impl IgnoreArgs {
    pub(super) fn acceptance(&self) -> Result<Acceptance, Failure> {
        self.ignore.join(",").parse()
    }

    /// The rules of `--ignore` as a line of a client config.
    pub(super) fn line(&self) -> Option<String> {
        (!self.ignore.is_empty()).then(|| format!("{IGNORE_CONFIG}={}", self.ignore.join(",")))
    }
}
