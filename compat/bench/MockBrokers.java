package kraftd.bench;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.AlterPartitionRequestData;
import org.apache.kafka.common.message.AlterPartitionResponseData;
import org.apache.kafka.common.message.BrokerHeartbeatRequestData;
import org.apache.kafka.common.message.BrokerHeartbeatResponseData;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.message.BrokerRegistrationResponseData;
import org.apache.kafka.common.message.DescribeQuorumResponseData;
import org.apache.kafka.common.message.ElectLeadersRequestData;
import org.apache.kafka.common.message.ElectLeadersResponseData;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.MemoryRecords;

/**
 * The brokers of a generated cluster, with the requests of real ones. Each has its own connections.
 * They share one fetch of the metadata log, because thirty would need the controller's cores.
 */
final class MockBrokers implements AutoCloseable {
    /**
     * Half the default, as is the time between two heartbeats. A new process can register only
     * after the session of the old one, and the controller is idle until then.
     */
    static final long SESSION_MS = 4_500;
    private static final long HEARTBEAT_MS = 1_000;
    /** A broker that starts or stops repeats its heartbeat after this time. */
    private static final long RETRY_MS = 50;
    /** As many as one periodic election of Java's controller makes. */
    private static final int ELECTIONS_MAX = 1_000;
    /** The generator registers port 0, which a request may not have. */
    private static final int CLOSED_PORT = 1;

    private final class Broker {
        final int id;
        final LeaderLink heartbeats = new LeaderLink(quorum);
        final LeaderLink isrChanges = new LeaderLink(quorum);
        volatile long epoch;
        /** Only {@link #restart} sends its heartbeats meanwhile. */
        boolean isRestarting;

        Broker(RegisterBrokerRecord registration) {
            id = registration.brokerId();
            epoch = registration.brokerEpoch();
        }

        BrokerHeartbeatResponseData beat(boolean wantsShutdown) throws Exception {
            var request = new BrokerHeartbeatRequestData().setBrokerId(id).setBrokerEpoch(epoch)
                .setCurrentMetadataOffset(applied - 1).setWantShutDown(wantsShutdown);
            var response =
                heartbeats.call(request, BrokerHeartbeatResponseData.class, it -> it.errorCode());
            Requests.check("BrokerHeartbeat", response.errorCode());
            return response;
        }

        synchronized void beatUnlessRestarting() throws Exception {
            if (!isRestarting) {
                beat(false);
            }
        }

        synchronized void setRestarting(boolean value) {
            isRestarting = value;
        }
    }

    private final Quorum quorum;
    private final ClusterMetadata metadata;
    private final Map<Integer, Broker> brokers = new TreeMap<>();
    private final LeaderLink admin;
    private final List<FutureTask<Void>> loops = new ArrayList<>();
    private final AtomicInteger leaderChanges = new AtomicInteger();
    /** The end of the records in {@link #metadata}. */
    private volatile long applied;
    private volatile boolean isClosed;

    MockBrokers(Quorum quorum, ClusterMetadata metadata) {
        this.quorum = quorum;
        this.metadata = metadata;
        admin = new LeaderLink(quorum);
        applied = metadata.end;
        metadata.registrations.forEach((id, record) -> brokers.put(id, new Broker(record)));

        loop(() -> {
            Clients.inBackground(this::followLog);
            return null;
        });
        for (Broker broker : brokers.values()) {
            loop(() -> {
                while (!isClosed) {
                    broker.beatUnlessRestarting();
                    TimeUnit.MILLISECONDS.sleep(HEARTBEAT_MS);
                }
                return null;
            });
        }
    }

    private void loop(Callable<Void> work) {
        FutureTask<Void> task = new FutureTask<>(work);
        loops.add(task);
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
    }

    List<Integer> ids() {
        return List.copyOf(brokers.keySet());
    }

    /** How many leaders of the quorum have begun their epoch in the log. */
    int leaderChanges() {
        return leaderChanges.get();
    }

    /** How many fencings the log has, those of the controlled shutdowns too. */
    int fencings() {
        synchronized (metadata) {
            return metadata.fencings;
        }
    }

