package kraftd.bench;

import java.io.IOException;
import java.util.concurrent.TimeUnit;
import java.util.function.ToIntFunction;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Errors;

/** A connection that follows the leader of a quorum, as that of a broker does. */
final class LeaderLink implements AutoCloseable {
    private final Quorum quorum;
    private Connection connection;

    LeaderLink(Quorum quorum) {
        this.quorum = quorum;
    }

    /** Repeats the request until the leader has decided it. {@code code} reads the error code. */
    synchronized <T extends ApiMessage> T call(ApiMessage request, Class<T> type,
            ToIntFunction<T> code) throws Exception {
        long end = System.nanoTime() + TimeUnit.MINUTES.toNanos(Servers.TIMEOUT_MINUTES);
        while (System.nanoTime() < end) {
            if (connection == null) {
                connect();
                continue;
            }

            T response = type.cast(connection.call(request));
            switch (Errors.forCode((short) code.applyAsInt(response))) {
                case NOT_CONTROLLER, NOT_LEADER_OR_FOLLOWER -> close();
                case REQUEST_TIMED_OUT -> { }
                default -> {
                    return response;
                }
            }
            TimeUnit.MILLISECONDS.sleep(20);
        }
        throw new IllegalStateException("no leader answers " + request.getClass().getSimpleName());
    }

    private void connect() throws Exception {
        int leader = quorum.leader();
        if (leader < 0) {
            TimeUnit.MILLISECONDS.sleep(20);
        } else {
            connection = new Connection(quorum.ports()[leader]);
        }
    }

    @Override
    public synchronized void close() throws IOException {
        if (connection != null) {
            connection.close();
            connection = null;
        }
    }
}
