//! `kraftd dump`: prints segments and checkpoints, batch by batch and record by record.
//!
//! The text has the lines and key names of `kafka-dump-log --cluster-metadata-decoder`; `--json`
//! prints one object per batch. Damage is printed between the batches. Unreadable data is also
//! reported on stderr and causes exit code 1, except a torn tail, where a process may be writing.
//! `--verify` prints findings instead and returns 2 if there are any.

mod args;
mod print;
mod read;
mod select;
#[cfg(test)]
mod tests;
mod verify;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use kraftd_common::Failure;
use kraftd_core::records::batch::Batch;
use kraftd_storage::reader::{DamageKind, Item, MetadataFile, Source};

pub(super) use self::args::DumpArgs;
use self::print::Printer;
use self::read::{DecodedRecord, for_each_record};
use self::select::Selection;
use super::progress::Progress;
use super::remote::Remote;
use super::report;
use crate::inspection::source::origin::Origin;

/// The exit code of `--verify` with findings.
const EXIT_FINDINGS: u8 = 2;

/// Runs the command.
pub(super) fn run(args: &DumpArgs) -> anyhow::Result<ExitCode> {
    let cluster = Remote::new(&args.fetch).fetch(true)?;
    let mut args = args.clone();
    args.paths
        .extend(cluster.iter().map(|copy| copy.path().to_path_buf()));

    let mut complaints = Vec::new();
    let mut code = 0;
    let printed = report::print(|out| {
        code = dump(&args, out, &mut complaints)?;
        Ok(())
    });
    for complaint in &complaints {
        report::error(complaint);
    }
    Ok(match code {
        0 => printed,
        code => ExitCode::from(code),
    })
}

/// Prints the selected records and adds errors to `complaints`. Returns the exit code.
pub(super) fn dump(
    args: &DumpArgs,
    out: &mut dyn Write,
    complaints: &mut Vec<String>,
) -> io::Result<u8> {
    let mut sources = Vec::new();
    for path in &args.paths {
        match open(path) {
            Ok(source) => {
                let unusable = source.non_file_faults.iter();
                complaints.extend(unusable.map(|fault| fault.to_string()));
                complaints.extend(source.wrong_topic_error().map(|fault| fault.to_string()));
                if source.files().next().is_none() {
                    let place = path.display();
                    complaints.push(format!("{place} has neither a segment nor a checkpoint."));
                }
                sources.push(source);
            }
            Err(failure) => complaints.push(failure.text),
        }
    }

    if args.verify {
        if !verify::verify(&sources, args.json, out)? {
            return Ok(EXIT_FINDINGS);
        }
        return Ok(u8::from(!complaints.is_empty()));
    }

    let mut selection = Selection::new(args);
    // Most records name their topic only by id, so a first pass collects the topic's ids.
    if args.topic.is_some() {
        for source in &sources {
            // Read errors are ignored here, because the second pass reports them.
            for item in source.files().flat_map(|file| source.walk(file)) {
                if let Ok(Item::Batch { batch, .. }) = item {
                    for_each_record(&batch, |_, read| {
                        selection.note_topic_id(&read);
                        Ok(())
                    })?;
                }
            }
        }
    }

    let bytes = sources
        .iter()
        .flat_map(Source::files)
        .map(|file| file.bytes);
    let mut dump = Dump {
        printer: Printer::new(args, out),
        selection,
        progress: Progress::start("Reading"),
        total: bytes.sum(),
        done: 0,
        has_match: false,
        complaints,
    };
    for source in &sources {
        for file in source.files() {
            dump.print_file(source, file)?;
        }
    }

    if !dump.selection.is_all() && !dump.has_match {
        report::remark("no record matches the options");
    }
    Ok(u8::from(!dump.complaints.is_empty()))
}

/// Opens the segments and checkpoints at `path`. The files of a backup stay readable after its
/// temporary directory is deleted.
fn open(path: &Path) -> Result<Source, Failure> {
    Origin::Files(path.into()).read(|files| Ok(Source::open(files)?))
}

/// The state of one run over all files.
struct Dump<'a> {
    printer: Printer<'a>,
    selection: Selection<'a>,
    progress: Progress,
    total: u64,
    done: u64,
    /// Whether any record was selected so far.
    has_match: bool,
    complaints: &'a mut Vec<String>,
}

/// The maximum number of errors that are printed to stderr.
const ERRORS_MAX: usize = 20;

impl Dump<'_> {
    fn add_error(&mut self, sentence: &str) {
        let sentence = match self.complaints.len() {
            ERRORS_MAX.. => return,
            n if n + 1 == ERRORS_MAX => "further records could not be read; see the dump on stdout",
            _ => sentence,
        };
        self.complaints.push(sentence.to_owned());
    }

    fn print_file(&mut self, source: &Source, file: &MetadataFile) -> io::Result<()> {
        self.printer.begin_file(file)?;

        for item in source.walk(file) {
            match item {
                Ok(Item::Batch { position, batch }) => {
                    self.progress.at(self.total, self.done + position);
                    self.print_batch(&file.path, position, &batch)?;
                }
                Ok(Item::Damage(damage)) => {
                    if damage.kind != DamageKind::TornTail {
                        self.add_error(&damage.description);
                    }
                    self.printer.damage(&damage)?;
                }
                Err(fault) => self.add_error(&fault.to_string()),
            }
        }
        self.done += file.bytes;
        Ok(())
    }

    /// Prints the selected records of a batch, and the batch itself if there are any or if
    /// everything is selected.
    fn print_batch(&mut self, path: &Path, position: u64, batch: &Batch) -> io::Result<()> {
        let mut has_started = self.selection.is_all();
        if has_started {
            self.printer.begin_batch(position, batch.header(), true)?;
        }

        for_each_record(batch, |raw, read| {
            let offset = raw.map(|record| record.offset);
            if !self.selection.wants(offset, &read) {
                return Ok(());
            }

            self.has_match = true;
            if !has_started {
                has_started = true;
                self.printer.begin_batch(position, batch.header(), true)?;
            }
            if let DecodedRecord::Unknown(reason) = &read {
                let at = offset.unwrap_or_else(|| batch.base_offset());
                self.add_error(&format!(
                    "{}: the record at offset {at} (batch at byte {position}) cannot be read: \
                     {reason}",
                    path.display()
                ));
            }
            self.printer.record(batch, raw, &read)
        })?;

        if has_started {
            self.printer.end_batch()?;
        }
        Ok(())
    }
}
