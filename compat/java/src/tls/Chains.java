package tls;

import static org.bouncycastle.asn1.x509.Extension.*;
import static org.bouncycastle.asn1.x509.KeyPurposeId.*;
import static tls.Cert.*;

import java.math.BigInteger;
import java.util.*;
import org.bouncycastle.asn1.*;
import org.bouncycastle.asn1.nist.NISTObjectIdentifiers;
import org.bouncycastle.asn1.pkcs.PKCSObjectIdentifiers;
import org.bouncycastle.asn1.pkcs.RSASSAPSSparams;
import org.bouncycastle.asn1.x500.RDN;
import org.bouncycastle.asn1.x500.X500Name;
import org.bouncycastle.asn1.x500.style.BCStyle;
import org.bouncycastle.asn1.x509.*;

/** Chains with the traits of company CAs, and with the faults that are closest to them. */
final class Chains {
    private static final String ANY = "2.5.29.32.0";
    private final TlsRecorder recorder;
    private final Cert root;
    private final Cert issuing;
    private final Cert node;

    Chains(TlsRecorder recorder) {
        this.recorder = recorder;
        root = recorder.root;
        issuing = recorder.issuing;
        node = recorder.node;
    }

    void all() throws Exception {
        orders();
        renewals();
        authorities();
        purposes();
        extensions();
        policies();
        constraints();
        algorithms();
        encodings();
        hosts();
    }

    private void sent(String name, Cert trusted, Cert... chain) {
        sent(name, List.of(trusted), chain);
    }

    private void sent(String name, List<Cert> trusted, Cert... chain) {
        recorder.chain(name, HOST, trusted, List.of(chain));
    }

    /** Signs each certificate with the next one, and the last one with the root. */
    private void below(String name, Cert... chain) throws Exception {
        for (int at = 0; at < chain.length; at++) {
            chain[at].by(at + 1 < chain.length ? chain[at + 1] : root);
        }
        sent(name, root, chain);
    }

    private void orders() throws Exception {
        Cert policy = ca("Policy").by(root);
        Cert lower = ca("Issuing").ids(policy).by(policy);
        Cert other = ca("Other").self();
        sent("usual", root, node, issuing);
        sent("with the root", root, node, issuing, root);
        sent("root before the intermediate", root, node, root, issuing);
        sent("three tiers", root, node, lower, policy);
        sent("three tiers reversed", root, node, root, policy, lower);
        sent("intermediate twice", root, node, issuing, issuing);
        sent("leaf twice", root, node, node, issuing);
        sent("unrelated certificate last", root, node, issuing, other);
        sent("unrelated certificate between", root, node, other, issuing);
        sent("intermediate missing", root, node);
        sent("intermediate only in the trust store", List.of(root, issuing), node);
        sent("intermediate as anchor", issuing, node, issuing, root);
        sent("other root", other, node, issuing, root);
        Cert forger = ca("Root").key("forger", "secp256r1").self();
        sent("root of the same name", root, node, ca("Issuing").by(forger), forger);
        sent("leaf with a wrong signature", root, leaf().by(ca("Issuing").key("x", "secp256r1")),
            issuing);
        Cert first = ca("Issuing").by(ca("Loop"));
        sent("loop", root, node, root, first, ca("Loop").by(first));
        List<Cert> tiers = new ArrayList<>(List.of(root));
        for (int count = 1; count <= 10; count++) {
            tiers.add(0, ca("Tier " + count).by(tiers.get(0)));
            List<Cert> chain = new ArrayList<>(tiers.subList(0, count));
            chain.add(0, leaf().by(tiers.get(0)));
            if (count == 5 || count == 6 || count > 8) {
                recorder.chain(count + " intermediates", HOST, List.of(root), chain);
            }
            if (count == 5 || count == 6) {
                Collections.reverse(chain.subList(1, chain.size()));
                recorder.chain(count + " intermediates reversed", HOST, List.of(root), chain);
            }
        }
    }

