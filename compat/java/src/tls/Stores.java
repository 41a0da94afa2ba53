package tls;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.bouncycastle.asn1.pkcs.PKCSObjectIdentifiers.*;
import static tls.Cert.*;

import java.security.KeyStore;
import java.util.*;
import org.bouncycastle.asn1.*;
import org.bouncycastle.asn1.nist.NISTObjectIdentifiers;
import org.bouncycastle.cert.X509CertificateHolder;
import org.bouncycastle.operator.OutputEncryptor;
import org.bouncycastle.pkcs.*;
import org.bouncycastle.pkcs.jcajce.*;

/** The usual key and certificates in the stores of several programs. */
final class Stores {
    private static final String SECRET = "secret";
    private static final ASN1ObjectIdentifier TRUSTED = oid("2.16.840.1.113894.746875.1.1");
    private static final ASN1ObjectIdentifier AES = NISTObjectIdentifiers.id_aes256_CBC;
    private static final ASN1ObjectIdentifier DES = pbeWithSHAAnd3_KeyTripleDES_CBC;
    private final TlsRecorder recorder;
    private final Cert root;
    private final Cert issuing;
    private final Cert node;
    private final String key;

    Stores(TlsRecorder recorder) {
        this.recorder = recorder;
        root = recorder.root;
        issuing = recorder.issuing;
        node = recorder.node;
        key = pem("PRIVATE KEY", node.key.getPrivate().getEncoded());
    }

    void all() throws Exception {
        openssl();
        libraries();
        windows();
        marks();
        pems();
    }

    private void keys(String name, String password, byte[] bytes) throws Exception {
        recorder.store(name, "keystore", "PKCS12", password, "-", bytes);
    }

    private void trust(String name, String password, byte[] bytes) throws Exception {
        recorder.store(name, "truststore", "PKCS12", password, "-", bytes);
    }

    private byte[] run(String input, String arguments) throws Exception {
        String line = "openssl " + arguments + " -in " + recorder.file(input.getBytes(UTF_8));
        Process process = new ProcessBuilder(line.split(" +"))
            .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        byte[] output = process.getInputStream().readAllBytes();
        if (process.waitFor() != 0) {
            throw new IllegalStateException(line);
        }
        return output;
    }

    private void openssl() throws Exception {
        String all = key + node.pem() + issuing.pem();
        String export = "pkcs12 -export -passout pass:";
        for (String options : List.of("", "-legacy", "-legacy -descert", "-nomac", "-nomaciter",
                "-noiter", "-macalg sha512", "-certpbe NONE", "-keypbe NONE -certpbe NONE",
                "-keypbe aes-128-cbc -certpbe aes-128-cbc", "-keypbe des-ede3-cbc -certpbe des-ede3-cbc",
                "-legacy -keypbe PBE-SHA1-RC4-128", "-legacy -certpbe PBE-SHA1-RC2-128",
                "-legacy -keypbe PBE-MD5-DES", "-name node -CSP Provider -LMK -keyex")) {
            keys(("openssl " + options).trim(), SECRET, run(all, export + SECRET + " " + options));
        }
        for (String options : List.of("", " -legacy", " -nomac")) {
            keys("openssl" + options + ", empty password", "", run(all, export + options));
            keys("openssl" + options + ", wrong password", "wrong",
                run(all, export + SECRET + options));
        }
        String renewed = ca("Issuing").key("second", "secp256r1").ids(root).by(root).pem();
        keys("openssl, two intermediates of one name", SECRET,
            run(key + node.pem() + renewed + issuing.pem(), export + SECRET));
        trust("openssl -nokeys", SECRET, run(root.pem(), export + SECRET + " -nokeys"));
        trust("openssl key store with the root", SECRET, run(
            pem("PRIVATE KEY", issuing.key.getPrivate().getEncoded()) + issuing.pem() + root.pem(),
            export + SECRET));
        for (String options : List.of("-v2 aes-256-cbc", "-v2 aes-128-cbc -v2prf hmacWithSHA1",
                "-v1 PBE-SHA1-3DES", "-v1 PBE-SHA1-RC2-40", "-v1 PBE-MD5-DES")) {
            byte[] encrypted = run(key,
                "pkcs8 -topk8 -provider legacy -provider default -passout pass:secret " + options);
            recorder.store("PEM key " + options, "keystore", "PEM", "-", SECRET,
                (new String(encrypted, UTF_8) + node.pem() + issuing.pem()).getBytes(UTF_8));
        }
    }

