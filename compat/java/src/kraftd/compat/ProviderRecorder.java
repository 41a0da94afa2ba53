package kraftd.compat;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Key;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.MessageDigest;
import java.security.PrivateKey;
import java.security.interfaces.ECPublicKey;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.ECGenParameterSpec;
import java.security.spec.RSAKeyGenParameterSpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import javax.crypto.spec.SecretKeySpec;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.internals.OAuthBearerSaslServer;
import org.jose4j.jca.ProviderContext;
import org.jose4j.jwa.AlgorithmFactoryFactory;
import org.jose4j.jwk.JsonWebKey;

/**
 * Records which key sets and signed tokens Kafka accepts: shapes modelled on those of common identity
 * providers, and generated encodings. In JSON texts, a single quote stands for a double one.
 */
final class ProviderRecorder {
    static final ObjectMapper JSON = new ObjectMapper();
    static final String ALLOWED = "org.apache.kafka.sasl.oauthbearer.allowed.";
    static final String BASE = "'iss':'idp','aud':'kafka','sub':'ann','iat':1700000000,'exp':4000000000";
    private static final String HEADER = "{'alg':'RS256','kid':'k'}";

    private final List<String> out = new ArrayList<>();
    private final Path directory = Files.createTempDirectory("providers");
    private final Signer own = certified("own");
    private final Signer other = certified("other");
    private AuthenticateCallbackHandler handler;

    private record Signer(KeyPair pair, byte[] certificate) {}

    private ProviderRecorder() throws Exception {}

    /** Arguments: the file to write. */
    public static void main(String[] args) throws Exception {
        ProviderRecorder recorder = new ProviderRecorder();
        recorder.providers();
        recorder.encodings();
        recorder.members();
        recorder.documents();
        recorder.tokens();
        Files.write(Path.of(args[0]), recorder.out);
    }

    private void providers() throws Exception {
        String chain = ",'x5c':['$CERT']";
        provider("Entra ID", "'use':'sig','kid':'$X5T','x5t':'$X5T','cloud_instance_name':'a','issuer':'{tenantid}'" + chain,
            "'typ':'JWT','x5t':'$X5T','kid':'$X5T'", "'nbf':1700000000,'roles':['a'],'scp':'a b','ver':'2.0'");
        provider("ADFS", "'use':'sig','alg':'RS256','kid':'$X5T','x5t':'$X5T'" + chain, "'typ':'JWT','x5t':'$X5T'",
            "'auth_time':'2023-11-14T22:13:20.000Z','apptype':'Confidential','scp':'openid'");
        provider("Keycloak", "'kid':'$S256','alg':'RS256','use':'sig','x5t':'$X5T','x5t#S256':'$S256'" + chain,
            "'typ' : 'JWT','kid' : '$S256'", "'nbf':0,'jti':'a:1','scope':'','realm_access':{'roles':['a']}");
        provider("Okta", "'alg':'RS256','kid':'$S256','use':'sig'", "'kid':'$S256'", "'ver':1,'jti':'AT.1','scp':['a']");
        provider("Auth0", "'use':'sig','kid':'$X5T','x5t':'$X5T','alg':'RS256'" + chain, "'typ':'at+jwt','kid':'$X5T'",
            "'gty':'client-credentials','permissions':[],'https:\\/\\/a.example\\/b':{}");
        provider("Cognito", "'alg':'RS256','kid':'$X5T+/=','use':'sig'", "'kid':'$X5T+\\/='",
            "'token_use':'access','scope':'a\\/b a\\/c','version':2");
        provider("Google", "'alg':'RS256','use':'sig','kid':'$X5T'", "'kid':'$X5T','typ':'JWT'", "'email_verified':true");
        provider("Ping", "'kid':'$X5T','use':'sig'", "'kid':'$X5T','pi.atm':'1'", "'scope':[],'client_id':'a'");
        provider("Kubernetes", "'use':'sig','kid':'$S256','alg':'RS256'", "'kid':'$S256'",
            "'nbf':1700000000,'kubernetes.io':{'namespace':'a','pod':{'name':'b'}}");
        provider("SHA-256 thumbprint only", "'x5t#S256':'$S256'", "'x5t#S256':'$S256'", "'a':1");
        provider("certificate only", "'use':'sig'" + chain, "'x5t':'$X5T'", "'a':1");
    }

