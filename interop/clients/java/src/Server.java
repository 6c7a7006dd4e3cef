package zooid.interop;

import java.io.IOException;

/** A server of the harness. */
public record Server(int port) {
    public Server(String port) {
        this(Integer.parseInt(port));
    }

    public String hosts() {
        return "127.0.0.1:" + port;
    }

    public void start() throws IOException {
        Harness.control("start " + port);
    }

    /** Starts "zooid" or "java" on the same data. */
    public void startAs(String kind) throws IOException {
        Harness.control("start " + port + " " + kind);
    }

    /** Sends SIGKILL. */
    public void kill() throws IOException {
        Harness.control("kill " + port);
    }

    /** Sends SIGTERM. */
    public void stop() throws IOException {
        Harness.control("stop " + port);
    }

    public boolean leads() throws IOException {
        return Harness.control("mode " + port).equals("leader");
    }
}
