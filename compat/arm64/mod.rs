//! What `make package` has built for arm64, under QEMU on an x86 machine. QEMU shows neither the
//! weaker memory ordering of arm64 nor its speed.

mod directories;
mod packages;
mod quorum;

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::{Cluster, Kind};

/// The page size of most kernels.
const SMALL_PAGES: u32 = 4 << 10;
/// The largest page size of arm64, which RHEL uses.
const LARGE_PAGES: u32 = 64 << 10;

/// The folder that `make package` writes.
fn dist() -> PathBuf {
    let target = Path::new(env!("CARGO_BIN_EXE_kraftd")).ancestors().nth(2);
    target.expect("Cargo's folder").join("dist")
}

fn arm64_binary() -> PathBuf {
    dist().join("arm64/kraftd")
}

/// The emulator reports this page size to the program. Newer releases of QEMU ignore the variable.
fn emulated(program: &Path, page_bytes: u32) -> Command {
    let mut command = Command::new("qemu-aarch64");
    command.env("QEMU_PAGESIZE", page_bytes.to_string());
    command.arg(program);
    command
}

#[track_caller]
fn start_emulated(cluster: &mut Cluster, id: i32, page_bytes: u32) {
    let mut command = emulated(&arm64_binary(), page_bytes);
    command.arg(cluster.config(id));
    cluster.spawn_command(id, Kind::Kraftd, command);
    cluster.until_started(id);
}
