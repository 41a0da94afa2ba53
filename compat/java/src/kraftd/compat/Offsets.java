package kraftd.compat;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;

/** Jobs for a group's offset in partition 0. Unlike Kafka's tool, they work while it is offline. */
final class Offsets {
    private Offsets() {}

    /** ADDRESS GROUP TOPIC OFFSET */
    static void commit(Admin admin, List<String> args) throws Exception {
        var offset = new OffsetAndMetadata(Long.parseLong(args.get(3)));
        admin.alterConsumerGroupOffsets(args.get(1), Map.of(new TopicPartition(args.get(2), 0), offset)).all().get();
    }

    /** ADDRESS GROUP TOPIC */
    static String committed(Admin admin, List<String> args) throws Exception {
        var offsets = admin.listConsumerGroupOffsets(args.get(1)).partitionsToOffsetAndMetadata().get();
        return Long.toString(offsets.get(new TopicPartition(args.get(2), 0)).offset());
    }
}
