package kraftd.bench;

import java.io.BufferedReader;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * Sends DescribeQuorum to a controller fifty times a second. Like the fetch of a voter, that
 * needs the controller's thread and no commit. It runs in a JVM of its own, so that the garbage
 * collections of the benchmark do not count as waits.
 */
final class SmallRequests {
    private static final long PAUSE_MS = 20;
    private static final int WARM_UP_REQUESTS = 2_000;

    /** In ms. */
    record Waits(double p99, double worst) {}

    private final Process process;
    private final BufferedReader output;

    /** Returns when the measurement has begun. */
    SmallRequests(int port) throws IOException {
        process = new ProcessBuilder("java", "-Xmx64m", "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            "-Dlog4j2.configurationFile=" + System.getProperty("log4j2.configurationFile"),
            SmallRequests.class.getName(), Integer.toString(port))
            .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        output = process.inputReader();
        output.readLine();
    }

    Waits stop() throws IOException {
        process.getOutputStream().close();
        String[] figures = output.readLine().split(" ");
        return new Waits(Double.parseDouble(figures[0]), Double.parseDouble(figures[1]));
    }

    /** Measures until its input ends. */
    public static void main(String[] args) throws Exception {
        Thread input = new Thread(() -> {
            try {
                System.in.readAllBytes();
            } catch (IOException closed) {
                // The benchmark has ended.
            }
        });
        input.setDaemon(true);
        input.start();

        List<Double> waits = new ArrayList<>();
        try (Connection connection = new Connection(Integer.parseInt(args[0]))) {
            for (int i = 0; i < WARM_UP_REQUESTS; i++) {
                Requests.quorum(connection);
            }
            System.gc();
            System.out.println("measuring");

            while (input.isAlive()) {
                long sent = System.nanoTime();
                Requests.quorum(connection);
                waits.add((System.nanoTime() - sent) / 1e6);
                TimeUnit.MILLISECONDS.sleep(PAUSE_MS);
            }
        }

        double[] all = waits.stream().mapToDouble(Double::doubleValue).toArray();
        System.out.println(Stats.quantile(all, 0.99) + " " + Stats.quantile(all, 1));
    }
}
