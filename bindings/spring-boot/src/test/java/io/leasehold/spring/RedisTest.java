package io.leasehold.spring;

import static io.leasehold.spring.StoreTest.assertShares;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.Child;
import io.leasehold.support.Ports;
import io.leasehold.support.RedisServer;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.mockito.Mockito;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.redisson.config.Credentials;
import org.redisson.spring.data.connection.RedissonConnectionFactory;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.ssl.SslAutoConfiguration;
import org.springframework.boot.ssl.SslBundle;
import org.springframework.boot.ssl.SslManagerBundle;
import org.springframework.boot.ssl.pem.PemSslStoreBundle;
import org.springframework.boot.ssl.pem.PemSslStoreDetails;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisSocketConfiguration;
import org.springframework.data.redis.connection.RedisStaticMasterReplicaConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** {@code leasehold.store=redis} with each kind of Spring's Redis settings. */
class RedisTest extends WithContext {
    private static final String PASSWORD = "hunter2@/+%#&";
    private static final String ENCODED = StoreSettings.encode(PASSWORD);

    /** An application with these properties below {@code spring.data.redis}. */
    static ApplicationContextRunner withRedis(String... properties) {
        return unconfigured().withPropertyValues("leasehold.store=redis")
                .withPropertyValues(Stream.of(properties).map("spring.data.redis."::concat).toArray(String[]::new))
                .withConfiguration(AutoConfigurations.of(SslAutoConfiguration.class))
                .withConfiguration(boot("data.redis.autoconfigure.DataRedisAutoConfiguration",
                        "autoconfigure.data.redis.RedisAutoConfiguration"));
    }

    @Test
    void oneServerWithALoginAndADatabase(CapturedOutput output) throws Exception {
        String socket = directory.resolve("redis.sock").toString();
        try (RedisServer redis = new RedisServer(directory, "--unixsocket", socket,
                "--user", "app", "on", ">" + PASSWORD, "~*", "&*", "+@all", "--requirepass", "other")) {
            String store = "redis://app:" + ENCODED + "@127.0.0.1:" + redis.port() + "/3";
            assertShares(withRedis("host=127.0.0.1", "port=" + redis.port(), "database=3", "username=app",
                    "password=" + PASSWORD), store);
            assertShares(withRedis("url=" + store).withPropertyValues("leasehold.options=prefix=a:"),
                    store + "?prefix=a:");
            assertShares(withRedis("url=" + store, "client-type=jedis"), store);
            assertShares(withRedisson("singleServerConfig: {address: 'redis://127.0.0.1:" + redis.port()
                    + "', database: 3, username: app, password: '" + PASSWORD + "'}"), store);
            assertShares(withRedisson("masterSlaveServersConfig: {masterAddress: 'redis://app:" + ENCODED
                    + "@127.0.0.1:" + redis.port() + "', database: 3, password: ignored, readMode: MASTER}"), store);
            RedisSocketConfiguration local = new RedisSocketConfiguration(socket);
            local.setDatabase(3);
            local.setPassword("other");
            assertShares(with(new LettuceConnectionFactory(local)), store);
            assertThat(failureOf(with(new LettuceConnectionFactory(
                    new RedisStaticMasterReplicaConfiguration("127.0.0.1", redis.port()))))).contains("static list");
        }
        assertThat(output).doesNotContain("hunter2");
    }

    @Test
    void sentinelWithItsOwnPassword() throws Exception {
        int port = Ports.reserve();
        try (RedisServer redis = new RedisServer(directory, "--requirepass", "data")) {
            Path configuration = Files.write(directory.resolve("sentinel.conf"), List.of(
                    "bind 127.0.0.1", "port " + port,
                    "requirepass \"" + PASSWORD + "\"", "sentinel monitor main 127.0.0.1 " + redis.port() + " 1",
                    "sentinel auth-pass main data"));
            try (Child sentinel = start("redis-server", configuration.toString(), "--sentinel")) {
                sentinel.awaitOutput("+monitor");
                assertShares(withRedis("sentinel.master=main", "sentinel.nodes=127.0.0.1:" + port, "database=2",
                        "sentinel.password=" + PASSWORD, "password=data"), redis.url() + "/2?password=data");
                assertShares(withRedisson("sentinelServersConfig: {masterName: main, sentinelAddresses: "
                        + "['redis://127.0.0.1:" + port + "'], database: 2, password: data, sentinelPassword: '"
                        + PASSWORD + "'}"), redis.url() + "/2?password=data");
            }
        }
    }

