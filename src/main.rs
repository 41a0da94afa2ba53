//! Parses the command line, runs it, and ends with its exit code.

/// Requests are allocated on one thread and freed on another. That is slow with the allocator of
/// glibc, and that of musl has one lock for all threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    kraftd::cli::main()
}
