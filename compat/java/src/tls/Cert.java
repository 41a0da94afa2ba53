package tls;

import java.io.ByteArrayInputStream;
import java.math.BigInteger;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.MessageDigest;
import java.security.Provider;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.ECGenParameterSpec;
import java.time.Instant;
import java.util.*;
import org.bouncycastle.asn1.*;
import org.bouncycastle.asn1.pkcs.PKCSObjectIdentifiers;
import org.bouncycastle.asn1.x500.X500Name;
import org.bouncycastle.asn1.x509.*;
import org.bouncycastle.jce.provider.BouncyCastleProvider;
import org.bouncycastle.operator.DefaultSignatureAlgorithmIdentifierFinder;

/** A certificate that is described step by step and then signed. Nothing is validated. */
final class Cert {
    static final Provider BC = new BouncyCastleProvider();
    static final String HOST = "node1.kafka.test";
    private static final Map<String, KeyPair> KEYS = new HashMap<>();
    private static long serials = 1000;

    X500Name subject;
    X500Name issuer;
    KeyPair key;
    BigInteger serial = BigInteger.valueOf(serials++);
    int version = 3;
    int[] years = {2020, 2120};
    String algorithm;
    AlgorithmIdentifier algorithmId;
    boolean hasUniqueId;
    final List<Extension> extensions = new ArrayList<>();
    byte[] der;

    static Cert ca(String name) throws Exception {
        return new Cert().named("O=Test,CN=" + name).key(name, "secp256r1")
            .critical(Extension.basicConstraints, new BasicConstraints(true))
            .critical(Extension.keyUsage, new KeyUsage(KeyUsage.keyCertSign | KeyUsage.cRLSign));
    }

    static Cert leaf() throws Exception {
        return new Cert().named("O=Test,CN=node").key("node", "secp256r1").names(dns(HOST));
    }

    static GeneralName dns(String name) {
        return new GeneralName(GeneralName.dNSName, name);
    }

    static DERSequence sequence(ASN1Encodable... items) {
        return new DERSequence(items);
    }

    static ASN1ObjectIdentifier oid(String id) {
        return new ASN1ObjectIdentifier(id);
    }

    Cert named(String name) {
        return named(new X500Name(name));
    }

    Cert named(X500Name name) {
        subject = name;
        return this;
    }

    /** The same owner and type give the same key. A type is a curve or ALGORITHM[:BITS]. */
    Cert key(String owner, String type) throws Exception {
        if (!KEYS.containsKey(owner + type)) {
            String[] parts = type.split(":");
            boolean isCurve = Character.isLowerCase(type.charAt(0));
            KeyPairGenerator generator = isCurve
                ? KeyPairGenerator.getInstance("EC", BC) : KeyPairGenerator.getInstance(parts[0]);
            if (isCurve) {
                generator.initialize(new ECGenParameterSpec(type));
            } else if (parts.length > 1) {
                generator.initialize(Integer.parseInt(parts[1]));
            }
            KEYS.put(owner + type, generator.generateKeyPair());
        }
        key = KEYS.get(owner + type);
        return this;
    }

    Cert years(int from, int to) {
        years = new int[] {from, to};
        return this;
    }

    Cert signedWith(String name) {
        algorithm = name;
        return this;
    }

    Cert v1() {
        version = 1;
        return this;
    }

    Cert change(java.util.function.Consumer<Cert> change) {
        change.accept(this);
        return this;
    }

    Cert without(ASN1ObjectIdentifier id) {
        extensions.removeIf(it -> it.getExtnId().equals(id));
        return this;
    }

    Cert add(ASN1ObjectIdentifier id, boolean isCritical, ASN1Encodable value) throws Exception {
        extensions.add(new Extension(id, isCritical, value.toASN1Primitive().getEncoded("DER")));
        return this;
    }

    Cert with(ASN1ObjectIdentifier id, ASN1Encodable value) throws Exception {
        return without(id).add(id, false, value);
    }

