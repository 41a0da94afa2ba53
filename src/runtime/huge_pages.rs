//! Keeps transparent huge pages out of this process, but not out of a program that replaces it.
//!
//! Each huge page makes 2 MiB resident, which is much beside the heap of a controller. mimalloc's
//! feature `no_thp` would turn them off before `main`, and hide what the process has inherited.

/// How huge pages were set when this process started.
#[derive(Clone, Copy)]
#[cfg_attr(not(target_os = "linux"), expect(dead_code))]
pub(crate) struct InheritedHugePages {
    were_enabled: bool,
}

/// Turns huge pages off. Call it first in `main`, so that the heap has at most the one huge page
/// that Rust's runtime has already touched.
pub(crate) fn disable() -> InheritedHugePages {
    #[cfg(target_os = "linux")]
    let were_enabled = {
        // If the parent process has already restricted huge pages, leave that as it is: it has more
        // states than on and off, so it could not be restored.
        let were_enabled = rustix::thread::transparent_huge_pages_are_disabled() == Ok(false);
        if were_enabled {
            // An error is ignored, because huge pages only cost memory.
            let _ = rustix::thread::disable_transparent_huge_pages(true);
        }
        were_enabled
    };
    #[cfg(not(target_os = "linux"))]
    let were_enabled = false;

    // Otherwise the allocator returns memory to the kernel only in whole huge pages.
    mimalloc::option_set_enabled(mimalloc::sys::mi_option_allow_thp, false);

    InheritedHugePages { were_enabled }
}

impl InheritedHugePages {
    /// Undoes [`disable`], whose effect would survive an exec.
    pub(crate) fn restore(self) -> std::io::Result<()> {
        #[cfg(target_os = "linux")]
        if self.were_enabled {
            rustix::thread::disable_transparent_huge_pages(false)?;
        }
        Ok(())
    }
}
