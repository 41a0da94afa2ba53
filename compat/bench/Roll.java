package kraftd.bench;

import java.util.ArrayList;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/**
 * A rolling restart of 30 mock brokers: controlled shutdown, registration, unfencing, one
 * AlterPartition from each leader, and preferred elections. The controllers have their default
 * config except for {@link MockBrokers#SESSION_MS}, and kraftd has HTTP on, with a {@link Scraper}.
 * Restarts that are not measured warm up Java first.
 *
 * <p>{@code cpu} and {@code peak} are those of the first leader, until it is quiet again.
 * {@code plain.cpu} is that of a second run without HTTP.
 * {@code wait} is the latency of {@link SmallRequests}. {@code leader.changes} are the quorum's.
 * {@code fenced} counts the fencings of brokers that were running.
 *
 * <p>Expected: a broker has a tenth of the partitions and leads a thirtieth, so the whole restart
 * writes 7 records for each partition. A request waits for one step of 2,000 records.
 */
final class Roll {
    private static final String[] SIZES = System.getProperty("roll.scale").trim().split("\\s+");
    private static final String[] VOTERS = System.getProperty("voters").trim().split("\\s+");
    private static final int RESTARTS = Integer.getInteger("restarts");

    private final Servers.Paths paths;

    Roll(Servers.Paths paths) {
        this.paths = paths;
    }

    void run(List<Row> rows) throws Exception {
        for (String voters : VOTERS) {
            for (String size : SIZES) {
                compare(rows, Integer.parseInt(voters), Integer.parseInt(size));
            }
        }
    }

    private void compare(List<Row> rows, int voters, int size) throws Exception {
        String name = "roll." + Scale.name(size) + "." + voters
            + (voters == 1 ? " voter." : " voters.");
        Map<Servers.Kind, Scale.Figures> figures = new EnumMap<>(Servers.Kind.class);
        for (Servers.Kind kind : Servers.Kind.values()) {
            figures.put(kind, new Scale.Figures());
        }
        for (Servers.Kind kind : Servers.kinds()) {
            measure(kind, voters, size, kind == Servers.Kind.KRAFTD, figures.get(kind));
            System.err.println("  " + name + kind + ": " + figures.get(kind));
        }

        if (Servers.kinds().contains(Servers.Kind.KRAFTD)) {
            Scale.Figures plain = new Scale.Figures();
            measure(Servers.Kind.KRAFTD, voters, size, false, plain);
            System.err.println("  " + name + "without HTTP: " + plain);
            rows.add(new Row(name + "plain.cpu", "ms", "", plain.median("cpu"), Double.NaN));
        }

        String[][] measures = {
            {"wall", "s", ""},
            {"cpu", "ms", ""},
            {"peak", "MB", ""},
            {"wait.p99", "ms", "10"},
            {"wait.worst", "ms", "20"},
            {"leader.changes", "elections", "0"},
            {"fenced", "brokers", "0"},
        };
        for (String[] measure : measures) {
            rows.add(new Row(name + measure[0], measure[1], measure[2],
                figures.get(Servers.Kind.KRAFTD).median(measure[0]),
                figures.get(Servers.Kind.JAVA).median(measure[0])));
        }
    }

    private void measure(Servers.Kind kind, int voters, int size, boolean hasHttp,
            Scale.Figures figures) throws Exception {
        String session = "broker.session.timeout.ms=" + MockBrokers.SESSION_MS;
        try (Quorum quorum = new Quorum(paths, kind, voters, size, session)) {
            List<Http> listeners = new ArrayList<>();
            for (int node = 0; hasHttp && node < voters; node++) {
                Http http = new Http(paths, 1);
                quorum.configure(node, http.listener(true));
                listeners.add(http);
            }
            ClusterMetadata metadata = new ClusterMetadata(quorum.metadata(0));
            quorum.startAll();

            try (MockBrokers brokers = new MockBrokers(quorum, metadata);
                    Scraper _ = new Scraper(listeners)) {
                warmUp(brokers, kind);
                measureRestart(quorum, brokers, figures);
            }
        }
    }

    private static void warmUp(MockBrokers brokers, Servers.Kind kind) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(kind.warmUpSeconds());
        List<Integer> ids = brokers.ids();
        brokers.catchUp();
        for (int i = 0; System.nanoTime() < end; i++) {
            brokers.restart(ids.get(i % ids.size()));
        }
    }

    private static void measureRestart(Quorum quorum, MockBrokers brokers, Scale.Figures figures)
            throws Exception {
        int node = quorum.leader();
        Process leader = quorum.process(node);
        SmallRequests small = new SmallRequests(quorum.ports()[node]);
        double cpuBefore = quietCpuMs(leader);
        int changesBefore = brokers.leaderChanges();
        int fencingsBefore = brokers.fencings();

        long start = System.nanoTime();
        List<Integer> ids = brokers.ids();
        for (int i = 0; i < RESTARTS; i++) {
            brokers.restart(ids.get(i % ids.size()));
        }
        figures.add("wall", (System.nanoTime() - start) / 1e9);

        SmallRequests.Waits waits = small.stop();
        figures.add("cpu", quietCpuMs(leader) - cpuBefore);
        figures.add("peak", Usage.of(leader).peakMb());
        figures.add("wait.p99", waits.p99());
        figures.add("wait.worst", waits.worst());
        figures.add("leader.changes", brokers.leaderChanges() - changesBefore);
        figures.add("fenced", brokers.fencings() - fencingsBefore - RESTARTS);
    }

    /** The CPU time, once the process has used less than a fifth of a core for a second. */
    static double quietCpuMs(Process controller) throws Exception {
        for (double last = -1_000; ; TimeUnit.SECONDS.sleep(1)) {
            double now = Usage.wholeMs(controller);
            if (now - last < 200) {
                return now;
            }
            last = now;
        }
    }
}
