package kraftd.bench;

import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/**
 * One of thirty brokers stops its heartbeats. Measures the time from the end of its session until a
 * replica of the metadata log sees all partition changes committed. The other brokers together send
 * a heartbeat every 2 ms, thirty times the default rate.
 *
 * <p>Expected: a tenth of all partitions change, at 1.5 us each for records, encoding and
 * uncommitted copies. The replica shares the machine. A heartbeat waits for at most one slice of
 * 2,000 changes, and for a core.
 */
final class Fencing {
    private static final String[] SIZES =
        System.getProperty("fencing.scale").trim().split("\\s+");
    private static final long SESSION_MS = 9_000;
    private static final long TIMEOUT_MS = 120_000;
    /** The distance between the ids of silenced brokers. */
    private static final int STEP = 9;

    private final Servers.Paths paths;
    private final int rounds;

    Fencing(Servers.Paths paths, int rounds) {
        this.paths = paths;
        this.rounds = rounds;
    }

    void run(List<Row> rows) throws Exception {
        for (String text : SIZES) {
            int size = Integer.parseInt(text);
            Map<Servers.Kind, Scale.Figures> figures = new EnumMap<>(Servers.Kind.class);
            try (Servers template = new Servers(paths, Servers.Kind.KRAFTD)) {
                template.fill(size);
                for (Servers.Kind kind : Servers.Kind.values()) {
                    Scale.Figures found = new Scale.Figures();
                    figures.put(kind, found);
                    if (Servers.kinds().contains(kind)) {
                        one(template, kind, size, found);
                    }
                }
            }
            table(rows, size, figures.get(Servers.Kind.KRAFTD), figures.get(Servers.Kind.JAVA));
        }
    }

    private void one(Servers template, Servers.Kind kind, int size, Scale.Figures figures)
            throws Exception {
        List<String> more = List.of("broker.session.timeout.ms=" + SESSION_MS);
        try (Servers servers = new Servers(template, kind, size < Scale.BIG ? "1g" : "4g", more)) {
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller)) {
                try (Heartbeats heartbeats = new Heartbeats(servers.port);
                        Observer observer = new Observer(servers.port)) {
                    for (int round = 0; round < rounds; round++) {
                        // Let the previous round finish and the JVMs warm up.
                        TimeUnit.SECONDS.sleep(3);
                        fence(controller, heartbeats, observer, Heartbeats.FENCED - STEP * round,
                            figures);
                    }
                }
                figures.add("peak", Usage.of(controller).peakMb());
                System.err.println("  " + size + ", " + kind + ": " + figures);
            }
        }
    }

    private static void fence(Process controller, Heartbeats heartbeats, Observer observer,
            int broker, Scale.Figures figures) throws Exception {
        observer.forget();
        long end = heartbeats.silence(broker) + TimeUnit.MILLISECONDS.toNanos(SESSION_MS);
        TimeUnit.NANOSECONDS.sleep(end - System.nanoTime());
        double cpu = Usage.of(controller).cpuMs();
        Observer.Fenced fenced = observer.await(broker, TIMEOUT_MS);
        // Let heartbeats in flight finish.
        TimeUnit.MILLISECONDS.sleep(100);
        figures.add("cpu", Usage.of(controller).cpuMs() - cpu);
        figures.add("changes", fenced.changes());
        figures.add("wall", (fenced.at() - end) / 1e6);
        double[] others = heartbeats.between(end, fenced.at());
        figures.add("others.worst", Stats.quantile(others, 1));
        figures.add("others.p99", Stats.quantile(others, 0.99));
    }

    private static void table(List<Row> rows, int size, Scale.Figures kraftd, Scale.Figures java) {
        double millions = size / 1e6;
        Object[][] lines = {
            {"changes", "partitions", Math.round(100_000 * millions)},
            {"wall", "ms", "cpu + fsyncs"},
            {"others.worst", "ms", "10"},
            {"others.p99", "ms", "5"},
            {"cpu", "ms", Math.round(15 + 150 * millions)},
            {"peak", "MB", Math.round(20 + 90 * millions)},
        };
        for (Object[] line : lines) {
            String measure = (String) line[0];
            rows.add(new Row("fencing." + Scale.name(size) + "." + measure, (String) line[1],
                line[2].toString(), kraftd.median(measure), java.median(measure)));
        }
    }
}
