package kraftd.bench;

import java.io.IOException;
import java.util.List;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.message.BrokerHeartbeatRequestData;
import org.apache.kafka.common.message.BrokerHeartbeatResponseData;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.message.BrokerRegistrationResponseData;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.CreateAclsRequestData.AclCreation;
import org.apache.kafka.common.message.CreateAclsResponseData;
import org.apache.kafka.common.message.CreateTopicsRequestData;
import org.apache.kafka.common.message.CreateTopicsResponseData;
import org.apache.kafka.common.message.DescribeQuorumRequestData;
import org.apache.kafka.common.message.DescribeQuorumResponseData;
import org.apache.kafka.common.message.FetchRequestData;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.message.IncrementalAlterConfigsRequestData;
import org.apache.kafka.common.message.IncrementalAlterConfigsResponseData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.common.Feature;
import org.apache.kafka.server.common.MetadataVersion;

/** The requests that the benchmarks send to a controller. */
final class Requests {
    /** The id of the simulated broker, where one is enough. */
    static final int BROKER = 7;
    /** The versions of Fetch that brokers of 3.9 and 4.4 send. Only 18 has the high watermark. */
    static final short FETCH_OF_3_9 = 17;
    static final short FETCH_OF_4_4 = 18;

    private Requests() {}

    /** Writes one record. Returns whether it was committed, which needs an active controller. */
    static boolean write(Connection connection, int value) throws IOException {
        return setDefault(connection, "log.cleaner.threads", Integer.toString(value));
    }

    /** Sets a default of all brokers. Returns whether it was committed. */
    static boolean setDefault(Connection connection, String key, String value) throws IOException {
        var response =
            (IncrementalAlterConfigsResponseData) connection.call(brokerDefault(key, value));
        return response.responses().size() == 1
            && response.responses().get(0).errorCode() == Errors.NONE.code();
    }

    /** Writes one record with a request in an Envelope. */
    static void forwardWrite(Connection connection, int value) throws IOException {
        var response = (IncrementalAlterConfigsResponseData) connection.forward(
            brokerDefault("log.cleaner.threads", Integer.toString(value)));
        check("IncrementalAlterConfigs", response.responses().get(0).errorCode());
    }

    private static IncrementalAlterConfigsRequestData brokerDefault(String key, String value) {
        IncrementalAlterConfigsRequestData request = new IncrementalAlterConfigsRequestData();
        var brokers = new IncrementalAlterConfigsRequestData.AlterConfigsResource()
            .setResourceType((byte) 4).setResourceName("");
        brokers.configs().add(new IncrementalAlterConfigsRequestData.AlterableConfig()
            .setName(key).setConfigOperation((byte) 0).setValue(value));
        request.resources().add(brokers);
        return request;
    }

    /** Sets one key of each of several groups. */
    static void configureGroups(Connection connection, int first, int count) throws IOException {
        IncrementalAlterConfigsRequestData request = new IncrementalAlterConfigsRequestData();
        for (int i = first; i < first + count; i++) {
            var group = new IncrementalAlterConfigsRequestData.AlterConfigsResource()
                .setResourceType((byte) 32).setResourceName("group-" + i);
            group.configs().add(new IncrementalAlterConfigsRequestData.AlterableConfig()
                .setName("consumer.session.timeout.ms").setValue("50000"));
            request.resources().add(group);
        }
        var response = (IncrementalAlterConfigsResponseData) connection.call(request);
        response.responses().forEach(it -> check("IncrementalAlterConfigs", it.errorCode()));
    }

    private static AclCreation acl(String user, ResourceType type, String name, AclOperation to) {
        return new AclCreation().setPrincipal("User:" + user).setHost("*")
            .setResourceType(type.code()).setResourceName(name)
            .setResourcePatternType(PatternType.LITERAL.code()).setOperation(to.code())
            .setPermissionType(AclPermissionType.ALLOW.code());
    }

