//! "Grow a static quorum" of voters.md. `combined_nodes.rs` changes the voters of a dynamic one.

use super::blocks::{FORMAT_STATIC_VOTER, WAIT_FOR_OLD_VOTER, WAIT_FOR_QUORUM};
use super::client::Client;
use super::operator::{BROKER, Operator, nodes};
use crate::harness::{Voters, phrase};

#[runs::in_long_form]
fn static_quorum_grows_from_one_voter_to_three() {
    let voters @ [old, second, third] = [1, 2, 3];
    let mut operator = Operator::new(nodes(Voters::Static, &voters, &[BROKER]));
    operator.list_voters(&[old]);
    operator.launch_nodes(&[old]);
    operator.launch_brokers(&[BROKER]);
    let mut client = Client::new(&operator, &[BROKER]);
    client.create("before", "9");
    client.send("before", "a");

    operator.list_voters(&voters);
    operator.restart(BROKER);
    start_new_voter(&mut operator, second);
    operator.restart(old);
    operator.step(old, WAIT_FOR_OLD_VOTER);
    start_new_voter(&mut operator, third);
    operator.step(old, WAIT_FOR_QUORUM);

    // The new voters are a majority of their own, and have the old metadata.
    operator.stop(old);
    client.create("after", "9");
    assert_eq!(client.read("before"), ["a"]);
}

fn start_new_voter(operator: &mut Operator, id: i32) {
    operator.config(id);
    operator.step(id, FORMAT_STATIC_VOTER);
    operator.start(id);
    operator[id].until_says(phrase("Recovery complete"));
}
