package kraftd.compat;

import static kraftd.compat.ProviderRecorder.ALLOWED;
import static kraftd.compat.ProviderRecorder.JSON;
import static kraftd.compat.ProviderRecorder.quotes;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyPair;
import java.security.spec.ECGenParameterSpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.zip.GZIPOutputStream;
import javax.security.auth.callback.Callback;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

/**
 * Records how Kafka talks to an identity provider: the requests for each client setting, the
 * responses that it can read, and the proxy that the JVM selects.
 */
final class EndpointRecorder {
    private static final String PREFIX = "sasl.oauthbearer.";
    private static final String CLIENT = "client.credentials.client.id=me client.credentials.client.secret=pw";

    private final List<String> out = new ArrayList<>();
    private final Path directory = Files.createTempDirectory("endpoints");
    private final ServerSocket server = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
    private final String url = "http://127.0.0.1:" + server.getLocalPort() + "/";
    private final List<String> requests = new CopyOnWriteArrayList<>();
    private final KeyPair ec = ProviderRecorder.pair("EC", new ECGenParameterSpec("secp256r1"));
    private final String token =
        ProviderRecorder.sign(ec.getPrivate(), "ES256", "{'alg':'ES256'}", "{" + ProviderRecorder.BASE + "}");
    private volatile String response;

    private EndpointRecorder() throws Exception {}

    /** Arguments: the file to write. */
    public static void main(String[] args) throws Exception {
        EndpointRecorder recorder = new EndpointRecorder();
        new Thread(recorder::serve).start();
        try (ServerSocket server = recorder.server) {
            recorder.responses();
            recorder.settings();
            recorder.routes();
            recorder.proxied();
        }
        Files.write(Path.of(args[0]), recorder.out);
    }

    /** One body is both a key set and a response with a token. A character stands for a byte. */
    private void responses() throws Exception {
        String body = quotes("{'access_token':'" + token + "',")
            + ProviderRecorder.set(ProviderRecorder.jwk(ec, "'use':'sig'")).substring(1);
        String ok = "HTTP/1.1 200 OK\r\nConnection: close\r\n";
        String length = "Content-Length: " + body.length() + "\r\n";
        String chunks = "\r\n9;a=b\r\n" + body.substring(0, 9) + "\r\n" + Integer.toHexString(body.length() - 9) + "\r\n"
            + body.substring(9) + "\r\n0\r\n";
        ByteArrayOutputStream packed = new ByteArrayOutputStream();
        try (GZIPOutputStream gzip = new GZIPOutputStream(packed)) {
            gzip.write(body.getBytes(StandardCharsets.ISO_8859_1));
        }
        Map<String, String> all = new LinkedHashMap<>();
        all.put("with a length", ok + length + "\r\n" + body);
        all.put("without a length", ok + "\r\n" + body);
        all.put("length twice", ok + length + length + "\r\n" + body);
        all.put("HTTP 1.0", "HTTP/1.0 200 OK\r\n\r\n" + body);
        all.put("status without a text", "HTTP/1.1 200\r\n\r\n" + body);
        all.put("line feeds only", "HTTP/1.1 200 OK\nA: b\n\n" + body);
        all.put("chunks", ok + "Transfer-Encoding: chunked\r\n" + chunks + "\r\n");
        all.put("chunks and a trailer", ok + "Transfer-Encoding: Chunked\r\n" + chunks + "A: b\r\n\r\n");
        all.put("chunks and a length", ok + length + "Transfer-Encoding: chunked\r\n" + chunks + "\r\n");
        all.put("after 100 Continue", "HTTP/1.1 100 Continue\r\n\r\n" + ok + "\r\n" + body);
        all.put("folded header", ok + "Content-Security-Policy: a;\r\n b\r\n\r\n" + body);
        all.put("space in a header's name", ok + "X Frame : a\r\n\r\n" + body);
        all.put("header without a colon", ok + "nosniff\r\n\r\n" + body);
        all.put("header in Latin-1", ok + "Server: \u00fc\r\n\r\n" + body);
        all.put("150 headers", ok + "A: b\r\n".repeat(150) + "\r\n" + body);
        all.put("type HTML", ok + "Content-Type: text/html\r\n\r\n" + body);
        all.put("body in Latin-1", ok + "Content-Type: application/json;charset=ISO-8859-1\r\n\r\n{\"a\":\"\u00fc\","
            + body.substring(1));
        all.put("gzip", ok + "Content-Encoding: gzip\r\n\r\n" + packed.toString(StandardCharsets.ISO_8859_1));
        all.put("byte order mark", ok + "\r\n\u00ef\u00bb\u00bf" + body);
        all.put("text after the JSON", ok + "\r\n" + body + "\n<!-- 3 ms -->");
        all.put("cut", ok + length + "\r\n" + body.substring(0, body.length() - 9));
        all.put("other members", ok + "\r\n" + quotes("{'expires_in':'3599','not-before-policy':0,'scope':null,"
            + "'refresh_token':null,'id_token':'a.b.c',") + body.substring(1));
        for (var entry : all.entrySet()) {
            response = entry.getValue();
            // Kafka shares the keys of equal URLs.
            AuthenticateCallbackHandler validator = ProviderRecorder.validator(url + out.size());
            boolean hasKeys = !ProviderRecorder.login(validator, token).equals("rejected");
            if (validator != null) {
                validator.close();
            }
            out.add(String.join("\t", "response", entry.getKey(), JSON.writeValueAsString(response),
                String.valueOf(hasKeys), String.valueOf(retrieve(url, config(CLIENT), Map.of()))));
        }
        response = all.get("with a length");
    }

