//! A search of all partitions that keeps no image for long.
//!
//! While a search keeps an image, the node holds each partition twice that changes meanwhile. The
//! fencing of one broker changes partitions all over the image.

use kraftd_core::image::{FoundPartition, Image, ScanPosition};

const PARTITIONS_PER_SLICE: usize = 2_048;

/// Calls `visit` with each slice of the partitions, and with the image that the slice comes from.
/// That image is taken anew for each slice, so the search may miss a topic that is created
/// meanwhile.
pub(super) fn for_each_slice(
    current_image: impl Fn() -> Image,
    mut visit: impl FnMut(&Image, &[FoundPartition<'_>]),
) {
    let mut next = Some(ScanPosition::default());
    while let Some(position) = next {
        let image = current_image();

        let mut slice = Vec::new();
        let collect = |partition| {
            slice.push(partition);
            true
        };
        next = image.walk(position, PARTITIONS_PER_SLICE, |_| true, collect);

        visit(&image, &slice);
    }
}
