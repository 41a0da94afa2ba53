package kraftd.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Transactional producers, and readers of their topics. A transaction writes one value to each
 * partition of its topics, and an offset of a group. The jobs only report; the test checks.
 */
final class Transactions implements AutoCloseable {
    private static final Duration TIMEOUT = Duration.ofMinutes(7);
    private static final long PAUSE_MS = 100;

    private final Properties common;
    private final Consumer<String> print;
    private final Map<String, Writer> writers = new HashMap<>();
    /** "acknowledged PARTITION VALUE", "committed VALUE" or "failed REASON". */
    private final Queue<String> outcomes = new ConcurrentLinkedQueue<>();

    Transactions(Properties common, Consumer<String> print) {
        this.common = common;
        this.print = print;
    }

    /** ADDRESS ACTION ARGUMENT...; TOPICS are separated by commas. */
    void run(List<String> args) throws Exception {
        Properties to = Jobs.copy(common);
        to.put("bootstrap.servers", args.get(0));
        switch (args.get(1)) {
            // ID TOPICS
            case "start" -> {
                Writer writer = new Writer(to, args.get(2));
                writers.put(args.get(2), writer);
                writer.start(args.get(3));
            }
            // ID VALUE
            case "send" -> writers.get(args.get(2)).send(args.get(3));
            // ID
            case "commit" -> writers.get(args.get(2)).producer.commitTransaction();
            // ID PREFIX
            case "repeat" -> writers.get(args.get(2)).repeat(args.get(3));
            case "report" -> {
                for (String line = outcomes.poll(); line != null; line = outcomes.poll()) {
                    print.accept(line);
                }
            }
            case "kill" -> close();
            case "first-writes" -> firstWrites(to, args.get(2));
            case "read" -> read(to, args.get(2), args.get(3));
            case "blocked" -> blocked(to, args.get(2));
            default -> throw new IllegalArgumentException("no such action: " + args.get(1));
        }
    }

    private final class Writer {
        final KafkaProducer<String, String> producer;
        final KafkaConsumer<String, String> group;
        List<TopicPartition> partitions;
        Thread thread;

        Writer(Properties to, String id) {
            to.put("transactional.id", id);
            to.put("group.id", id);
            producer = new KafkaProducer<>(to, new StringSerializer(), new StringSerializer());
            group = consumer(to, "read_committed");
        }

        void start(String topics) {
            partitions = partitions(group, topics);
            producer.initTransactions();
        }

        void send(String value) throws Exception {
            producer.beginTransaction();
            List<Future<?>> sent = new ArrayList<>();
            for (TopicPartition to : partitions) {
                sent.add(producer.send(new ProducerRecord<>(to.topic(), to.partition(), null, value), (at, error) -> {
                    if (error == null) {
                        outcomes.add("acknowledged " + to + " " + value);
                    }
                }));
            }
            for (Future<?> each : sent) {
                each.get();
            }
            producer.sendOffsetsToTransaction(Map.of(partitions.get(0), new OffsetAndMetadata(0)), group.groupMetadata());
        }

        void repeat(String prefix) {
            thread = new Thread(() -> {
                try {
                    for (int number = 0; ; number++) {
                        send(prefix + number);
                        Thread.sleep(PAUSE_MS);
                        producer.commitTransaction();
                        outcomes.add("committed " + prefix + number);
                    }
                } catch (Exception e) {
                    outcomes.add("failed " + e.toString().replace('\n', ' '));
                }
            }, "load-transactions");
            thread.start();
        }
    }

    /** TOPICS: writes to each partition with acks=all, and prints the milliseconds until each response. */
    private void firstWrites(Properties to, String topics) throws Exception {
        long start = System.nanoTime();
        to.put("max.block.ms", Long.toString(TIMEOUT.toMillis()));
        to.put("delivery.timeout.ms", Long.toString(TIMEOUT.toMillis()));
        try (var producer = new KafkaProducer<>(to, new StringSerializer(), new StringSerializer())) {
            List<Future<?>> sent = new ArrayList<>();
            for (String topic : topics.split(",")) {
                for (var partition : producer.partitionsFor(topic)) {
                    sent.add(producer.send(new ProducerRecord<>(topic, partition.partition(), null, "first"),
                        (at, error) -> print.accept(Long.toString((System.nanoTime() - start) / 1_000_000))));
                }
            }
            for (Future<?> each : sent) {
                each.get();
            }
        }
    }

    /** TOPICS ISOLATION: prints "PARTITION VALUE" of each message that a consumer can reach. */
    private void read(Properties to, String topics, String isolation) {
        try (var consumer = consumer(to, isolation)) {
            List<TopicPartition> all = partitions(consumer, topics);
            consumer.assign(all);
            consumer.seekToBeginning(all);
            Map<TopicPartition, Long> ends = consumer.endOffsets(all);
            long deadline = System.nanoTime() + TIMEOUT.toNanos();
            while (all.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                if (System.nanoTime() > deadline) {
                    throw new IllegalStateException("not read up to " + ends + " in " + TIMEOUT);
                }
                for (var message : consumer.poll(Duration.ofMillis(200))) {
                    print.accept(message.topic() + "-" + message.partition() + " " + message.value());
                }
            }
        }
    }

    /** TOPICS: prints the partitions whose end a consumer with read_committed cannot reach. */
    private void blocked(Properties to, String topics) {
        try (var plain = consumer(to, "read_uncommitted"); var strict = consumer(to, "read_committed")) {
            List<TopicPartition> all = partitions(plain, topics);
            Map<TopicPartition, Long> ends = plain.endOffsets(all);
            Map<TopicPartition, Long> stable = strict.endOffsets(all);
            all.stream().filter(partition -> stable.get(partition) < ends.get(partition))
                .map(TopicPartition::toString).sorted().forEach(print);
        }
    }

    private static KafkaConsumer<String, String> consumer(Properties from, String isolation) {
        Properties to = Jobs.copy(from);
        to.put("isolation.level", isolation);
        to.put("enable.auto.commit", "false");
        return new KafkaConsumer<>(to, new StringDeserializer(), new StringDeserializer());
    }

    private static List<TopicPartition> partitions(KafkaConsumer<?, ?> consumer, String topics) {
        List<TopicPartition> all = new ArrayList<>();
        for (String topic : topics.split(",")) {
            consumer.partitionsFor(topic).forEach(info -> all.add(new TopicPartition(topic, info.partition())));
        }
        return all;
    }

    /** Ends the producers like a crash: their transactions stay open. */
    @Override
    public void close() {
        for (Writer writer : writers.values()) {
            writer.producer.close(Duration.ZERO);
            if (writer.thread != null) {
                writer.thread.interrupt();
                try {
                    writer.thread.join();
                } catch (InterruptedException e) {
                    throw new IllegalStateException(e);
                }
            }
            writer.group.close(Duration.ZERO);
        }
        writers.clear();
        outcomes.removeIf(line -> line.startsWith("failed"));
    }
}
