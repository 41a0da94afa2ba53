package kraftd.bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Stream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.metadata.BrokerRegistrationChangeRecord;
import org.apache.kafka.common.metadata.PartitionChangeRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** What the mock brokers know of a generated cluster. Callers synchronize on it. */
final class ClusterMetadata {
    /** The leader in a change record that keeps the leader. */
    private static final int NO_LEADER_CHANGE = -2;

    /** The partitions are in the order of their indexes. */
    record Topic(String name, Uuid id, List<Partition> partitions) {}

    static final class Partition {
        int index;
        int[] replicas;
        int[] isr;
        int leader;
        int leaderEpoch;
        int partitionEpoch;

        boolean isMissing(int broker) {
            return leader >= 0 && contains(replicas, broker) && !contains(isr, broker);
        }

        boolean awaitsPreferred(int broker) {
            return replicas[0] == broker && leader != broker && contains(isr, broker);
        }
    }

    final List<Topic> topics = new ArrayList<>();
    /** The newest registration of each broker. */
    final Map<Integer, RegisterBrokerRecord> registrations = new TreeMap<>();
    private final Map<Uuid, Topic> byId = new HashMap<>();

    /** The offset after the last batch of the log, and the epoch of that batch. */
    long end;
    int epoch;
    int fencings;

    /** Reads the newest snapshot in the folder of a metadata log. */
    ClusterMetadata(Path folder) throws IOException {
        Path snapshot;
        try (Stream<Path> files = Files.list(folder)) {
            snapshot = files.filter(file -> file.toString().endsWith(".checkpoint"))
                .max(Path::compareTo).orElseThrow();
        }
        try (FileRecords records = FileRecords.open(snapshot.toFile(), false)) {
            records.batches().forEach(this::apply);
        }

        // The offsets inside a snapshot are not those of the log.
        end = Long.parseLong(snapshot.getFileName().toString().split("-")[0]);
    }

    void apply(RecordBatch batch) {
        end = batch.nextOffset();
        epoch = batch.partitionLeaderEpoch();
        if (batch.isControlBatch()) {
            return;
        }
        for (var record : batch) {
            var value = new ByteBufferAccessor(record.value());
            apply(MetadataRecordSerde.INSTANCE.read(value, record.valueSize()).message());
        }
    }

    private void apply(ApiMessage record) {
        if (record instanceof PartitionChangeRecord change) {
            Partition partition = byId.get(change.topicId()).partitions().get(change.partitionId());
            partition.partitionEpoch++;
            if (change.isr() != null) {
                partition.isr = ids(change.isr());
            }
            if (change.leader() != NO_LEADER_CHANGE) {
                partition.leader = change.leader();
                partition.leaderEpoch++;
            }
        } else if (record instanceof PartitionRecord created) {
            Partition partition = new Partition();
            partition.index = created.partitionId();
            partition.replicas = ids(created.replicas());
            partition.isr = ids(created.isr());
            partition.leader = created.leader();
            partition.leaderEpoch = created.leaderEpoch();
            partition.partitionEpoch = created.partitionEpoch();

            // A new leader of the quorum may write the record of a known partition again.
            List<Partition> partitions = byId.get(created.topicId()).partitions();
            if (partition.index < partitions.size()) {
                partitions.set(partition.index, partition);
            } else {
                partitions.add(partition);
            }
        } else if (record instanceof TopicRecord created) {
            Topic topic = new Topic(created.name(), created.topicId(), new ArrayList<>());
            topics.add(topic);
            byId.put(topic.id(), topic);
        } else if (record instanceof RegisterBrokerRecord registration) {
            registrations.put(registration.brokerId(), registration);
        } else if (record instanceof BrokerRegistrationChangeRecord change && change.fenced() > 0) {
            fencings++;
        }
    }

    private static int[] ids(List<Integer> brokers) {
        int[] ids = new int[brokers.size()];
        for (int i = 0; i < ids.length; i++) {
            ids[i] = brokers.get(i);
        }
        return ids;
    }

    private static boolean contains(int[] brokers, int broker) {
        for (int id : brokers) {
            if (id == broker) {
                return true;
            }
        }
        return false;
    }
}
