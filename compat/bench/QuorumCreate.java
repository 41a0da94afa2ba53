package kraftd.bench;

import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Many clients create topics on three voters, each client sequentially.
 *
 * <p>Expected: 64 requests share one fsync of the leader and one of a follower, about 0.5 ms each.
 * The client needs 0.1 ms of CPU a topic and limits the rate to about 10,000 a second. The servers
 * need about 50 us a topic, 20 us of that on the leader.
 */
final class QuorumCreate {
    private static final int TOPICS = Integer.getInteger("topics", 10_000);
    private static final int CONNECTIONS = 64;
    private static final int BROKERS = 3;

    private final Servers.Paths paths;

    QuorumCreate(Servers.Paths paths) {
        this.paths = paths;
    }

    private record Figures(double rate, double p50, double p99, double cpuUs) {}

    void run(List<Row> rows) throws Exception {
        Figures kraftd = one(Servers.Kind.KRAFTD);
        Figures java = one(Servers.Kind.JAVA);
        String of = "quorum-create.";
        rows.add(new Row(of + "rate", "topics/s", "10000", kraftd.rate, java.rate));
        rows.add(new Row(of + "p50", "ms", "", kraftd.p50, java.p50));
        rows.add(new Row(of + "p99", "ms", "", kraftd.p99, java.p99));
        rows.add(new Row(of + "cpu", "us/topic", "50", kraftd.cpuUs, java.cpuUs));
    }

    private Figures one(Servers.Kind kind) throws Exception {
        if (!Servers.kinds().contains(kind)) {
            return new Figures(Double.NaN, Double.NaN, Double.NaN, Double.NaN);
        }
        try (Quorum quorum = new Quorum(paths, kind, 0, "broker.session.timeout.ms=3600000")) {
            quorum.startAll();
            int port = quorum.ports()[quorum.leader()];
            try (Connection connection = new Connection(port)) {
                for (int id = Requests.BROKER; id < Requests.BROKER + BROKERS; id++) {
                    Requests.addBroker(connection, Servers.CLUSTER, id);
                }
            }
            // Warm up the JVMs.
            create(port, "warm-", TOPICS / 2);
            double cpu = quorum.cpuMs();
            long start = System.nanoTime();
            double[] took = create(port, "topic-", TOPICS);
            double seconds = (System.nanoTime() - start) / 1e9;
            cpu = quorum.cpuMs() - cpu;
            Figures figures = new Figures(TOPICS / seconds, Stats.quantile(took, 0.5),
                Stats.quantile(took, 0.99), cpu * 1e3 / TOPICS);
            System.err.println("  " + kind + ": " + figures);
            return figures;
        }
    }

    /** Creates topics of one partition. Returns the latency of each, in ms. */
    private static double[] create(int port, String prefix, int count) throws Exception {
        AtomicInteger next = new AtomicInteger();
        double[] took = new double[count];
        Clients.together(CONNECTIONS, client -> {
            try (Connection connection = new Connection(port)) {
                for (int n = next.getAndIncrement(); n < count; n = next.getAndIncrement()) {
                    long start = System.nanoTime();
                    Requests.createTopic(connection, prefix + n, 1, BROKERS);
                    took[n] = (System.nanoTime() - start) / 1e6;
                }
            }
        });
        return took;
    }
}
