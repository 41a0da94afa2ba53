//! The disk, the resolver and the wall clock of one node, which a test can make sick. The node's
//! process gets the library of `compat/preload`, which also records its connections.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use super::process::run;

/// The positions of the numbers in the library's `Controls`.
const SYNC_MS: u64 = 0;
const LOOKUP_MS: u64 = 8;
const CLOCK_SECONDS: u64 = 16;
const SYNCS: u64 = 24;
const FILES_MS: u64 = 32;
const PREFIX: u64 = 40;
const CONTACTED_PORTS: u64 = PREFIX + 4096;
const PORT_COUNT: usize = 65_536;
const BYTES: u64 = CONTACTED_PORTS + PORT_COUNT as u64;

static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/preload/lib.rs");
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let new = tempfile::tempdir_in(dir).expect("a writable directory");
    let (built, library) = (new.path().join("libsick.so"), dir.join("libsick.so"));
    let options = ["--edition=2024", "--crate-type=cdylib", "-O", "-o"];
    let ended = run(Command::new("rustc").args(options).arg(&built).arg(source));
    assert_eq!(ended.code, Some(0), "{}", ended.err);
    // Processes of another test program may have the old file mapped.
    std::fs::rename(built, &library).expect("a writable directory");
    library
});

/// Its faults also last across restarts of the process.
pub(crate) struct Machine {
    path: PathBuf,
    file: File,
}

impl Machine {
    /// A healthy machine, with its controls in a new file.
    pub(crate) fn new(path: PathBuf) -> Self {
        let file = File::create_new(&path).expect("a writable directory");
        file.set_len(BYTES).expect("a writable file");
        Self { path, file }
    }

    /// Makes the command run on this machine.
    pub(super) fn host(&self, command: &mut Command) {
        command.envs(self.variables());
    }

    /// The environment variables that put a process on this machine.
    pub(super) fn variables(&self) -> [(&str, &Path); 2] {
        [("LD_PRELOAD", &LIBRARY), ("SICK_MACHINE", &self.path)]
    }

    /// The ports, on any host, to which a process on this machine has tried to connect.
    #[track_caller]
    pub(crate) fn contacted_ports(&self) -> BTreeSet<u16> {
        self.expect_in_control();
        let mut marks = vec![0; PORT_COUNT];
        let read = self.file.read_exact_at(&mut marks, CONTACTED_PORTS);
        read.expect("a file");

        let ports = 0..=u16::MAX;
        ports
            .filter(|port| marks[usize::from(*port)] != 0)
            .collect()
    }

    /// Each sync takes that long.
    pub(crate) fn slow_disk(&self, ms: i64) {
        self.set(SYNC_MS, ms);
    }

    /// No sync returns until the machine heals.
    pub(crate) fn hang_disk(&self) {
        self.set(SYNC_MS, -1);
    }

    /// Each write and sync of a file whose path starts with these bytes takes that long, or else
    /// until the machine heals.
    pub(crate) fn delay_files(&self, prefix: &Path, ms: Option<i64>) {
        let bytes = [prefix.as_os_str().as_encoded_bytes(), &[0]].concat();
        self.file
            .write_all_at(&bytes, PREFIX)
            .expect("a writable file");
        self.set(FILES_MS, ms.unwrap_or(-1));
    }

    /// Each lookup of a name takes that long.
    pub(crate) fn slow_resolver(&self, ms: i64) {
        self.set(LOOKUP_MS, ms);
    }

    /// No name resolves until the machine heals.
    pub(crate) fn forget_names(&self) {
        self.set(LOOKUP_MS, -1);
    }

    /// The wall clock is that far ahead of the true time.
    pub(crate) fn step_clock(&self, seconds: i64) {
        self.set(CLOCK_SECONDS, seconds);
    }

    pub(crate) fn heal(&self) {
        for at in [SYNC_MS, LOOKUP_MS, CLOCK_SECONDS, FILES_MS] {
            self.set(at, 0);
        }
    }

    /// Fails unless a sync of the process has passed through the library.
    #[track_caller]
    fn expect_in_control(&self) {
        let mut count = [0; 8];
        self.file.read_exact_at(&mut count, SYNCS).expect("a file");
        assert!(
            count != [0; 8],
            "This test needs Linux with a dynamic C library: LD_PRELOAD had no effect."
        );
    }

    fn set(&self, at: u64, value: i64) {
        // A process can read its clock before its first sync.
        if value != 0 && at != CLOCK_SECONDS {
            self.expect_in_control();
        }
        let written = self.file.write_all_at(&value.to_ne_bytes(), at);
        written.expect("a writable file");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[runs::in_ci]
    fn process_sees_the_step_of_its_clock() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let machine = Machine::new(dir.path().join("machine"));
        let year = || {
            let mut date = Command::new("date");
            machine.host(date.arg("+%Y"));
            run(&mut date).out.trim().parse::<i32>().expect("a year")
        };
        let before = year();
        machine.step_clock(3_700 * 86_400);
        assert!(year() >= before + 10);
        machine.heal();
        assert!(year() <= before + 1);
    }
}