    @Test
    void cluster() throws Exception {
        try (RedisServer redis = new RedisServer(directory, "--cluster-enabled", "yes", "--cluster-announce-ip",
                "127.0.0.1", "--cluster-port", String.valueOf(Ports.reserve()))) {
            withRedis("host=127.0.0.1", "port=" + redis.port()).run(context -> {
                try (var connection = context.getBean(RedisConnectionFactory.class).getConnection()) {
                    connection.execute("CLUSTER", "ADDSLOTSRANGE".getBytes(), "0".getBytes(), "16383".getBytes());
                    Await.until(() -> new String((byte[]) connection.execute("CLUSTER", "INFO".getBytes()))
                            .contains("cluster_state:ok"));
                }
            });
            assertShares(withRedis("cluster.nodes=127.0.0.1:" + redis.port()),
                    "redis+cluster://127.0.0.1:" + redis.port());
            assertShares(withRedisson("clusterServersConfig: {nodeAddresses: ['" + redis.url() + "']}"),
                    "redis+cluster://127.0.0.1:" + redis.port());
        }
    }

    @Test
    void tlsTrustsTheBundle() throws Exception {
        String certificate = directory.resolve("cert.pem").toString();
        String key = directory.resolve("key.pem").toString();
        try (Child openssl = start("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                "-nodes", "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-addext",
                "basicConstraints=CA:FALSE", "-out", certificate, "-keyout", key)) {
            openssl.succeed();
        }
        int port = Ports.reserve();
        try (RedisServer redis = new RedisServer(directory, "--tls-port", String.valueOf(port), "--tls-cert-file",
                certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate, "--tls-auth-clients",
                "optional")) {
            ApplicationContextRunner tls = withRedis("host=127.0.0.1", "port=" + port, "ssl.bundle=ours")
                    .withPropertyValues("spring.ssl.bundle.pem.ours.truststore.certificate=file:" + certificate);
            assertShares(tls, redis.url());
            ApplicationContextRunner mutual = tls.withPropertyValues(
                    "spring.ssl.bundle.pem.ours.keystore.certificate=file:" + certificate,
                    "spring.ssl.bundle.pem.ours.keystore.private-key=file:" + key);
            assertThat(failureOf(mutual)).contains("client certificate");
            assertShares(mutual.withPropertyValues("leasehold.options=cert=" + certificate + "&key=" + key),
                    redis.url());
            assertThat(failureOf(tls.withPropertyValues(
                    "spring.ssl.bundle.pem.ours.options.enabled-protocols=TLSv1.3"))).contains("restricts");
            checkTlsOfRedisson("rediss://127.0.0.1:" + port, redis.url(), certificate, key);
        }
    }

    @SuppressWarnings("deprecation") // Redisson 3 has these settings only in the mode's section.
    private void checkTlsOfRedisson(String address, String store, String certificate, String key) throws Exception {
        String server = "singleServerConfig: {address: '" + address + "'";
        assertShares(withRedisson(server + ", sslKeystoreType: PEM, sslTruststore: 'file:" + certificate + "'}"),
                store);
        assertShares(withRedisson(server + ", sslVerificationMode: NONE}"), store);
        withRedisson(server + "}").withPropertyValues("leasehold.timeout=5s").run(context -> assertThatThrownBy(
                context.getBean(Leasehold.class).lock("a")::tryAcquire).hasMessageContaining("certificate"));
        assertThat(failureOf(withRedisson(server + ", sslProtocols: [TLSv1.3]}"))).contains("restricts");

        PemSslStoreDetails trusted = PemSslStoreDetails.forCertificate("file:" + certificate);
        Path file = directory.resolve("trusted.p12");
        try (OutputStream content = Files.newOutputStream(file)) {
            new PemSslStoreBundle(null, trusted).getTrustStore().store(content, "right".toCharArray());
        }
        String withFile = server + ", sslTruststore: 'file:" + file + "', sslTruststorePassword: ";
        assertShares(withRedisson(withFile + "right}"), store);
        assertThat(failureOf(withRedisson(withFile + "hunter2}"))).contains("cannot be read").doesNotContain("hunter2");

        // This is what Redisson's starter makes of a bundle.
        Function<PemSslStoreDetails, ApplicationContextRunner> bundled = keys -> withRedisson(server + "}", config -> {
            SslManagerBundle managers = SslBundle.of(new PemSslStoreBundle(keys, trusted)).getManagers();
            config.useSingleServer().setSslTrustManagerFactory(managers.getTrustManagerFactory());
            config.useSingleServer().setSslKeyManagerFactory(managers.getKeyManagerFactory());
        });
        assertShares(bundled.apply(null), store);
        assertThat(failureOf(bundled.apply(trusted.withPrivateKey("file:" + key)))).contains("client certificate");
    }

