//! The leader's check of a voter's new endpoint.

use super::change::{TIMED_OUT, calls, leader_of_three, remove, responses, update, versions};
use crate::raft::tests::*;
use crate::types::CallId;

fn codes(outputs: &[Output]) -> Vec<ErrorCode> {
    responses(outputs).iter().map(|it| it.1).collect()
}

impl Rig {
    /// Voter 2 reports the host `elsewhere`. Returns the check and the immediate responses.
    pub(super) fn begin_move(&mut self) -> (CallId, Vec<ErrorCode>) {
        let outputs = self.drive(request(7, Request::UpdateVoter(update(2))));
        let mut calls = calls(&outputs).into_iter();
        let check = calls.find(|(_, to)| *to == PeerName::Moved(NodeId(2)));
        (check.unwrap().0, codes(&outputs))
    }

    pub(super) fn end_move(&mut self, call: CallId, fault: Option<CallFault>) -> Vec<ErrorCode> {
        let outcome = fault.map_or_else(|| versions(Some((0, 1))), Err);
        codes(&self.drive(Input::Answered { call, outcome }))
    }

    fn host_of_two(&self) -> &str {
        &self.raft.voters()[1].endpoints[0].1
    }
}

#[test]
fn old_endpoint_stays_until_the_new_one_responds() {
    for fault in [CallFault::Closed, CallFault::Silent, CallFault::Garbage] {
        let mut rig = leader_of_three();
        let (call, immediate) = rig.begin_move();
        assert_eq!(immediate, []);
        assert_eq!(rig.end_move(call, Some(fault)), [TIMED_OUT]);
        assert_eq!(rig.host_of_two(), "localhost");
        rig.now += 100;
        let (call, immediate) = rig.begin_move();
        assert_eq!(immediate, [TIMED_OUT], "the voter continues to fetch");
        assert_eq!(rig.end_move(call, None), []);
        assert_eq!(rig.host_of_two(), "elsewhere");
    }
}

#[test]
fn slow_check_continues_after_the_response() {
    let mut rig = leader_of_three();
    let (call, _) = rig.begin_move();
    assert_eq!(rig.code(Request::UpdateVoter(update(2))), Some(TIMED_OUT));
    rig.now += 500;
    assert!(rig.raft.next_wakeup() <= Instant(rig.now));
    assert_eq!(codes(&rig.drive(Input::WakeUp)), [TIMED_OUT]);
    assert_eq!(rig.end_move(call, None), []);
    assert_eq!(rig.host_of_two(), "elsewhere");
}

#[test]
fn move_fails_if_voters_or_leader_change_during_the_check() {
    let mut rig = leader_of_three();
    let (call, _) = rig.begin_move();
    assert_eq!(rig.code(remove(3)), None);
    assert_eq!(rig.end_move(call, None), [TIMED_OUT]);
    assert_eq!(rig.host_of_two(), "localhost");

    let mut rig = leader_of_three();
    rig.begin_move();
    let outputs = rig.drive(Input::Resign);
    assert_eq!(codes(&outputs), [ErrorCode::NotLeaderOrFollower]);
}

#[test]
fn localhost_does_not_replace_the_name_of_another_machine() {
    let mut rig = leader_of_three();
    let (call, _) = rig.begin_move();
    rig.end_move(call, None);
    rig.catch_up(3);
    rig.raft.config.endpoints[0].1 = "leader.example".into();
    for host in ["localhost", "127.0.0.1", "::1", "0.0.0.0", ""] {
        let mut local = update(2);
        local.endpoints[0].1 = host.into();
        assert_eq!(rig.code(Request::UpdateVoter(local)), Some(TIMED_OUT));
        assert_eq!(rig.host_of_two(), "elsewhere");
    }
}

#[test]
fn upgrade_records_a_reported_endpoint_only_if_it_responded() {
    for (fault, host) in [(None, "elsewhere"), (Some(CallFault::Silent), "localhost")] {
        let mut rig = Rig::static_leader_of_two();
        let (call, immediate) = rig.begin_move();
        assert_eq!(immediate, [ErrorCode::None]);
        rig.end_move(call, fault);
        rig.drive(Input::UpgradeKraftVersion(1));
        assert_eq!((rig.raft.kraft_version(), rig.host_of_two()), (1, host));
    }
}
