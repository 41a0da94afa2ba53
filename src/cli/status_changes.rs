//! The lines of `kraftd status` about the recent changes that can break clients.

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::clock;

use super::terminal::Text;
use crate::observer::source::client_changes::RecentChanges;

/// Writes the recent changes, or nothing if the whole window is known to have none that can break
/// clients.
pub(super) fn write(out: &mut Text, changes: &RecentChanges, now: Timestamp) {
    let limit = changes.limit(now);
    if changes.shown.is_empty() {
        if let Some(limit) = limit {
            out.prose(0, &limit);
        }
        return;
    }

    let pointer = match changes.more() {
        Some(more) => format!("{more} in `kraftd history`"),
        None => "see `kraftd history`".to_owned(),
    };
    out.prose(
        0,
        &format!("Recent changes that can affect clients ({pointer}):"),
    );

    for change in &changes.shown {
        let time = format!("  {}  ", clock(change.event.time, now));
        out.row_with_prose(&[(None, time)], &change.summary());
    }
    if let Some(limit) = limit {
        out.prose(2, &limit);
    }
}
