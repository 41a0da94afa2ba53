package kraftd.bench;

import java.util.Map;

/**
 * The limits that {@code bench.sh} enforces, by measure.
 *
 * <p>A target must also hold on a machine that is half as fast, so none is a time. Each is a limit
 * on memory, a count, or a ratio to Java's better figure of the same run. Ratios vary between runs
 * too: add one only if the recorded figures are at least 1.5 times as good.
 */
final class Targets {
    private static final Map<String, String> BY_MEASURE = Map.ofEntries(
        Map.entry("large.fence.30.peak", "< 112"),
        Map.entry("large.fence.300.peak", "< 150"),
        Map.entry("roll.1M.1 voter.peak", "< 170"),
        Map.entry("roll.1M.3 voters.leader.changes", "< 1"),
        Map.entry("scale.1M.peak", "< 250"),
        Map.entry("scale.1M.after", "< 120"),
        Map.entry("scale.1M.snapshot.wall", "< Java / 2"),
        // A time, as an exception: Java's figure is too large to be a useful limit.
        Map.entry("scale.1M.busy.p99", "< 5"),
        Map.entry("watch.memory", "< 30"),
        Map.entry("logins.2000.memory", "< Java / 1"),
        Map.entry("answers.audit.blocked.dropped", "> 0"),
        Map.entry("heartbeats.flood.rate", "> Java * 1"),
        Map.entry("reads.idle.missed", "< 1"),
        Map.entry("reads.idle.write.p50", "< Java / 1"),
        Map.entry("reads.frozen.write.p50", "< Java / 1"),
        Map.entry("reads.distant.write.p50", "< Java / 1"),
        Map.entry("creates.3 voters.1.cpu", "< Java / 10"),
        Map.entry("creates.3 voters.batches.rate", "> Java * 5"));

    /** The measures of {@link WholeReturn}, for any number of partitions and of brokers. */
    private static final Map<String, String> OF_RETURN = Map.of(
        "leader.changes", "< 1",
        "unasked", "< 1",
        "download.memory", "< 64",
        "cpu", "< Java / 2",
        "download.cpu", "< Java / 1",
        "growth", "< 2");

    /** The partitions of {@link Large} and {@link Watch}, whose measures do not name their size. */
    private static final int SIZE = Integer.getInteger("http.scale", 1_000_000);

    private Targets() {
    }

    /** The target of a measure, or an empty text if it has none in this run. */
    static String of(String measure) {
        if (measure.startsWith("return.")) {
            String withoutSizes = measure.replaceFirst("^return(\\.\\d\\w*)+\\.", "");
            return OF_RETURN.getOrDefault(withoutSizes, "");
        }

        boolean growsWithSize = measure.startsWith("large.") || measure.startsWith("watch.");
        if (growsWithSize && SIZE > 1_000_000) {
            return "";
        }
        return BY_MEASURE.getOrDefault(measure, "");
    }
}
