//! A library for `LD_PRELOAD` that makes one process's disk, resolver and wall clock sick, and
//! records where the process connects to.
//!
//! `compat/harness/machine.rs` compiles it, and changes the numbers in the file `SICK_MACHINE`
//! while the process runs. It is no part of the package, which forbids `unsafe`.

use std::ffi::{CStr, c_char, c_int, c_long, c_void};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU8};
use std::time::Duration;
use std::{env, fs, mem, ptr, thread};

/// The content of the file.
#[repr(C)]
struct Controls {
    /// How long each sync takes; below 0, it does not return.
    sync_ms: AtomicI64,
    /// Below 0, no name resolves.
    lookup_ms: AtomicI64,
    /// Added to the wall clock.
    clock_seconds: AtomicI64,
    /// Counts the syncs, which shows the harness that the library works.
    syncs: AtomicI64,
    /// How long each write and sync of some files takes; below 0, it does not return.
    files_ms: AtomicI64,
    /// The start of the paths of those files, up to a zero.
    prefix: [AtomicU8; 4096],
    /// For each port, 1 once the process has tried to connect to it, on any host.
    contacted_ports: [AtomicU8; 65_536],
}

/// `struct timespec`
#[repr(C)]
pub struct Time {
    seconds: c_long,
    nanoseconds: c_long,
}

/// The beginning of `struct sockaddr_in` and of `struct sockaddr_in6`.
#[repr(C)]
pub struct SocketAddress {
    family: u16,
    port: [u8; 2],
}

/// `RTLD_NEXT`
const NEXT_LIBRARY: *mut c_void = ptr::without_provenance_mut(usize::MAX);
/// `CLOCK_REALTIME` and `CLOCK_REALTIME_COARSE`
const WALL_CLOCKS: [c_int; 2] = [0, 5];
/// `PROT_READ | PROT_WRITE`
const READ_WRITE: c_int = 3;
/// `EAI_NONAME`
const UNKNOWN_NAME: c_int = -2;
/// `AF_INET` and `AF_INET6`
const IP_FAMILIES: [u16; 2] = [2, 10];
/// `MAP_SHARED`
const SHARED: c_int = 1;

unsafe extern "C" {
    fn dlsym(library: *mut c_void, name: *const c_char) -> *mut c_void;
    fn mmap(
        address: *mut c_void,
        bytes: usize,
        protection: c_int,
        flags: c_int,
        file: c_int,
        offset: c_long,
    ) -> *mut c_void;
}

fn controls() -> &'static Controls {
    static CONTROLS: OnceLock<&Controls> = OnceLock::new();
    CONTROLS.get_or_init(|| {
        let path = env::var_os("SICK_MACHINE").expect("SICK_MACHINE names a file");
        let file = File::options().read(true).write(true).open(path);
        let file = file.expect("the file of SICK_MACHINE exists");
        let bytes = size_of::<Controls>();
        // SAFETY: a new mapping changes no existing memory.
        let at = unsafe {
            mmap(
                ptr::null_mut(),
                bytes,
                READ_WRITE,
                SHARED,
                file.as_raw_fd(),
                0,
            )
        };
        assert!(at.addr() != usize::MAX, "cannot map SICK_MACHINE");
        // SAFETY: the mapping is aligned and never removed, and all bytes are valid numbers.
        unsafe { &*at.cast::<Controls>() }
    })
}

/// The function of the C library that this one hides.
///
/// # Safety
/// `F` must be the type of a pointer to that function.
unsafe fn original<F>(name: &CStr) -> F {
    // SAFETY: the name ends with a zero.
    let function = unsafe { dlsym(NEXT_LIBRARY, name.as_ptr()) };
    assert!(!function.is_null(), "no function {name:?}");
    // SAFETY: see above.
    unsafe { mem::transmute_copy(&function) }
}

#[expect(clippy::disallowed_methods, reason = "the delay is the fault")]
fn pause(ms: i64) {
    thread::sleep(Duration::from_millis(ms.try_into().unwrap_or(0)));
}

fn delay(ms: &AtomicI64) {
    while ms.load(Relaxed) < 0 {
        pause(10);
    }
    pause(ms.load(Relaxed));
}

