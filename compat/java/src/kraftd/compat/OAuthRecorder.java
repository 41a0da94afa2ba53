package kraftd.compat;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Pattern;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.auth.SaslExtensionsCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.internals.OAuthBearerSaslServer;
import org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler;
import org.jose4j.jwa.AlgorithmConstraints;
import org.jose4j.jwk.EcJwkGenerator;
import org.jose4j.jwk.JsonWebKey;
import org.jose4j.jwk.OctJwkGenerator;
import org.jose4j.jwk.OkpJwkGenerator;
import org.jose4j.jwk.PublicJsonWebKey;
import org.jose4j.jwk.RsaJwkGenerator;
import org.jose4j.jws.JsonWebSignature;
import org.jose4j.keys.EllipticCurves;

/**
 * Records which OAUTHBEARER tokens, first messages and settings Kafka accepts. The format is
 * described in fixtures/README.md. Each run makes new keys; only the public ones are written.
 */
public final class OAuthRecorder {
    private static final String URL = "sasl.oauthbearer.jwks.endpoint.url";
    private static final String GOOD = "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":@3600}";
    private static final ObjectMapper JSON = new ObjectMapper();

    private final List<String> out = new ArrayList<>();
    private final Map<String, JsonWebKey> keys = new LinkedHashMap<>();
    private String keysUrl;
    private AuthenticateCallbackHandler handler;

    private OAuthRecorder() {}

    /** Arguments: the file to write. Two more recorders write theirs beside it. */
    public static void main(String[] args) throws Exception {
        OAuthRecorder recorder = new OAuthRecorder();
        recorder.unsecured();
        recorder.messages();
        recorder.signed();
        recorder.starts();
        recorder.logins();
        recorder.retrievals();
        Path file = Path.of(args[0]);
        Files.createDirectories(file.getParent());
        Files.write(file, recorder.out);
        ProviderRecorder.main(new String[] {file.resolveSibling("providers.tsv").toString()});
        EndpointRecorder.main(new String[] {file.resolveSibling("endpoints.tsv").toString()});
        // A validator that failed to start keeps its thread.
        System.exit(0);
    }

    private void unsecured() throws Exception {
        validator(false, Map.of(), Map.of());
        plain("valid", GOOD);
        plain("without iat", "{\"sub\":\"ann\",\"exp\":@3600}");
        plain("without exp", "{\"sub\":\"ann\",\"iat\":@-10}");
        plain("without sub", "{\"iat\":@-10,\"exp\":@3600}");
        plain("blank sub", "{\"sub\":\" \",\"exp\":@3600}");
        plain("sub with blanks around", "{\"sub\":\" ann \",\"exp\":@3600}");
        plain("sub is a number", "{\"sub\":7,\"exp\":@3600}");
        plain("sub is null", "{\"sub\":null,\"exp\":@3600}");
        plain("sub is true", "{\"sub\":true,\"exp\":@3600}");
        plain("sub is an object", "{\"sub\":{},\"exp\":@3600}");
        plain("sub is a list", "{\"sub\":[\"ann\"],\"exp\":@3600}");
        plain("sub twice", "{\"sub\":\"ann\",\"sub\":\"bob\",\"exp\":@3600}");
        plain("sub not ASCII", "{\"sub\":\"J\u00fcrgen\",\"exp\":@3600}");
        plain("expired", "{\"sub\":\"ann\",\"exp\":@-2}");
        plain("exp with a fraction", "{\"sub\":\"ann\",\"exp\":@3600.1256}");
        plain("exp is text", "{\"sub\":\"ann\",\"exp\":\"@3600\"}");
        plain("exp is null", "{\"sub\":\"ann\",\"exp\":null}");
        plain("exp is huge", "{\"sub\":\"ann\",\"exp\":1e300}");
        plain("exp is a large integer", "{\"sub\":\"ann\",\"exp\":99999999999999999999999}");
        plain("iat in the future", "{\"sub\":\"ann\",\"iat\":@5,\"exp\":@3600}");
        plain("iat is text", "{\"sub\":\"ann\",\"iat\":\"x\",\"exp\":@3600}");
        plain("nbf in the future", "{\"sub\":\"ann\",\"nbf\":@600,\"exp\":@3600}");
        plain("scope is a number", "{\"sub\":\"ann\",\"scope\":7,\"exp\":@3600}");
        plain("scope is a list", "{\"sub\":\"ann\",\"scope\":[\"a\",7,\"a\"],\"exp\":@3600}");
        plain("claims are a list", "[1]");
        plain("claims are no JSON", "ann");
        plain("claims are followed by text", "{\"sub\":\"ann\",\"exp\":@3600} x");
        plain("claims are empty", "");
        plain("claims outside the Latin alphabet",
            "{\"sub\":\"ann\",\"exp\":@3600,\"x\":\"\u00ff\u00fe???>>>~~~\u65e5\"}");
        String body = encode(at(GOOD, now()));
        token("alg NONE", encode("{\"alg\":\"NONE\"}") + "." + body + ".");
        token("alg HS256 without signature", encode("{\"alg\":\"HS256\"}") + "." + body + ".");
        token("without alg", encode("{}") + "." + body + ".");
        token("with a signature", encode("{\"alg\":\"none\"}") + "." + body + ".AAAA");
        token("without the last dot", encode("{\"alg\":\"none\"}") + "." + body);
        token("two dots at the end", encode("{\"alg\":\"none\"}") + "." + body + "..");
        token("one part", "abc");
        token("dots only", "..");
        token("not base64", "a." + body + ".");

        validator(false, Map.of(), Map.of("unsecuredValidatorAllowableClockSkewMs", "5000"));
        plain("expired within the skew", "{\"sub\":\"ann\",\"exp\":@-2}");
        plain("expired outside the skew", "{\"sub\":\"ann\",\"exp\":@-7}");
        plain("iat within the skew", "{\"sub\":\"ann\",\"iat\":@3,\"exp\":@3600}");
        plain("exp before iat", "{\"sub\":\"ann\",\"iat\":@3,\"exp\":@2}");
        plain("exp equals iat", "{\"sub\":\"ann\",\"iat\":@3,\"exp\":@3}");

        validator(false, Map.of(), Map.of("unsecuredValidatorPrincipalClaimName", " email ",
            "unsecuredValidatorScopeClaimName", "scp", "unsecuredValidatorRequiredScope", " kafka  log "));
        plain("all required scopes", "{\"email\":\"a@b\",\"scp\":[\"log\",\" kafka \"],\"exp\":@3600}");
        plain("one scope missing", "{\"email\":\"a@b\",\"scp\":[\"log\"],\"exp\":@3600}");
        plain("scopes in one text", "{\"email\":\"a@b\",\"scp\":\"kafka log\",\"exp\":@3600}");
        plain("scope in another claim", "{\"email\":\"a@b\",\"scope\":[\"kafka\",\"log\"],\"exp\":@3600}");
        plain("without the claim of the principal", "{\"sub\":\"ann\",\"scp\":[\"log\",\"kafka\"],\"exp\":@3600}");

        validator(false, Map.of(), Map.of("unsecuredValidatorAllowableClockSkewMs", "x"));
        plain("skew is no number", GOOD);
        validator(false, Map.of(), Map.of("unsecuredValidatorAllowableClockSkewMs", "-1"));
        plain("skew is negative", GOOD);
        validator(false, Map.of(), Map.of("unsecuredValidatorRequiredScope", "a,b"));
        plain("required scope with a comma", "{\"sub\":\"ann\",\"scope\":[\"a,b\"],\"exp\":@3600}");
    }

    private void messages() throws Exception {
        validator(false, Map.of(), Map.of());
        String token = encode("{\"alg\":\"none\"}") + "." + encode(at(GOOD, now())) + ".";
        String a = "\u0001";
        message("plain", "n,," + a + "auth=Bearer " + token + a + a);
        message("scheme in capitals", "n,," + a + "auth=BEARER   " + token + a + a);
        message("other scheme", "n,," + a + "auth=Basic " + token + a + a);
        message("authzid of the token", "n,a=ann," + a + "auth=Bearer " + token + a + a);
        message("other authzid", "n,a=bob," + a + "auth=Bearer " + token + a + a);
        message("escaped authzid", "n,a=a=2Cb," + a + "auth=Bearer " + token + a + a);
        message("authzid with a wrong escape", "n,a=a=2Db," + a + "auth=Bearer " + token + a + a);
        message("empty authzid", "n,a=," + a + "auth=Bearer " + token + a + a);
        message("extensions", "n,," + a + "auth=Bearer " + token + a + "host=x y" + a + "port=1" + a + a);
        message("extension before the token", "n,," + a + "port=1" + a + "auth=Bearer " + token + a + a);
        message("extension twice", "n,," + a + "auth=Bearer " + token + a + "x=1" + a + "x=2" + a + a);
        message("extension with a digit", "n,," + a + "auth=Bearer " + token + a + "x1=1" + a + a);
        message("extension with = in its value", "n,," + a + "auth=Bearer " + token + a + "x=a=b" + a + a);
        message("extension without value", "n,," + a + "auth=Bearer " + token + a + "x=" + a + a);
        message("extension of a line end", "n,," + a + "auth=Bearer " + token + a + "x=\r\n\t" + a + a);
        message("extension not ASCII", "n,," + a + "auth=Bearer " + token + a + "x=\u00e9" + a + a);
        message("auth twice, last is valid", "n,," + a + "auth=Bearer x" + a + "auth=Bearer " + token + a + a);
        message("auth twice, first is valid", "n,," + a + "auth=Bearer " + token + a + "auth=Bearer x" + a + a);
        message("without auth", "n,," + a + "x=1" + a + a);
        message("nothing", "n,," + a + a);
        message("one ^A at the end", "n,," + a + "auth=Bearer " + token + a);
        message("text after the end", "n,," + a + "auth=Bearer " + token + a + a + "x");
        message("y in front", "y,," + a + "auth=Bearer " + token + a + a);
        message("p in front", "p=x,," + a + "auth=Bearer " + token + a + a);
        message("old form with commas", "n,,auth=Bearer " + token);
        message("space after the token", "n,," + a + "auth=Bearer " + token + " " + a + a);
        message("tab before the token", "n,," + a + "auth=Bearer\t" + token + a + a);
        message("token with =", "n,," + a + "auth=Bearer " + token + "=" + a + a);
        message("scheme without token", "n,," + a + "auth=Bearer" + a + a);
        message("key in capitals", "n,," + a + "AUTH=Bearer " + token + a + a);
        message("empty", "");
        message("^A", a);
        message("invalid token", "n,," + a + "auth=Bearer abc" + a + a);
        message("invalid token, then ^A", "n,," + a + "auth=Bearer abc" + a + a, a);
        message("invalid token, then a valid one", "n,," + a + "auth=Bearer abc" + a + a,
            "n,," + a + "auth=Bearer " + token + a + a);
        message("invalid token, then nothing", "n,," + a + "auth=Bearer abc" + a + a, "");
        message("invalid token, another, then ^A", "n,," + a + "auth=Bearer abc" + a + a,
            "n,," + a + "auth=Bearer x" + a + a, a);
        validator(false, Map.of(), Map.of("unsecuredValidatorRequiredScope", "kafka log"));
        message("scope is missing, then ^A", "n,," + a + "auth=Bearer " + token + a + a, a);
    }

    private void signed() throws Exception {
        makeKeys();
        Map<String, Object> config = new TreeMap<>(Map.of(URL, keysUrl,
            "sasl.oauthbearer.expected.audience", "kafka,other",
            "sasl.oauthbearer.expected.issuer", "https://issuer"));
        validator(true, config, Map.of());
        String good = "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":@3600,\"aud\":\"kafka\",\"iss\":\"https://issuer\"";
        for (String key : keys.keySet()) {
            for (String algorithm : List.of("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256",
                "ES384", "ES512", "EdDSA", "HS256", "HS512", "ES256K")) {
                if (fits(key, algorithm)) {
                    signed(key + " " + algorithm, key, key, algorithm, good + "}");
                }
            }
        }
        signed("no kid, first key", "rsa", null, "RS256", good + "}");
        signed("no kid, second key", "rsa2", null, "RS256", good + "}");
        signed("no kid, only key of its curve", "p384", null, "ES384", good + "}");
        signed("unknown kid", "rsa", "unknown", "RS256", good + "}");
        signed("kid of another key", "rsa", "rsa2", "RS256", good + "}");
        signed("kid of another type", "rsa", "p256", "RS256", good + "}");
        claims(good);
        String[] parts = sign("rsa", "rsa", "RS256", at(good + "}", now())).split("\\.");
        token("other claims under the signature", parts[0] + "." + encode(at("{\"sub\":\"bob\",\"iat\":@-10,"
            + "\"exp\":@3600,\"aud\":\"kafka\",\"iss\":\"https://issuer\"}", now())) + "." + parts[2]);
        token("signature cut", parts[0] + "." + parts[1] + "." + parts[2].substring(0, 100));
        token("without signature", parts[0] + "." + parts[1] + ".");
        token("alg none", encode("{\"alg\":\"none\",\"kid\":\"rsa\"}") + "." + parts[1] + ".");
        token("alg none with signature", encode("{\"alg\":\"none\",\"kid\":\"rsa\"}") + "." + parts[1] + ".AAAA");
        token("HS256 with a public key", encode("{\"alg\":\"HS256\",\"kid\":\"rsa\"}") + "." + parts[1] + "." + parts[2]);
        token("five parts", String.join(".", parts) + ".a.b");

        config.put("sasl.oauthbearer.sub.claim.name", "email");
        config.put("sasl.oauthbearer.scope.claim.name", "scp");
        config.put("sasl.oauthbearer.clock.skew.seconds", "0");
        config.remove("sasl.oauthbearer.expected.audience");
        config.remove("sasl.oauthbearer.expected.issuer");
        config.put("sasl.oauthbearer.allow.unverified.audience", "true");
        config.put("sasl.oauthbearer.allow.unverified.issuer", "true");
        validator(true, config, Map.of());
        String bare = "\"iat\":@-10,\"exp\":@3600";
        valid("principal in email", "{\"email\":\"a@b\"," + bare + "}");
        valid("principal in sub", "{\"sub\":\"ann\"," + bare + "}");
        valid("scope twice in scp", "{\"email\":\"a@b\",\"scp\":[\"a\",\"a\"]," + bare + "}");
        valid("any aud and iss", "{\"email\":\"a@b\",\"aud\":\"x\",\"iss\":\"y\"," + bare + "}");
        valid("aud and iss are numbers", "{\"email\":\"a@b\",\"aud\":1,\"iss\":2," + bare + "}");
        valid("exp is now, no skew", "{\"email\":\"a@b\",\"iat\":@-10,\"exp\":@0}");
        valid("exp in a second, no skew", "{\"email\":\"a@b\",\"iat\":@-10,\"exp\":@1}");
        valid("nbf is now, no skew", "{\"email\":\"a@b\",\"nbf\":@0," + bare + "}");
        valid("nbf in a second, no skew", "{\"email\":\"a@b\",\"nbf\":@1," + bare + "}");
    }

    private void claims(String good) throws Exception {
        String rest = ",\"aud\":\"kafka\",\"iss\":\"https://issuer\"}";
        valid("without exp", "{\"sub\":\"ann\",\"iat\":@-10" + rest);
        valid("without iat", "{\"sub\":\"ann\",\"exp\":@3600" + rest);
        valid("without sub", "{\"iat\":@-10,\"exp\":@3600" + rest);
        valid("blank sub", "{\"sub\":\" \",\"iat\":@-10,\"exp\":@3600" + rest);
        valid("sub with blanks around", "{\"sub\":\" ann \",\"iat\":@-10,\"exp\":@3600" + rest);
        valid("sub is a number", "{\"sub\":7,\"iat\":@-10,\"exp\":@3600" + rest);
        valid("sub is null", "{\"sub\":null,\"iat\":@-10,\"exp\":@3600" + rest);
        valid("sub twice", "{\"sub\":\"ann\",\"sub\":\"bob\",\"iat\":@-10,\"exp\":@3600" + rest);
        valid("sub not ASCII", "{\"sub\":\"J\u00fcrgen\",\"iat\":@-10,\"exp\":@3600" + rest);
        valid("expired within the skew", "{\"sub\":\"ann\",\"iat\":@-100,\"exp\":@-29" + rest);
        valid("expired at the skew", "{\"sub\":\"ann\",\"iat\":@-100,\"exp\":@-30" + rest);
        valid("iat in the future", "{\"sub\":\"ann\",\"iat\":@600,\"exp\":@3600" + rest);
        valid("exp before iat", "{\"sub\":\"ann\",\"iat\":@20,\"exp\":@10" + rest);
        valid("exp equals iat", "{\"sub\":\"ann\",\"iat\":@20,\"exp\":@20" + rest);
        valid("exp with a fraction", "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":@3600.9" + rest);
        valid("exp is text", "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":\"@3600\"" + rest);
        valid("exp is huge", "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":1e300" + rest);
        valid("exp is a large integer", "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":99999999999999999999999" + rest);
        valid("exp overflows in milliseconds", "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":9223372036854775807" + rest);
        valid("iat is text", "{\"sub\":\"ann\",\"iat\":\"x\",\"exp\":@3600" + rest);
        valid("iat is negative", "{\"sub\":\"ann\",\"iat\":-5,\"exp\":@3600" + rest);
        valid("nbf within the skew", good + ",\"nbf\":@30}");
        valid("nbf outside the skew", good + ",\"nbf\":@31}");
        valid("nbf after exp", good + ",\"nbf\":@3601}");
        valid("nbf is text", good + ",\"nbf\":\"x\"}");
        valid("scope in one text", good + ",\"scope\":\"a b\"}");
        valid("scope is blank", good + ",\"scope\":\" \"}");
        valid("scope is an empty list", good + ",\"scope\":[]}");
        valid("scope twice", good + ",\"scope\":[\"a\",\" a \"]}");
        valid("scope with an empty one", good + ",\"scope\":[\"a\",\"\"]}");
        valid("scope with null", good + ",\"scope\":[null]}");
        valid("scope with a number", good + ",\"scope\":[7]}");
        valid("scope is a number", good + ",\"scope\":7}");
        valid("scope is an object", good + ",\"scope\":{}}");
        valid("jti is a number", good + ",\"jti\":7}");
        String start = "{\"sub\":\"ann\",\"iat\":@-10,\"exp\":@3600";
        valid("without aud", start + ",\"iss\":\"https://issuer\"}");
        valid("other aud", start + ",\"aud\":\"x\",\"iss\":\"https://issuer\"}");
        valid("second aud", start + ",\"aud\":\"other\",\"iss\":\"https://issuer\"}");
        valid("list of aud with one that fits", start + ",\"aud\":[\"x\",\"kafka\"],\"iss\":\"https://issuer\"}");
        valid("list of aud with a number", start + ",\"aud\":[7,\"kafka\"],\"iss\":\"https://issuer\"}");
        valid("empty list of aud", start + ",\"aud\":[],\"iss\":\"https://issuer\"}");
        valid("aud in capitals", start + ",\"aud\":\"KAFKA\",\"iss\":\"https://issuer\"}");
        valid("without iss", start + ",\"aud\":\"kafka\"}");
        valid("other iss", start + ",\"aud\":\"kafka\",\"iss\":\"https://issuer/\"}");
        valid("list of iss", start + ",\"aud\":\"kafka\",\"iss\":[\"https://issuer\"]}");
        valid("claims are a list", "[1]");
        valid("claims are no JSON", "ann");
        valid("claims are followed by text", good + "} x");
    }

    private void starts() throws Exception {
        Map<String, Object> full = Map.of(URL, keysUrl, "sasl.oauthbearer.expected.audience", "kafka",
            "sasl.oauthbearer.expected.issuer", "https://issuer");
        for (Map<String, String> change : List.of(Map.<String, String>of(), Map.of(URL, ""), Map.of(URL, " "),
            Map.of(URL, "keys.json"), Map.of(URL, "ftp://host/keys"), Map.of(URL, "file:/nowhere/keys.json"),
            Map.of(URL, "FILE:" + keysUrl.substring(5)), Map.of(URL, "https:"), Map.of(URL, "http://"),
            Map.of(URL, keysUrl + "?x=y"), Map.of(URL, keysUrl + "#x"), Map.of(URL, keysUrl.replace("keys", "%6beys")),
            Map.of(URL, keysUrl.replace("keys.json", "no-keys.json")), Map.of(URL, keysUrl.replace("keys.json", "text.json")),
            Map.of(URL, keysUrl.replace("keys.json", "odd-keys.json")), Map.of(URL, keysUrl.replace("keys.json", "")),
            Map.of("sasl.oauthbearer.expected.audience", ""), Map.of("sasl.oauthbearer.expected.issuer", ""),
            Map.of("sasl.oauthbearer.expected.issuer", " "),
            Map.of("sasl.oauthbearer.expected.audience", "", "sasl.oauthbearer.allow.unverified.audience", "true"),
            Map.of("sasl.oauthbearer.scope.claim.name", ""), Map.of("sasl.oauthbearer.sub.claim.name", " "),
            Map.of("sasl.oauthbearer.clock.skew.seconds", "-5"),
            Map.of("sasl.oauthbearer.jwks.endpoint.refresh.ms", "-5"))) {
            Map<String, Object> config = new TreeMap<>(full);
            config.putAll(change);
            validator(true, config, Map.of());
        }
        Map<String, Object> config = new TreeMap<>(full);
        config.remove(URL);
        validator(true, config, Map.of());
    }

    private void logins() throws Exception {
        String sub = "unsecuredLoginStringClaim_sub";
        login(Map.of(sub, "ann"));
        login(Map.of());
        login(Map.of(sub, ""));
        login(Map.of(sub, " ann "));
        login(Map.of(sub, "a\"b"));
        login(Map.of(sub, "a\\b"));
        login(Map.of(sub, "J\u00fcrgen \u00ff\u00fe??>>~~"));
        login(Map.of(sub, "ann", "unsecuredLoginLifetimeSeconds", "60"));
        login(Map.of(sub, "ann", "unsecuredLoginLifetimeSeconds", "x"));
        login(Map.of(sub, "ann", "unsecuredLoginLifetimeSeconds", "-1"));
        login(Map.of(sub, "ann", "unsecuredLoginLifetimeSeconds", ""));
        login(Map.of(sub, "ann", "unsecuredLoginNumberClaim_age", "7"));
        login(Map.of(sub, "ann", "unsecuredLoginNumberClaim_age", "x"));
        login(Map.of(sub, "ann", "unsecuredLoginListClaim_scope", "|a|b"));
        login(Map.of(sub, "ann", "unsecuredLoginListClaim_scope", "|a||b|"));
        login(Map.of(sub, "ann", "unsecuredLoginListClaim_scope", ""));
        login(Map.of(sub, "ann", "unsecuredLoginListClaim_scope", ","));
        login(Map.of(sub, "ann", "unsecuredLoginStringClaim_exp", "1"));
        login(Map.of(sub, "ann", "unsecuredLoginStringClaim_", "1"));
        login(Map.of("unsecuredLoginPrincipalClaimName", "email", "unsecuredLoginStringClaim_email", "a@b"));
        login(Map.of(sub, "ann", "unsecuredLoginExtension_traceId", "1 2"));
        login(Map.of(sub, "ann", "unsecuredLoginExtension_trace1", "1"));
        login(Map.of(sub, "ann", "unsecuredLoginExtension_auth", "1"));
        login(Map.of(sub, "ann", "unsecuredLoginExtension_x", ""));
    }

    /** Tokens from a server (of the last status and body given here) and from a file. */
    private void retrievals() throws Exception {
        String id = "sasl.oauthbearer.client.credentials.client.id";
        String secret = "sasl.oauthbearer.client.credentials.client.secret";
        String token = encode("{\"alg\":\"none\"}") + "." + encode("{\"sub\":\"ann\",\"iat\":1,\"exp\":2}") + ".AA";
        String good = "{\"access_token\":\"" + token + "\"}";
        Map<String, String> full = Map.of(id, "me", secret, "p:w+ /\u00e9");
        retrieval(full, Map.of(), 200, good);
        retrieval(Map.of(id, " me ", secret, " pw ", "sasl.oauthbearer.scope", " a b "), Map.of(), 200, good);
        retrieval(Map.of(), Map.of("clientId", "me", "clientSecret", "pw", "scope", "a"), 200, good);
        retrieval(Map.of(secret, "pw"), Map.of("clientId", "me", "scope", "a"), 200, good);
        retrieval(full, Map.of("clientId", "you", "scope", "x"), 200, good);
        retrieval(Map.of(id, "me"), Map.of(), 200, good);
        retrieval(Map.of(id, "me", secret, " "), Map.of(), 200, good);
        retrieval(full, Map.of("extension_x", "1"), 200, good);
        retrieval(full, Map.of("extension_x1", "1"), 200, good);
        for (int status : new int[] {201, 202, 302, 400, 401, 403, 404, 429, 500, 503}) {
            retrieval(full, Map.of(), status, good);
        }
        for (String body : List.of("", "{}", "text", "{\"access_token\":\"\"}", "{\"access_token\":7}",
            "{\"access_token\":\" " + token + "\\n\"}", "{\"id_token\":\"" + token + "\"}",
            "{\"access_token\":\" \",\"id_token\":\"" + token + "\"}", "{\"access_token\":\"abc\"}",
            "{\"access_token\":\"a.b.c\"}", "{\"access_token\":\"" + token + "\"} x", "[]")) {
            retrieval(full, Map.of(), 200, body);
        }
        for (String claims : List.of("{\"sub\":\"ann\",\"exp\":2}", "{\"sub\":\"ann\"}", "{\"exp\":2}",
            "{\"sub\":\" \",\"exp\":2}", "{\"sub\":\"ann\",\"exp\":2.9}", "{\"sub\":\"ann\",\"exp\":-2}",
            "{\"sub\":\"ann\",\"exp\":2,\"scope\":[\"a\",\"a\"]}", "{\"sub\":\"ann\",\"exp\":2,\"iat\":\"x\"}")) {
            retrieval(full, Map.of(), 200, "{\"access_token\":\"e30." + encode(claims) + ".AA\"}");
        }
    }

    private void retrieval(Map<String, String> config, Map<String, String> options, int status, String body)
            throws Exception {
        List<String> requests = new ArrayList<>();
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.createContext("/", request -> {
            StringBuilder text = new StringBuilder(request.getRequestMethod() + " " + request.getRequestURI());
            for (String name : List.of("Accept", "Authorization", "Cache-Control", "Content-Length", "Content-Type")) {
                text.append('\n').append(name).append(": ").append(request.getRequestHeaders().getFirst(name));
            }
            text.append("\n\n").append(new String(request.getRequestBody().readAllBytes(), StandardCharsets.UTF_8));
            requests.add(text.toString());
            byte[] answer = body.getBytes(StandardCharsets.UTF_8);
            request.sendResponseHeaders(status, answer.length == 0 ? -1 : answer.length);
            request.getResponseBody().write(answer);
            request.close();
        });
        server.start();
        String url = "http://127.0.0.1:" + server.getAddress().getPort() + "/token?x=y";
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
        Map<String, String> all = new TreeMap<>(config);
        all.put("sasl.oauthbearer.token.endpoint.url", url);
        all.put("sasl.login.retry.backoff.ms", "100");
        all.put("sasl.login.retry.backoff.max.ms", "150");
        String outcome;
        try {
            Map<String, ?> values = new AbstractConfig(new ConfigDef().withClientSaslSupport(), all, false).values();
            OAuthBearerLoginCallbackHandler login = new OAuthBearerLoginCallbackHandler();
            login.configure(values, "OAUTHBEARER", entry(options));
            OAuthBearerTokenCallback token = new OAuthBearerTokenCallback();
            SaslExtensionsCallback extensions = new SaslExtensionsCallback();
            login.handle(new Callback[] {token, extensions});
            outcome = token.token() == null ? "refused\t" + token.errorCode() + ": " + token.errorDescription()
                : "token\t" + token.token().principalName() + "\t" + token.token().lifetimeMs();
        } catch (Exception e) {
            outcome = "refused\t" + text(e);
        } finally {
            server.stop(0);
        }
        String port = String.valueOf(server.getAddress().getPort());
        out.add(String.join("\t", "retrieval", JSON.writeValueAsString(new TreeMap<>(config)),
            JSON.writeValueAsString(new TreeMap<>(options)), String.valueOf(status), JSON.writeValueAsString(body),
            String.valueOf(Math.min(requests.size(), 2)), JSON.writeValueAsString(requests.isEmpty() ? "" : requests.get(0)),
            outcome.replace(port, "<port>")));
    }

    private void makeKeys() throws Exception {
        for (String name : List.of("rsa", "rsa2", "rsa-alg", "rsa-enc", "rsa-ops")) {
            keys.put(name, RsaJwkGenerator.generateJwk(2048));
        }
        keys.get("rsa-alg").setAlgorithm("RS256");
        keys.get("rsa-enc").setUse("enc");
        keys.get("rsa-ops").setKeyOps(List.of("encrypt"));
        keys.put("rsa1024", RsaJwkGenerator.generateJwk(1024));
        keys.put("p256", EcJwkGenerator.generateJwk(EllipticCurves.P256));
        keys.put("p384", EcJwkGenerator.generateJwk(EllipticCurves.P384));
        keys.put("p521", EcJwkGenerator.generateJwk(EllipticCurves.P521));
        keys.put("ed25519", OkpJwkGenerator.generateJwk("Ed25519"));
        keys.put("oct", OctJwkGenerator.generateJwk(512));
        List<Map<String, Object>> shown = new ArrayList<>();
        for (Map.Entry<String, JsonWebKey> entry : keys.entrySet()) {
            JsonWebKey key = entry.getValue();
            key.setKeyId(entry.getKey());
            boolean secret = key instanceof PublicJsonWebKey;
            shown.add(key.toParams(secret ? JsonWebKey.OutputControlLevel.PUBLIC_ONLY
                : JsonWebKey.OutputControlLevel.INCLUDE_SYMMETRIC));
        }
        String text = JSON.writeValueAsString(Map.of("keys", shown));
        out.add("keys\t" + text);
        Path directory = Files.createTempDirectory("oauth");
        Files.writeString(directory.resolve("keys.json"), text);
        Files.writeString(directory.resolve("no-keys.json"), "{}");
        Files.writeString(directory.resolve("text.json"), "text");
        Files.writeString(directory.resolve("odd-keys.json"),
            "{\"keys\":[{\"kty\":\"RSA\"},{\"kty\":\"odd\"},{}]}");
        keysUrl = "file:" + directory.resolve("keys.json");
    }

    private static boolean fits(String key, String algorithm) {
        return switch (algorithm.substring(0, 2)) {
            case "RS" -> key.startsWith("rsa");
            case "PS" -> key.equals("rsa") || key.equals("rsa-alg");
            case "Ed" -> key.startsWith("ed");
            case "HS" -> key.equals("oct");
            default -> key.startsWith("p") && algorithm.substring(2).equals(
                Map.of("p256", "256", "p384", "384", "p521", "512").get(key));
        };
    }

    /** Starts a new validator, and records whether Kafka accepts its settings. */
    private void validator(boolean signed, Map<String, ?> config, Map<String, String> options) throws Exception {
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", String.valueOf(config.get(URL)).trim());
        String outcome = "started";
        try {
            Map<String, ?> values = new AbstractConfig(new ConfigDef().withClientSaslSupport(), config, false).values();
            handler = signed ? new OAuthBearerValidatorCallbackHandler()
                : new OAuthBearerUnsecuredValidatorCallbackHandler();
            handler.configure(values, "OAUTHBEARER", entry(options));
        } catch (Exception e) {
            Throwable cause = e;
            for (; cause.getCause() != null; cause = cause.getCause()) { }
            outcome = "refused: " + text(cause);
        }
        String configJson = JSON.writeValueAsString(new TreeMap<>(config));
        out.add(String.join("\t", "validator", signed ? "signed" : "unsecured", hide(configJson),
            JSON.writeValueAsString(new TreeMap<>(options)), hide(outcome)));
    }

    private String hide(String text) {
        return keysUrl == null ? text
            : text.replace(keysUrl.substring(5, keysUrl.length() - "/keys.json".length()), "<dir>");
    }

    private static List<AppConfigurationEntry> entry(Map<String, String> options) {
        return List.of(new AppConfigurationEntry("OAuthBearerLoginModule",
            AppConfigurationEntry.LoginModuleControlFlag.REQUIRED, options));
    }

    private void plain(String name, String claims) throws Exception {
        String header = encode("{\"alg\":\"none\"}");
        second(name, now -> header + "." + encode(at(claims, now)) + ".");
    }

    private void valid(String name, String claims) throws Exception {
        signed(name, "rsa", "rsa", "RS256", claims);
    }

    private void signed(String name, String key, String kid, String algorithm, String claims) throws Exception {
        second(name, now -> sign(key, kid, algorithm, at(claims, now)));
    }

    private String sign(String key, String kid, String algorithm, String claims) throws Exception {
        JsonWebSignature jws = new JsonWebSignature();
        jws.setAlgorithmConstraints(AlgorithmConstraints.NO_CONSTRAINTS);
        jws.setDoKeyValidation(false);
        jws.setPayload(claims);
        jws.setAlgorithmHeaderValue(algorithm);
        if (kid != null) {
            jws.setKeyIdHeaderValue(kid);
        }
        JsonWebKey jwk = keys.get(key);
        jws.setKey(jwk instanceof PublicJsonWebKey pair ? pair.getPrivateKey() : jwk.getKey());
        return jws.getCompactSerialization();
    }

    private interface Maker { String make(long now) throws Exception; }

    /** Makes and checks a token within one second, so that limits can be tested exactly. */
    private void second(String name, Maker maker) throws Exception {
        while (true) {
            long now = now();
            String line = exchange("token", name, List.of(first(maker.make(now))));
            if (now() == now) {
                out.add(line);
                return;
            }
        }
    }

    private void token(String name, String token) throws Exception {
        out.add(exchange("token", name, List.of(first(token))));
    }

    private void message(String name, String... messages) throws Exception {
        out.add(exchange("message", name, List.of(messages)));
    }

    private static String first(String token) {
        return "n,,\u0001auth=Bearer " + token + "\u0001\u0001";
    }

    /** The messages of a client and the last answer of the server. */
    private String exchange(String kind, String name, List<String> messages) throws Exception {
        OAuthBearerSaslServer server = new OAuthBearerSaslServer(handler);
        long now = System.currentTimeMillis();
        String outcome = "";
        for (String message : messages) {
            try {
                byte[] answer = server.evaluateResponse(message.getBytes(StandardCharsets.UTF_8));
                if (server.isComplete()) {
                    OAuthBearerToken token = (OAuthBearerToken) server.getNegotiatedProperty("OAUTHBEARER.token");
                    outcome = "done\t" + JSON.writeValueAsString(server.getAuthorizationID()) + "\t" + token.lifetimeMs();
                } else {
                    outcome = "answer\t" + new String(answer, StandardCharsets.UTF_8);
                }
            } catch (Exception e) {
                outcome = "error\t" + text(e);
            }
        }
        return String.join("\t", kind, name, String.valueOf(now), JSON.writeValueAsString(messages), outcome);
    }

    private void login(Map<String, String> options) throws Exception {
        String outcome;
        long now = System.currentTimeMillis();
        try {
            OAuthBearerUnsecuredLoginCallbackHandler login = new OAuthBearerUnsecuredLoginCallbackHandler();
            login.configure(Map.of(), "OAUTHBEARER", entry(options));
            OAuthBearerTokenCallback token = new OAuthBearerTokenCallback();
            SaslExtensionsCallback extensions = new SaslExtensionsCallback();
            login.handle(new Callback[] {token, extensions});
            String claims = new String(Base64.getUrlDecoder().decode(token.token().value().split("\\.")[1]),
                StandardCharsets.UTF_8);
            outcome = "token\t" + JSON.writeValueAsString(JSON.readTree(claims)) + "\t"
                + JSON.writeValueAsString(extensions.extensions().map());
        } catch (Exception e) {
            outcome = "refused\t" + text(e);
        }
        out.add(String.join("\t", "login", String.valueOf(now),
            JSON.writeValueAsString(new TreeMap<>(options)), outcome));
    }

    private static String text(Throwable e) {
        return (e.getClass().getSimpleName() + ": " + e.getMessage()).replaceAll("\\s+", " ");
    }

    private static long now() {
        return System.currentTimeMillis() / 1000;
    }

    /** Replaces `@N` by the second that is N after now. */
    private static String at(String claims, long now) {
        return Pattern.compile("@(-?\\d+)").matcher(claims)
            .replaceAll(found -> String.valueOf(now + Long.parseLong(found.group(1))));
    }

    private static String encode(String text) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(text.getBytes(StandardCharsets.UTF_8));
    }
}
