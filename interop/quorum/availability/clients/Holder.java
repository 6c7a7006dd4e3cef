import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;

/** Holds the sessions that holders.py describes with the official client. */
public final class Holder {
    private static final long PAUSE_MS = 250;

    public static void main(String[] args) throws Exception {
        for (String session : args) {
            String[] fields = session.split(",");
            String name = fields[0];
            ZooKeeper zk = new ZooKeeper(fields[1], Integer.parseInt(fields[2]), event -> {
                switch (event.getState()) {
                    case SyncConnected -> System.out.println(name + " connected");
                    case Expired -> System.out.println(name + " expired");
                    default -> System.out.println(name + " disconnected");
                }
            });
            if (fields[4].equals("global")) {
                zk.create("/" + name, null, Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
            }
            System.out.println(name + " ready");
            if (!fields[3].equals("idle")) {
                new Thread(() -> work(zk, name, fields[3].equals("write"))).start();
            }
        }
        Thread.currentThread().join();
    }

    private static void work(ZooKeeper zk, String name, boolean writes) {
        while (true) {
            try {
                Thread.sleep(PAUSE_MS);
                long start = System.nanoTime();
                if (writes) {
                    zk.setData("/", null, -1);
                } else {
                    zk.exists("/", false);
                    System.out.println(name + " read " + (System.nanoTime() - start) / 1_000_000);
                }
            } catch (KeeperException | InterruptedException error) {
                System.err.println(name + " " + error);
            }
        }
    }
}
