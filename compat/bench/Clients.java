package kraftd.bench;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;

/** Runs concurrent clients. */
final class Clients {
    private Clients() {
    }

    interface Work {
        void run(int client) throws Exception;
    }

    /**
     * Runs the work at a low priority, also the threads that it starts. So clients that stand for
     * other machines do not take the cores from the controller.
     */
    static void inBackground(Callable<Void> work) throws Exception {
        together(1, client -> {
            String thread = Files.readSymbolicLink(Path.of("/proc/thread-self")).getFileName()
                .toString();
            Process renice = new ProcessBuilder("renice", "-n", "15", "-p", thread).start();
            if (renice.waitFor() != 0) {
                throw new IllegalStateException("renice has failed");
            }
            work.call();
        });
    }

    /** Runs each client in a thread and waits for all. Rethrows the first failure. */
    static void together(int count, Work work) throws Exception {
        ConcurrentLinkedQueue<Exception> failures = new ConcurrentLinkedQueue<>();
        List<Thread> threads = new ArrayList<>();
        for (int i = 0; i < count; i++) {
            int client = i;
            threads.add(new Thread(() -> {
                try {
                    work.run(client);
                } catch (Exception e) {
                    failures.add(e);
                }
            }, "client-" + i));
        }
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
        if (!failures.isEmpty()) {
            throw failures.peek();
        }
    }
}
