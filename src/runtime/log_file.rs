//! The log file, which is rolled by size. Its disk may also have the metadata log, so all files
//! together have a limit.
//!
//! A broker on the same host can have the same file, if both use Kafka's stock log4j config. Such a
//! file is never renamed: the broker would keep writing to the renamed one, which a later roll
//! deletes. The broker's log4j rolls that file, and kraftd follows.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::Instant;

const FILE_BYTES_MAX: u64 = 10 << 20;
/// The older files end with `.1` to this number. Cleanup jobs for Kafka's `server.log.*` find them,
/// and the Java controller's own files, which end with a date, are never touched.
const ROLLED_FILES_MAX: u32 = 9;
/// How long the file counts as shared after the last sign of another writer. A broker at the level
/// INFO logs at least its hourly snapshot.
const OTHER_WRITER_EXPIRY: Duration = Duration::from_secs(2 * 3_600);

/// Appends whole lines to the file. Each write opens it anew, so that it may be moved or deleted.
#[derive(Default)]
pub(super) struct LogFile {
    path: PathBuf,
    is_failing: bool,
    /// The length of the file after our last write.
    known_length: Option<u64>,
    other_writer_seen_at: Option<Instant>,
    has_reported_sharing: bool,
}

impl LogFile {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            ..Self::default()
        }
    }

    fn open(&self) -> io::Result<File> {
        let open = || File::options().append(true).create(true).open(&self.path);
        match (open(), self.path.parent()) {
            (Err(error), Some(directory)) if error.kind() == ErrorKind::NotFound => {
                fs::create_dir_all(directory)?;
                open()
            }
            (opened, _) => opened,
        }
    }

    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let mut file = self.open()?;
        let metadata = file.metadata()?;
        let mut length = metadata.len();

        // If the file has grown since our last write, another process writes to it, even if `/proc`
        // hides that process. Before our first write, only a size above our limit shows that.
        if length > self.known_length.unwrap_or(FILE_BYTES_MAX) {
            self.other_writer_seen_at = Some(Instant::now());
        }

        let is_full = length > 0 && length + lines.len() as u64 > FILE_BYTES_MAX;
        if is_full && !self.is_shared() && is_written_by_other_process(&self.path, &metadata) {
            self.other_writer_seen_at = Some(Instant::now());
        }
        if is_full && self.is_shared() {
            self.report_sharing();
        } else if is_full {
            self.roll()?;
            file = self.open()?;
            length = 0;
        }

        // A full disk can take a part of a line, to which the next one would be joined. In a shared
        // file, cutting that part off could also cut the lines of the other process.
        let written = file.write_all(lines);
        if written.is_err() && !self.is_shared() {
            drop(file.set_len(length));
        }
        self.known_length = Some(length + lines.len() as u64);
        written
    }

    fn is_shared(&self) -> bool {
        self.other_writer_seen_at
            .is_some_and(|at| at.elapsed() < OTHER_WRITER_EXPIRY)
    }

    fn report_sharing(&mut self) {
        if !std::mem::replace(&mut self.has_reported_sharing, true) {
            let path = self.path.display();
            tracing::warn!(
                "Not rolling {path} for now, because another process has written to it. If a \
                 broker shares this file, give the controller its own LOG_DIR"
            );
        }
    }

    /// Renames the log file to `.1`, and each older file to the next number. The oldest file is
    /// overwritten.
    fn roll(&self) -> io::Result<()> {
        let rolled = |number: u32| self.path.with_added_extension(number.to_string());
        for number in (1..ROLLED_FILES_MAX).rev() {
            match fs::rename(rolled(number), rolled(number + 1)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        fs::rename(&self.path, rolled(1))
    }
}

/// Whether `/proc` shows another process that has the file open for writing. Readers, such as a log
/// shipper, follow a rename by themselves.
fn is_written_by_other_process(path: &Path, file: &Metadata) -> bool {
    const OWNER_MAY_WRITE: u32 = 0o200;
    let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    let own_id = std::process::id();

    let processes = entries(PathBuf::from("/proc")).filter(|entry| {
        let id = entry.file_name().to_string_lossy().parse::<u32>();
        id.is_ok_and(|id| id != own_id)
    });
    let mut descriptors = processes.flat_map(|process| entries(process.path().join("fd")));

    // The file name is compared first, so that no call waits for the hung disk of an unrelated
    // file. The permissions of a descriptor's link show how the file was opened.
    descriptors.any(|descriptor| {
        let link = descriptor.path();
        let is_same = |other: Metadata| (other.dev(), other.ino()) == (file.dev(), file.ino());
        fs::read_link(&link).is_ok_and(|target| target.file_name() == path.file_name())
            && descriptor
                .metadata()
                .is_ok_and(|own| own.mode() & OWNER_MAY_WRITE != 0)
            && fs::metadata(&link).is_ok_and(is_same)
    })
}

impl Write for LogFile {
    /// Appends `lines`, and never fails: lines that the disk does not take are dropped, with one
    /// warning per outage.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let result = self.append(lines);
        if let Err(error) = &result
            && !self.is_failing
        {
            let path = self.path.display();
            tracing::warn!(
                "Cannot write {path}: {error}. Until the file is writable again, its lines go only \
                 to stderr"
            );
        }
        self.is_failing = result.is_err();
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    const NAME: &str = "server.log";

    /// Stands for 10 MiB of our own lines.
    fn fill(log: &mut LogFile) {
        log.open().unwrap().set_len(FILE_BYTES_MAX).unwrap();
        log.known_length = Some(FILE_BYTES_MAX);
    }

    #[test]
    fn file_is_rolled_beside_a_reader_but_not_beside_a_silent_writer() {
        for is_writer in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(NAME);
            let mut log = LogFile::new(&path);
            fill(&mut log);
            let opened = File::options().read(true).append(is_writer).open(&path);
            let mut other = Command::new("cat");
            let other = other.stdin(Stdio::piped()).stdout(opened.unwrap());
            let mut other = other.spawn().unwrap();

            log.write_all(b"line\n").unwrap();
            other.wait().unwrap();

            assert_eq!(dir.path().join("server.log.1").exists(), !is_writer);
            assert!(fs::read(path).unwrap().ends_with(b"line\n"));
        }
    }

    #[test]
    fn file_with_lines_of_a_hidden_writer_is_rolled_only_after_they_end() {
        let dir = tempfile::tempdir().unwrap();
        let rolled = dir.path().join("server.log.1");
        let mut log = LogFile::new(&dir.path().join(NAME));
        fill(&mut log);

        log.open().unwrap().write_all(b"of a broker\n").unwrap();
        log.write_all(b"first\n").unwrap();
        assert!(!rolled.exists());

        log.other_writer_seen_at = Instant::now().checked_sub(OTHER_WRITER_EXPIRY);
        log.write_all(b"second\n").unwrap();
        assert!(rolled.exists());
    }

    #[test]
    fn ten_files_are_kept_beside_those_of_java() {
        let dir = tempfile::tempdir().unwrap();
        let of_java = dir.path().join("server.log.2027-01-02-10");
        fs::write(&of_java, "old\n").unwrap();
        let mut log = LogFile::new(&dir.path().join(NAME));

        for number in 0..15 {
            log.write_all(format!("{number}\n").as_bytes()).unwrap();
            fill(&mut log);
        }

        let start = |name: &str| fs::read(dir.path().join(name)).unwrap()[..2].to_vec();
        assert_eq!(start("server.log"), b"14");
        assert_eq!(start("server.log.1"), b"13");
        assert_eq!(start("server.log.9"), b"5\n");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 11);
        assert!(of_java.exists());
    }

    #[test]
    fn lines_are_dropped_while_the_file_cannot_be_written() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("logs");
        let mut log = LogFile::new(&directory.join(NAME));

        fs::write(&directory, "a file in the place of the directory").unwrap();
        log.write_all(b"lost\n").unwrap();
        fs::remove_file(&directory).unwrap();
        log.write_all(b"kept\n").unwrap();

        assert_eq!(fs::read(directory.join(NAME)).unwrap(), b"kept\n");
    }
}
