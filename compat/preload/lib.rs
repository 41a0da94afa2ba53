//! A library for `LD_PRELOAD` that makes one process's disk, resolver and wall clock sick.
//!
//! `compat/harness/machine.rs` compiles it, and changes the numbers in the file `SICK_MACHINE`
//! while the process runs. It is no part of the package, which forbids `unsafe`.

use std::ffi::{CStr, c_char, c_int, c_long, c_void};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{env, mem, ptr, thread};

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
}

/// `struct timespec`
#[repr(C)]
pub struct Time {
    seconds: c_long,
    nanoseconds: c_long,
}

/// `RTLD_NEXT`
const NEXT_LIBRARY: *mut c_void = ptr::without_provenance_mut(usize::MAX);
/// `CLOCK_REALTIME` and `CLOCK_REALTIME_COARSE`
const WALL_CLOCKS: [c_int; 2] = [0, 5];
/// `PROT_READ | PROT_WRITE`
const READ_WRITE: c_int = 3;
/// `EAI_NONAME`
const UNKNOWN_NAME: c_int = -2;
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

fn sync(name: &CStr, file: c_int) -> c_int {
    let controls = controls();
    controls.syncs.fetch_add(1, Relaxed);
    while controls.sync_ms.load(Relaxed) < 0 {
        pause(10);
    }
    pause(controls.sync_ms.load(Relaxed));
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
