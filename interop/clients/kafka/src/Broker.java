import java.io.IOException;
import zooid.interop.Harness;

/** A Kafka broker of brokers.py. */
record Broker(int id) {
    void start() throws IOException {
        control("start");
    }

    boolean alive() throws IOException {
        return Boolean.parseBoolean(control("is_running"));
    }

    /** SIGKILL. */
    void kill() throws IOException {
        control("kill");
    }

    /** SIGTERM: a controlled shutdown, which closes the session. */
    void terminate() throws IOException {
        control("stop");
    }

    boolean sawExpiry() throws IOException {
        return Boolean.parseBoolean(control("saw_expiry"));
    }

    private String control(String method) throws IOException {
        return Harness.control("broker " + id + " " + method);
    }
}
