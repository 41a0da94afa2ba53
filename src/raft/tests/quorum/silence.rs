//! A leader that is paused or cut off, while its connections stay open.

use super::*;

impl Quorum {
    /// All nodes are connected, and know that the others support the pre-vote.
    fn connect(&mut self) {
        let ids: Vec<i32> = self.members.keys().copied().collect();
        for (id, peer) in ids
            .iter()
            .flat_map(|id| ids.iter().map(move |peer| (*id, *peer)))
        {
            let (peer, pre_vote) = (NodeId(peer), true);
            self.drive(id, Input::PeerFound { peer, pre_vote });
        }
        // The open fetches end.
        self.run(600);
    }

    fn cut(&mut self, one: i32, other: i32) {
        self.lost_links.extend([(one, other), (other, one)]);
    }

    /// No message from or to the leader arrives. Returns the time until another node leads.
    fn silence_leader(&mut self) -> u64 {
        let (leader, epoch) = self.active().expect("a leader");
        for other in self.members.keys().copied().collect::<Vec<_>>() {
            self.cut(leader, other);
        }
        self.until(5_000, |it| it.active().is_some_and(|(_, led)| led > epoch))
    }
}

#[test]
fn silent_leader_is_replaced_before_fetch_timeout_and_resigns() {
    for ids in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
        for after_ms in (0..1_000).step_by(37) {
            let (mut quorum, leader) = Quorum::start_with_leader(ids);
            quorum.connect();
            quorum.run(after_ms);
            let epoch = quorum.members[&leader].raft.epoch();
            let took = quorum.silence_leader();
            assert_eq!(quorum.active().map(|(_, it)| it), Some(epoch.next()));
            assert!((300..=650).contains(&took), "{took} ms after {after_ms} ms");
            let took = quorum.until(4_000, |it| it.members[&leader].raft.role_name() != "leader");
            assert!(took <= 3_000, "{took} ms");
        }
    }
}

#[test]
fn silent_leader_is_replaced_after_fetch_timeout_with_a_voter_without_pre_vote() {
    let (mut quorum, leader) = Quorum::start_with_leader(&[1, 2, 3]);
    let old = 1 + leader % 3;
    quorum.old = vec![old];
    for id in [1, 2, 3] {
        let peer = NodeId(old);
        quorum.drive(
            id,
            Input::PeerFound {
                peer,
                pre_vote: false,
            },
        );
    }
    let took = quorum.silence_leader();
    assert!((1_400..4_100).contains(&took), "{took} ms");
}

#[test]
fn leader_and_epoch_stay_if_one_follower_receives_no_responses() {
    let (mut quorum, leader) = Quorum::start_with_leader(&[1, 2, 3]);
    quorum.connect();
    let active = quorum.active();
    quorum.cut(leader, 1 + leader % 3);
    quorum.run(20_000);
    assert_eq!(quorum.active(), active, "{}", quorum.show());
    quorum.lost_links.clear();
    quorum.until(4_000, |it| it.common_leader() == Some(leader));
    assert_eq!(quorum.active(), active, "{}", quorum.show());
}
