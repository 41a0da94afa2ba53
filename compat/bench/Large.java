package kraftd.bench;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import javax.net.SocketFactory;

/**
 * kraftd in the shapes of large clusters, each against its plain form: 300 brokers, thousands of
 * ACLs, HTTP, TLS, a held shutdown. CPU times last until the process is quiet again.
 *
 * <p>Expected: a tenth of the brokers has a tenth of the replicas, so both fencings make as many
 * changes, and 300 brokers add only 27 scans. HTTP decodes each change again. Authorizing
 * needs a few searches, whatever the number of ACLs. A start replays while it decodes.
 *
 * <p>{@code bare} only decodes the snapshot. {@code log} is a start that also replays the fencing.
 * {@code feed} is the CPU for the first and the last part of 100,000 changes, with HTTP.
 * {@code guard} is the latency of heartbeats, without and with a held shutdown.
 */
final class Large {
    private static final int SIZE = Integer.getInteger("http.scale", 1_000_000);
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final int ROUNDS = 10;
    private static final String SESSION = "broker.session.timeout.ms=3600000";
    private static final String NO_SNAPSHOT =
        "metadata.log.max.record.bytes.between.snapshots=10000000000";
    private static final String AUTHORIZER = "allow.everyone.if.no.acl.found=true\n"
        + "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

    private final Servers.Paths paths;
    private final int repeats;
    private final Http http;
    private final Scale.Figures figures = new Scale.Figures();

    Large(Servers.Paths paths, int repeats) {
        this.paths = paths;
        this.repeats = repeats;
        http = new Http(paths, repeats);
    }

    void run(List<Row> rows) throws Exception {
        try (Servers few = new Servers(paths, Servers.Kind.KRAFTD);
                Servers many = new Servers(paths, Servers.Kind.KRAFTD)) {
            // Warm up this JVM's TLS.
            try (Servers empty = new Servers(paths, Servers.Kind.KRAFTD)) {
                for (int i = 0; i < ROUNDS; i++) {
                    start(empty, true, "empty");
                }
            }
            few.fill(SIZE, 30);
            many.fill(SIZE, 300);
            for (int i = 0; i < repeats; i++) {
                Scale.bare(paths, few, figures);
                fence(few, 30, "30", false);
                fence(many, 300, "300", false);
                fence(few, 30, "http", true);
                fence(many, 300, "300.http", true);
                System.err.println("  " + figures);
            }
            acls(few);
            feed(few);
            guard(many);
        }
        add(rows, "acls.1.cpu", "us/topic");
        add(rows, "acls.5001.cpu", "us/topic");
        ratio(rows, "acls.5001.cpu", "acls.1.cpu");
        add(rows, "fence.30.peak", "MB");
        add(rows, "fence.300.peak", "MB");
        add(rows, "fence.http.peak", "MB");
        add(rows, "fence.300.http.peak", "MB");
        for (String shape : List.of("30", "300", "http", "300.http")) {
            add(rows, "start." + shape, "ms");
            add(rows, "start." + shape + ".resident", "MB");
            add(rows, "fence." + shape + ".cpu", "ms");
        }
        for (String name : List.of("bare", "start.secure", "log.plain", "log.secure",
                "feed.acls.first", "feed.acls.last", "feed.configs.first", "feed.configs.last",
                "guard.none.p99", "guard.held.p99", "guard.none.worst", "guard.held.worst")) {
            add(rows, name, "ms");
        }
        ratio(rows, "start.30", "bare");
        ratio(rows, "start.secure", "bare");
        ratio(rows, "feed.acls.last", "feed.acls.first");
        ratio(rows, "feed.configs.last", "feed.configs.first");
    }

    private void add(List<Row> rows, String name, String unit) {
        rows.add(new Row("large." + name, unit, "", figures.median(name), Double.NaN));
    }

    private void ratio(List<Row> rows, String name, String to) {
        rows.add(new Row("large." + name + " / " + to, "times", "",
            figures.median(name) / figures.median(to), Double.NaN));
    }

    private static Servers copy(Servers template, String... lines) throws Exception {
        List<String> all = new ArrayList<>(List.of(SESSION, NO_SNAPSHOT));
        all.addAll(List.of(lines));
        return new Servers(template, Servers.Kind.KRAFTD, "", all);
    }

    /** The CPU time in ms, once the process has been nearly idle for half a second. */
    private static double quiet(Process controller) throws Exception {
        for (double last = -1_000; ; TimeUnit.MILLISECONDS.sleep(500)) {
            double now = Usage.of(controller).cpuMs();
            if (now - last < 10) {
                return now;
            }
            last = now;
        }
    }

    private static void fence(Process controller, Connection connection, int broker)
            throws Exception {
        Servers.await("the broker is fenced", controller, 1, () ->
            Boolean.TRUE.equals(Requests.heartbeat(connection, broker, broker, true)) ? 1 : null);
    }