    private void provider(String name, String members, String header, String claims) throws Exception {
        String rest = fill(header, own) + "}";
        String payload = "{" + BASE + "," + claims + "}";
        String encryption = jwk(other.pair, "'kid':'enc','use':'enc','alg':'RSA-OAEP'");
        keys(name, set(encryption, jwk(other.pair, fill(members, other)), jwk(own.pair, fill(members, own))));
        String token = sign(own.pair.getPrivate(), "RS256", "{'alg':'RS256'," + rest, payload);
        token("valid", token);
        String[] parts = token.split("\\.");
        token("forged claims", parts[0] + "." + encode(payload.replace("ann", "bob")) + "." + parts[2]);
        token("forged with alg none", encode("{'alg':'none'," + rest) + "." + parts[1] + ".");
        Key secret = new SecretKeySpec(own.pair.getPublic().getEncoded(), "HMAC");
        token("forged with the public key as secret", sign(secret, "HS256", "{'alg':'HS256'," + rest, payload));
    }

    /** Each kind of key with each way to write its numbers. */
    private void encodings() throws Exception {
        Base64.Encoder url = Base64.getUrlEncoder().withoutPadding();
        Map<String, Function<byte[], String>> forms = new LinkedHashMap<>();
        forms.put("usual", url::encodeToString);
        forms.put("padded", Base64.getUrlEncoder()::encodeToString);
        forms.put("standard alphabet", Base64.getEncoder()::encodeToString);
        forms.put("line breaks", Base64.getMimeEncoder()::encodeToString);
        forms.put("shortest", it -> url.encodeToString(trim(it)));
        forms.put("leading zero", it -> {
            byte[] longer = new byte[it.length + 1];
            System.arraycopy(it, 0, longer, 1, it.length);
            return url.encodeToString(longer);
        });
        Map<String, KeyPair> pairs = new LinkedHashMap<>();
        pairs.put("RS256", own.pair);
        pairs.put("PS384 of 3072 bits", pair("RSA", new RSAKeyGenParameterSpec(3072, BigInteger.valueOf(65537))));
        pairs.put("RS512 with exponent 3", pair("RSA", new RSAKeyGenParameterSpec(2048, BigInteger.valueOf(3))));
        pairs.put("ES256", shortPoint("secp256r1", 248));
        pairs.put("ES384", shortPoint("secp384r1", 376));
        pairs.put("ES512", shortPoint("secp521r1", 520));
        pairs.put("EdDSA", pair("Ed25519", null));
        for (var pair : pairs.entrySet()) {
            for (var form : forms.entrySet()) {
                Map<String, Object> key = JsonWebKey.Factory.newJwk(pair.getValue().getPublic())
                    .toParams(JsonWebKey.OutputControlLevel.PUBLIC_ONLY);
                for (String member : List.of("n", "e", "x", "y")) {
                    key.computeIfPresent(member, (k, v) -> form.getValue().apply(Base64.getUrlDecoder().decode((String) v)));
                }
                // An Ed25519 key is no number.
                if (!pair.getKey().equals("EdDSA") || !List.of("shortest", "leading zero").contains(form.getKey())) {
                    keys(pair.getKey() + ", " + form.getKey(), set(JSON.writeValueAsString(key)));
                    validAndForged(pair.getValue(), pair.getKey().substring(0, 5));
                }
            }
        }
        single("Ed448", pair("Ed448", null), "EdDSA");
        single("RSA of 2047 bits", pair("RSA", new RSAKeyGenParameterSpec(2047, BigInteger.valueOf(65537))), "RS256");
        single("RSA of 1024 bits", pair("RSA", new RSAKeyGenParameterSpec(1024, BigInteger.valueOf(65537))), "RS256");
    }