    private void settings() throws Exception {
        KeyPair rsa = ProviderRecorder.pair("RSA", null);
        file("keys.json", ProviderRecorder.set(ProviderRecorder.jwk(ec, "'kid':'ec'"), ProviderRecorder.jwk(rsa, "'kid':'rsa'")));
        file("rsa.pem", pem(rsa));
        file("ec.pem", pem(ec).replace("\n", "\r\n"));
        file("token.jwt", token + "\n");
        file("text", "text");
        file("template.json", quotes("{'header':{'kid':'rsa','alg':'none'},'payload':{'sub':'file','exp':1,'a':[1]}}"));
        String odd = "client.credentials.client.id=urn:a~*-._ client.credentials.client.secret=a+b%c/\u00e9&= scope=api://a/.default";
        String bearer = "jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever ";
        String signed = "assertion.claim.iss=me assertion.private.key.file=<dir>/";
        for (String settings : List.of(odd, odd + " header.urlencode=true", odd + " header.urlencode=TRUE",
            odd + " header.urlencode=false", odd + " header.urlencode=yes",
            CLIENT + " assertion.private.key.file=<dir>/rsa.pem assertion.claim.sub=a", CLIENT + " assertion.file=",
            CLIENT + " jwt.validator.class=org.apache.kafka.common.security.oauthbearer.ClientJwtValidator",
            CLIENT + " jwt.validator.class=org.apache.kafka.Missing",
            CLIENT + " jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
            CLIENT + " jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.FileJwtRetriever",
            "assertion.file=<dir>/token.jwt", odd + " assertion.file=<dir>/token.jwt", "assertion.file=<dir>/missing",
            "assertion.file=<dir>/text", signed + "rsa.pem assertion.file=<dir>/token.jwt", "assertion.claim.iss=me",
            signed + "rsa.pem", signed + "ec.pem assertion.algorithm=ES256", signed + "ec.pem", signed + "text",
            signed + "rsa.pem assertion.private.key.passphrase=pw", signed + "rsa.pem assertion.template.file=<dir>/text",
            odd + " " + signed + "rsa.pem assertion.claim.aud=idp assertion.claim.sub=you assertion.claim.jti.include=true"
                + " assertion.claim.exp.seconds=7 assertion.claim.nbf.seconds=0",
            signed + "rsa.pem assertion.claim.sub=you assertion.template.file=<dir>/template.json",
            bearer + CLIENT, bearer + odd + " assertion.file=<dir>/token.jwt",
            bearer + "assertion.private.key.file=<dir>/rsa.pem")) {
            request(settings, Map.of(), "");
        }
        Map<String, String> options = Map.of("clientId", "a b", "clientSecret", "c:d", "scope", "e f");
        for (String settings : List.of("header.urlencode=true", "assertion.file=<dir>/token.jwt",
            bearer + "assertion.file=<dir>/token.jwt")) {
            request(settings, options, "");
        }
        for (String list : List.of("", "<url>", "file:/a,<url>", "<url>a", "*")) {
            request(CLIENT, Map.of(), "-D" + ALLOWED + "urls=" + list);
        }
        for (String list : List.of("", "<dir>", "<dir>/rsa.pem", "<dir>/rsa.pem,<dir>/template.json", "<dir>/token.jwt")) {
            String jvm = "-D" + ALLOWED + "files=" + list;
            request("assertion.file=<dir>/token.jwt", Map.of(), jvm);
            request(signed + "rsa.pem assertion.template.file=<dir>/template.json", Map.of(), jvm);
        }
    }