    private void renewals() throws Exception {
        Cert old = ca("Old root").self();
        Cert cross = ca("Root").ids(old).by(old);
        Cert expiredCross = ca("Root").years(2000, 2001).by(old);
        Cert expired = ca("Issuing").years(2000, 2001).by(root);
        sent("cross-signed, old root trusted", old, node, issuing, cross);
        sent("cross-signed, new root trusted", root, node, issuing, cross);
        sent("expired cross, both trusted", List.of(old, root), node, issuing, expiredCross);
        sent("expired cross, old root trusted", old, node, issuing, expiredCross);
        sent("expired intermediate", root, node, expired);
        sent("future intermediate", root, node, ca("Issuing").years(2100, 2120).by(root));
        sent("expired and renewed intermediate", root, node, expired, issuing);
        sent("expired intermediate, renewed one trusted", issuing, node, expired);
        sent("expired intermediate as anchor", expired, node);
        sent("expired root", ca("Root").years(2000, 2001).self(), node, issuing);
        Cert rekeyed = ca("Issuing").key("second", "secp256r1").ids(root).by(root);
        sent("intermediate with the other key", List.of(root, issuing), node, rekeyed);
        sent("intermediate with both keys", root, node, rekeyed, issuing);
        Cert next = ca("Root").key("second", "secp256r1").ids(null).self();
        sent("two roots of one name", List.of(next, root), node, issuing);
        Cert link = ca("Root").key("second", "secp256r1").ids(root).by(root);
        sent("link from the old key", root, leaf().ids(next).by(next), link);
        sent("root with another key id",
            ca("Root").with(subjectKeyIdentifier, new DEROctetString(new byte[8])).self(),
            node, issuing);
        GeneralNames rootName = new GeneralNames(new GeneralName(root.subject));
        Cert pinned = leaf().with(authorityKeyIdentifier,
            new AuthorityKeyIdentifier(root.keyId(), rootName, root.serial)).by(root);
        sent("serial of the root in the leaf", root, pinned);
        sent("serial of the root before its renewal", ca("Root").ids(null).self(), pinned);
        Cert otherId = ca("Issuing").with(subjectKeyIdentifier, new DEROctetString(new byte[8]));
        sent("intermediate with another key id", root, node, otherId.by(root));
        sent("intermediate with another key id, unordered", root, node, root, otherId);
        Cert own = leaf().self();
        sent("trusted leaf", own, own);
        sent("trusted leaf, renewed with its key", own, leaf().self());
        sent("trusted leaf, expired copy with its key", own, leaf().years(2000, 2001).self());
        sent("trusted leaf, copy with another host", leaf().names(dns("a.test")).self(), own);
        sent("trusted leaf signs another", own, leaf().named("CN=b").key("b", "secp256r1").by(own));
        Cert signing = leaf().purposes(id_kp_codeSigning).self();
        sent("trusted leaf for another purpose", signing, signing);
    }

    private static Cert limited(String name, int length) throws Exception {
        return ca(name).critical(basicConstraints, new BasicConstraints(length));
    }

    private void authorities() throws Exception {
        KeyUsage signs = new KeyUsage(KeyUsage.digitalSignature);
        Map<String, java.util.concurrent.Callable<Cert>> forms = new LinkedHashMap<>();
        forms.put("without basicConstraints", () -> ca("A").without(basicConstraints));
        forms.put("with CA:FALSE",
            () -> ca("A").with(basicConstraints, new BasicConstraints(false)));
        forms.put("with basicConstraints not critical",
            () -> ca("A").with(basicConstraints, new BasicConstraints(true)));
        forms.put("without keyUsage", () -> ca("A").without(keyUsage));
        forms.put("without keyCertSign", () -> ca("A").with(keyUsage, signs));
        forms.put("of version 1", () -> ca("A").v1());
        forms.put("with an unknown critical extension",
            () -> ca("A").critical(oid("1.2.3.4"), DERNull.INSTANCE));
        for (var form : forms.entrySet()) {
            below("intermediate " + form.getKey(), leaf(), form.getValue().call());
            Cert anchor = form.getValue().call().self();
            sent("root " + form.getKey(), anchor, leaf().by(anchor));
        }
        below("path length 0", leaf(), limited("A", 0));
        below("path length 1", leaf(), ca("B"), limited("A", 1));
        below("path length exceeded", leaf(), ca("B"), limited("A", 0));
        below("path length raised below", leaf(), ca("C"), limited("B", 5), limited("A", 1));
        below("path length with a new key", leaf(), ca("A").key("second", "secp256r1"),
            limited("A", 0));
        Cert anchor = limited("Root", 0).self();
        sent("path length of the root exceeded", anchor, node, issuing);
        below("leaf that is a CA", leaf().critical(basicConstraints, new BasicConstraints(true)),
            limited("A", 0));
    }

