//! The response to a forwarded admin write waits for the brokers.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, CreateTopicsRequest, TopicName, UnregisterBrokerRequest,
};

use super::*;
use crate::node::leader::propagation::{Propagation, TIMELY_COMMITS_MIN};

/// The default of `kraftd.broker.propagation.wait.ms`.
const LIMIT_MS: u64 = 25;

/// The time that the brokers get to apply a commit, with that limit.
const APPLY_MS: u64 = 8;

/// What a Fetch before Kafka 4.1 has in place of a high watermark.
const NOT_SENT: i64 = i64::MAX;

fn create(name: &str) -> ControllerRequest {
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(1)
        .with_replication_factor(1);
    ControllerRequest::CreateTopics(CreateTopicsRequest::default().with_topics(vec![topic]))
}

impl Bench {
    /// The active controller with the unfenced brokers 2 and 3, and the epoch of broker 3.
    fn with_two_brokers() -> (Self, i64) {
        let (mut bench, _) = Self::with_broker();
        let ticket = bench.register(3, 0xc);
        bench.settle();
        let epoch = bench.epoch_of_registration(ticket);
        bench.heartbeat(3, epoch, epoch, false);
        bench.settle();
        (bench, epoch)
    }

    /// Submits a request in an Envelope, and commits its records.
    fn forward(&mut self, version: i16, request: ControllerRequest) -> Ticket {
        let (ticket, mut event) = self.request(version, request);
        if let Event::Request { request, .. } = &mut event
            && let Request::Controller { context, .. } = &mut **request
        {
            context.forwarded = true;
        }
        self.step(event);
        self.settle();
        ticket
    }

    fn forward_new_topic(&mut self) -> Ticket {
        self.forward(7, create(&format!("topic-{}", self.tickets)))
    }

    fn fetch_as(&mut self, broker: i32, from: Offset, high_watermark: i64) -> Ticket {
        let fetch = FetchRequest {
            cluster_id: None,
            replica: ReplicaKey {
                id: NodeId(broker),
                directory: Uuid::from_u128(9),
            },
            current_leader_epoch: self.published.epoch.0,
            fetch_offset: from.0,
            last_fetched_epoch: self.published.epoch.0,
            high_watermark,
            max_wait_ms: 500,
            max_bytes: 1 << 20,
            declines_leadership: false,
        };
        self.tickets += 1;
        self.raft_request(Ticket(self.tickets), RaftRequest::Fetch(fetch));
        Ticket(self.tickets)
    }

    /// The fetch of a broker that has received all commits.
    fn confirm(&mut self, broker: i32) {
        self.fetch_as(broker, self.published.end, self.published.end.0);
    }

    /// Runs the node's timers until it has sent the response, and returns the time until then.
    fn wait_for(&mut self, ticket: Ticket) -> u64 {
        let began = self.ms;
        while !self.is_answered(ticket) {
            self.ms = self.ms.max(self.node.next_wakeup().0);
            self.step(Event::WakeUp);
            self.settle();
        }
        self.ms - began
    }

    /// How long the response to a write waits if only broker 2 fetches.
    fn wait_without_broker_3(&mut self) -> u64 {
        let ticket = self.forward_new_topic();
        self.confirm(2);
        self.wait_for(ticket)
    }

    fn is_created(&self, ticket: Ticket) -> bool {
        matches!(self.reply(ticket), Ok(Reply::CreateTopics(it)) if it.topics[0].error_code == 0)
    }
}

#[test]
fn response_waits_for_the_last_broker_and_for_the_time_to_apply() {
    for (last_fetch_ms, expected_ms) in [(4, 4 + APPLY_MS), (LIMIT_MS - 1, LIMIT_MS)] {
        let (mut bench, _) = Bench::with_two_brokers();
        let ticket = bench.forward_new_topic();
        bench.confirm(3);
        bench.ms += last_fetch_ms;
        bench.confirm(2);

        assert_eq!(last_fetch_ms + bench.wait_for(ticket), expected_ms);
        assert!(bench.is_created(ticket));
        assert_eq!(bench.node.counters.propagation_timeouts, 0);
    }
}

#[test]
fn fetch_without_the_records_or_without_the_commit_is_no_evidence() {
    // A size limit can cut the records of a response, but not its high watermark.
    for (missing_records, missing_commits) in [(1, 0), (0, 1)] {
        let (mut bench, _) = Bench::with_broker();
        let ticket = bench.forward_new_topic();
        let end = bench.published.end;
        bench.fetch_as(2, end.plus(-missing_records), end.0 - missing_commits);

        assert_eq!(bench.wait_for(ticket), LIMIT_MS);
        assert!(bench.is_created(ticket));
        assert_eq!(bench.node.counters.propagation_timeouts, 1);
    }
}

