package kraftd.bench;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.metadata.BrokerRegistrationChangeRecord;
import org.apache.kafka.common.metadata.PartitionChangeRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** Fetches the metadata log as a broker does, and records when it learns of each commit. */
final class Observer implements AutoCloseable {
    /** A record starts with its frame version and its type, one byte each. */
    private static final int TYPE_AT = 1;
    private static final int PARTITION_CHANGE = 5;
    private static final int REGISTRATION_CHANGE = 17;
    private static final int BYTES = 8 << 20;
    /** An idle log grows by fewer records in half a second. */
    private static final int CALM_RECORDS = 5;

    /** When a broker's fencing was seen as committed, and how many partitions changed before it. */
    record Fenced(long at, int changes) {}

    /** When the last new leader was seen as committed, and how many partitions got one. */
    record Moved(long at, int count) {}

    /** One fetch response. */
    private record Piece(long at, long committed, MemoryRecords records) {}

    private final Connection connection;
    private final Thread thread = new Thread(this::run, "observer");
    private final List<Piece> pieces = new ArrayList<>();
    private final int epoch;
    private volatile long next;
    private long committed;
    private volatile boolean stop;
    private volatile Exception failure;

    /** Starts at the current end of the log. */
    Observer(int port) throws IOException {
        connection = new Connection(port);
        var quorum = Requests.quorum(connection);
        epoch = quorum.leaderEpoch();
        next = quorum.highWatermark();
        committed = next;
        thread.start();
    }

    private void run() {
        try {
            while (!stop) {
                fetch();
            }
        } catch (IOException | RuntimeException e) {
            failure = e;
        }
    }

    private void fetch() throws IOException {
        var partition = Requests.fetch(connection, epoch,
            new Requests.Position(next, epoch, committed), 100, BYTES);
        long at = System.nanoTime();
        var records = (MemoryRecords) partition.records();
        for (RecordBatch batch : records.batches()) {
            next = batch.nextOffset();
        }
        committed = partition.highWatermark();
        synchronized (pieces) {
            pieces.add(new Piece(at, committed, records));
        }
    }

    /** Discards the responses received so far. */
    void forget() {
        synchronized (pieces) {
            pieces.clear();
        }
    }

    /** Waits until the fencing of a broker is committed. */
    Fenced await(int broker, long timeoutMs) throws Exception {
        long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(timeoutMs);
        int looked = 0;
        int changes = 0;
        long fenced = Long.MAX_VALUE;
        while (System.nanoTime() < end) {
            if (failure != null) {
                throw new IllegalStateException("the observer ended", failure);
            }
            List<Piece> fresh;
            synchronized (pieces) {
                fresh = new ArrayList<>(pieces.subList(looked, pieces.size()));
            }
            looked += fresh.size();
            for (Piece piece : fresh) {
                for (Record record : piece.records.records()) {
                    int type = record.value() == null ? 0 : record.value().get(TYPE_AT);
                    if (type == PARTITION_CHANGE && fenced == Long.MAX_VALUE) {
                        changes++;
                    } else if (type == REGISTRATION_CHANGE && fences(record, broker)) {
                        fenced = Math.min(fenced, record.offset());
                    }
                }
                if (piece.committed > fenced) {
                    return new Fenced(piece.at, changes);
                }
            }
            TimeUnit.MILLISECONDS.sleep(5);
        }
        throw new IllegalStateException("broker " + broker + " is not fenced");
    }

    /** Waits for a burst of records, and for half a second without one. Decodes nothing. */
    void awaitCalm(long timeoutMs) throws InterruptedException {
        boolean hadBurst = false;
        for (long ms = 0; ms < timeoutMs && failure == null; ms += 500) {
            long before = next;
            TimeUnit.MILLISECONDS.sleep(500);
            boolean isBurst = next - before >= CALM_RECORDS;
            if (hadBurst && !isBurst) {
                return;
            }
            hadBurst |= isBurst;
        }
    }

    /** The new leaders in the responses so far, which must all be committed. */
    Moved leaders() {
        List<Piece> all;
        synchronized (pieces) {
            all = List.copyOf(pieces);
        }
        Moved moved = null;
        int count = 0;
        long last = Long.MAX_VALUE;
        for (Piece piece : all) {
            for (Record record : piece.records.records()) {
                if (decode(record) instanceof PartitionChangeRecord it && it.leader() >= 0) {
                    count++;
                    last = record.offset();
                    moved = null;
                }
            }
            if (moved == null && piece.committed > last) {
                moved = new Moved(piece.at, count);
            }
        }
        return Objects.requireNonNull(moved, "no committed change of a leader");
    }

    private static ApiMessage decode(Record record) {
        ByteBuffer value = record.value();
        return MetadataRecordSerde.INSTANCE.read(
            new ByteBufferAccessor(value), value.remaining()).message();
    }

    private static boolean fences(Record record, int broker) {
        var change = (BrokerRegistrationChangeRecord) decode(record);
        return change.brokerId() == broker && change.fenced() == 1;
    }

    @Override
    public void close() throws Exception {
        stop = true;
        thread.join();
        connection.close();
    }
}
