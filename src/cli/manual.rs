//! `kraftd completions` and `kraftd man`, from the same definitions as `--help`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Command};

use super::report;

/// Arguments of `completions`.
#[derive(Debug, Args)]
pub(super) struct CompletionsArgs {
    /// The shell.
    shell: clap_complete::Shell,
}

/// Arguments of `man`.
#[derive(Debug, Args)]
pub(super) struct ManArgs {
    /// The directory for kraftd.1 and a page for each command, such as /usr/local/share/man/man1.
    #[arg(value_parser = super::path::parser())]
    dir: PathBuf,
}

pub(super) fn print_completions(args: &CompletionsArgs, mut program: Command) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut program, "kraftd", &mut script);
    report::print(|out| out.write_all(&script))
}

pub(super) fn write_man_pages(
    ManArgs { dir }: &ManArgs,
    program: Command,
) -> anyhow::Result<ExitCode> {
    let write_pages = || -> std::io::Result<()> {
        std::fs::create_dir_all(dir)?;

        // Write the pages to a temporary directory first, so that no incomplete page is left in
        // `dir`.
        let draft = tempfile::tempdir_in(dir)?;
        clap_mangen::generate_to(program, &draft)?;
        for page in std::fs::read_dir(&draft)? {
            let page = page?;
            std::fs::rename(page.path(), dir.join(page.file_name()))?;
        }
        Ok(())
    };
    write_pages().with_context(|| format!("cannot write to {}", dir.display()))?;
    Ok(ExitCode::SUCCESS)
}
