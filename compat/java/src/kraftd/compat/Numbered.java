package kraftd.compat;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/**
 * An idempotent producer with acks=all that sends 0, 1, 2, ... to the partitions of a topic in
 * turn, and a consumer of these messages. Both only report; the test checks.
 */
final class Numbered implements AutoCloseable {
    private static final Duration TIMEOUT = Duration.ofSeconds(120);

    private final String topic;
    private final int partitions;
    private final long pauseMs;
    private final KafkaProducer<Integer, Integer> producer;
    private final Thread thread = new Thread(this::work, "load-numbered");
    private final AtomicInteger sent = new AtomicInteger();
    private final AtomicLong longestMs = new AtomicLong();
    /** Lines that are not printed yet. */
    private final Queue<String> outcomes = new ConcurrentLinkedQueue<>();
    private volatile boolean stopping;

    /** ADDRESS TOPIC PARTITIONS PAUSE_MS: pauses after a message to each partition. */
    Numbered(Properties to, List<String> args) {
        topic = args.get(1);
        partitions = Integer.parseInt(args.get(2));
        pauseMs = Long.parseLong(args.get(3));
        to.put("bootstrap.servers", args.get(0));
        to.put("enable.idempotence", "true");
        to.put("acks", "all");
        // Shorter than a broker's session, so that batches which a leader has are sent again.
        to.put("request.timeout.ms", "1500");
        // No message expires, so each one has a known outcome.
        to.put("delivery.timeout.ms", "900000");
        to.put("reconnect.backoff.max.ms", "200");
        to.put("retry.backoff.max.ms", "200");
        to.put("metadata.recovery.strategy", "none");
        producer = new KafkaProducer<>(to, new IntegerSerializer(), new IntegerSerializer());
        thread.setDaemon(true);
        thread.start();
    }

    private void work() {
        try {
            // A broker accepts any sequence number from a new producer, so a second batch could
            // overtake a first one that is retried.
            for (int partition = 0; partition < partitions; partition++) {
                send(partition).get();
            }
            while (!stopping) {
                IntStream.range(0, partitions).forEach(this::send);
                Thread.sleep(pauseMs);
            }
        } catch (ExecutionException | InterruptedException | RuntimeException e) {
            failed(e);
        }
    }

    private Future<?> send(int partition) {
        int number = sent.getAndIncrement();
        long start = System.nanoTime();
        return producer.send(new ProducerRecord<>(topic, partition, null, number), (at, error) -> {
            longestMs.accumulateAndGet((System.nanoTime() - start) / 1_000_000, Math::max);
            if (error == null) {
                outcomes.add("acknowledged " + at.partition() + " " + at.offset() + " " + number);
            } else {
                failed(error);
            }
        });
    }

    private void failed(Exception error) {
        outcomes.add("failure " + error.toString().replace('\n', ' '));
    }

    /**
     * Prints "acknowledged PARTITION OFFSET NUMBER" or "failure REASON" for each new outcome, and
     * the totals "sent COUNT" and "retried COUNT".
     */
    void report(Consumer<String> print) {
        for (String line = outcomes.poll(); line != null; line = outcomes.poll()) {
            print.accept(line);
        }
        print.accept("sent " + sent.get());
        producer.metrics().forEach((name, metric) -> {
            if (name.name().equals("record-retry-total") && !name.tags().containsKey("topic")) {
                print.accept("retried " + ((Number) metric.metricValue()).longValue());
            }
        });
    }

    /** The longest wait for an outcome since the last call, of the messages sent so far. */
    long longestMs() {
        producer.flush();
        return longestMs.getAndSet(0);
    }

    /** Sends no further message. The producer still completes those that it has. */
    void stop() throws InterruptedException {
        stopping = true;
        thread.join();
    }

    @Override
    public void close() {
        stopping = true;
        producer.close(Duration.ZERO);
    }

    /** ADDRESS TOPIC PARTITIONS: prints "PARTITION OFFSET NUMBER LEADER_EPOCH" of all messages. */
    static void read(Properties to, List<String> args, Consumer<String> print) {
        to.put("bootstrap.servers", args.get(0));
        List<TopicPartition> all = IntStream.range(0, Integer.parseInt(args.get(2)))
            .mapToObj(index -> new TopicPartition(args.get(1), index)).toList();
        IntegerDeserializer numbers = new IntegerDeserializer();
        try (KafkaConsumer<Integer, Integer> consumer = new KafkaConsumer<>(to, numbers, numbers)) {
            consumer.assign(all);
            consumer.seekToBeginning(all);
            Map<TopicPartition, Long> ends = consumer.endOffsets(all, TIMEOUT);
            long deadline = System.nanoTime() + TIMEOUT.toNanos();
            while (all.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
                if (System.nanoTime() > deadline) {
                    throw new IllegalStateException("not read up to " + ends + " in " + TIMEOUT);
                }
                for (var it : consumer.poll(Duration.ofMillis(200))) {
                    print.accept(it.partition() + " " + it.offset() + " " + it.value() + " "
                        + it.leaderEpoch().orElse(-1));
                }
            }
        }
    }
}