    private void single(String name, KeyPair pair, String algorithm) throws Exception {
        keys(name, set(jwk(pair, "'use':'sig'")));
        validAndForged(pair, algorithm);
    }

    private void validAndForged(KeyPair pair, String algorithm) throws Exception {
        String token = sign(pair.getPrivate(), algorithm, "{'alg':'" + algorithm + "'}", "{" + BASE + "}");
        token("valid", token);
        token("forged claims", token.replace(encode("{" + BASE + "}"), encode("{" + BASE.replace("ann", "bob") + "}")));
    }

    private void members() throws Exception {
        for (String members : List.of("'alg':'RSA'", "'alg':'rs256'", "'alg':''", "'alg':null", "'alg':'RS512'",
            "'alg':'none'", "'use':null", "'use':''", "'use':'enc'", "'key_ops':['verify']", "'key_ops':['sign','verify']",
            "'key_ops':['sign']", "'key_ops':[]", "'key_ops':null", "'key_ops':['verify','odd']", "'x5c':[]", "'x5c':null",
            "'x5t':null", "'x5u':'https://idp.invalid/'", "'crv':null,'x':null,'y':null,'d':null,'k':null",
            "'crv':'','x':'','y':''", "'crv':'P-256'", "'exp':1,'nbf':1,'status':{'a':[1]}")) {
            document("member " + members, set(jwk(own.pair, "'kid':'k'," + members)));
        }
    }

    private void documents() throws Exception {
        String key = jwk(own.pair, "'kid':'k'");
        for (String first : List.of("{'kty':'AKP','alg':'ML-DSA-44','pub':'AA'}", "{'kty':'RSA','kid':'k'}", "{}",
            "{'kty':'EC','kid':'k','crv':'secp256k1','x':'AA','y':'AA'}", "{'kty':'OKP','kid':'k','crv':'X25519','x':'AA'}",
            "{'kty':'RSA','kid':7,'n':'!','e':''}", "null")) {
            document("after " + first, set(first, key));
        }
        document("key twice", set(key, key));
        document("after an encryption key of the same id", set(jwk(other.pair, "'kid':'k','use':'enc'"), key));
        document("after a key of the same id for another algorithm", set(jwk(other.pair, "'kid':'k','alg':'RSA-OAEP'"), key));
        document("after another key of the same id", set(jwk(other.pair, "'kid':'k'"), key));
        document("key without id", set(jwk(own.pair, "'use':'sig'")));
        document("certificate without numbers", set(fill("{'kty':'RSA','kid':'k','x5c':['$CERT']}", own)));
        document("key without a set", key);
        document("other members", "{'spiffe_sequence':1,'keys':[" + key + "],'public_cert':{'kid':'k'}}");
        document("line ends", "\r\n" + set(key).replace(",", ",\r\n\t") + "\r\n");
        document("byte order mark", "\ufeff" + set(key));
        document("comma at the end", set(key + ","));
        keys("only another key", set(jwk(other.pair, "'kid':'k'")));
        token("forged with an unknown key", rsa(HEADER, "{" + BASE + "}"));
        token("forged with the key in the header", rsa("{'alg':'RS256','jwk':" + key + "}", "{" + BASE + "}"));
    }

    private void document(String name, String text) throws Exception {
        keys(name, text);
        token("valid", rsa(HEADER, "{" + BASE + "}"));
    }

