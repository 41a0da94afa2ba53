package kraftd.bench;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * The time of answers about a large cluster, and the cost of the audit log.
 *
 * <p>{@code api.status} is requested while only no-op records are written, so the answer is known
 * already: an HTTP request, 1 ms. {@code status} and {@code history} load the same checkpoint as
 * {@code state}, and then walk the partitions or a thousand records: a tenth more.
 *
 * <p>{@code audit} has 16 clients that create topics on controllers with the logger off, on, and
 * with audit records too. They take turns in short rounds, so that all meet the same noise. A line
 * takes 3 us of the 100 us that controller and client need for a topic; a record doubles the bytes.
 *
 * <p>{@code blocked} is a controller whose stderr is a pipe without a reader, after its buffer is
 * full. It formats each line and drops it, so it is as fast as the one that logs.
 */
final class Answers {
    private static final String[] SIZES = System.getProperty("http.scale").trim().split("\\s+");
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final int ROUND_MS = 250;
    private static final int CLIENTS = 16;
    private static final int STATUS_REQUESTS = 40;
    /** So many lines of 2 kB fill the pipe and kraftd's buffer of 4 MiB. */
    private static final int LINES_TO_FILL = 3_000;
    private static final String TOPIC = "service-0.events-0";
    /** A snapshot would slow down the controller whose turn comes next. */
    private static final String SETTINGS = "broker.session.timeout.ms=3600000\n"
        + "metadata.log.max.record.bytes.between.snapshots=10000000000";

    private final Servers.Paths paths;
    private final int repeats;
    private final AtomicInteger next = new AtomicInteger();

    Answers(Servers.Paths paths, int repeats) {
        this.paths = paths;
        this.repeats = repeats;
    }

    void run(List<Row> rows) throws Exception {
        for (String size : SIZES) {
            try (Servers servers = new Servers(paths, Servers.Kind.KRAFTD)) {
                servers.fill(Integer.parseInt(size));
                String of = Scale.name(Integer.parseInt(size)) + ".";
                commands(rows, of, servers.metadata().getParent());
                double[] ms = whileRunning(rows, of, servers);
                rows.add(row(of + "api.status.p50", "ms", "1", Stats.median(ms)));
                rows.add(row(of + "api.status.p90", "ms", "", Stats.quantile(ms, 0.9)));
            }
        }
        audit(rows);
    }

    private static Row row(String name, String unit, String expected, double value) {
        return new Row("answers." + name, unit, expected, value, Double.NaN);
    }

    private void commands(List<Row> rows, String of, Path dir) throws Exception {
        Scale.Figures ms = new Scale.Figures();
        for (int i = 0; i < repeats; i++) {
            ms.add("state", commandMs(Set.of(0), "state", dir.toString()));
            ms.add("status", commandMs(Set.of(0, 2, 3), "status", dir.toString()));
            ms.add("history", commandMs(Set.of(0), "history", dir.toString(), "--topic", TOPIC));
            ms.add("can-stop", commandMs(Set.of(3), "can-stop", dir.toString(), "--node=101"));
            ms.add("drain", commandMs(Set.of(0), "plan", dir.toString(), "--drain=101"));
            ms.add("balance", commandMs(Set.of(0), "plan", dir.toString(), "--balance"));
        }
        double state = ms.median("state");
        for (String name : List.of("state", "status", "can-stop")) {
            rows.add(row(of + name, "ms", "", ms.median(name)));
        }
        for (String name : List.of("status", "history")) {
            rows.add(row(of + name + " / state", "times", "1.1", ms.median(name) / state));
        }
        for (String name : List.of("can-stop", "drain", "balance")) {
            rows.add(row(of + name + " - state", "ms", "", ms.median(name) - state));
        }
    }

    private double commandMs(Set<Integer> exitCodes, String... words) throws Exception {
        List<String> command = new ArrayList<>(List.of(paths.kraftd().toString()));
        command.addAll(List.of(words));
        Path log = paths.work().resolve("command.log");
        long start = System.nanoTime();
        int code = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(log.toFile()).start().waitFor();
        if (!exitCodes.contains(code)) {
            throw new IllegalStateException(command + ": " + code + "\n" + Files.readString(log));
        }
        return (System.nanoTime() - start) / 1e6;
    }

    /** Adds the rows of the commands, and returns the times of {@code /api/v1/status}. */
    private double[] whileRunning(List<Row> rows, String of, Servers template) throws Exception {
        Http http = new Http(paths, repeats);
        List<String> settings = List.of(SETTINGS, http.listener(true));
        try (Servers servers = new Servers(template, Servers.Kind.KRAFTD, "", settings)) {
            Process controller = servers.startController();
            servers.awaitActive(controller).close();
            Servers.await("the status is served", controller, 20, () -> http.get("/api/v1/status"));
            Scale.Figures live = new Scale.Figures();
            String address = "--bootstrap-controller=localhost:" + servers.port;
            for (int i = 0; i < repeats; i++) {
                live.add("status", commandMs(Set.of(0, 2, 3), "status", address));
                live.add("can-stop", commandMs(Set.of(2, 3), "can-stop", address, "--node=101"));
            }
            for (String name : List.of("status", "can-stop")) {
                rows.add(row(of + "live." + name, "ms", "", live.median(name)));
            }
            double[] ms = new double[STATUS_REQUESTS];
            for (int i = 0; i < ms.length; i++) {
                // Every fifth request is the first after a no-op record.
                TimeUnit.MILLISECONDS.sleep(100);
                ms[i] = http.get("/api/v1/status");
            }
            return ms;
        }
    }

