import static org.apache.zookeeper.CreateMode.EPHEMERAL_SEQUENTIAL;
import static org.apache.zookeeper.ZooDefs.Ids.OPEN_ACL_UNSAFE;

import java.util.ArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.LongAdder;
import org.apache.zookeeper.ZooKeeper;

/**
 * Measures the rate of synchronous setData calls of Apache ZooKeeper's client, with one thread per session.
 * Arguments: HOST:PORT[,...] SESSIONS WARM_UP_SECONDS SECONDS.
 */
public final class JavaClientLoad {
    private static final int SESSION_TIMEOUT_MS = 30_000;
    private static final byte[] VALUE = new byte[100];
    private static final LongAdder replies = new LongAdder();
    private static volatile boolean stopping;

    public static void main(String[] args) throws InterruptedException {
        String[] servers = args[0].split(",");
        int sessions = Integer.parseInt(args[1]);
        var connected = new CountDownLatch(sessions);
        var threads = new ArrayList<Thread>();
        for (int i = 0; i < sessions; i++) {
            String server = servers[i % servers.length];
            threads.add(new Thread(() -> write(server, connected)));
        }
        threads.forEach(Thread::start);
        connected.await();
        Thread.sleep(millis(args[2]));
        long before = replies.sum();
        long start = System.nanoTime();
        Thread.sleep(millis(args[3]));
        double rate = (replies.sum() - before) * 1e9 / (System.nanoTime() - start);
        stopping = true;
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println("{\"rate\": " + rate + "}");
    }

    private static void write(String server, CountDownLatch connected) {
        try (var client = new ZooKeeper(server, SESSION_TIMEOUT_MS, event -> {})) {
            String path = client.create("/java-client-", VALUE, OPEN_ACL_UNSAFE, EPHEMERAL_SEQUENTIAL);
            connected.countDown();
            connected.await();
            while (!stopping) {
                client.setData(path, VALUE, -1);
                replies.increment();
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static long millis(String seconds) {
        return Math.round(Double.parseDouble(seconds) * 1000);
    }
}
