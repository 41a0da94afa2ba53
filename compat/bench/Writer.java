package kraftd.bench;

import java.io.IOException;
import java.util.concurrent.TimeUnit;

/** Writes configurations without a pause. After a failure it tries the next node at once. */
final class Writer implements AutoCloseable {
    private static final int TIMEOUT_MS = 30_000;

    /** An accepted write: the node, the time of its response, and the number of writes so far. */
    record Accepted(int node, long at, int count) {}

    private final int[] ports;
    private final Connection[] connections;
    private final Thread thread = new Thread(this::run, "writer");
    private final long[] lastOf;
    private Accepted last = new Accepted(-1, 0, 0);
    private long longestGap;
    private volatile boolean stop;
    private volatile int frozen = -1;
    private volatile int inFlightTo = -1;

    Writer(int[] ports) {
        this.ports = ports;
        connections = new Connection[ports.length];
        lastOf = new long[ports.length];
        thread.start();
    }

    /** Stops sending to a node, and waits for a request in flight to it. */
    void exclude(int node) {
        frozen = node;
        while (inFlightTo == node) {
            Thread.onSpinWait();
        }
    }

    private void run() {
        int node = 0;
        for (int value = 0; !stop; value++) {
            inFlightTo = node;
            boolean isAccepted = node != frozen && write(node, 1 + value % 7);
            inFlightTo = -1;
            if (isAccepted) {
                recordWrite(node);
            } else {
                node = (node + 1) % ports.length;
            }
        }
    }

    private boolean write(int node, int value) {
        try {
            if (connections[node] == null) {
                connections[node] = new Connection(ports[node], TIMEOUT_MS);
            }
            return Requests.write(connections[node], value);
        } catch (IOException e) {
            drop(node);
            return false;
        }
    }

    private void drop(int node) {
        Connection connection = connections[node];
        connections[node] = null;
        try {
            if (connection != null) {
                connection.close();
            }
        } catch (IOException e) {
            // The connection is discarded anyway.
        }
    }

    private synchronized void recordWrite(int node) {
        long now = System.nanoTime();
        longestGap = Math.max(longestGap, now - last.at());
        last = new Accepted(node, now, last.count() + 1);
        lastOf[node] = last.at();
        notifyAll();
    }

    synchronized Accepted last() {
        return last;
    }

    /** The longest time in ms between two accepted writes since the last call. */
    synchronized double longestGapMs() {
        double ms = longestGap / 1e6;
        longestGap = 0;
        return ms;
    }

    /** When this node accepted its last write. */
    synchronized long lastOf(int node) {
        return lastOf[node];
    }

    /** Waits until the client has written this often. */
    synchronized void awaitCount(int count) throws InterruptedException {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(60);
        while (last.count() < count) {
            waitUntil(end);
        }
    }

    /** Waits for the first write that another node accepts. */
    synchronized Accepted awaitOther(int node) throws InterruptedException {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(60);
        while (last.node() == node) {
            waitUntil(end);
        }
        return last;
    }

    private void waitUntil(long end) throws InterruptedException {
        long left = end - System.nanoTime();
        if (left <= 0) {
            throw new IllegalStateException("no node accepted a write for 60 s");
        }
        TimeUnit.NANOSECONDS.timedWait(this, left);
    }

    @Override
    public void close() throws InterruptedException {
        stop = true;
        thread.join();
        for (int node = 0; node < connections.length; node++) {
            drop(node);
        }
    }
}
