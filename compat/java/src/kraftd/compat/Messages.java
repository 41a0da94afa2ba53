package kraftd.compat;

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Jobs that write and read single messages of partition 0. */
final class Messages {
    private Messages() {}

    /**
     * ADDRESS TOPIC VALUE...: a new idempotent producer sends one batch for each value, and prints
     * the value once all replicas have acknowledged it.
     */
    static void send(Properties to, List<String> args, Consumer<String> print) throws Exception {
        to.put("bootstrap.servers", args.get(0));
        to.put("enable.idempotence", "true");
        to.put("acks", "all");
        StringSerializer strings = new StringSerializer();
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(to, strings, strings)) {
            for (String value : args.subList(2, args.size())) {
                producer.send(new ProducerRecord<>(args.get(1), 0, null, value))
                    .get(60, TimeUnit.SECONDS);
                print.accept(value);
            }
        }
    }

    /** ADDRESS TOPIC: prints all values. */
    static void read(Properties to, List<String> args, Consumer<String> print) {
        to.put("bootstrap.servers", args.get(0));
        StringDeserializer strings = new StringDeserializer();
        TopicPartition partition = new TopicPartition(args.get(1), 0);
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(to, strings, strings)) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(60);
            while (consumer.position(partition) < end && System.nanoTime() < deadline) {
                consumer.poll(Duration.ofMillis(200)).forEach(it -> print.accept(it.value()));
            }
        }
    }
}
