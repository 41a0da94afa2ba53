package kraftd.bench;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** Sends the heartbeats of the generated brokers in turn, at a fixed rate, on one connection. */
final class Heartbeats implements AutoCloseable {
    /** The generator's brokers; the epoch of each is its id. */
    static final int FIRST = 101;
    private static final int BROKERS = 30;
    /** The last broker, which benchmarks silence and fence. */
    static final int FENCED = FIRST + BROKERS - 1;

    /** Send time and latency of a heartbeat, in ns. */
    private record Beat(long at, long took) {}

    private final List<Beat> beats = new ArrayList<>();
    /** The live brokers, each with the time of its last heartbeat. */
    private final Map<Integer, Long> alive = new ConcurrentHashMap<>();
    private final int brokers;
    /** Between two heartbeats, in ns. */
    private final long pause;
    private final Connection connection;
    private final Thread thread = new Thread(this::run, "heartbeats");
    private volatile boolean stop;
    private volatile Exception failure;

    Heartbeats(int port) throws IOException {
        this(port, BROKERS);
    }

    Heartbeats(int port, int brokers) throws IOException {
        this(port, brokers, TimeUnit.MILLISECONDS.toNanos(2));
    }

    Heartbeats(int port, int brokers, long pause) throws IOException {
        this.brokers = brokers;
        this.pause = pause;
        connection = new Connection(port);
        for (int broker = FIRST; broker < FIRST + brokers; broker++) {
            alive.put(broker, 0L);
        }
        thread.start();
    }

    /** Stops a broker's heartbeats. Returns the time of its last one. */
    synchronized long silence(int broker) {
        return alive.remove(broker);
    }

    private void run() {
        try {
            for (int i = 0; !stop; i++) {
                int broker = FIRST + i % brokers;
                if (!note(broker)) {
                    continue;
                }
                long start = System.nanoTime();
                Requests.heartbeat(connection, broker, broker, false);
                long took = System.nanoTime() - start;
                synchronized (beats) {
                    beats.add(new Beat(start, took));
                }
                TimeUnit.NANOSECONDS.sleep(pause - Math.min(took, pause));
            }
        } catch (IOException | InterruptedException | RuntimeException e) {
            failure = e;
        }
    }

    private synchronized boolean note(int broker) {
        return alive.replace(broker, System.nanoTime()) != null;
    }

    /**
     * The latencies in ms of the heartbeats sent or due in an interval. Corrects for coordinated
     * omission: a slow heartbeat also counts for each one that it delayed.
     */
    double[] between(long from, long to) {
        if (failure != null) {
            throw new IllegalStateException("the heartbeats ended", failure);
        }
        List<Double> found = new ArrayList<>();
        synchronized (beats) {
            for (Beat beat : beats) {
                long at = beat.at();
                for (long took = beat.took(); took > 0; took -= pause, at += pause) {
                    if (at >= from && at < to) {
                        found.add(took / 1e6);
                    }
                }
            }
        }
        if (found.isEmpty()) {
            return new double[] {Double.NaN};
        }
        return found.stream().mapToDouble(Double::doubleValue).toArray();
    }

    @Override
    public void close() throws Exception {
        stop = true;
        thread.join();
        connection.close();
    }
}
