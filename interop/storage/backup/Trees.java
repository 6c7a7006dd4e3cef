import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Stat;
import org.apache.zookeeper.server.DataNode;
import org.apache.zookeeper.server.DataTree;
import org.apache.zookeeper.server.persistence.FileTxnLog;
import org.apache.zookeeper.server.persistence.FileTxnSnapLog;
import org.apache.zookeeper.server.persistence.TxnLog.TxnIterator;

/**
 * The trees that Apache ZooKeeper makes of files, as text: a line for each node and session. A request is a line with tabs
 * between its words, and so is the answer:
 *
 * <pre>
 * restored DIR TEXT           what a server would serve from a data directory
 * history LOGS TEXT ZXID...   the state behind each of these transactions, from a log that begins with the first one,
 *                             in TEXT.ZXID (hexadecimal)
 * </pre>
 *
 * The answer is the last zxid, the digest of the tree, and how many digests in the log differ from it; `error` and why if
 * there is no tree.
 */
public class Trees {
    /** Each member writes its own text there, and the digest leaves it out. */
    private static final String CONFIG = "/zookeeper/config";

    /** The zxid of the digest at the end of the loaded snapshot. */
    private long snapshotEnd = -1;
    private final DataTree tree = new DataTree() {
        @Override
        public void compareSnapshotDigests(long zxid) {
            snapshotEnd = getDigestFromLoadedSnapshot().getZxid();
            super.compareSnapshotDigests(zxid);
        }
    };
    private final Map<Long, Integer> sessions = new ConcurrentHashMap<>();
    private int mismatches;

    public static void main(String[] args) throws Exception {
        PrintStream answers = System.out;
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split("\t", -1);
            Trees trees = new Trees();
            try {
                if (words[0].equals("restored")) {
                    trees.restore(new File(words[1]), new File(words[2]));
                } else {
                    trees.replay(new File(words[1]), words[2], Arrays.asList(words).subList(3, words.length));
                }
                answers.printf("%x\t%x\t%d%n", trees.tree.lastProcessedZxid, trees.tree.getTreeDigest(), trees.mismatches);
            } catch (Exception | AssertionError error) {
                answers.println("error\t" + error.toString().replaceAll("\\s+", " "));
            }
            answers.flush();
        }
    }

    private void restore(File dir, File text) throws Exception {
        FileTxnSnapLog files = new FileTxnSnapLog(dir, dir);
        // The server compares them in the same place, and only counts.
        files.restore(tree, sessions, (header, record, digest) -> {
            // Apache ZooKeeper changes nodes before it updates the digest, so its snapshot can contain one transaction
            // beyond that zxid. A snapshot of Zooid ends before the replayed log.
            if (!tree.compareDigest(header, record, digest) && header.getZxid() != snapshotEnd) {
                mismatches++;
            }
        });
        files.close();
        write(text);
    }

    private void replay(File logs, String text, List<String> wanted) throws Exception {
        FileTxnSnapLog files = new FileTxnSnapLog(logs, logs);
        Iterator<String> left = wanted.iterator();
        long next = left.hasNext() ? Long.parseUnsignedLong(left.next(), 16) : Long.MAX_VALUE;
        try (TxnIterator entries = new FileTxnLog(new File(logs, "version-2")).read(0)) {
            while (entries.getHeader() != null) {
                files.processTransaction(entries.getHeader(), tree, sessions, entries.getTxn());
                if (!tree.compareDigest(entries.getHeader(), entries.getTxn(), entries.getDigest())) {
                    mismatches++;
                }
                if (entries.getHeader().getZxid() == next) {
                    write(new File(text + "." + Long.toHexString(next)));
                    next = left.hasNext() ? Long.parseUnsignedLong(left.next(), 16) : Long.MAX_VALUE;
                }
                if (!entries.next()) {
                    break;
                }
            }
        }
        files.close();
        if (next != Long.MAX_VALUE) {
            throw new IllegalStateException("the log has no transaction 0x" + Long.toHexString(next));
        }
    }

    private void write(File file) throws Exception {
        try (PrintStream out = new PrintStream(file, StandardCharsets.UTF_8)) {
            out.printf("zxid %x, digest %x%n", tree.lastProcessedZxid, tree.getTreeDigest());
            for (Long id : new TreeSet<>(sessions.keySet())) {
                out.printf("session %x timeout %d%n", id, sessions.get(id));
            }
            ArrayDeque<String> paths = new ArrayDeque<>(List.of("/"));
            while (!paths.isEmpty()) {
                String path = paths.pop();
                DataNode node = tree.getNode(path);
                if (!path.equals(CONFIG)) {
                    out.println(path + " " + described(node));
                }
                for (String name : new TreeSet<>(node.getChildren()).descendingSet()) {
                    paths.push((path.equals("/") ? "" : path) + "/" + name);
                }
            }
        }
    }

    private String described(DataNode node) {
        Stat stat = new Stat();
        node.copyStat(stat);
        StringBuilder acl = new StringBuilder();
        for (ACL each : tree.getACL(node)) {
            acl.append(each.getPerms()).append(':').append(each.getId().getScheme()).append(':').append(each.getId().getId());
            acl.append(' ');
        }
        byte[] data = node.getData();
        return acl + stat.toString().strip().replace('\n', ' ') + " data "
            + (data == null ? "null" : HexFormat.of().formatHex(data));
    }
}
