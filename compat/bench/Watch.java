package kraftd.bench;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsResponseData;
import org.apache.kafka.common.message.DescribeLogDirsResponseData;
import org.apache.kafka.common.message.FetchRequestData;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.message.ListOffsetsRequestData;
import org.apache.kafka.common.message.ListOffsetsResponseData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/**
 * The CPU time and the memory that kraftd needs to watch the brokers for sickness, slowness and full
 * disks: {@code kraftd.sick.broker.action=report} against {@code off}. 300 mock brokers send
 * heartbeats at the default rate, and answer at one port. All their logs grow.
 *
 * <p>Expected: each second 100 queries for 18 partitions, 8 for 44 partitions, and 5 for disks, at
 * 0.1 ms each.
 */
final class Watch {
    private static final int SIZE = Integer.getInteger("http.scale", 1_000_000);
    private static final int SECONDS = Integer.getInteger("seconds", 10);
    private static final int BROKERS = 300;
    private static final long PERIOD = TimeUnit.SECONDS.toNanos(2);
    /** Until each broker has had its first trial, a connection, and its share of the sample. */
    private static final int WARM_UP_SECONDS = 30;

    private final Servers.Paths paths;
    private final AtomicInteger queries = new AtomicInteger();
    private final AtomicInteger partitions = new AtomicInteger();
    private final AtomicInteger disks = new AtomicInteger();

    private record Cost(double percent, double megabytes) { }

    Watch(Servers.Paths paths) {
        this.paths = paths;
    }

    void run(List<Row> rows) throws Exception {
        try (var listener = new ServerSocket(0, 2 * BROKERS, InetAddress.getByName("127.0.0.1"));
                Servers template = new Servers(paths, Servers.Kind.KRAFTD)) {
            new Thread(() -> accept(listener)).start();
            template.fill(SIZE, BROKERS, listener.getLocalPort());
            Cost off = measure(rows, template, "off");
            Cost on = measure(rows, template, "report");
            // A test of a broker has only one partition.
            if (partitions.get() < 2 * queries.get() + BROKERS || disks.get() < BROKERS) {
                throw new IllegalStateException("not all queries have reached the brokers");
            }
            rows.add(new Row("watch.cost", "% of a core", "1", on.percent - off.percent, Double.NaN));
            rows.add(new Row("watch.memory", "MB", "1", on.megabytes - off.megabytes, Double.NaN));
        }
    }

    private Cost measure(List<Row> rows, Servers template, String action) throws Exception {
        var more = List.of("kraftd.sick.broker.action=" + action);
        try (Servers servers = new Servers(template, Servers.Kind.KRAFTD, "", more)) {
            Process controller = servers.startController();
            servers.awaitActive(controller).close();
            try (Heartbeats heartbeats = new Heartbeats(servers.port, BROKERS, PERIOD / BROKERS)) {
                TimeUnit.SECONDS.sleep(WARM_UP_SECONDS);
                double cpu = Usage.of(controller).cpuMs();
                long start = System.nanoTime();
                queries.set(0);
                partitions.set(0);
                TimeUnit.SECONDS.sleep(SECONDS);
                double share = (Usage.of(controller).cpuMs() - cpu) / (10.0 * SECONDS);
                add(rows, action + ".cpu", "% of a core", share);
                add(rows, action + ".queries", "1/s", queries.doubleValue() / SECONDS);
                add(rows, action + ".partitions", "1/s", partitions.doubleValue() / SECONDS);
                add(rows, action + ".heartbeat.p99", "ms",
                    Stats.quantile(heartbeats.between(start, System.nanoTime()), 0.99));
                return new Cost(share, Usage.of(controller).residentMb());
            }
        }
    }

    private static void add(List<Row> rows, String name, String unit, double value) {
        rows.add(new Row("watch." + name, unit, "", value, Double.NaN));
    }

    private void accept(ServerSocket listener) {
        try {
            while (true) {
                Socket socket = listener.accept();
                new Thread(() -> serve(socket)).start();
            }
        } catch (IOException e) {
            // The benchmark has ended.
        }
    }

