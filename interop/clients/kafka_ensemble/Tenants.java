import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.clients.admin.NewTopic;
import zooid.interop.Harness;

/**
 * A Curator application with its default, open ACLs, which also produces to a Kafka broker on the same ensemble.
 *
 * <p>Arguments: the ensemble's addresses, and the broker's.
 */
public final class Tenants {
    private static final Duration LIMIT = Duration.ofSeconds(120);

    private Tenants() {
    }

    public static void main(String[] args) throws Exception {
        Checks checks = new Checks();
        checks.run(() -> run(checks, args[0], args[1]));
    }

    private static void run(Checks checks, String ensemble, String broker) throws Exception {
        CuratorFramework curator = CuratorFrameworkFactory.builder()
                .connectString(ensemble).namespace("orders").retryPolicy(new RetryForever(200)).build();
        curator.start();
        new InterProcessMutex(curator, "/locks/batch").acquire();
        List<String> holders = curator.getChildren().forPath("/locks/batch");
        CuratorCache cache = CuratorCache.build(curator, "/");
        cache.start();
        try (Admin admin = Admin.create(Map.of(AdminClientConfig.BOOTSTRAP_SERVERS_CONFIG, broker))) {
            for (String step : List.of("before", "after")) {
                admin.createTopics(List.of(new NewTopic(step, 1, (short) 1))).all().get(LIMIT.toSeconds(), TimeUnit.SECONDS);
                try (Load load = new Load(step, broker)) {
                    checks.await(step + "-kafka-accepts-messages", LIMIT, () -> load.acknowledged() > 100, load::error);
                }
                curator.create().creatingParentsIfNeeded().forPath("/config/" + step);
                checks.await(step + "-curator-sees-its-change", LIMIT, () -> cache.get("/config/" + step).isPresent(), cache::size);
                checks.equal(step + "-neither-reaches-the-other", "[]", Harness.control("intrusions"));
                checks.equal(step + "-the-lock-is-held", holders, curator.getChildren().forPath("/locks/batch"));
                Harness.control("kill_leader");
            }
        }
    }
}
