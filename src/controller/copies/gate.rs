//! Runs a rule with the gate for doubtful elections.

use std::cell::RefCell;
use std::sync::Arc;

use super::doubts::Doubts;
use super::wait::Judge;
use crate::controller::{SoftState, View};

/// The elections that the rule has deferred begin to wait, if its result `is_written`.
pub(in crate::controller) fn gated<T>(
    view: &View<'_>,
    soft: &mut SoftState,
    is_written: impl FnOnce(&T) -> bool,
    rule: impl FnOnce(&View<'_>, &mut SoftState) -> T,
) -> T {
    let doubts = Doubts {
        settings: view.settings,
        known: Arc::clone(&soft.comparisons.known),
        deferred: RefCell::default(),
    };
    let result = rule(
        &View {
            doubts: Some(&doubts),
            ..*view
        },
        soft,
    );
    let deferred = doubts.deferred.into_inner();
    if !deferred.is_empty() && is_written(&result) {
        let judge = Judge::new(view, &soft.new_disks);
        deferred
            .into_iter()
            .for_each(|it| soft.comparisons.add(&judge, it));
    }
    result
}
