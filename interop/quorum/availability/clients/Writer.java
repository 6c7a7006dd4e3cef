import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;

/** Runs the workload that libraries.py describes with the official client. */
public final class Writer {
    private static final int BATCH = 8;
    private static final long PAUSE_MS = 100;

    private final CountDownLatch connected = new CountDownLatch(1);
    private volatile ZooKeeper zk;

    public static void main(String[] args) throws Exception {
        new Writer().run(args[0], Integer.parseInt(args[1]), args[2], args[3]);
    }

    private void run(String server, int timeoutMs, String counter, String signal) throws Exception {
        zk = new ZooKeeper(server, timeoutMs, this::onEvent);
        connected.await();
        watch(counter);
        watch(signal);
        for (int version = 0; ; Thread.sleep(PAUSE_MS)) {
            CountDownLatch replies = new CountDownLatch(BATCH);
            for (int i = 0; i < BATCH; i++, version++) {
                zk.setData(counter, new byte[0], version % 2 == 0 ? version : -1, (code, path, context, stat) -> {
                    System.out.println(code == 0 ? "write " + stat.getVersion() : error(code));
                    replies.countDown();
                }, null);
            }
            replies.await();
        }
    }

    private void onEvent(WatchedEvent event) {
        if (event.getType() != EventType.None) {
            watch(event.getPath());
        } else if (event.getState() == KeeperState.SyncConnected && connected.getCount() > 0) {
            connected.countDown();
        } else {
            System.out.println("state " + event.getState());
        }
    }

    private void watch(String watched) {
        zk.exists(watched, true, (code, path, context, stat) ->
                System.out.println(code == 0 ? "watch " + path + " " + stat.getVersion() : error(code)), null);
    }

    private static String error(int code) {
        return "error " + KeeperException.Code.get(code);
    }
}