    private void purposes() throws Exception {
        Map<String, KeyPurposeId[]> all = new LinkedHashMap<>();
        all.put("both", new KeyPurposeId[] {id_kp_serverAuth, id_kp_clientAuth});
        all.put("servers", new KeyPurposeId[] {id_kp_serverAuth});
        all.put("clients", new KeyPurposeId[] {id_kp_clientAuth});
        all.put("any purpose", new KeyPurposeId[] {anyExtendedKeyUsage});
        all.put("mail", new KeyPurposeId[] {id_kp_emailProtection});
        all.put("gated cryptography", new KeyPurposeId[] {id_kp_msSGC});
        for (var it : all.entrySet()) {
            below("leaf for " + it.getKey(), leaf().purposes(it.getValue()));
            below("intermediate for " + it.getKey(), leaf(), ca("A").purposes(it.getValue()));
        }
        for (int bits : new int[] {0x80, 0xa0, 0x20, 0x08, 0x40}) {
            below("keyUsage " + bits, leaf().critical(keyUsage, new KeyUsage(bits)));
        }
        for (int bits : new int[] {0x80, 0x40, 0xc0, 0x20}) {
            below("nsCertType " + bits,
                leaf().with(oid("2.16.840.1.113730.1.1"), new KeyUsage(bits)));
        }
    }

    private void extensions() throws Exception {
        GeneralName url = new GeneralName(6, "ldap:///CN=Issuing%20CA,DC=corp?cACertificate");
        GeneralNames urls = new GeneralNames(url);
        Map<String, ASN1Encodable> all = new LinkedHashMap<>();
        all.put("2.5.29.14", new DEROctetString(new byte[8]));
        all.put("2.5.29.17", new GeneralNames(dns(HOST)));
        all.put("2.5.29.18", urls);
        all.put("2.5.29.19", new BasicConstraints(false));
        all.put("2.5.29.31",
            sequence(new DistributionPoint(new DistributionPointName(urls), null, null)));
        all.put("2.5.29.37", sequence(id_kp_serverAuth, id_kp_clientAuth));
        all.put("1.3.6.1.5.5.7.1.1", sequence(sequence(AccessDescription.id_ad_caIssuers, url)));
        all.put("2.16.840.1.113730.1.1", new KeyUsage(0xc0));
        all.put("1.3.6.1.4.1.311.20.2", new DERBMPString("WebServer"));
        all.put("1.3.6.1.4.1.311.21.7",
            sequence(oid("1.3.6.1.4.1.311.21.8.16245382.12313948.1"), new ASN1Integer(100)));
        all.put("1.3.6.1.4.1.311.21.10", sequence(sequence(id_kp_serverAuth)));
        all.put("2.25.329800735698586629295641978511506172918", DERNull.INSTANCE);
        Cert full = leaf();
        for (var it : all.entrySet()) {
            full.with(oid(it.getKey()), it.getValue());
            below("critical " + it.getKey(), leaf().critical(oid(it.getKey()), it.getValue()));
        }
        below("all these extensions, not critical", full);
        below("extension twice",
            leaf().add(subjectAlternativeName, false, new GeneralNames(dns("a.test"))));
        for (var id : List.of(certificatePolicies, cRLDistributionPoints, extendedKeyUsage)) {
            below("malformed " + id, leaf().with(id, new ASN1Integer(1)));
            below("malformed critical " + id, leaf().critical(id, new ASN1Integer(1)));
        }
        below("user principal name", leaf().names(principalName(), dns(HOST)));
        below("SPIFFE id", leaf().names(new GeneralName(6, "spiffe://test/ns/a"), dns(HOST)));
        below("empty subject", leaf().named(new X500Name(new RDN[0]))
            .critical(subjectAlternativeName, new GeneralNames(dns(HOST))));
        below("empty subject, names not critical", leaf().named(new X500Name(new RDN[0])));
    }

    private static GeneralName principalName() {
        return new GeneralName(0, sequence(oid("1.3.6.1.4.1.311.20.2.3"),
            new DERTaggedObject(0, new DERUTF8String("node@kafka.test"))));
    }

    private static Cert policy(Cert cert, String id) throws Exception {
        return cert.critical(certificatePolicies, sequence(sequence(oid(id))));
    }