    private void serve(Socket socket) {
        try (socket) {
            socket.setTcpNoDelay(true);
            var in = new DataInputStream(socket.getInputStream());
            while (true) {
                ByteBuffer frame = ByteBuffer.wrap(in.readNBytes(in.readInt()));
                RequestHeader request = RequestHeader.parse(frame);
                short version = request.apiVersion();
                var rest = new ByteBufferAccessor(frame);
                ApiMessage body = switch (request.apiKey()) {
                    case LIST_OFFSETS -> ends(new ListOffsetsRequestData(rest, version));
                    case FETCH -> noRecords(new FetchRequestData(rest, version));
                    case DESCRIBE_CONFIGS -> noSettings(new DescribeConfigsRequestData(rest, version));
                    case DESCRIBE_LOG_DIRS -> directories();
                    default -> versions();
                };
                var header = request.toResponseHeader();
                var out =
                    RequestUtils.serialize(header.data(), header.headerVersion(), body, version);
                int length = out.remaining();
                socket.getOutputStream().write(
                    ByteBuffer.allocate(4 + length).putInt(length).put(out).array());
            }
        } catch (IOException e) {
            // The controller has closed the connection.
        }
    }

    /** The controller pauses all queries to a broker whose response lacks a requested resource. */
    private static ApiMessage noSettings(DescribeConfigsRequestData request) {
        var results = request.resources().stream()
            .map(resource -> new DescribeConfigsResponseData.DescribeConfigsResult()
                .setResourceType(resource.resourceType()).setResourceName(resource.resourceName()));
        return new DescribeConfigsResponseData().setResults(results.toList());
    }

    /** The epoch of the features says that the broker has applied the whole metadata log. */
    private static ApiMessage versions() {
        var response = new ApiVersionsResponseData().setFinalizedFeaturesEpoch(Long.MAX_VALUE);
        for (ApiKeys api : List.of(ApiKeys.API_VERSIONS, ApiKeys.FETCH, ApiKeys.LIST_OFFSETS,
                ApiKeys.DESCRIBE_CONFIGS, ApiKeys.DESCRIBE_LOG_DIRS)) {
            response.apiKeys().add(new ApiVersionsResponseData.ApiVersion()
                .setApiKey(api.id).setMaxVersion(api.latestVersion()));
        }
        return response;
    }

    /** Four volumes that are half full. */
    private ApiMessage directories() {
        var response = new DescribeLogDirsResponseData();
        for (int i = 0; i < 4; i++) {
            response.results().add(new DescribeLogDirsResponseData.DescribeLogDirsResult()
                .setLogDir("/data/" + i).setTotalBytes((2L << 40) + i).setUsableBytes(1L << 40));
        }
        disks.incrementAndGet();
        return response;
    }

    /** The controller tests each broker with a fetch before the first sample. */
    private static ApiMessage noRecords(FetchRequestData request) {
        var response = new FetchResponseData();
        for (var topic : request.topics()) {
            var all = topic.partitions().stream().map(it -> new FetchResponseData.PartitionData()
                .setPartitionIndex(it.partition()).setRecords(MemoryRecords.EMPTY)
                .setErrorCode(Errors.OFFSET_OUT_OF_RANGE.code()));
            response.responses().add(new FetchResponseData.FetchableTopicResponse()
                .setTopicId(topic.topicId()).setPartitions(all.toList()));
        }
        return response;
    }

    private ApiMessage ends(ListOffsetsRequestData request) {
        var response = new ListOffsetsResponseData();
        for (var topic : request.topics()) {
            var own = new ListOffsetsResponseData.ListOffsetsTopicResponse().setName(topic.name());
            for (var partition : topic.partitions()) {
                own.partitions().add(new ListOffsetsResponseData.ListOffsetsPartitionResponse()
                    .setPartitionIndex(partition.partitionIndex())
                    .setLeaderEpoch(partition.currentLeaderEpoch())
                    .setOffset(System.currentTimeMillis() / 1_000));
            }
            response.topics().add(own);
            partitions.addAndGet(topic.partitions().size());
        }
        queries.incrementAndGet();
        return response;
    }
}
