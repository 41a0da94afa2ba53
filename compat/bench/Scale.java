package kraftd.bench;

import static java.nio.file.StandardOpenOption.CREATE_NEW;
import static java.nio.file.StandardOpenOption.WRITE;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.EnumMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/**
 * Large clusters: both controllers on copies of one generated directory, in turn.
 *
 * <p>Each run starts a controller, writes the first record, sends heartbeats of 30 brokers,
 * triggers a snapshot (a large topic exceeds {@code
 * metadata.log.max.record.bytes.between.snapshots}) and fences a broker. A figure is the median of
 * the runs. The start is kraftd's first on that directory, so it includes the search for unknown
 * tagged fields, which decodes the checkpoint once more.
 *
 * <p>Expected at a million partitions (134 MB): decoding the checkpoint alone is the row {@code
 * bare}; the image adds two lookups of lists and one row for each partition, some memory accesses
 * or 0.3 us, and the checksums once more at recovery: bare + 0.4 s in all. Memory after it: 64
 * bytes a partition and 10 MB for everything else; at the peak 2 MB of file windows more. A
 * snapshot: its floor is to write and fsync as many bytes at once, the row {@code snapshot.floor}.
 * Encoding takes 0.4 us for each partition, while the disk works. A heartbeat waits for at most
 * a megabyte of the snapshot, if the log is fsynced meanwhile. Fencing scans a million rows (10 ms)
 * and writes 100,000 changes of about 40 bytes, 1 us each.
 */
final class Scale {
    private static final String[] SIZES =
        System.getProperty("scale", "10000 100000 1000000").trim().split("\\s+");
    /** Java's controller needs 3 GB for a million partitions. */
    static final int BIG = 500_000;
    /** Bytes of records after which a snapshot is due: more than the generated log has. */
    private static final int SNAPSHOT_BYTES = 150_000;
    /** Enough partitions to exceed {@link #SNAPSHOT_BYTES}. */
    private static final int SNAPSHOT_PARTITIONS = 2_000;
    private static final int IDLE_SECONDS = 3;

    private final Servers.Paths paths;
    private final int repeats;

    Scale(Servers.Paths paths, int repeats) {
        this.paths = paths;
        this.repeats = repeats;
    }

    /** The results of all runs of one kind of controller at one size. */
    static final class Figures {
        private final Map<String, List<Double>> runs = new LinkedHashMap<>();

        synchronized void add(String measure, double value) {
            runs.computeIfAbsent(measure, it -> new ArrayList<>()).add(value);
        }

        @Override
        public String toString() {
            return runs.toString();
        }

        double median(String measure) {
            List<Double> values = runs.get(measure);
            return values == null ? Double.NaN
                : Stats.median(values.stream().mapToDouble(Double::doubleValue).toArray());
        }
    }

    void run(List<Row> rows) throws Exception {
        for (String text : SIZES) {
            int size = Integer.parseInt(text);
            Map<Servers.Kind, Figures> figures = new EnumMap<>(Servers.Kind.class);
            double bytes;
            try (Servers template = new Servers(paths, Servers.Kind.KRAFTD)) {
                template.fill(size);
                bytes = Files.size(newest(template.metadata())) / 1e6;
                for (int i = 0; i < repeats; i++) {
                    for (Servers.Kind kind : Servers.kinds()) {
                        System.err.printf("  %d partitions, run %d of %d: %s%n", size, i + 1,
                            repeats, kind);
                        Figures found = figures.computeIfAbsent(kind, it -> new Figures());
                        one(template, kind, size, found);
                        if (kind == Servers.Kind.KRAFTD) {
                            bare(paths, template, found);
                            snapshotFloor(template, found);
                        }
                        System.err.println("    " + found.runs);
                    }
                }
            }
            table(rows, size, bytes, figures.getOrDefault(Servers.Kind.KRAFTD, new Figures()),
                figures.getOrDefault(Servers.Kind.JAVA, new Figures()));
        }
    }

