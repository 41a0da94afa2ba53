package kraftd.bench;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/**
 * The cost of the HTTP listener, and the delay of an observer.
 *
 * <p>{@code off} is a controller without HTTP. {@code on} has an open status page and is scraped
 * each second. Both get a write each second, so that the page has changes to show. Runs alternate,
 * and {@code off.spread}, the range of their p99, shows the noise. Expected: no difference, because
 * HTTP reads published images on its own threads.
 *
 * <p>{@code delay} lasts from the response to CreateTopics, which follows the commit, until
 * the observer's API has the topic. Expected: a fetch, an fsync and an HTTP request, 2 ms.
 */
final class Http {
    private static final String[] SIZES = System.getProperty("http.scale").trim().split("\\s+");
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final int CREATES = Integer.getInteger("creates", 500);
    private static final int WARM_UP_SECONDS = 3;
    private static final String LONG_SESSION = "broker.session.timeout.ms=3600000";

    /** In the order of the visits.  */
    private static final Map<String, String> VIEWS = new LinkedHashMap<>();

    static {
        VIEWS.put("overview", "/");
        VIEWS.put("broker", "/?view=broker&name=" + Heartbeats.FENCED);
        VIEWS.put("neighbour", "/?view=broker&name=" + Heartbeats.FIRST);
        VIEWS.put("partitions", "/?view=partitions&state=underReplicated");
        VIEWS.put("topic", "/?view=topic&name=service-0.events-0");
        VIEWS.put("search", "/?view=search&q=events-7");
        for (String view : List.of("topics", "brokers", "configs", "acls", "changes")) {
            VIEWS.put(view, "/?view=" + view);
        }
    }

    private final Servers.Paths paths;
    private final int repeats;
    private String address;

    Http(Servers.Paths paths, int repeats) {
        this.paths = paths;
        this.repeats = repeats;
    }

    void run(List<Row> rows) throws Exception {
        rows.add(row("idle.off.resident", "MB", idleMb(false)));
        rows.add(row("idle.on.resident", "MB", idleMb(true)));
        for (String size : SIZES) {
            cost(rows, Integer.parseInt(size));
        }
        for (Servers.Kind leader : Servers.kinds()) {
            double[] delays = delays(leader);
            String of = "delay." + leader.name().toLowerCase() + "-leader.";
            rows.add(row(of + "p50", "ms", Stats.median(delays)));
            rows.add(row(of + "p99", "ms", Stats.quantile(delays, 0.99)));
        }
    }

    /** The status page before a broker is fenced, at that moment, and a second later. */
    void pages(List<Row> rows) throws Exception {
        int size = Integer.parseInt(SIZES[0]);
        Scale.Figures figures = new Scale.Figures();
        try (Servers template = new Servers(paths, Servers.Kind.KRAFTD)) {
            template.fill(size);
            for (int i = 0; i < repeats; i++) {
                List<String> settings = List.of(LONG_SESSION, listener(true));
                try (Servers servers = new Servers(template, Servers.Kind.KRAFTD, "", settings);
                        Connection connection = servers.awaitActive(servers.startController())) {
                    load(connection, true, WARM_UP_SECONDS, new Scale.Figures());
                    visit("calm.", figures);
                    int broker = Heartbeats.FENCED;
                    while (!Requests.heartbeat(connection, broker, broker, true)) {
                        TimeUnit.MILLISECONDS.sleep(20);
                    }
                    visit("fenced.", figures);
                    TimeUnit.SECONDS.sleep(1);
                    visit("later.", figures);
                }
            }
        }
        for (String moment : List.of("calm.", "fenced.", "later.")) {
            for (String view : VIEWS.keySet()) {
                rows.add(row(Scale.name(size) + "." + moment + view, "ms",
                    figures.median(moment + view)));
            }
        }
    }

    private void visit(String moment, Scale.Figures figures) throws IOException {
        for (var view : VIEWS.entrySet()) {
            figures.add(moment + view.getKey(), get(view.getValue()));
        }
    }

    private static Row row(String name, String unit, double value) {
        return new Row("http." + name, unit, "", value, Double.NaN);
    }

    /** Selects the address that the following requests go to. */
    private String newAddress() {
        address = "127.0.0.1:" + Servers.freePort();
        return address;
    }

    String listener(boolean isOn) {
        return isOn ? "kraftd.http.anonymous=all\nkraftd.http.listener=" + newAddress() : "";
    }

