package io.leasehold.spring;

import java.util.Collection;
import java.util.List;
import java.util.stream.Collectors;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.boot.autoconfigure.service.connection.ConnectionDetails;
import org.springframework.boot.ssl.SslBundle;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.core.env.Environment;
import org.springframework.data.redis.connection.RedisClusterConfiguration;
import org.springframework.data.redis.connection.RedisConfiguration;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisNode;
import org.springframework.data.redis.connection.RedisPassword;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.RedisSocketConfiguration;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

/** Reads the settings from the {@code RedisConnectionFactory} bean, and its TLS bundle from Spring Boot. */
final class RedisSettings {
    private RedisSettings() {
    }

    static StoreSettings read(ListableBeanFactory beans, Environment environment, LeaseholdProperties properties) {
        RedisConnectionFactory factory = beans.getBeanProvider(RedisConnectionFactory.class).getIfUnique();
        if (factory == null) {
            throw refusal("the application has no RedisConnectionFactory, or several and none is primary");
        }
        StoreSettings settings;
        if (factory instanceof LettuceConnectionFactory lettuce) {
            settings = ofLettuce(lettuce, properties);
        } else if (factory instanceof JedisConnectionFactory jedis) {
            settings = of(jedis.isRedisSentinelAware() ? jedis.getSentinelConfiguration()
                    : jedis.isRedisClusterAware() ? jedis.getClusterConfiguration()
                    : jedis.getStandaloneConfiguration(), jedis.isUseSsl());
        } else {
            throw refusal("the settings of a " + factory.getClass().getName() + " cannot be read");
        }
        SslBundle bundle = settings.url.startsWith("rediss") ? bundle(beans, environment) : null;
        if (bundle != null) {
            trust(settings, bundle, properties.getOptions() == null ? "" : properties.getOptions());
        }
        return settings;
    }

    private static StoreSettings ofLettuce(LettuceConnectionFactory factory, LeaseholdProperties properties) {
        LettuceClientConfiguration client = factory.getClientConfiguration();
        if (client.isStartTls()) {
            throw refusal("Leasehold has no STARTTLS");
        }
        if (client.getRedisCredentialsProviderFactory().isPresent() && properties.getPassword() == null) {
            throw refusal("the login comes from a credentials provider");
        }
        // No getter has a static list of replicas. For that, getStandaloneConfiguration() would say localhost.
        Object configuration = new DirectFieldAccessor(factory).getPropertyValue("configuration");
        StoreSettings settings = of(configuration == null ? factory.getStandaloneConfiguration()
                : (RedisConfiguration) configuration, client.isUseSsl());
        if (client.isUseSsl()) {
            settings.addOption("verifyPeer", client.getVerifyMode().name());
        }
        return settings;
    }

    private static StoreSettings of(RedisConfiguration configuration, boolean isTls) {
        String scheme = isTls ? "rediss" : "redis";
        StoreSettings settings;
        if (configuration instanceof RedisStandaloneConfiguration server) {
            settings = new StoreSettings(
                    scheme + "://" + address(server.getHostName(), server.getPort()) + "/" + server.getDatabase());
        } else if (configuration instanceof RedisClusterConfiguration cluster) {
            settings = new StoreSettings(scheme + "+cluster://" + addresses(cluster.getClusterNodes()));
        } else if (configuration instanceof RedisSentinelConfiguration sentinel) {
            settings = new StoreSettings(scheme + "+sentinel://" + addresses(sentinel.getSentinels()) + "/"
                    + StoreSettings.encode(sentinel.getMaster().getName()) + "/" + sentinel.getDatabase());
            if (sentinel.getSentinelPassword().isPresent()) {
                settings.addOption("sentinel_password", text(sentinel.getSentinelPassword()));
                if (StringUtils.hasText(sentinel.getSentinelUsername())) {
                    settings.addOption("sentinel_username", sentinel.getSentinelUsername());
                }
            }
        } else if (configuration instanceof RedisSocketConfiguration socket) {
            settings = new StoreSettings("redis+unix://" + StoreSettings.encode(socket.getSocket()).replace("%2F", "/")
                    + "?db=" + socket.getDatabase());
        } else {
            throw refusal("a static list of a primary and replicas does not say which one is the primary");
        }
        RedisConfiguration.WithAuthentication login = (RedisConfiguration.WithAuthentication) configuration;
        if (login.getPassword().isPresent()) {
            settings.login(login.getUsername(), text(login.getPassword()));
        }
        return settings;
    }

    /** The connection details have another class in each version of Spring Boot, and before 4 no bundle. */
    private static SslBundle bundle(ListableBeanFactory beans, Environment environment) {
        for (ConnectionDetails details : beans.getBeansOfType(ConnectionDetails.class).values()) {
            BeanWrapperImpl wrapper = new BeanWrapperImpl(details);
            if (wrapper.isReadableProperty("sslBundle") && ClassUtils.getAllInterfacesAsSet(details).stream()
                    .anyMatch(type -> type.getSimpleName().endsWith("RedisConnectionDetails"))) {
                return (SslBundle) wrapper.getPropertyValue("sslBundle");
            }
        }
        String name = environment.getProperty("spring.data.redis.ssl.bundle");
        return StringUtils.hasText(name) ? beans.getBean(SslBundles.class).getBundle(name) : null;
    }

    private static void trust(StoreSettings settings, SslBundle bundle, String options) {
        if (bundle.getStores().getKeyStore() != null && !options.matches("(.*&)?cert=.*")) {
            throw new IllegalStateException("leasehold.store=redis cannot use the client certificate of an SSL bundle."
                    + " Name its PEM files with leasehold.options=cert=FILE&key=FILE.");
        }
        String[] protocols = bundle.getOptions().getEnabledProtocols();
        if (bundle.getOptions().getCiphers() != null || protocols != null && !List.of(protocols).contains("TLSv1.2")) {
            throw refusal("the SSL bundle restricts ciphers or protocols, which Leasehold cannot do");
        }
        settings.trustStore = bundle.getStores().getTrustStore();
    }

    private static String addresses(Collection<RedisNode> nodes) {
        return nodes.stream().map(node -> address(node.getHost(), node.getPort())).sorted()
                .collect(Collectors.joining(","));
    }

    private static String address(String host, int port) {
        return (host.contains(":") && !host.startsWith("[") ? "[" + host + "]" : host) + ":" + port;
    }

    private static String text(RedisPassword password) {
        return password.map(String::new).orElse("");
    }

    private static IllegalStateException refusal(String reason) {
        return StoreSettings.refusal("redis", reason);
    }
}
