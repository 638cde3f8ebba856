package io.leasehold.spring;

import static io.leasehold.spring.RedisSettings.refusal;

import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509KeyManager;
import javax.net.ssl.X509TrustManager;
import org.springframework.beans.BeanUtils;
import org.springframework.data.redis.connection.RedisClusterConfiguration;
import org.springframework.data.redis.connection.RedisConfiguration;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisNode;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.RedisSocketConfiguration;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.util.ClassUtils;

/**
 * Reads the settings of the client behind a {@code RedissonConnectionFactory}. It reads fields, which have the names of
 * Redisson's YAML keys, because the getters are protected or differ between Redisson 3 and 4.
 */
final class RedissonSettings {
    private static final String FACTORY = "org.redisson.spring.data.connection.RedissonConnectionFactory";

    private final ClassLoader loader;
    private final Reflected config;
    /** The section of the mode, such as {@code singleServerConfig}. */
    private final Reflected servers;

    private RedissonSettings(Object config) {
        this.loader = config.getClass().getClassLoader();
        this.config = new Reflected(config);
        this.servers = Stream.of("singleServer", "sentinelServers", "clusterServers", "masterSlaveServers")
                .map(mode -> this.config.field(mode + "Config")).filter(Objects::nonNull).map(Reflected::new)
                .findFirst().orElseThrow(() -> refusal("Redisson's mode does not say which server is the primary"));
    }

    static boolean accepts(RedisConnectionFactory factory) {
        return Stream.<Class<?>>iterate(factory.getClass(), Objects::nonNull, Class::getSuperclass)
                .anyMatch(type -> type.getName().equals(FACTORY));
    }

    static StoreSettings read(RedisConnectionFactory factory, LeaseholdProperties properties) {
        Object client = new Reflected(factory).field("redisson");
        if (client == null) {
            throw refusal("the RedissonConnectionFactory has no client");
        }
        return new RedissonSettings(new Reflected(client).call("getConfig")).read(properties);
    }

    private StoreSettings read(LeaseholdProperties properties) {
        if (isCustom("credentialsResolver") && properties.getPassword() == null) {
            throw refusal("the login comes from Redisson's credentialsResolver");
        }
        if (isCustom("natMapper")) {
            throw refusal("Redisson's natMapper changes the servers' addresses");
        }
        if (isCustom("nameMapper") && properties.hasOption("layout=redisson")) {
            throw refusal("Redisson's nameMapper gives its locks other keys than layout=redisson would");
        }
        List<Reflected> addresses = addresses();
        Reflected first = addresses.get(0);
        boolean isTls = (Boolean) first.call("isSsl");
        StoreSettings settings = RedisSettings.of(configuration(addresses), isTls);
        // As in Redisson, a login in the address wins, and a user counts only with a password.
        String password = Objects.toString(first.field("password"), (String) setting("password"));
        if (password != null) {
            settings.login(Objects.toString(first.field("username"), (String) setting("username")), password);
        }
        if (isTls) {
            readTls(settings, properties);
        }
        return settings;
    }

    /** Returns a {@code RedisURI} for each server, so that an address means what it does to Redisson. */
    private List<Reflected> addresses() {
        var parser = ClassUtils.getConstructorIfAvailable(
                ClassUtils.resolveClassName("org.redisson.misc.RedisURI", loader), String.class);
        List<Reflected> addresses = Stream.of("address", "masterAddress", "sentinelAddresses", "nodeAddresses")
                .map(servers::field).filter(Objects::nonNull)
                .<Object>flatMap(value -> value instanceof Collection<?> many ? many.stream() : Stream.of(value))
                .map(address -> new Reflected(BeanUtils.instantiateClass(parser, address))).toList();
        if (addresses.isEmpty()) {
            throw refusal("Redisson's configuration has no address");
        }
        return addresses;
    }

