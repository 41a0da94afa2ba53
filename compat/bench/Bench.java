package kraftd.bench;

import static kraftd.bench.Stats.median;
import static kraftd.bench.Stats.quantile;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * Measures kraftd beside Java's controller. Each figure has an estimate, which the comment of its
 * benchmark derives; a result far from the estimate should be investigated.
 *
 * <p>Arguments: the kraftd binary, the generator of large clusters, the folders of Kafka's jars and
 * of the logging configurations, a scratch folder, the output file, and the benchmarks to run.
 */
public final class Bench {
    private static final int REPEATS = Integer.getInteger("repeats", 3);
    private static final int IDLE_SECONDS = Integer.getInteger("idle.seconds", 20);
    private static final int CREATES = Integer.getInteger("creates", 500);

    private static final List<String> MEASURES = List.of("idle", "start", "create", "scale", "large",
        "failover", "quorum-create", "fencing", "heartbeats", "creates", "tls", "logins", "http",
        "pages", "answers", "leaders", "watch", "handshakes", "reads", "roll", "return");
    /** These have no figure of Java's to compare with. */
    private static final List<String> ONLY_KRAFTD =
        List.of("http", "pages", "answers", "large", "watch", "handshakes");
    private static final List<String> KNOWN_LOADS =
        List.of("1", "16", "64", "batches", "default", "flood", "idle", "write");
    /** The loads of {@link Creates} and {@link ManyBrokers} that run. */
    private static final List<String> LOADS = System.getProperty("loads", "").isBlank()
        ? KNOWN_LOADS : List.of(System.getProperty("loads").trim().split("\\s+"));

    private final Servers.Paths paths;
    private final List<Row> rows = new ArrayList<>();

    private Bench(Servers.Paths paths) {
        this.paths = paths;
    }

    public static void main(String[] args) throws Exception {
        Servers.Paths paths = new Servers.Paths(Path.of(args[0]), Path.of(args[1]),
            Path.of(args[2]), Path.of(args[3]), Path.of(args[4]));
        List<String> measures = List.of(args).subList(6, args.length);
        check("WHAT", measures, MEASURES);
        check("MAKES", Servers.MAKES, List.of("kraftd", "java", "tuned"));
        check("LOADS", LOADS, KNOWN_LOADS);
        List<Row> all = new ArrayList<>();
        for (String measure : measures) {
            List<Row> rows = new Bench(paths).run(measure, false);
            if (Servers.MAKES.contains("tuned") && !ONLY_KRAFTD.contains(measure)) {
                for (Row tuned : new Bench(paths).run(measure, true)) {
                    rows.replaceAll(it -> it.measure().equals(tuned.measure()) ? it.with(tuned) : it);
                }
            }
            all.addAll(rows);
            // Keep the results so far, in case the next benchmark fails.
            Files.write(Path.of(args[5]), all.stream().map(Row::tsv).toList());
        }
    }

    static boolean hasLoad(String name) {
        return LOADS.contains(name);
    }

    private static void check(String variable, List<String> words, List<String> known) {
        for (String word : words) {
            if (!known.contains(word)) {
                System.err.println(variable + " has '" + word + "', but takes these words, separated"
                    + " by spaces: " + String.join(" ", known));
                System.exit(2);
            }
        }
    }

    private List<Row> run(String measure, boolean isTuned) throws Exception {
        System.err.println("measuring: " + measure + (isTuned ? ", Java tuned ..." : " ..."));
        Servers.isTuned = isTuned;
        switch (measure) {
            case "idle" -> idle();
            case "start" -> start();
            case "create" -> create();
            case "scale" -> new Scale(paths, REPEATS).run(rows);
            case "large" -> new Large(paths, REPEATS).run(rows);
            case "failover" -> new Failover(paths).run(rows);
            case "quorum-create" -> new QuorumCreate(paths).run(rows);
            case "fencing" -> new Fencing(paths, REPEATS).run(rows);
            case "leaders" -> new Leaders(paths, REPEATS).run(rows);
            case "watch" -> new Watch(paths).run(rows);
            case "heartbeats" -> new ManyBrokers(paths).run(rows);
            case "creates" -> new Creates(paths).run(rows);
            case "reads" -> new Reads(paths).run(rows);
            case "roll" -> new Roll(paths).run(rows);
            case "return" -> new WholeReturn(paths).run(rows);
            case "tls" -> new Tls(paths).run(rows);
            case "logins" -> new Logins(paths).run(rows);
            case "handshakes" -> new Handshakes(paths).run(rows);
            case "http" -> new Http(paths, REPEATS).run(rows);
            case "pages" -> new Http(paths, REPEATS).pages(rows);
            case "answers" -> new Answers(paths, REPEATS).run(rows);
            default -> throw new IllegalArgumentException(measure);
        }
        return rows;
    }

    /** Space for the figures of each kind; those of a kind that does not run stay NaN. */
    private static double[][] unmeasured(int count) {
        double[][] figures = new double[2][count];
        for (double[] each : figures) {
            Arrays.fill(each, Double.NaN);
        }
        return figures;
    }

