//! Tells raft whether this node should prefer or avoid the leadership, as the config
//! `kraftd.leadership` says.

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
    let (configured_mode, overridden_static_mode) = own::leadership(&published.image, settings);

    // A leader that may lack committed records must skip the partition epochs and producer ids that
    // those records may have used (the epoch bump). No other node knows that this is due, so ignore
    // "avoid" until this node is active.
    let owes_epoch_bump = raft.leads_unproven() && !is_active;
    let mode = if owes_epoch_bump && configured_mode == "avoid" {
        "normal"
    } else {
        configured_mode
    };
    let avoids_leading = mode == "avoid";
    let prefers_leading = mode == "prefer";
    if (avoids_leading, prefers_leading) != (raft.avoids_leading(), raft.prefers_leading()) {
        tracing::info!("This node now uses kraftd.leadership={mode}");
        inputs.extend([
            Input::AvoidLeading(avoids_leading),
            Input::PreferLeading(prefers_leading),
        ]);
    }

    if published.is_current && !raft.has_caught_up() {
        inputs.push(Input::CaughtUp);
        if let Some(ignored) = overridden_static_mode {
            tracing::warn!(
                "The dynamic config kraftd.leadership={configured_mode} overrides \"{ignored}\" in \
                 this node's server.properties. To use the static config, delete the dynamic one: \
                 see \"Prefer leading\" in docs/operations.md"
            );
        }
    }
    inputs
}
