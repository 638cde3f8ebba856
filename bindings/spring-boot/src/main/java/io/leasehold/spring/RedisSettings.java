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
        if (RedissonSettings.accepts(factory)) {
            return RedissonSettings.read(factory, properties);
        }
        StoreSettings settings;
        if (factory instanceof LettuceConnectionFactory lettuce) {
            settings = ofLettuce(lettuce, properties);
        } else if (factory instanceof JedisConnectionFactory jedis) {
            settings = of(jedis.isRedisSentinelAware() ? jedis.getSentinelConfiguration()
                    : jedis.isRedisClusterAware() ? jedis.getClusterConfiguration()
                    : jedis.getStandaloneConfiguration(), jedis.isUseSsl());
        } else {
            throw refusal("the settings of a " + factory.getClass().getName() + " cannot be read, as those of Lettuce,"
                    + " Jedis and Redisson can");
        }
        SslBundle bundle = settings.url.startsWith("rediss") ? bundle(beans, environment) : null;
        if (bundle != null) {
            checkTls("the SSL bundle", bundle.getStores().getKeyStore() != null, bundle.getOptions().getCiphers(),
                    bundle.getOptions().getEnabledProtocols(), properties);
            settings.trustStore = bundle.getStores().getTrustStore();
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

    static StoreSettings of(RedisConfiguration configuration, boolean isTls) {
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

    /** Refuses the TLS settings that Leasehold cannot take over from {@code source}. */
    static void checkTls(
            String source, boolean hasKey, String[] ciphers, String[] protocols, LeaseholdProperties properties) {
        if (hasKey && !properties.hasOption("cert=")) {
            throw new IllegalStateException("leasehold.store=redis cannot use the client certificate of " + source
                    + ". Name its PEM files with leasehold.options=cert=FILE&key=FILE.");
        }
        if (ciphers != null || protocols != null && !List.of(protocols).contains("TLSv1.2")) {
            throw refusal(source + " restricts ciphers or protocols, which Leasehold cannot do");
        }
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

    static IllegalStateException refusal(String reason) {
        return StoreSettings.refusal("redis", reason);
    }
}