    /** The field 0 requires a policy, the field 1 forbids mappings, after `skip` certificates. */
    private static Cert demanding(Cert cert, int field, int skip) throws Exception {
        return cert.critical(policyConstraints,
            sequence(new DERTaggedObject(false, field, new ASN1Integer(skip))));
    }

    private void policies() throws Exception {
        var qualified = sequence(sequence(oid("1.2.3"),
            sequence(new PolicyQualifierInfo("http://pki.test/cps"))));
        below("critical policy", policy(leaf(), "1.2.3"));
        below("critical policies that differ", policy(leaf(), "1.2.3"), policy(ca("A"), "1.2.4"));
        below("policy with a statement", leaf().with(certificatePolicies, qualified));
        below("critical policy with a statement", leaf().critical(certificatePolicies, qualified));
        below("critical policy with a statement, CA without policies",
            leaf().critical(certificatePolicies, qualified), ca("A"));
        below("critical policy with a statement in the CA",
            leaf(), ca("A").critical(certificatePolicies, qualified));
        for (String upper : List.of("1.2.3", ANY)) {
            for (String lower : List.of("1.2.3", "1.2.4", ANY)) {
                below("required policy " + upper + ", leaf " + lower,
                    policy(leaf(), lower), demanding(policy(ca("A"), upper), 0, 0));
            }
        }
        for (int skip = 0; skip < 4; skip++) {
            below("no policy, required after " + skip, leaf(), ca("B"),
                demanding(policy(ca("A"), ANY), 0, skip));
        }
        below("no policy, required by the leaf", demanding(leaf(), 0, 0));
        var mapping = sequence(sequence(oid("1.2.3"), oid("1.2.4")));
        for (String lower : List.of("1.2.3", "1.2.4")) {
            below("mapped policy, leaf " + lower, policy(leaf(), lower),
                demanding(policy(ca("A"), "1.2.3"), 0, 0).critical(policyMappings, mapping));
        }
        below("mapping of any policy", leaf(), policy(ca("A"), ANY)
            .critical(policyMappings, sequence(sequence(oid(ANY), oid("1.2.4")))));
        for (int skip = 0; skip < 2; skip++) {
            below("mapping forbidden after " + skip, policy(leaf(), "1.2.4"),
                demanding(policy(ca("B"), "1.2.3"), 0, 0).critical(policyMappings, mapping),
                demanding(policy(ca("A"), ANY), 1, skip));
            below("any policy forbidden after " + skip, policy(leaf(), ANY), demanding(
                policy(ca("A"), ANY), 0, 0).critical(inhibitAnyPolicy, new ASN1Integer(skip)));
        }
    }

    private static Cert constrained(String name, int field, GeneralName base) throws Exception {
        return ca(name).critical(nameConstraints,
            sequence(new DERTaggedObject(false, field, sequence(sequence(base)))));
    }

    /** Records the leaf below a CA that permits `base`, and below one that excludes it. */
    private void subtree(String name, GeneralName base, Cert leaf) throws Exception {
        below("permitted " + name, leaf, constrained("A", 0, base));
        below("excluded " + name, leaf, constrained("A", 1, base));
    }

