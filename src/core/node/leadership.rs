//! Passes `kraftd.leadership` to raft.

use super::interface::PublishedState;
use crate::controller::Settings;
use crate::controller::configs::own;
use crate::raft::{Input, Raft};

/// The inputs that tell raft of a changed `kraftd.leadership`, or that this node has caught up.
/// Usually there are none.
pub(super) fn leadership_inputs(
    raft: &Raft,
    published: &PublishedState,
    settings: &Settings,
    is_active: bool,
) -> Vec<Input> {
    let mut inputs = Vec::new();
    let (value, overridden) = own::leadership(&published.image, settings);

    // After a loss of metadata, only this leader knows that it has to write an epoch bump. So it
    // must not give up the leadership before it is active.
    let owes_epoch_bump = raft.leads_unproven() && !is_active;
    let mode = if owes_epoch_bump && value == "avoid" {
        "normal"
    } else {
        value
    };
    let avoids = mode == "avoid";
    let prefers = mode == "prefer";
    if (avoids, prefers) != (raft.avoids_leading(), raft.prefers_leading()) {
        tracing::info!("This node now uses kraftd.leadership={mode}");
        inputs.extend([Input::AvoidLeading(avoids), Input::PreferLeading(prefers)]);
    }

    if published.is_current && !raft.has_caught_up() {
        inputs.push(Input::CaughtUp);
        if let Some(ignored) = overridden {
            tracing::warn!(
                "The dynamic config kraftd.leadership={value} overrides \"{ignored}\" in this \
                 node's server.properties. To use the static config, delete the dynamic one: see \
                 \"Prefer leading\" in docs/operations.md"
            );
        }
    }
    inputs
}
