import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HexFormat;
import java.util.Map;
import java.util.concurrent.CompletionException;
import javax.security.auth.Subject;
import javax.security.auth.login.LoginContext;
import javax.security.sasl.Sasl;
import javax.security.sasl.SaslClient;
import javax.security.sasl.SaslException;
import javax.security.sasl.SaslServer;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.server.auth.SaslServerCallbackHandler;
import org.apache.zookeeper.util.SecurityUtils;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** One end of a login as Apache ZooKeeper has it: hears tokens in hexadecimal, a line each, and answers so. */
final class Peer {
    private static final Logger LOG = LoggerFactory.getLogger(Peer.class);

    /** Takes a token, and gives the one to send, or null. */
    private interface End {
        byte[] step(byte[] token) throws SaslException;

        /** Whom the other end is, or null. */
        String done();
    }

    public static void main(String[] words) throws Exception {
        String section = words[0];
        LoginContext login = new LoginContext(section);
        login.login();
        End end = section.equals("Server") ? server(login.getSubject()) : client(login.getSubject(), words);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            try {
                byte[] answer = end.step(HexFormat.of().parseHex(line));
                String token = answer == null ? "" : HexFormat.of().formatHex(answer);
                System.out.println(end.done() == null ? "token " + token : "done " + end.done() + " " + token);
            } catch (SaslException refused) {
                System.out.println("refused " + refused.toString().replace('\n', ' '));
            }
        }
    }

    /** ZooKeeper's client always sends its own principal as the authorization ID; this one sends any. */
    private static SaslClient clientActingAs(String id, Subject subject, String service) throws Exception {
        String[] name = service.split("/");
        return Subject.callAs(
                subject, () -> Sasl.createSaslClient(new String[] {"GSSAPI"}, id, name[0], name[1], null, null));
    }

    private static End client(Subject subject, String[] words) throws Exception {
        String service = words[1];
        SaslClient client = words.length > 2
                ? clientActingAs(words[2], subject, service)
                : SecurityUtils.createSaslClient(
                        new ZKClientConfig(), subject, service, "zookeeper", "zk-sasl-md5", LOG, "Client");
        return new End() {
            @Override
            public byte[] step(byte[] token) throws SaslException {
                try {
                    // As ZooKeeperSaslClient: tickets are those of the subject.
                    return Subject.callAs(subject, () -> client.evaluateChallenge(token));
                } catch (CompletionException refused) {
                    throw new SaslException("refused", refused.getCause());
                }
            }

            @Override
            public String done() {
                return client.isComplete() ? "-" : null;
            }
        };
    }

    private static End server(Subject subject) {
        SaslServer server =
                SecurityUtils.createSaslServer(
                        subject, "zookeeper", "zk-sasl-md5", new SaslServerCallbackHandler(Map.of()), LOG);
        return new End() {
            @Override
            public byte[] step(byte[] token) throws SaslException {
                return server.evaluateResponse(token);
            }

            @Override
            public String done() {
                return server.isComplete() ? server.getAuthorizationID() : null;
            }
        };
    }
}