    /** Every URL and file is allowed, unless `jvm` has another list. */
    private void request(String settings, Map<String, String> options, String jvm) throws Exception {
        String folder = directory.toString();
        System.setProperty(ALLOWED + "files",
            "/rsa.pem,/ec.pem,/token.jwt,/text,/template.json,/missing".replace("/", folder + "/"));
        System.setProperty(ALLOWED + "urls", url);
        properties(jvm.replace("<dir>", folder).replace("<url>", url)).forEach(System::setProperty);
        requests.clear();
        String outcome = "refused";
        if (retrieveAllowed(url, config(settings.replace("<dir>", folder)), options)) {
            outcome = header(requests.get(0), "Authorization") + "\t" + requests.get(0).split("\r\n\r\n")[1];
        }
        out.add(String.join("\t", "request", JSON.writeValueAsString(config(settings)),
            JSON.writeValueAsString(new TreeMap<>(options)), jvm, outcome));
    }

    private void routes() throws Exception {
        List<String> all = new ArrayList<>(List.of("-Dhttp.proxyHost=p", "-Dhttps.proxyHost=p -Dhttp.proxyPort=1",
            "-Dhttp.proxyHost=p -Dhttp.proxyPort=1 -Dhttps.proxyHost=q -Dhttps.proxyPort=2", "-DproxyHost=p -DproxyPort=1",
            "-DproxyHost=p -Dhttps.proxyPort=2", "-Dhttp.proxyHost=p -DproxyHost=q -DproxyPort=1",
            "-Dhttp.proxyHost= -Dhttp.proxyPort=1", "-Dhttp.proxyHost=p -Dhttp.proxyPort=x", "-DsocksProxyHost=s",
            "-DsocksProxyHost=s -Dhttps.proxyHost=p", "-DsocksProxyHost=s -Dhttp.nonProxyHosts=*.example.com"));
        for (String hosts : List.of("", "|", "*", "*.EXAMPLE.com", "idp.*|10.*", "*example*", "idp.*.com", "example.com",
            "idp.example.com,10.0.0.1", "\"idp.example.com|10.0.0.1\"", "10.0.0.0/8", "[fd00::1]")) {
            all.add("-DproxyHost=p -Dhttp.nonProxyHosts=" + hosts);
        }
        List<String> urls = List.of("http://idp.example.com", "https://IDP.example.com:8443", "https://example.com",
            "http://10.0.0.1", "https://[fd00::1]", "http://localhost", "https://127.0.0.2", "http://[::1]");
        for (String jvm : all) {
            properties(jvm).forEach(System::setProperty);
            Map<String, String> routes = new LinkedHashMap<>();
            for (String target : urls) {
                Proxy proxy = ProxySelector.getDefault().select(URI.create(target)).get(0);
                InetSocketAddress address = (InetSocketAddress) proxy.address();
                routes.put(target, proxy.type() == Proxy.Type.HTTP ? address.getHostString() + ":" + address.getPort()
                    : proxy.type().name());
            }
            properties(jvm).keySet().forEach(System::clearProperty);
            out.add("route\t" + jvm + "\t" + JSON.writeValueAsString(routes));
        }
    }

