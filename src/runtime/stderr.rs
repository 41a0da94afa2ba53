//! Writes to stderr, and to the log files if there are any, without blocking the other threads.
//!
//! A pipe whose reader hangs blocks every write. So one thread writes, and the others add lines to
//! a buffer. When the buffer is full, lines are dropped and counted in the log. The process waits
//! for the writer before it ends, but not for long. Each file has a buffer and a thread of its own,
//! so that a hung disk does not cost stderr a line, nor a hung reader the file.
//!
//! `tracing-appender` cannot flush without ending, and has no order between log lines and others.

use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use super::log_file::LogFile;

/// The size of the buffer for log lines.
const PENDING_BYTES_MAX: usize = 4 << 20;

/// The size of the buffer for other lines: panics, and why the process ends.
const IMPORTANT_BYTES_MAX: usize = 2 * PENDING_BYTES_MAX;

/// Writes up to this size do not mix with those of other processes to the same pipe (`PIPE_BUF`).
const ATOMIC_BYTES_MAX: usize = 4_096;

/// The writer makes at most this many writes in each [`BURST_WINDOW`]. Otherwise each line of a
/// flood would wake it.
const BURST_WRITES: usize = 4;
const BURST_WINDOW: Duration = Duration::from_millis(20);

/// How long to wait for the writer at the end of the process and after a panic.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static STDERR: LineQueue = LineQueue::new();
static LOG_FILE: LineQueue = LineQueue::new();
static AUTHORIZER_FILE: LineQueue = LineQueue::new();

/// Starts the writer, which also prints panics.
///
/// # Errors
/// The system cannot start a thread.
pub fn start() -> io::Result<()> {
    spawn_writer("stderr", &STDERR, io::stderr())?;
    std::panic::set_hook(Box::new(print_panic));
    Ok(())
}

/// Writes all further lines to this file, too.
///
/// # Errors
/// The system cannot start a thread.
pub fn copy_to_file(path: &Path) -> io::Result<()> {
    spawn_writer("log-file", &LOG_FILE, LogFile::new(path))
}

/// Writes the further lines of the authorizer to this file.
///
/// # Errors
/// The system cannot start a thread.
pub fn copy_to_authorizer_file(path: &Path) -> io::Result<()> {
    spawn_writer("authorizer-file", &AUTHORIZER_FILE, LogFile::new(path))
}

fn spawn_writer(
    name: &'static str,
    lines: &'static LineQueue,
    mut out: impl Write + Send + 'static,
) -> io::Result<()> {
    let write = move || {
        loop {
            let start = tokio::time::Instant::now();
            for _ in 0..BURST_WRITES {
                lines.write_pending(&mut out, |dropped| {
                    tracing::error!("Dropped {dropped} log lines, because {name} was blocked");
                });
            }
            #[expect(clippy::disallowed_methods, reason = "it limits the rate of writes")]
            thread::sleep(BURST_WINDOW.saturating_sub(start.elapsed()));
        }
    };

    super::thread::spawn(&format!("kraftd-{name}"), write)?;
    lines.lock().has_writer = true;
    Ok(())
}

/// Writes log lines to some of the outputs; each write is one line.
#[derive(Debug)]
pub struct LogLine {
    pub is_for_stderr: bool,
    pub is_for_file: bool,
    pub is_for_authorizer_file: bool,
}

impl LogLine {
    /// A line for the outputs of the root logger, whatever their thresholds are.
    pub const FOR_ROOT: Self = Self {
        is_for_stderr: true,
        is_for_file: true,
        is_for_authorizer_file: false,
    };

    fn add(&self, line: &[u8], bytes_max: usize) {
        if self.is_for_stderr {
            STDERR.add(line, bytes_max);
        }
        if self.is_for_file && LOG_FILE.lock().has_writer {
            LOG_FILE.add(line, bytes_max);
        }
        if self.is_for_authorizer_file {
            AUTHORIZER_FILE.add(line, bytes_max);
        }
    }
}

