package org.apache.zookeeper.common;

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertStore;
import java.security.cert.CertificateFactory;
import java.security.cert.CollectionCertStoreParameters;
import java.security.cert.PKIXBuilderParameters;
import java.security.cert.TrustAnchor;
import java.security.cert.X509CertSelector;
import java.security.cert.X509Certificate;
import java.util.HashSet;
import javax.net.ssl.CertPathTrustManagerParameters;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/**
 * The counterpart of crates/tls/examples/verify_chains.rs. It uses the PKIX trust manager that X509Util creates, except
 * that CRLs come from a file: nothing is fetched. The package gives access to ZKHostnameVerifier.
 */
public final class VerifyChains {
    public static void main(String[] arguments) {
        var cases = new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split("\t")).toList();
        // Name constraint checks add the common name to the alternative names of cached certificates. Host names
        // therefore come first, so that no case affects another.
        var hosts = cases.stream().map(VerifyChains::hostVerdict).toList().iterator();
        for (String[] fields : cases) {
            String host = hosts.next();
            System.out.println(verdict(fields, false) + "\t" + (host.equals("ok") ? verdict(fields, true) : host));
        }
    }

    private static String hostVerdict(String[] fields) {
        try {
            new ZKHostnameVerifier().verify(fields[0], certificates(fields[1])[0]);
            return "ok";
        } catch (Exception refusal) {
            return describe(refusal);
        }
    }

    private static String describe(Exception refusal) {
        return refusal.toString().replaceAll("[^!-~]+", " ");
    }

    private static String verdict(String[] fields, boolean isServer) {
        try {
            X509Certificate[] chain = certificates(fields[1]);
            X509TrustManager manager = trustManager(fields[2], fields.length > 3 ? fields[3] : null);
            // TLS 1.3 passes this authentication type.
            if (isServer) {
                manager.checkServerTrusted(chain, "UNKNOWN");
            } else {
                manager.checkClientTrusted(chain, "UNKNOWN");
            }
            return "ok";
        } catch (Exception refusal) {
            return describe(refusal);
        }
    }

    private static X509TrustManager trustManager(String trust, String crls) throws Exception {
        var anchors = new HashSet<TrustAnchor>();
        for (X509Certificate certificate : certificates(trust)) {
            anchors.add(new TrustAnchor(certificate, null));
        }
        var parameters = new PKIXBuilderParameters(anchors, new X509CertSelector());
        parameters.setRevocationEnabled(crls != null);
        if (crls != null) {
            var lists = CertificateFactory.getInstance("X.509").generateCRLs(read(crls));
            parameters.addCertStore(CertStore.getInstance("Collection", new CollectionCertStoreParameters(lists)));
        }
        var factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(new CertPathTrustManagerParameters(parameters));
        return (X509TrustManager) factory.getTrustManagers()[0];
    }

    private static X509Certificate[] certificates(String file) throws Exception {
        return CertificateFactory.getInstance("X.509").generateCertificates(read(file)).toArray(X509Certificate[]::new);
    }

    private static InputStream read(String file) throws Exception {
        return new ByteArrayInputStream(Files.readAllBytes(Path.of(file)));
    }
}
