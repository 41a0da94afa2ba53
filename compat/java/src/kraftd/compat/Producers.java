package kraftd.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** Producers with Kafka's defaults, which send numbers to the partitions of a topic in turn. */
final class Producers implements AutoCloseable {
    /** No number repeats, even if later producers use the same topic. */
    private static final AtomicInteger NEXT = new AtomicInteger();

    private final List<KafkaProducer<Integer, Integer>> all = new ArrayList<>();
    private final ScheduledExecutorService timer;
    /** Lines that are not printed yet. */
    private final Queue<String> outcomes = new ConcurrentLinkedQueue<>();

    /** ADDRESS TOPIC PARTITIONS PAUSE_MS ACKS...: a producer for each ACKS. */
    Producers(List<String> args) {
        int partitions = Integer.parseInt(args.get(2));
        timer = Executors.newScheduledThreadPool(args.size() - 4);
        for (String acks : args.subList(4, args.size())) {
            Properties to = new Properties();
            to.put("bootstrap.servers", args.get(0));
            to.put("acks", acks);
            all.add(new KafkaProducer<>(to, new IntegerSerializer(), new IntegerSerializer()));
        }
        for (int i = 0; i < all.size(); i++) {
            int producer = i;
            AtomicInteger turn = new AtomicInteger(i);
            timer.scheduleWithFixedDelay(() -> send(producer, args.get(1), turn.getAndIncrement() % partitions),
                0, Long.parseLong(args.get(3)), TimeUnit.MILLISECONDS);
        }
    }

    private void send(int producer, String topic, int partition) {
        int number = NEXT.getAndIncrement();
        long start = System.nanoTime();
        all.get(producer).send(new ProducerRecord<>(topic, partition, null, number), (at, error) ->
            outcomes.add(producer + " " + partition + " " + number + " "
                + (System.nanoTime() - start) / 1_000_000 + " " + (error == null ? 1 : 0)));
    }

    /** Prints "PRODUCER PARTITION NUMBER WAIT_MS IS_ACKNOWLEDGED" of each new outcome, then the next number. */
    void report(Consumer<String> print) {
        for (String line = outcomes.poll(); line != null; line = outcomes.poll()) {
            print.accept(line);
        }
        print.accept(NEXT.toString());
    }

    /** Sends no further message, and waits for the outcome of all others. */
    void stop() throws InterruptedException {
        timer.shutdown();
        timer.awaitTermination(2, TimeUnit.MINUTES);
        all.forEach(KafkaProducer::close);
    }

    @Override
    public void close() {
        timer.shutdownNow();
        all.forEach(it -> it.close(Duration.ZERO));
    }
}