impl Write for LogLine {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.add(line, PENDING_BYTES_MAX);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints a line after the log lines so far. Without a writer this writes at once.
pub fn say(text: &str) {
    let line = format!("{text}\n");
    if STDERR.lock().has_writer {
        LogLine::FOR_ROOT.add(line.as_bytes(), IMPORTANT_BYTES_MAX);
    } else {
        // The error is ignored, because stderr may be closed.
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

/// Waits until everything is written, for at most 2 s for each of stderr and the files.
pub fn flush() {
    AUTHORIZER_FILE.flush(FLUSH_TIMEOUT);
    LOG_FILE.flush(FLUSH_TIMEOUT);
    STDERR.flush(FLUSH_TIMEOUT);
}

/// Flushes stderr and ends the process without waiting for its threads.
pub(super) fn exit(code: i32) -> ! {
    flush();
    std::process::exit(code)
}

/// Prints a panic and flushes it, because an abort may follow.
fn print_panic(panic: &PanicHookInfo<'_>) {
    let thread = thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    say(&format!("thread '{name}' {panic}"));
    let trace = std::backtrace::Backtrace::capture();
    if trace.status() == std::backtrace::BacktraceStatus::Captured {
        say(&trace.to_string());
    }
    flush();
}

/// The end of the whole lines that one atomic write can take, or else of the first line.
fn atomic_write_len(bytes: &[u8]) -> usize {
    let is_end = |byte: &u8| *byte == b'\n';
    let short = &bytes[..bytes.len().min(ATOMIC_BYTES_MAX)];
    let last = short.iter().rposition(is_end);
    let last = last.or_else(|| bytes.iter().position(is_end));
    last.map_or(bytes.len(), |at| at + 1)
}

/// The buffer between all threads and the writer.
struct LineQueue {
    pending: Mutex<QueueState>,
    changed: Condvar,
}

struct QueueState {
    bytes: Vec<u8>,
    /// The number of lines that were dropped after those in `bytes`.
    dropped: u64,
    /// The writer has taken lines that are not written yet.
    is_writing: bool,
    has_writer: bool,
}

impl LineQueue {
    const fn new() -> Self {
        let pending = QueueState {
            bytes: Vec::new(),
            dropped: 0,
            is_writing: false,
            has_writer: false,
        };
        Self {
            pending: Mutex::new(pending),
            changed: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line, or drops it when the buffer has `bytes_max`.
    fn add(&self, line: &[u8], bytes_max: usize) {
        let mut pending = self.lock();
        let was_empty = pending.bytes.is_empty();
        if pending.bytes.len() < bytes_max {
            pending.bytes.extend_from_slice(line);
        } else {
            pending.dropped += 1;
        }
        drop(pending);

        // The writer waits only while there is nothing to write.
        if was_empty {
            self.changed.notify_all();
        }
    }

    /// Waits for lines and writes them; `log_dropped` gets the number of dropped lines.
    fn write_pending(&self, out: &mut impl Write, log_dropped: impl FnOnce(u64)) {
        let nothing = |pending: &mut QueueState| pending.bytes.is_empty();
        let pending = self.changed.wait_while(self.lock(), nothing);
        let mut pending = pending.unwrap_or_else(PoisonError::into_inner);
        pending.is_writing = true;
        let bytes = std::mem::take(&mut pending.bytes);
        let dropped = std::mem::take(&mut pending.dropped);
        drop(pending);

        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            let lines;
            (lines, rest) = rest.split_at(atomic_write_len(rest));
            // A full disk or a closed pipe must not stop the controller.
            let _ = out.write_all(lines);
        }

        if dropped > 0 {
            log_dropped(dropped);
        }
        self.lock().is_writing = false;
        self.changed.notify_all();
    }

    fn flush(&self, timeout: Duration) {
        let is_unwritten =
            |pending: &mut QueueState| pending.is_writing || !pending.bytes.is_empty();
        // Lines that are not written within the timeout are lost.
        let _ = self
            .changed
            .wait_timeout_while(self.lock(), timeout, is_unwritten);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;

    fn fill(lines: &LineQueue, count: usize) {
        for number in 0..count {
            lines.add(format!("{number}\n").as_bytes(), 6);
        }
    }

    #[test]
    fn lines_above_the_limit_are_dropped_and_counted() {
        let lines = LineQueue::new();
        fill(&lines, 5);
        lines.add(b"why it ends\n", 12);
        let (mut out, mut dropped) = (Vec::new(), 0);
        lines.write_pending(&mut out, |count| dropped = count);
        assert_eq!(out, b"0\n1\n2\nwhy it ends\n");
        assert_eq!(dropped, 2);
        fill(&lines, 1);
        lines.write_pending(&mut out, |count| panic!("{count} dropped lines"));
        assert_eq!(out, b"0\n1\n2\nwhy it ends\n0\n");
    }

    #[test]
    fn writes_end_with_a_line_and_are_atomic_if_possible() {
        let line = |bytes: usize| "x".repeat(bytes - 1) + "\n";
        for (sizes, end) in [
            ([96, 4_000, 1], 4_096),
            ([97, 4_000, 1], 97),
            ([5_000, 1, 1], 5_000),
        ] {
            assert_eq!(atomic_write_len(sizes.map(line).concat().as_bytes()), end);
        }
    }

    /// A pipe that accepts a line when the test allows it.
    struct Slow {
        written: Sender<Vec<u8>>,
        go_on: Receiver<()>,
    }

    impl Write for Slow {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            self.written.send(line.to_vec()).unwrap();
            self.go_on.recv().unwrap();
            Ok(line.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn blocked_reader_delays_only_a_flush_until_its_timeout() {
        let lines = LineQueue::new();
        let (written, lines_written) = channel();
        let (go, go_on) = channel();
        let mut out = Slow { written, go_on };
        thread::scope(|scope| {
            scope.spawn(|| lines.write_pending(&mut out, |_| {}));
            fill(&lines, 1);
            assert_eq!(lines_written.recv().unwrap(), b"0\n");
            fill(&lines, 9);
            lines.flush(Duration::from_millis(1));
            assert!(lines.lock().is_writing);
            assert_eq!(lines.lock().dropped, 6);
            go.send(()).unwrap();
        });
        let mut out = Vec::new();
        thread::scope(|scope| {
            scope.spawn(|| lines.write_pending(&mut out, |_| {}));
            lines.flush(Duration::from_secs(60));
        });
        assert_eq!(out, b"0\n1\n2\n");
    }
}
