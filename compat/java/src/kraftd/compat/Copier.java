package kraftd.compat;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/**
 * Copies the messages of {@link Numbered} to another topic, in transactions that include its
 * offsets. After an error it starts again with new clients. It only reports; the test checks.
 */
final class Copier implements AutoCloseable {
    /** These transactions are aborted and repeated, so a reader of aborted messages gets duplicates. */
    private static final int ABORT_EACH = 10;

    private final Properties to;
    private final List<TopicPartition> source;
    private final String target;
    private final Thread thread = new Thread(this::work, "load-copier");
    private volatile boolean stopping;
    private volatile int commits;
    private volatile int restarts;
    private volatile long longestMs;
    private volatile String lastError = "";
    private long lastCommit;

    /** ADDRESS SOURCE PARTITIONS TARGET */
    Copier(Properties to, List<String> args) {
        this.to = to;
        source = IntStream.range(0, Integer.parseInt(args.get(2)))
            .mapToObj(index -> new TopicPartition(args.get(1), index)).toList();
        target = args.get(3);
        to.put("bootstrap.servers", args.get(0));
        to.put("transactional.id", "copier");
        to.put("group.id", "copier");
        to.put("enable.auto.commit", "false");
        to.put("auto.offset.reset", "earliest");
        thread.setDaemon(true);
        thread.start();
    }

    @SuppressWarnings("deprecation") // Kafka 3.9 has no other close with a timeout.
    private void work() {
        while (!stopping) {
            var producer = new KafkaProducer<>(to, new IntegerSerializer(), new IntegerSerializer());
            var consumer = new KafkaConsumer<>(to, new IntegerDeserializer(), new IntegerDeserializer());
            try {
                copy(consumer, producer);
            } catch (RuntimeException | InterruptedException e) {
                lastError = ", last after " + e.toString().replace('\n', ' ');
                restarts++;
            } finally {
                Thread.interrupted();
                producer.close(Duration.ZERO);
                consumer.close(Duration.ZERO);
            }
        }
    }

    private void copy(KafkaConsumer<Integer, Integer> consumer, KafkaProducer<Integer, Integer> producer)
            throws InterruptedException {
        // Ends an open transaction, so the consumer continues after the last committed one.
        producer.initTransactions();
        consumer.assign(source);
        int transactions = 0;
        while (!stopping) {
            Thread.sleep(100);
            var records = consumer.poll(Duration.ofMillis(200));
            if (records.isEmpty()) {
                continue;
            }
            producer.beginTransaction();
            Map<TopicPartition, OffsetAndMetadata> ends = new HashMap<>();
            for (var it : records) {
                producer.send(new ProducerRecord<>(target, it.partition(), null, it.value()));
                ends.put(source.get(it.partition()), new OffsetAndMetadata(it.offset() + 1));
            }
            producer.sendOffsetsToTransaction(ends, consumer.groupMetadata());
            if (transactions++ % ABORT_EACH == 0) {
                producer.flush();
                producer.abortTransaction();
                records.partitions().forEach(it -> consumer.seek(it, records.records(it).get(0).offset()));
                continue;
            }
            producer.commitTransaction();
            long now = System.nanoTime();
            longestMs = commits++ == 0 ? 0 : Math.max(longestMs, (now - lastCommit) / 1_000_000);
            lastCommit = now;
        }
    }

    void report(Consumer<String> print) {
        print.accept(commits + " commits, longest pause " + longestMs + " ms, " + restarts + " restarts" + lastError);
    }

    @Override
    public void close() {
        stopping = true;
        thread.interrupt();
    }
}
