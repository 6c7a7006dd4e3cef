import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** Starts Solr, whose start script is not on Maven: {@code SolrNode HOME PORT}. */
public class SolrNode {
    public static void main(String[] args) throws Exception {
        new JettySolrRunner(args[0], JettyConfig.builder().setPort(Integer.parseInt(args[1])).build()).start();
    }
}
