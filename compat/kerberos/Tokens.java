import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import javax.security.auth.Subject;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import javax.security.auth.login.LoginContext;
import javax.security.sasl.Sasl;
import javax.security.sasl.SaslClient;
import javax.security.sasl.SaslServer;
import org.apache.kafka.common.security.authenticator.SaslServerCallbackHandler;

/**
 * One side of a GSSAPI login as Kafka's clients and servers set it up, with tokens after four bytes
 * of length. Arguments: the keytab, its principal, and "client PORT AUTHORIZATION-ID" or "server".
 */
public final class Tokens {
    private Tokens() {}

    public static void main(String[] args) throws Exception {
        Map<String, String> options = Map.of("useKeyTab", "true", "storeKey", "true", "keyTab", args[0],
            "principal", args[1]);
        LoginContext login = new LoginContext("", null, null, new Configuration() {
            @Override
            public AppConfigurationEntry[] getAppConfigurationEntry(String name) {
                return new AppConfigurationEntry[] {new AppConfigurationEntry(
                    "com.sun.security.auth.module.Krb5LoginModule",
                    AppConfigurationEntry.LoginModuleControlFlag.REQUIRED, options)};
            }
        });
        login.login();
        Callable<Void> side = () -> {
            if (args[2].equals("client")) {
                client(Integer.parseInt(args[3]), args[4]);
            } else {
                server();
            }
            return null;
        };
        Subject.doAs(login.getSubject(), (java.security.PrivilegedExceptionAction<Void>) side::call);
    }

    private static void client(int port, String authorizationId) throws IOException {
        try (Socket socket = new Socket("127.0.0.1", port)) {
            SaslClient client = Sasl.createSaslClient(new String[] {"GSSAPI"}, authorizationId, "kafka",
                "localhost", Map.of(), callbacks -> { });
            byte[] answer = new byte[0];
            while (!client.isComplete()) {
                send(socket, client.evaluateChallenge(answer));
                answer = receive(socket);
            }
            System.out.println("done " + answer.length);
        }
    }

    private static void server() throws IOException {
        try (ServerSocket listener = new ServerSocket(0, 1, java.net.InetAddress.getLoopbackAddress())) {
            System.out.println(listener.getLocalPort());
            try (Socket socket = listener.accept()) {
                SaslServerCallbackHandler handler = new SaslServerCallbackHandler();
                handler.configure(Map.of(), "GSSAPI", List.of());
                SaslServer server = Sasl.createSaslServer("GSSAPI", "kafka", "localhost", Map.of(), handler);
                while (!server.isComplete()) {
                    byte[] answer = server.evaluateResponse(receive(socket));
                    send(socket, answer == null ? new byte[0] : answer);
                }
                System.out.println("done " + server.getAuthorizationID());
            }
        }
    }

    private static void send(Socket socket, byte[] token) throws IOException {
        DataOutputStream out = new DataOutputStream(socket.getOutputStream());
        out.writeInt(token.length);
        out.write(token);
    }

    private static byte[] receive(Socket socket) throws IOException {
        DataInputStream in = new DataInputStream(socket.getInputStream());
        return in.readNBytes(in.readInt());
    }
}
