//! Lets the thread that has allocated a large buffer also free it.
//!
//! The allocator reuses a large block that another thread has freed only after about a hundred
//! further allocations of its owner. So one download would leave most of a snapshot in memory.

use std::cell::RefCell;

use bytes::Bytes;

/// The size from which a buffer is freed on the thread that filled it. Smaller blocks share their
/// pages, which the allocator looks at often.
const LARGE_BYTES: usize = 128 << 10;

thread_local! {
    /// The large buffers of this thread that were in use at its last call.
    static LENT: RefCell<Vec<Bytes>> = const { RefCell::new(Vec::new()) };
}

/// Call this on the thread that has filled `buffer`. A later call frees it there, once all other
/// references are gone.
pub fn free_here(buffer: &Bytes) {
    LENT.with_borrow_mut(|lent| {
        lent.retain(|earlier| !earlier.is_unique());
        if buffer.len() >= LARGE_BYTES {
            lent.push(buffer.clone());
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_buffer_stays_until_the_first_call_after_its_use() {
        let lent = || LENT.with_borrow(Vec::len);
        let small = Bytes::from(vec![0; 100]);
        let large = Bytes::from(vec![0; LARGE_BYTES]);

        free_here(&large);
        free_here(&small);
        assert_eq!(lent(), 1);

        std::thread::spawn(move || drop(large)).join().unwrap();
        assert_eq!(lent(), 1);
        free_here(&small);
        assert_eq!(lent(), 0);
    }
}
