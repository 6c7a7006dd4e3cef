import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.clients.admin.NewTopic;

/**
 * A broker that reaches its ZooKeeper server over TLS, with a client certificate, and logs in with SASL.
 *
 * <p>The argument is the server's plaintext address, for reading the tree.
 */
final class Secured {
    private static final Duration LIMIT = Duration.ofSeconds(60);
    private static final String TOPIC = "sealed";

    private final Checks checks = new Checks();

    public static void main(String[] args) {
        Secured secured = new Secured();
        secured.checks.run(() -> secured.run(args[0]));
    }

    private void run(String address) throws Exception {
        checks.say("a broker over TLS and with SASL");
        Broker broker = new Broker(3);
        try (Tree tree = new Tree(address)) {
            broker.start();
            checks.await("secured-broker-registers", LIMIT, () -> {
                if (!broker.alive()) {
                    throw new Checks.Failed("secured-broker-registers", "the broker ended, see its log");
                }
                return tree.children("/brokers/ids").equals(List.of("3"));
            }, () -> tree.children("/brokers/ids"));
            produce(tree);
            List<String> rights = tree.rights("/brokers/topics/" + TOPIC);
            checks.check("secured-nodes-belong-to-the-user", rights.contains("31 sasl:kafka"), () -> "found " + rights);
            checks.check("secured-nodes-are-not-for-all", !rights.contains("31 world:anyone"), () -> "found " + rights);
        }
    }

    private void produce(Tree tree) throws Exception {
        String endpoint = tree.endpoint(3, "PLAINTEXT");
        try (Admin admin = Admin.create(Map.of(AdminClientConfig.BOOTSTRAP_SERVERS_CONFIG, endpoint))) {
            admin.createTopics(List.of(new NewTopic(TOPIC, 1, (short) 1))).all().get(LIMIT.toSeconds(), TimeUnit.SECONDS);
        }
        try (Load load = new Load(TOPIC, endpoint)) {
            checks.await("secured-produce", LIMIT, () -> load.acknowledged() >= 100,
                    () -> load.acknowledged() + " acknowledged, first error " + load.error());
            load.stop();
            String wrong = Load.compare(load.promised(), Load.readAll(TOPIC, endpoint, LIMIT));
            checks.check("secured-consume", wrong.isEmpty(), () -> wrong);
        }
    }
}
