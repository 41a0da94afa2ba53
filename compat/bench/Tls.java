package kraftd.bench;

import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import javax.net.SocketFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/**
 * Heartbeats, fetches and creates on an SSL listener, beside the same on a plaintext one: one
 * voter, sixteen connections.
 *
 * <p>Expected: requests and responses of some hundred bytes cost 2 us each to encrypt, so that SSL
 * takes less than a tenth of the rate.
 */
final class Tls {
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final int CONNECTIONS = 16;
    private static final String PASSWORD = "not-secret";

    private final Servers.Paths paths;
    private final AtomicInteger topics = new AtomicInteger();

    Tls(Servers.Paths paths) {
        this.paths = paths;
    }

    /** One load; rate in requests a second. */
    private record Figures(double rate, double cpuUs) {
        static final Figures NONE = new Figures(Double.NaN, Double.NaN);
    }

    /** The request that a client repeats. */
    private interface Call {
        void run(Connection connection, int client) throws Exception;
    }

    void run(List<Row> rows) throws Exception {
        Path store = store(paths);
        Map<String, Figures[]> all = new LinkedHashMap<>();
        for (boolean tls : new boolean[] {false, true}) {
            Connection.sockets = tls ? trusting(store) : SocketFactory.getDefault();
            for (Servers.Kind kind : Servers.Kind.values()) {
                one(kind, tls, store).forEach((load, figures) -> all
                    .computeIfAbsent("tls." + load + (tls ? ".ssl" : ".plaintext"),
                        name -> new Figures[] {Figures.NONE, Figures.NONE})[kind.ordinal()] = figures);
            }
        }
        Connection.sockets = SocketFactory.getDefault();
        all.forEach((name, figures) -> {
            Figures kraftd = figures[0];
            Figures java = figures[1];
            rows.add(new Row(name + ".rate", "1/s", "", kraftd.rate, java.rate));
            rows.add(new Row(name + ".cpu", "us", "", kraftd.cpuUs, java.cpuUs));
        });
    }

    private Map<String, Figures> one(Servers.Kind kind, boolean tls, Path store) throws Exception {
        Map<String, Figures> figures = new LinkedHashMap<>();
        if (!Servers.kinds().contains(kind)) {
            return figures;
        }
        List<String> lines = new ArrayList<>(List.of("broker.session.timeout.ms=3600000"));
        if (tls) {
            lines.add("listener.security.protocol.map=CONTROLLER:SSL");
            lines.addAll(settings(store));
        }
        try (Servers servers = new Servers(paths, kind, lines.toArray(String[]::new))) {
            Process controller = servers.startController();
            long[] epochs = new long[CONNECTIONS];
            int epoch;
            try (Connection connection = servers.awaitActive(controller)) {
                for (int i = 0; i < CONNECTIONS; i++) {
                    epochs[i] = Requests.addBroker(connection, Servers.CLUSTER, i + 1);
                }
                epoch = Requests.quorum(connection).leaderEpoch();
            }
            Map<String, Call> calls = new LinkedHashMap<>();
            calls.put("heartbeats", (connection, client) ->
                Requests.heartbeat(connection, client + 1, epochs[client], false));
            calls.put("fetches", (connection, client) ->
                Requests.fetch(connection, epoch, new Requests.Position(0, 0, -1), 0, 16 << 10));
            calls.put("creates", (connection, client) ->
                Requests.createTopic(connection, "topic-" + topics.getAndIncrement()));
            for (var call : calls.entrySet()) {
                for (int i = 0; i < kind.warmUpSeconds(); i += SECONDS) {
                    load(controller, servers.port, call.getValue());
                }
                Figures found = load(controller, servers.port, call.getValue());
                System.err.println("  " + kind + (tls ? " ssl " : " plaintext ") + call.getKey()
                    + ": " + found);
                figures.put(call.getKey(), found);
            }
        }
        return figures;
    }

    private static Figures load(Process controller, int port, Call call) throws Exception {
        AtomicLong count = new AtomicLong();
        double cpu = Usage.of(controller).cpuMs();
        long start = System.nanoTime();
        long end = start + TimeUnit.SECONDS.toNanos(SECONDS);
        Clients.together(CONNECTIONS, client -> {
            try (Connection connection = new Connection(port)) {
                while (System.nanoTime() < end) {
                    call.run(connection, client);
                    count.incrementAndGet();
                }
            }
        });
        double seconds = (System.nanoTime() - start) / 1e9;
        cpu = Usage.of(controller).cpuMs() - cpu;
        return new Figures(count.get() / seconds, cpu * 1e3 / count.get());
    }

    /** The settings of a controller with this key. */
    static List<String> settings(Path store) {
        return List.of("ssl.keystore.type=PKCS12", "ssl.keystore.location=" + store,
            "ssl.keystore.password=" + PASSWORD, "ssl.truststore.type=PKCS12",
            "ssl.truststore.location=" + store, "ssl.truststore.password=" + PASSWORD);
    }

    /** Creates a key store for localhost, which is also the trust store. */
    static Path store(Servers.Paths paths) throws Exception {
        Path key = paths.work().resolve("key.p12");
        Path store = paths.work().resolve("store.p12");
        if (Files.exists(store)) {
            return store;
        }
        Path certificate = paths.work().resolve("certificate.pem");
        Path log = paths.work().resolve("keytool.log");
        List<String> common = List.of("-storetype", "PKCS12", "-storepass", PASSWORD);
        keytool(log, common, "-genkeypair", "-keystore", key.toString(), "-alias", "own",
            "-keyalg", "EC", "-groupname", "secp256r1", "-dname", "CN=localhost",
            "-ext", "san=dns:localhost", "-validity", "30");
        keytool(log, common, "-exportcert", "-rfc", "-keystore", key.toString(), "-alias", "own",
            "-file", certificate.toString());
        Files.copy(key, store);
        keytool(log, common, "-importcert", "-noprompt", "-keystore", store.toString(),
            "-alias", "trusted", "-file", certificate.toString());
        return store;
    }

    private static void keytool(Path log, List<String> common, String... arguments)
            throws Exception {
        List<String> command = new ArrayList<>(List.of("keytool"));
        command.addAll(List.of(arguments));
        command.addAll(common);
        Servers.run(log, command);
    }

    static SocketFactory trusting(Path store) throws Exception {
        KeyStore trusted = KeyStore.getInstance("PKCS12");
        try (InputStream in = Files.newInputStream(store)) {
            trusted.load(in, PASSWORD.toCharArray());
        }
        var managers = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        managers.init(trusted);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, managers.getTrustManagers(), null);
        return context.getSocketFactory();
    }
}
