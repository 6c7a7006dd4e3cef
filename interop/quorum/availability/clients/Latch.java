import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryOneTime;

/** Joins a LeaderLatch with Curator's default timeouts, and prints every change of state: {@code Latch SERVER PATH}. */
public final class Latch {
    public static void main(String[] args) throws Exception {
        CuratorFramework curator = CuratorFrameworkFactory.builder()
                .connectString(args[0]).ensembleTracker(false).retryPolicy(new RetryOneTime(100)).build();
        curator.getConnectionStateListenable().addListener((client, state) -> System.out.println("state " + state));
        curator.start();
        curator.blockUntilConnected();
        LeaderLatch latch = new LeaderLatch(curator, args[1]);
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                System.out.println("state LEADER");
            }

            @Override
            public void notLeader() {
                System.out.println("state NOT_LEADER");
            }
        });
        latch.start();
        Thread.currentThread().join();
    }
}