    private void library(String name, KeyStore store, String password) throws Exception {
        String type = store.getType().equals("JKS") ? "JKS" : "PKCS12";
        var chain = parsed(List.of(node, issuing, root));
        for (String own : List.of(password, "other1")) {
            store.load(null, null);
            store.setKeyEntry("node", node.key.getPrivate(), own.toCharArray(), chain);
            boolean isSame = own.equals(password);
            recorder.store(name + (isSame ? "" : ", key with its own password"), "keystore", type,
                password, isSame ? "-" : own, TlsRecorder.bytes(store, password));
        }
        store.deleteEntry("node");
        store.setCertificateEntry("root", chain[2]);
        byte[] bytes = TlsRecorder.bytes(store, password);
        recorder.store(name + ", trust", "truststore", type, password, "-", bytes);
        recorder.store(name + ", trust, no password", "truststore", type, "-", "-", bytes);
        recorder.store(name + ", trust, wrong password", "truststore", type, "wrong", "-", bytes);
    }

    private void libraries() throws Exception {
        library("JKS", KeyStore.getInstance("JKS"), SECRET);
        library("JKS, password not ASCII", KeyStore.getInstance("JKS"), "gepr\u00fcft");
        library("keytool", KeyStore.getInstance("PKCS12"), SECRET);
        library("keytool, empty password", KeyStore.getInstance("PKCS12"), "");
        System.setProperty("keystore.pkcs12.legacy", "");
        library("keytool 8", KeyStore.getInstance("PKCS12"), SECRET);
        library("keytool 8, empty password", KeyStore.getInstance("PKCS12"), "");
        System.clearProperty("keystore.pkcs12.legacy");
        System.setProperty("keystore.pkcs12.certProtectionAlgorithm", "NONE");
        library("keytool, open certificates", KeyStore.getInstance("PKCS12"), SECRET);
        System.setProperty("keystore.pkcs12.macAlgorithm", "NONE");
        library("like cacerts of JDK 18", KeyStore.getInstance("PKCS12"), SECRET);
        library("Bouncy Castle", KeyStore.getInstance("PKCS12", BC), SECRET);
    }

    private static OutputEncryptor encryptor(ASN1ObjectIdentifier cipher) throws Exception {
        return new JcePKCSPBEOutputEncryptorBuilder(cipher).setProvider(BC)
            .build(SECRET.toCharArray());
    }

    private static PKCS12SafeBagBuilder bag(Cert cert) throws Exception {
        return new PKCS12SafeBagBuilder(new X509CertificateHolder(cert.der));
    }

    private static PKCS12PfxPdu seal(PKCS12PfxPduBuilder builder) throws Exception {
        var mac = new JcePKCS12MacCalculatorBuilder().setProvider(BC);
        return builder.build(mac, SECRET.toCharArray());
    }

    /** As Windows exports: the key first, with the name of its provider, and the root first. */
    private void windows() throws Exception {
        var id = new DEROctetString(new byte[] {1, 0, 0, 0});
        for (String link : List.of("id", "name", "nothing")) {
            var secret = new JcaPKCS12SafeBagBuilder(node.key.getPrivate(), encryptor(DES))
                .addBagAttribute(pkcs_9_at_friendlyName, new DERBMPString("te-WebServer"))
                .addBagAttribute(oid("1.3.6.1.4.1.311.17.1"), new DERBMPString("Microsoft"));
            var own = bag(node);
            switch (link) {
                case "id" -> {
                    secret.addBagAttribute(pkcs_9_at_localKeyId, id);
                    own.addBagAttribute(pkcs_9_at_localKeyId, id);
                }
                case "name" -> {
                    secret.addBagAttribute(pkcs_9_at_localKeyId, id);
                    own.addBagAttribute(pkcs_9_at_friendlyName, new DERBMPString("TE-webserver"));
                }
                default -> { }
            }
            var bags = Arrays.asList(bag(root).build(), bag(issuing).build(), own.build());
            if (link.equals("nothing")) {
                Collections.reverse(bags);
            }
            PKCS12PfxPdu store = seal(new PKCS12PfxPduBuilder().addData(secret.build())
                .addEncryptedData(encryptor(DES), bags.toArray(PKCS12SafeBag[]::new)));
            keys("like Windows, linked by " + link, SECRET, store.getEncoded("DER"));
        }
    }

    private static PKCS12SafeBag marked(Cert cert, String alias, ASN1Encodable... purposes)
            throws Exception {
        var plain = bag(cert).build().toASN1Structure();
        var attributes = new DERSet(new ASN1Encodable[] {sequence(TRUSTED, new DERSet(purposes)),
            sequence(pkcs_9_at_friendlyName, new DERSet(new DERBMPString(alias)))});
        return new PKCS12SafeBag(
            new org.bouncycastle.asn1.pkcs.SafeBag(certBag, plain.getBagValue(), attributes));
    }