    private void constraints() throws Exception {
        GeneralName domain = dns("kafka.test");
        for (String base : List.of("kafka.test", ".kafka.test", "KAFKA.test", "afka.test", HOST,
                "." + HOST, "")) {
            subtree("DNS \"" + base + "\"", dns(base), leaf());
        }
        subtree("DNS, leaf also for localhost", domain, leaf().names(dns(HOST), dns("localhost")));
        subtree("DNS, wildcard", domain, leaf().names(dns("*.kafka.test")));
        subtree("host, wildcard", dns(HOST), leaf().names(dns("*.kafka.test")));
        for (String common : List.of(HOST, "admin", "Ann Lee", "10.1.2.3", "*.kafka.test")) {
            subtree("DNS, only CN " + common, domain,
                leaf().named("CN=" + common).without(subjectAlternativeName));
        }
        subtree("other DNS, only CN *.kafka.test", dns("other.test"),
            leaf().named("CN=*.kafka.test").without(subjectAlternativeName));
        GeneralName network = new GeneralName(7, "10.0.0.0/8");
        for (String address : List.of("10.1.2.3", "127.0.0.1", "::1")) {
            subtree("network, " + address, network,
                leaf().names(dns(HOST), new GeneralName(7, address)));
        }
        subtree("network, no address", network, leaf());
        subtree("network, address in the CN", network, leaf().named("CN=127.0.0.1"));
        for (String base : List.of("O=Test", "O=TEST", "O=Other", "CN=node")) {
            subtree("directory " + base, new GeneralName(new X500Name(base)), leaf());
        }
        GeneralName mail = new GeneralName(1, "node@kafka.test");
        for (String base : List.of("kafka.test", ".test", "test", "node@kafka.test")) {
            subtree("mail " + base, new GeneralName(1, base), leaf().names(dns(HOST), mail));
        }
        subtree("mail, in the subject", new GeneralName(1, "other.test"),
            leaf().named("E=node@kafka.test,CN=" + HOST).without(subjectAlternativeName));
        for (String base : List.of("a.kafka.test", ".kafka.test", "kafka.test")) {
            subtree("URI " + base, new GeneralName(6, base),
                leaf().names(dns(HOST), new GeneralName(6, "spiffe://u@a.kafka.test:1/b")));
        }
        subtree("principal name, leaf without", principalName(), leaf());
        subtree("principal name", principalName(), leaf().names(dns(HOST), principalName()));
        below("constraint two tiers above", leaf(), ca("B"), constrained("A", 0, dns("a.test")));
        below("constraint widened below", leaf(), constrained("B", 0, domain),
            constrained("A", 0, dns("a.test")));
        below("constraint on the name of a CA", leaf(), ca("B").named("O=Other,CN=B"),
            constrained("A", 0, new GeneralName(new X500Name("O=Test"))));
        for (String common : List.of("Issuing", "Issuing CA")) {
            below("DNS constraint above the CA " + common, leaf(), ca(common),
                constrained("A", 0, domain));
        }
        below("constraint with a maximum", leaf(), ca("A").critical(nameConstraints,
            new NameConstraints(new GeneralSubtree[] {
                new GeneralSubtree(domain, BigInteger.ZERO, BigInteger.ONE)}, null)));
        for (String base : List.of("kafka.test", "other.test")) {
            Cert anchor = constrained("A", 0, dns(base)).self();
            sent("root for " + base, anchor, leaf().by(anchor));
        }
        Cert anchor = constrained("A", 0, domain).self();
        sent("root for kafka.test, only CN admin", anchor,
            leaf().named("CN=admin").without(subjectAlternativeName).by(anchor));
    }

    private static AlgorithmIdentifier pss(ASN1Encodable hashParameters, int salt) {
        var hash = new AlgorithmIdentifier(NISTObjectIdentifiers.id_sha256, hashParameters);
        var mask = new AlgorithmIdentifier(PKCSObjectIdentifiers.id_mgf1, hash);
        return new AlgorithmIdentifier(PKCSObjectIdentifiers.id_RSASSA_PSS,
            new RSASSAPSSparams(hash, mask, new ASN1Integer(salt), new ASN1Integer(1)));
    }

    private void algorithms() throws Exception {
        for (String type : List.of("RSA:512", "RSA:1024", "RSA:2048", "RSA:4096", "RSASSA-PSS:2048",
                "DSA:2048", "secp384r1", "secp521r1", "secp256k1", "brainpoolP256r1", "Ed25519",
                "Ed448")) {
            Cert anchor = ca("A").key("node", type).self();
            sent("root key " + type, anchor, leaf().by(anchor));
            below("leaf key " + type, leaf().key("node", type));
        }
        Cert rsa = ca("A").key("node", "RSA:2048").signedWith("SHA1withRSA").self();
        for (String name : List.of("MD5withRSA", "SHA1withRSA", "SHA224withRSA", "SHA256withRSA",
                "SHA384withRSA", "SHA512withRSA", "SHA3-256withRSA", "SHA1withRSAandMGF1",
                "SHA256withRSAandMGF1", "SHA384withRSAandMGF1", "SHA512withRSAandMGF1")) {
            sent(name, rsa, leaf().signedWith(name).by(rsa), rsa);
        }
        for (String hash : List.of("SHA1", "SHA384", "SHA512")) {
            below(hash + "withECDSA", leaf().signedWith(hash + "withECDSA"));
        }
        below("intermediate signed with SHA-1", leaf(), ca("A").signedWith("SHA1withECDSA"));
        below("intermediate key RSA:1024", leaf(), ca("A").key("node", "RSA:1024"));
        Map<String, AlgorithmIdentifier> ids = new LinkedHashMap<>();
        ids.put("PSS without NULL", pss(null, 32));
        ids.put("PSS with the longest salt", pss(DERNull.INSTANCE, 222));
        ids.put("RSA without NULL",
            new AlgorithmIdentifier(PKCSObjectIdentifiers.sha256WithRSAEncryption));
        ids.put("ECDSA with NULL",
            new AlgorithmIdentifier(oid("1.2.840.10045.4.3.2"), DERNull.INSTANCE));
        for (var id : ids.entrySet()) {
            Cert anchor = id.getKey().startsWith("EC") ? root : rsa;
            sent(id.getKey(), anchor,
                leaf().change(it -> it.algorithmId = id.getValue()).by(anchor));
        }
    }