    /** The first request that a proxy receives. */
    private void proxied() throws Exception {
        Map<String, String> jvm = properties("-DproxyHost=127.0.0.1 -DproxyPort=" + server.getLocalPort());
        jvm.forEach(System::setProperty);
        response = "HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\n";
        for (String target : List.of("http://idp.invalid/a?b", "http://idp.invalid:81/a", "https://idp.invalid/a?b",
            "https://idp.invalid:8443/a")) {
            requests.clear();
            retrieve(target, config(CLIENT), Map.of());
            String request = requests.get(0);
            out.add(String.join("\t", "proxied", target, request.split(" HTTP/")[0], header(request, "Host"),
                header(request, "Authorization")));
        }
        jvm.keySet().forEach(System::clearProperty);
    }

    private boolean retrieve(String target, Map<String, String> config, Map<String, String> options) {
        System.setProperty(ALLOWED + "urls", target);
        return retrieveAllowed(target, config, options);
    }

    private boolean retrieveAllowed(String target, Map<String, String> config, Map<String, String> options) {
        config.put(PREFIX + "token.endpoint.url", target);
        config.put("sasl.login.retry.backoff.max.ms", "100");
        try {
            OAuthBearerTokenCallback callback = new OAuthBearerTokenCallback();
            ProviderRecorder.configure(new OAuthBearerLoginCallbackHandler(), config, options).handle(new Callback[] {callback});
            return callback.token().value().equals(token);
        } catch (Exception e) {
            return false;
        }
    }

    private void serve() {
        while (!server.isClosed()) {
            try (Socket socket = server.accept()) {
                InputStream input = socket.getInputStream();
                String head = "";
                while (!head.endsWith("\r\n\r\n")) {
                    int next = input.read();
                    if (next < 0) {
                        throw new IOException("no request");
                    }
                    head += (char) next;
                }
                byte[] body = input.readNBytes(Integer.parseInt("0" + header(head, "Content-Length")));
                requests.add(head + new String(body, StandardCharsets.UTF_8));
                socket.getOutputStream().write(response.getBytes(StandardCharsets.ISO_8859_1));
            } catch (IOException e) {
                // The client has closed its connection, or the recording is over.
            }
        }
    }

    private void file(String name, String text) throws Exception {
        Files.writeString(directory.resolve(name), text);
        out.add("file\t" + name + "\t" + JSON.writeValueAsString(text));
    }

    private static String pem(KeyPair pair) {
        String text = Base64.getMimeEncoder(64, new byte[] {'\n'}).encodeToString(pair.getPrivate().getEncoded());
        return "-----BEGIN PRIVATE KEY-----\n" + text + "\n-----END PRIVATE KEY-----\n";
    }

    private static String header(String request, String name) {
        Matcher found = Pattern.compile("(?m)^" + name + ": (.*)").matcher(request);
        return found.find() ? found.group(1) : "";
    }

    private static Map<String, String> config(String words) {
        return pairs(words, PREFIX);
    }

    private static Map<String, String> properties(String words) {
        return pairs(words.replaceAll("(^| )-D", "$1"), "");
    }

    private static Map<String, String> pairs(String words, String prefix) {
        Map<String, String> pairs = new TreeMap<>();
        for (String word : words.isEmpty() ? new String[0] : words.split(" ")) {
            pairs.put(prefix + word.split("=", 2)[0], word.split("=", 2)[1]);
        }
        return pairs;
    }
}
