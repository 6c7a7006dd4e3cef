package zooid.interop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.Socket;

/** The client of harness/control.py. */
public final class Harness {
    private Harness() {}

    /** Sends a request, and returns the value of its reply. */
    public static String control(String request) throws IOException {
        try (Socket socket = new Socket("127.0.0.1", Integer.parseInt(System.getenv("HARNESS_PORT")))) {
            socket.getOutputStream().write((request + "\n").getBytes(UTF_8));
            String reply = new String(socket.getInputStream().readAllBytes(), UTF_8);
            if (!reply.startsWith("ok ")) {
                throw new IOException(request + ": " + reply);
            }
            return reply.substring("ok ".length());
        }
    }
}
