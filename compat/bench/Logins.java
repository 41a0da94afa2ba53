package kraftd.bench;

import java.io.IOException;
import java.io.OutputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import javax.net.SocketFactory;

/**
 * Heartbeats while a thousand clients stop in the middle of a TLS handshake and a thousand others send
 * their login byte by byte, on another listener of the same controller.
 *
 * <p>Expected: such a client costs some kilobytes and no thread, so that heartbeats take as long as
 * without them.
 */
final class Logins {
    private static final int CLIENTS = 1_000;
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    /** The start of a TLS record that never ends: type, version, length. */
    private static final byte[] HALF_OPEN = {22, 3, 1, 2, 0};

    private final Servers.Paths paths;

    Logins(Servers.Paths paths) {
        this.paths = paths;
    }

    /** Without and with the other clients. */
    private record Figures(double quiet, double busy, double quietMb, double busyMb) {
        static final Figures NONE = new Figures(Double.NaN, Double.NaN, Double.NaN, Double.NaN);
    }

    void run(List<Row> rows) throws Exception {
        Path store = Tls.store(paths);
        Figures kraftd = one(Servers.Kind.KRAFTD, store);
        Figures java = one(Servers.Kind.JAVA, store);
        rows.add(new Row("logins.none.heartbeat.p99", "ms", "", kraftd.quiet, java.quiet));
        rows.add(new Row("logins.2000.heartbeat.p99", "ms", "", kraftd.busy, java.busy));
        rows.add(new Row("logins.none.memory", "MB", "", kraftd.quietMb, java.quietMb));
        rows.add(new Row("logins.2000.memory", "MB", "", kraftd.busyMb, java.busyMb));
    }

    private Figures one(Servers.Kind kind, Path store) throws Exception {
        if (!Servers.kinds().contains(kind)) {
            return Figures.NONE;
        }
        int port = Servers.freePort();
        List<String> lines = new ArrayList<>(Tls.settings(store));
        lines.addAll(List.of("broker.session.timeout.ms=3600000",
            "listeners=CONTROLLER://localhost:{port},LOGINS://localhost:" + port,
            "controller.listener.names=CONTROLLER,LOGINS",
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,LOGINS:SASL_SSL",
            "sasl.enabled.mechanisms=PLAIN",
            "listener.name.logins.plain.sasl.jaas.config="
                + "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";"));
        try (Servers servers = new Servers(paths, kind, lines.toArray(String[]::new))) {
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller)) {
                long epoch = Requests.addBroker(connection, Servers.CLUSTER, 1);
                // Warm up the JVMs.
                heartbeats(connection, epoch);
                double quiet = heartbeats(connection, epoch);
                double quietMb = Usage.of(controller).residentMb();
                List<Socket> sockets = new ArrayList<>();
                try {
                    open(port, Tls.trusting(store), sockets);
                    Thread slow = new Thread(() -> trickle(sockets), "slow");
                    slow.start();
                    double busy = heartbeats(connection, epoch);
                    double busyMb = Usage.of(controller).residentMb();
                    slow.interrupt();
                    slow.join();
                    Figures figures = new Figures(quiet, busy, quietMb, busyMb);
                    System.err.println("  " + kind + ": " + figures);
                    return figures;
                } finally {
                    for (Socket socket : sockets) {
                        socket.close();
                    }
                }
            }
        }
    }

    private static double heartbeats(Connection connection, long epoch) throws Exception {
        List<Double> took = new ArrayList<>();
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(SECONDS);
        while (System.nanoTime() < end) {
            long start = System.nanoTime();
            Requests.heartbeat(connection, 1, epoch, false);
            took.add((System.nanoTime() - start) / 1e6);
            TimeUnit.MILLISECONDS.sleep(2);
        }
        return Stats.quantile(took.stream().mapToDouble(Double::doubleValue).toArray(), 0.99);
    }

    /** Opens the slow logins, then the half-open handshakes. */
    private static void open(int port, SocketFactory tls, List<Socket> sockets) throws IOException {
        for (int i = 0; i < CLIENTS; i++) {
            Socket socket = tls.createSocket("localhost", port);
            sockets.add(socket);
            socket.getOutputStream().write(request(17, 1, "PLAIN".getBytes(StandardCharsets.UTF_8)));
        }
        for (int i = 0; i < CLIENTS; i++) {
            Socket socket = new Socket("localhost", port);
            sockets.add(socket);
            socket.getOutputStream().write(HALF_OPEN);
        }
    }

    /** Sends one byte of each login per second. */
    private static void trickle(List<Socket> sockets) {
        byte[] login = request(36, 0, new byte[400]);
        try {
            for (byte next : login) {
                for (Socket socket : sockets.subList(0, CLIENTS)) {
                    try {
                        OutputStream out = socket.getOutputStream();
                        out.write(next);
                    } catch (IOException e) {
                        // The controller closed it.
                    }
                }
                TimeUnit.SECONDS.sleep(1);
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    /** A frame with the old header and one value, after a length of two or four bytes. */
    private static byte[] request(int key, int version, byte[] value) {
        int prefix = key == 17 ? 2 : 4;
        int length = 10 + prefix + value.length;
        ByteBuffer frame = ByteBuffer.allocate(4 + length).putInt(length).putShort((short) key)
            .putShort((short) version).putInt(1).putShort((short) -1);
        return (prefix == 2 ? frame.putShort((short) value.length) : frame.putInt(value.length))
            .put(value).array();
    }
}
