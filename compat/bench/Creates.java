package kraftd.bench;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * CreateTopics among thirty brokers, on one voter and on three: one client, 16 and 64 clients, and
 * one client with a hundred topics of ten partitions in each request.
 *
 * <p>Expected on one voter: one client waits for an fsync and 0.2 ms a topic, 1,500 topics a
 * second. 64 clients share the fsyncs: 25 us of CPU a topic, and the clients, which share the
 * machine and need twice that, are the limit. A batch is 1,000 partitions of 90 bytes, 1 us each,
 * and a response of 3,500 configurations, 0.1 us each: 2 ms with its fsync. Three voters write
 * everything three times, on the same machine.
 *
 * <p>{@code floor} is the rate of one client against {@code floor.rs}, which only writes, syncs
 * and responds. It is measured right after kraftd's, on the same disk.
 */
final class Creates {
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final String[] VOTERS =
        System.getProperty("creates.voters").trim().split("\\s+");
    private static final int BROKERS = 30;

    private final Servers.Paths paths;
    private final AtomicInteger next = new AtomicInteger();
    private double floorRate = Double.NaN;

    Creates(Servers.Paths paths) {
        this.paths = paths;
    }

    private record Load(String name, int connections, int topics, int partitions, int replicas,
            String expected) {}

    private static final List<Load> LOADS = List.of(
        new Load("1", 1, 1, 1, 1, "1500"),
        new Load("16", 16, 1, 1, 1, "8000"),
        new Load("64", 64, 1, 1, 3, "10000"),
        new Load("batches", 1, 100, 10, 3, "25000"));

    /** The rate is in topics a second, or partitions for batches. */
    private record Figures(double rate, double p50, double p99, double cpuUs) {
        static final Figures NONE = new Figures(Double.NaN, Double.NaN, Double.NaN, Double.NaN);
    }

    void run(List<Row> rows) throws Exception {
        for (String size : VOTERS) {
            int voters = Integer.parseInt(size);
            List<Figures> kraftd = one(Servers.Kind.KRAFTD, voters);
            List<Figures> java = one(Servers.Kind.JAVA, voters);
            for (int i = 0; i < LOADS.size(); i++) {
                Load load = LOADS.get(i);
                boolean batches = load.topics > 1;
                String unit = batches ? "partition" : "topic";
                String of = "creates." + voters + (voters == 1 ? " voter." : " voters.")
                    + load.name + ".";
                Figures ours = kraftd.get(i);
                Figures theirs = java.get(i);
                rows.add(new Row(of + "rate", unit + "s/s", voters == 1 ? load.expected : "",
                    ours.rate, theirs.rate));
                rows.add(new Row(of + "p50", "ms", "", ours.p50, theirs.p50));
                rows.add(new Row(of + "p99", "ms", "", ours.p99, theirs.p99));
                rows.add(new Row(of + "cpu", "us/" + unit, "", ours.cpuUs, theirs.cpuUs));
            }
        }
        rows.add(new Row("creates.1 voter.1.floor", "topics/s", "", floorRate, Double.NaN));
    }

    private List<Figures> one(Servers.Kind kind, int voters) throws Exception {
        List<Figures> all = new ArrayList<>();
        if (!Servers.kinds().contains(kind)) {
            LOADS.forEach(load -> all.add(Figures.NONE));
            return all;
        }
        String session = "broker.session.timeout.ms=3600000";
        try (Quorum quorum = new Quorum(paths, kind, voters, 0, session)) {
            quorum.startAll();
            int port = quorum.ports()[quorum.leader()];
            try (Connection connection = new Connection(port)) {
                Servers.await("the controller is active", quorum.running().get(0), 5,
                    () -> Requests.write(connection, 2) ? true : null);
                for (int id = Requests.BROKER; id < Requests.BROKER + BROKERS; id++) {
                    Requests.addBroker(connection, Servers.CLUSTER, id);
                }
            }
            for (int i = 0; i < kind.warmUpSeconds(); i += SECONDS) {
                create(quorum, port, LOADS.get(2));
            }
            for (Load load : LOADS) {
                if (!Bench.hasLoad(load.name)) {
                    all.add(Figures.NONE);
                    continue;
                }
                Figures figures = create(quorum, port, load);
                System.err.println("  " + voters + ", " + kind + ", " + load.name + ": " + figures);
                all.add(figures);
                if (kind == Servers.Kind.KRAFTD && voters == 1 && load == LOADS.get(0)) {
                    floorRate = floor(quorum, port, load);
                    System.err.println("  floor: " + floorRate);
                }
            }
        }
        return all;
    }

    private double floor(Quorum quorum, int port, Load load) throws Exception {
        try (Floor floor = new Floor(paths, port)) {
            return create(quorum, floor.port, load).rate;
        }
    }

    private Figures create(Quorum quorum, int port, Load load) throws Exception {
        ConcurrentLinkedQueue<Double> took = new ConcurrentLinkedQueue<>();
        double cpu = quorum.cpuMs();
        long start = System.nanoTime();
        long end = start + TimeUnit.SECONDS.toNanos(SECONDS);
        Clients.together(load.connections, client -> {
            try (Connection connection = new Connection(port)) {
                while (System.nanoTime() < end) {
                    String name = "topic-" + next.getAndIncrement();
                    long sent = System.nanoTime();
                    Requests.createTopics(connection, name, load.topics, load.partitions,
                        load.replicas);
                    took.add((System.nanoTime() - sent) / 1e6);
                }
            }
        });
        double seconds = (System.nanoTime() - start) / 1e9;
        cpu = quorum.cpuMs() - cpu;
        double[] all = took.stream().mapToDouble(Double::doubleValue).toArray();
        double units = all.length * (double) load.topics
            * (load.topics > 1 ? load.partitions : 1);
        return new Figures(units / seconds, Stats.quantile(all, 0.5), Stats.quantile(all, 0.99),
            cpu * 1e3 / units);
    }
}
