package zooid.interop;

import java.util.Arrays;

/** The official Java client against one standalone server. The arguments are the ports of the servers. */
final class JavaSuite {
    public static void main(String[] args) throws Exception {
        Server[] servers = Arrays.stream(args).map(Server::new).toArray(Server[]::new);
        Suite suite = new Suite();
        Server main = servers[0];
        // The slow checks first: they end while the quick ones run.
        Restarts.add(suite, new Server[] {servers[2], servers[3], servers[4]});
        Sessions.add(suite, main);
        Nodes.add(suite, main);
        Multis.add(suite, main);
        Watches.add(suite, main);
        Async.add(suite, main);
        Auth.add(suite, main);
        Limits.add(suite, main, servers[1]);
        System.exit(suite.run(6));
    }
}
