package kraftd.bench;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * A whole cluster returns after a power cut. Three voters with default configs have started from a
 * snapshot in which no partition has a leader. The mock brokers of {@code crowd/main.rs} then take
 * their stages: download, register, catch-up and elect.
 *
 * <p>{@code wall} is the time of all stages, until every partition has a leader. {@code cpu} is the
 * leader's, until it is quiet again. It is the sum of {@code download.cpu}, {@code catch-up.cpu}
 * and {@code elect.cpu}, which also has the registrations. {@code growth} is {@code elect.cpu} with
 * the most brokers, divided by that with the fewest. {@code download.memory} is how far the
 * downloads raise the resident memory. Each figure is that of the voter that used the most, so it
 * stays the leader's after an election.
 *
 * <p>{@code asked} is the share of the replicas whose logs kraftd has compared; the Java controller
 * compares none. {@code leader.changes} are the quorum's elections.
 *
 * <p>Expected: the downloads and the catch-up only copy bytes, once for each broker. The
 * registrations and the elections each write a record for every partition, with any number of
 * brokers.
 */
final class WholeReturn {
    private static final String[] SIZES = System.getProperty("return.scale").trim().split("\\s+");
    private static final String[] BROKERS =
        System.getProperty("return.brokers").trim().split("\\s+");
    /**
     * For each unfencing, the Java controller visits all partitions without a leader. With 300
     * brokers, that takes about 2 ms a partition, so a larger cluster would not return in time.
     */
    private static final int JAVA_SIZE_MAX = 100_000;

    /** The name, the unit and the expected value of each row. */
    private static final String[][] MEASURES = {
        {"wall", "s", ""},
        {"download.wall", "s", ""},
        {"cpu", "ms", ""},
        {"download.cpu", "ms", ""},
        {"catch-up.cpu", "ms", ""},
        {"elect.cpu", "ms", ""},
        {"peak", "MB", ""},
        {"download.memory", "MB", ""},
        {"asked", "%", "100"},
        {"unasked", "replicas", "0"},
        {"leader.changes", "elections", "0"},
    };

    private final Servers.Paths paths;

    WholeReturn(Servers.Paths paths) {
        this.paths = paths;
    }

    void run(List<Row> rows) throws Exception {
        for (String size : SIZES) {
            compare(rows, Integer.parseInt(size));
        }
    }

    private void compare(List<Row> rows, int size) throws Exception {
        String name = "return." + Scale.name(size) + ".";
        List<Row> electRows = new ArrayList<>();
        for (String brokers : BROKERS) {
            Map<String, Double> kraftd = measure(Servers.Kind.KRAFTD, size, brokers);
            Map<String, Double> java = measure(Servers.Kind.JAVA, size, brokers);
            for (String[] measure : MEASURES) {
                rows.add(new Row(name + brokers + "." + measure[0], measure[1], measure[2],
                    kraftd.getOrDefault(measure[0], Double.NaN),
                    java.getOrDefault(measure[0], Double.NaN)));
                if (measure[0].equals("elect.cpu")) {
                    electRows.add(rows.getLast());
                }
            }
        }

        if (electRows.size() > 1) {
            Row fewest = electRows.getFirst();
            Row most = electRows.getLast();
            rows.add(new Row(name + "growth", "times", "1", most.kraftd() / fewest.kraftd(),
                most.java() / fewest.java()));
        }
    }

    private Map<String, Double> measure(Servers.Kind kind, int size, String brokers)
            throws Exception {
        boolean fits = kind == Servers.Kind.KRAFTD || size <= JAVA_SIZE_MAX;
        if (!fits || !Servers.kinds().contains(kind)) {
            return Map.of();
        }
        List<String> generator = List.of("DOWN=1", "BROKERS=" + brokers);
        try (Quorum quorum = new Quorum(paths, kind, Quorum.VOTERS, size, generator)) {
            quorum.startAll();
            try (Crowd crowd = new Crowd(quorum)) {
                awaitIdleAndActive(quorum);
                Map<String, Double> figures = measureStages(quorum, crowd);
                System.err.println("  " + size + ", " + brokers + ", " + kind + ": " + figures);
                return figures;
            }
        }
    }

