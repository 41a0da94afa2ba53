package kraftd.bench;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * Forwards ports of {@link #ADDRESS} to the same ports of localhost, with a delay. It suits only
 * connections with one request in flight, such as those of a broker to the controllers.
 */
final class SlowLink implements AutoCloseable {
    static final String ADDRESS = "127.0.0.2";

    private final long delayMs;
    private final List<ServerSocket> listeners = new ArrayList<>();

    SlowLink(int[] ports, long roundTripMs) throws IOException {
        delayMs = roundTripMs / 2;
        for (int port : ports) {
            ServerSocket listener = new ServerSocket(port, 50, InetAddress.getByName(ADDRESS));
            listeners.add(listener);
            inBackground(() -> accept(listener));
        }
    }

    private static void inBackground(Runnable work) {
        Thread thread = new Thread(work, "slow link");
        thread.setDaemon(true);
        thread.start();
    }

    private void accept(ServerSocket listener) {
        try {
            while (true) {
                Socket client = listener.accept();
                Socket server = new Socket("localhost", listener.getLocalPort());
                inBackground(() -> copy(client, server));
                inBackground(() -> copy(server, client));
            }
        } catch (IOException closed) {
            // The measurement has ended.
        }
    }

    private void copy(Socket from, Socket to) {
        try (from; to) {
            to.setTcpNoDelay(true);
            byte[] buffer = new byte[1 << 20];
            for (int count; (count = from.getInputStream().read(buffer)) > 0; ) {
                TimeUnit.MILLISECONDS.sleep(delayMs);
                to.getOutputStream().write(buffer, 0, count);
            }
        } catch (IOException | InterruptedException closed) {
            // One side has closed its connection, and the other one is closed with it.
        }
    }

    @Override
    public void close() throws IOException {
        for (ServerSocket listener : listeners) {
            listener.close();
        }
    }
}
