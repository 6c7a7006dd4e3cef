package zooid.interop;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryOneTime;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.details.JsonInstanceSerializer;
import org.springframework.cloud.client.ServiceInstance;
import org.springframework.cloud.commons.util.InetUtils;
import org.springframework.cloud.commons.util.InetUtilsProperties;
import org.springframework.cloud.loadbalancer.support.ServiceInstanceListSuppliers;
import org.springframework.cloud.zookeeper.discovery.ZookeeperDiscoveryClient;
import org.springframework.cloud.zookeeper.discovery.ZookeeperDiscoveryProperties;
import org.springframework.cloud.zookeeper.discovery.ZookeeperInstance;
import org.springframework.cloud.zookeeper.discovery.ZookeeperServiceInstanceListSupplier;
import org.springframework.cloud.zookeeper.discovery.dependency.ZookeeperDependencies;
import org.springframework.cloud.zookeeper.serviceregistry.ServiceInstanceRegistration;
import org.springframework.cloud.zookeeper.serviceregistry.ZookeeperServiceRegistry;

/**
 * Registers the instance spring:80 of /services/web. For each line of its input, it sets that status, and prints the
 * instances that Spring's load balancer would use.
 */
public final class SpringUser {
    private SpringUser() {}

    public static void main(String[] arguments) throws Exception {
        try (CuratorFramework curator = CuratorFrameworkFactory.newClient(arguments[0], new RetryOneTime(100));
                InetUtils network = new InetUtils(new InetUtilsProperties())) {
            curator.start();
            ServiceDiscovery<ZookeeperInstance> discovery = ServiceDiscoveryBuilder.builder(ZookeeperInstance.class)
                    .client(curator)
                    .basePath("/services")
                    .serializer(new JsonInstanceSerializer<>(ZookeeperInstance.class))
                    .build();
            var registry = new ZookeeperServiceRegistry(discovery);
            var own = ServiceInstanceRegistration.builder()
                    .defaultUriSpec()
                    .name("web")
                    .address("spring")
                    .port(80)
                    .payload(new ZookeeperInstance("app", "web", new HashMap<>()))
                    .build();
            registry.register(own);
            var client = new ZookeeperDiscoveryClient(discovery, null, new ZookeeperDiscoveryProperties(network));
            var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String status = input.readLine(); status != null; status = input.readLine()) {
                registry.setStatus(own, status);
                ServiceInstance[] all = client.getInstances("web").toArray(ServiceInstance[]::new);
                var balancer = new ZookeeperServiceInstanceListSupplier(
                        ServiceInstanceListSuppliers.from("web", all), new ZookeeperDependencies());
                List<String> used = balancer.get().blockFirst().stream()
                        .map(one -> one.getHost() + ":" + one.getPort() + "=" + one.getMetadata().get("weight"))
                        .sorted()
                        .toList();
                System.out.println("uses " + String.join(" ", used));
            }
        }
    }
}
