package kraftd.bench;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;

/** Reads {@code /metrics} of some controllers every 15 s, as Prometheus does. */
final class Scraper implements AutoCloseable {
    private static final int INTERVAL_SECONDS = 15;

    private final List<Http> listeners;
    private final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
    private volatile IOException failure;

    /** Returns after the first scrape. */
    Scraper(List<Http> listeners) {
        this.listeners = listeners;
        scrape();
        timer.scheduleAtFixedRate(
            this::scrape, INTERVAL_SECONDS, INTERVAL_SECONDS, TimeUnit.SECONDS);
    }

    void scrape() {
        try {
            for (Http listener : listeners) {
                listener.get("/metrics");
            }
        } catch (IOException error) {
            failure = error;
        }
    }

    /** Throws if a scrape has failed, because the figures would then lack its cost. */
    @Override
    public void close() throws IOException {
        timer.close();
        if (failure != null) {
            throw failure;
        }
    }
}
