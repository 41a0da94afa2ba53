package suite;

import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.MethodFilter;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/**
 * Runs one test class for each line of its input: the folder for the results, the class and its
 * methods (none stands for all), separated by tabs. Then it creates the file `done` in that folder,
 * or exits if the class left something behind that could disturb the next one.
 */
public final class Worker {
    /** Threads that the JVM and the libraries start once and keep. */
    private static final Pattern SHARED = Pattern.compile(
        "process reaper.*|ForkJoinPool.*|CompletableFutureDelayScheduler|Attach Listener|Cleaner-.*"
            + "|metrics-meter-tick-thread-.*|scala-execution-context-global-.*");
    private static final int GRACE_S = 2;

    private Worker() { }

    public static void main(String[] args) {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        System.setIn(InputStream.nullInputStream());
        KitKeys.install();
        PrintStream log = System.out;
        Set<Thread> own = Thread.getAllStackTraces().keySet();
        try {
            for (String line; (line = input.readLine()) != null; ) {
                List<String> words = List.of(line.split("\t"));
                Path work = Path.of(words.get(0));
                run(work, words.get(1), words.subList(2, words.size()));
                List<String> leaks = awaitNoLeaks(own, log);
                if (!leaks.isEmpty()) {
                    log.println("This JVM ends, because the class left behind: " + leaks);
                    break;
                }
                Files.createFile(work.resolve("done"));
            }
        } catch (Throwable e) {
            e.printStackTrace(log);
            Runtime.getRuntime().halt(1);
        }
        // A test may have left threads or shutdown hooks that never end. The runner cleans up.
        Runtime.getRuntime().halt(0);
    }

    private static void run(Path work, String name, List<String> methods) {
        System.setProperty("suite.results", work.resolve("invocations.tsv").toString());
        System.setProperty("external.controller.dir", work.resolve("controllers").toString());
        var request = LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(name));
        if (!methods.isEmpty()) {
            request.filters(MethodFilter.includeMethodNamePatterns(
                methods.stream().map(it -> ".*#" + Pattern.quote(it) + "(\\(.*)?").toList()));
        }
        LauncherFactory.create().execute(request.build());
    }

    /** Returns what is still left after the grace period. */
    private static List<String> awaitNoLeaks(Set<Thread> own, PrintStream log) throws InterruptedException {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(GRACE_S);
        while (true) {
            List<String> leaks = new ArrayList<>();
            for (Thread thread : Thread.getAllStackTraces().keySet()) {
                if (!own.contains(thread) && !SHARED.matcher(thread.getName()).matches()) leaks.add("thread " + thread.getName());
            }
            ProcessHandle.current().children().forEach(it -> leaks.add("process " + it.pid()));
            if (System.getProperty("java.security.auth.login.config") != null) leaks.add("a JAAS file");
            if (System.out != log) leaks.add("a replaced System.out");
            if (leaks.isEmpty() || System.nanoTime() > end) return leaks;
            Thread.sleep(20);
        }
    }
}
