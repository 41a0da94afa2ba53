package kraftd.bench;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** A temporary directory with one controller and optionally a Java broker. Closing removes all. */
final class Servers implements AutoCloseable {
    /** The controller's implementation. */
    enum Kind {
        KRAFTD, JAVA;

        /** How long a load runs before it counts. With kraftd, only the client's JVM needs it. */
        int warmUpSeconds() {
            return this == JAVA ? 20 : 1;
        }
    }

    /** Out of kraftd, java and tuned. */
    static final List<String> MAKES =
        List.of(System.getProperty("makes", "kraftd java tuned").trim().split("\\s+"));
    /** The second pass of a benchmark has only Java's controller, which then does not linger. */
    static volatile boolean isTuned;

    /** The kinds of controller in this pass. */
    static List<Kind> kinds() {
        return isTuned ? List.of(Kind.JAVA) : Arrays.stream(Kind.values())
            .filter(kind -> MAKES.contains(kind.name().toLowerCase())).toList();
    }

    /** The setting of this pass. */
    static String tuning() {
        return isTuned ? "controller.quorum.append.linger.ms=0" : "";
    }

    /** The programs and folders of a run. */
    record Paths(Path kraftd, Path generate, Path jars, Path logging, Path work) {}

    /** Long enough for Java to load a million partitions on a busy machine. */
    static final int TIMEOUT_MINUTES = 6;
    static final String CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg";
    /** The flags of Kafka's start script, without the heap size. */
    static final List<String> JVM = List.of("-server", "-XX:+UseG1GC",
        "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
        "-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true");

    private final Paths paths;
    private final Kind kind;
    private final Path dir;
    /** The heap size of Java's controller. */
    private final String heap;
    final int port;
    private final List<Process> processes = new ArrayList<>();
    private final Thread hook = new Thread(this::remove);

    /** Formats a directory, always with kraftd, so that both kinds start from the same files. */
    Servers(Paths paths, Kind kind, String... more) throws Exception {
        this(paths, kind, "512m", freePort(), List.of(more));
        run(List.of(paths.kraftd().toString(), "format", "-c", config("controller").toString(),
            "-t", CLUSTER, "--standalone"));
    }

    /** Copies the directory and the port of a stopped controller. */
    Servers(Servers from, Kind kind, String heap, List<String> more) throws Exception {
        this(from.paths, kind, heap, from.port, more);
        copy(from.dir.resolve("controller"), dir.resolve("controller"));
        // Otherwise the start would wait until the copy is on the disk.
        run(List.of("sync"));
    }

    private Servers(Paths paths, Kind kind, String heap, int port, List<String> more)
            throws IOException {
        this.paths = paths;
        this.kind = kind;
        this.heap = heap;
        this.port = port;
        dir = Files.createTempDirectory(paths.work(), kind.name().toLowerCase());
        Runtime.getRuntime().addShutdownHook(hook);
        List<String> lines = new ArrayList<>(List.of("process.roles=controller", "node.id=1",
            "controller.listener.names=CONTROLLER", "listeners=CONTROLLER://localhost:" + port,
            "controller.quorum.bootstrap.servers=localhost:" + port,
            "log.dirs=" + dir.resolve("controller"), tuning()));
        // A benchmark that overrides `listeners` needs the port.
        more.forEach(line -> lines.add(line.replace("{port}", Integer.toString(port))));
        Files.write(config("controller"), lines);
    }

    /** Adds settings for the next start. */
    void configure(List<String> lines) throws IOException {
        Files.write(config("controller"), lines, StandardOpenOption.APPEND);
    }

    /** Fills the formatted directory with the metadata of a large cluster. */
    void fill(int partitions) throws Exception {
        run(List.of(paths.generate().toString(), dir.resolve("controller").toString(),
            Integer.toString(partitions)));
    }

    void fill(int partitions, int brokers) throws Exception {
        fill(partitions, brokers, 0);
    }

    /** All brokers have registered this port of the local machine. */
    void fill(int partitions, int brokers, int brokerPort) throws Exception {
        run(List.of("env", "BROKERS=" + brokers, "BROKER_PORT=" + brokerPort,
            paths.generate().toString(), dir.resolve("controller").toString(),
            Integer.toString(partitions)));
    }

    /** The folder of the metadata log and its checkpoints. */
    Path metadata() {
        return dir.resolve("controller").resolve("__cluster_metadata-0");
    }

    Process startController() throws IOException {
        return start("controller", kind == Kind.KRAFTD
            ? List.of(paths.kraftd().toString(), config("controller").toString())
            : java("server", jvm(), "kafka.Kafka", config("controller").toString()));
    }

    /** Starts kraftd with this {@code RUST_LOG}. Its log goes to a file, or else to a pipe. */
    Process startKraftd(String levels, boolean logsToFile) throws IOException {
        var builder = new ProcessBuilder(paths.kraftd().toString(), config("controller").toString())
            .redirectErrorStream(true);
        builder.environment().put("RUST_LOG", levels);
        if (logsToFile) {
            builder.redirectOutput(dir.resolve("controller.log").toFile());
        }
        Process process = builder.start();
        processes.add(process);
        return process;
    }

