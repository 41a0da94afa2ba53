package kraftd.compat;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;

/** Runs the main class of a Kafka shell script in this JVM and reports its output. */
final class Tools {
    private Tools() {}

    /** Thrown when a tool calls exit. */
    private static final class Exited extends RuntimeException {
        final int status;

        Exited(int status) {
            super("exit " + status, null, false, false);
            this.status = status;
        }
    }

    /**
     * CLASS STDIN-FILE-OR-EMPTY ARGUMENTS...: prints "out LINE", "err LINE" and last "exit STATUS".
     */
    static void run(List<String> words, Consumer<String> print) throws Exception {
        PrintStream out = System.out;
        PrintStream err = System.err;
        InputStream in = System.in;
        ByteArrayOutputStream outBytes = new ByteArrayOutputStream();
        ByteArrayOutputStream errBytes = new ByteArrayOutputStream();
        int status;
        try {
            System.setOut(new PrintStream(outBytes, true, StandardCharsets.UTF_8));
            System.setErr(new PrintStream(errBytes, true, StandardCharsets.UTF_8));
            // Tools in Scala keep the stream that they find first.
            scala.Console$.MODULE$.setOutDirect(System.out);
            System.setIn(words.get(1).isEmpty() ? new ByteArrayInputStream(new byte[0])
                : new ByteArrayInputStream(Files.readAllBytes(Path.of(words.get(1)))));
            replace("setExitProcedure", "Procedure", args -> {
                throw new Exited((int) args[0]);
            });
            List<Runnable> hooks = new ArrayList<>();
            replace("setShutdownHookAdder", "ShutdownHookAdder", args -> hooks.add((Runnable) args[1]));
            status = call(words.get(0), words.subList(2, words.size()).toArray(String[]::new));
            // Run the tool's shutdown hooks, which close its producer, for example.
            hooks.forEach(Runnable::run);
        } finally {
            exit().getMethod("resetExitProcedure").invoke(null);
            exit().getMethod("resetShutdownHookAdder").invoke(null);
            System.setOut(out);
            System.setErr(err);
            System.setIn(in);
        }
        outBytes.toString(StandardCharsets.UTF_8).lines().forEach(line -> print.accept("out " + line));
        errBytes.toString(StandardCharsets.UTF_8).lines().forEach(line -> print.accept("err " + line));
        print.accept("exit " + status);
    }

    /** Kafka's class Exit, whose package depends on the release. */
    private static Class<?> exit() throws ClassNotFoundException {
        try {
            return Class.forName("org.apache.kafka.common.utils.internals.Exit");
        } catch (ClassNotFoundException e) {
            return Class.forName("org.apache.kafka.common.utils.Exit");
        }
    }

    /** Gives a setter of Exit an implementation of its nested interface. */
    private static void replace(String setter, String nested, Consumer<Object[]> body) throws Exception {
        Class<?> type = Class.forName(exit().getName() + "$" + nested);
        Object replacement = Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type},
            (proxy, method, args) -> {
                body.accept(args);
                return null;
            });
        exit().getMethod(setter, type).invoke(null, replacement);
    }

    private static int call(String tool, String[] args) throws Exception {
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) args);
            return 0;
        } catch (InvocationTargetException e) {
            if (e.getCause() instanceof Exited exited) {
                return exited.status;
            }
            e.getCause().printStackTrace();
            return 1;
        }
    }
}
