package kraftd.compat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.config.ConfigResource;

/**
 * A single controller that finds open transactions in its log. Java writes a small transaction in
 * one batch, so real logs rarely end inside one. This scenario kills the controller and cuts its
 * batches as such a crash would (see {@link Cut}).
 */
final class AbortedLife {
    private final FullRecorder recorder;
    private final Cluster cluster;

    AbortedLife(FullRecorder recorder) throws Exception {
        this.recorder = recorder;
        cluster = new Cluster(recorder.jars, recorder.conf, false, 1);
    }

    void record() throws Exception {
        try (cluster) {
            cluster.controller(1, "metadata.log.max.record.bytes.between.snapshots=1500");
            cluster.format(1);
            cluster.start(1);
            cluster.kill(1);
            // Up to 4.0, Java exits if the open transaction holds the metadata version.
            if (recorder.since(4, 1)) {
                edit(batches -> List.of(batches.get(0), batches.get(1).firstRecords(1)));
                recorder.copy(cluster.directory(1), "aborted-before-bootstrap");
            }

            cluster.start(1);
            try (Admin controllers = cluster.controllers()) {
                change(new Work(controllers), 1, 20);
                cluster.awaitCaughtUp(1);
            }
            cluster.kill(1);
            edit(AbortedLife::reopened);
            recorder.copy(cluster.directory(1), "aborted-open");

            cluster.start(1);
            try (Admin controllers = cluster.controllers()) {
                change(new Work(controllers), 20, 40);
                cluster.awaitCaughtUp(1);
            }
            cluster.stop(1);
            recorder.copy(cluster.directory(1), "aborted");
        }
    }

    private static void change(Work work, int from, int to) throws Exception {
        for (int i = from; i < to; i++) {
            work.set(ConfigResource.Type.BROKER, "", "log.retention.ms", "" + 1000 * i);
            work.set(ConfigResource.Type.CLIENT_METRICS, "watch-" + i % 4, "interval.ms",
                "" + 1000 * i);
        }
    }

    /**
     * Appends a second BeginTransaction, then batches that revert later changes. The state shows it
     * if they are wrongly applied.
     */
    private static List<Cut> reopened(List<Cut> batches) {
        List<Cut> all = new ArrayList<>(batches);
        Cut last = all.get(all.size() - 1);
        Cut begin = all.get(1).firstRecords(1).movedAfter(last);
        all.add(begin);
        List<Cut> old = batches.stream().filter(it -> it.contains("log.retention.ms")
            || it.contains("interval.ms")).limit(6).toList();
        for (Cut batch : old) {
            all.add(batch.movedAfter(all.get(all.size() - 1)));
        }
        return all;
    }

    private interface Edit {
        List<Cut> of(List<Cut> batches);
    }

    /** Rewrites the log; its indexes are built again by the next start. */
    private void edit(Edit edit) throws Exception {
        Path log = cluster.directory(1).resolve("__cluster_metadata-0");
        Path segment = log.resolve("00000000000000000000.log");
        List<Cut> batches = edit.of(Cut.all(Files.readAllBytes(segment)));
        Files.write(segment, Cut.bytes(batches));
        try (Stream<Path> files = Files.list(log)) {
            for (Path file : files.toList()) {
                if (file.toString().endsWith("index")) {
                    Files.delete(file);
                }
            }
        }
    }
}
