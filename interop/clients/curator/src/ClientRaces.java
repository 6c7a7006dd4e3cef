package zooid.interop;

import java.lang.reflect.Method;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.recipes.queue.QueueBuilder;
import org.apache.curator.framework.recipes.queue.QueueConsumer;
import org.apache.curator.framework.recipes.queue.QueueSerializer;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.Watcher.Event.EventType;

/**
 * Forces the thread schedules under which two of Curator's own tests fail. Each check delays one thread of the client,
 * and expects the same outcome from Zooid and from Apache ZooKeeper.
 */
final class ClientRaces {
    static void add(Suite suite, Server server) {
        suite.check("race_queue_reuses_a_listing", server, ClientRaces::queue);
        suite.check("race_latch_resets_late", server, ClientRaces::latch);
    }

    /**
     * TestDistributedQueue.testCustomExecutor expects one attempt per item. The queue starts its next round from a cached
     * listing, without waiting for the event thread to refresh it.
     */
    private static void queue(Ctx ctx) throws Exception {
        Client observer = ctx.base();
        CuratorFramework client = Curators.open(ctx);
        String items = ctx.path + "/items";
        String locks = ctx.path + "/locks";
        List<String> attempts = new CopyOnWriteArrayList<>();
        observer.zk.addWatch(locks, event -> {
            if (event.getType() == EventType.NodeCreated) {
                attempts.add(event.getPath());
            }
        }, AddWatchMode.PERSISTENT_RECURSIVE);
        // Not a container, which the server would delete between two locks.
        client.create().forPath(locks);
        client.create().forPath(items);
        BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
        Messages messages = new Messages();
        var queue = ctx.keep(QueueBuilder.builder(client, messages, messages, items)
                .lockPath(locks).executor(tasks::add).putInBackground(false).buildQueue());
        queue.start();
        queue.put("first");
        Runnable first = tasks.take();
        queue.put("second");
        // The first round trip delivers the event, and the second the listing with both items.
        onEventThread(client, () -> null);
        Semaphore resume = new Semaphore(0);
        ctx.keep(resume::release);
        onEventThread(client, () -> {
            resume.acquire();
            return null;
        });
        first.run();
        Suite.eq("the server's listing", List.of("queue-0000000001"), client.getChildren().forPath(items));
        tasks.take().run();
        tasks.take().run();
        Suite.until("two attempts for one item", () -> Collections.frequency(attempts, locks + "/queue-0000000000") == 2);
        Suite.eq("consumed", List.of("first", "second"), messages.consumed);
    }

    /** Returns when the event thread has handled all earlier replies and events, and is about to run {@code task}. */
    private static void onEventThread(CuratorFramework client, Callable<Void> task) throws Exception {
        CountDownLatch reached = new CountDownLatch(1);
        client.checkExists().inBackground((ignored, event) -> {
            reached.countDown();
            task.call();
        }).forPath("/");
        reached.await();
    }

    /**
     * TestLeaderLatch.testResettingOfLeadershipAfterConcurrentLeadershipChange resets the leader, and the other latch on a
     * pool thread. It expects that thread to start before the handover ends. Otherwise the reset revokes the new leadership.
     */
    private static void latch(Ctx ctx) throws Exception {
        Method reset = LeaderLatch.class.getDeclaredMethod("reset");
        reset.setAccessible(true);
        List<String> changes = new CopyOnWriteArrayList<>();
        LeaderLatch first = startLatch(ctx, "first", changes);
        first.await();
        LeaderLatch second = startLatch(ctx, "second", changes);
        Suite.until("the second latch has a node", () -> second.getOurPath() != null);
        reset.invoke(first);
        second.await();
        Suite.until("the first latch has a new node", () -> first.getOurPath() != null);
        reset.invoke(second);
        first.await();
        // Curator's test expects "first gained" in the place of "second lost".
        Suite.eq("changes", List.of("first gained", "first lost", "second gained", "second lost", "first gained"), changes);
    }

    private static LeaderLatch startLatch(Ctx ctx, String name, List<String> changes) throws Exception {
        LeaderLatch latch = ctx.keep(new LeaderLatch(Curators.open(ctx), ctx.path, name));
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                changes.add(name + " gained");
            }

            @Override
            public void notLeader() {
                changes.add(name + " lost");
            }
        });
        latch.start();
        return latch;
    }

    private static final class Messages implements QueueConsumer<String>, QueueSerializer<String> {
        final List<String> consumed = new CopyOnWriteArrayList<>();

        @Override
        public void consumeMessage(String message) {
            consumed.add(message);
        }

        @Override
        public void stateChanged(CuratorFramework client, ConnectionState state) {}

        @Override
        public byte[] serialize(String message) {
            return Curators.bytes(message);
        }

        @Override
        public String deserialize(byte[] bytes) {
            return new String(bytes);
        }
    }
}
