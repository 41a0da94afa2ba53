package kraftd.bench;

import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/**
 * One of 30 or of 300 brokers stops its heartbeats. Measures what producers wait for: the time from
 * the end of its session until a replica of the metadata log has the last change of a leader, and
 * knows that this change is committed. kraftd has HTTP on, and gets a scrape each second.
 *
 * <p>Expected: 1.5 us for each leader, one scan of the topics, a sync and a fetch. Java looks for
 * expired sessions eight times in a session; its slowest heartbeat shows the work without that wait.
 */
final class Leaders {
    private static final String[] SIZES = System.getProperty("http.scale").trim().split("\\s+");
    private static final long SESSION_MS = 9_000;
    private static final long TIMEOUT_MS = 120_000;
    /** The silenced brokers share a rack, so none inherits a partition from another one. */
    private static final int RACKS = 3;
    private static final int ROUNDS_MAX = 10;

    private final Servers.Paths paths;
    private final int rounds;
    private final Http http;

    Leaders(Servers.Paths paths, int rounds) {
        this.paths = paths;
        this.rounds = Math.min(rounds, ROUNDS_MAX);
        http = new Http(paths, rounds);
    }

    void run(List<Row> rows) throws Exception {
        for (String size : SIZES) {
            compare(rows, Integer.parseInt(size), 30);
            compare(rows, Integer.parseInt(size), 300);
        }
    }

    private void compare(List<Row> rows, int size, int brokers) throws Exception {
        Scale.Figures kraftd = new Scale.Figures();
        Scale.Figures java = new Scale.Figures();
        try (Servers template = new Servers(paths, Servers.Kind.KRAFTD)) {
            template.fill(size, brokers);
            for (Servers.Kind kind : Servers.kinds()) {
                boolean isKraftd = kind == Servers.Kind.KRAFTD;
                var more = List.of("broker.session.timeout.ms=" + SESSION_MS,
                    http.listener(isKraftd));
                String heap = size < Scale.BIG ? "1g" : "4g";
                Scale.Figures figures = isKraftd ? kraftd : java;
                try (Servers servers = new Servers(template, kind, heap, more)) {
                    measure(servers, brokers, isKraftd, figures);
                }
                System.err.println("  " + brokers + " brokers, " + kind + ": " + figures);
            }
        }
        String of = "leaders." + Scale.name(size) + "." + brokers + ".";
        String[][] lines = {
            {"moved", "partitions", Integer.toString(size / brokers)},
            {"last", "ms", Long.toString(Math.round(5 + 0.0015 * size / brokers))},
            {"last.max", "ms", ""},
            {"fenced", "ms", ""},
            {"others.worst", "ms", ""},
            {"peak", "MB", ""},
        };
        for (String[] line : lines) {
            rows.add(new Row(of + line[0], line[1], line[2], kraftd.median(line[0]),
                java.median(line[0])));
        }
    }

    private void measure(Servers servers, int brokers, boolean hasHttp, Scale.Figures figures)
            throws Exception {
        Process controller = servers.startController();
        servers.awaitActive(controller).close();
        var scraper = Executors.newSingleThreadExecutor();
        try (Heartbeats heartbeats = new Heartbeats(servers.port, brokers);
                Observer observer = new Observer(servers.port)) {
            Future<?> scrapes = scraper.submit(() -> {
                while (hasHttp) {
                    TimeUnit.MILLISECONDS.sleep(1_000 - Math.round(http.get("/metrics")));
                }
                return null;
            });
            // Each broker sends its first heartbeat.
            TimeUnit.SECONDS.sleep(3);
            double longest = 0;
            for (int round = 0; round < rounds; round++) {
                // Spread the rounds over the periods of Java's check and of the scrapes.
                TimeUnit.MILLISECONDS.sleep(SESSION_MS / 8 * round / rounds);
                int broker = Heartbeats.FENCED - RACKS * round;
                longest = Math.max(longest, silence(heartbeats, observer, broker, figures));
            }
            if (scrapes.isDone()) {
                // Throws the failure of a scrape.
                scrapes.get();
            }
            figures.add("last.max", longest);
            figures.add("peak", Usage.of(controller).peakMb());
        } finally {
            scraper.shutdownNow();
        }
    }

    /** Returns the time until the last leader, in ms. */
    private static double silence(Heartbeats heartbeats, Observer observer, int broker,
            Scale.Figures figures) throws Exception {
        observer.forget();
        long end = heartbeats.silence(broker) + TimeUnit.MILLISECONDS.toNanos(SESSION_MS);
        // The records are decoded afterwards, so that this JVM takes no core from the controller.
        observer.awaitCalm(TIMEOUT_MS);
        Observer.Fenced fenced = observer.await(broker, TIMEOUT_MS);
        Observer.Moved moved = observer.leaders();
        double last = (moved.at() - end) / 1e6;
        figures.add("moved", moved.count());
        figures.add("last", last);
        figures.add("fenced", (fenced.at() - end) / 1e6);
        figures.add("others.worst", Stats.quantile(heartbeats.between(end, fenced.at()), 1));
        return last;
    }
}
