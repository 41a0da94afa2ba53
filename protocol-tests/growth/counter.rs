//! Counts instructions with callgrind.
//!
//! Callgrind slows a program a hundredfold while it counts. So each row prepares its scenario on a
//! thread of its own, and waits there. Counting begins when all rows are prepared.

use std::cell::RefCell;
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Context as _, Result, ensure};

/// The name by which callgrind finds [`counted`].
const COUNTED: &str = "growth::counter::counted";

/// The ends of the thread of a row.
struct Gate {
    reached: Sender<()>,
    opened: Receiver<()>,
}

thread_local! {
    static GATE: RefCell<Option<Gate>> = const { RefCell::new(None) };
}

/// A row that waits in [`count`].
pub(crate) struct Prepared {
    open: Sender<()>,
    ended: Receiver<()>,
}

/// Runs `warm_up`, and then `play` until it calls [`count`].
pub(crate) fn prepare<S>(
    warm_up: impl FnOnce() -> S + Send + 'static,
    play: impl FnOnce(&mut S) + Send + 'static,
) -> Result<Prepared> {
    let ((reached, ended), (open, opened)) = (channel(), channel());
    std::thread::spawn(move || {
        let (mut state, end) = (warm_up(), reached.clone());
        GATE.set(Some(Gate { reached, opened }));
        play(&mut state);
        assert!(GATE.take().is_none(), "the row counts nothing");
        end.send(()).unwrap();
        // Freeing the state would add to the count of the next row.
        loop {
            std::thread::park();
        }
    });
    ended.recv().context("the row has failed")?;
    Ok(Prepared { open, ended })
}

/// Counts the rows in turn. The process must run under [`measure`].
pub(crate) fn count_all(rows: Vec<Prepared>) -> Result<()> {
    let mut control = Command::new("callgrind_control");
    control.args(["--instr=on", &std::process::id().to_string()]);
    let output = control
        .output()
        .context("callgrind_control does not start")?;
    ensure!(output.status.success(), "{output:?}");
    for row in rows {
        row.open.send(())?;
        row.ended.recv().context("a row has failed")?;
    }
    Ok(())
}

/// Callgrind counts the instructions of `work`, except in a warm-up.
pub(crate) fn count<T>(work: impl FnOnce() -> T) -> T {
    let Some(gate) = GATE.take() else {
        return work();
    };
    gate.reached.send(()).unwrap();
    // Without a sender, another row has failed and the process ends.
    while gate.opened.recv().is_err() {
        std::thread::park();
    }
    let (mut work, mut result) = (Some(work), None);
    counted(&mut || result = work.take().map(|work| work()));
    result.unwrap()
}

#[inline(never)]
fn counted(work: &mut dyn FnMut()) {
    std::hint::black_box(work)();
    // A tail call would end this function before the work.
    std::hint::black_box(());
}

/// Runs this program with these arguments, and returns the instructions of its rows.
pub(crate) fn measure(args: &[&str], rows: usize) -> Result<Vec<u64>> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("counts").display().to_string();
    let mut command = Command::new("valgrind");
    command
        .args(["--quiet", "--tool=callgrind", "--instr-atstart=no"])
        .arg(format!("--callgrind-out-file={file}"))
        .arg(format!("--zero-before={COUNTED}"))
        .arg(format!("--dump-after={COUNTED}"))
        .arg(std::env::current_exe()?)
        .args(args);
    let output = command.output().context("valgrind does not start")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{errors}");
    let counts = (1..=rows).map(|number| {
        let dump = std::fs::read_to_string(format!("{file}.{number}"));
        let dump = dump.context("callgrind has not counted a row")?;
        let total = dump.lines().find_map(|line| line.strip_prefix("totals:"));
        Ok(total.context("a dump has no total")?.trim().parse()?)
    });
    counts.collect()
}