    private double idleMb(boolean isOn) throws Exception {
        try (Servers servers = new Servers(paths, Servers.Kind.KRAFTD, listener(isOn))) {
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller)) {
                load(connection, isOn, SECONDS, new Scale.Figures());
                return Usage.of(controller).residentMb();
            }
        }
    }

    private void cost(List<Row> rows, int size) throws Exception {
        Scale.Figures figures = new Scale.Figures();
        double[] off = new double[repeats];
        double[] on = new double[repeats];
        try (Servers template = new Servers(paths, Servers.Kind.KRAFTD)) {
            template.fill(size);
            for (int i = 0; i < repeats; i++) {
                off[i] = heartbeatP99(template, false, figures);
                on[i] = heartbeatP99(template, true, figures);
                System.err.printf("  heartbeat p99: off %.2f ms, on %.2f ms%n", off[i], on[i]);
            }
        }
        String of = Scale.name(size) + ".";
        rows.add(row(of + "heartbeat.off.p99", "ms", Stats.median(off)));
        rows.add(row(of + "heartbeat.off.spread", "ms",
            Stats.quantile(off, 1) - Stats.quantile(off, 0)));
        rows.add(row(of + "heartbeat.on.p99", "ms", Stats.median(on)));
        for (String name : List.of("off.resident", "on.resident", "metrics.p50", "page.p50")) {
            rows.add(row(of + name, name.endsWith("p50") ? "ms" : "MB", figures.median(name)));
        }
    }

    private double heartbeatP99(Servers template, boolean isOn, Scale.Figures figures)
            throws Exception {
        List<String> settings = List.of(LONG_SESSION, listener(isOn));
        try (Servers servers = new Servers(template, Servers.Kind.KRAFTD, "", settings)) {
            Process controller = servers.startController();
            try (Connection connection = servers.awaitActive(controller);
                    Heartbeats heartbeats = new Heartbeats(servers.port)) {
                load(connection, isOn, WARM_UP_SECONDS, new Scale.Figures());
                long from = System.nanoTime();
                load(connection, isOn, SECONDS, figures);
                long to = System.nanoTime();
                figures.add(isOn ? "on.resident" : "off.resident",
                    Usage.of(controller).residentMb());
                return Stats.quantile(heartbeats.between(from, to), 0.99);
            }
        }
    }

    private void load(Connection connection, boolean isOn, int seconds, Scale.Figures figures)
            throws Exception {
        long start = System.nanoTime();
        long second = TimeUnit.SECONDS.toNanos(1);
        Clients.together(isOn ? 2 : 1, client -> {
            if (client == 1) {
                watchPage(start + seconds * second, figures);
                return;
            }
            for (int i = 1; i <= seconds; i++) {
                if (!Requests.write(connection, i)) {
                    throw new IllegalStateException("the controller rejected a write");
                }
                if (isOn) {
                    figures.add("metrics.p50", get("/metrics"));
                }
                TimeUnit.NANOSECONDS.sleep(start + i * second - System.nanoTime());
            }
        });
    }

    /** Loads the page again at each event, as its script does. */
    private void watchPage(long end, Scale.Figures figures) throws IOException {
        try (var events = new BufferedReader(new InputStreamReader(open("/page/events")))) {
            while (System.nanoTime() < end) {
                String line = events.readLine();
                if (line == null) {
                    throw new IOException("the page's event stream ended");
                }
                if (line.startsWith("data:")) {
                    figures.add("page.p50", get("/"));
                }
            }
        }
    }

    private double[] delays(Servers.Kind leader) throws Exception {
        try (Servers servers = new Servers(paths, leader, LONG_SESSION);
                Connection connection = servers.awaitActive(servers.startController())) {
            Requests.addBroker(connection, Servers.CLUSTER, Requests.BROKER);
            Process observer = servers.startObserver(newAddress());
            Servers.await("the observer is ready", observer, 20, () -> get("/readyz"));
            double[] delays = new double[CREATES];
            // Rounds below zero warm up the JVMs.
            for (int i = -CREATES / 2; i < CREATES; i++) {
                String name = "topic-" + i;
                Requests.createTopic(connection, name);
                long committed = System.nanoTime();
                Servers.await("the observer has " + name, observer, 1,
                    () -> get("/api/v1/image/topics/byName/" + name));
                delays[Math.max(i, 0)] = (System.nanoTime() - committed) / 1e6;
            }
            return delays;
        }
    }

    /** Reads a whole response. Returns its latency in ms. */
    double get(String path) throws IOException {
        long start = System.nanoTime();
        try (InputStream body = open(path)) {
            body.transferTo(OutputStream.nullOutputStream());
        }
        return (System.nanoTime() - start) / 1e6;
    }

    private InputStream open(String path) throws IOException {
        var connection = (HttpURLConnection) URI.create("http://" + address + path).toURL()
            .openConnection(Proxy.NO_PROXY);
        connection.setReadTimeout(60_000);
        if (connection.getResponseCode() != HttpURLConnection.HTTP_OK) {
            // Reading the error keeps the connection reusable.
            try (InputStream error = connection.getErrorStream()) {
                throw new IOException(path + ": " + new String(error.readAllBytes()));
            }
        }
        return connection.getInputStream();
    }
}