#[test]
fn older_broker_learns_of_a_commit_at_once_and_only_once() {
    let (mut bench, _) = Bench::with_broker();
    let committed = bench.published.end;
    bench.submit(7, create("before"));
    let with_records = bench.fetch_as(2, committed, NOT_SENT);
    assert!(bench.is_answered(with_records));
    bench.settle();

    let end = bench.published.end;
    let with_commit = bench.fetch_as(2, end, NOT_SENT);
    let Some(Answer::Raft(raft::Response::Fetch(response))) = bench.replies.get(&with_commit)
    else {
        panic!("the fetch waits");
    };
    assert_eq!(response.high_watermark, end.0);
    assert_eq!(bench.node.raft().received_commit(NodeId(2)), committed);

    let idle = bench.fetch_as(2, end, NOT_SENT);
    assert!(!bench.is_answered(idle));
    assert_eq!(bench.node.raft().received_commit(NodeId(2)), end);
}

#[test]
fn late_broker_is_awaited_again_only_after_timely_commits_in_a_row() {
    let (mut bench, _) = Bench::with_two_brokers();
    assert_eq!(bench.wait_without_broker_3(), LIMIT_MS);

    // Any commit counts, also one whose response does not wait.
    let receive_commits = |bench: &mut Bench, count: u32, delay_ms: u64| {
        for _ in 0..count {
            bench.submit(7, create(&format!("direct-{}", bench.tickets)));
            bench.settle();
            bench.ms += delay_ms;
            bench.confirm(3);
        }
    };
    receive_commits(&mut bench, TIMELY_COMMITS_MIN - 1, 1);
    receive_commits(&mut bench, 1, LIMIT_MS);
    receive_commits(&mut bench, TIMELY_COMMITS_MIN - 1, 1);
    assert_eq!(bench.wait_without_broker_3(), APPLY_MS);

    bench.confirm(3);
    assert_eq!(bench.wait_without_broker_3(), LIMIT_MS);
    assert_eq!(bench.node.counters.propagation_timeouts, 2);
}

#[test]
fn broker_that_leaves_during_the_wait_is_no_longer_awaited() {
    for want_shut_down in [false, true] {
        let (mut bench, epoch) = Bench::with_two_brokers();
        let ticket = bench.forward_new_topic();
        bench.confirm(2);

        let heartbeat = BrokerHeartbeatRequest::default()
            .with_broker_id(3.into())
            .with_broker_epoch(epoch)
            .with_want_fence(!want_shut_down)
            .with_want_shut_down(want_shut_down);
        bench.submit(1, ControllerRequest::BrokerHeartbeat(heartbeat));
        bench.settle();
        assert_eq!(bench.wait_for(ticket), APPLY_MS);
    }
}

#[test]
fn only_a_forwarded_admin_request_with_records_waits() {
    let (mut bench, epoch) = Bench::with_two_brokers();
    let producer_ids = AllocateProducerIdsRequest::default()
        .with_broker_id(BrokerId(3))
        .with_broker_epoch(epoch);

    let direct = bench.submit(7, create("direct"));
    let without_records = bench.forward(7, create("direct"));
    let internal = bench.forward(7, create("__consumer_offsets"));
    let of_a_broker = bench.forward(0, ControllerRequest::AllocateProducerIds(producer_ids));

    assert!(bench.is_created(direct) && bench.is_created(internal));
    assert!(!bench.is_created(without_records));
    assert!(bench.reply(of_a_broker).is_ok());
}

#[test]
fn limit_of_zero_turns_the_wait_off() {
    let (mut bench, _) = Bench::with_broker();
    bench.node.propagation = Propagation::new(0);
    let ticket = bench.forward_new_topic();
    assert!(bench.is_created(ticket));
}

#[test]
fn higher_limit_gives_the_brokers_more_time_to_apply() {
    for (limit_ms, expected_ms) in [(45, 15), (100, 20), (250, 20)] {
        let (mut bench, _) = Bench::with_broker();
        bench.node.propagation = Propagation::new(limit_ms);
        let ticket = bench.forward_new_topic();
        bench.confirm(2);
        assert_eq!(bench.wait_for(ticket), expected_ms);
    }
}

#[test]
fn request_with_several_steps_waits_after_its_last_one() {
    let (mut bench, _) = Bench::with_two_brokers();
    bench.submit_create("large", 9_000);
    bench.settle();
    let unregister = UnregisterBrokerRequest::default().with_broker_id(BrokerId(3));
    let ticket = bench.forward(0, ControllerRequest::UnregisterBroker(unregister));
    assert!(bench.published.image.broker(NodeId(3)).is_some());

    while bench.published.image.broker(NodeId(3)).is_some() {
        bench.step(Event::WakeUp);
        bench.settle();
    }
    bench.confirm(2);
    assert_eq!(bench.wait_for(ticket), APPLY_MS);
}

#[test]
fn end_of_the_leadership_sends_the_responses_of_both_stages_unchanged() {
    for is_shutdown in [false, true] {
        let (mut bench, _) = Bench::with_broker();
        let applying = bench.forward_new_topic();
        bench.confirm(2);
        let receiving = bench.forward_new_topic();
        assert!(!bench.is_answered(applying) && !bench.is_answered(receiving));

        if is_shutdown {
            bench.step(Event::Shutdown);
        } else {
            let mut effects = Vec::new();
            bench.node.resign(bench.now(), &mut effects);
            bench.take(effects);
        }
        assert!(bench.is_created(applying) && bench.is_created(receiving));
    }
}
