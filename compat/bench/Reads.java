package kraftd.bench;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;

/**
 * Kafka's Admin client writes through one of three real brokers, and reads at once: at the same
 * broker, or at a second one. There are three voters. The next write follows as soon as a read has
 * shown the last one. Then the client only writes, while the third broker is frozen or far away.
 *
 * <p>Expected: kraftd's response waits for one round trip to the brokers and a few milliseconds, so
 * almost no read misses. Java's controller lets each batch linger for 25 ms instead.
 */
final class Reads {
    /** Each round has 14 reads: of each kind of write, at both brokers. */
    private static final int ROUNDS = 72;
    private static final int WARM_UP_ROUNDS = 15;
    private static final int BUSY_LOOPS = 2;
    private static final int ROUND_TRIP_MS = 50;
    /** Less than a broker's session, so that the frozen broker stays unfenced. */
    private static final int WRITING_SECONDS = 5;

    private static final List<String> AUTHORIZER = List.of("super.users=User:ANONYMOUS",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");

    private final Servers.Paths paths;
    /** For each measure, its unit and the figure of each kind of controller. */
    private final Map<String, Figures> measures = new LinkedHashMap<>();
    private Servers.Kind kind;
    /** Makes the names and values of the writes unique. */
    private int serial;

    private record Figures(String unit, double[] byKind) {}

    Reads(Servers.Paths paths) {
        this.paths = paths;
    }

    void run(List<Row> rows) throws Exception {
        for (Servers.Kind next : Servers.kinds()) {
            kind = next;
            try (Quorum quorum = new Quorum(paths, kind, 0, String.join("\n", AUTHORIZER))) {
                quorum.startAll();
                measure(quorum);
            }
        }
        measures.forEach((name, figures) -> rows.add(
            new Row("reads." + name, figures.unit, "", figures.byKind[0], figures.byKind[1])));
    }

    private void measure(Quorum quorum) throws Exception {
        int[] clientPorts = {Servers.freePort(), Servers.freePort()};
        List<JavaBroker> brokers = new ArrayList<>();
        for (int index = 0; index < 3; index++) {
            brokers.add(quorum.formatBroker(20 + index, settings(index, clientPorts)));
            quorum.start(brokers.get(index));
        }
        for (JavaBroker broker : brokers) {
            broker.awaitStarted();
        }

        try (Admin first = admin(clientPorts[0]); Admin second = admin(clientPorts[1])) {
            writeAndRead("cold", WARM_UP_ROUNDS, first, second);
            writeAndRead("idle", ROUNDS, first, second);
            besideBusyLoops(first, second);

            String topic = "rates";
            awaitVisible(AdminWrites.createTopic(first, topic), first);
            write("healthy", first, topic);

            JavaBroker third = brokers.get(2);
            third.signal("STOP");
            write("frozen", first, topic);
            third.signal("CONT");

            third.stop();
            try (SlowLink link = new SlowLink(quorum.ports(), ROUND_TRIP_MS)) {
                // The broker learns the controllers' addresses from the log, so only its name
                // service can send it through the link.
                Path hosts = Files.createTempFile(paths.work(), "hosts", ".txt");
                Files.writeString(hosts, SlowLink.ADDRESS + " localhost\n");
                quorum.start(third, "-Djdk.net.hosts.file=" + hosts);
                third.awaitStarted();
                write("distant", first, topic);
            }
        }
    }

    /**
     * The Admin client chooses any broker for a request. So all brokers advertise the first one's
     * address for the listener FIRST, and the second one's for SECOND.
     */
    private static List<String> settings(int index, int[] clientPorts) {
        String format = "PLAINTEXT://127.0.0.1:%d,FIRST://127.0.0.1:%d,SECOND://127.0.0.1:%d";
        int own = Servers.freePort();
        int first = index == 0 ? clientPorts[0] : Servers.freePort();
        int second = index == 1 ? clientPorts[1] : Servers.freePort();

        List<String> settings = new ArrayList<>(AUTHORIZER);
        settings.add("listeners=" + format.formatted(own, first, second));
        settings.add(
            "advertised.listeners=" + format.formatted(own, clientPorts[0], clientPorts[1]));
        settings.add("listener.security.protocol.map="
            + "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,FIRST:PLAINTEXT,SECOND:PLAINTEXT");
        return settings;
    }

    private static Admin admin(int port) {
        return Admin.create(Map.of("bootstrap.servers", "127.0.0.1:" + port));
    }

    private void besideBusyLoops(Admin first, Admin second) throws Exception {
        List<Process> loops = new ArrayList<>();
        try {
            for (int i = 0; i < BUSY_LOOPS; i++) {
                loops.add(new ProcessBuilder("sh", "-c", "while :; do :; done").start());
            }
            writeAndRead("busy", ROUNDS, first, second);
        } finally {
            loops.forEach(Process::destroyForcibly);
        }
    }

    /** Measures the share of the reads that miss their write, and the time of a write. */
    private void writeAndRead(String situation, int rounds, Admin first, Admin second)
            throws Exception {
        List<Double> took = new ArrayList<>();
        Map<String, Integer> misses = new LinkedHashMap<>();
        for (int round = 0; round < rounds; round++) {
            for (Admin reader : List.of(first, second)) {
                String name = "name-" + serial++;
                for (AdminWrites.Kind write : AdminWrites.KINDS) {
                    long sent = System.nanoTime();
                    AdminWrites.Read read = write.write().run(first, name);
                    took.add((System.nanoTime() - sent) / 1e6);

                    if (!AdminWrites.isVisible(read, reader)) {
                        String place = reader == first ? " at the same" : " at another";
                        misses.merge(write.name() + place, 1, Integer::sum);
                        awaitVisible(read, reader);
                    }
                }
            }
        }

        System.err.println("  " + kind + ", " + situation + ", misses by broker: " + misses);
        int missed = misses.values().stream().mapToInt(Integer::intValue).sum();
        note(situation + ".missed", "%", 100.0 * missed / took.size());
        note(situation + ".write.p50", "ms", median(took));
    }

    /** Measures the time and the rate of changes of a config, one after the other. */
    private void write(String situation, Admin admin, String topic) throws Exception {
        List<Double> took = new ArrayList<>();
        long start = System.nanoTime();
        while (System.nanoTime() - start < TimeUnit.SECONDS.toNanos(WRITING_SECONDS)) {
            long sent = System.nanoTime();
            AdminWrites.setRetention(admin, topic, 7_000_000 + serial++);
            took.add((System.nanoTime() - sent) / 1e6);
        }

        double seconds = (System.nanoTime() - start) / 1e9;
        note(situation + ".write.p50", "ms", median(took));
        note(situation + ".write.rate", "writes/s", took.size() / seconds);
    }

    private static void awaitVisible(AdminWrites.Read read, Admin reader) throws Exception {
        long end = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
        while (!AdminWrites.isVisible(read, reader)) {
            if (System.nanoTime() > end) {
                throw new IllegalStateException("a write has not reached the broker in a minute");
            }
            TimeUnit.MILLISECONDS.sleep(1);
        }
    }

    private static double median(List<Double> values) {
        return Stats.median(values.stream().mapToDouble(Double::doubleValue).toArray());
    }

    private void note(String measure, String unit, double value) {
        measures.putIfAbsent(measure, new Figures(unit, new double[] {Double.NaN, Double.NaN}));
        measures.get(measure).byKind[kind.ordinal()] = value;
    }
}