    private Void followLog() throws Exception {
        try (LeaderLink link = new LeaderLink(quorum)) {
            for (int leaderEpoch = metadata.epoch; !isClosed; ) {
                var from = new Requests.Position(applied, metadata.epoch, applied);
                var request = Requests.fetchRequest(9_999, leaderEpoch, from, 500, 1 << 20);
                var fetched = partition(link.call(request, FetchResponseData.class,
                    it -> partition(it).errorCode()));
                if (fetched.snapshotId().endOffset() >= 0) {
                    throw new IllegalStateException("the leader has deleted the offset " + applied);
                }
                leaderEpoch = Math.max(leaderEpoch, fetched.currentLeader().leaderEpoch());
                if (fetched.errorCode() == Errors.NONE.code()) {
                    applyCommitted(fetched);
                }
            }
        }
        return null;
    }

    private static FetchResponseData.PartitionData partition(FetchResponseData response) {
        return response.responses().get(0).partitions().get(0);
    }

    /** The others are fetched again, so that no truncation is needed. */
    private void applyCommitted(FetchResponseData.PartitionData fetched) throws Exception {
        long before = applied;
        synchronized (metadata) {
            for (var batch : ((MemoryRecords) fetched.records()).batches()) {
                if (batch.nextOffset() > fetched.highWatermark()) {
                    break;
                }
                if (batch.partitionLeaderEpoch() != metadata.epoch) {
                    leaderChanges.incrementAndGet();
                }
                metadata.apply(batch);
            }
            applied = metadata.end;
        }
        if (applied == before) {
            TimeUnit.MILLISECONDS.sleep(RETRY_MS);
        }
    }

    /** Waits until the brokers have all that is committed now. */
    void catchUp() throws Exception {
        var response = admin.call(Requests.describeQuorum(), DescribeQuorumResponseData.class,
            it -> it.topics().get(0).partitions().get(0).errorCode());
        long committed = response.topics().get(0).partitions().get(0).highWatermark();
        while (applied < committed) {
            for (FutureTask<Void> task : loops) {
                if (task.isDone()) {
                    // Throws the cause of its end.
                    task.get();
                }
            }
            TimeUnit.MILLISECONDS.sleep(2);
        }
    }

    /** Returns when the broker is in all its ISRs again, and leads its preferred partitions. */
    void restart(int id) throws Exception {
        Clients.inBackground(() -> {
            playRestart(id);
            return null;
        });
    }

    private void playRestart(int id) throws Exception {
        Broker broker = brokers.get(id);
        broker.setRestarting(true);
        shutDown(broker);
        register(broker);
        while (broker.beat(false).isFenced()) {
            catchUp();
        }
        broker.setRestarting(false);

        // A part may be left after a change of the quorum's leader, or an unwanted fencing.
        do {
            catchUp();
        } while (rejoin(id));
        while (electPreferred(id)) {
            catchUp();
        }
    }

    /** The other brokers confirm the new leaders at once, and not with their next heartbeat. */
    private void shutDown(Broker broker) throws Exception {
        while (!broker.beat(true).shouldShutDown()) {
            TimeUnit.MILLISECONDS.sleep(RETRY_MS);
            long before = applied;
            catchUp();
            if (applied == before) {
                for (Broker other : brokers.values()) {
                    other.beatUnlessRestarting();
                }
            }
        }
    }

    /** A new process, after a clean shutdown. */
    private void register(Broker broker) throws Exception {
        RegisterBrokerRecord old;
        synchronized (metadata) {
            old = metadata.registrations.get(broker.id);
        }
        var request = new BrokerRegistrationRequestData().setBrokerId(broker.id)
            .setClusterId(Servers.CLUSTER).setIncarnationId(Uuid.randomUuid()).setRack(old.rack())
            .setLogDirs(old.logDirs()).setPreviousBrokerEpoch(broker.epoch);
        old.endPoints().forEach(it -> request.listeners().add(
            new BrokerRegistrationRequestData.Listener().setName(it.name()).setHost(it.host())
                .setPort(CLOSED_PORT).setSecurityProtocol(it.securityProtocol())));
        old.features().forEach(it -> request.features().add(
            Requests.feature(it.name(), it.minSupportedVersion(), it.maxSupportedVersion())));

        TimeUnit.MILLISECONDS.sleep(SESSION_MS);
        while (true) {
            var response = broker.heartbeats.call(request, BrokerRegistrationResponseData.class,
                it -> it.errorCode());
            if (response.errorCode() != Errors.DUPLICATE_BROKER_REGISTRATION.code()) {
                Requests.check("BrokerRegistration", response.errorCode());
                broker.epoch = response.brokerEpoch();
                return;
            }
            TimeUnit.MILLISECONDS.sleep(RETRY_MS);
        }
    }