    private void audit(List<Row> rows) throws Exception {
        Servers.Kind kind = Servers.Kind.KRAFTD;
        try (Servers off = new Servers(paths, kind, SETTINGS);
                Servers on = new Servers(paths, kind, SETTINGS);
                Servers records = new Servers(paths, kind, SETTINGS, "kraftd.audit.records=true");
                Servers blocked = new Servers(paths, kind, SETTINGS)) {
            List<Servers> all = List.of(off, on, records, blocked);
            List<Process> running = new ArrayList<>();
            for (Servers servers : all) {
                String levels = servers == off ? "info,kraftd::audit=warn" : "info";
                running.add(servers.startKraftd(levels, servers != blocked));
                addBroker(servers, running.get(running.size() - 1));
            }
            fillLog(blocked);
            int rounds = SECONDS * 1_000 / ROUND_MS;
            double[][] rates = new double[all.size()][rounds];
            double[][] p99 = new double[all.size()][rounds];
            double[][] cpuUs = new double[all.size()][rounds];
            // Rounds below zero warm up the JVM. Each round begins with another controller.
            for (int round = -rounds / 10 - 1; round < rounds; round++) {
                for (int turn = 0; turn < all.size(); turn++) {
                    int at = Math.floorMod(round + turn, all.size());
                    double cpuMs = Usage.of(running.get(at)).cpuMs();
                    double[] took = create(all.get(at));
                    cpuMs = Usage.of(running.get(at)).cpuMs() - cpuMs;
                    cpuUs[at][Math.max(round, 0)] = cpuMs * 1e3 / took.length;
                    rates[at][Math.max(round, 0)] = took.length * 1e3 / ROUND_MS;
                    p99[at][Math.max(round, 0)] = Stats.quantile(took, 0.99);
                }
            }
            rows.add(row("audit.off.rate", "topics/s", "", Stats.median(rates[0])));
            rows.add(row("audit.lines.cost", "%", "3", cost(rates[0], rates[1])));
            rows.add(row("audit.records.cost", "%", "6", cost(rates[0], rates[2])));
            rows.add(row("audit.blocked.cost", "%", "3", cost(rates[0], rates[3])));
            rows.add(row("audit.off.cpu", "us/topic", "", Stats.median(cpuUs[0])));
            rows.add(row("audit.lines.cpu", "us/topic", "off + 3", Stats.median(cpuUs[1])));
            rows.add(row("audit.off.p99", "ms", "", Stats.median(p99[0])));
            rows.add(row("audit.blocked.p99", "ms", "as off", Stats.median(p99[3])));
            rows.add(row("audit.blocked.dropped", "lines", "", dropped(running.get(3))));
        }
    }

    /** The median loss of rate against the same round of the baseline, in percent. */
    private static double cost(double[] baseline, double[] rates) {
        double[] lost = new double[rates.length];
        for (int i = 0; i < lost.length; i++) {
            lost[i] = 100 * (1 - rates[i] / baseline[i]);
        }
        return Stats.median(lost);
    }

    private static void addBroker(Servers servers, Process controller) throws Exception {
        try (Connection connection = servers.awaitActive(controller)) {
            Requests.addBroker(connection, Servers.CLUSTER, Requests.BROKER);
        }
    }

    /** Eight long names fill a line. */
    private void fillLog(Servers servers) throws Exception {
        Clients.together(CLIENTS, client -> {
            try (Connection connection = new Connection(servers.port)) {
                for (int i = 0; i < LINES_TO_FILL / CLIENTS; i++) {
                    String name = "x".repeat(230) + next.getAndIncrement();
                    Requests.createTopics(connection, name, 8, 1, 1);
                }
            }
        });
    }

    /** Creates topics for one round. Returns the time of each in ms. */
    private double[] create(Servers servers) throws Exception {
        ConcurrentLinkedQueue<Double> took = new ConcurrentLinkedQueue<>();
        Clients.together(CLIENTS, client -> {
            try (Connection connection = new Connection(servers.port)) {
                long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(ROUND_MS);
                for (long sent = System.nanoTime(); sent < end; sent = System.nanoTime()) {
                    Requests.createTopic(connection, "topic-" + next.getAndIncrement());
                    took.add((System.nanoTime() - sent) / 1e6);
                }
            }
        });
        return took.stream().mapToDouble(Double::doubleValue).toArray();
    }

    /** Stops the controller, reads its log at last, and sums up the lines that it dropped. */
    private static double dropped(Process controller) throws IOException {
        // Unlike the process's own method, this leaves the pipe open.
        controller.toHandle().destroy();
        try (var log = new BufferedReader(new InputStreamReader(controller.getInputStream()))) {
            return log.lines().filter(line -> line.contains(" ERROR Dropped "))
                .mapToLong(line -> Long.parseLong(line.split(" ")[4])).sum();
        }
    }
}
