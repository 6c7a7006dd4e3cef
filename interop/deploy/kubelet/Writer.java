import java.util.HashSet;
import java.util.Set;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;

/**
 * Creates nodes with Curator's default settings until it gets a line of input. It then checks that all of them exist, and
 * exits with an error if one is missing or its session was ever lost.
 */
public class Writer {
    private static final int MAX_WRITES = 20_000;
    private static final int WRITE_INTERVAL_MS = 100;

    public static void main(String[] args) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(args[0])
                .retryPolicy(new RetryForever(WRITE_INTERVAL_MS)).build();
        client.getConnectionStateListenable().addListener((ignored, state) -> require(state != ConnectionState.LOST, "lost the session"));
        client.start();
        String root = client.create().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath("/writer-");
        client.create().idempotent().withMode(CreateMode.EPHEMERAL).forPath(root + "/session");
        Set<String> written = new HashSet<>(Set.of("session"));
        for (int n = 0; System.in.available() == 0; n++) {
            require(n < MAX_WRITES, "was not stopped");
            try {
                client.create().forPath(root + "/" + n);
            } catch (KeeperException.NodeExistsException retried) {
                // The reply to an earlier attempt was lost.
            }
            written.add(String.valueOf(n));
            System.out.println("wrote " + n + " to " + client.getZookeeperClient().getCurrentConnectionString());
            Thread.sleep(WRITE_INTERVAL_MS);
        }
        int count = written.size();
        client.getChildren().forPath(root).forEach(written::remove);
        require(written.isEmpty(), "lost the nodes " + written);
        client.close();
        System.out.println("verified " + count + " writes");
        System.exit(0);
    }

    private static void require(boolean condition, String failure) {
        if (!condition) {
            System.out.println(failure);
            Runtime.getRuntime().halt(1);
        }
    }
}
