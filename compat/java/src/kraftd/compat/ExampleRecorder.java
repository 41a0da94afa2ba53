package kraftd.compat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;

/** Records the directory of the README's examples: see fixtures/README.md for the order. */
public final class ExampleRecorder {
    /** The shells of all supported releases know this metadata.version. */
    private static final String LEVEL = "3.9-IV0";
    private static final String MIN_ISR = "min.insync.replicas";
    /** Kafka's default, which keeps a busy machine from fencing the other brokers. */
    private static final String SESSION = "broker.session.timeout.ms=9000";
    private static final int[] VOTERS = {1, 2, 3};
    private static final int[] BROKERS = {11, 12, 13};

    /** Arguments: jars of the controllers and the brokers, logging configurations, target. */
    public static void main(String[] args) throws Exception {
        try (Cluster cluster = new Cluster(Path.of(args[0]), Path.of(args[2]), true, VOTERS)) {
            startVoters(cluster);
            // With newer brokers, `kraftd status` would advise an upgrade of metadata.version.
            cluster.use(Path.of(args[1]));
            startBrokers(cluster);
            int leader = cluster.leader(-1);
            Path directory = cluster.directory(leader);
            try (Admin admin = cluster.brokers()) {
                Work work = new Work(admin);
                work.set(ConfigResource.Type.BROKER, "", MIN_ISR, "2");
                List<List<Integer>> replicas =
                    List.of(List.of(11, 12, 13), List.of(12, 13, 11), List.of(13, 11, 12));
                for (String topic : List.of("orders", "payments", "page-views")) {
                    work.topic(topic, Map.of(MIN_ISR, "2"), replicas);
                }
                long before = checkpoints(directory);
                Servers.await("a snapshot with the topics",
                    () -> Work.quietly(() -> checkpoints(directory) > before));
                work.set(ConfigResource.Type.TOPIC, "orders", MIN_ISR, "3");
            }
            // The pause gives the change and the crash different times in the history.
            Thread.sleep(10_000);
            cluster.kill(13);
            cluster.awaitControllers("Fencing broker 13");
            Thread.sleep(5_000);
            // A clean stop removes the file .lock, so that the shell reads the snapshot in place.
            cluster.stop(leader);
            DirectoryRecorder.copy(directory, Path.of(args[3]));
        }
    }

    private static void startVoters(Cluster cluster) throws Exception {
        List<String> voters = new ArrayList<>();
        for (int id : VOTERS) {
            cluster.controller(id, SESSION, "controller.quorum.fetch.timeout.ms=10000",
                "metadata.log.max.record.bytes.between.snapshots=12000");
            voters.add(id + "@localhost:" + cluster.controllerPort(id) + ":" + Uuid.randomUuid());
        }
        for (int id : VOTERS) {
            cluster.format(id, "--release-version", LEVEL,
                "--initial-controllers", String.join(",", voters));
        }
        cluster.start(VOTERS);
    }

    private static void startBrokers(Cluster cluster) throws Exception {
        for (int id : BROKERS) {
            cluster.broker(id, false, SESSION);
            cluster.format(id, "--release-version", LEVEL);
        }
        cluster.start(BROKERS);
    }

    private static long checkpoints(Path directory) throws Exception {
        try (Stream<Path> files = Files.list(directory.resolve("__cluster_metadata-0"))) {
            return files.filter(file -> file.toString().endsWith(".checkpoint")).count();
        }
    }
}
