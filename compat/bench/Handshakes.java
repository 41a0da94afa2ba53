package kraftd.bench;

import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import javax.net.SocketFactory;
import javax.net.ssl.SSLSocket;
import org.apache.kafka.common.message.AlterUserScramCredentialsRequestData;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslAuthenticateResponseData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.security.scram.internals.ScramFormatter;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.common.security.scram.internals.ScramMessages;

/**
 * New connections to kraftd: full TLS handshakes, and SCRAM logins without TLS. The clients share
 * the cores and need more time than the controller, so {@code per-core} divides by the controller's
 * CPU time. The clients derive their key only once.
 *
 * <p>Expected: 0.2 ms for the key exchange and the signature of a handshake, and 0.05 ms for each
 * of the four requests of a login.
 */
final class Handshakes {
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final int CLIENTS = 8;
    private static final ScramMechanism MECHANISM = ScramMechanism.SCRAM_SHA_512;
    private static final int ITERATIONS = 4096;
    private static final String USER = "bench";

    private final Servers.Paths paths;

    Handshakes(Servers.Paths paths) {
        this.paths = paths;
    }

    private interface Attempt {
        void run() throws Exception;
    }

    void run(List<Row> rows) throws Exception {
        Path store = Tls.store(paths);
        int tlsPort = Servers.freePort();
        int saslPort = Servers.freePort();
        List<String> lines = new ArrayList<>(Tls.settings(store));
        lines.addAll(List.of("controller.listener.names=CONTROLLER,TLS,SASL",
            "listeners=CONTROLLER://localhost:{port},TLS://localhost:" + tlsPort
                + ",SASL://localhost:" + saslPort,
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,TLS:SSL,SASL:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=" + MECHANISM.mechanismName(),
            "listener.name.sasl.scram-sha-512.sasl.jaas.config="
                + "org.apache.kafka.common.security.scram.ScramLoginModule required;"));
        try (Servers servers = new Servers(paths, Servers.Kind.KRAFTD, lines.toArray(String[]::new))) {
            Process controller = servers.startController();
            byte[] salt = "salt of the benchmark".getBytes(StandardCharsets.UTF_8);
            byte[] key = new ScramFormatter(MECHANISM).saltedPassword("not-secret", salt, ITERATIONS);
            try (Connection connection = servers.awaitActive(controller)) {
                var user = new AlterUserScramCredentialsRequestData.ScramCredentialUpsertion()
                    .setName(USER).setMechanism(MECHANISM.type()).setIterations(ITERATIONS)
                    .setSalt(salt).setSaltedPassword(key);
                connection.call(new AlterUserScramCredentialsRequestData().setUpsertions(List.of(user)));
            }
            SocketFactory tls = Tls.trusting(store);
            measure(rows, "tls", controller, () -> shakeHands(tls, tlsPort));
            measure(rows, "scram", controller, () -> logIn(saslPort, key));
        }
    }

    /** The client reads no session ticket, so it cannot resume a session. */
    private static void shakeHands(SocketFactory tls, int port) throws Exception {
        try (SSLSocket socket = (SSLSocket) tls.createSocket("localhost", port)) {
            socket.setTcpNoDelay(true);
            socket.startHandshake();
            socket.getSession().invalidate();
        }
    }

    private static void logIn(int port, byte[] key) throws Exception {
        ScramFormatter scram = new ScramFormatter(MECHANISM);
        try (Connection connection = new Connection(port)) {
            connection.call(new SaslHandshakeRequestData().setMechanism(MECHANISM.mechanismName()));
            var first = new ScramMessages.ClientFirstMessage(
                ScramFormatter.toBytes("n,,n=" + USER + ",r=" + scram.secureRandomString()));
            var challenge = new ScramMessages.ServerFirstMessage(exchange(connection, first.toBytes()));
            var last = new ScramMessages.ClientFinalMessage(ScramFormatter.toBytes("n,,"), challenge.nonce());
            last.proof(scram.clientProof(key, first, challenge, last));
            exchange(connection, last.toBytes());
        }
    }

    private static byte[] exchange(Connection connection, byte[] token) throws Exception {
        var response = (SaslAuthenticateResponseData)
            connection.call(new SaslAuthenticateRequestData().setAuthBytes(token));
        if (response.errorCode() != 0) {
            throw new IllegalStateException("the login failed: " + response.errorMessage());
        }
        return response.authBytes();
    }

    private static void measure(List<Row> rows, String name, Process controller, Attempt attempt)
            throws Exception {
        // The first round warms up the clients.
        repeat(attempt);
        double before = Usage.of(controller).cpuMs();
        double count = repeat(attempt);
        double cpuSeconds = (Usage.of(controller).cpuMs() - before) / 1e3;
        String of = "handshakes." + name;
        rows.add(new Row(of + ".rate", "1/s", "", count / SECONDS, Double.NaN));
        rows.add(new Row(of + ".per-core", "1/s", "5000", count / cpuSeconds, Double.NaN));
    }

    private static long repeat(Attempt attempt) throws Exception {
        AtomicLong count = new AtomicLong();
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(SECONDS);
        Clients.together(CLIENTS, client -> {
            while (System.nanoTime() < end) {
                attempt.run();
                count.incrementAndGet();
            }
        });
        return count.get();
    }
}
