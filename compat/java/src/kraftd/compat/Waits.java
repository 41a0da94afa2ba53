package kraftd.compat;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** A group consumer and a transactional producer with Kafka's defaults, and how long they wait. */
final class Waits implements AutoCloseable {
    private static final long TRANSACTION_PAUSE_MS = 50;

    /** What one client has completed. Times are those of the wall clock, as in a message. */
    private static final class Progress {
        /** For each partition, when its newest completed operation began. */
        private final long[] begunAt;
        private long longestMs;

        Progress(int partitions) {
            begunAt = new long[partitions];
        }

        synchronized void completed(int partition, long start) {
            begunAt[partition] = Math.max(begunAt[partition], start);
            longestMs = Math.max(longestMs, System.currentTimeMillis() - start);
        }

        synchronized String take() {
            long ageMs = System.currentTimeMillis() - Arrays.stream(begunAt).min().orElseThrow();
            String line = longestMs + " " + ageMs;
            longestMs = 0;
            return line;
        }
    }

    private final String address;
    private final int partitions;
    private final Progress deliveries;
    private final Progress commits;
    private volatile boolean isClosed;

    /** ADDRESS TOPIC_TO_READ TOPIC_TO_WRITE PARTITIONS */
    Waits(List<String> args) {
        address = args.get(0);
        partitions = Integer.parseInt(args.get(3));
        deliveries = new Progress(partitions);
        commits = new Progress(partitions);
        new Thread(() -> consume(args.get(1)), "load-consumer").start();
        new Thread(() -> transact(args.get(2)), "load-transactions").start();
    }

    /** A message waits from its send() until its delivery. */
    private void consume(String topic) {
        Map<String, Object> configs = Map.of("bootstrap.servers", address, "group.id", UUID.randomUUID().toString());
        try (var consumer = new KafkaConsumer<>(configs, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!isClosed) {
                for (ConsumerRecord<Integer, Integer> message : consumer.poll(Duration.ofMillis(200))) {
                    deliveries.completed(message.partition(), message.timestamp());
                }
            }
        }
    }

    /** Each transaction has one message. After a failure, a new producer repeats it, and its wait goes on. */
    private void transact(String topic) {
        Map<String, Object> configs =
            Map.of("bootstrap.servers", address, "transactional.id", UUID.randomUUID().toString());
        int partition = 0;
        long start = System.currentTimeMillis();
        while (!isClosed) {
            var producer = new KafkaProducer<>(configs, new IntegerSerializer(), new IntegerSerializer());
            try {
                producer.initTransactions();
                while (!isClosed) {
                    producer.beginTransaction();
                    producer.send(new ProducerRecord<>(topic, partition, null, 0));
                    producer.commitTransaction();
                    commits.completed(partition, start);

                    Thread.sleep(TRANSACTION_PAUSE_MS);
                    partition = (partition + 1) % partitions;
                    start = System.currentTimeMillis();
                }
            } catch (KafkaException failure) {
                System.err.println("A transaction failed: " + failure);
            } catch (InterruptedException end) {
                return;
            } finally {
                producer.close(Duration.ZERO);
            }
        }
    }

    /**
     * Prints "LONGEST_MS AGE_MS" for the consumer and for the transactions: the longest wait that has ended since the
     * last report, and how long ago all partitions last began an operation that has been completed.
     */
    void report(Consumer<String> print) {
        print.accept(deliveries.take());
        print.accept(commits.take());
    }

    /** The threads end by themselves, also if a broker hangs. */
    @Override
    public void close() {
        isClosed = true;
    }
}
