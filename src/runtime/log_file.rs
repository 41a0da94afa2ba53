//! `server.log`, which is rolled by size. Its disk may also have the metadata log, so all files
//! together have a limit.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

const NAME: &str = "server.log";
const FILE_BYTES_MAX: u64 = 10 << 20;
/// The older files are `server.log.1` to this number. Cleanup jobs for Kafka's `server.log.*` find
/// them, and the Java controller's own files, which end with a date, are never touched.
const ROLLED_FILES_MAX: u32 = 9;

/// Appends whole lines to the file. Each write opens it anew, so that it may be moved or deleted.
pub(super) struct LogFile {
    path: PathBuf,
    is_failing: bool,
}

impl LogFile {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            path: directory.join(NAME),
            is_failing: false,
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

    fn append(&self, lines: &[u8]) -> io::Result<()> {
        let mut file = self.open()?;
        let mut length = file.metadata()?.len();
        if length > 0 && length + lines.len() as u64 > FILE_BYTES_MAX {
            self.roll()?;
            (file, length) = (self.open()?, 0);
        }

        // A full disk can take a part of a line, to which the next one would be joined.
        file.write_all(lines)
            .inspect_err(|_| drop(file.set_len(length)))
    }

    /// Gives each file the next number, which replaces the oldest one.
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
                "Cannot write {path}: {error}. Until the file is writable again, kraftd logs only \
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
    use super::*;

    #[test]
    fn ten_files_are_kept_beside_those_of_java() {
        let dir = tempfile::tempdir().unwrap();
        let of_java = dir.path().join("server.log.2027-01-02-10");
        fs::write(&of_java, "old\n").unwrap();
        let mut log = LogFile::new(dir.path());

        for number in 0..15 {
            log.write_all(format!("{number}\n").as_bytes()).unwrap();
            log.open().unwrap().set_len(FILE_BYTES_MAX).unwrap();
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
        let mut log = LogFile::new(&directory);

        fs::write(&directory, "a file in the place of the directory").unwrap();
        log.write_all(b"lost\n").unwrap();
        fs::remove_file(&directory).unwrap();
        log.write_all(b"kept\n").unwrap();

        assert_eq!(fs::read(directory.join(NAME)).unwrap(), b"kept\n");
    }
}