    /** The start of the voters is no part of the return. */
    private static void awaitIdleAndActive(Quorum quorum) throws Exception {
        Servers.await("the controller is active", quorum.process(0), 100, () -> {
            int leader = quorum.leader();
            if (leader < 0) {
                return null;
            }
            try (Connection connection = new Connection(quorum.ports()[leader])) {
                return Requests.write(connection, 2) ? true : null;
            }
        });
        for (Process voter : quorum.running()) {
            Roll.quietCpuMs(voter);
        }
    }

    private static Map<String, Double> measureStages(Quorum quorum, Crowd crowd) throws Exception {
        List<Process> voters = quorum.running();
        List<Usage> started = usages(voters);
        for (Process voter : voters) {
            Usage.resetPeak(voter);
        }

        double downloadSeconds = crowd.play("download");
        List<Usage> downloaded = usages(voters);
        double seconds = downloadSeconds + crowd.play("register");
        List<Usage> registered = usages(voters);
        seconds += crowd.play("catch-up");
        List<Usage> caughtUp = usages(voters);
        seconds += crowd.play("elect");
        // A snapshot of the new records can follow the last election.
        Roll.quietCpuMs(voters.get(Math.max(0, quorum.leader())));
        List<Usage> ended = usages(voters);

        double downloadCpu = mostCpuMs(started, downloaded);
        double catchUpCpu = mostCpuMs(registered, caughtUp);
        double electCpu = mostCpuMs(downloaded, registered) + mostCpuMs(caughtUp, ended);
        Map<String, Double> figures = new LinkedHashMap<>();
        figures.put("wall", seconds);
        figures.put("download.wall", downloadSeconds);
        figures.put("cpu", downloadCpu + catchUpCpu + electCpu);
        figures.put("download.cpu", downloadCpu);
        figures.put("catch-up.cpu", catchUpCpu);
        figures.put("elect.cpu", electCpu);

        for (int node = 0; node < voters.size(); node++) {
            double peak = Math.max(started.get(node).peakMb(), ended.get(node).peakMb());
            double added = downloaded.get(node).peakMb() - started.get(node).residentMb();
            figures.merge("peak", peak, Math::max);
            figures.merge("download.memory", added, Math::max);
        }

        figures.put("leader.changes", crowd.read("elections"));
        figures.put("downloads", crowd.read("downloads"));
        double replicas = crowd.read("replicas");
        double asked = crowd.read("asked");
        figures.put("asked", 100 * asked / replicas);
        figures.put("unasked", replicas - asked);
        return figures;
    }

    private static List<Usage> usages(List<Process> voters) throws IOException {
        List<Usage> all = new ArrayList<>();
        for (Process voter : voters) {
            all.add(Usage.of(voter));
        }
        return all;
    }

    private static double mostCpuMs(List<Usage> before, List<Usage> after) {
        double most = 0;
        for (int node = 0; node < before.size(); node++) {
            most = Math.max(most, after.get(node).cpuMs() - before.get(node).cpuMs());
        }
        return most;
    }

    /** The process of the mock brokers. Closing ends it. */
    private static final class Crowd implements AutoCloseable {
        private final Process process;
        private final BufferedReader output;
        private final PrintStream input;

        Crowd(Quorum quorum) throws IOException {
            List<String> command = new ArrayList<>(
                List.of(System.getProperty("crowd"), quorum.metadata(0).getParent().toString()));
            for (int port : quorum.ports()) {
                command.add(Integer.toString(port));
            }
            process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT)
                .start();
            output = process.inputReader();
            input = new PrintStream(process.getOutputStream(), true);
            read("ready");
        }

        /** Runs the next stage, and returns its seconds. */
        double play(String stage) throws IOException {
            input.println();
            return read(stage);
        }

        double read(String name) throws IOException {
            String line = output.readLine();
            if (line == null || !line.startsWith(name + "\t")) {
                throw new IllegalStateException("the mock brokers have failed before " + name);
            }
            return Double.parseDouble(line.substring(name.length() + 1));
        }

        @Override
        public void close() {
            process.destroy();
        }
    }
}
