package kraftd.bench;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.common.record.internal.MemoryRecords;

/**
 * A thousand brokers, each on its own connection, send heartbeats: at the default rate (500 a
 * second in all), then as fast as a few clients can. Then they only fetch the idle log. At last
 * they fetch, half of them like Kafka 3.9, while one forwards five admin writes a second.
 *
 * <p>Expected: at the default rate each heartbeat wakes one thread. That, a read and a write take
 * 15 to 20 us, the decision less than 1 us. Concurrent heartbeats share the wake-up: 6 us each, so
 * that the clients on the same machine are the limit.
 *
 * <p>{@code floor} is the flood or the write against {@code floor.rs}, right after kraftd's. It
 * answers all fetches before the write, but kraftd then gives the brokers another 8 ms to apply it.
 */
final class ManyBrokers {
    private static final int BROKERS = 1_000;
    /** Above the controller's id, because the leader ignores a fetch with its own. */
    private static final int FIRST_ID = 1_000;
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final long PERIOD = TimeUnit.SECONDS.toNanos(2);
    /** Each has its share of the connections. */
    private static final int CLIENTS = 8;
    /** Slow enough that each broker fetches each write on its own, whenever the response leaves. */
    private static final long WRITE_PERIOD = TimeUnit.MILLISECONDS.toNanos(200);

    private final Servers.Paths paths;
    private final Results floor = new Results();

    ManyBrokers(Servers.Paths paths) {
        this.paths = paths;
    }

    private record Figures(double rate, double p50, double p99, double cpuUs) {
        static final Figures NONE = new Figures(Double.NaN, Double.NaN, Double.NaN, Double.NaN);
    }

    /** The figures of one server under each load. */
    private static final class Results {
        Figures usual = Figures.NONE;
        Figures flood = Figures.NONE;
        Figures idle = Figures.NONE;
        Figures write = Figures.NONE;
    }

    void run(List<Row> rows) throws Exception {
        Results kraftd = one(Servers.Kind.KRAFTD);
        Results java = one(Servers.Kind.JAVA);

        addHeartbeats(rows, "default", "500", "18", kraftd.usual, java.usual);
        addHeartbeats(rows, "flood", "", "6", kraftd.flood, java.flood);
        rows.add(new Row("heartbeats.flood.floor", "1/s", "", floor.flood.rate, Double.NaN));
        rows.add(new Row("heartbeats.flood.floor.cpu", "us", "", floor.flood.cpuUs, Double.NaN));

        rows.add(new Row("fetchers.responses", "1/s", "2000", kraftd.idle.rate, java.idle.rate));
        rows.add(new Row("fetchers.cpu", "% of a core", "5", kraftd.idle.cpuUs / 1e4,
            java.idle.cpuUs / 1e4));
        rows.add(new Row("fetchers.write.p50", "ms", "", kraftd.write.p50, java.write.p50));
        rows.add(new Row("fetchers.write.cpu", "ms", "", kraftd.write.cpuUs / 1e3,
            java.write.cpuUs / 1e3));
        rows.add(new Row("fetchers.write.floor", "ms", "", floor.write.p50, Double.NaN));
        rows.add(new Row("fetchers.write.floor.cpu", "ms", "", floor.write.cpuUs / 1e3,
            Double.NaN));
    }

    private static void addHeartbeats(List<Row> rows, String load, String expectedRate,
            String expectedCpu, Figures kraftd, Figures java) {
        String of = "heartbeats." + load + ".";
        rows.add(new Row(of + "rate", "1/s", expectedRate, kraftd.rate, java.rate));
        rows.add(new Row(of + "p50", "ms", "", kraftd.p50, java.p50));
        rows.add(new Row(of + "p99", "ms", "", kraftd.p99, java.p99));
        rows.add(new Row(of + "cpu", "us", expectedCpu, kraftd.cpuUs, java.cpuUs));
    }

    private Results one(Servers.Kind kind) throws Exception {
        Results results = new Results();
        if (!Servers.kinds().contains(kind)) {
            return results;
        }
        try (Servers servers = new Servers(paths, kind, "broker.session.timeout.ms=3600000");
                ServerSocket listener = listen()) {
            Process controller = servers.startController();
            servers.awaitActive(controller).close();
            Connection[] connections = new Connection[BROKERS];
            long[] epochs = new long[BROKERS];
            AtomicInteger next = new AtomicInteger();
            Clients.together(CLIENTS, client -> {
                for (int n = next.getAndIncrement(); n < BROKERS; n = next.getAndIncrement()) {
                    connections[n] = new Connection(servers.port);
                    epochs[n] = Requests.addBroker(connections[n], Servers.CLUSTER, n + FIRST_ID,
                        listener.getLocalPort());
                }
            });

            for (int i = 0; i < kind.warmUpSeconds(); i += SECONDS) {
                beat(controller, connections, epochs, 0);
            }
            if (Bench.hasLoad("default")) {
                results.usual = beat(controller, connections, epochs, PERIOD);
                System.err.println("  " + kind + ", default: " + results.usual);
            }
            if (Bench.hasLoad("flood")) {
                results.flood = beat(controller, connections, epochs, 0);
                System.err.println("  " + kind + ", flood: " + results.flood);
            }
            if (Bench.hasLoad("idle")) {
                results.idle = fetch(controller, connections);
            }
            if (Bench.hasLoad("write")) {
                results.write = forward(controller, servers.port, connections);
            }
            close(connections);

            if (kind == Servers.Kind.KRAFTD) {
                measureFloor(servers.port, epochs);
            }
            return results;
        }
    }

