package tls;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.util.*;
import javax.net.ssl.SSLEngine;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.network.ConnectionMode;
import org.apache.kafka.common.security.ssl.SslFactory;

/**
 * Generates chains and stores, and records whether a handshake of Kafka's SslFactory works with
 * each. The argument is the folder of the tables.
 */
public final class TlsRecorder {
    private final Path temporary = Files.createTempDirectory("tls");
    private final Map<String, Integer> numbers = new LinkedHashMap<>();
    private final StringBuilder chains = new StringBuilder(
        "# case\tkey\tchain\ttrusted\thost\tJava about this server\tJava about this client\n");
    private final StringBuilder stores = new StringBuilder(
        "# case\tuse\ttype\tpassword\tkey password\tJava\tfile in base64\n");
    final Cert root = Cert.ca("Root").ids(null).self();
    final Cert issuing = Cert.ca("Issuing").ids(root).by(root);
    final Cert node = Cert.leaf().ids(issuing).by(issuing);
    private final Map<String, String> usualKeys = keys(List.of(node, issuing));
    private final Map<String, String> usualTrust = trust(List.of(root));

    private TlsRecorder() throws Exception {}

    public static void main(String[] arguments) throws Exception {
        TlsRecorder recorder = new TlsRecorder();
        new Chains(recorder).all();
        new Stores(recorder).all();
        Path folder = Files.createDirectories(Path.of(arguments[0]));
        StringBuilder parts = new StringBuilder("# number\tkey or certificate in base64\n");
        recorder.numbers.forEach((text, number) -> parts.append(number + "\t" + text + "\n"));
        Files.writeString(folder.resolve("parts.tsv"), parts);
        Files.writeString(folder.resolve("chains.tsv"), recorder.chains);
        Files.writeString(folder.resolve("stores.tsv"), recorder.stores);
        try (var files = Files.list(recorder.temporary)) {
            files.forEach(it -> it.toFile().delete());
        }
        Files.delete(recorder.temporary);
    }

    String file(byte[] bytes) throws IOException {
        return Files.write(Files.createTempFile(temporary, "", ""), bytes).toString();
    }

    static byte[] bytes(KeyStore store, String password) throws Exception {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        store.store(out, password == null ? null : password.toCharArray());
        return out.toByteArray();
    }

    /** JKS, because it keeps a chain in any order. */
    private Map<String, String> keys(List<Cert> chain) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        Certificate[] all = Cert.parsed(chain);
        store.setKeyEntry("node", chain.get(0).key.getPrivate(), "secret".toCharArray(), all);
        String path = file(bytes(store, "secret"));
        return Map.of("ssl.keystore.location", path, "ssl.keystore.password", "secret");
    }

    private Map<String, String> trust(List<Cert> trusted) {
        String text = String.join("", trusted.stream().map(Cert::pem).toList());
        return Map.of("ssl.truststore.type", "PEM", "ssl.truststore.certificates", text);
    }

    private String number(byte[] der) {
        String text = Base64.getEncoder().encodeToString(der);
        return numbers.computeIfAbsent(text, it -> numbers.size()).toString();
    }

    private String numbers(List<Cert> all) {
        return String.join(" ", all.stream().map(it -> number(it.der)).toList());
    }

    /** Records a peer that sends `chain` to a node that trusts `trusted`, in both roles. */
    void chain(String name, String host, List<Cert> trusted, List<Cert> chain) {
        String[] verdicts = new String[2];
        try {
            verdicts[0] = handshake(keys(chain), Map.of(), Map.of(), trust(trusted), host);
            verdicts[1] = handshake(usualKeys, trust(trusted), keys(chain), usualTrust, Cert.HOST);
        } catch (Exception e) {
            Arrays.fill(verdicts, reason(e));
        }
        String key = number(chain.get(0).key.getPrivate().getEncoded());
        chains.append(String.join("\t", name, key, numbers(chain), numbers(trusted), host,
            verdicts[0], verdicts[1])).append('\n');
    }

    /** Records a `keystore` or `truststore` with the usual certificates. "-" is no password. */
    void store(String name, String use, String type, String password, String keyPassword,
            byte[] bytes) throws Exception {
        Map<String, String> texts = new HashMap<>(Map.of("ssl." + use + ".type", type,
            "ssl." + use + ".location", file(bytes), "ssl." + use + ".password", password,
            "ssl.key.password", keyPassword));
        texts.values().removeIf("-"::equals);
        String verdict = use.equals("keystore")
            ? handshake(texts, Map.of(), Map.of(), usualTrust, Cert.HOST)
            : handshake(usualKeys, Map.of(), Map.of(), texts, Cert.HOST);
        stores.append(String.join("\t", name, use, type, password, keyPassword, verdict,
            Base64.getEncoder().encodeToString(bytes))).append('\n');
    }

    private static Map<String, Object> settings(Map<String, String> keys,
            Map<String, String> trust) {
        Map<String, Object> texts = new HashMap<>(keys);
        texts.putAll(trust);
        texts.put("ssl.client.auth", trust.isEmpty() ? "none" : "required");
        ConfigDef definition = new ConfigDef().withClientSslSupport()
            .define("ssl.client.auth", ConfigDef.Type.STRING, ConfigDef.Importance.LOW, "");
        return new HashMap<>(new AbstractConfig(definition, texts, false).values());
    }

    /** "ok", or the first failure. A server with a trust store requires a client certificate. */
    private String handshake(Map<String, String> serverKeys, Map<String, String> serverTrust,
            Map<String, String> clientKeys, Map<String, String> clientTrust, String host) {
        try (SslFactory servers = new SslFactory(ConnectionMode.SERVER);
                SslFactory clients = new SslFactory(ConnectionMode.CLIENT)) {
            servers.configure(settings(serverKeys, serverTrust));
            clients.configure(settings(clientKeys, clientTrust));
            SSLEngine[] engines = {
                servers.createSslEngine("127.0.0.1", 9093), clients.createSslEngine(host, 9093)};
            ByteBuffer[] sent = {ByteBuffer.allocate(1 << 16), ByteBuffer.allocate(1 << 16)};
            engines[1].beginHandshake();
            for (int step = 0; step < 100; step++) {
                advance(engines[step % 2], sent[1 - step % 2], sent[step % 2]);
            }
            boolean isDone = Arrays.stream(engines).allMatch(it -> it.getSession().isValid());
            return isDone ? "ok" : "the handshake does not end";
        } catch (Exception e) {
            return reason(e).replaceAll(temporary + "/\\d+", "FILE");
        }
    }

    private static void advance(SSLEngine engine, ByteBuffer received, ByteBuffer sent)
            throws IOException {
        switch (engine.getHandshakeStatus()) {
            case NEED_TASK -> engine.getDelegatedTask().run();
            case NEED_WRAP -> engine.wrap(ByteBuffer.allocate(0), sent);
            default -> {
                engine.unwrap(received.flip(), ByteBuffer.allocate(1 << 15));
                received.compact();
            }
        }
    }

    private static String reason(Throwable error) {
        while (error.getCause() != null) {
            error = error.getCause();
        }
        return String.valueOf(error.getMessage()).lines().findFirst().orElse("");
    }
}