fn delay_if_sick(file: c_int) {
    let controls = controls();
    if controls.files_ms.load(Relaxed) == 0 {
        return;
    }
    let bytes = controls.prefix.iter().map(|it| it.load(Relaxed));
    let prefix = Vec::from_iter(bytes.take_while(|it| *it != 0));
    let path = fs::read_link(format!("/proc/self/fd/{file}")).unwrap_or_default();
    if path.as_os_str().as_encoded_bytes().starts_with(&prefix) {
        delay(&controls.files_ms);
    }
}

/// # Safety
/// As in the C library.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn write(file: c_int, bytes: *const c_void, count: usize) -> isize {
    type Function = unsafe extern "C" fn(c_int, *const c_void, usize) -> isize;
    static ORIGINAL: OnceLock<Function> = OnceLock::new();
    // A panic in `controls` writes to stderr.
    if file > 2 {
        delay_if_sick(file);
    }
    // SAFETY: the type and the arguments are those of this function.
    unsafe { ORIGINAL.get_or_init(|| original(c"write"))(file, bytes, count) }
}

/// # Safety
/// As in the C library.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn pwrite64(
    file: c_int,
    bytes: *const c_void,
    count: usize,
    at: i64,
) -> isize {
    type Function = unsafe extern "C" fn(c_int, *const c_void, usize, i64) -> isize;
    static ORIGINAL: OnceLock<Function> = OnceLock::new();
    delay_if_sick(file);
    // SAFETY: the type and the arguments are those of this function.
    unsafe { ORIGINAL.get_or_init(|| original(c"pwrite64"))(file, bytes, count, at) }
}

fn sync(name: &CStr, file: c_int) -> c_int {
    let controls = controls();
    controls.syncs.fetch_add(1, Relaxed);
    delay(&controls.sync_ms);
    delay_if_sick(file);
    // SAFETY: `fsync` and `fdatasync` have this type.
    unsafe { original::<extern "C" fn(c_int) -> c_int>(name)(file) }
}

#[unsafe(no_mangle)]
pub extern "C" fn fsync(file: c_int) -> c_int {
    sync(c"fsync", file)
}

#[unsafe(no_mangle)]
pub extern "C" fn fdatasync(file: c_int) -> c_int {
    sync(c"fdatasync", file)
}

/// # Safety
/// As in the C library.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut Time) -> c_int {
    type Function = unsafe extern "C" fn(c_int, *mut Time) -> c_int;
    static ORIGINAL: OnceLock<Function> = OnceLock::new();
    // SAFETY: the type is that of this function, and a call that succeeds had a valid pointer.
    unsafe {
        let result = ORIGINAL.get_or_init(|| original(c"clock_gettime"))(clock, time);
        if result == 0 && WALL_CLOCKS.contains(&clock) {
            (*time).seconds += controls().clock_seconds.load(Relaxed);
        }
        result
    }
}

/// # Safety
/// As in the C library.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getaddrinfo(
    host: *const c_char,
    service: *const c_char,
    hints: *const c_void,
    found: *mut c_void,
) -> c_int {
    type Function =
        unsafe extern "C" fn(*const c_char, *const c_char, *const c_void, *mut c_void) -> c_int;
    match controls().lookup_ms.load(Relaxed) {
        ..0 => return UNKNOWN_NAME,
        ms => pause(ms),
    }
    // SAFETY: the type and the arguments are those of this function.
    unsafe { original::<Function>(c"getaddrinfo")(host, service, hints, found) }
}

/// # Safety
/// As in the C library.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn connect(socket: c_int, to: *const SocketAddress, bytes: u32) -> c_int {
    type Function = unsafe extern "C" fn(c_int, *const SocketAddress, u32) -> c_int;
    // SAFETY: each address has a family, and those of IP have a port. The type and the arguments
    // are those of this function.
    unsafe {
        if IP_FAMILIES.contains(&(*to).family) {
            let port = u16::from_be_bytes((*to).port);
            controls().contacted_ports[usize::from(port)].store(1, Relaxed);
        }
        original::<Function>(c"connect")(socket, to, bytes)
    }
}