    private void tokens() throws Exception {
        keys("tokens", set(jwk(own.pair, "'kid':'k'")));
        for (String member : List.of("'typ':'application/at+jwt'", "'typ':null", "'cty':'json'", "'crit':[]",
            "'jku':'https://idp.invalid/'", "'x5t':'AA'", "'nonce':'a','ver':1")) {
            token("header " + member, rsa(HEADER.replace("}", "," + member + "}"), "{" + BASE + "}"));
        }
        for (String change : List.of("'aud':['a','kafka']", "'aud':'a kafka'", "'aud':[]", "'iss':'idp/'",
            "'exp':4000000000.75", "'exp':4.0E9", "'exp':4000000000000", "'exp':'4000000000'", "'iat':1700000000.5",
            "'iat':0", "'iat':3000000000", "'sub':'a|b@c'", "'sub':'J\\u00fcrgen \\ud83d\\ude00'", "'sub':12345")) {
            String name = change.substring(0, 6);
            token("claim " + change, rsa(HEADER, "{" + change + "," + BASE.replace(name, "'old_" + name.substring(1)) + "}"));
        }
        for (String claim : List.of("'nbf':1699999999.5", "'nbf':null", "'nbf':-1", "'jti':null", "'scope':' '",
            "'scope':null", "'scope':['a b','']", "'scope':['a','a']", "'id':123456789012345678901234567890",
            "'name':'\\u0000'", "'name':'cut \\ud83d'", "'name':'a\tb'", "'a':{'b':1},'c':{'b':1}",
            "'groups':[" + "'0123456789',".repeat(200) + "'a']")) {
            token("claim " + claim.substring(0, Math.min(40, claim.length())), rsa(HEADER, "{" + BASE + "," + claim + "}"));
        }
        token("line ends in the JSON", rsa(HEADER + "\n", "{\r\n " + BASE + "\r\n}\n"));
        byte[] latin = quotes("{" + BASE + ",'name':'J\u00fcrgen'}").getBytes(StandardCharsets.ISO_8859_1);
        token("claim in Latin-1", signParts(own.pair.getPrivate(), "RS256", encode(HEADER) + "." + encode(latin)));
        String padded = pad(encode(HEADER)) + "." + pad(encode("{" + BASE + "}"));
        String token = signParts(own.pair.getPrivate(), "RS256", padded);
        token("padded header and claims", token);
        token("all parts padded", token + "==");
        token("padded signature", rsa(HEADER, "{" + BASE + "}") + "==");
        String standard = encode(HEADER) + "." + encode("{" + BASE + ",'a':'???>>>'}").replace('_', '/').replace('-', '+');
        token("standard alphabet", signParts(own.pair.getPrivate(), "RS256", standard).replace('_', '/').replace('-', '+'));
        token("forged by removing the padding", token.replace("=", ""));
        token("forged with padding as signature", standard + ".==");
    }

    private void keys(String name, String text) throws Exception {
        Path file = Files.createTempFile(directory, "keys", ".json");
        Files.writeString(file, quotes(text));
        out.add("keys\t" + name + "\t" + JSON.writeValueAsString(quotes(text)));
        handler = validator("file:" + file);
    }

    /** Null if Kafka does not start with the key set at this URL. */
    static AuthenticateCallbackHandler validator(String url) {
        System.setProperty(ALLOWED + "urls", url);
        Map<String, String> config = Map.of("sasl.oauthbearer.jwks.endpoint.url", url,
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "100",
            "sasl.oauthbearer.expected.audience", "kafka", "sasl.oauthbearer.expected.issuer", "idp");
        try {
            return configure(new OAuthBearerValidatorCallbackHandler(), config, Map.of());
        } catch (RuntimeException e) {
            return null;
        }
    }

    static AuthenticateCallbackHandler configure(AuthenticateCallbackHandler handler, Map<String, String> config,
            Map<String, String> options) {
        Map<String, ?> values = new AbstractConfig(new ConfigDef().withClientSaslSupport(), config, false).values();
        handler.configure(values, "OAUTHBEARER", List.of(new AppConfigurationEntry("OAuthBearerLoginModule",
            AppConfigurationEntry.LoginModuleControlFlag.REQUIRED, options)));
        return handler;
    }

