package kraftd.bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** The files of a real Kafka broker, and its newest process. */
final class JavaBroker {
    private final Servers.Paths paths;
    private final Path config;
    private final Path log;
    private Process process;

    /** Writes the config, and formats a directory below {@code dir}. */
    JavaBroker(Servers.Paths paths, Path dir, int id, String controllers, List<String> settings)
            throws Exception {
        this.paths = paths;
        config = dir.resolve("broker-" + id + ".properties");
        log = dir.resolve("broker-" + id + ".log");

        List<String> lines = new ArrayList<>(List.of("process.roles=broker", "node.id=" + id,
            "controller.listener.names=CONTROLLER",
            "controller.quorum.bootstrap.servers=" + controllers,
            "log.dirs=" + dir.resolve("broker-" + id)));
        lines.addAll(settings);
        Files.write(config, lines);
        Servers.run(log, Servers.java(paths, "tools", List.of("-Xmx128m"),
            "kafka.tools.StorageTool", "format", "-c", config.toString(), "-t", Servers.CLUSTER));
    }

    /** Starts a process with these further flags for the JVM. The caller has to end it. */
    Process start(String... flags) throws IOException {
        List<String> jvm = new ArrayList<>(
            List.of("-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"));
        jvm.addAll(List.of(flags));
        List<String> command = Servers.java(paths, "server", jvm, "kafka.Kafka", config.toString());
        process = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(log.toFile()).start();
        return process;
    }

    /** The broker is unfenced when this returns. */
    void awaitStarted() throws Exception {
        Servers.await("the broker starts", process, 100,
            () -> Files.readString(log).contains("Kafka Server started") ? true : null);
    }

    void signal(String name) throws Exception {
        Servers.signal(process, name);
    }

    /** A controlled shutdown. */
    void stop() throws InterruptedException {
        process.destroy();
        process.waitFor();
    }
}