    /**
     * An idle controller that serves only one Java broker's heartbeats and fetches.
     *
     * <p>Expected memory: of a binary of about 10 MB half is touched (5 MB), the C library 2 MB,
     * six threads with 100 kB of touched stack each, an image and a log tail of less than 1 MB: 9
     * MB. Expected CPU: a heartbeat every 2 s, a fetch and a no-op record every 500 ms, each about
     * 0.2 ms with its system calls: 0.1 % of a core.
     */
    private void idle() throws Exception {
        double[][] used = unmeasured(4);
        for (Servers.Kind kind : Servers.kinds()) {
            try (Servers servers = new Servers(paths, kind)) {
                Process controller = servers.startController();
                servers.connect(controller).close();
                servers.startBroker();
                // Let the work caused by the broker's start finish.
                TimeUnit.SECONDS.sleep(5);
                double before = Usage.of(controller).cpuMs();
                TimeUnit.SECONDS.sleep(IDLE_SECONDS);
                Usage now = Usage.of(controller);
                used[kind.ordinal()] = new double[] {now.residentMb(), now.peakMb(), now.threads(),
                    (now.cpuMs() - before) / (IDLE_SECONDS * 10.0)};
            }
        }
        add("idle.resident", "MB", "9", used[0][0], used[1][0]);
        add("idle.resident.peak", "MB", "9", used[0][1], used[1][1]);
        add("idle.threads", "threads", "6", used[0][2], used[1][2]);
        add("idle.cpu", "% of a core", "0.1", used[0][3], used[1][3]);
    }

    /**
     * From the start of the process on a fresh directory to the first record that it committed for
     * a client, which only an active controller does.
     *
     * <p>Expected CPU: loading the binary 2 ms, reading the configuration and its 400 keys 1 ms, a
     * dozen small files with their fsyncs 3 ms, threads and sockets 1 ms, the log lines, the
     * election and the first batches 1 ms: about 10 ms. The wall clock is that plus about ten waits
     * for the disk in a row.
     */
    private void start() throws Exception {
        double[][] cpu = unmeasured(REPEATS);
        double[][] wall = unmeasured(REPEATS);
        for (int i = 0; i < REPEATS; i++) {
            for (Servers.Kind kind : Servers.kinds()) {
                try (Servers servers = new Servers(paths, kind)) {
                    long start = System.nanoTime();
                    Process controller = servers.startController();
                    servers.awaitActive(controller).close();
                    wall[kind.ordinal()][i] = (System.nanoTime() - start) / 1e6;
                    cpu[kind.ordinal()][i] = Usage.of(controller).cpuMs();
                }
            }
        }
        add("start.cpu", "ms", "10", median(cpu[0]), median(cpu[1]));
        add("start.wall", "ms", "10 + 10 fsyncs", median(wall[0]), median(wall[1]));
    }

    /**
     * One client creates topics sequentially. Before each, it appends to a file on the same disk
     * and syncs it, as a baseline.
     *
     * <p>Expected: the response leaves after one fsync of the log. Loopback, five thread switches
     * and the decision add about 0.2 ms. Java's controller lets each batch linger for 25 ms.
     */
    private void create() throws Exception {
        // The registered broker sends no heartbeats; a long session keeps it unfenced.
        String session = "broker.session.timeout.ms=3600000";
        double[][] fsync = unmeasured(CREATES);
        double[][] create = unmeasured(CREATES);
        for (Servers.Kind kind : Servers.kinds()) {
            Path file = Files.createTempFile(paths.work(), "fsync", ".bin");
            try (Servers servers = new Servers(paths, kind, session);
                    Connection connection = ready(servers);
                    FileChannel disk = FileChannel.open(file, StandardOpenOption.WRITE)) {
                // The first rounds warm up the JVMs.
                for (int i = -CREATES / 2; i < CREATES; i++) {
                    double synced = timed(() -> append(disk));
                    String name = "topic-" + i;
                    double created = timed(() -> Requests.createTopic(connection, name));
                    if (i >= 0) {
                        fsync[kind.ordinal()][i] = synced;
                        create[kind.ordinal()][i] = created;
                    }
                }
            }
        }
        double[] disk = {median(fsync[0]), median(fsync[1])};
        double[] created = {median(create[0]), median(create[1])};
        add("fsync.p50", "ms", "", disk[0], disk[1]);
        add("create.p50", "ms", "fsync + 0.2", created[0], created[1]);
        add("create.p50 / fsync.p50", "fsyncs", "1 + 0.2 ms", created[0] / disk[0],
            created[1] / disk[1]);
        add("create.p99", "ms", "", quantile(create[0], 0.99), quantile(create[1], 0.99));
    }

    private static Connection ready(Servers servers) throws Exception {
        Connection connection = servers.awaitActive(servers.startController());
        Requests.addBroker(connection, Servers.CLUSTER, Requests.BROKER);
        return connection;
    }

    /** Appends as much as a small topic's records take, and syncs it. */
    private static void append(FileChannel disk) throws IOException {
        disk.write(ByteBuffer.allocate(256));
        disk.force(false);
    }

    private interface Work {
        void run() throws IOException;
    }

    private static double timed(Work work) throws IOException {
        long start = System.nanoTime();
        work.run();
        return (System.nanoTime() - start) / 1e6;
    }

    private void add(String measure, String unit, String expected, double kraftd, double java) {
        rows.add(new Row(measure, unit, expected, kraftd, java));
    }
}