    private void measureFloor(int controllerPort, long[] epochs) throws Exception {
        try (Floor server = new Floor(paths, controllerPort)) {
            Connection[] connections = new Connection[BROKERS];
            for (int n = 0; n < BROKERS; n++) {
                connections[n] = new Connection(server.port);
            }

            if (Bench.hasLoad("flood")) {
                floor.flood = beat(server.process, connections, epochs, 0);
            }
            if (Bench.hasLoad("write")) {
                floor.write = forward(server.process, server.port, connections);
            }
            close(connections);
        }
    }

    private static void close(Connection[] connections) throws IOException {
        for (Connection connection : connections) {
            connection.close();
        }
    }

    /** kraftd connects once to each broker. At a closed port, it would retry during the run. */
    private static ServerSocket listen() throws IOException {
        ServerSocket listener = new ServerSocket(0, BROKERS, InetAddress.getLoopbackAddress());
        new Thread(() -> {
            try {
                while (true) {
                    listener.accept().close();
                }
            } catch (IOException closed) {
                // The benchmark has ended.
            }
        }).start();
        return listener;
    }

    /** The responses and the CPU time in a second, after as long a warm-up. */
    private static Figures fetch(Process controller, Connection[] connections) throws Exception {
        AtomicInteger responses = new AtomicInteger();
        return whileFetching(connections, 0, responses, () -> {
            TimeUnit.SECONDS.sleep(SECONDS);
            double cpu = Usage.of(controller).cpuMs();
            responses.set(0);
            TimeUnit.SECONDS.sleep(SECONDS);
            return new Figures(responses.get() / (double) SECONDS, Double.NaN, Double.NaN,
                (Usage.of(controller).cpuMs() - cpu) * 1e3 / SECONDS);
        });
    }

    /** The time of a write in an Envelope and the CPU time for each, after as long a warm-up. */
    private static Figures forward(Process controller, int port, Connection[] connections)
            throws Exception {
        return whileFetching(connections, BROKERS / 2, new AtomicInteger(), () -> {
            try (Connection connection = new Connection(port)) {
                forwardWrites(connection);
                double cpu = Usage.of(controller).cpuMs();
                double[] took = forwardWrites(connection);
                return new Figures(Double.NaN, Stats.median(took), Double.NaN,
                    (Usage.of(controller).cpuMs() - cpu) * 1e3 / took.length);
            }
        });
    }

    /** Returns the time of each write in ms. */
    private static double[] forwardWrites(Connection connection) throws Exception {
        double[] took = new double[(int) (TimeUnit.SECONDS.toNanos(SECONDS) / WRITE_PERIOD)];
        for (int i = 0; i < took.length; i++) {
            long sent = System.nanoTime();
            Requests.forwardWrite(connection, 3 + i % 2);
            took[i] = (System.nanoTime() - sent) / 1e6;
            TimeUnit.NANOSECONDS.sleep(sent + WRITE_PERIOD - System.nanoTime());
        }
        return took;
    }

    /** All brokers follow the log during the measurement; the first {@code old} like Kafka 3.9. */
    private static Figures whileFetching(Connection[] connections, int old,
            AtomicInteger responses, Callable<Figures> measurement) throws Exception {
        var quorum = Requests.quorum(connections[0]);
        FutureTask<Figures> result = new FutureTask<>(measurement);
        Clients.together(BROKERS + 1, client -> {
            if (client == BROKERS) {
                result.run();
                return;
            }
            short version = client < old ? Requests.FETCH_OF_3_9 : Requests.FETCH_OF_4_4;
            int epoch = quorum.leaderEpoch();
            long next = quorum.highWatermark();
            for (long committed = next; !result.isDone(); responses.incrementAndGet()) {
                var fetched = Requests.fetch(connections[client], client + FIRST_ID, version, epoch,
                    new Requests.Position(next, epoch, committed), 500, 1 << 20);
                for (var batch : ((MemoryRecords) fetched.records()).batches()) {
                    next = batch.nextOffset();
                }
                committed = fetched.highWatermark();
            }
        });
        return result.get();
    }

    /** Each broker sends a heartbeat every {@code period} ns, or as soon as its client is free. */
    private static Figures beat(Process controller, Connection[] connections, long[] epochs,
            long period) throws Exception {
        int share = BROKERS / CLIENTS;
        List<List<Double>> took = new ArrayList<>();
        for (int client = 0; client < CLIENTS; client++) {
            took.add(new ArrayList<>());
        }
        double cpu = Usage.of(controller).cpuMs();
        long start = System.nanoTime();
        long end = start + TimeUnit.SECONDS.toNanos(SECONDS);
        Clients.together(CLIENTS, client -> {
            List<Double> mine = took.get(client);
            long due = start + period / BROKERS * client;
            for (int i = 0; ; i++, due += period / share) {
                long now = System.nanoTime();
                if (due > now) {
                    TimeUnit.NANOSECONDS.sleep(due - now);
                    now = System.nanoTime();
                } else if (period > 0) {
                    // The previous heartbeat delayed this one.
                    now = due;
                }
                if (System.nanoTime() >= end) {
                    return;
                }
                int broker = client * share + i % share;
                Requests.heartbeat(connections[broker], broker + FIRST_ID, epochs[broker], false);
                mine.add((System.nanoTime() - now) / 1e6);
            }
        });
        double seconds = (System.nanoTime() - start) / 1e9;
        cpu = Usage.of(controller).cpuMs() - cpu;
        double[] all = took.stream().flatMap(List::stream).mapToDouble(Double::doubleValue)
            .toArray();
        return new Figures(all.length / seconds, Stats.quantile(all, 0.5),
            Stats.quantile(all, 0.99), cpu * 1e3 / all.length);
    }
}
