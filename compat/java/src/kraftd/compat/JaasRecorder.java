package kraftd.compat;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import javax.security.auth.Subject;
import javax.security.auth.login.Configuration;
import javax.security.auth.login.LoginContext;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.plain.PlainLoginModule;

/**
 * Fills in the last column of a table of JAAS files: what a node logs in with on the listener
 * CONTROLLER, and the passwords that it accepts with PLAIN. In a file, PLAIN and SCRAM stand for
 * the classes of these login modules. The system property "secret" is "s3".
 */
public final class JaasRecorder {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final String MODULES = "org.apache.kafka.common.security.";

    private JaasRecorder() {}

    public static void main(String[] args) throws Exception {
        Path table = Path.of(args[0]);
        Path file = Files.createTempFile("jaas", ".conf");
        System.setProperty("java.security.auth.login.config", file.toString());
        System.setProperty("secret", "s3");
        List<String> rows = new ArrayList<>(Files.readAllLines(table));
        for (int i = 1; i < rows.size(); i++) {
            String[] row = rows.get(i).split("\t");
            Files.writeString(file, JSON.readValue(row[1], String.class)
                .replace("PLAIN", MODULES + "plain.PlainLoginModule")
                .replace("SCRAM", MODULES + "scram.ScramLoginModule"));
            rows.set(i, row[0] + "\t" + row[1] + "\t" + result());
        }
        Files.delete(file);
        Files.write(table, rows);
    }

    private static String result() {
        try {
            Configuration.setConfiguration(null);
            JaasContext context = JaasContext.loadServerContext(new ListenerName("CONTROLLER"), "PLAIN", Map.of());
            Subject subject = new Subject();
            new LoginContext(context.name(), subject, null, context.configuration()).login();
            Map<String, String> options = new TreeMap<>();
            first(subject.getPublicCredentials(String.class), "username", options);
            first(subject.getPrivateCredentials(String.class), "password", options);
            for (var entry : context.configurationEntries()) {
                for (String key : entry.getOptions().keySet()) {
                    String value = JaasContext.configEntryOption(context.configurationEntries(), key, PlainLoginModule.class.getName());
                    if (key.startsWith("user_") && value != null) {
                        options.put(key, value);
                    }
                }
            }
            return JSON.writeValueAsString(options);
        } catch (Exception e) {
            return "refused";
        }
    }

    /** As SaslClientCallbackHandler selects a credential. */
    private static void first(Set<String> credentials, String key, Map<String, String> options) {
        credentials.stream().findFirst().ifPresent(value -> options.put(key, value));
    }
}
