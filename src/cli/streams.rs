//! Decides once for stdout and for stderr whether it is a terminal, and whether it takes colour.

use std::io;
use std::os::fd::AsFd;
use std::sync::LazyLock;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use rustix::termios::{isatty, tcgetwinsize};

pub(super) static STDOUT: LazyLock<Stream> = LazyLock::new(|| Stream::of(io::stdout()));
pub(super) static STDERR: LazyLock<Stream> = LazyLock::new(|| Stream::of(io::stderr()));

pub(super) struct Stream {
    pub(super) is_terminal: bool,
    /// Whether to use colour, according to variables such as `NO_COLOR` and `TERM`.
    pub(super) colour: ColorChoice,
    handle: Box<dyn AsFd + Send + Sync>,
}

impl Stream {
    fn of(handle: impl RawStream + AsFd + Send + Sync + 'static) -> Self {
        Self {
            is_terminal: isatty(&handle),
            colour: AutoStream::choice(&handle),
            handle: Box::new(handle),
        }
    }

    /// The number of columns; `None` unless this is a terminal that knows its size. Each call asks
    /// again, because the user can resize the window during `quorum --watch`.
    pub(super) fn width(&self) -> Option<usize> {
        let size = tcgetwinsize(self.handle.as_fd()).ok()?;
        (size.ws_row > 0 && size.ws_col > 0).then_some(size.ws_col.into())
    }
}