    Process startObserver(String httpAddress) throws IOException {
        return start("observer", List.of(paths.kraftd().toString(), "observe",
            "--bootstrap-controller", "localhost:" + port, "--http", httpAddress,
            "--dir", dir.resolve("observer").toString()));
    }

    /** Starts a Java broker; it is unfenced when this returns. */
    void startBroker() throws Exception {
        startBroker("localhost:" + port);
    }

    /** The same beside other controllers, with more settings. Returns the broker's port. */
    int startBroker(String controllers, String... more) throws Exception {
        int own = freePort();
        List<String> settings = new ArrayList<>(List.of("listeners=PLAINTEXT://localhost:" + own));
        settings.addAll(List.of(more));
        JavaBroker broker = new JavaBroker(paths, dir, 20, controllers, settings);
        // A broker holds the metadata of all partitions, also in a large cluster.
        processes.add(broker.start("-Xmx4g"));
        broker.awaitStarted();
        return own;
    }

    /** Connects to the controller as soon as that is possible. */
    Connection connect(Process controller) throws Exception {
        return await("the controller listens", controller, 5, () -> new Connection(port));
    }

    /** Connects, and waits until the controller commits a write. */
    Connection awaitActive(Process controller) throws Exception {
        Connection connection = connect(controller);
        return await("the controller is active", controller, 5,
            () -> Requests.write(connection, 2) ? connection : null);
    }

    /** Polls every {@code pauseMs} until the result is not null. Retries after IO errors. */
    static <T> T await(String what, Process process, long pauseMs, Callable<T> poll)
            throws Exception {
        long end = System.nanoTime() + TimeUnit.MINUTES.toNanos(TIMEOUT_MINUTES);
        while (true) {
            try {
                T response = poll.call();
                if (response != null) {
                    return response;
                }
            } catch (IOException e) {
                // The server is not ready yet.
            }
            if (!process.isAlive()) {
                throw new IllegalStateException(what + ": its process ended");
            }
            if (System.nanoTime() > end) {
                throw new IllegalStateException(
                    what + ": not within " + TIMEOUT_MINUTES + " minutes");
            }
            TimeUnit.MILLISECONDS.sleep(pauseMs);
        }
    }

    private List<String> jvm() {
        List<String> flags = new ArrayList<>(JVM);
        flags.add("-Xmx" + heap);
        return flags;
    }

    private static void copy(Path from, Path to) throws IOException {
        try (Stream<Path> all = Files.walk(from)) {
            for (Path path : all.toList()) {
                Files.copy(path, to.resolve(from.relativize(path).toString()),
                    StandardCopyOption.COPY_ATTRIBUTES);
            }
        }
    }

    private Path config(String name) {
        return dir.resolve(name + ".properties");
    }

    private List<String> java(String logging, List<String> flags, String main, String... args) {
        return java(paths, logging, flags, main, args);
    }

    /** A main class of Kafka's, in a JVM with these flags. */
    static List<String> java(Paths paths, String logging, List<String> flags, String main,
            String... args) {
        List<String> command = new ArrayList<>(List.of("java"));
        command.addAll(flags);
        command.add("-Dlog4j2.configurationFile="
            + paths.logging().resolve("log4j2-" + logging + ".properties"));
        command.addAll(List.of("-cp", paths.jars() + "/*", main));
        command.addAll(List.of(args));
        return command;
    }

    private Process start(String name, List<String> command) throws IOException {
        Process process = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(dir.resolve(name + ".log").toFile()).start();
        processes.add(process);
        return process;
    }

    private void run(List<String> command) throws Exception {
        run(dir.resolve("format.log"), command);
    }

    /** Runs a command with its output in {@code log}. Throws if it fails. */
    static void run(Path log, List<String> command) throws Exception {
        Process process = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(log.toFile()).start();
        if (process.waitFor() != 0) {
            throw new IllegalStateException(command + ":\n" + Files.readString(log));
        }
    }

    static void signal(Process process, String name) throws Exception {
        Process kill = new ProcessBuilder("kill", "-" + name, "" + process.pid()).start();
        if (kill.waitFor() != 0) {
            throw new IllegalStateException("cannot send SIG" + name + " to " + process.pid());
        }
    }

    static int freePort() {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return socket.getLocalPort();
        } catch (IOException e) {
            throw new java.io.UncheckedIOException(e);
        }
    }

    private void remove() {
        remove(dir, processes);
    }

    /** Kills the processes and removes their directory. */
    static void remove(Path dir, List<Process> processes) {
        processes.forEach(Process::destroyForcibly);
        processes.forEach(process -> process.onExit().join());
        if (Boolean.getBoolean("keep")) {
            return;
        }
        try (Stream<Path> all = Files.walk(dir)) {
            for (Path path : all.sorted(Comparator.reverseOrder()).toList()) {
                Files.deleteIfExists(path);
            }
        } catch (IOException e) {
            System.err.println("cannot remove " + dir + ": " + e);
        }
    }

    @Override
    public void close() {
        remove();
        Runtime.getRuntime().removeShutdownHook(hook);
    }
}