    @Test
    @SuppressWarnings("deprecation")
    void whatRedissonDoesInCodeIsRefused() throws Exception {
        try (RedisServer redis = new RedisServer(directory, "--requirepass", "data")) {
            String server = "singleServerConfig: {address: '" + redis.url() + "'}";
            ApplicationContextRunner resolved = withRedisson(server, config -> config.useSingleServer()
                    .setCredentialsResolver(address -> CompletableFuture.completedFuture(new Credentials())));
            assertThat(failureOf(resolved)).contains("credentialsResolver");
            assertShares(resolved.withPropertyValues("leasehold.password=data"), redis.url() + "?password=data");
            assertThat(failureOf(withRedisson("replicatedServersConfig: {nodeAddresses: ['" + redis.url() + "']}")))
                    .contains("which server is the primary");
            assertThat(failureOf(withRedisson("clusterServersConfig: {nodeAddresses: ['" + redis.url() + "']}",
                    config -> replace(config.useClusterServers(), "natMapper")))).contains("natMapper");
            String layout = "leasehold.options=layout=redisson";
            ApplicationContextRunner mapped =
                    withRedisson(server, config -> replace(config.useSingleServer(), "nameMapper"));
            assertThat(failureOf(mapped.withPropertyValues(layout))).contains("nameMapper");
            assertThat(failureOf(mapped)).isEmpty();
            assertThat(failureOf(withRedisson(server).withPropertyValues(layout))).isEmpty();
        }
    }

    /** Sets one of Redisson's mappers, whose interfaces are in another package in each major version. */
    private static void replace(Object section, String mapper) {
        DirectFieldAccessor fields = new DirectFieldAccessor(section);
        fields.setPropertyValue(mapper, Mockito.mock(fields.getPropertyType(mapper), call -> call.getArgument(0)));
    }

    private static ApplicationContextRunner withRedisson(String yaml) {
        return withRedisson(yaml, config -> { });
    }

    /** An application with a Redisson client, which connects only if it is used. YAML suits Redisson 3 and 4. */
    private static ApplicationContextRunner withRedisson(String yaml, Consumer<Config> change) {
        return unconfigured().withPropertyValues("leasehold.store=redis").withBean(RedissonClient.class, () -> {
            Config config = Config.fromYAML(yaml + "\nlazyInitialization: true\nnettyThreads: 1\nthreads: 1");
            change.accept(config);
            return Redisson.create(config);
        }, bean -> bean.setDestroyMethodName("shutdown")).withUserConfiguration(RedissonFactory.class);
    }

    /** Makes the factory as Redisson's starter does. */
    static class RedissonFactory {
        @Bean
        RedissonConnectionFactory redissonConnectionFactory(RedissonClient redisson) {
            return new RedissonConnectionFactory(redisson);
        }
    }

    private static ApplicationContextRunner with(RedisConnectionFactory factory) {
        return unconfigured().withPropertyValues("leasehold.store=redis")
                .withBean(RedisConnectionFactory.class, () -> factory);
    }

    private Child start(String... command) throws Exception {
        return new Child(directory, Map.of(), List.of(command));
    }
}
