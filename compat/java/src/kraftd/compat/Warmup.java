package kraftd.compat;

import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.common.utils.Time;

/**
 * Loads the classes that servers and clients need, for the class-data archive that classes.sh
 * writes: runs a node with both roles in an empty directory, the only argument, and uses it once.
 */
public final class Warmup {
    private Warmup() {}

    public static void main(String[] args) {
        int status = 0;
        try {
            run(Path.of(args[0]));
        } catch (Exception | LinkageError e) {
            e.printStackTrace();
            status = 1;
        }
        System.exit(status);
    }

    private static void run(Path dir) throws Exception {
        String controller;
        String broker;
        // Ephemeral ports, which no test uses.
        try (ServerSocket one = new ServerSocket(0); ServerSocket other = new ServerSocket(0)) {
            controller = "localhost:" + one.getLocalPort();
            broker = "localhost:" + other.getLocalPort();
        }
        Path file = Files.write(dir.resolve("server.properties"), List.of(
            "process.roles=broker,controller", "node.id=1", "controller.listener.names=CONTROLLER",
            "listeners=PLAINTEXT://" + broker + ",CONTROLLER://" + controller,
            "controller.quorum.bootstrap.servers=" + controller, "log.dirs=" + dir.resolve("data"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS", "broker.heartbeat.interval.ms=100",
            "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1",
            "group.initial.rebalance.delay.ms=0", "log.cleaner.dedupe.buffer.size=2097152"));
        Jobs jobs = new Jobs(line -> {});
        jobs.run("storage", List.of("format", "-c", file.toString(), "-t", Servers.CLUSTER, "--standalone"));
        Properties properties = kafka.Kafka.getPropsFromArgs(new String[] {file.toString()});
        KafkaRaftServer server = new KafkaRaftServer(KafkaConfig.fromProps(properties, false), Time.SYSTEM);
        server.startup();
        jobs.run("create", List.of(broker, "a", "1", "retention.ms=60000"));
        jobs.run("led", List.of(broker, "1"));
        jobs.run("alter", List.of(broker, "TOPIC", "a", "flush.ms=1000"));
        jobs.run("topics", List.of(broker));
        jobs.run("produce", List.of(broker, "a", "1", "idempotent"));
        jobs.run("consume", List.of(broker, "a", "1"));
        jobs.close();
        server.shutdown();
    }
}
