package kraftd.bench;

import java.io.IOException;

/** A process of {@code floor.rs}, which only writes, syncs and responds. Closing ends it. */
final class Floor implements AutoCloseable {
    final Process process;
    final int port;

    /** It repeats the responses of the controller on this port, and writes to the same disk. */
    Floor(Servers.Paths paths, int controllerPort) throws IOException {
        process = new ProcessBuilder(System.getProperty("floor"), Integer.toString(controllerPort),
            paths.work().resolve("floor.log").toString())
            .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        port = Integer.parseInt(process.inputReader().readLine());
    }

    @Override
    public void close() {
        process.destroy();
    }
}
