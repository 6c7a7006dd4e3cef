package zooid.interop;

import java.util.Arrays;

/** Curator and its recipes against one standalone server. The arguments are the ports of the servers. */
final class CuratorSuite {
    public static void main(String[] args) throws Exception {
        Server[] servers = Arrays.stream(args).map(Server::new).toArray(Server[]::new);
        Suite suite = new Suite();
        Server main = servers[0];
        Crashes.add(suite, new Server[] {servers[1], servers[2]});
        Framework.add(suite, main);
        Locks.add(suite, main);
        Leaders.add(suite, main);
        Values.add(suite, main);
        Caches.add(suite, main);
        Discovery.add(suite, main);
        ClientRaces.add(suite, main);
        System.exit(suite.run(6));
    }
}
