//! Pseudo-terminals, in which a command also prints its progress and its remarks.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt as _;
use std::process::{Command, Stdio};

use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use super::process::Server;

/// Opens a pseudo-terminal without a size, so that no line is wrapped. Returns its screen, and the
/// side to which a program writes.
pub fn open_terminal() -> (File, File) {
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a pseudo-terminal");
    fcntl_setfd(&screen, FdFlags::CLOEXEC).expect("it is open");
    grantpt(&screen).expect("it is open");
    unlockpt(&screen).expect("it is open");

    let name = ptsname(&screen, Vec::new()).expect("it has a name");
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let terminal = rustix::fs::open(OsStr::from_bytes(name.as_bytes()), flags, Mode::empty());
    (screen.into(), terminal.expect("it is unlocked").into())
}

/// Starts a command whose stderr is a pseudo-terminal.
pub fn start_in_terminal(mut command: Command) -> Server {
    let (screen, terminal) = open_terminal();
    command.env("NO_COLOR", "1");
    command.stdout(Stdio::piped()).stderr(terminal);

    let server = Server::start_as_is("kraftd", &mut command);
    server.output.read(screen);
    server
}
