import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Utils;

/** Runs a command for each line of stdin and prints its result. Any error ends the process. */
public class Client {
    static final int TIMEOUT_MS = 240_000;

    public static void main(String[] args) throws Exception {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", args[0],
            "default.api.timeout.ms", TIMEOUT_MS, "max.block.ms", TIMEOUT_MS));
        config.putAll(Utils.propsToMap(Utils.loadProps(args[1])));
        for (var in = new Scanner(System.in); in.hasNext(); ) {
            try (var admin = Admin.create(config)) {
                System.out.println("= " + switch (in.next()) {
                    case "brokers" -> admin.describeCluster().nodes().get().size();
                    case "topics" -> new TreeSet<>(admin.listTopics().names().get());
                    case "create" -> create(admin, in.next());
                    case "produce" -> produce(config, in.next(), in.next());
                    case "consume" -> consume(config, in.next());
                    default -> throw new IllegalArgumentException("unknown command");
                });
            }
        }
    }

    static String create(Admin admin, String topic) throws Exception {
        try {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
        } catch (ExecutionException error) {
            // A retry after a lost response finds its own topic.
            if (!(error.getCause() instanceof TopicExistsException)) throw error;
        }
        return topic;
    }

    static long produce(Map<String, Object> config, String topic, String value) throws Exception {
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(config, text, text)) {
            return producer.send(new ProducerRecord<>(topic, value)).get().offset();
        }
    }

    static List<String> consume(Map<String, Object> config, String topic) {
        var text = new StringDeserializer();
        var partitions = List.of(new TopicPartition(topic, 0));
        var values = new ArrayList<String>();
        try (var consumer = new KafkaConsumer<>(config, text, text)) {
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            long end = consumer.endOffsets(partitions).get(partitions.get(0));
            for (int waited = 0; values.size() < end && waited < TIMEOUT_MS; waited += 1000) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
            }
        }
        return values;
    }
}
