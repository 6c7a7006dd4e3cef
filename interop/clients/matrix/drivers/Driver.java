import static org.apache.zookeeper.CreateMode.EPHEMERAL;
import static org.apache.zookeeper.CreateMode.PERSISTENT_SEQUENTIAL;
import static org.apache.zookeeper.ZooDefs.Ids.OPEN_ACL_UNSAFE;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.ZooKeeper;

/** Drives the official Java client. ../driver.py defines the protocol. */
public final class Driver {
    public static void main(String[] args) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper zk = new ZooKeeper(args[0], Integer.parseInt(args[1]), event -> connected.countDown(), args.length > 2);
        connected.await();
        System.out.println("ready");
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            String op = input.next();
            String path = input.next();
            byte[] data = new byte[input.nextInt()];
            new Thread(() -> {
                try {
                    System.out.println(path + " ok " + call(zk, op, path, data));
                } catch (KeeperException error) {
                    System.out.println(path + " error " + error.code().intValue());
                } catch (InterruptedException | RuntimeException error) {
                    System.out.println(path + " error " + error);
                }
            }).start();
        }
        System.exit(0);
    }

    private static Object call(ZooKeeper zk, String op, String path, byte[] data) throws KeeperException, InterruptedException {
        switch (op) {
            case "ephemeral":
                return zk.create(path + "/e", data, OPEN_ACL_UNSAFE, EPHEMERAL);
            case "create":
                return zk.create(path + "/n", data, OPEN_ACL_UNSAFE, PERSISTENT_SEQUENTIAL);
            case "set":
                return zk.setData(path, data, -1).getDataLength();
            case "get":
                return new String(zk.getData(path, false, null), StandardCharsets.UTF_8);
            default:
                Op create = Op.create(path + "/n", new byte[0], OPEN_ACL_UNSAFE, PERSISTENT_SEQUENTIAL);
                return ((OpResult.CreateResult) zk.multi(List.of(create, Op.setData(path, data, -1))).get(0)).getPath();
        }
    }
}