    private void marks() throws Exception {
        Map<String, PKCS12SafeBag> marks = new LinkedHashMap<>();
        marks.put("without a value", marked(root, "a"));
        marks.put("for servers", marked(root, "a", oid("1.3.6.1.5.5.7.3.1")));
        for (var mark : marks.entrySet()) {
            String name = "trust mark " + mark.getKey();
            PKCS12SafeBag bag = mark.getValue();
            trust(name, SECRET, seal(new PKCS12PfxPduBuilder().addData(bag)).getEncoded());
            for (var cipher : List.of(AES, DES)) {
                var builder = new PKCS12PfxPduBuilder().addEncryptedData(encryptor(cipher), bag);
                trust(name + (cipher == AES ? ", AES" : ", 3DES"), SECRET,
                    seal(builder).getEncoded());
            }
        }
        PKCS12SafeBag good = marked(root, "ca", oid("2.5.29.37.0"));
        PKCS12SafeBag other = marked(ca("Other").self(), "CA", oid("2.5.29.37.0"));
        trust("alias twice, root first", SECRET,
            seal(new PKCS12PfxPduBuilder().addData(good).addData(other)).getEncoded());
        trust("alias twice, root last", SECRET,
            seal(new PKCS12PfxPduBuilder().addData(other).addData(good)).getEncoded());
        var store = seal(new PKCS12PfxPduBuilder().addData(good)).toASN1Structure();
        byte[] bytes = store.getEncoded("DER");
        trust("line end after the store", SECRET, org.bouncycastle.util.Arrays.append(bytes,
            (byte) '\n'));
        trust("store without its end", SECRET, Arrays.copyOf(bytes, bytes.length - 9));
        trust("malformed MAC", SECRET, sequence(new ASN1Integer(3), store.getAuthSafe(),
            sequence(new ASN1Integer(1))).getEncoded());
        var changed = seal(new PKCS12PfxPduBuilder().addData(other)).toASN1Structure();
        trust("MAC of another store", SECRET, sequence(new ASN1Integer(3), store.getAuthSafe(),
            changed.getMacData()).getEncoded());
    }

    private void pemKeys(String name, String text) throws Exception {
        recorder.store("PEM keys " + name, "keystore", "PEM", "-", "-", text.getBytes(UTF_8));
    }

    private void pems() throws Exception {
        String chain = node.pem() + issuing.pem();
        Map<String, java.util.function.UnaryOperator<String>> forms = new LinkedHashMap<>();
        forms.put("with CRLF", it -> it.replace("\n", "\r\n"));
        forms.put("with a BOM", it -> "\ufeff" + it);
        forms.put("indented", it -> it.replace("\n", " \n\t"));
        forms.put("without the last line end", String::trim);
        forms.put("without padding", it -> it.replace("=", ""));
        forms.put("with bag attributes", it -> it.replace("-----BEGIN",
            "Bag Attributes\n    localKeyID: 01 00\nsubject=CN = M\u00fcller\n-----BEGIN"));
        forms.put("with headers", it -> it.replaceAll("(BEGIN.*\n)", "$1Comment: a\n\n"));
        forms.put("labelled X509", it -> it.replace(" CERTIFICATE", " X509 CERTIFICATE"));
        forms.put("with a CRL", it -> it + pem("X509 CRL", new byte[] {48, 0}));
        forms.put("with a request", it -> it + pem("CERTIFICATE REQUEST", new byte[] {48, 0}));
        forms.put("with a damaged certificate", it -> it + pem("CERTIFICATE", new byte[] {48, 0}));
        forms.put("with an unfinished section", it -> it + "-----BEGIN CERTIFICATE-----\nMIIB\n");
        for (var form : forms.entrySet()) {
            pemKeys(form.getKey(), form.getValue().apply(key + chain));
            recorder.store("PEM trust " + form.getKey(), "truststore", "PEM", "-", "-",
                form.getValue().apply(root.pem()).getBytes(UTF_8));
        }
        recorder.store("PEM trust of openssl -trustout", "truststore", "PEM", "-", "-",
            run(root.pem(), "x509 -trustout -addtrust serverAuth"));
        recorder.store("DER as PEM trust", "truststore", "PEM", "-", "-", root.der);
        pemKeys("with the key last", chain + key);
        pemKeys("labelled EC", key.replace("PRIVATE", "EC PRIVATE") + chain);
        pemKeys("in SEC1", new String(run(key, "pkey -traditional"), UTF_8) + chain);
        pemKeys("with the root before the intermediate",
            key + node.pem() + root.pem() + issuing.pem());
        pemKeys("with the leaf last", key + issuing.pem() + node.pem());
        pemKeys("with the intermediate twice", key + chain + issuing.pem());
        for (String type : List.of("RSA:2048", "Ed25519")) {
            Cert cert = leaf().key("node", type).by(root);
            pemKeys(type, pem("PRIVATE KEY", cert.key.getPrivate().getEncoded()) + cert.pem());
        }
    }
}