    Cert critical(ASN1ObjectIdentifier id, ASN1Encodable value) throws Exception {
        return without(id).add(id, true, value);
    }

    Cert names(GeneralName... names) throws Exception {
        return with(Extension.subjectAlternativeName, new GeneralNames(names));
    }

    Cert purposes(KeyPurposeId... ids) throws Exception {
        return with(Extension.extendedKeyUsage, new ExtendedKeyUsage(ids));
    }

    byte[] keyId() throws Exception {
        byte[] digest = MessageDigest.getInstance("SHA-1").digest(key.getPublic().getEncoded());
        return Arrays.copyOf(digest, 8);
    }

    /** Adds the ids of the own key and of the key of the CA. */
    Cert ids(Cert ca) throws Exception {
        return with(Extension.subjectKeyIdentifier, new SubjectKeyIdentifier(keyId())).with(
            Extension.authorityKeyIdentifier,
            new AuthorityKeyIdentifier((ca == null ? this : ca).keyId()));
    }

    Cert self() throws Exception {
        return by(this);
    }

    Cert by(Cert ca) throws Exception {
        String type = ca.key.getPrivate().getAlgorithm();
        String name = algorithm != null ? algorithm : switch (type) {
            case "EC" -> "SHA256withECDSA";
            case "EdDSA" -> ca.key.getPublic().getEncoded().length < 50 ? "Ed25519" : "Ed448";
            case "RSASSA-PSS" -> "SHA256withRSAandMGF1";
            default -> "SHA256with" + type;
        };
        AlgorithmIdentifier id = algorithmId != null
            ? algorithmId : new DefaultSignatureAlgorithmIdentifierFinder().find(name);
        ASN1EncodableVector fields = new ASN1EncodableVector();
        if (version > 1) {
            fields.add(new DERTaggedObject(0, new ASN1Integer(version - 1)));
        }
        fields.addAll(new ASN1Encodable[] {
            new ASN1Integer(serial), id, issuer == null ? ca.subject : issuer,
            sequence(time(years[0]), time(years[1])), subject,
            SubjectPublicKeyInfo.getInstance(key.getPublic().getEncoded())});
        if (hasUniqueId) {
            fields.add(new DERTaggedObject(false, 2, new DERBitString(new byte[] {1})));
        }
        if (version > 2 && !extensions.isEmpty()) {
            fields.add(new DERTaggedObject(3, sequence(extensions.toArray(Extension[]::new))));
        }
        Signature signature = Signature.getInstance(name, BC);
        if (id.getAlgorithm().equals(PKCSObjectIdentifiers.id_RSASSA_PSS)) {
            var parameters = java.security.AlgorithmParameters.getInstance("RSASSA-PSS");
            parameters.init(id.getParameters().toASN1Primitive().getEncoded());
            signature = Signature.getInstance("RSASSA-PSS");
            signature.setParameter(
                parameters.getParameterSpec(java.security.spec.PSSParameterSpec.class));
        }
        signature.initSign(ca.key.getPrivate());
        signature.update(new DERSequence(fields).getEncoded());
        DERBitString value = new DERBitString(signature.sign());
        der = sequence(new DERSequence(fields), id, value).getEncoded();
        return this;
    }

    private static Time time(int year) {
        return new Time(Date.from(Instant.parse(year + "-01-01T00:00:00Z")));
    }

    static Certificate[] parsed(List<Cert> chain) throws Exception {
        List<Certificate> all = new ArrayList<>();
        for (Cert cert : chain) {
            var bytes = new ByteArrayInputStream(cert.der);
            all.add(CertificateFactory.getInstance("X.509").generateCertificate(bytes));
        }
        return all.toArray(Certificate[]::new);
    }

    static String pem(String label, byte[] bytes) {
        String text = Base64.getMimeEncoder(64, new byte[] {'\n'}).encodeToString(bytes);
        return "-----BEGIN " + label + "-----\n" + text + "\n-----END " + label + "-----\n";
    }

    String pem() {
        return pem("CERTIFICATE", der);
    }
}
