//! Which protections are on, as `kraftd protections` shows it. Nothing for an earlier state: the
//! log does not record that.

use kraftd_core::types::format::{form, list};
use kraftd_core::types::protection::{Protection, ProtectionState};
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::protections::ProtectionTable;
use maud::{Html, html};

use super::request::Page;
use super::table::{Size, Table};
use super::words::{prose, state};

/// The state of each protection at each voter. `None` for an earlier state, and unless some voter
/// has reported its protections, which only kraftd does.
fn protection_table(page: &Page<'_>) -> Option<ProtectionTable> {
    let quorum = &page.cluster.quorum;
    let is_known = !page.is_past() && !quorum.protections.is_empty() && !quorum.voters.is_empty();
    is_known.then(|| ProtectionTable::from_quorum(quorum))
}

/// The ids of the voters at which a protection has this state.
fn voters_with(
    table: &ProtectionTable,
    protection: Protection,
    protection_state: ProtectionState,
) -> Vec<i32> {
    let states = table.states_of(protection);
    let matching = states.filter(|(_, status)| status.state == protection_state);
    matching.map(|(id, _)| id.0).collect()
}

/// The state of a protection in the whole quorum. It is on only if it is on at every voter, because
/// any of them can become the leader.
fn overall_state(table: &ProtectionTable, protection: Protection) -> ProtectionState {
    let voter_count = |protection_state| voters_with(table, protection, protection_state).len();
    let on_count = voter_count(ProtectionState::On);

    if on_count == table.states_by_voter.len() {
        ProtectionState::On
    } else if on_count == 0 && voter_count(ProtectionState::Unused) > 0 {
        ProtectionState::Unused
    } else if voter_count(ProtectionState::Off) + voter_count(ProtectionState::Unused) > 0 {
        ProtectionState::Off
    } else {
        ProtectionState::Unknown
    }
}

/// Renders the overview's line that lists which protections are on, off or unknown.
pub(super) fn summary(page: &Page<'_>) -> Option<Html> {
    let table = protection_table(page)?;
    let mut groups = Vec::new();
    for protection_state in [
        ProtectionState::On,
        ProtectionState::Off,
        ProtectionState::Unknown,
    ] {
        let has_state =
            |protection: &Protection| overall_state(&table, *protection) == protection_state;
        let protections = Protection::ALL.into_iter().filter(has_state);
        let names = Vec::from_iter(protections.map(Protection::name));
        if !names.is_empty() {
            groups.push(format!("{}: {}", protection_state.name(), list(names)));
        }
    }

    Some(html! {
        a href="?view=quorum#protections" { "Protections" } " "
        @if groups.is_empty() { "are turned off" } @else { (groups.join("; ")) } "."
    })
}

pub(super) fn section(page: &Page<'_>) -> Html {
    let Some(table) = protection_table(page) else {
        return Html::default();
    };

    let columns = ["Protection", "State|name", "What it does|name dim wide"];
    let mut section = Table::new("Protections", Size::Fixed, columns);
    if !table.missing_protections().is_empty() {
        let hint = "`kraftd protections` shows the reasons and the fixes.";
        section = section.foot(prose(hint));
    }
    let rows = section.render(page, Protection::ALL, |protection| {
        [
            html! { b { (protection.name()) } },
            state_cell(page, &table, protection),
            html! { (protection.purpose()) },
        ]
    });
    html! { div #protections { (rows) } }
}

/// Renders each state that the protection has at some voter. The voters are named unless all have
/// the same state.
fn state_cell(page: &Page<'_>, table: &ProtectionTable, protection: Protection) -> Html {
    let groups = ProtectionState::ALL
        .map(|group_state| (group_state, voters_with(table, protection, group_state)));

    html! {
        @for (group_state, ids) in groups.iter().filter(|(_, ids)| !ids.is_empty()) {
            div {
                @match group_state {
                    ProtectionState::On => (state(page.healthy_severity(), group_state.name())),
                    ProtectionState::Off => (state(Severity::Degraded, group_state.name())),
                    ProtectionState::Unknown => (state(Severity::Unknown, group_state.name())),
                    ProtectionState::Unused => span.state { (group_state.name()) },
                }
                @if ids.len() < table.states_by_voter.len() {
                    " at " (form(ids.len(), "voter", "voters")) " " (list(ids))
                }
            }
        }
    }
}