    private static void create(Connection connection, List<AclCreation> acls) throws IOException {
        var response = connection.call(new CreateAclsRequestData().setCreations(acls));
        ((CreateAclsResponseData) response).results()
            .forEach(it -> check("CreateAcls", it.errorCode()));
    }

    /** Lets this client create ACLs, and topics only by an ACL on all topics. */
    static void allowTopicsOnly(Connection connection) throws IOException {
        create(connection, List.of(acl("ANONYMOUS", ResourceType.TOPIC, "*", AclOperation.ALL),
            acl("ANONYMOUS", ResourceType.CLUSTER, "kafka-cluster", AclOperation.ALTER)));
    }

    /** Lets each of several users read a topic. */
    static void allow(Connection connection, int first, int count, IntFunction<String> topic)
            throws IOException {
        create(connection, IntStream.range(first, first + count)
            .mapToObj(i -> acl("user-" + i, ResourceType.TOPIC, topic.apply(i), AclOperation.READ))
            .toList());
    }

    /** A heartbeat of a generated broker. Returns whether it is fenced. */
    static boolean wantShutDown(Connection connection, int broker, boolean wants)
            throws IOException {
        var response = (BrokerHeartbeatResponseData) connection.call(
            new BrokerHeartbeatRequestData().setBrokerId(broker).setBrokerEpoch(broker)
                .setCurrentMetadataOffset(Long.MAX_VALUE / 2).setWantShutDown(wants));
        check("BrokerHeartbeat", response.errorCode());
        return response.isFenced();
    }

    /** Creates a topic of one partition. */
    static void createTopic(Connection connection, String name) throws IOException {
        createTopic(connection, name, 1, 1);
    }

    static void createTopic(Connection connection, String name, int partitions, int replicas)
            throws IOException {
        createTopics(connection, name, 1, partitions, replicas);
    }

    /** Creates several topics in one request, with {@code name} as their prefix. */
    static void createTopics(Connection connection, String name, int topics, int partitions,
            int replicas) throws IOException {
        CreateTopicsRequestData request = new CreateTopicsRequestData().setTimeoutMs(60_000);
        for (int i = 0; i < topics; i++) {
            request.topics().add(new CreateTopicsRequestData.CreatableTopic()
                .setName(i == 0 ? name : name + "-" + i).setNumPartitions(partitions)
                .setReplicationFactor((short) replicas));
        }
        var response = (CreateTopicsResponseData) connection.call(request);
        response.topics().forEach(topic -> check("CreateTopics", topic.errorCode()));
    }

    /**
     * Registers a simulated broker, so that topics can be placed and no real broker shares the
     * controller's disk. Returns its epoch.
     */
    static long addBroker(Connection connection, String clusterId, int id) throws IOException {
        return addBroker(connection, clusterId, id, 1);
    }

    /** The same for a broker that listens on this port. */
    static long addBroker(Connection connection, String clusterId, int id, int port)
            throws IOException {
        Uuid directory = Uuid.randomUuid();
        BrokerRegistrationRequestData request = new BrokerRegistrationRequestData()
            .setBrokerId(id).setClusterId(clusterId).setIncarnationId(Uuid.randomUuid())
            .setLogDirs(List.of(directory)).setPreviousBrokerEpoch(-1);
        request.listeners().add(new BrokerRegistrationRequestData.Listener()
            .setName("PLAINTEXT").setHost("localhost").setPort(port)
            .setSecurityProtocol((short) 0));
        request.features().add(feature(MetadataVersion.FEATURE_NAME,
            MetadataVersion.MINIMUM_VERSION.featureLevel(),
            MetadataVersion.latestProduction().featureLevel()));
        for (Feature feature : Feature.PRODUCTION_FEATURES) {
            request.features().add(feature(feature.featureName(), (short) 0,
                feature.latestProduction()));
        }
        var registered = (BrokerRegistrationResponseData) connection.call(request);
        check("BrokerRegistration", registered.errorCode());
        if (!Boolean.FALSE.equals(heartbeat(connection, id, registered.brokerEpoch(), false))) {
            throw new IllegalStateException("the broker stays fenced");
        }
        return registered.brokerEpoch();
    }

