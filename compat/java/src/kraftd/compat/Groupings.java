package kraftd.compat;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** Applies the batches of a log in groups, as a broker does. Works with every release. */
final class Groupings {
    /** A broker that starts applies everything since its snapshot. Such runs begin this far apart. */
    private static final int SNAPSHOT_EVERY = 50;

    private Groupings() {}

    /**
     * The file has one line of Base64 records for each batch. Prints "FIRST END PART" for each run of
     * up to {@code width} batches, and each part of the image, that differs from the replay of single
     * records.
     */
    static void run(Path file, int width, Consumer<String> print) throws IOException {
        List<List<ApiMessage>> batches = Files.readAllLines(file).stream()
            .map(line -> Arrays.stream(line.split(" ")).map(Groupings::decode).toList()).toList();
        MetadataImage image = MetadataImage.EMPTY;
        List<MetadataImage> before = new ArrayList<>();
        for (List<ApiMessage> batch : batches) {
            before.add(image);
            for (ApiMessage record : batch) {
                image = apply(image, List.of(List.of(record)));
            }
            Map<String, Object> expected = parts(image);
            int end = before.size();
            for (int first = 0; first < end; first++) {
                if (end - first > width && (first % SNAPSHOT_EVERY != 0 || end % SNAPSHOT_EVERY != 0)) {
                    continue;
                }
                String run = first + " " + end + " ";
                try {
                    Map<String, Object> found = parts(apply(before.get(first), batches.subList(first, end)));
                    expected.keySet().stream().filter(part -> !expected.get(part).equals(found.get(part)))
                        .forEach(part -> print.accept(run + (onlyLacks(found.get(part), expected.get(part)) ? "missing " : "") + part));
                } catch (RuntimeException e) {
                    print.accept(run + e.getClass().getSimpleName() + " at " + e.getStackTrace()[0]);
                }
            }
        }
    }

    private static boolean onlyLacks(Object found, Object expected) {
        return found instanceof Set<?> some && expected instanceof Set<?> all && all.containsAll(some);
    }

    private static ApiMessage decode(String text) {
        byte[] bytes = Base64.getDecoder().decode(text);
        return new MetadataRecordSerde().read(new ByteBufferAccessor(ByteBuffer.wrap(bytes)), bytes.length).message();
    }

    private static MetadataImage apply(MetadataImage image, List<List<ApiMessage>> batches) {
        MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
        batches.stream().flatMap(List::stream).forEach(delta::replay);
        return delta.apply(MetadataProvenance.EMPTY);
    }

    private static Map<String, Object> parts(MetadataImage image) {
        return Map.of(
            "features", image.features(),
            "brokers", image.cluster().brokers(),
            "controllers", image.cluster().controllers(),
            "topics", image.topics(),
            "settings", without(image.configs().resourceData(), settings -> settings.isEmpty()),
            "quotas", without(image.clientQuotas().entities(), quotas -> quotas.isEmpty()),
            "producer ids", image.producerIds(),
            "ACLs", image.acls().acls(),
            "users", image.scram().mechanisms().entrySet().stream().flatMap(mechanism -> mechanism.getValue()
                .entrySet().stream().map(user -> user.getValue().toRecord(user.getKey(), mechanism.getKey())))
                .collect(Collectors.toSet()),
            "tokens", image.delegationTokens().tokens().entrySet().stream()
                .map(token -> token.getValue().toRecord().toString()).sorted().toList());
    }

    /** An empty entry means the same as none. */
    private static <K, V> Map<K, V> without(Map<K, V> all, Predicate<V> isEmpty) {
        Map<K, V> kept = new HashMap<>(all);
        kept.values().removeIf(isEmpty);
        return kept;
    }
}
