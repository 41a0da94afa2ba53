package kraftd.bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.DescribeQuorumResponseData;

/** Voters of one kind (three by default) in a temporary directory. Closing kills them. */
final class Quorum implements AutoCloseable {
    static final int VOTERS = 3;
    /** The lag up to which a voter counts as caught up, because the log keeps growing. */
    private static final long LAG = 10;

    private final Servers.Paths paths;
    private final Servers.Kind kind;
    private final Path dir;
    private final int voters;
    /** The heap size of Java's controllers. */
    private final String heap;
    private final int[] ports;
    private final Process[] running;
    private final List<Process> all = new ArrayList<>();
    private final Thread hook;

    /** Formats the directories with kraftd and generates the partitions. Starts no process. */
    Quorum(Servers.Paths paths, Servers.Kind kind, int partitions, String... more)
            throws Exception {
        this(paths, kind, VOTERS, partitions, more);
    }

    Quorum(Servers.Paths paths, Servers.Kind kind, int count, int partitions, String... more)
            throws Exception {
        this(paths, kind, count, partitions, List.of(), more);
    }

    /** {@code generator} has variables for the generator, as {@code NAME=value}. */
    Quorum(Servers.Paths paths, Servers.Kind kind, int count, int partitions,
            List<String> generator, String... more) throws Exception {
        voters = count;
        heap = partitions < Scale.BIG ? "2g" : "4g";
        ports = new int[count];
        running = new Process[count];
        this.paths = paths;
        this.kind = kind;
        dir = Files.createTempDirectory(paths.work(), kind.name().toLowerCase() + "-quorum");
        hook = new Thread(() -> Servers.remove(dir, all));
        Runtime.getRuntime().addShutdownHook(hook);
        StringBuilder initial = new StringBuilder();
        StringBuilder bootstrap = new StringBuilder();
        for (int node = 0; node < voters; node++) {
            ports[node] = Servers.freePort();
            String comma = node == 0 ? "" : ",";
            initial.append(comma).append(node + 1).append("@localhost:").append(ports[node])
                .append(':').append(Uuid.randomUuid());
            bootstrap.append(comma).append("localhost:").append(ports[node]);
        }
        for (int node = 0; node < voters; node++) {
            List<String> lines = new ArrayList<>(List.of("process.roles=controller",
                "node.id=" + (node + 1), "controller.listener.names=CONTROLLER",
                "listeners=CONTROLLER://localhost:" + ports[node],
                "controller.quorum.bootstrap.servers=" + bootstrap, "log.dirs=" + data(node)));
            lines.add(Servers.tuning());
            lines.addAll(List.of(more));
            Files.write(config(node), lines);
            Path log = dir.resolve("format.log");
            Servers.run(log, List.of(paths.kraftd().toString(), "format", "-c",
                config(node).toString(), "-t", Servers.CLUSTER, "--initial-controllers",
                initial.toString()));
            if (partitions > 0) {
                List<String> command = new ArrayList<>(List.of("env"));
                command.addAll(generator);
                command.addAll(List.of(paths.generate().toString(), data(node).toString(),
                    Integer.toString(partitions)));
                Servers.run(log, command);
            }
        }
    }

    private Path data(int node) {
        return dir.resolve("controller-" + (node + 1));
    }

    private Path config(int node) {
        return dir.resolve("controller-" + (node + 1) + ".properties");
    }

    /** Adds a setting for the next start of a node. */
    void configure(int node, String line) throws IOException {
        Files.write(config(node), List.of(line), StandardOpenOption.APPEND);
    }

    /** The folder of a node's metadata log and its checkpoints. */
    Path metadata(int node) {
        return data(node).resolve("__cluster_metadata-0");
    }

    int[] ports() {
        return ports.clone();
    }

    String addresses() {
        return Arrays.stream(ports).mapToObj(port -> "localhost:" + port)
            .collect(Collectors.joining(","));
    }

    List<Process> running() {
        List<Process> alive = new ArrayList<>(List.of(running));
        alive.removeIf(process -> !process.isAlive());
        return alive;
    }

    Process process(int node) {
        return running[node];
    }

    void start(int node) throws IOException {
        List<String> jvm = new ArrayList<>(Servers.JVM);
        jvm.add("-Xmx" + heap);
        List<String> command = kind == Servers.Kind.KRAFTD
            ? List.of(paths.kraftd().toString(), config(node).toString())
            : Servers.java(paths, "server", jvm, "kafka.Kafka", config(node).toString());
        Path log = dir.resolve("controller-" + (node + 1) + ".log");
        running[node] = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile())).start();
        all.add(running[node]);
    }

    /** Starts all voters and waits until they have caught up. */
    void startAll() throws Exception {
        for (int node = 0; node < voters; node++) {
            start(node);
        }
        awaitCaughtUp();
    }

    /** Sends a signal to a node's process. */
    void signal(int node, String name) throws Exception {
        Servers.signal(running[node], name);
    }

    /** Formats a broker of this quorum, in the quorum's directory. */
    JavaBroker formatBroker(int id, List<String> settings) throws Exception {
        return new JavaBroker(paths, dir, id, addresses(), settings);
    }

    /** Starts a broker, which closing the quorum kills. */
    void start(JavaBroker broker, String... flags) throws IOException {
        all.add(broker.start(flags));
    }

    /** The index of the leader, or -1. */
    int leader() {
        for (int node = 0; node < voters; node++) {
            if (describe(node) != null) {
                return node;
            }
        }
        return -1;
    }

    private DescribeQuorumResponseData.PartitionData describe(int node) {
        try (Connection connection = new Connection(ports[node], 5_000)) {
            return Requests.quorum(connection);
        } catch (IOException e) {
            return null;
        }
    }

    /** Waits until there is a leader and every voter has caught up and keeps fetching. */
    void awaitCaughtUp() throws Exception {
        long end = System.nanoTime() + TimeUnit.MINUTES.toNanos(Servers.TIMEOUT_MINUTES);
        while (!caughtUp()) {
            for (int node = 0; node < voters; node++) {
                if (!running[node].isAlive()) {
                    throw new IllegalStateException(kind + " node " + (node + 1) + " ended:\n"
                        + Files.readString(dir.resolve("controller-" + (node + 1) + ".log")));
                }
            }
            if (System.nanoTime() > end) {
                throw new IllegalStateException(kind + ": the voters do not catch up");
            }
            TimeUnit.MILLISECONDS.sleep(20);
        }
    }

    private boolean caughtUp() {
        int leader = leader();
        if (leader < 0) {
            return false;
        }
        var quorum = describe(leader);
        if (quorum == null || quorum.highWatermark() <= 0
                || quorum.currentVoters().size() != voters) {
            return false;
        }
        long now = System.currentTimeMillis();
        return quorum.currentVoters().stream().allMatch(voter ->
            voter.logEndOffset() >= quorum.highWatermark() - LAG
                && now - voter.lastFetchTimestamp() < 1_000);
    }

    /** CPU time of all processes that run, in ms. */
    double cpuMs() throws IOException {
        double sum = 0;
        for (Process process : running()) {
            sum += Usage.wholeMs(process);
        }
        return sum;
    }

    @Override
    public void close() {
        Servers.remove(dir, all);
        Runtime.getRuntime().removeShutdownHook(hook);
    }
}
