package kraftd.bench;

import java.util.ArrayList;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/**
 * Measures how long three voters accept no write after they lose their leader.
 *
 * <p>{@code kill} (SIGKILL), {@code stop} (SIGTERM) and {@code silent} (SIGSTOP, connections stay
 * open) last from the signal to the first write that the successor accepts. {@code stop.gap} starts
 * at the last write that the old leader accepted. {@code broker} is the longest pause of a client
 * that writes through a Java broker, which must find the successor first.
 *
 * <p>Expected of kraftd: the kernel closes the connections of a killed process within 1 ms.
 * Pre-vote, vote and first batch take three round trips and three fsyncs: 10 ms. A stop adds one
 * round trip. Followers notice a silent leader when a fetch response is a few hundred milliseconds
 * overdue.
 */
final class Failover {
    private static final int ROUNDS = Integer.getInteger("rounds", 20);
    private static final String SIZES = System.getProperty("failover.scale", "").trim();
    /** Writes before each signal, to open connections and warm up the JVMs. */
    private static final int BEFORE = 200;

    private static final String[] BROKER_SETTINGS =
        System.getProperty("broker.settings", "").split(" ");

    private enum Fault {
        KILL, STOP, SILENT
    }

    private final Servers.Paths paths;

    Failover(Servers.Paths paths) {
        this.paths = paths;
    }

    /** The times of all rounds of one kind, in ms. */
    private static final class Figures {
        final Map<Fault, List<Double>> down = new EnumMap<>(Fault.class);
        final Scale.Figures broker = new Scale.Figures();
        final List<Double> gaps = new ArrayList<>();

        double[] of(Fault fault) {
            return array(down.getOrDefault(fault, List.of()));
        }

        static double[] array(List<Double> values) {
            return values.isEmpty() ? new double[] {Double.NaN}
                : values.stream().mapToDouble(Double::doubleValue).toArray();
        }
    }

    void run(List<Row> rows) throws Exception {
        for (String text : SIZES.isEmpty() ? new String[] {"0"} : SIZES.split("\\s+")) {
            int partitions = Integer.parseInt(text);
            Map<Servers.Kind, Figures> figures = new EnumMap<>(Servers.Kind.class);
            for (Servers.Kind kind : Servers.kinds()) {
                figures.put(kind, rounds(kind, partitions));
            }
            table(rows, partitions == 0 ? "failover." : "failover." + partitions / 1_000 + "k.",
                figures.getOrDefault(Servers.Kind.KRAFTD, new Figures()),
                figures.getOrDefault(Servers.Kind.JAVA, new Figures()));
        }
    }

    private Figures rounds(Servers.Kind kind, int partitions) throws Exception {
        Figures figures = new Figures();
        try (Quorum quorum = new Quorum(paths, kind, partitions,
                "broker.session.timeout.ms=3600000")) {
            quorum.startAll();
            for (Fault fault : Fault.values()) {
                // Detecting a silent leader is slow.
                int count = fault != Fault.SILENT ? ROUNDS : (ROUNDS + 1) / 2;
                for (int i = 0; i < count; i++) {
                    one(quorum, fault, figures);
                }
                System.err.printf("  %s, %d partitions, %s: %s%n", kind, partitions, fault,
                    figures.down.get(fault));
            }
            try (Servers servers = new Servers(paths, Servers.Kind.KRAFTD)) {
                int port = servers.startBroker(quorum.addresses(), BROKER_SETTINGS);
                for (int i = 0; i < ROUNDS; i++) {
                    throughBroker(quorum, port, Fault.KILL, figures);
                    throughBroker(quorum, port, Fault.STOP, figures);
                }
                System.err.println("  " + kind + ", through a broker: " + figures.broker);
            }
        }
        return figures;
    }

    private static void one(Quorum quorum, Fault fault, Figures figures) throws Exception {
        int leader;
        try (Writer writer = new Writer(quorum.ports())) {
            writer.awaitCount(BEFORE);
            leader = writer.last().node();
            long at = inject(quorum, writer, fault, leader);
            Writer.Accepted next = writer.awaitOther(leader);
            figures.down.computeIfAbsent(fault, it -> new ArrayList<>())
                .add((next.at() - at) / 1e6);
            if (fault == Fault.STOP) {
                figures.gaps.add((next.at() - writer.lastOf(leader)) / 1e6);
            }
        }
        if (fault == Fault.SILENT) {
            quorum.signal(leader, "CONT");
        } else {
            if (!quorum.process(leader).waitFor(60, TimeUnit.SECONDS)) {
                throw new IllegalStateException("node " + (leader + 1) + " does not end");
            }
            quorum.start(leader);
        }
        quorum.awaitCaughtUp();
    }

    private static void throughBroker(Quorum quorum, int port, Fault fault, Figures figures)
            throws Exception {
        int leader = quorum.leader();
        try (Writer writer = new Writer(new int[] {port})) {
            writer.awaitCount(BEFORE / 4);
            writer.longestGapMs();
            inject(quorum, writer, fault, leader);
            quorum.process(leader).waitFor();
            writer.awaitCount(writer.last().count() + 2);
            figures.broker.add(fault.name(), writer.longestGapMs());
        }
        quorum.start(leader);
        quorum.awaitCaughtUp();
    }

    /** Returns the time at which the signal was sent. */
    private static long inject(Quorum quorum, Writer writer, Fault fault, int leader) throws Exception {
        switch (fault) {
            case KILL -> {
                long at = System.nanoTime();
                quorum.process(leader).destroyForcibly();
                return at;
            }
            case STOP -> {
                long at = System.nanoTime();
                quorum.process(leader).destroy();
                return at;
            }
            default -> {
                // The writer must not block on the paused leader.
                writer.exclude(leader);
                quorum.signal(leader, "STOP");
                return System.nanoTime();
            }
        }
    }

    private static void table(List<Row> rows, String of, Figures kraftd, Figures java) {
        double[] ours = kraftd.of(Fault.KILL);
        double[] theirs = java.of(Fault.KILL);
        rows.add(row(of + "kill.p50", "10", ours, theirs, 0.5));
        rows.add(row(of + "kill.max", "", ours, theirs, 1));
        ours = kraftd.of(Fault.STOP);
        theirs = java.of(Fault.STOP);
        rows.add(row(of + "stop.p50", "10", ours, theirs, 0.5));
        rows.add(row(of + "stop.max", "", ours, theirs, 1));
        ours = Figures.array(kraftd.gaps);
        theirs = Figures.array(java.gaps);
        rows.add(row(of + "stop.gap.p50", "", ours, theirs, 0.5));
        rows.add(row(of + "stop.gap.max", "", ours, theirs, 1));
        rows.add(new Row(of + "broker.kill.p50", "ms", "", kraftd.broker.median("KILL"),
            java.broker.median("KILL")));
        rows.add(new Row(of + "broker.stop.p50", "ms", "", kraftd.broker.median("STOP"),
            java.broker.median("STOP")));
        ours = kraftd.of(Fault.SILENT);
        theirs = java.of(Fault.SILENT);
        if (!Double.isNaN(ours[0]) || !Double.isNaN(theirs[0])) {
            rows.add(row(of + "silent.p50", "500", ours, theirs, 0.5));
            rows.add(row(of + "silent.max", "", ours, theirs, 1));
        }
    }

    private static Row row(String measure, String expected, double[] kraftd, double[] java,
            double q) {
        return new Row(measure, "ms", expected, Stats.quantile(kraftd, q), Stats.quantile(java, q));
    }
}
