package tls;

import java.io.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.*;
import javax.net.ssl.*;

/**
 * Prints what the trust manager of this JDK, which Kafka uses, says about chains. It needs no jar:
 * `java Judge.java STORE HOST ADDRESS`, with any key store whose password is "secret".
 *
 * <p>The first line of the output is the release of the JDK. A line of the input has a chain and the
 * trusted certificates, in base64. Its answer has + or - for the peer as a client, as the server
 * HOST and as the server ADDRESS; the principal as a JSON string; and the first reason to refuse.
 *
 * <p>A trust manager needs an engine in a handshake. Three handshakes wait in their check of the
 * peer while all chains are judged, which is far cheaper than a handshake for each.
 */
public final class Judge extends X509ExtendedTrustManager {
    private static final char[] PASSWORD = "secret".toCharArray();
    private final CertificateFactory factory = CertificateFactory.getInstance("X.509");
    private final SSLContext context = SSLContext.getInstance("TLS");
    private final List<SSLEngine> engines = new ArrayList<>();
    private final List<String> types = new ArrayList<>();
    private final String[] hosts;

    private Judge(String store, String... hosts) throws Exception {
        this.hosts = hosts;
        KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(KeyStore.getInstance(new File(store), PASSWORD), PASSWORD);
        context.init(keys.getKeyManagers(), new TrustManager[] {this}, null);
    }

    public static void main(String[] arguments) throws Exception {
        new Judge(arguments[0], arguments[1], arguments[1], arguments[2]).shake();
    }

    private void shake() throws IOException {
        SSLEngine server = context.createSSLEngine();
        server.setUseClientMode(false);
        server.setNeedClientAuth(true);
        SSLEngine client = context.createSSLEngine(hosts[engines.size()], 9093);
        client.setUseClientMode(true);
        SSLParameters parameters = client.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("https");
        client.setSSLParameters(parameters);
        client.beginHandshake();
        ByteBuffer[] sent = {ByteBuffer.allocate(1 << 16), ByteBuffer.allocate(1 << 16)};
        for (int step = 0; step < 100; step++) {
            SSLEngine engine = step % 2 == 0 ? server : client;
            ByteBuffer received = sent[1 - step % 2];
            switch (engine.getHandshakeStatus()) {
                case NEED_TASK -> engine.getDelegatedTask().run();
                case NEED_WRAP -> engine.wrap(ByteBuffer.allocate(0), sent[step % 2]);
                default -> {
                    engine.unwrap(received.flip(), ByteBuffer.allocate(1 << 15));
                    received.compact();
                }
            }
        }
        throw new IOException("The handshake checked no certificate");
    }

    /** Keeps a handshake waiting. The first is that of a server, the others those of clients. */
    private void suspend(String type, SSLEngine engine) throws CertificateException {
        if (engine.getUseClientMode() == engines.isEmpty()) {
            return;
        }
        engines.add(engine);
        types.add(type);
        try {
            if (engines.size() < hosts.length) {
                shake();
            }
            var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            var out = new PrintWriter(System.out);
            out.println(Runtime.version().feature());
            in.lines().forEach(line -> out.println(judge(line.split("\t"))));
            out.flush();
            System.exit(0);
        } catch (IOException e) {
            throw new CertificateException(e);
        }
    }

    /** As in a handshake, which also ignores bytes after the certificate. */
    private X509Certificate parse(String text) throws CertificateException {
        var bytes = new ByteArrayInputStream(Base64.getDecoder().decode(text));
        return (X509Certificate) factory.generateCertificate(bytes);
    }

    private String judge(String[] columns) {
        char[] verdicts = {'-', '-', '-'};
        List<Exception> reasons = new ArrayList<>();
        String principal = "";
        try {
            String[] texts = columns[0].split(" ");
            X509Certificate[] chain = new X509Certificate[texts.length];
            for (int at = 0; at < chain.length; at++) {
                chain[at] = parse(texts[at]);
                principal = chain[0].getSubjectX500Principal().getName();
            }
            X509ExtendedTrustManager trust = trust(columns[1].split(" "));
            for (int at = 0; at < verdicts.length; at++) {
                try {
                    if (at == 0) {
                        trust.checkClientTrusted(chain, types.get(at), engines.get(at));
                    } else {
                        trust.checkServerTrusted(chain, types.get(at), engines.get(at));
                    }
                    verdicts[at] = '+';
                } catch (CertificateException | RuntimeException e) {
                    reasons.add(e);
                }
            }
        } catch (Exception e) {
            reasons.add(e);
        }
        String reason = json(reasons.isEmpty() ? "" : reasons.get(0).toString());
        return String.join("\t", new String(verdicts), json(principal), reason);
    }

    private X509ExtendedTrustManager trust(String[] texts) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        for (String text : texts) {
            store.setCertificateEntry("ca" + store.size(), parse(text));
        }
        TrustManagerFactory managers = TrustManagerFactory.getInstance("PKIX");
        managers.init(store);
        return (X509ExtendedTrustManager) managers.getTrustManagers()[0];
    }

    private static String json(String text) {
        StringBuilder out = new StringBuilder("\"");
        for (char letter : text.toCharArray()) {
            boolean isPlain = letter >= ' ' && letter <= '~' && letter != '"' && letter != '\\';
            out.append(isPlain ? String.valueOf(letter) : String.format("\\u%04x", (int) letter));
        }
        return out + "\"";
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type, SSLEngine engine)
            throws CertificateException {
        suspend(type, engine);
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type, SSLEngine engine)
            throws CertificateException {
        suspend(type, engine);
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type, Socket socket) {
        throw new UnsupportedOperationException();
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type, Socket socket) {
        throw new UnsupportedOperationException();
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type) {
        throw new UnsupportedOperationException();
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type) {
        throw new UnsupportedOperationException();
    }

    @Override
    public X509Certificate[] getAcceptedIssuers() {
        return new X509Certificate[0];
    }
}