    private void token(String name, String token) throws Exception {
        out.add(String.join("\t", "token", name.replace("\t", "<tab>"), token, login(handler, token)));
    }

    static String login(AuthenticateCallbackHandler handler, String token) {
        try {
            OAuthBearerSaslServer server = new OAuthBearerSaslServer(handler);
            server.evaluateResponse(("n,,\u0001auth=Bearer " + token + "\u0001\u0001").getBytes(StandardCharsets.UTF_8));
            OAuthBearerToken accepted = (OAuthBearerToken) server.getNegotiatedProperty("OAUTHBEARER.token");
            return server.getAuthorizationID() + " until " + accepted.lifetimeMs();
        } catch (Exception e) {
            return "rejected";
        }
    }

    private Signer certified(String name) throws Exception {
        Path file = directory.resolve(name + ".p12");
        new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool", "-genkeypair", "-keyalg", "RSA", "-keysize",
            "2048", "-dname", "CN=" + name, "-keystore", file.toString(), "-storepass", "secret").start().waitFor();
        KeyStore store = KeyStore.getInstance(file.toFile(), "secret".toCharArray());
        PrivateKey key = (PrivateKey) store.getKey("mykey", "secret".toCharArray());
        var certificate = store.getCertificate("mykey");
        return new Signer(new KeyPair(certificate.getPublicKey(), key), certificate.getEncoded());
    }

    static KeyPair pair(String algorithm, AlgorithmParameterSpec parameters) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance(algorithm);
        if (parameters != null) {
            generator.initialize(parameters);
        }
        return generator.generateKeyPair();
    }

    /** A key whose x starts with a zero byte. */
    private static KeyPair shortPoint(String curve, int bits) throws Exception {
        while (true) {
            KeyPair pair = pair("EC", new ECGenParameterSpec(curve));
            if (((ECPublicKey) pair.getPublic()).getW().getAffineX().bitLength() <= bits) {
                return pair;
            }
        }
    }

    private static String fill(String text, Signer signer) throws Exception {
        return text.replace("$CERT", Base64.getEncoder().encodeToString(signer.certificate))
            .replace("$X5T", encode(MessageDigest.getInstance("SHA-1").digest(signer.certificate)))
            .replace("$S256", encode(MessageDigest.getInstance("SHA-256").digest(signer.certificate)));
    }

    static String jwk(KeyPair pair, String members) throws Exception {
        return "{" + members + "," + JsonWebKey.Factory.newJwk(pair.getPublic()).toJson().substring(1);
    }

    static String set(String... keys) {
        return quotes("{'keys':[" + String.join(",", keys) + "]}");
    }

    private String rsa(String header, String claims) throws Exception {
        return sign(own.pair.getPrivate(), "RS256", header, claims);
    }

    static String sign(Key key, String algorithm, String header, String claims) throws Exception {
        return signParts(key, algorithm, encode(header) + "." + encode(claims));
    }

    private static String signParts(Key key, String algorithm, String parts) throws Exception {
        var signer = AlgorithmFactoryFactory.getInstance().getJwsAlgorithmFactory().getAlgorithm(algorithm);
        byte[] message = parts.getBytes(StandardCharsets.US_ASCII);
        return parts + "." + encode(signer.sign(signer.prepareForSign(key, new ProviderContext()), message));
    }

    private static byte[] trim(byte[] number) {
        return number[0] == 0 ? trim(Arrays.copyOfRange(number, 1, number.length)) : number;
    }

    private static String pad(String text) {
        return text + "=".repeat(-text.length() & 3);
    }

    static String quotes(String text) {
        return text.replace('\'', '"');
    }

    private static String encode(String json) {
        return encode(quotes(json).getBytes(StandardCharsets.UTF_8));
    }

    private static String encode(byte[] bytes) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(bytes);
    }
}
