//! Which changes without an audit record leave a search for a principal inconclusive.

use super::events::{follow, incident};
use crate::inspection::history::filter::Filter;
use crate::inspection::history::principal::PrincipalSearch;

#[test]
fn only_a_change_that_a_client_may_have_requested_lacks_its_principal() {
    let (events, _) = follow(None, &incident());
    let filter = Filter::ALL;
    let batches = events.chunk_by(|a, b| a.time == b.time);
    let are_inconclusive = Vec::from_iter(batches.map(|batch| {
        let mut search = PrincipalSearch::new("User:a".to_owned(), &filter);
        search.narrow(&mut batch.to_vec());
        search.is_inconclusive()
    }));

    // A registration, new topics, a config, an unclean election, two clean ones, and a deletion.
    assert_eq!(
        are_inconclusive,
        [false, true, true, true, false, false, true]
    );
}