    /**
     * Sends a heartbeat of a broker that has caught up. Returns whether it is fenced, or null if
     * the request timed out in the controller.
     */
    static Boolean heartbeat(Connection connection, int broker, long epoch, boolean wantFence)
            throws IOException {
        BrokerHeartbeatRequestData heartbeat = new BrokerHeartbeatRequestData()
            .setBrokerId(broker).setBrokerEpoch(epoch)
            .setCurrentMetadataOffset(Long.MAX_VALUE / 2).setWantFence(wantFence);
        var beaten = (BrokerHeartbeatResponseData) connection.call(heartbeat);
        if (beaten.errorCode() == Errors.REQUEST_TIMED_OUT.code()) {
            return null;
        }
        check("BrokerHeartbeat", beaten.errorCode());
        return beaten.isFenced();
    }

    static DescribeQuorumRequestData describeQuorum() {
        DescribeQuorumRequestData request = new DescribeQuorumRequestData();
        request.topics().add(new DescribeQuorumRequestData.TopicData()
            .setTopicName("__cluster_metadata").setPartitions(List.of(
                new DescribeQuorumRequestData.PartitionData().setPartitionIndex(0))));
        return request;
    }

    /** The leader's description of the quorum, or null if this node is not the leader. */
    static DescribeQuorumResponseData.PartitionData quorum(Connection connection)
            throws IOException {
        var response = (DescribeQuorumResponseData) connection.call(describeQuorum());
        if (response.errorCode() != Errors.NONE.code() || response.topics().isEmpty()) {
            return null;
        }
        var partition = response.topics().get(0).partitions().get(0);
        return partition.errorCode() == Errors.NONE.code() ? partition : null;
    }

    /** A replica's position: the next offset, the epoch of the last record, the high watermark. */
    record Position(long next, int epoch, long committed) {}

    /** Fetches the metadata log as an observer. */
    static FetchResponseData.PartitionData fetch(Connection connection, int leaderEpoch,
            Position from, int waitMs, int bytes) throws IOException {
        return fetch(connection, 9_999, FETCH_OF_4_4, leaderEpoch, from, waitMs, bytes);
    }

    static FetchResponseData.PartitionData fetch(Connection connection, int replica, short version,
            int leaderEpoch, Position from, int waitMs, int bytes) throws IOException {
        var request = fetchRequest(replica, leaderEpoch, from, waitMs, bytes);
        var response = (FetchResponseData) connection.call(request, version);
        check("Fetch", response.errorCode());
        var partition = response.responses().get(0).partitions().get(0);
        check("Fetch", partition.errorCode());
        return partition;
    }

    static FetchRequestData fetchRequest(int replica, int leaderEpoch, Position from, int waitMs,
            int bytes) {
        FetchRequestData request = new FetchRequestData().setMaxWaitMs(waitMs).setMinBytes(0)
            .setMaxBytes(bytes)
            .setReplicaState(new FetchRequestData.ReplicaState().setReplicaId(replica));
        request.topics().add(new FetchRequestData.FetchTopic().setTopic("__cluster_metadata")
            .setTopicId(Uuid.METADATA_TOPIC_ID).setPartitions(List.of(
                new FetchRequestData.FetchPartition().setPartition(0)
                    .setCurrentLeaderEpoch(leaderEpoch).setFetchOffset(from.next())
                    .setLastFetchedEpoch(from.epoch()).setPartitionMaxBytes(bytes)
                    .setHighWatermark(from.committed()))));
        return request;
    }

    static BrokerRegistrationRequestData.Feature feature(String name, short min, short max) {
        return new BrokerRegistrationRequestData.Feature().setName(name)
            .setMinSupportedVersion(min).setMaxSupportedVersion(max);
    }

    static void check(String what, short code) {
        if (code != Errors.NONE.code()) {
            throw new IllegalStateException(what + ": " + Errors.forCode(code));
        }
    }
}