    private static X500Name common(ASN1Encodable value) {
        return new X500Name(new RDN[] {new RDN(BCStyle.CN, value)});
    }

    private void encodings() throws Exception {
        for (String serial : List.of("0", "-5", "f".repeat(40), "f".repeat(64))) {
            below("serial " + serial, leaf().change(it -> it.serial = new BigInteger(serial, 16)));
        }
        below("valid from 1960 to 9999", leaf().years(1960, 9999));
        below("unique id", leaf().change(it -> it.hasUniqueId = true));
        below("version 1 below two CAs", leaf().named("CN=" + HOST).v1(), ca("B"), ca("A"));
        Cert anchor = ca("A").named(common(new DERUTF8String("Corp CA"))).self();
        Cert middle = ca("A").named(anchor.subject).by(root);
        Map<String, ASN1Encodable> issuers = new LinkedHashMap<>();
        issuers.put("as PrintableString", new DERPrintableString("Corp CA"));
        issuers.put("in other case and spacing", new DERUTF8String(" corp  ca"));
        issuers.put("as T61String", new DERT61String("Corp CA"));
        issuers.put("as BMPString", new DERBMPString("Corp CA"));
        for (var issuer : issuers.entrySet()) {
            Cert cert = leaf().change(it -> it.issuer = common(issuer.getValue())).by(anchor);
            sent("name of the root " + issuer.getKey(), anchor, cert);
            sent("name of the intermediate " + issuer.getKey(), root, cert, middle);
        }
        for (ASN1Encodable name : List.of(new DERBMPString(HOST), new DERT61String(HOST),
                new DERIA5String(HOST), new DERPrintableString("*.kafka.test"))) {
            below("host in a CN of " + name.getClass().getSimpleName(),
                leaf().named(common(name)).without(subjectAlternativeName));
        }
        below("Latin-1 in names", leaf(), ca("A").named(common(new DERT61String("M\u00fcller"))));
        below("domain components", leaf().named("DC=test,DC=kafka,CN=node+UID=1"),
            ca("A").named("DC=test,DC=kafka,CN=kafka-DC01-CA"));
    }

    private void hosts() throws Exception {
        for (String pair : List.of("NODE1.Kafka.Test node1.kafka.test", "node1 node1", "* node1",
                "node_1.kafka.test node_1.kafka.test", "*.kafka.test node_1.kafka.test",
                "*.kafka.test node1.kafka.test", "node*.kafka.test node1.kafka.test",
                "*.*.test node1.kafka.test", "node1.*.test node1.kafka.test", "*.test kafka.test",
                "*.kafka.test a.b.kafka.test", "node1.kafka.test. node1.kafka.test",
                "node1.kafka.test node1.kafka.test.", "1node.test 1node.test",
                "xn--mller-kva.test xn--mller-kva.test", "127.0.0.1 127.0.0.1")) {
            String[] parts = pair.split(" ");
            Cert cert = leaf().names(dns(parts[0])).by(root);
            recorder.chain("name " + parts[0] + " for " + parts[1], parts[1], List.of(root),
                List.of(cert));
        }
        for (String odd : List.of("a_b.test", "a b.test", "node1.kafka.test:9093")) {
            below("further name " + odd, leaf().names(dns(odd), dns(HOST)));
        }
        for (String address : List.of("127.0.0.1", "0:0:0:0:0:0:0:1")) {
            Cert cert = leaf().names(new GeneralName(7, address)).by(root);
            recorder.chain("address " + address, address, List.of(root), List.of(cert));
        }
        below("two CNs, host last", leaf().named("CN=a,CN=" + HOST).v1());
        below("two CNs, host first", leaf().named("CN=" + HOST + ",CN=a").v1());
    }
}
