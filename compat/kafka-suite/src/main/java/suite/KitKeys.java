package suite;

import java.security.GeneralSecurityException;
import java.security.InvalidAlgorithmParameterException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyPairGeneratorSpi;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.Security;
import java.security.spec.AlgorithmParameterSpec;
import java.util.ArrayList;
import java.util.List;

/**
 * Kafka's test kit generates RSA keys for each cluster, even without TLS, which takes more CPU time
 * than most tests. This provider gives it the keys of the previous test again. The keys within a
 * test differ, and every other caller gets new ones.
 */
public final class KitKeys extends KeyPairGeneratorSpi {
    private static final String KIT = "org.apache.kafka.common.test.SslManager";
    private static final List<KeyPair> KEYS = new ArrayList<>();
    private static int used;

    private final KeyPairGenerator real = KeyPairGenerator.getInstance("RSA", "SunRsaSign");

    public KitKeys() throws GeneralSecurityException { }

    static void install() {
        Provider provider = new Provider("KitKeys", "1", "RSA keys for Kafka's test kit") { };
        provider.put("KeyPairGenerator.RSA", KitKeys.class.getName());
        Security.insertProviderAt(provider, 1);
    }

    static synchronized void testEnded() {
        used = 0;
    }

    private static synchronized KeyPair next(KeyPairGenerator real) {
        if (used == KEYS.size()) KEYS.add(real.generateKeyPair());
        return KEYS.get(used++);
    }

    @Override
    public void initialize(int bits, SecureRandom random) {
        real.initialize(bits, random);
    }

    @Override
    public void initialize(AlgorithmParameterSpec parameters, SecureRandom random) throws InvalidAlgorithmParameterException {
        real.initialize(parameters, random);
    }

    @Override
    public KeyPair generateKeyPair() {
        boolean forKit = StackWalker.getInstance().walk(frames -> frames.anyMatch(it -> it.getClassName().equals(KIT)));
        return forKit ? next(real) : real.generateKeyPair();
    }
}