    private RedisConfiguration configuration(List<Reflected> addresses) {
        int database = servers.field("database") instanceof Integer number ? number : 0;
        List<RedisNode> nodes = addresses.stream()
                .map(address -> new RedisNode((String) address.call("getHost"), (Integer) address.call("getPort")))
                .toList();
        if (servers.field("nodeAddresses") != null) {
            if (database != 0) {
                throw refusal("Leasehold uses only database 0 of a cluster");
            }
            RedisClusterConfiguration cluster = new RedisClusterConfiguration();
            nodes.forEach(cluster::addClusterNode);
            return cluster;
        }
        if (servers.field("masterName") instanceof String master) {
            RedisSentinelConfiguration sentinel = new RedisSentinelConfiguration().master(master);
            nodes.forEach(sentinel::addSentinel);
            sentinel.setDatabase(database);
            sentinel.setSentinelUsername((String) servers.field("sentinelUsername"));
            sentinel.setSentinelPassword((String) servers.field("sentinelPassword"));
            return sentinel;
        }
        RedisNode node = nodes.get(0);
        if (addresses.get(0).call("getScheme").toString().endsWith("+uds")) {
            RedisSocketConfiguration socket = new RedisSocketConfiguration(node.getHost());
            socket.setDatabase(database);
            return socket;
        }
        RedisStandaloneConfiguration server = new RedisStandaloneConfiguration(node.getHost(), node.getPort());
        server.setDatabase(database);
        return server;
    }

    private void readTls(StoreSettings settings, LeaseholdProperties properties) {
        RedisSettings.checkTls("Redisson's configuration", hasClientCertificate(), (String[]) setting("sslCiphers"),
                (String[]) setting("sslProtocols"), properties);
        both("sslVerificationMode").map(Object::toString).filter(mode -> !mode.equals("STRICT")).findFirst()
                .ifPresent(mode -> settings.addOption("verifyPeer", mode.equals("NONE") ? "NONE" : "CA"));
        try {
            settings.trustStore = trustStore();
        } catch (IOException | GeneralSecurityException error) {
            throw refusal("Redisson's trust store cannot be read (" + error.getClass().getSimpleName() + ")");
        }
    }

    /** Redisson's starter makes a key manager from every SSL bundle, even from one without a key. */
    private boolean hasClientCertificate() {
        return setting("sslKeystore") != null || setting("sslKeyManagerFactory") instanceof KeyManagerFactory factory
                && Stream.of(factory.getKeyManagers()).anyMatch(manager -> manager instanceof X509KeyManager keys
                        && Stream.of("RSA", "EC", "EdDSA").anyMatch(type -> keys.getClientAliases(type, null) != null));
    }

    private KeyStore trustStore() throws IOException, GeneralSecurityException {
        if (setting("sslTruststore") instanceof URL file) {
            String type = Objects.toString(setting("sslKeystoreType"), KeyStore.getDefaultType());
            try (InputStream content = file.openStream()) {
                if (type.equalsIgnoreCase("PEM")) {
                    return storeOf(CertificateFactory.getInstance("X.509").generateCertificates(content));
                }
                KeyStore store = KeyStore.getInstance(type);
                String password = (String) setting("sslTruststorePassword");
                store.load(content, password == null ? null : password.toCharArray());
                return store;
            }
        }
        if (setting("sslTrustManagerFactory") instanceof TrustManagerFactory factory) {
            return storeOf(Stream.of(factory.getTrustManagers()).filter(X509TrustManager.class::isInstance)
                    .flatMap(manager -> Stream.of(((X509TrustManager) manager).getAcceptedIssuers())).toList());
        }
        return null;
    }

    private static KeyStore storeOf(Collection<? extends Certificate> certificates)
            throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        for (Certificate certificate : certificates) {
            store.setCertificateEntry("ca-" + store.size(), certificate);
        }
        return store;
    }

    /** Returns whether the application has replaced a strategy whose default does nothing. */
    private boolean isCustom(String name) {
        return both(name).anyMatch(value -> !value.getClass().getName().matches("org\\.redisson\\..*\\.Default\\w+"));
    }

    private Object setting(String name) {
        return both(name).findFirst().orElse(null);
    }

    /** Redisson 4 has moved settings from the mode's section to the top, which wins. */
    private Stream<Object> both(String name) {
        return Stream.of(config.field(name), servers.field(name)).filter(Objects::nonNull);
    }
}
