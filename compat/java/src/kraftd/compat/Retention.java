package kraftd.compat;

import java.nio.file.Files;
import java.nio.file.Path;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Timer;

/**
 * Runs a server like kafka.Kafka, and also checks the retention of the metadata log whenever the
 * file "check-retention" appears beside its configuration. Kafka's own interval is a fixed minute.
 */
public final class Retention {
    private Retention() {}

    public static void main(String[] args) {
        try {
            KafkaConfig config = KafkaConfig.fromProps(kafka.Kafka.getPropsFromArgs(args), false);
            KafkaRaftServer server = new KafkaRaftServer(config, Time.SYSTEM);
            Runtime.getRuntime().addShutdownHook(new Thread(server::shutdown));
            server.startup();
            Object found = server;
            for (String name : "sharedServer raftManager client snapshotCleaner timer".split(" ")) {
                found = States.field(found, name);
            }
            Path request = Path.of(args[0]).resolveSibling("check-retention");
            while (true) {
                if (Files.deleteIfExists(request)) {
                    // The raft thread runs the check when it finds the timer expired.
                    ((Timer) found).reset(0);
                }
                Thread.sleep(50);
            }
        } catch (Exception e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }
}
