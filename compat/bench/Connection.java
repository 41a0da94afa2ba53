package kraftd.bench;

import java.io.BufferedInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import javax.net.SocketFactory;
import org.apache.kafka.common.message.ApiVersionsRequestData;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.EnvelopeRequestData;
import org.apache.kafka.common.message.EnvelopeResponseData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.ResponseHeader;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;

/** A blocking connection with one request in flight, without Kafka's client. */
final class Connection implements AutoCloseable {
    /** Plain or TLS, for all connections. */
    static volatile SocketFactory sockets = SocketFactory.getDefault();

    private final Socket socket;
    private final DataInputStream in;
    private final Map<Short, Short> newest = new HashMap<>();
    private int correlation = 1;

    Connection(int port) throws IOException {
        // Java answers late while it reads a large snapshot.
        this(port, Servers.TIMEOUT_MINUTES * 60_000);
    }

    Connection(int port, int timeoutMs) throws IOException {
        socket = sockets.createSocket("localhost", port);
        socket.setTcpNoDelay(true);
        socket.setSoTimeout(timeoutMs);
        in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
        ApiVersionsRequestData request = new ApiVersionsRequestData()
            .setClientSoftwareName("bench").setClientSoftwareVersion("1");
        ApiVersionsResponseData response = (ApiVersionsResponseData) call(request, (short) 3);
        response.apiKeys().forEach(api -> newest.put(api.apiKey(), api.maxVersion()));
    }

    /** Sends the request in the newest version that both sides support. */
    ApiMessage call(ApiMessage request) throws IOException {
        ApiKeys api = ApiKeys.forId(request.apiKey());
        Short served = newest.get(request.apiKey());
        if (served == null) {
            throw new IOException(api + " is not served");
        }
        return call(request, (short) Math.min(served, api.latestVersion()));
    }

    ApiMessage call(ApiMessage request, short version) throws IOException {
        int number = correlation++;
        ByteBuffer message = encode(request, version, number);
        int length = message.remaining();
        ByteBuffer frame = ByteBuffer.allocate(4 + length).putInt(length).put(message);
        socket.getOutputStream().write(frame.array());

        byte[] bytes = new byte[in.readInt()];
        in.readFully(bytes);
        return decode(ByteBuffer.wrap(bytes), ApiKeys.forId(request.apiKey()), version, number);
    }

    /** Sends the request in an Envelope, as a broker does for its clients. */
    ApiMessage forward(ApiMessage request) throws IOException {
        ApiKeys api = ApiKeys.forId(request.apiKey());
        short version = api.latestVersion();
        var envelope = new EnvelopeRequestData().setRequestData(encode(request, version, 0))
            .setRequestPrincipal(
                new DefaultKafkaPrincipalBuilder(null, null).serialize(KafkaPrincipal.ANONYMOUS))
            .setClientHostAddress(socket.getLocalAddress().getAddress());
        var response = (EnvelopeResponseData) call(envelope);
        Requests.check("Envelope", response.errorCode());
        return decode(response.responseData(), api, version, 0);
    }

    private static ByteBuffer encode(ApiMessage request, short version, int number) {
        ApiKeys api = ApiKeys.forId(request.apiKey());
        RequestHeader header = new RequestHeader(api, version, "bench", number);
        ByteBuffer head =
            MessageUtil.toByteBufferAccessor(header.data(), header.headerVersion()).buffer();
        ByteBuffer body = MessageUtil.toByteBufferAccessor(request, version).buffer();
        return ByteBuffer.allocate(head.remaining() + body.remaining()).put(head).put(body).flip();
    }

    private static ApiMessage decode(ByteBuffer buffer, ApiKeys api, short version, int number) {
        int received =
            ResponseHeader.parse(buffer, api.responseHeaderVersion(version)).correlationId();
        if (received != number) {
            throw new IllegalStateException("correlation id " + number + ", received " + received);
        }
        ApiMessage response = api.messageType.newResponse();
        response.read(new ByteBufferAccessor(buffer), version);
        return response;
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }
}