    /** Fences a tenth of the brokers in turn. With HTTP, a {@link Scraper} runs meanwhile. */
    private void fence(Servers template, int brokers, String name, boolean hasHttp)
            throws Exception {
        try (Servers servers = copy(template, http.listener(hasHttp))) {
            long start = System.nanoTime();
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller)) {
                figures.add("start." + name, (System.nanoTime() - start) / 1e6);
                double cpu;
                try (Scraper scraper = new Scraper(hasHttp ? List.of(http) : List.of())) {
                    cpu = quiet(controller);
                    figures.add("start." + name + ".resident", Usage.of(controller).residentMb());
                    for (int i = 0; i < brokers / 10; i++) {
                        fence(controller, connection, Heartbeats.FIRST + i);
                    }
                    // The fencings can end before the next scrape is due.
                    scraper.scrape();
                }
                figures.add("fence." + name + ".cpu", quiet(controller) - cpu);
                figures.add("fence." + name + ".peak", Usage.of(controller).peakMb());
            }
            controller.destroyForcibly().waitFor();
            if (name.equals("30")) {
                try (Servers fresh = copy(template)) {
                    start(fresh, true, "start.secure");
                }
                start(servers, false, "log.plain");
                start(servers, true, "log.secure");
            }
        }
    }

    /** The time to the first write; a secure start has TLS, an authorizer and HTTP. */
    private void start(Servers servers, boolean isSecure, String name) throws Exception {
        if (isSecure) {
            Path store = Tls.store(paths);
            servers.configure(Tls.settings(store));
            servers.configure(List.of("listener.security.protocol.map=CONTROLLER:SSL", AUTHORIZER,
                http.listener(true)));
            Connection.sockets = Tls.trusting(store);
        }
        long start = System.nanoTime();
        Process controller = servers.startController();
        servers.awaitActive(controller).close();
        figures.add(name, (System.nanoTime() - start) / 1e6);
        controller.destroyForcibly().waitFor();
        Connection.sockets = SocketFactory.getDefault();
    }

    /** The client may create topics by an ACL on all of them, which 5,000 others then share. */
    private void acls(Servers template) throws Exception {
        try (Servers servers = copy(template, AUTHORIZER)) {
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller)) {
                Requests.allowTopicsOnly(connection);
                for (String name : List.of("acls.1.cpu", "acls.5001.cpu")) {
                    double cpu = quiet(controller);
                    for (int i = 0; i < ROUNDS; i++) {
                        Requests.createTopics(connection, name + i + "x", 1_000, 1, 3);
                    }
                    figures.add(name, (quiet(controller) - cpu) / ROUNDS);
                    Requests.allow(connection, 0, 5_000, user -> "*");
                }
            }
        }
    }

    /** 100,000 new ACLs, and new configurations of as many groups, with HTTP on. */
    private void feed(Servers template) throws Exception {
        int each = 100_000 / ROUNDS;
        try (Servers servers = copy(template, AUTHORIZER, http.listener(true))) {
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller)) {
                for (String kind : List.of("acls", "configs")) {
                    double cpu = quiet(controller);
                    for (int i = 0; i < ROUNDS; i++) {
                        cpu = i == ROUNDS - 1 ? quiet(controller) : cpu;
                        if (kind.equals("acls")) {
                            Requests.allow(connection, i * each, each, user -> "topic-" + user);
                        } else {
                            Requests.configureGroups(connection, i * each, each);
                        }
                        if (i == 0 || i == ROUNDS - 1) {
                            String name = "feed." + kind + (i == 0 ? ".first" : ".last");
                            figures.add(name, quiet(controller) - cpu);
                        }
                    }
                }
            }
        }
    }

    /** The heartbeats of 298 brokers, while another one runs, and while its shutdown is held. */
    private void guard(Servers template) throws Exception {
        int down = Heartbeats.FIRST;
        int held = down + 1;
        try (Servers servers = copy(template)) {
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller);
                    Heartbeats heartbeats = new Heartbeats(servers.port, 300)) {
                heartbeats.silence(down);
                heartbeats.silence(held);
                Requests.setDefault(connection, "min.insync.replicas", "2");
                Requests.setDefault(connection, "kraftd.shutdown.guard.ms", "240000");
                fence(controller, connection, down);
                TimeUnit.SECONDS.sleep(2);
                for (String name : List.of("guard.none", "guard.held")) {
                    long from = System.nanoTime();
                    boolean isFenced = false;
                    // Ten times the default rate.
                    for (int i = 0; i < 5 * SECONDS; i++) {
                        isFenced |= Requests.wantShutDown(connection, held, name.endsWith("held"));
                        TimeUnit.MILLISECONDS.sleep(200);
                    }
                    double[] took = heartbeats.between(from, System.nanoTime());
                    // A binary without the guard lets the broker go.
                    figures.add(name + ".p99", isFenced ? Double.NaN : Stats.quantile(took, 0.99));
                    figures.add(name + ".worst", isFenced ? Double.NaN : Stats.quantile(took, 1));
                }
            }
        }
    }
}
