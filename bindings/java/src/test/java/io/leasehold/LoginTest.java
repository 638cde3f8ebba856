package io.leasehold;

import static io.leasehold.support.Await.TIMEOUT;
import static io.leasehold.support.Environment.newName;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Child;
import io.leasehold.support.Database;
import io.leasehold.support.Ports;
import io.leasehold.support.RedisServer;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.ZoneId;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** The builder's user, password and trust store, and the system properties that Leasehold does not read. */
class LoginTest {
    private static final char[] STORE_PASSWORD = "changeit".toCharArray();

    @TempDir
    private Path directory;

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Database#all")
    void aJdbcUrlTakesASeparateLogin(Database database) throws Exception {
        String url = database.jdbcUrl();
        use(Leasehold.builder().url(url).user(database.user()).password(database.password()));
        use(Leasehold.builder().url(url.replace("mariadb", "mysql")).user(database.user())
                .password(database::password));
    }

    @Test
    void aLoginThatCannotApplyIsRefused() {
        for (Leasehold.Builder builder : List.of(
                Leasehold.builder().url("redis://me:hunter2@127.0.0.1:1").user("other"),
                Leasehold.builder().url("redis://me:hunter2@127.0.0.1:1").password("hunter3"),
                Leasehold.builder().url("redis://me:hunter2@127.0.0.1:1").password(() -> "hunter3"),
                Leasehold.builder().url("redis://127.0.0.1:1").password(() -> null),
                Leasehold.builder().url("memory:").password("hunter2"))) {
            assertThat(assertThrows(ConfigException.class, builder::connect)).hasMessageNotContaining("hunter");
        }
        RuntimeException failure = new IllegalStateException("hunter2");
        Leasehold.Builder failing = Leasehold.builder().url("redis://127.0.0.1:1").password(() -> {
            throw failure;
        });
        assertThat(assertThrows(ConfigException.class, failing::connect)).hasCause(failure)
                .hasMessageContaining("IllegalStateException").hasMessageNotContaining("hunter");
        Leasehold.builder().url("memory:").user("").password("").connect().close();
    }

    @Test
    void aRotatedPasswordIsAskedForAgain() throws Exception {
        AtomicReference<String> password = new AtomicReference<>("old");
        try (RedisServer redis = new RedisServer(directory, "--requirepass", "old");
                Leasehold client = Leasehold.builder().url(redis.url()).password(password::get).connect()) {
            Lease lease = client.lock("a").acquire();
            password.set("new");
            redis.send("AUTH old", "CONFIG SET requirepass new", "CLIENT KILL TYPE normal");
            lease.release();
            assertThat(client.lock("a").tryAcquire()).isPresent();
        }
    }

    @Test
    void aScheduleFailsAtItsStartIfTheLoginIsRefused() throws Exception {
        try (RedisServer redis = new RedisServer(directory, "--requirepass", "right");
                Leasehold client = Leasehold.builder().url(redis.url()).password("wrong").connect()) {
            Job job = client.job("a").period("daily");
            assertThat(assertThrows(StoreException.class, () -> job.schedule(run -> null)).hint())
                    .contains("password(..)");
        }
    }

    static final class UsesTls {
        public static void main(String[] args) {
            Leasehold.connect(args[0]).close();
            System.err.println("with TLS");
            Leasehold.connect(args[0].replace("redis:", "rediss:")).close();
        }
    }

    @Test
    void aTrustStoreNamesTheServersCa() throws Exception {
        Path file = createCertificate();
        String port = String.valueOf(Ports.reserve());
        String url = "rediss://127.0.0.1:" + port;
        try (RedisServer redis = new RedisServer(directory, "--tls-port", port, "--tls-auth-clients", "no",
                "--tls-cert-file", directory + "/cert.pem", "--tls-key-file", directory + "/key.pem")) {
            assertThat(assertThrows(StoreException.class, () -> use(Leasehold.builder().url(url))))
                    .hasMessageContaining("not signed by a trusted CA");
            use(Leasehold.builder().url(url).trustStore(file, STORE_PASSWORD));
            KeyStore store = KeyStore.getInstance(file.toFile(), STORE_PASSWORD);
            use(Leasehold.builder().url(url).trustStore(store));

            assertThat(assertThrows(ConfigException.class, Leasehold.builder().url(redis.url()).trustStore(store)
                    ::connect)).hasMessageContaining("rediss://");
            assertThrows(ConfigException.class, () -> Leasehold.builder().trustStore(file, "wrong".toCharArray()));
            assertThrows(ConfigException.class, () -> Leasehold.builder().trustStore(file, null));
            assertThrows(ConfigException.class, () -> Leasehold.builder().trustStore(directory.resolve("no"), null));

            List<String> flags = List.of("-Djavax.net.ssl.trustStore=" + file);
            try (Child child = new Child(directory, Map.of(), Child.jvmCommand(flags, UsesTls.class, redis.url()))) {
                assertThat(child.succeed()).startsWith("with TLS").containsOnlyOnce("call trustStore(");
            }
        }
    }

    static final class RunsPeriods {
        public static void main(String[] args) throws Exception {
            try (Leasehold client = Leasehold.connect("memory:")) {
                client.job("report").period("daily").run(run -> null);
                client.job("report").period("daily").run(run -> null);
                client.job("cron").period("0 2 * * *").run(run -> null);
                client.job("unaffected").period("hourly").run(run -> null);
                client.job("chosen").period("weekly").zone(ZoneId.of("UTC")).run(run -> null);
            }
        }
    }

    @Test
    void theJvmsZoneGivesAWarningWhereItWouldMatter() throws Exception {
        List<String> command = Child.jvmCommand(List.of("-Duser.timezone=Asia/Tokyo"), RunsPeriods.class);
        try (Child child = new Child(directory, Map.of("TZ", "UTC"), command)) {
            assertThat(child.succeed()).containsOnlyOnce("periods of report begin in UTC")
                    .contains("periods of cron", "zone(ZoneId.systemDefault())").doesNotContain("unaffected", "chosen");
        }
    }

    private static void use(Leasehold.Builder builder) throws InterruptedException {
        try (Leasehold client = builder.connect()) {
            assertThat(client.lock(newName()).run(TIMEOUT, Lease::isValid).booleanValue()).isTrue();
        }
    }

    /** Writes a server's PEM files, and returns a trust store with its certificate. */
    private Path createCertificate() throws Exception {
        String command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
                + " -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem";
        try (Child openssl = new Child(directory, Map.of(), List.of(command.split(" ")))) {
            openssl.succeed();
        }
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        Path file = directory.resolve("trust.p12");
        try (InputStream pem = Files.newInputStream(directory.resolve("cert.pem"));
                OutputStream output = Files.newOutputStream(file)) {
            store.setCertificateEntry("server", CertificateFactory.getInstance("X.509").generateCertificate(pem));
            store.store(output, STORE_PASSWORD);
        }
        return file;
    }
}