    private void one(Servers template, Servers.Kind kind, int size, Figures figures)
            throws Exception {
        List<String> more = List.of("broker.session.timeout.ms=3600000",
            "metadata.log.max.record.bytes.between.snapshots=" + SNAPSHOT_BYTES);
        try (Servers servers = new Servers(template, kind, size < BIG ? "1g" : "4g", more)) {
            long start = System.nanoTime();
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller)) {
                figures.add("wall", (System.nanoTime() - start) / 1e6);
                figures.add("cpu", Usage.of(controller).cpuMs());
                TimeUnit.SECONDS.sleep(2);
                Usage usage = Usage.of(controller);
                figures.add("peak", usage.peakMb());
                figures.add("after", usage.residentMb());
                try (Heartbeats heartbeats = new Heartbeats(servers.port)) {
                    heartbeats.silence(Heartbeats.FENCED);
                    double idle = idle(heartbeats);
                    figures.add("idle.p99", idle);
                    snapshot(servers, controller, connection, heartbeats, idle, figures);
                    fence(controller, connection, heartbeats, figures);
                }
                figures.add("peak.all", Usage.of(controller).peakMb());
            }
        }
    }

    private static double idle(Heartbeats heartbeats) throws Exception {
        // Warm up the JVMs.
        TimeUnit.SECONDS.sleep(IDLE_SECONDS);
        long from = System.nanoTime();
        TimeUnit.SECONDS.sleep(IDLE_SECONDS);
        return Stats.quantile(heartbeats.between(from, System.nanoTime()), 0.99);
    }

    private static void snapshot(Servers servers, Process controller, Connection connection,
            Heartbeats heartbeats, double idle, Figures figures) throws Exception {
        Path dir = servers.metadata();
        Path before = newest(dir);
        Requests.createTopic(connection, "large", SNAPSHOT_PARTITIONS, 3);
        Servers.await("a snapshot begins", controller, 1,
            () -> count(dir, ".part") > 0 || !newest(dir).equals(before) ? true : null);
        double cpu = Usage.wholeMs(controller);
        long from = System.nanoTime();
        Servers.await("a snapshot is written", controller, 1,
            () -> newest(dir).equals(before) ? null : true);
        long to = System.nanoTime();
        figures.add("snapshot.cpu", Usage.wholeMs(controller) - cpu);
        figures.add("snapshot.wall", (to - from) / 1e6);
        double busy = Stats.quantile(heartbeats.between(from, to), 0.99);
        figures.add("busy.p99", busy);
        figures.add("busy/idle", busy / idle);
    }

    /** A broker requests to be fenced, and so loses its leaderships and leaves all ISRs. */
    private static void fence(Process controller, Connection connection, Heartbeats heartbeats,
            Figures figures) throws Exception {
        TimeUnit.SECONDS.sleep(1);
        double cpu = Usage.wholeMs(controller);
        long from = System.nanoTime();
        Servers.await("the broker is fenced", controller, 1, () -> Boolean.TRUE.equals(
            Requests.heartbeat(connection, Heartbeats.FENCED, Heartbeats.FENCED, true))
            ? true : null);
        long to = System.nanoTime();
        // Once the next write is committed, so are all records of the fencing.
        Servers.await("writes go on", controller, 5,
            () -> Requests.write(connection, 3) ? true : null);
        figures.add("fence.wall", (System.nanoTime() - from) / 1e6);
        figures.add("fence.cpu", Usage.wholeMs(controller) - cpu);
        figures.add("fence.worst", Stats.quantile(heartbeats.between(from, to + 1), 1));
    }

    /** Measures reading, checksumming and decoding the checkpoint, without building an image. */
    static void bare(Servers.Paths paths, Servers servers, Figures figures) throws Exception {
        Process process = new ProcessBuilder(paths.generate().toString(), "read",
            newest(servers.metadata()).toString()).redirectErrorStream(true).start();
        try (BufferedReader out =
                new BufferedReader(new InputStreamReader(process.getInputStream()))) {
            for (String line = out.readLine(); line != null; line = out.readLine()) {
                String[] words = line.split("\t");
                if (words[0].equals("decode")) {
                    figures.add("bare", Double.parseDouble(words[1]));
                }
            }
        }
        process.waitFor();
    }

    /** Measures writing the bytes of the checkpoint from memory to its disk, with one fsync. */
    private static void snapshotFloor(Servers servers, Figures figures) throws IOException {
        Path copy = servers.metadata().resolveSibling("floor");
        try (FileChannel in = FileChannel.open(newest(servers.metadata()));
                FileChannel out = FileChannel.open(copy, CREATE_NEW, WRITE)) {
            ByteBuffer bytes = in.map(FileChannel.MapMode.READ_ONLY, 0, in.size()).load();
            long from = System.nanoTime();
            while (bytes.hasRemaining()) {
                out.write(bytes);
            }
            out.force(true);
            figures.add("snapshot.floor", (System.nanoTime() - from) / 1e6);
        } finally {
            Files.deleteIfExists(copy);
        }
    }

    private static void table(List<Row> rows, int size, double bytes, Figures kraftd,
            Figures java) {
        double millions = size / 1e6;
        String of = "scale." + name(size) + ".";
        Object[][] lines = {
            {"bare", "ms", number(300 * millions)},
            {"cpu", "ms", number(15 + 700 * millions)},
            {"wall", "ms", "cpu + fsyncs"},
            {"peak", "MB", number(12 + 66 * millions)},
            {"after", "MB", number(10 + 64 * millions)},
            {"snapshot.floor", "ms", ""},
            {"snapshot.cpu", "ms", number(500 * millions)},
            {"snapshot.wall", "ms", "cpu or floor"},
            {"idle.p99", "ms", ""},
            {"busy.p99", "ms", "2 x idle"},
            {"busy/idle", "times", "2"},
            {"fence.cpu", "ms", number(200 * millions)},
            {"fence.wall", "ms", "cpu + fsyncs"},
            {"fence.worst", "ms", "fence.wall"},
            {"peak.all", "MB", ""},
        };
        rows.add(new Row(of + "checkpoint", "MB", number(134 * millions), bytes, bytes));
        for (Object[] line : lines) {
            String measure = (String) line[0];
            rows.add(new Row(of + measure, (String) line[1], (String) line[2],
                kraftd.median(measure), java.median(measure)));
        }
        rows.add(new Row(of + "wall / bare", "times", "3",
            kraftd.median("wall") / kraftd.median("bare"), Double.NaN));
        rows.add(new Row(of + "snapshot.wall / floor", "times", "2",
            kraftd.median("snapshot.wall") / kraftd.median("snapshot.floor"), Double.NaN));
        // With linear growth, this figure is equal for all sizes.
        rows.add(new Row(of + "cpu / partition", "us", "0.7", kraftd.median("cpu") / size * 1e3,
            java.median("cpu") / size * 1e3));
    }

    private static String number(double value) {
        return Long.toString(Math.round(value));
    }

    /** A size as it appears in row names. */
    static String name(int size) {
        return size >= 1_000_000 ? size / 1_000_000 + "M" : size / 1_000 + "k";
    }

    private static Path newest(Path dir) throws IOException {
        try (Stream<Path> all = Files.list(dir)) {
            return all.filter(path -> path.toString().endsWith(".checkpoint"))
                .max(java.util.Comparator.naturalOrder()).orElseThrow();
        }
    }

    private static long count(Path dir, String end) throws IOException {
        try (Stream<Path> all = Files.list(dir)) {
            return all.filter(path -> path.toString().endsWith(end)).count();
        }
    }
}
