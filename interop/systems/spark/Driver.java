import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.util.List;
import org.apache.spark.api.java.JavaSparkContext;

/** A Spark application that runs a job for each HTTP request: {@code Driver PORT}. The job returns the request's path. */
public class Driver {
    public static void main(String[] args) throws Exception {
        var spark = new JavaSparkContext();
        var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])), 0);
        server.createContext("/", exchange -> {
            byte[] result = spark.parallelize(List.of(exchange.getRequestURI().getPath()), 1).first().getBytes();
            exchange.sendResponseHeaders(200, result.length);
            exchange.getResponseBody().write(result);
            exchange.close();
        });
        server.start();
    }
}
