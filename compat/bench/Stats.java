package kraftd.bench;

import java.util.Arrays;

/** Quantiles of measured values. */
final class Stats {
    private Stats() {
    }

    static double median(double[] values) {
        return quantile(values, 0.5);
    }

    static double quantile(double[] values, double q) {
        double[] sorted = values.clone();
        Arrays.sort(sorted);
        return sorted[(int) Math.round(q * (sorted.length - 1))];
    }
}
