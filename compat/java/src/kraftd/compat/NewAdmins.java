package kraftd.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.apache.kafka.clients.admin.Admin;

/** Admin clients that start one after another, as those of tools and operators do. */
final class NewAdmins {
    private NewAdmins() {}

    /**
     * CONTROLLERS COUNT: each client describes the quorum once. Prints "started" after a quarter of
     * the starts, and at the end "MILLISECONDS ok" or "MILLISECONDS EXCEPTION" for each client.
     */
    static void run(Properties to, List<String> args, Consumer<String> print) throws Exception {
        to.put("bootstrap.controllers", args.get(0));
        to.put("request.timeout.ms", "10000");
        to.put("default.api.timeout.ms", "10000");
        int count = Integer.parseInt(args.get(1));
        List<Admin> admins = new ArrayList<>();
        List<CompletableFuture<String>> outcomes = new ArrayList<>();
        try {
            for (int i = 0; i < count; i++) {
                if (i == count / 4) {
                    print.accept("started");
                }
                long start = System.nanoTime();
                admins.add(Admin.create(to));
                var described = admins.get(i).describeMetadataQuorum().quorumInfo().toCompletionStage();
                outcomes.add(described.handle((info, error) -> (System.nanoTime() - start) / 1_000_000 + " "
                    + (error == null ? "ok" : error.getClass().getSimpleName())).toCompletableFuture());
            }
            outcomes.forEach(it -> print.accept(it.join()));
        } finally {
            admins.forEach(it -> it.close(Duration.ZERO));
        }
    }
}