    /** All leaders at once add the broker to their ISRs. Returns whether any ISR lacked it. */
    private boolean rejoin(int id) throws Exception {
        Map<Integer, AlterPartitionRequestData> requests = new TreeMap<>();
        synchronized (metadata) {
            for (var topic : metadata.topics) {
                for (var partition : topic.partitions()) {
                    if (partition.isMissing(id)) {
                        var request = requests.computeIfAbsent(partition.leader, leader ->
                            new AlterPartitionRequestData().setBrokerId(leader)
                                .setBrokerEpoch(brokers.get(leader).epoch));
                        changesOf(request, topic.id()).add(expansion(partition, id));
                    }
                }
            }
        }

        List<AlterPartitionRequestData> all = List.copyOf(requests.values());
        Clients.together(all.size(), client -> {
            var request = all.get(client);
            var response = brokers.get(request.brokerId()).isrChanges
                .call(request, AlterPartitionResponseData.class, it -> it.errorCode());
            Requests.check("AlterPartition", response.errorCode());
        });
        return !all.isEmpty();
    }

    private static List<AlterPartitionRequestData.PartitionData> changesOf(
            AlterPartitionRequestData request, Uuid topic) {
        var topics = request.topics();
        if (topics.isEmpty() || !topics.get(topics.size() - 1).topicId().equals(topic)) {
            topics.add(new AlterPartitionRequestData.TopicData().setTopicId(topic));
        }
        return topics.get(topics.size() - 1).partitions();
    }

    private AlterPartitionRequestData.PartitionData expansion(ClusterMetadata.Partition partition,
            int added) {
        List<AlterPartitionRequestData.BrokerState> isr = new ArrayList<>();
        for (int member : partition.isr) {
            isr.add(state(member));
        }
        isr.add(state(added));
        return new AlterPartitionRequestData.PartitionData().setPartitionIndex(partition.index)
            .setLeaderEpoch(partition.leaderEpoch).setPartitionEpoch(partition.partitionEpoch)
            .setNewIsrWithEpochs(isr);
    }

    private AlterPartitionRequestData.BrokerState state(int id) {
        return new AlterPartitionRequestData.BrokerState().setBrokerId(id)
            .setBrokerEpoch(brokers.get(id).epoch);
    }

    /** Requests some of the broker's preferred elections. Returns false if none was left. */
    private boolean electPreferred(int id) throws Exception {
        var request = new ElectLeadersRequestData().setTimeoutMs(60_000);
        int count = 0;
        synchronized (metadata) {
            for (var topic : metadata.topics) {
                List<Integer> indexes = new ArrayList<>();
                for (var partition : topic.partitions()) {
                    if (partition.awaitsPreferred(id)) {
                        indexes.add(partition.index);
                    }
                }
                if (!indexes.isEmpty()) {
                    request.topicPartitions().add(new ElectLeadersRequestData.TopicPartitions()
                        .setTopic(topic.name()).setPartitions(indexes));
                    count += indexes.size();
                }
                if (count >= ELECTIONS_MAX) {
                    break;
                }
            }
        }
        if (count == 0) {
            return false;
        }

        var response = admin.call(request, ElectLeadersResponseData.class, it -> it.errorCode());
        Requests.check("ElectLeaders", response.errorCode());
        return true;
    }

    @Override
    public void close() throws Exception {
        isClosed = true;
        for (FutureTask<Void> task : loops) {
            task.get();
        }

        admin.close();
        for (Broker broker : brokers.values()) {
            broker.heartbeats.close();
            broker.isrChanges.close();
        }
    }
}
